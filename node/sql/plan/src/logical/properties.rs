//! The logical properties of plans: effects, uniqueness, and what is known of a column's values.

use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::Datum;
use crdb_value::stack::maybe_grow;

use super::node::{ColumnId, ColumnSet, Item, ItemKind, Node, Op, Source, TableScan};
use super::scalar::{definition, equality, is_repeatable};
use crate::physical::JoinKind;

impl Item {
    /// Whether it matters how often the item runs.
    pub(crate) fn is_volatile(&self) -> bool {
        let mut found = match &self.kind {
            ItemKind::Subquery(_, plan) => plan.node.is_volatile() || plan.node.has_locks(),
            ItemKind::Call(_) => true,
            ItemKind::Value => false,
        };
        self.each_expr(&mut |e| found = found || e.is_volatile());
        found
    }
}

impl TableScan {
    /// Whether `is_known` holds for all columns of the primary key or of a unique index.
    fn has_key_in(&self, is_known: impl Fn(ColumnId) -> bool) -> bool {
        let table = &self.source.table;
        let is_known = |at: usize| at < table.columns.len() && is_known(self.first + at);
        table.declared_key().iter().all(|part| is_known(part.column))
            || self.source.indexes.iter().any(|index| {
                index.layout.desc.unique
                    && index.predicate.is_none()
                    && index.layout.key.iter().all(|part| is_known(part.column))
            })
    }
}

impl Node {
    /// Whether it matters how often the tree runs, apart from its locks.
    pub(crate) fn is_volatile(&self) -> bool {
        self.any(&mut |node| {
            let mut found = match node {
                Self::Source { source: Source::Shared { is_volatile, .. }, .. } => *is_volatile,
                node => node.items().iter().any(|it| matches!(it.kind, ItemKind::Call(_))),
            };
            let has_only_conditions =
                matches!(node, Self::Scan(_) | Self::Join(_) | Self::Unary(Op::Filter(_), _));
            node.each_expr(&mut |e| {
                found =
                    found || if has_only_conditions { !is_repeatable(e) } else { e.is_volatile() };
            });
            found
        })
    }

    /// Whether the tree has a recursion, which may end only because its reader does.
    pub(crate) fn may_be_endless(&self) -> bool {
        self.any(&mut |node| matches!(node, Self::Recursive(_)))
    }

    pub(crate) fn has_locks(&self) -> bool {
        self.any(&mut |node| matches!(node, Self::Scan(scan) if scan.source.lock.is_some()))
    }

    /// Whether the tree has a locking clause of its own, unlike the scans that an outer one locks.
    pub(crate) fn has_locking_clause(&self) -> bool {
        self.any(&mut |node| matches!(node, Self::Unary(Op::Lock(_), _)))
    }

    /// Whether the tree reads a virtual table or a SHOW. Those are narrowed to few objects only by
    /// the conditions and joins as they are written.
    pub(crate) fn has_virtual_table(&self) -> bool {
        self.any(&mut |node| {
            matches!(node, Self::Source { source: Source::Virtual(_) | Source::Show(_), .. })
        })
    }

    /// Whether all tables of the tree have statistics.
    pub(crate) fn has_statistics(&self) -> bool {
        !self.any(&mut |node| {
            matches!(node, Self::Scan(scan) if scan.source.table.elements.statistics.is_none())
        })
    }

    /// Whether the rows have the order of an ORDER BY, which the operators above must keep.
    pub(crate) fn is_sorted(&self) -> bool {
        let mut node = self;
        loop {
            node = match node {
                Self::Unary(Op::Sort(_), _) => return true,
                Self::Unary(Op::Aggregate(_), _) => return false,
                Self::Unary(_, input) => input,
                Self::Join(join) if !join.kind.keeps_right() => &join.left,
                _ => return false,
            };
        }
    }

