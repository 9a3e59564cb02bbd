//! Builds `status.zoneConfigs`.

use std::collections::BTreeMap;

use crdb_api::v1alpha1::{ZONE_ROWS_MAX, ZoneState, ZoneStatus};
use crdb_api::zones::{Declared, ZoneTarget};

use super::inputs::StatusInputs;
use crate::observed::ZoneConfigsView;
use crate::outcome::ZoneConfigError;

/// The message of a configuration of the operator that the spec does not declare.
const DISCARD_PENDING: &str = "it is discarded once every declaration is applied";
/// The finding for declared constraints that a user's configuration keeps out of effect.
const OVERRIDDEN: &str = "its declared constraints are not in effect until the configuration that \
                          SQL has set is discarded";
/// The finding for a declared partition that its table lacks.
const UNPLACED: &str = "the table has no such partition, so its rows are not placed as declared";
/// The message of a pending configuration at a site that is not the coordinator.
const DELEGATED: &str = "not known to match this spec; only the coordinator's spec takes effect";

impl StatusInputs<'_> {
    /// Returns the zone configuration rows. While the database cannot be read, the previous rows
    /// are kept, and those that the spec has changed since are pending.
    pub(super) fn zone_configs(&self) -> Vec<ZoneStatus> {
        let mut rows = self.zone_rows();
        if self.is_delegated(self.before.multi_cluster.as_ref()) {
            let pending = rows.iter_mut().filter(|it| it.state == ZoneState::Pending);
            pending.for_each(|it| DELEGATED.clone_into(&mut it.message));
        }
        rows
    }

    fn zone_rows(&self) -> Vec<ZoneStatus> {
        let outcome = &self.outcome.zone_configs;
        let view = match outcome.read_back.as_ref().or(self.observed.zone_configs.as_ref()) {
            Some(view) => view,
            None if self.before.observed_generation == self.desired.generation => {
                return self.before.zone_configs.clone();
            }
            None => {
                let rows = unread_rows(&self.declared_zones(), &self.before.zone_configs);
                return truncate_by_urgency(rows);
            }
        };
        let declared = self.declared_zones();
        let view = view.without_renamed(&declared, self.before);
        let mut rows = zone_config_rows(&declared, &view, &outcome.errors);
        for loosening in &view.loosenings {
            let Some(confined) = declared.overridden_regions(&self.desired.spec, loosening) else {
                continue;
            };
            let name = loosening.name();
            if rows.iter().all(|it| it.target != name) {
                rows.push(row(&name, ZoneState::Undeclared, ""));
            }
            let remedy = match loosening.is_dropped {
                true => "its rows stay there until garbage collection",
                false => "discard its constraints, or declare them in the spec",
            };
            for row in rows.iter_mut().filter(|it| it.target == name) {
                row.unsatisfiable =
                    format!("it allows nodes outside the regions of {confined}; {remedy}");
            }
        }
        truncate_by_urgency(rows)
    }

    /// Without the site records, the status still has the regions of the other sites.
    fn declared_zones(&self) -> Declared {
        match self.observed.sites.records {
            Some(_) => self.observed.declared_zones(&self.desired.spec),
            None => Declared::with_status(&self.desired.spec, Some(self.before)),
        }
    }
}

