//! The functions of enums. The analyzer passes the OID of the type as their first argument.

use crdb_sql_catalog::TypeDesc;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::builtin::Builtin;
use super::catalog::oid_at;
use crate::EvalCtx;

pub static ENUM_FIRST: Builtin = Builtin::new("enum_first", &[], SqlType::Unknown, |c, a| {
    let ty = described(c, a)?;
    ty.datums().next().ok_or_else(|| empty_error(ty))
})
.non_strict()
.stable();

pub static ENUM_LAST: Builtin = Builtin::new("enum_last", &[], SqlType::Unknown, |c, a| {
    let ty = described(c, a)?;
    ty.datums().next_back().ok_or_else(|| empty_error(ty))
})
.non_strict()
.stable();

pub static ENUM_RANGE: Builtin =
    Builtin::new("enum_range", &[], SqlType::Unknown, range).non_strict().stable();

fn described<'a>(ctx: &'a EvalCtx<'_>, args: &[Datum]) -> Result<&'a TypeDesc> {
    let oid = oid_at(args);
    let found = ctx.env.catalog.as_ref().and_then(|catalog| catalog.type_by_oid(oid));
    found.map(|it| &**it).ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"))
    })
}

fn empty_error(ty: &TypeDesc) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, format!("enum {} contains no values", ty.ty()))
}

/// Returns all values, or those between two bounds of which NULL is open.
fn range(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let ty = described(ctx, args)?;
    let is_within = |value: &Datum| match args {
        [_, low, high] => value >= low && (high.is_null() || value <= high),
        _ => true,
    };
    Ok(Datum::array(ty.ty(), ty.datums().filter(is_within).collect()))
}
