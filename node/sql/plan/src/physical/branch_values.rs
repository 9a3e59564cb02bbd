//! The keys of an OR that is too long for an index union, such as `(a, b) IN ((1, 2), ...)`.

use crdb_sql_expr::{CmpOp, Expr};

use super::bounds::comparison;

/// The maximum number of OR branches that are read through separate indexes.
pub(crate) const UNION_BRANCHES: usize = 64;

/// The value that each branch of an OR gives to one key column.
#[derive(Clone, Debug)]
pub(super) struct BranchValues {
    /// The position of the OR among the conditions.
    pub(super) condition: usize,
    pub(super) values: Vec<Expr>,
}

impl BranchValues {
    /// Returns the values of `column`, if `or` is long and each of its branches has one.
    pub(super) fn of((condition, or): (usize, &Expr), column: &Expr) -> Option<Self> {
        let branches = matches!(or, Expr::Or(..)).then(|| or.or_operands());
        let branches = branches.filter(|it| it.len() > UNION_BRANCHES)?;
        let equal = |e| match comparison(e, &|it| it == column)? {
            (CmpOp::Eq, value) => Some(value.clone()),
            _ => None,
        };
        let values = branches.into_iter().map(|it| it.and_operands().into_iter().find_map(equal));
        Some(Self { condition, values: values.collect::<Option<_>>()? })
    }

    /// Returns the OR with only its equalities on `columns`.
    pub(super) fn condition_on(columns: &[(&Self, Expr)]) -> Option<Expr> {
        let branch = |nth: usize| {
            Expr::all_of(columns.iter().filter_map(|(it, column)| {
                Some(Expr::compare(CmpOp::Eq, column.clone(), it.values.get(nth)?.clone()))
            }))
        };
        Expr::any_of((0..).map_while(branch))
    }
}
