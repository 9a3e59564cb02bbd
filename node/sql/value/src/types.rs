//! The types of SQL values: their PostgreSQL OIDs, names, categories and modifiers.

use std::fmt;

use crate::datum::interval;
use crate::enums::EnumType;
use crate::names::quote_ident;

/// PostgreSQL's grouping of types, used to choose operators and functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Category {
    /// Literals whose type is not known yet.
    Unknown,
    /// Booleans.
    Boolean,
    /// Numbers.
    Numeric,
    /// Character strings.
    String,
    /// Dates and times.
    DateTime,
    /// Intervals.
    Timespan,
    /// Arrays.
    Array,
    /// Enums.
    Enum,
    /// Network addresses.
    Network,
    /// Bit strings.
    BitString,
    /// Everything else.
    User,
}

/// The type of an expression or column, without its modifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SqlType {
    /// The type of a literal or parameter before inference. Its values are held as text.
    Unknown,
    /// `bool`.
    Bool,
    /// `int2`.
    Int2,
    /// `int4`.
    Int4,
    /// `int8`, also spelled INT.
    Int8,
    /// `float4`.
    Float4,
    /// `float8`.
    Float8,
    /// `numeric` of any size.
    Numeric,
    /// `text`, also spelled STRING.
    Text,
    /// `varchar`.
    Varchar,
    /// `char(n)`.
    Bpchar,
    /// `name`.
    Name,
    /// `"char"`, one byte.
    QChar,
    /// `bytea`.
    Bytea,
    /// `date`.
    Date,
    /// `time`.
    Time,
    /// `timetz`.
    TimeTz,
    /// `timestamp`.
    Timestamp,
    /// `timestamptz`.
    TimestampTz,
    /// `interval`.
    Interval,
    /// `uuid`.
    Uuid,
    /// `jsonb`, which some dialects also spell JSON.
    Jsonb,
    /// `json`, which keeps its text.
    Json,
    /// `jsonpath`. Its values are held as their canonical text.
    JsonPath,
    /// `inet`.
    Inet,
    /// `cidr`.
    Cidr,
    /// `macaddr`. Its values are held as bytes.
    MacAddr,
    /// `macaddr8`, which is like `macaddr` with 8 bytes.
    MacAddr8,
    /// `bit(n)`.
    Bit,
    /// `varbit`.
    Varbit,
    /// `oid`.
    Oid,
    /// `regclass`.
    Regclass,
    /// `regproc`.
    Regproc,
    /// `regprocedure`: a function with its argument types.
    Regprocedure,
    /// `regtype`.
    Regtype,
    /// `regnamespace`.
    Regnamespace,
    /// `record`: a row as a value. It is never stored.
    Record,
    /// `int2vector` of `pg_catalog`: a zero-based array whose text form is space-separated.
    Int2Vector,
    /// `oidvector`, which is like `int2vector` with `oid` elements.
    OidVector,
    /// No value.
    Void,
    /// An enum that a user defined.
    Enum(EnumType),
    /// A composite type that a user defined. The catalog has its fields.
    Composite(EnumType),
    /// An array, of any number of dimensions.
    Array(&'static SqlType),
}

