//! The conditions Reconciling and Stalled, by which Helm, Flux and Argo CD judge all five kinds.
//!
//! Invariants:
//! 1. A condition is present only while it is True, and never both: kstatus takes the first.
//! 2. A wait has a deadline. Its start opens the condition's message, so it survives a restart of
//!    the operator. The transition time cannot serve: it also covers the work before the wait.
//! 3. Only progress or a new generation starts a wait again. A change of its reason does not.

use crdb_api::conditions::{self, RECONCILING, STALLED, State};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::Limits;
use crate::events::ClusterEvent;
use crate::observed::has_elapsed;
pub use crate::reason::Class;

/// The words before the start time in the message of a wait.
const WAITING: &str = "waiting since ";
/// The same words once the wait has passed its deadline.
const OVERDUE: &str = "no progress since ";

/// The overall state of an object.
#[derive(Clone, Copy, Debug)]
pub struct Summary<'a> {
    /// The class of the reason.
    pub class: Class,
    /// The reason of the condition.
    pub reason: &'a str,
    /// The work, or the obstacle with its remedy.
    pub message: &'a str,
}

/// Sets or removes Reconciling and Stalled in `list`, which holds their stored values.
pub fn update(
    list: &mut Vec<Condition>,
    summary: Summary<'_>,
    generation: Option<i64>,
    now: &Time,
    limits: &Limits,
) {
    let Summary { class, reason, message } = summary;
    let mut current = list.iter().filter(|it| it.observed_generation == generation);
    let start = current.find_map(wait_start).unwrap_or_else(|| now.clone());
    let (type_, message) = match class {
        Class::Current => return list.retain(|it| !is_kstatus(it)),
        Class::Working => (RECONCILING, message.to_owned()),
        Class::Waiting if has_elapsed(&start, now, limits.progress_deadline) => {
            (STALLED, format!("{OVERDUE}{}: {message}", start.0))
        }
        Class::Waiting => (RECONCILING, format!("{WAITING}{}: {message}", start.0)),
        Class::Failed => (STALLED, message.to_owned()),
    };
    list.retain(|it| !is_kstatus(it) || it.type_ == type_);
    let new = conditions::condition(type_, State::True, reason, message, generation, now);
    conditions::set_condition(list, new);
}

/// Makes the next [`update`] start a new wait, if the stored one began before the given progress.
pub(crate) fn note_progress(list: &mut [Condition], time: &Time) {
    let older = list.iter_mut().filter(|it| wait_start(it).is_some_and(|start| start < *time));
    older.for_each(|it| it.message.clear());
}

fn wait_start(condition: &Condition) -> Option<Time> {
    let text = is_kstatus(condition).then_some(&condition.message)?;
    let text = text.strip_prefix(WAITING).or_else(|| text.strip_prefix(OVERDUE))?;
    text.split_once(": ")?.0.parse().ok().map(Time)
}

fn is_kstatus(condition: &Condition) -> bool {
    [RECONCILING, STALLED].contains(&condition.type_.as_str())
}

/// Adds a warning for a new reason of Stalled, unless `events` has one with that reason.
pub fn add_event(events: &mut Vec<ClusterEvent>, old: &[Condition], new: &[Condition]) {
    let Some(stalled) = conditions::find(new, STALLED) else { return };
    let is_new = conditions::find(old, STALLED).is_none_or(|it| it.reason != stalled.reason);
    if is_new && !events.iter().any(|it| it.warning && it.reason == stalled.reason) {
        let (reason, note) = (stalled.reason.clone(), stalled.message.clone());
        events.push(ClusterEvent { warning: true, reason, action: "Reconcile", note });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::time_of;

    #[test]
    fn the_deadline_counts_from_the_start_of_the_wait() {
        let mut list = Vec::new();
        for (second, generation, class, reason, expected) in [
            (0, 1, Class::Working, "A", Some(RECONCILING)),
            (5000, 1, Class::Working, "A", Some(RECONCILING)),
            (5001, 1, Class::Waiting, "A", Some(RECONCILING)),
            (5900, 1, Class::Waiting, "B", Some(RECONCILING)),
            (5901, 1, Class::Waiting, "A", Some(STALLED)),
            (5902, 1, Class::Waiting, "B", Some(STALLED)),
            (5903, 2, Class::Waiting, "B", Some(RECONCILING)),
            (5904, 2, Class::Failed, "C", Some(STALLED)),
            (5905, 2, Class::Current, "D", None),
        ] {
            let summary = Summary { class, reason, message: "a: b" };
            update(&mut list, summary, Some(generation), &time_of(second), &Limits::default());
            let types: Vec<&str> = list.iter().map(|it| it.type_.as_str()).collect();
            assert_eq!(types, expected.as_slice(), "at {second}");
        }
    }
}
