//! The row orderings that plans are known to provide.
//!
//! A scan returns rows in key order, and many operators preserve it. A known order allows streaming
//! aggregation and DISTINCT, merge joins, and omitting sorts. This module changes no plan. The
//! executor and EXPLAIN both consult it, so they agree.
//!
//! Invariants:
//! 1. A column's order is that of its key encoding: NULL first, or last if descending. Equal values
//!    sort together, even if they are written differently.

use crdb_sql_expr::{Expr, SortKey};

use super::implication::implies;
use super::{Join, JoinKind, JoinStrategy, Plan, Scan};

/// A column by which rows are sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SortColumn {
    pub(crate) column: usize,
    pub(crate) descending: bool,
    /// Whether the column may be NULL. If not, the position of NULL does not matter.
    pub(crate) nullable: bool,
}

/// The known ordering of a plan's rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowOrder {
    /// Columns that have the same value in all rows.
    pub(super) fixed: Vec<usize>,
    /// The sort columns, most significant first.
    pub(super) columns: Vec<SortColumn>,
    /// Whether no two rows are equal in all of `columns`.
    pub(super) unique: bool,
}

/// A left and a right column that a merge join compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergeKey {
    pub left: usize,
    pub right: usize,
    pub descending: bool,
}

impl RowOrder {
    /// Whether rows that are equal in `columns` are adjacent.
    fn is_grouped_by(&self, columns: &[usize]) -> bool {
        let mut wanted: Vec<usize> =
            columns.iter().copied().filter(|column| !self.fixed.contains(column)).collect();
        wanted.sort_unstable();
        wanted.dedup();
        let leading = self.columns.iter().take_while(|s| wanted.contains(&s.column)).count();
        leading == wanted.len() || (self.unique && leading == self.columns.len())
    }

    /// Whether this order implies the order of `keys`.
    pub(crate) fn satisfies(&self, keys: &[SortKey]) -> bool {
        let mut columns = self.columns.iter();
        for key in keys {
            let Expr::Column(column) = key.expr else { return false };
            if self.fixed.contains(&column) {
                continue;
            }
            match columns.next() {
                Some(s) if s.column == column => {
                    if s.descending != key.descending
                        || s.nullable && key.nulls_first == key.descending
                    {
                        return false;
                    }
                }
                // The earlier keys are unique, so later ones have no effect.
                None if self.unique => return true,
                _ => return false,
            }
        }
        true
    }

    /// Returns the sort keys that this order satisfies.
    pub(super) fn keys(&self) -> Vec<SortKey> {
        let key = |it: &SortColumn| SortKey {
            expr: Expr::Column(it.column),
            descending: it.descending,
            nulls_first: !it.descending,
        };
        self.columns.iter().map(key).collect()
    }

    /// Returns the order after a projection to `exprs`.
    fn after_projection(&self, exprs: &[Expr]) -> Self {
        let place =
            |column: usize| exprs.iter().position(|e| matches!(e, Expr::Column(c) if *c == column));
        let columns: Vec<SortColumn> = self
            .columns
            .iter()
            .map_while(|s| place(s.column).map(|column| SortColumn { column, ..*s }))
            .collect();
        Self {
            fixed: self.fixed.iter().filter_map(|column| place(*column)).collect(),
            unique: self.unique && columns.len() == self.columns.len(),
            columns,
        }
    }
}

impl Scan {
    /// Whether `value` may be NULL in a row that the scan returns.
    pub(super) fn is_nullable(&self, value: &Expr) -> bool {
        let column = if let Expr::Column(at) = value { self.table.columns.get(*at) } else { None };
        column.is_none_or(|it| it.nullable)
            && !implies(&self.conditions, &Expr::IsNull(Box::new(value.clone()), true))
    }

    /// Returns the order of the key columns that follow those with a single value.
    pub(super) fn order(&self) -> RowOrder {
        let (width, equal) = (self.table.columns.len(), self.constraint.equal_columns());
        let key = self.index().map_or(&self.table.primary.key, |index| &index.layout.key);
        let fixed =
            key.iter().take(equal).map(|part| part.column).filter(|at| *at < width).collect();
        let mut order = RowOrder { fixed, ..RowOrder::default() };
        if self.index().is_some_and(|index| index.layout.prefixes.len() > 1) {
            return order;
        }
        let is_nullable = |column: usize| self.is_nullable(&Expr::Column(column));
        for (at, part) in key.iter().enumerate().skip(equal) {
            if part.column >= width {
                return order;
            }
            // An implicit column may occur again in the declared key, where it adds no order.
            if key.iter().take(at).all(|before| before.column != part.column) {
                let descending = part.descending != self.reverse;
                order.columns.push(SortColumn {
                    column: part.column,
                    descending,
                    nullable: is_nullable(part.column),
                });
            }
        }
        // A unique index may repeat NULL.
        let may_repeat = self.index().is_some_and(|index| index.layout.desc.unique)
            && key.iter().any(|part| is_nullable(part.column));
        RowOrder { unique: !may_repeat, ..order }
    }
}