macro_rules! type_table {
    ($(($variant:ident, $oid:literal, $array_oid:literal, $len:literal, $name:literal, $crdb:literal, $cat:ident, $fmt:literal);)*) => {
        const SCALARS: &[SqlType] = &[$(SqlType::$variant),*];

        impl SqlType {
            /// PostgreSQL's object id of the type.
            #[must_use]
            pub fn oid(self) -> u32 {
                match self {
                    $(Self::$variant => $oid,)*
                    Self::Enum(ty) | Self::Composite(ty) => ty.oid(),
                    Self::Array(elem) => elem.array_oid(),
                }
            }

            /// The OID of this type's array type, or 0 if it has none.
            #[must_use]
            pub fn array_oid(self) -> u32 {
                match self {
                    $(Self::$variant => $array_oid,)*
                    Self::Enum(ty) | Self::Composite(ty) => ty.oid() + 1,
                    Self::Array(_) => 0,
                }
            }

            /// The width in bytes as in `pg_type.typlen`, or -1 if it is variable.
            #[must_use]
            pub fn typlen(self) -> i16 {
                match self {
                    $(Self::$variant => $len,)*
                    Self::Enum(_) => 4,
                    Self::Composite(_) | Self::Array(_) => -1,
                }
            }

            /// `pg_type.typname`.
            #[must_use]
            pub fn pg_name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                    Self::Enum(ty) | Self::Composite(ty) => ty.name(),
                    Self::Array(elem) => elem.pg_array_name(),
                }
            }

            /// `pg_type.typname` of this type's array type.
            #[must_use]
            pub fn pg_array_name(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!("_", $name),)*
                    Self::Enum(ty) | Self::Composite(ty) => ty.array_name(),
                    Self::Array(elem) => elem.pg_array_name(),
                }
            }

            /// The name SHOW CREATE TABLE prints.
            #[must_use]
            pub fn crdb_name(self) -> String {
                match self {
                    $(Self::$variant => $crdb.to_owned(),)*
                    Self::Enum(ty) | Self::Composite(ty) => quote_ident(ty.name()),
                    Self::Array(elem) => format!("{}[]", elem.crdb_name()),
                }
            }

            /// The category that operator resolution uses.
            #[must_use]
            pub fn category(self) -> Category {
                match self {
                    $(Self::$variant => Category::$cat,)*
                    Self::Enum(_) => Category::Enum,
                    Self::Composite(_) => Category::User,
                    Self::Array(_) => Category::Array,
                }
            }

            /// The name `format_type` and error messages use.
            #[must_use]
            pub fn format_name(self) -> String {
                match self {
                    $(Self::$variant => $fmt.to_owned(),)*
                    Self::Enum(ty) | Self::Composite(ty) => quote_ident(ty.name()),
                    Self::Array(elem) => format!("{}[]", elem.format_name()),
                }
            }

            /// Returns this type's array type, or `None` for arrays and pseudo-types.
            #[must_use]
            pub fn array_of(self) -> Option<Self> {
                match self {
                    $(Self::$variant if $array_oid != 0 => {
                        const ELEM: &SqlType = &SqlType::$variant;
                        Some(Self::Array(ELEM))
                    })*
                    Self::Enum(ty) | Self::Composite(ty) => Some(ty.array()),
                    _ => None,
                }
            }
        }
    };
}

type_table! {
    (Unknown, 705, 0, -2, "unknown", "UNKNOWN", Unknown, "unknown");
    (Bool, 16, 1000, 1, "bool", "BOOL", Boolean, "boolean");
    (Int2, 21, 1005, 2, "int2", "INT2", Numeric, "smallint");
    (Int4, 23, 1007, 4, "int4", "INT4", Numeric, "integer");
    (Int8, 20, 1016, 8, "int8", "INT8", Numeric, "bigint");
    (Float4, 700, 1021, 4, "float4", "FLOAT4", Numeric, "real");
    (Float8, 701, 1022, 8, "float8", "FLOAT8", Numeric, "double precision");
    (Numeric, 1700, 1231, -1, "numeric", "DECIMAL", Numeric, "numeric");
    (Text, 25, 1009, -1, "text", "STRING", String, "text");
    (Varchar, 1043, 1015, -1, "varchar", "VARCHAR", String, "character varying");
    (Bpchar, 1042, 1014, -1, "bpchar", "CHAR", String, "character");
    (Name, 19, 1003, 64, "name", "NAME", String, "name");
    (QChar, 18, 1002, 1, "char", "\"char\"", String, "\"char\"");
    (Bytea, 17, 1001, -1, "bytea", "BYTES", User, "bytea");
    (Date, 1082, 1182, 4, "date", "DATE", DateTime, "date");
    (Time, 1083, 1183, 8, "time", "TIME", DateTime, "time without time zone");
    (Timestamp, 1114, 1115, 8, "timestamp", "TIMESTAMP", DateTime, "timestamp without time zone");
    (TimestampTz, 1184, 1185, 8, "timestamptz", "TIMESTAMPTZ", DateTime, "timestamp with time zone");
    (Interval, 1186, 1187, 16, "interval", "INTERVAL", Timespan, "interval");
    (Uuid, 2950, 2951, 16, "uuid", "UUID", User, "uuid");
    (Jsonb, 3802, 3807, -1, "jsonb", "JSONB", User, "jsonb");
    (Oid, 26, 1028, 4, "oid", "OID", Numeric, "oid");
    (Regclass, 2205, 2210, 4, "regclass", "REGCLASS", Numeric, "regclass");
    (Regproc, 24, 1008, 4, "regproc", "REGPROC", Numeric, "regproc");
    (Regtype, 2206, 2211, 4, "regtype", "REGTYPE", Numeric, "regtype");
    (Regnamespace, 4089, 4090, 4, "regnamespace", "REGNAMESPACE", Numeric, "regnamespace");
    (Void, 2278, 0, 4, "void", "VOID", User, "void");
    (Record, 2249, 2287, -1, "record", "RECORD", User, "record");
    (Int2Vector, 22, 0, -1, "int2vector", "INT2VECTOR", Array, "int2vector");
    (OidVector, 30, 0, -1, "oidvector", "OIDVECTOR", Array, "oidvector");
    // A column can have its array type from `Version::MIGRATIONS` on.
    (Regprocedure, 2202, 2207, 4, "regprocedure", "REGPROCEDURE", Numeric, "regprocedure");
    // Stored from `Version::V0_2` on.
    (TimeTz, 1266, 1270, 12, "timetz", "TIMETZ", DateTime, "time with time zone");
    // Stored from `Version::V0_2` on.
    (Json, 114, 199, -1, "json", "JSON", User, "json");
    // Stored from `Version::V0_2` on.
    (JsonPath, 4072, 4073, -1, "jsonpath", "JSONPATH", User, "jsonpath");
    // Stored from `Version::V0_2` on.
    (Inet, 869, 1041, -1, "inet", "INET", Network, "inet");
    // Stored from `Version::V0_2` on.
    (Cidr, 650, 651, -1, "cidr", "CIDR", Network, "cidr");
    // Stored from `Version::V0_2` on.
    (Bit, 1560, 1561, -1, "bit", "BIT", BitString, "bit");
    // Stored from `Version::V0_2` on.
    (Varbit, 1562, 1563, -1, "varbit", "VARBIT", BitString, "bit varying");
    // Stored from `Version::V0_2` on.
    (MacAddr, 829, 1040, 6, "macaddr", "MACADDR", User, "macaddr");
    // Stored from `Version::V0_2` on.
    (MacAddr8, 774, 775, 8, "macaddr8", "MACADDR8", User, "macaddr8");
}

