//! The operator classes that `pg_opclass` lists. None changes the order of an index.

use crdb_value::SqlType;

use super::elements::IndexKeyPart;

/// The OID, name and input type's OID of each operator class.
pub const ALL: &[(u32, &str, u32)] = &[
    (10_000, "array_ops", 2277),
    (10_002, "bit_ops", 1560),
    (10_003, "bool_ops", 16),
    (10_004, "bpchar_ops", 1042),
    (4219, "bpchar_pattern_ops", 1042),
    (10_006, "bytea_ops", 17),
    (3122, "date_ops", 1082),
    (10_012, "float4_ops", 700),
    (3123, "float8_ops", 701),
    (10_015, "inet_ops", 869),
    (1979, "int2_ops", 21),
    (1978, "int4_ops", 23),
    (3124, "int8_ops", 20),
    (10_022, "interval_ops", 1186),
    (10_088, "jsonb_ops", 3802),
    (10_024, "macaddr_ops", 829),
    (10_026, "macaddr8_ops", 774),
    (10_028, "name_ops", 19),
    (3125, "numeric_ops", 1700),
    (1981, "oid_ops", 26),
    (3126, "text_ops", 25),
    (4217, "text_pattern_ops", 25),
    (10_038, "time_ops", 1083),
    (3128, "timestamp_ops", 1114),
    (3127, "timestamptz_ops", 1184),
    (10_041, "timetz_ops", 1266),
    (10_065, "uuid_ops", 2950),
    (10_043, "varbit_ops", 1562),
    (10_044, "varchar_ops", 25),
    (4218, "varchar_pattern_ops", 25),
];

/// The OID of the pseudo-type `anyarray`.
const ANY_ARRAY: u32 = 2277;

/// Whether there is a class with a name.
pub fn exists(name: &str) -> bool {
    ALL.iter().any(|(_, it, _)| *it == name)
}

/// Whether a class is the default for its input type.
pub fn is_default(name: &str) -> bool {
    !name.ends_with("_pattern_ops") && name != "varchar_ops"
}

/// Returns the declared class of an index column, unless it is a default.
pub(super) fn explicit(part: &IndexKeyPart) -> Option<&str> {
    part.operator_class.as_deref().filter(|name| !is_default(name))
}

/// Returns the OID of an index column's class, or 0 if its type has none.
pub fn oid_of(part: &IndexKeyPart) -> u32 {
    let input = match SqlType::from_stored_oid(part.type_oid) {
        Some(SqlType::Varchar) => SqlType::Text.oid(),
        Some(SqlType::Cidr) => SqlType::Inet.oid(),
        Some(SqlType::Array(_)) => ANY_ARRAY,
        _ => part.type_oid,
    };
    let found = ALL.iter().find(|(_, name, ty)| match &part.operator_class {
        Some(declared) => name == declared,
        None => *ty == input && is_default(name),
    });
    found.map_or(0, |(oid, ..)| *oid)
}
