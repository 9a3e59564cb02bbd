//! The ways to read a table for an OR: the spans of its branches in one index, or a union of the
//! rows that several indexes find.

use std::sync::Arc;

use crdb_sql_expr::{CmpOp, Expr};

use super::access::{Candidate, Selection};
use super::cost::BUFFER;
use super::order::RowOrder;
use crate::logical::scalar::terms;
use crate::physical::{
    Access, Branches, ConditionUse, Constraint, IndexPlan, KeySpace, Scan, implies,
};

/// The maximum number of ORs of a scan that may choose its spans. Each try copies all conditions.
const ORS_TRIED: usize = 16;
/// The maximum number of OR branches that are read through separate indexes.
const UNION_BRANCHES: usize = 64;
/// The maximum nesting depth of unions.
const UNION_DEPTH: usize = 3;
/// The maximum number of other conditions that are combined with each branch of an OR.
const SHARED_CONDITIONS: usize = 16;
/// The number of terms up to which a condition is combined with any number of branches.
const SHORT_TERMS: usize = 8;

/// Whether the values of a condition cannot fail, so that its spans can always be computed.
fn has_plain_values(condition: &Expr) -> bool {
    use Expr::{Column, Compare, Const, InList, IsBool, IsNull, Not, Outer, Param};
    !condition.any(&mut |e| {
        let is_value = matches!(e, Column(_) | Const(_) | Param(_) | Outer { .. });
        !is_value && !matches!(e, Compare(..) | InList { .. } | IsBool { .. } | IsNull(..) | Not(_))
    })
}

/// Whether each branch of an OR reads whole unique keys.
fn has_branches_of_points(scan: &Scan) -> bool {
    match &scan.access {
        Access::Union(scans) => scans.iter().all(|it| it.constraint.is_single_key(it.key_space())),
        _ => scan.constraint.has_branches() && scan.constraint.is_point_lookup(scan.key_space()),
    }
}

/// Removes the candidates that only a wrong estimate can make cheaper than one for an OR. The size
/// of a table, a partial index or a range is a guess, while unique keys are sure to be cheap.
pub(super) fn drop_guesses(candidates: &mut Vec<Candidate>) {
    let scans = || candidates.iter().map(|it| &it.scan);
    let has_points = scans().any(has_branches_of_points);
    let narrows_primary = scans().any(|it| {
        it.constraint.has_branches() && (it.index().is_none() || has_branches_of_points(it))
    });
    candidates.retain(|Candidate { scan, .. }| match scan.index() {
        _ if scan.constraint.has_branches() => !has_points || has_branches_of_points(scan),
        _ if !scan.is_full() => true,
        Some(_) => !has_points,
        None => !narrows_primary || scan.order.is_merged && !has_points,
    });
}