/// Returns a row for each target that is declared or has a stored configuration.
pub(crate) fn zone_config_rows(
    declared: &Declared,
    view: &ZoneConfigsView,
    errors: &BTreeMap<ZoneTarget, ZoneConfigError>,
) -> Vec<ZoneStatus> {
    let undeclared = view.stored.keys().filter(|target| !declared.zones.contains_key(target));
    let known = declared.zones.keys().chain(undeclared).map(|target| {
        let found = view.stored.get(target);
        let (state, message) = match (errors.get(target), declared.zones.get(target)) {
            (Some(error), _) => (error.state, error.message.as_str()),
            (None, Some(Err(why))) => (ZoneState::Rejected, why.as_str()),
            (None, Some(Ok(_))) if view.missing.contains(target) => {
                (ZoneState::TargetMissing, "the object does not exist")
            }
            (None, Some(Ok(settings))) => match view.state(target, settings) {
                state @ ZoneState::UserManaged => {
                    (state, "it was set by SQL and is left alone; takeOver: true replaces it")
                }
                state => (state, ""),
            },
            (None, None) if found.is_some_and(|it| it.ours) => {
                (ZoneState::Pending, DISCARD_PENDING)
            }
            (None, None) => (ZoneState::Undeclared, ""),
        };
        let live = found.map(|it| it.settings.fields()).unwrap_or_default();
        let mut row = ZoneStatus { live, ..row(&target.to_string(), state, message) };
        let settings = declared.zones.get(target).and_then(|it| it.as_ref().ok());
        if state == ZoneState::UserManaged
            && settings.is_some_and(|it| it.has_constraints_beyond(&row.live))
        {
            // The report is about the user's configuration, and would hide this.
            OVERRIDDEN.clone_into(&mut row.unsatisfiable);
            return row;
        }
        if view.missing.contains(target)
            && settings.is_some_and(|it| it.has_constraints())
            && target.partitioned_table().is_some_and(|table| !view.missing.contains(&table))
        {
            UNPLACED.clone_into(&mut row.unsatisfiable);
        }
        let Some(conformance) = view.conformance.get(target).cloned() else { return row };
        // The size of a zone changes with every write, and each change would be a status update.
        let is_moving = conformance.bytes_to_go > 0;
        ZoneStatus {
            applied_time: conformance.applied_time,
            ranges_to_go: Some(conformance.ranges_to_go),
            bytes_to_go: is_moving.then_some(conformance.bytes_to_go),
            bytes: is_moving.then_some(conformance.bytes),
            under_replicated: conformance.under_replicated,
            violations: conformance.violations,
            unsatisfiable: conformance.unsatisfiable,
            ..row
        }
    });
    let unreadable = declared.unreadable.iter();
    known.chain(unreadable.map(|(text, why)| row(text, ZoneState::Rejected, why))).collect()
}

/// Returns the rows for a changed spec, from the `known` rows of the last read.
fn unread_rows(declared: &Declared, known: &[ZoneStatus]) -> Vec<ZoneStatus> {
    let mut rows = zone_config_rows(declared, &ZoneConfigsView::default(), &BTreeMap::new());
    for old in known {
        let live = old.live.clone();
        match rows.iter_mut().find(|it| it.target == old.target) {
            Some(new) => new.live = live,
            None if matches!(old.state, ZoneState::Undeclared | ZoneState::UserManaged) => {
                rows.push(ZoneStatus { live, ..row(&old.target, ZoneState::Undeclared, "") });
            }
            None if old.state == ZoneState::Applied || !live.is_empty() => {
                rows.push(ZoneStatus {
                    live,
                    ..row(&old.target, ZoneState::Pending, DISCARD_PENDING)
                });
            }
            None => {}
        }
    }
    rows
}

/// Whether a zone configuration of the spec, as opposed to one of SQL, is not in effect.
pub(super) fn is_unmet(row: &ZoneStatus) -> bool {
    matches!(row.state, ZoneState::Rejected | ZoneState::Pending)
        || (row.state == ZoneState::Applied && !row.unsatisfiable.is_empty())
        || row.unsatisfiable == OVERRIDDEN
}

fn row(target: &str, state: ZoneState, message: &str) -> ZoneStatus {
    ZoneStatus { target: target.into(), state, message: message.into(), ..ZoneStatus::default() }
}

/// Truncates the rows to the limit of the status, dropping those that need no attention first.
fn truncate_by_urgency(mut rows: Vec<ZoneStatus>) -> Vec<ZoneStatus> {
    rows.sort_by_key(|row| {
        let done = row.ranges_to_go == Some(0) && row.unsatisfiable.is_empty();
        (row.state.min(ZoneState::Applied), done, row.state)
    });
    rows.truncate(ZONE_ROWS_MAX);
    rows
}

#[cfg(test)]
mod tests {
    use crdb_api::v1alpha1::ZoneSettings;

    use super::*;
    use crate::observed::{Conformance, StoredZoneConfig};

