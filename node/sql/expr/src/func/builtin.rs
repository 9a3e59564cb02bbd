//! The signatures of built-in functions and operators, and accessors for their arguments.

use std::sync::Arc;

use crdb_value::{ArrayValue, Datum, Decimal, Result, SqlType};

use crate::EvalCtx;

/// The type of a function parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arg {
    /// A concrete type.
    T(SqlType),
    /// Any type, without coercion.
    Any,
    /// A polymorphic type that all `Elem` parameters share, like `anyelement`.
    Elem,
    /// An array of the `Elem` type, like `anyarray`.
    Arr,
}

/// The return type of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ret {
    T(SqlType),
    /// The type of the arguments marked `Elem`.
    Elem,
    /// An array of the `Elem` type.
    Arr,
}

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
    pub f: fn(&EvalCtx<'_>, &[Datum]) -> Result<Datum>,
}

impl Builtin {
    pub const fn new(
        name: &'static str,
        args: &'static [Arg],
        ret: SqlType,
        f: fn(&EvalCtx<'_>, &[Datum]) -> Result<Datum>,
    ) -> Self {
        Self {
            name,
            args,
            variadic: false,
            ret: Ret::T(ret),
            strict: true,
            volatile: false,
            has_effects: false,
            stable: false,
            f,
        }
    }

    pub(crate) const fn non_strict(mut self) -> Self {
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
    /// The implementation.
    pub f: OperatorFn,
}

impl PartialEq for BinaryFn {
    fn eq(&self, other: &Self) -> bool {
        (self.name, self.left, self.right) == (other.name, other.left, other.right)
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
    pub(crate) const INT: Arg = Arg::T(S::Int8);
    pub(crate) const FLOAT: Arg = Arg::T(S::Float8);
    pub(crate) const NUM: Arg = Arg::T(S::Numeric);
    pub(crate) const BOOL: Arg = Arg::T(S::Bool);
    pub(crate) const BYTES: Arg = Arg::T(S::Bytea);
    pub(crate) const TS: Arg = Arg::T(S::Timestamp);
    pub(crate) const TSTZ: Arg = Arg::T(S::TimestampTz);
    pub(crate) const DATE: Arg = Arg::T(S::Date);
    pub(crate) const TIME: Arg = Arg::T(S::Time);
    pub(crate) const INTERVAL: Arg = Arg::T(S::Interval);
    pub(crate) const JSON: Arg = Arg::T(S::Jsonb);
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