impl Plan {
    /// Returns the known order of the plan's rows.
    pub(crate) fn order(&self) -> RowOrder {
        crdb_value::stack::maybe_grow(|| self.known_order())
    }

    fn known_order(&self) -> RowOrder {
        match self {
            Self::Scan(scan) => scan.order(),
            Self::Filter { input, .. }
            | Self::Limit { input, .. }
            | Self::Apply { input, .. }
            | Self::Window { input, .. }
            | Self::Ordinality(input) => input.order(),
            Self::Project { input, exprs } => input.order().after_projection(exprs),
            Self::Sort { keys, .. } => {
                let sorted = |key: &SortKey| match key.expr {
                    Expr::Column(column) if key.nulls_first != key.descending => {
                        Some(SortColumn { column, descending: key.descending, nullable: true })
                    }
                    _ => None,
                };
                let columns = keys.iter().map_while(sorted).collect();
                RowOrder { columns, ..RowOrder::default() }
            }
            Self::Distinct { input, on } => input.grouped_order(on.as_deref()).unwrap_or_default(),
            Self::Aggregate { input, groups, .. } => {
                let order = input.grouped_order(Some(groups));
                order.map(|order| order.after_projection(groups)).unwrap_or_default()
            }
            // These joins return each left row's matches in the order of the left side.
            Self::Join(join) if matches!(join.kind, JoinKind::Inner | JoinKind::Left) => {
                RowOrder { unique: false, ..join.left.order() }
            }
            _ => RowOrder::default(),
        }
    }

    /// Whether rows that are equal in `on`, or in all columns if it is `None`, are adjacent.
    pub fn is_grouped(&self, on: Option<&[Expr]>) -> bool {
        self.grouped_order(on).is_some()
    }

    /// Returns the order of the rows if [`Plan::is_grouped`] holds.
    fn grouped_order(&self, on: Option<&[Expr]>) -> Option<RowOrder> {
        let column = |e: &Expr| if let Expr::Column(column) = e { Some(*column) } else { None };
        let columns: Vec<usize> = match (on, self) {
            (Some(on), _) => on.iter().map(column).collect::<Option<_>>()?,
            (None, Self::Project { exprs, .. }) => (0..exprs.len()).collect(),
            (None, _) => return None,
        };
        Some(self.order()).filter(|order| order.is_grouped_by(&columns))
    }
}

impl Join {
    /// Returns the keys for a merge join, if both inputs are sorted by them.
    pub fn merge_keys(&self) -> Option<Vec<MergeKey>> {
        // A merge join would lock the whole table, so use a lookup join, which locks only the
        // matches. It also returns rows in the order of the left side.
        let locks = |side: &Plan| matches!(side, Plan::Scan(scan) if scan.lock.is_some());
        let as_left = matches!(self.kind, JoinKind::Inner | JoinKind::Left);
        if self.strategy == JoinStrategy::Lookup
            || as_left && (locks(&self.left) || locks(&self.right))
        {
            return None;
        }
        let mut pairs = Vec::with_capacity(self.keys.len());
        for key in &self.keys {
            let (Expr::Column(left), Expr::Column(right)) = key else { return None };
            pairs.push((*left, *right));
        }
        if pairs.is_empty() {
            return None;
        }
        let (left, right) = (self.left.order(), self.right.order());
        let (mut next_left, mut next_right) = (left.columns.iter(), right.columns.iter());
        let mut keys = Vec::with_capacity(pairs.len());
        while !pairs.is_empty() {
            let (l, r) = (next_left.as_slice().first(), next_right.as_slice().first());
            // A column with a single value fits anywhere in the order.
            let place = |(a, b): &(usize, usize)| {
                let l = l.filter(|s| s.column == *a);
                let r = r.filter(|s| s.column == *b);
                let known = (l.is_some() || left.fixed.contains(a))
                    && (r.is_some() || right.fixed.contains(b));
                let same = l.zip(r).is_none_or(|(l, r)| l.descending == r.descending);
                (known && same).then_some((l.is_some(), r.is_some()))
            };
            let (at, (from_left, from_right)) =
                pairs.iter().enumerate().find_map(|(at, pair)| Some((at, place(pair)?)))?;
            let (a, b) = pairs.swap_remove(at);
            let sorted = l.filter(|_| from_left).or(r.filter(|_| from_right));
            keys.push(MergeKey {
                left: a,
                right: b,
                descending: sorted.is_some_and(|s| s.descending),
            });
            if from_left {
                next_left.next();
            }
            if from_right {
                next_right.next();
            }
        }
        Some(keys)
    }
}
