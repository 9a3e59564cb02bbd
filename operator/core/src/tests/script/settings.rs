//! Script commands for declared cluster settings.
//!
//! `settings` prints the planned writes. `settings version VERSION` sets the cluster version, and
//! `settings result NAME ok|ERROR` the outcome of a write.

use std::error::Error;

use super::Scenario;

impl Scenario {
    pub(super) fn settings(&mut self, words: &[&str]) -> Result<String, Box<dyn Error>> {
        match *words {
            [] => {
                let plan = self.compute_plan()?.1;
                let record =
                    plan.settings_record.map(|(_, it)| format!(", then the record {it:?}"));
                return Ok(format!("writes {:?}{}\n", plan.settings, record.unwrap_or_default()));
            }
            ["version", version] => self.active_version = Some(version.to_owned()),
            ["result", name, result] => {
                let value = self.observed.balancer.settings.get(name).filter(|_| result == "ok");
                let result = value.cloned().ok_or_else(|| result.to_owned());
                self.outcome.settings.insert(name.to_owned(), result);
            }
            _ => return Err(format!("unknown: settings {words:?}").into()),
        }
        Ok(String::new())
    }
}