    /// Whether at most one row has given values, none of them NULL, in `columns`.
    pub(crate) fn is_unique_on(&self, mut columns: ColumnSet) -> bool {
        let has =
            |columns: &ColumnSet, e: &Expr| matches!(e, Expr::Column(id) if columns.contains(id));
        maybe_grow(|| match self {
            Self::Values { rows, .. } => rows.len() <= 1,
            Self::Scan(scan) => {
                columns.extend(self.equated_columns(&scan.conditions));
                scan.has_key_in(|id| columns.contains(&id))
            }
            Self::Unary(op, input) => {
                match op {
                    Op::Filter(conditions) => columns.extend(input.equated_columns(conditions)),
                    Op::Compute(computed) => {
                        for (id, e) in computed {
                            if let (true, Expr::Column(source)) = (columns.contains(id), e) {
                                columns.insert(*source);
                            }
                        }
                    }
                    Op::Aggregate(it) => {
                        return it.groups.iter().all(|(id, _)| columns.contains(id));
                    }
                    Op::Distinct(on) if on.iter().all(|e| has(&columns, e)) => return true,
                    Op::Limit { limit: Some(it), .. }
                        if matches!(**it, Expr::Const(Datum::Int(0..=1))) =>
                    {
                        return true;
                    }
                    Op::ProjectSet(_) | Op::Expand(_) => return false,
                    _ => {}
                }
                input.is_unique_on(columns)
            }
            Self::Join(join) => match join.kind {
                JoinKind::Semi | JoinKind::Anti | JoinKind::Mark => join.left.is_unique_on(columns),
                JoinKind::Inner | JoinKind::Left => {
                    let mut of_right = columns.clone();
                    of_right.extend(join.right.equated_columns(&join.conditions));
                    join.right.is_unique_on(of_right) && join.left.is_unique_on(columns)
                }
                JoinKind::Right | JoinKind::Full => false,
            },
            Self::Source { .. } | Self::SetOp(_) | Self::Recursive(_) => false,
        })
    }

    /// Returns the columns of the tree that `conditions` equate with values from elsewhere.
    pub(crate) fn equated_columns(&self, conditions: &[Expr]) -> ColumnSet {
        let column = |condition| match equality(condition, |id| self.defines(id), |_| false)? {
            (Expr::Column(id), _) => Some(*id),
            _ => None,
        };
        conditions.iter().filter_map(column).collect()
    }

    /// Lists the conditions that a column satisfies in all rows in which it is not NULL, each with
    /// the column of the same value that it names.
    pub(crate) fn conditions_on(&self, mut id: ColumnId) -> Vec<(&Expr, ColumnId)> {
        let (mut node, mut found) = (self, Vec::new());
        loop {
            let (conditions, input) = match node {
                Self::Scan(scan) => (scan.conditions.as_slice(), None),
                Self::Unary(Op::Filter(conditions), input) => {
                    (conditions.as_slice(), Some(&**input))
                }
                Self::Unary(op, input) => {
                    let computed = match op {
                        Op::Compute(columns) => definition(columns, id),
                        Op::Aggregate(it) => definition(&it.groups, id),
                        _ => None,
                    };
                    if let Some(Expr::Column(source)) = computed {
                        id = *source;
                    }
                    (&[][..], Some(&**input))
                }
                Self::Join(join) if join.right.defines(id) => (&[][..], Some(&join.right)),
                Self::Join(join) => (&[][..], Some(&join.left)),
                _ => (&[][..], None),
            };
            let own = conditions.iter().filter(|it| tested_columns(it).contains(&Some(id)));
            found.extend(own.map(|it| (it, id)));
            let Some(input) = input else { return found };
            node = input;
        }
    }
}

/// Returns the columns that a comparison has as whole operands.
fn tested_columns(condition: &Expr) -> [Option<ColumnId>; 2] {
    let column = |e: &Expr| if let Expr::Column(id) = e { Some(*id) } else { None };
    match condition {
        Expr::Compare(op, a, b) if *op != CmpOp::NotEq => [column(a), column(b)],
        Expr::InList { expr, negated: false, .. }
        | Expr::Quantified { left: expr, op: CmpOp::Eq, all: false, .. } => [column(expr), None],
        Expr::InSlot { left, op: CmpOp::Eq, all: false, .. } if left.len() == 1 => {
            [left.first().and_then(column), None]
        }
        _ => [None, None],
    }
}
