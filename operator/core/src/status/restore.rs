//! The conditions of a cluster that starts from a backup and still lacks its data.

use crdb_api::conditions::{AVAILABLE, DEGRADED, LOAD_BALANCER_READY, PROGRESSING, READY, State};
use crdb_api::v1alpha1::{InitialRestoreState, InitialRestoreStatus};

use super::inputs::ConditionUpdate;
use crate::reason::Reason;

/// Replaces the conditions that would call the cluster ready or idle. Those that report another
/// problem stay, because it may be what holds up the restore.
pub(super) fn withhold(updates: &mut [ConditionUpdate], restore: Option<&InitialRestoreStatus>) {
    let has_failed = restore.is_some_and(|it| it.state == InitialRestoreState::Failed);
    let new_reason = if has_failed { Reason::RestoreFailed } else { Reason::Restoring };
    let text = restore.map_or("the backup is not restored yet", |it| &it.message);
    for (type_, state, reason, message) in updates {
        *state = match *type_ {
            READY | AVAILABLE | LOAD_BALANCER_READY if *state != State::False => State::False,
            PROGRESSING if *reason == Reason::Idle => State::from(!has_failed),
            DEGRADED if has_failed && *state == State::False => State::True,
            _ => continue,
        };
        (*reason, *message) = (new_reason, text.to_owned());
    }
}

/// Returns the state of a restore that no operator follows any more.
pub(super) fn orphaned() -> InitialRestoreStatus {
    let text = "the site that began the restore was lost before its end. Start over with empty \
                sites, or remove spec.restore at all sites to open the database as it is";
    InitialRestoreStatus {
        state: InitialRestoreState::Failed,
        message: text.to_owned(),
        collection: None,
    }
}

/// Returns the state at a site that cannot tell whether another one restores the database.
pub(super) fn unread() -> InitialRestoreStatus {
    let text = "the SQL Service stays closed until the site records show that no restore runs";
    let state = InitialRestoreState::Restoring;
    InitialRestoreStatus { state, message: text.to_owned(), collection: None }
}
