//! The `adoption` commands of the golden scripts.
//!
//! - `adoption begin` deletes the object with its StatefulSets, and declares it again.
//! - `adoption annotate security|release VALUE` edits all claims; `none` removes the annotation.
//! - `adoption leftover-certificates` says that the nodes' Secret was kept.
//! - `adoption marks` prints the claims' records, and `adoption plan` the halt or the templates.

use std::error::Error;
use std::fmt::Write as _;

use crdb_api::v1alpha1::CrdbClusterStatus;

use super::Scenario;
use crate::observed::SecurityLevel;

impl Scenario {
    pub(super) fn adoption(&mut self, words: &[&str]) -> Result<String, Box<dyn Error>> {
        let mut text = String::new();
        match words {
            ["begin"] => {
                self.status = CrdbClusterStatus::default();
                self.observed.slots.clear();
                self.observed.responses.clear();
            }
            ["annotate", key, value] => {
                let value = Some(*value).filter(|it| *it != "none");
                for volume in self.observed.volumes.values_mut() {
                    match *key {
                        "security" => volume.mark.security = value.map(SecurityLevel::parse),
                        _ => volume.mark.release = value.map(str::to_owned),
                    }
                }
            }
            ["leftover-certificates"] => self.observed.has_leftover_certificates = true,
            ["marks"] => {
                for (slot, volume) in &self.observed.volumes {
                    let security = volume.mark.security.map_or("-", SecurityLevel::as_str);
                    let release = volume.mark.release.as_deref().unwrap_or("-");
                    writeln!(text, "{slot}: {security} {release}")?;
                }
            }
            ["plan"] => {
                let (_, plan) = self.compute_plan()?;
                if let Some(halt) = &plan.halt {
                    writeln!(text, "halt {:?}: {}", halt.reason, halt.message)?;
                }
                let flags = plan.security.flags("DIR").join(" ");
                for planned in &plan.slots {
                    writeln!(text, "{}: {} {flags}", planned.slot, planned.release)?;
                }
                if let Some(upgrade) = &plan.upgrade.status {
                    writeln!(text, "upgrade to {}: {}", upgrade.to, upgrade.phase.as_str())?;
                }
            }
            other => return Err(format!("unknown: adoption {other:?}").into()),
        }
        Ok(text)
    }
}
