//! The `allowlist` commands of the golden scripts. A script without them allows everything.
//!
//! - `allowlist set KIND ENTRIES` sets the list of a kind. The others then allow nothing.
//! - `allowlist applied` gives the StatefulSets and the Certificate what the spec asks for, as an
//!   operator without the lists did.
//! - `allowlist check` prints the verdict, and `allowlist certificate` the issuer that is asked.

use std::error::Error;
use std::fmt::Write as _;

use super::Scenario;
use crate::allowlist::Allowlist;
use crate::certificates::Policy;
use crate::observed::{CertificateRequest, Holder};
use crate::privilege::{Privilege, PrivilegeKind, issuer_name};
use crate::validate::{Desired, validate};

impl Scenario {
    /// Validates the spec, and applies the allowlist if there is one.
    pub(super) fn admitted(&self) -> Result<Result<Desired, Vec<String>>, Box<dyn Error>> {
        let desired = validate(&self.cluster()?);
        Ok(match &self.allowlist {
            Some(allowlist) => desired.and_then(|it| allowlist.admit(it, &self.observed)),
            None => desired,
        })
    }

    pub(super) fn allow(&mut self, words: &[&str]) -> Result<String, Box<dyn Error>> {
        let mut text = String::new();
        match words {
            ["set", kind, entries] => {
                let kind = match *kind {
                    "priorityClasses" => PrivilegeKind::PriorityClass,
                    "tolerations" => PrivilegeKind::Toleration,
                    "schedulers" => PrivilegeKind::Scheduler,
                    "annotations" => PrivilegeKind::Annotation,
                    "issuers" => PrivilegeKind::Issuer,
                    other => return Err(format!("unknown list: {other}").into()),
                };
                let Allowlist(lists) = self.allowlist.get_or_insert_default();
                lists.insert(kind, entries.parse()?);
            }
            ["applied"] => {
                let desired = validate(&self.cluster()?).map_err(|all| all.join("\n"))?;
                for view in self.observed.slots.values_mut() {
                    view.privileges = Privilege::of_template(&desired.pod_overlay);
                }
                let spec = self.policy()?.map(|policy| policy.certificate_spec(Holder::Node));
                self.observed.certificate_request = spec.as_ref().and_then(CertificateRequest::of);
            }
            ["check"] => {
                let lines = match self.admitted()? {
                    Ok(desired) => [vec!["admitted".to_owned()], desired.grandfathered].concat(),
                    Err(refused) => refused,
                };
                writeln!(text, "{}", lines.join("\n"))?;
            }
            ["certificate"] => {
                let allowlist = self.allowlist.as_ref().ok_or("no allowlist")?;
                let cluster = allowlist.confine(&self.cluster()?, &self.observed);
                let policy = Policy::of(&cluster, &self.observed).ok_or("no certificates")?;
                let issuer = policy.tls.issuer_ref.as_ref().map_or("none".to_owned(), issuer_name);
                let extra = policy.node_hosts.iter().filter(|host| host.ends_with(".example.com"));
                writeln!(text, "issuer {issuer} for {:?}", extra.collect::<Vec<_>>())?;
            }
            other => return Err(format!("unknown: allowlist {other:?}").into()),
        }
        Ok(text)
    }
}
