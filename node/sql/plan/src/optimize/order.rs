//! The orders that the rows of a plan are known to have.
//!
//! A known order saves a sort, and allows merge joins and streaming aggregation. Equal values sort
//! together, even if they are written differently.

use crdb_sql_expr::{CmpOp, Expr, SortKey};
use crdb_value::Semantics;

use crate::logical::Definition;
use crate::logical::scalar::substitute;

/// An expression by which rows are sorted.
#[derive(Clone, Debug)]
pub(super) struct OrderKey {
    pub(super) expr: Expr,
    pub(super) descending: bool,
    /// The place of NULL, or `None` if there is none.
    pub(super) nulls_first: Option<bool>,
    pub(super) semantics: Semantics,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RowOrder {
    /// Expressions that have the same value in all rows.
    pub(super) fixed: Vec<Expr>,
    /// The keys, most significant first.
    pub(super) keys: Vec<OrderKey>,
    /// Whether no two rows are equal in all of `keys`.
    pub(super) is_unique: bool,
    /// The columns that were added since, in layers, each with an expression of the same value.
    pub(super) layers: Vec<Vec<Definition>>,
}

impl RowOrder {
    pub(super) fn of(keys: &[SortKey]) -> Self {
        let key = |it: &SortKey| OrderKey {
            expr: it.expr.clone(),
            descending: it.order.descending,
            nulls_first: Some(it.order.nulls_first),
            semantics: it.order.semantics,
        };
        let keys = keys.iter().take_while(|it| !it.expr.is_volatile()).map(key).collect();
        Self { keys, ..Self::default() }
    }

    /// Records columns that equal expressions over the earlier ones.
    pub(super) fn define(&mut self, columns: &[Definition]) {
        if !self.keys.is_empty() || !self.fixed.is_empty() {
            self.layers.push(columns.to_vec());
        }
    }

    /// Records the values that `conditions` fix. `is_value` tells what is the same for all rows.
    pub(super) fn fix<'a>(
        &mut self,
        conditions: impl IntoIterator<Item = &'a Expr>,
        is_value: impl Fn(&Expr) -> bool,
    ) {
        for condition in conditions {
            let fixed = match condition {
                Expr::Compare(CmpOp::Eq, a, b) if is_value(b) => a,
                Expr::Compare(CmpOp::Eq, a, b) if is_value(a) => b,
                Expr::Column(_) => condition,
                Expr::Not(e) => e,
                _ => continue,
            };
            let resolved = self.resolve(fixed).filter(|it| !it.is_volatile());
            self.fixed.extend(resolved);
        }
    }

    /// Returns an expression in terms of the columns that `keys` and `fixed` use.
    fn resolve(&self, e: &Expr) -> Option<Expr> {
        self.layers.iter().rev().try_fold(e.clone(), |e, layer| substitute(&e, layer))
    }

    fn is_fixed(&self, e: &Expr) -> bool {
        self.fixed.contains(e) || e.is_row_independent()
    }

    /// Lists the keys that can differ between rows.
    fn varying(&self) -> impl Iterator<Item = &OrderKey> {
        self.keys.iter().filter(|it| !self.fixed.contains(&it.expr))
    }

    /// Returns the number of leading `keys` by which the rows are sorted, or 0 if that is useless.
    pub(super) fn sorted_prefix(&self, keys: &[SortKey]) -> usize {
        let (mut known, mut seen) = (self.varying().peekable(), Vec::new());
        for (nth, key) in keys.iter().enumerate() {
            if known.peek().is_none() && self.is_unique {
                break;
            }
            let expr = self.resolve(&key.expr);
            if expr.as_ref().is_some_and(|it| self.is_fixed(it) || seen.contains(it)) {
                continue;
            }
            let is_next = |it: &&OrderKey| {
                Some(&it.expr) == expr.as_ref()
                    && (it.descending, it.semantics) == (key.order.descending, key.order.semantics)
                    && it.nulls_first.is_none_or(|it| it == key.order.nulls_first)
            };
            if known.next_if(is_next).is_none() {
                return if seen.is_empty() { 0 } else { nth };
            }
            seen.extend(expr);
        }
        keys.len()
    }

    /// Whether rows that are equal in all of `exprs` are adjacent.
    pub(super) fn is_grouped_by<'a>(&self, exprs: impl IntoIterator<Item = &'a Expr>) -> bool {
        let resolved: Option<Vec<Expr>> = exprs.into_iter().map(|e| self.resolve(e)).collect();
        let Some(mut wanted) = resolved else { return false };
        wanted.retain(|e| !self.is_fixed(e));
        let leading: Vec<&Expr> =
            self.varying().map(|it| &it.expr).take_while(|e| wanted.contains(e)).collect();
        wanted.iter().all(|e| leading.contains(&e))
            || self.is_unique && leading.len() == self.varying().count()
    }

    /// Arranges the keys of a join so that both sides are sorted by them. Returns the index of each
    /// and whether it is descending.
    pub(super) fn merge_order(
        &self,
        right: &Self,
        keys: &[(&Expr, &Expr)],
    ) -> Option<Vec<(usize, bool)>> {
        let resolve = |(at, (l, r)): (usize, &(&Expr, &Expr))| {
            Some((at, [self.resolve(l)?, right.resolve(r)?]))
        };
        let mut open: Vec<_> = keys.iter().enumerate().map(resolve).collect::<Option<_>>()?;
        let (sides, mut arranged) = ([self, right], Vec::new());
        let mut next = sides.map(|side| side.varying().peekable());
        while !open.is_empty() {
            // The merge compares in the stored order, with NULL as the smallest value.
            let heads = next.each_mut().map(|it| {
                it.peek().copied().filter(|it| {
                    it.nulls_first != Some(it.descending) && !it.semantics.is_postgres()
                })
            });
            // A key with a single value fits anywhere in the order.
            let fit = |[l, r]: &[Expr; 2]| {
                let [of_left, of_right] = heads;
                let used =
                    [of_left.filter(|it| it.expr == *l), of_right.filter(|it| it.expr == *r)];
                let fits = match used {
                    [Some(l), Some(r)] => l.descending == r.descending,
                    [l_key, r_key] => {
                        (l_key.is_some() || self.is_fixed(l))
                            && (r_key.is_some() || right.is_fixed(r))
                    }
                };
                fits.then_some(used)
            };
            let (at, used) =
                open.iter().enumerate().find_map(|(at, (_, pair))| Some((at, fit(pair)?)))?;
            arranged.push((open.swap_remove(at).0, used.iter().flatten().any(|it| it.descending)));
            for (side, _) in next.iter_mut().zip(used).filter(|(_, used)| used.is_some()) {
                side.next();
            }
        }
        Some(arranged).filter(|it| !it.is_empty())
    }
}
