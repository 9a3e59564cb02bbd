//! The choice of the next schema change. Each definition has one object at a time.
//!
//! ```text
//! Absent ─┬─ add ──────────────────────────────────┬─> Added ─ audit ─> Audited ─ drop ─> Absent
//!         └─ add NOT VALID ─> NotValid ─ validate ─┘
//! ```
//!
//! A failed validation is repeated. After any other step an object is `Added` whatever the outcome,
//! so that an audit also sees what a failure left.

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::op::Op;
use super::schema::{DEFINITIONS, Object, PERMANENT};

/// The most concurrent schema changes, which leaves the other clients to write.
const CONCURRENT_CHANGES: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Absent,
    NotValid,
    ValidationFailed,
    Added,
    Audited,
}

#[derive(Debug)]
struct Slot {
    object: Object,
    stage: Stage,
    running: Option<Op>,
}

/// The stage of the current object of each definition that is not permanent.
#[derive(Debug)]
pub(super) struct Lifecycles(Vec<Slot>);

impl Lifecycles {
    pub(super) fn new() -> Self {
        let slot =
            |kind| Slot { object: Object { kind, serial: 0 }, stage: Stage::Absent, running: None };
        Lifecycles((PERMANENT..DEFINITIONS.len()).map(slot).collect())
    }

    /// Starts the next step of a random object, unless that has to wait.
    pub(super) fn start(&mut self, rng: &mut StdRng) -> Option<Op> {
        if self.0.iter().filter(|slot| slot.running.is_some()).count() >= CONCURRENT_CHANGES {
            return None;
        }
        // A run is inconclusive until a validation has succeeded, so a failed one goes first.
        let has_failed = |it: &Slot| it.stage == Stage::ValidationFailed && it.running.is_none();
        let retry = self.0.iter().position(has_failed);
        let place = retry.unwrap_or_else(|| rng.random_range(0..self.0.len()));
        let slot = self.0.get_mut(place).filter(|slot| slot.running.is_none())?;
        let (object, repair) = (slot.object, rng.random_bool(0.75));
        let op = match slot.stage {
            Stage::Absent if object.definition().scan.is_none() && rng.random_bool(0.5) => {
                Op::AddNotValid(object)
            }
            Stage::Absent => Op::Add { object, repair },
            Stage::NotValid => Op::Validate { object, repair },
            Stage::ValidationFailed => Op::Validate { object, repair: true },
            Stage::Added => return Some(self.audit()),
            Stage::Audited => Op::Drop(object),
        };
        slot.running = Some(op.clone());
        Some(op)
    }

    /// Ends the running schema change of `object`.
    pub(super) fn finish(&mut self, object: Object, is_ok: bool) {
        let Some(slot) = self.0.iter_mut().find(|slot| slot.object == object) else { return };
        slot.stage = match slot.running.take() {
            Some(Op::AddNotValid(_)) if is_ok => Stage::NotValid,
            Some(Op::Validate { .. }) if !is_ok => Stage::ValidationFailed,
            Some(Op::Drop(_)) if is_ok => {
                slot.object.serial += 1;
                Stage::Absent
            }
            _ => Stage::Added,
        };
    }

    /// Returns an audit of the objects that may exist.
    pub(super) fn audit(&self) -> Op {
        let may_exist = |slot: &&Slot| slot.stage != Stage::Absent || slot.running.is_some();
        Op::audit(self.0.iter().filter(may_exist).map(|slot| slot.object))
    }

    /// Returns an audit of every object of the run, including the dropped ones.
    pub(super) fn final_audit(&self) -> Op {
        let all = |slot: &Slot| {
            let Object { kind, serial } = slot.object;
            (0..=serial).map(move |serial| Object { kind, serial })
        };
        Op::audit(self.0.iter().flat_map(all))
    }

    /// Returns the objects that only wait for an audit.
    pub(super) fn unaudited(&self) -> Vec<Object> {
        self.0.iter().filter(|slot| slot.stage == Stage::Added).map(|slot| slot.object).collect()
    }

    /// Allows `objects` to be dropped.
    pub(super) fn mark_audited(&mut self, objects: &[Object]) {
        for slot in self.0.iter_mut().filter(|slot| objects.contains(&slot.object)) {
            slot.stage = Stage::Audited;
        }
    }

    /// Whether a rule is being added to repaired rows, which needs a pause in the violations.
    pub(super) fn is_repairing(&self) -> bool {
        self.0.iter().any(|slot| {
            let has_rule = slot.object.definition().rule.is_some();
            has_rule && matches!(slot.running, Some(Op::Add { repair: true, .. }))
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn a_failed_validation_is_the_next_change_and_repairs_the_rows() {
        let mut rng = StdRng::seed_from_u64(crdb_testkit::seed());
        let mut lifecycles = Lifecycles::new();
        let slot = lifecycles.0.last_mut().unwrap();
        let object = slot.object;
        slot.running = Some(Op::Validate { object, repair: false });
        lifecycles.finish(object, false);
        let next = lifecycles.start(&mut rng);
        assert!(matches!(next, Some(Op::Validate { object: it, repair: true }) if it == object));
    }
}
