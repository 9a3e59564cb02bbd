//! The checks of row-level security on the rows that a statement writes.

use crdb_sql_catalog::{Object, TableDesc, denied};
use crdb_sql_plan::physical::PolicyCheck;
use crdb_value::{Datum, Result};

use crate::ExecCtx;
use crate::apply::apply;
use crate::build::build;

/// The row that a check is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckedRow {
    New,
    /// The existing row that an ON CONFLICT would update.
    Conflicting,
    /// The existing row that a MERGE would update or delete.
    Target,
}

/// Fails with 42501 unless a row passes all checks.
pub(super) async fn check_policies(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    checks: &[PolicyCheck],
    (kind, row): (CheckedRow, &[Datum]),
) -> Result<()> {
    for PolicyCheck { name, subqueries, condition } in checks {
        let passes = if subqueries.is_empty() {
            condition.eval_bool(&ctx.eval(), row)?
        } else {
            let row = Box::pin(apply(ctx, row.to_vec(), subqueries, build)).await?;
            condition.eval_bool(&ctx.eval(), &row)?
        };
        if !passes {
            let name = name.as_ref().map(|it| format!(" \"{it}\"")).unwrap_or_default();
            let side = if kind == CheckedRow::New { "" } else { " (USING expression)" };
            let which = if kind == CheckedRow::Target { "target" } else { "new" };
            let error = denied(format!(
                "{which} row violates row-level security policy{name}{side} for table \"{}\"",
                table.name
            ));
            let catalog = ctx.info.env.catalog.as_ref();
            let object = catalog.and_then(|it| it.full_object_name(Object::Relation(table.id)));
            return Err(error.with_missing(Vec::new(), object));
        }
    }
    Ok(())
}