impl Selection<'_> {
    /// Returns a candidate for each OR whose branches all limit this index.
    pub(super) fn branched(
        &self,
        index: Option<&Arc<IndexPlan>>,
        fans_out: bool,
    ) -> Vec<Candidate> {
        if !self.conditions.iter().any(|it| matches!(it, Expr::Or(..))) {
            return Vec::new();
        }
        let space = KeySpace { table: &self.base.table, index: index.map(|it| &**it), fans_out };
        let (plain, uses) = Constraint::new(space, self.base.points, self.conditions);
        if !plain.accepts_branches(space) {
            return Vec::new();
        }
        let ors = self.conditions.iter().zip(&uses).enumerate().filter(|(_, (it, used))| {
            matches!(it, Expr::Or(..)) && **used == ConditionUse::Unused && !it.is_volatile()
        });
        let candidate = |(at, (or, _)): (usize, (&Expr, _))| {
            let operands = or.or_operands();
            let (branches, part) = self.branches(space, &operands, &uses)?;
            let ((constraint, used), mut uses) = (plain.with_branches(branches), uses.clone());
            *uses.get_mut(at)? = used;
            // A point lookup locks its rows before it tests them, which a union does not.
            let locks_early = self.base.lock.is_some() && constraint.is_point_lookup(space);
            if locks_early && operands.len() <= UNION_BRANCHES {
                return None;
            }
            let mut candidate = self.read(index, (constraint, uses), Some((at, &part)));
            self.arrange(&mut candidate);
            Some(candidate)
        };
        ors.take(ORS_TRIED).filter_map(candidate).collect()
    }

    /// Returns the constraints of an OR's `operands`, and the OR of the conditions that only they
    /// use. `uses` are the parts of the scan's conditions without the OR. Returns `None` unless
    /// each operand limits the index, within the limit on keys.
    fn branches(
        &self,
        space: KeySpace<'_>,
        operands: &[&Expr],
        uses: &[ConditionUse],
    ) -> Option<(Branches, Expr)> {
        let (key, max) = (space.key(), self.base.points);
        let is_shared = |it: &Expr| {
            !matches!(it, Expr::Or(..) | Expr::InSlot { .. })
                && it.any(&mut |e| key.contains(e))
                && terms(it) <= SHORT_TERMS.max(max / operands.len())
        };
        let is_new = uses.iter().map(|it| *it == ConditionUse::Unused);
        let shared = self.conditions.iter().zip(is_new).filter(|(it, _)| is_shared(it));
        let shared = Vec::from_iter(shared.take(SHARED_CONDITIONS));
        let (mut branches, mut parts) = (Branches::new(), Vec::new());
        for operand in operands {
            self.optimizer.settings.interrupt.check().ok()?;
            let own = operand.and_operands();
            let all = own.iter().map(|it| (*it, true)).chain(shared.iter().copied());
            let conditions = Vec::from_iter(all.clone().map(|(it, _)| it.clone()));
            let (constraint, uses) = Constraint::new(space, max, &conditions);
            let own_uses = uses.get(..own.len())?;
            if own_uses.iter().all(|it| *it == ConditionUse::Unused) || constraint.slot().is_some()
            {
                return None;
            }
            let used =
                all.zip(&uses).filter(|((_, is_new), it)| *is_new && **it != ConditionUse::Unused);
            let used = used.map(|((it, _), _)| it);
            let is_exact = own_uses.iter().all(|it| *it == ConditionUse::Covers)
                && used.clone().all(has_plain_values);
            branches.push(space, constraint, is_exact);
            if branches.keys.saturating_mul(space.prefix_count()) > max {
                return None;
            }
            parts.extend(Expr::all_of(used.cloned()));
        }
        Some((branches, Expr::any_of(parts)?))
    }

    /// Returns a candidate for each OR that has an index for each of its branches.
    pub(super) fn unions(&self) -> Vec<Candidate> {
        if self.base.hint.is_some() || self.union_depth >= UNION_DEPTH {
            return Vec::new();
        }
        let ors = self.conditions.iter().filter(|it| matches!(it, Expr::Or(..)));
        ors.take(ORS_TRIED).filter_map(|it| self.union(it)).collect()
    }

    /// Returns the union over the branches of an OR, if an index limits each of them.
    fn union(&self, condition: &Expr) -> Option<Candidate> {
        let branches = condition.or_operands();
        if branches.len() > UNION_BRANCHES || condition.is_volatile() {
            return None;
        }
        let mut base = Scan {
            indexes: self.base.indexes.clone(),
            ..Scan::new(&self.base.table, self.base.points)
        };
        base.needed = (0..base.needed.len()).map(|at| base.table.is_key_column(at)).collect();
        // The other conditions may fix the leading columns of the branches' indexes, or imply their
        // predicates.
        let predicates = || self.base.indexes.iter().flat_map(|it| &it.conditions);
        let shared = Vec::from_iter(self.conditions.iter().filter(|it| match it {
            Expr::Compare(CmpOp::Eq, ..) => true,
            Expr::Or(..) => false,
            _ => predicates().any(|predicate| implies(std::slice::from_ref(it), predicate)),
        }));
        let (mut scans, mut entries, mut search) = (Vec::new(), 0.0, 0.0);
        for branch in branches {
            self.optimizer.settings.interrupt.check().ok()?;
            let union_depth = self.union_depth + 1;
            let conditions: Vec<Expr> =
                branch.and_operands().into_iter().chain(shared.iter().copied()).cloned().collect();
            let mut candidates = Selection {
                base: &base,
                conditions: &conditions,
                order: &[],
                union_depth,
                ..*self
            }
            .candidates();
            // The union checks the whole condition on each row.
            for it in &mut candidates {
                (it.scan.filter, it.scan.needed) = (None, base.needed.clone());
            }
            let limited = candidates.into_iter().filter(|it| !it.scan.is_full());
            let best = limited.min_by(|a, b| a.work(1.0).0.total_cmp(&b.work(1.0).0))?;
            (entries, search) =
                (entries + best.entries, search + best.work(1.0).0 + best.entries * BUFFER);
            scans.push(best.scan);
        }
        let mut scan = Scan { access: Access::Union(scans), ..self.base.clone() };
        scan.set_filter(self.conditions.to_vec());
        let mut candidate =
            Candidate { scan, order: RowOrder::default(), spans: entries, entries, search };
        self.arrange(&mut candidate);
        Some(candidate)
    }
}
