//! The operations on the values of domains and composite types.

use crdb_value::{Datum, Result, SqlType};

use super::builtin::{Builtin, Ret};
use crate::EvalCtx;

/// Returns its argument if that passes the check of the call's binding.
pub static CHECK_DOMAIN: Builtin = domain_check();

/// Like [`CHECK_DOMAIN`], for constraints that depend on more than the value.
pub static CHECK_MUTABLE_DOMAIN: Builtin = domain_check().stable();

const fn domain_check() -> Builtin {
    Builtin::new("check_domain", &[], SqlType::Unknown, checked)
        .returns(Ret::Elem)
        .typed()
        .non_strict()
}

fn checked(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let value = args.first().cloned().unwrap_or_default();
    ctx.binding.check.iter().try_for_each(|it| it.verify(ctx, &value)).map(|()| value)
}

/// `IS NULL` of a composite value, which asks about all its fields.
pub static ROW_IS_NULL: Builtin = Builtin::new("row_is_null", &[], SqlType::Bool, |_, args| {
    Ok(Datum::Bool(fields(args).iter().all(Datum::is_null)))
})
.non_strict();

/// `IS NOT NULL` of a composite value, which is not the negation of [`ROW_IS_NULL`].
pub static ROW_IS_NOT_NULL: Builtin =
    Builtin::new("row_is_not_null", &[], SqlType::Bool, |_, args| {
        Ok(Datum::Bool(!fields(args).iter().any(Datum::is_null)))
    })
    .non_strict();

/// Returns the fields of the only argument, or that itself if it is NULL.
fn fields(args: &[Datum]) -> &[Datum] {
    if let [Datum::Record(record)] = args { &record.values } else { args }
}