    #[test]
    fn declared_constraints_are_unsatisfied_under_another_configuration_of_a_user() {
        let (target, pinned) = (ZoneTarget::default_range(), "{constraints: [{all: [+a=b]}]}");
        let settings = |text| serde_yaml::from_str::<ZoneSettings>(text).unwrap();
        for (wanted, stored, is_overridden) in [
            (pinned, "{gcTTLSeconds: 1}", true),
            (pinned, pinned, false),
            ("{numReplicas: 5}", pinned, false),
        ] {
            let zones = [(target.clone(), Ok(settings(wanted)))].into();
            let stored = StoredZoneConfig { settings: settings(stored), ours: false };
            let view =
                ZoneConfigsView { stored: [(target.clone(), stored)].into(), ..<_>::default() };
            let rows = zone_config_rows(&Declared { zones, ..<_>::default() }, &view, &[].into());
            assert_eq!(rows[0].unsatisfiable == OVERRIDDEN, is_overridden, "{wanted}");
            assert_eq!(is_unmet(&rows[0]), is_overridden, "{wanted}");
        }
    }

    #[test]
    fn sizes_are_reported_only_while_data_moves() {
        let sizes = |bytes_to_go| {
            let target: ZoneTarget = "DATABASE shop".parse().unwrap();
            let stored = StoredZoneConfig { settings: ZoneSettings::default(), ours: false };
            let conformance = Conformance { bytes: 900, bytes_to_go, ..Conformance::default() };
            let view = ZoneConfigsView {
                stored: [(target.clone(), stored)].into(),
                conformance: [(target, conformance)].into(),
                ..ZoneConfigsView::default()
            };
            let row = zone_config_rows(&Declared::default(), &view, &BTreeMap::new()).remove(0);
            (row.bytes_to_go, row.bytes)
        };
        assert_eq!(sizes(300), (Some(300), Some(900)));
        assert_eq!(sizes(0), (None, None));
    }

    #[test]
    fn a_configuration_that_cannot_be_read_is_not_reported_as_discarded() {
        let live = BTreeMap::from([("constraints".to_owned(), "[+region=eu]".to_owned())]);
        let applied =
            ZoneStatus { live: live.clone(), ..row("DATABASE a", ZoneState::Applied, "") };
        let known = [applied, row("DATABASE b", ZoneState::TargetMissing, "")];
        let pending = ZoneStatus { live, ..row("DATABASE a", ZoneState::Pending, DISCARD_PENDING) };
        assert_eq!(unread_rows(&Declared::default(), &known), [pending]);
    }

    #[test]
    fn rows_that_need_attention_survive_the_cut() {
        let done = ZoneStatus { ranges_to_go: Some(0), ..row("", ZoneState::Applied, "") };
        let moving = ZoneStatus { ranges_to_go: Some(1), ..row("", ZoneState::Undeclared, "") };
        let rows = truncate_by_urgency([vec![done; ZONE_ROWS_MAX], vec![moving.clone()]].concat());
        assert_eq!((rows.len(), &rows[0]), (ZONE_ROWS_MAX, &moving));
    }

    /// A follower site writes nothing, so it has no error that names the missing object.
    #[test]
    fn a_missing_partition_is_unsatisfiable_only_if_its_table_exists() {
        let (partition, table) = ("PARTITION p OF TABLE d.t", "TABLE d.t");
        let settings = serde_yaml::from_str("constraints: [{all: [+a=b]}]").unwrap();
        let zones = [(partition.parse().unwrap(), Ok(settings))].into();
        let declared = Declared { zones, ..Declared::default() };
        for (missing, expected) in [
            (&[][..], (ZoneState::Pending, "")),
            (&[partition], (ZoneState::TargetMissing, UNPLACED)),
            (&[partition, table], (ZoneState::TargetMissing, "")),
        ] {
            let missing = missing.iter().map(|it| it.parse().unwrap()).collect();
            let view = ZoneConfigsView { missing, ..ZoneConfigsView::default() };
            let row = zone_config_rows(&declared, &view, &[].into()).remove(0);
            assert_eq!((row.state, row.unsatisfiable.as_str()), expected);
            assert_eq!(is_unmet(&row), row.state == ZoneState::Pending);
        }
    }
}