impl SqlType {
    /// Returns the built-in type with an OID, or `None` if it is not supported.
    #[must_use]
    pub fn from_oid(oid: u32) -> Option<Self> {
        if oid == 0 {
            return None;
        }
        SCALARS.iter().find_map(|ty| {
            if ty.oid() == oid {
                Some(*ty)
            } else if ty.array_oid() == oid {
                ty.array_of()
            } else {
                None
            }
        })
    }

    /// Every scalar type.
    pub fn scalars() -> &'static [Self] {
        SCALARS
    }

    /// Resolves a lower-case SQL or `pg_type` name to a type.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        if let Some(elem) = name.strip_suffix("[]") {
            return Self::from_name(elem)?.array_of();
        }
        Some(match name {
            "bool" | "boolean" => Self::Bool,
            "int2" | "smallint" | "smallserial" | "serial2" => Self::Int2,
            "int4" | "serial4" => Self::Int4,
            "int" | "integer" | "int8" | "int64" | "bigint" | "serial" | "serial8"
            | "bigserial" => Self::Int8,
            "float4" | "real" => Self::Float4,
            "float" | "float8" | "double precision" | "double" => Self::Float8,
            "numeric" | "decimal" | "dec" => Self::Numeric,
            "text" | "string" => Self::Text,
            "varchar" | "character varying" => Self::Varchar,
            "bpchar" | "char" | "character" => Self::Bpchar,
            "name" => Self::Name,
            "\"char\"" => Self::QChar,
            "bytea" | "bytes" | "blob" => Self::Bytea,
            "date" => Self::Date,
            "time" | "time without time zone" => Self::Time,
            "timestamp" | "timestamp without time zone" => Self::Timestamp,
            "timestamptz" | "timestamp with time zone" => Self::TimestampTz,
            "interval" => Self::Interval,
            "uuid" => Self::Uuid,
            "timetz" | "time with time zone" => Self::TimeTz,
            "jsonb" => Self::Jsonb,
            "json" => Self::Json,
            "jsonpath" => Self::JsonPath,
            "inet" => Self::Inet,
            "cidr" => Self::Cidr,
            "macaddr" => Self::MacAddr,
            "macaddr8" => Self::MacAddr8,
            "bit" => Self::Bit,
            "varbit" | "bit varying" => Self::Varbit,
            "oid" => Self::Oid,
            "regclass" => Self::Regclass,
            "regproc" => Self::Regproc,
            "regprocedure" => Self::Regprocedure,
            "regtype" => Self::Regtype,
            "regnamespace" => Self::Regnamespace,
            "unknown" => Self::Unknown,
            "void" => Self::Void,
            "int2vector" => Self::Int2Vector,
            "oidvector" => Self::OidVector,
            other => return other.strip_prefix('_').and_then(Self::from_name)?.array_of(),
        })
    }

    /// Returns the type of an array's elements. Other types are unchanged.
    #[must_use]
    pub fn element(self) -> Self {
        if let Self::Array(element) = self { *element } else { self }
    }

    /// Returns the type that this one stands for in a dialect whose `json` is `jsonb`.
    #[must_use]
    pub fn json_as_jsonb(self) -> Self {
        match self {
            Self::Json => Self::Jsonb,
            Self::Array(Self::Json) => Self::Array(&Self::Jsonb),
            other => other,
        }
    }

    /// Whether the type, or that of its elements, is unknown to releases before 0.2.
    #[must_use]
    pub fn is_new_in_0_2(self) -> bool {
        use SqlType::{Bit, Cidr, Inet, Json, JsonPath, TimeTz, Varbit};
        matches!(self.element(), TimeTz | Json | JsonPath | Inet | Cidr | Bit | Varbit)
            || self.element().is_mac_address()
    }

    /// Whether values are rows: anonymous ones, or those of a composite type.
    #[must_use]
    pub fn is_row(self) -> bool {
        matches!(self, Self::Record | Self::Composite(_))
    }

    /// Whether values are MAC addresses.
    #[must_use]
    pub fn is_mac_address(self) -> bool {
        matches!(self, Self::MacAddr | Self::MacAddr8)
    }

    /// Whether values can be compared, sorted and grouped.
    #[must_use]
    pub fn has_order(self) -> bool {
        !matches!(self.element(), Self::Json | Self::JsonPath)
    }

    /// Whether values are integers held in 64 bits.
    #[must_use]
    pub fn is_int(self) -> bool {
        matches!(self, Self::Int2 | Self::Int4 | Self::Int8)
    }

    /// Whether values are binary floating point numbers.
    #[must_use]
    pub fn is_float(self) -> bool {
        matches!(self, Self::Float4 | Self::Float8)
    }

    /// Whether values are integers, floats or numerics.
    #[must_use]
    pub fn is_number(self) -> bool {
        self.is_int() || self.is_float() || self == Self::Numeric
    }

    /// Whether values are character strings.
    #[must_use]
    pub fn is_string(self) -> bool {
        self.category() == Category::String
    }

    /// Whether values are object ids, shown plain or by name.
    #[must_use]
    pub fn is_oid(self) -> bool {
        matches!(
            self,
            Self::Oid
                | Self::Regclass
                | Self::Regproc
                | Self::Regprocedure
                | Self::Regtype
                | Self::Regnamespace
        )
    }

    /// Returns the array type that functions and operators use for a vector type. Other types are
    /// unchanged.
    #[must_use]
    pub fn vector_as_array(self) -> Self {
        match self {
            Self::Int2Vector => Self::Array(&Self::Int2),
            Self::OidVector => Self::Array(&Self::Oid),
            other => other,
        }
    }

    /// Whether this is the preferred type of its category in overload resolution.
    #[must_use]
    pub fn is_preferred(self) -> bool {
        use SqlType::{Bool, Float8, Inet, Interval, Oid, Text, TimestampTz, Varbit};
        matches!(self, Bool | Float8 | Oid | Text | TimestampTz | Interval | Inet | Varbit)
    }
}

impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format_name())
    }
}

/// A type with its modifier, as declared for a column or a cast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TypeSpec {
    /// The type.
    pub ty: SqlType,
    /// PostgreSQL's modifier: length + 4, or precision and scale of a numeric; -1 for none.
    pub typmod: i32,
    /// The OID of the declared domain or of its array type, or 0. A domain's values are those of
    /// its base type, which `ty` and `typmod` describe.
    pub domain: u32,
}

impl TypeSpec {
    /// Whether it restricts the fields of an interval, as `interval year` does.
    pub fn has_interval_fields(self) -> bool {
        self.ty.element() == SqlType::Interval
            && self.typmod >= 0
            && interval::typmod_text(self.typmod).starts_with(' ')
    }

    /// A type without a modifier.
    #[must_use]
    pub const fn plain(ty: SqlType) -> Self {
        Self::new(ty, -1)
    }

    /// A type with a modifier.
    #[must_use]
    pub const fn new(ty: SqlType, typmod: i32) -> Self {
        Self { ty, typmod, domain: 0 }
    }

    /// Returns the type without its domain.
    #[must_use]
    pub const fn base(self) -> Self {
        Self::new(self.ty, self.typmod)
    }

    /// Returns the OID and the modifier by which the catalogs name the type.
    #[must_use]
    pub fn declared(self) -> (u32, i32) {
        if self.domain == 0 { (self.ty.oid(), self.typmod) } else { (self.domain, -1) }
    }

