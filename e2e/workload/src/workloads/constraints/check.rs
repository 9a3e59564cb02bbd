//! The checker, which relates each audit to the schema changes before it.

use std::collections::BTreeMap;

use super::audit::Observation;
use super::op::Op;
use super::schema::Object;
use crate::history::Call;
use crate::verdict::Verdict;

/// The prefixes of the SQLSTATEs that neither a fault nor a violation explains: internal errors,
/// unsupported features, data exceptions and invalid statements.
const UNEXPLAINED: [&str; 4] = ["XX", "0A", "22", "42"];

/// The schema changes of one object.
#[derive(Default)]
struct Changes<'a>(Vec<&'a Call<Op>>);

impl Changes<'_> {
    /// Whether the object certainly existed and was valid throughout `audit`.
    fn is_in_force(&self, audit: &Call<Op>) -> bool {
        let validates = |call: &Call<Op>| matches!(call.op, Op::Add { .. } | Op::Validate { .. });
        let drops = |call: &Call<Op>| matches!(call.op, Op::Drop(_));
        self.0.iter().any(|call| validates(call) && call.precedes(audit))
            && !self.0.iter().any(|call| drops(call) && call.invoked < audit.completed)
    }

    /// Whether the object certainly did not exist during `audit`. An addition with an unknown
    /// outcome may take effect even after a drop.
    fn is_absent(&self, audit: &Call<Op>) -> bool {
        let Some(add) = self.0.iter().find(|call| matches!(call.op, Op::Add { .. })) else {
            return false;
        };
        let is_violated = add.error.as_ref().is_some_and(|error| error.starts_with("23"));
        let is_dropped = |call: &&Call<Op>| matches!(call.op, Op::Drop(_)) && call.precedes(audit);
        is_violated || (add.is_ok() && self.0.iter().any(is_dropped))
    }
}

pub(super) fn check(calls: &[Call<Op>]) -> Verdict {
    let mut verdict = Verdict::valid();
    let mut changes: BTreeMap<Object, Changes<'_>> = BTreeMap::new();
    for call in calls {
        if let Some(object) = call.op.object() {
            changes.entry(object).or_default().0.push(call);
        }
        let state = call.error.as_ref().and_then(|error| error.split_once(": "));
        if let Some((state, message)) = state
            && UNEXPLAINED.iter().any(|class| state.starts_with(class))
        {
            verdict.find(format!("{state}: {message}, in {:?}", call.op));
        }
    }
    let (mut indexes, mut rules, none) = (0, 0, Changes::default());
    for call in calls.iter().filter(|call| call.is_ok()) {
        if let Op::Cascade(cascade, Some(difference)) = &call.op {
            verdict.find(format!("after the cascade of {cascade:?}: {difference}"));
        }
        let Op::Audit { seen, .. } = &call.op else { continue };
        for seen in seen {
            let (object, changes) = (seen.object, changes.get(&seen.object).unwrap_or(&none));
            let is_in_force = object.is_permanent() || changes.is_in_force(call);
            if let Some(anomaly) = anomaly(seen, is_in_force, changes.is_absent(call)) {
                let (object, event, node) = (object.describe(), call.completed, call.node + 1);
                verdict.find(format!("{object} {anomaly} (event {event}, node {node})"));
            }
            if !object.is_permanent() {
                indexes += u64::from(seen.is_readable);
                rules += u64::from(is_in_force && object.definition().rule.is_some());
            }
        }
    }
    if indexes + rules == 0 {
        verdict.unknown("no audit saw an index or a constraint that was added under writes");
    }
    let ok = calls.iter().filter(|call| call.is_ok() && call.op.object().is_some()).count();
    verdict.note(format!(
        "{ok} schema changes; of the objects that they added, audits compared {indexes} indexes \
         and checked {rules} constraints"
    ));
    verdict
}

fn anomaly(seen: &Observation, is_in_force: bool, is_absent: bool) -> Option<String> {
    if let Some(difference) = &seen.difference {
        return Some(format!("differs from its table: {difference}"));
    }
    // A unique index that queries can use is in force, even if its creation was not acknowledged.
    if let Some(row) = seen.violation.as_ref().filter(|_| is_in_force || seen.is_readable) {
        return Some(format!("is violated by {row}"));
    }
    if is_in_force && seen.object.definition().scan.is_some() && !seen.is_readable {
        return Some("was created and is missing".to_owned());
    }
    (is_absent && seen.is_readable).then(|| "was dropped or refused and exists".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::builder::HistoryBuilder;
    use crate::verdict::Validity;
    use crate::workloads::constraints::model::Cascade;

    const INDEX: Object = Object { kind: 7, serial: 0 };
    const CHECK: Object = Object { kind: 15, serial: 0 };

    fn added(object: Object) -> HistoryBuilder<Op> {
        HistoryBuilder::new().ok(Op::Add { object, repair: false })
    }

    fn audit(object: Object, is_readable: bool, difference: bool, violation: bool) -> Op {
        let (difference, violation) = (difference.then(String::new), violation.then(String::new));
        let seen = vec![Observation { object, is_readable, difference, violation }];
        Op::Audit { objects: vec![object], seen }
    }

    fn is_rejected(history: HistoryBuilder<Op>) -> bool {
        check(&history.calls()).validity == Validity::Invalid
    }

    #[test]
    fn a_valid_history_is_accepted_and_one_without_audits_is_not() {
        assert!(check(&added(INDEX).ok(audit(INDEX, true, false, false)).calls()).is_valid());
        assert_eq!(check(&added(INDEX).calls()).validity, Validity::Unknown);
    }

    #[test]
    fn an_index_that_differs_or_is_missing_or_outlives_its_drop_is_found() {
        assert!(is_rejected(added(INDEX).ok(audit(INDEX, true, true, false))));
        assert!(is_rejected(added(INDEX).ok(audit(INDEX, false, false, false))));
        assert!(is_rejected(added(INDEX).ok(Op::Drop(INDEX)).ok(audit(INDEX, true, false, false))));
    }

    #[test]
    fn a_violation_counts_only_while_its_constraint_is_in_force() {
        let violated = || audit(CHECK, false, false, true);
        let not_valid = || HistoryBuilder::new().ok(Op::AddNotValid(CHECK));
        let validate = Op::Validate { object: CHECK, repair: false };
        assert!(is_rejected(added(CHECK).ok(violated())));
        assert!(is_rejected(not_valid().ok(validate).ok(violated())));
        assert!(!is_rejected(not_valid().ok(violated())));
        assert!(!is_rejected(added(CHECK).ok(violated()).overlapping(2)));
        assert!(!is_rejected(added(CHECK).info(Op::Drop(CHECK)).ok(violated())));
    }

    #[test]
    fn a_wrong_cascade_and_an_internal_error_are_found() {
        assert!(is_rejected(added(INDEX).ok(Op::Cascade(Cascade::Delete(1), Some(String::new())))));
        let mut calls = added(INDEX).fail(Op::Drop(INDEX)).calls();
        calls[1].error = Some("XX000: an entry has no row".to_owned());
        assert_eq!(check(&calls).validity, Validity::Invalid);
    }
}
