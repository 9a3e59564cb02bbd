//! The keys of the runs with a foreign key, and the check that no child is ever an orphan.
//!
//! A child is written after a presence read of its parent. A parent is deleted after a validated
//! read of its children. Neither takes a lock, so the commits alone must keep the constraint.

use std::ops::Range;

use super::check::State;
use super::log::KeyId;
use crate::rng::Rng;

/// The number of parents, which are the first keys.
const PARENTS: usize = 2;
const CHILDREN: Range<KeyId> = PARENTS..7;
/// A key that is neither a parent nor a child.
pub(super) const SPARE: KeyId = CHILDREN.end;
/// The number of keys.
pub(crate) const KEYS: usize = SPARE + 1;

pub(super) fn any_parent(rng: &mut Rng) -> KeyId {
    rng.index(PARENTS)
}

pub(super) fn any_child(rng: &mut Rng) -> KeyId {
    CHILDREN.start + rng.index(CHILDREN.len())
}

pub(super) fn parent_of(child: KeyId) -> KeyId {
    child % PARENTS
}

pub(super) fn children_of(parent: KeyId) -> Vec<KeyId> {
    CHILDREN.filter(|child| parent_of(*child) == parent).collect()
}

/// Checks that at every timestamp, each child that has a value has a parent with one.
pub(super) fn check_no_orphans(state: &State) -> Result<(), String> {
    for child in CHILDREN {
        let parent = parent_of(child);
        for at in state.versions(child).keys().chain(state.versions(parent).keys()) {
            let exists = |key: KeyId| {
                let newest = state.versions(key).range(..=*at).next_back();
                newest.is_some_and(|(_, value)| value.is_some())
            };
            if exists(child) && !exists(parent) {
                return Err(format!(
                    "{} is an orphan at {at}; its versions are {:?}, and those of {} are {:?}",
                    state.name(child),
                    state.versions(child),
                    state.name(parent),
                    state.versions(parent)
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crdb_keys::Timestamp;

    use super::*;

    /// Checks one parent and one child, given the times at which each is written or deleted.
    fn verdict(parent: &[(u64, bool)], child: &[(u64, bool)]) -> Result<(), String> {
        let version = |it: &(u64, bool)| (Timestamp::new(it.0, 0), it.1.then_some(1));
        let keys = [parent, &[], child].map(|list| list.iter().map(version).collect());
        check_no_orphans(&State { names: Vec::new(), keys: keys.into() })
    }

    #[test]
    fn a_child_may_come_and_go_with_its_parent() {
        verdict(&[(1, true), (2, true), (3, false)], &[(1, true), (3, false)]).unwrap();
    }

    #[test]
    fn an_orphan_is_found_although_its_parent_returns() {
        let parent = [(1, true), (3, false), (5, true)];
        verdict(&parent, &[(2, true)]).unwrap_err();
        verdict(&parent, &[(4, true)]).unwrap_err();
    }
}