    /// Returns the OID of the domain of the values or, for an array of a domain, of the elements.
    #[must_use]
    pub fn domain_oid(self) -> Option<u32> {
        (self.domain != 0).then_some(self.domain & !1)
    }

    /// Whether it is an array whose elements have a domain.
    #[must_use]
    pub fn is_array_of_domain(self) -> bool {
        self.domain & 1 == 1
    }

    /// Lists the OIDs of the user's types that it names, without those of array types.
    pub fn user_types(self) -> impl Iterator<Item = u32> {
        self.ty.enum_type().map(EnumType::oid).into_iter().chain(self.domain_oid())
    }

    /// `varchar(n)` or `char(n)`.
    #[must_use]
    pub const fn with_length(ty: SqlType, length: i32) -> Self {
        Self::new(ty, length + 4)
    }

    /// `numeric(precision, scale)`.
    #[must_use]
    pub const fn numeric(precision: i32, scale: i32) -> Self {
        Self::new(SqlType::Numeric, ((precision << 16) | scale) + 4)
    }

    /// Returns the maximum length of a string type, in characters.
    #[must_use]
    pub fn max_chars(self) -> Option<usize> {
        (self.ty.is_string() && self.typmod >= 4).then(|| usize::try_from(self.typmod - 4).ok())?
    }

    /// Returns the length of `bit(n)`, or the maximum of `varbit(n)`.
    #[must_use]
    pub fn max_bits(self) -> Option<usize> {
        usize::try_from(self.typmod).ok().filter(|_| self.ty.category() == Category::BitString)
    }

    /// Returns the precision and scale of a numeric type.
    #[must_use]
    pub fn precision_scale(self) -> Option<(i32, i32)> {
        (self.ty == SqlType::Numeric && self.typmod >= 4)
            .then(|| (((self.typmod - 4) >> 16) & 0xffff, (self.typmod - 4) & 0xffff))
    }

    /// Creates a time type with 0 to 6 fractional digits.
    pub fn with_fraction(ty: SqlType, digits: i32) -> Self {
        // The upper half of an interval's modifier is a mask, here of all fields.
        Self::new(ty, if ty == SqlType::Interval { 0x7fff << 16 | digits } else { digits })
    }

    /// Returns the number of fractional digits, if this is a time type that limits them.
    pub fn fraction(self) -> Option<u32> {
        let of_times = matches!(self.ty.category(), Category::DateTime | Category::Timespan);
        u32::try_from(self.typmod).ok().filter(|_| of_times).map(|typmod| (typmod & 0xffff).min(6))
    }

    /// Returns an array's element type with the array's modifier, or `None` without a modifier.
    pub fn element(self) -> Option<Self> {
        let SqlType::Array(ty) = self.ty else { return None };
        (self.typmod >= 0).then_some(Self::new(*ty, self.typmod))
    }

    fn with_modifier(self, base: String) -> String {
        if let Some(length) = self.max_chars().or(self.max_bits()) {
            format!("{base}({length})")
        } else if let Some((precision, scale)) = self.precision_scale() {
            if scale == 0 {
                format!("{base}({precision})")
            } else {
                format!("{base}({precision},{scale})")
            }
        } else if self.ty == SqlType::Interval && self.typmod >= 0 {
            base + &interval::typmod_text(self.typmod)
        } else if let Some(digits) = self.fraction() {
            let (name, zone) = base.split_at(base.find(' ').unwrap_or(base.len()));
            format!("{name}({digits}){zone}")
        } else {
            base
        }
    }

    /// The name SHOW CREATE TABLE prints.
    #[must_use]
    pub fn crdb_name(self) -> String {
        if let Some(element) = self.element() {
            return element.crdb_name() + "[]";
        }
        // A text type with a length is printed as STRING(n).
        self.with_modifier(self.ty.crdb_name())
    }

    /// The name `format_type` prints.
    #[must_use]
    pub fn format_name(self) -> String {
        if let Some(element) = self.element() {
            return element.format_name() + "[]";
        }
        if let Some((precision, scale)) = self.precision_scale() {
            return format!("numeric({precision},{scale})");
        }
        self.with_modifier(self.ty.format_name())
    }
}
