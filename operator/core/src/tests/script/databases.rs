//! Script commands for the databases that the operator creates.
//!
//! `database result NAME STATE [message=TEXT] [problem=TEXT]` sets the cluster's answer,
//! `database recent yes|no` whether all were applied recently, and `database plan` prints the
//! calls.

use std::collections::BTreeMap;
use std::error::Error;

use serde_json::json;

use super::Scenario;
use crate::databases::row;

impl Scenario {
    pub(super) fn database(
        &mut self,
        words: &[&str],
        keys: &BTreeMap<String, String>,
    ) -> Result<String, Box<dyn Error>> {
        match *words {
            ["plan"] => {
                let due = self.compute_plan()?.1.databases;
                let names: Vec<&str> = due.iter().map(|it| it.name.as_str()).collect();
                return Ok(format!("apply {names:?}\n"));
            }
            ["recent", recent] => self.observed.databases_applied_recently = recent == "yes",
            ["result", name, state] => {
                let declared = self.desired()?.spec.databases;
                let database = declared.iter().find(|it| it.name == name).ok_or("not declared")?;
                let message = keys.get("message").cloned().unwrap_or_default();
                self.outcome.databases.retain(|it| it.name != name);
                let state = serde_json::from_value(json!(state))?;
                let mut row = row(database, state, message);
                row.survival_problems.extend(keys.get("problem").cloned());
                self.outcome.databases.push(row);
            }
            _ => return Err(format!("unknown: database {words:?}").into()),
        }
        Ok(String::new())
    }
}
