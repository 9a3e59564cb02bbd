//! Script commands for zone configurations.

use std::collections::BTreeMap;
use std::error::Error;

use crdb_api::v1alpha1::ZoneState;
use crdb_api::zones::{Declared, Loosening, ZoneTarget};

use super::{Scenario, number};
use crate::observed::{Conformance, StoredZoneConfig};
use crate::outcome::ZoneConfigError;

impl Scenario {
    /// `zone TARGET [owner=user] [to-go=N] [under=N] [violation=TEXT] [unsatisfiable=TEXT]
    /// [outside=TEXT] [loosens=TARGET [dropped=true]]` stores the target's declared settings, or
    /// empty ones if it is not declared.
    pub(super) fn zone(
        &mut self,
        target: &str,
        keys: &BTreeMap<String, String>,
    ) -> Result<(), Box<dyn Error>> {
        let target: ZoneTarget = target.parse()?;
        let declared = Declared::of(&self.desired()?.spec).zones.remove(&target).transpose()?;
        let ours = !keys.contains_key("owner");
        let conformance = Conformance {
            ranges_to_go: number(keys, "to-go")?,
            under_replicated: number(keys, "under")?,
            violations: keys.get("violation").cloned().into_iter().collect(),
            unsatisfiable: keys.get("unsatisfiable").cloned().unwrap_or_default(),
            outside: keys.get("outside").cloned(),
            ..Conformance::default()
        };
        let view = self.observed.zone_configs.get_or_insert_default();
        if let Some(parent) = keys.get("loosens") {
            let (zone, is_dropped) = (target.clone(), keys.contains_key("dropped"));
            view.loosenings.push(Loosening { zone, is_dropped, loosened: vec![parent.parse()?] });
            if is_dropped {
                return Ok(());
            }
        }
        let stored = StoredZoneConfig { settings: declared.unwrap_or_default(), ours };
        view.stored.insert(target.clone(), stored);
        view.conformance.insert(target, conformance);
        Ok(())
    }

    /// `zone-error TARGET MESSAGE` makes the database reject the target's configuration.
    pub(super) fn zone_error(&mut self, target: &str, message: &str) -> Result<(), Box<dyn Error>> {
        let error = ZoneConfigError { state: ZoneState::Rejected, message: message.to_owned() };
        self.outcome.zone_configs.errors.insert(target.parse()?, error);
        Ok(())
    }
}
