//! The signatures of built-in functions and operators, and accessors for their arguments.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_value::{
    ArrayValue, Datum, Decimal, Interval, Result, Semantics, SqlError, SqlState, SqlType,
};

use crate::EvalCtx;

/// The type of a function parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arg {
    /// A concrete type.
    T(SqlType),
    /// The type of the dialect's integer literals.
    Integer,
    /// Any type, without coercion.
    Any,
    /// A polymorphic type that all `Elem` parameters share, like `anyelement`.
    Elem,
    /// Like `Elem`, except that it is no array.
    NonArray,
    /// An array of the `Elem` type, like `anyarray`.
    Arr,
    /// Like `Elem`, but the arguments are cast to a common type, like `anycompatible`.
    Common,
    /// An array of the `Common` type.
    CommonArr,
}

/// The return type of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ret {
    T(SqlType),
    /// The type of the dialect's integer literals.
    Integer,
    /// The type of the arguments marked `Elem` or `Common`.
    Elem,
    /// An array of that type.
    Arr,
}

impl From<Ret> for Arg {
    fn from(ret: Ret) -> Self {
        match ret {
            Ret::T(ty) => Self::T(ty),
            Ret::Integer => Self::Integer,
            Ret::Elem => Self::Elem,
            Ret::Arr => Self::Arr,
        }
    }
}

/// Returns the type of a dialect's integer literals, and of results such as that of `length`.
pub fn integer_type(dialect: Dialect) -> SqlType {
    if dialect.rules().has_postgres_overloads { SqlType::Int4 } else { SqlType::Int8 }
}

/// The source of an overload, which decides the calls that it takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Release 0.1-10 has it, and so has every dialect.
    Released,
    /// Like `Released`, but PostgreSQL's overloads of the name replace it.
    Cockroach,
    /// Release 0.1-10 has it with a wrong result. Only the expressions that it stored call it.
    Superseded,
    /// It corrects a released overload in all dialects.
    Corrected,
    /// It is PostgreSQL's. The other dialects take it for calls that no other overload fits.
    Added,
}

/// The implementation of a function.
pub(crate) type Function = fn(&EvalCtx<'_>, &[Datum]) -> Result<Datum>;

/// One overload of a built-in function.
pub struct Builtin {
    pub name: &'static str,
    pub args: &'static [Arg],
    /// Whether the last argument may be repeated or left out.
    pub variadic: bool,
    pub ret: Ret,
    /// Whether a NULL argument gives NULL without calling the function.
    pub strict: bool,
    /// Whether the result may differ from row to row.
    pub volatile: bool,
    /// Whether a call changes the session.
    pub has_effects: bool,
    /// Whether the result may differ from statement to statement.
    pub stable: bool,
    pub origin: Origin,
    /// Whether it reads the types of its [`Binding`](crate::Binding).
    pub binds_types: bool,
    /// Whether it reads the semantics of its binding.
    pub binds_semantics: bool,
    /// The names of the parameters, if a call may use them.
    pub names: &'static [&'static str],
    /// The literals for the last parameters, which a call may leave out.
    pub defaults: &'static [&'static str],
    /// Whether it returns a set of `ret`. The implementation returns the rows as an array.
    pub returns_set: bool,
    /// The names and types of its result columns, if it names them.
    pub columns: &'static [(&'static str, SqlType)],
    pub f: Function,
}

impl Builtin {
    pub const fn new(name: &'static str, args: &'static [Arg], ret: SqlType, f: Function) -> Self {
        Self {
            name,
            args,
            variadic: false,
            ret: Ret::T(ret),
            strict: true,
            volatile: false,
            has_effects: false,
            stable: false,
            origin: Origin::Released,
            binds_types: false,
            binds_semantics: false,
            names: &[],
            defaults: &[],
            returns_set: false,
            columns: &[],
            f,
        }
    }

    /// Creates an overload that returns the dialect's integer type.
    pub(crate) const fn integer(name: &'static str, args: &'static [Arg], f: Function) -> Self {
        Self::new(name, args, SqlType::Int8, f).returns(Ret::Integer)
    }

    /// Creates an overload of the origin [`Origin::Added`].
    pub(crate) const fn added(
        name: &'static str,
        args: &'static [Arg],
        ret: SqlType,
        f: Function,
    ) -> Self {
        Self::new(name, args, ret, f).origin(Origin::Added)
    }

    pub(crate) const fn origin(mut self, origin: Origin) -> Self {
        self.origin = origin;
        self
    }

    pub const fn typed(mut self) -> Self {
        self.binds_types = true;
        self
    }

    pub const fn by_semantics(mut self) -> Self {
        self.binds_semantics = true;
        self
    }

    pub(crate) const fn named(
        mut self,
        names: &'static [&'static str],
        defaults: &'static [&'static str],
    ) -> Self {
        (self.names, self.defaults) = (names, defaults);
        self
    }

    pub(crate) const fn set_of(mut self, columns: &'static [(&'static str, SqlType)]) -> Self {
        (self.returns_set, self.columns) = (true, columns);
        self
    }

    pub const fn non_strict(mut self) -> Self {
        self.strict = false;
        self
    }

    pub(crate) const fn variadic(mut self) -> Self {
        self.variadic = true;
        self
    }

    pub(crate) const fn volatile(mut self) -> Self {
        self.volatile = true;
        self
    }

    pub(crate) const fn with_effects(mut self) -> Self {
        self.has_effects = true;
        self.volatile()
    }

    pub(crate) const fn stable(mut self) -> Self {
        self.stable = true;
        self
    }

    pub(crate) const fn returns(mut self, ret: Ret) -> Self {
        self.ret = ret;
        self
    }
}

