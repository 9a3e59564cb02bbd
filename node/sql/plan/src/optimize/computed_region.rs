//! Narrows a scan to one region, if its conditions fix the inputs of a computed region column.

use crdb_sql_expr::{CmpOp, Expr};

use crate::physical::Scan;

/// Returns the value that `conditions` give the column `at`.
fn fixed_value(conditions: &[Expr], at: usize) -> Option<&Expr> {
    conditions.iter().flat_map(Expr::and_operands).find_map(|it| {
        let Expr::Compare(CmpOp::Eq, left, right) = it else { return None };
        let (_, value) =
            [(left, right), (right, left)].into_iter().find(|it| **it.0 == Expr::Column(at))?;
        let is_plain = matches!(**value, Expr::Const(_) | Expr::Param(_) | Expr::Outer { .. });
        let is_cast = matches!(**value, Expr::Cast { .. }) && value.is_row_independent();
        (is_plain || is_cast).then_some(&**value)
    })
}

/// Returns the condition on the region column that follows from `conditions`.
pub(super) fn implied_region(scan: &Scan, conditions: &[Expr]) -> Option<Expr> {
    let (mut region, column) =
        (Expr::clone(scan.computed_region.as_ref()?), scan.table.region_column()?);
    if fixed_value(conditions, column).is_some() {
        return None;
    }
    region.replace(&mut |e| match e {
        Expr::Column(at) => fixed_value(conditions, *at).cloned(),
        _ => None,
    });
    let is_fixed = !region.any(&mut |e| matches!(e, Expr::Column(_)));
    is_fixed.then(|| Expr::Compare(CmpOp::Eq, Box::new(Expr::Column(column)), Box::new(region)))
}