/// The implementation of a binary operator.
pub(crate) type OperatorFn = fn(&EvalCtx<'_>, &Datum, &Datum) -> Result<Datum>;

/// A resolved binary operator. It is strict: a NULL operand gives NULL.
#[derive(Clone, Copy)]
pub struct BinaryFn {
    /// The operator's SQL spelling.
    pub name: &'static str,
    pub left: SqlType,
    pub right: SqlType,
    pub result: SqlType,
    /// The default, unless the operator has a variant for PostgreSQL's semantics and is that.
    pub semantics: Semantics,
    /// The implementation.
    pub f: OperatorFn,
}

impl BinaryFn {
    pub(crate) fn new(
        name: &'static str,
        [left, right, result]: [SqlType; 3],
        f: OperatorFn,
    ) -> Self {
        Self { name, left, right, result, semantics: Semantics::default(), f }
    }
}

impl PartialEq for BinaryFn {
    fn eq(&self, other: &Self) -> bool {
        let key = |it: &Self| (it.name, it.left, it.right, it.semantics);
        key(self) == key(other)
    }
}

impl std::fmt::Debug for BinaryFn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

/// Short names of parameter types, for the function tables.
pub(crate) mod t {
    use crdb_value::SqlType as S;

    use super::Arg;

    pub(crate) const TEXT: Arg = Arg::T(S::Text);
    pub(crate) const BPCHAR: Arg = Arg::T(S::Bpchar);
    pub(crate) const NAME: Arg = Arg::T(S::Name);
    pub(crate) const TEXTS: Arg = Arg::T(S::Array(&S::Text));
    pub(crate) const INT: Arg = Arg::Integer;
    pub(crate) const INT2: Arg = Arg::T(S::Int2);
    pub(crate) const INT4: Arg = Arg::T(S::Int4);
    pub(crate) const INT8: Arg = Arg::T(S::Int8);
    pub(crate) const REAL: Arg = Arg::T(S::Float4);
    pub(crate) const TIMETZ: Arg = Arg::T(S::TimeTz);
    pub(crate) const BIT: Arg = Arg::T(S::Bit);
    pub(crate) const INET: Arg = Arg::T(S::Inet);
    pub(crate) const JSON: Arg = Arg::T(S::Json);
    pub(crate) const FLOAT: Arg = Arg::T(S::Float8);
    pub(crate) const NUM: Arg = Arg::T(S::Numeric);
    pub(crate) const BOOL: Arg = Arg::T(S::Bool);
    pub(crate) const BYTES: Arg = Arg::T(S::Bytea);
    pub(crate) const TS: Arg = Arg::T(S::Timestamp);
    pub(crate) const TSTZ: Arg = Arg::T(S::TimestampTz);
    pub(crate) const DATE: Arg = Arg::T(S::Date);
    pub(crate) const TIME: Arg = Arg::T(S::Time);
    pub(crate) const INTERVAL: Arg = Arg::T(S::Interval);
    pub(crate) const JSONB: Arg = Arg::T(S::Jsonb);
    pub(crate) const OID: Arg = Arg::T(S::Oid);
}

/// Returns argument `i` as a string. Overload resolution guarantees its type, and NULL reads as
/// empty.
pub fn str_at(args: &[Datum], i: usize) -> &str {
    args.get(i).and_then(Datum::as_str).unwrap_or_default()
}

pub fn int_at(args: &[Datum], i: usize) -> i64 {
    match args.get(i) {
        Some(Datum::Int(v)) => *v,
        Some(Datum::Oid(v)) => i64::from(*v),
        _ => 0,
    }
}

pub(crate) fn float_at(args: &[Datum], i: usize) -> f64 {
    match args.get(i) {
        Some(Datum::Float(v)) => *v,
        _ => 0.0,
    }
}

pub(crate) fn decimal_at(args: &[Datum], i: usize) -> Decimal {
    match args.get(i) {
        Some(Datum::Decimal(v)) => v.clone(),
        _ => Decimal::zero(),
    }
}

pub(crate) fn bytes_at(args: &[Datum], i: usize) -> &[u8] {
    match args.get(i) {
        Some(Datum::Bytes(v)) => v,
        _ => &[],
    }
}

pub(crate) fn bool_at(args: &[Datum], i: usize) -> bool {
    args.get(i).and_then(Datum::as_bool).unwrap_or(false)
}

pub fn array_at(args: &[Datum], i: usize) -> Option<&Arc<ArrayValue>> {
    match args.get(i) {
        Some(Datum::Array(v)) => Some(v),
        _ => None,
    }
}

/// Converts a length to a SQL integer.
pub(crate) fn length(n: usize) -> Datum {
    Datum::Int(i64::try_from(n).unwrap_or(i64::MAX))
}

pub(crate) fn interval_at(args: &[Datum], i: usize) -> Interval {
    match args.get(i) {
        Some(Datum::Interval(v)) => *v,
        _ => Interval::default(),
    }
}

pub(crate) fn text(value: impl Into<Arc<str>>) -> Result<Datum> {
    Ok(Datum::text(value))
}

pub(crate) fn bytes(value: impl Into<Arc<[u8]>>) -> Result<Datum> {
    Ok(Datum::Bytes(value.into()))
}

/// Returns the rows of a set-returning function.
pub(crate) fn rows(rows: impl IntoIterator<Item = Datum>) -> Result<Datum> {
    Ok(Datum::array(SqlType::Unknown, rows.into_iter().collect()))
}

/// Returns the error for an invalid argument (22023).
pub(crate) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Fails if a result would exceed the string size limit.
pub(crate) fn check_length(ctx: &EvalCtx<'_>, bytes: usize) -> Result<()> {
    if bytes <= ctx.env.node.limits.string_bytes {
        return Ok(());
    }
    Err(SqlError::new(SqlState::PROGRAM_LIMIT, "requested length too large"))
}
