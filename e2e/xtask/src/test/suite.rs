//! The soak suites that consist of ignored tests.
//!
//! A test joins one by ending its `#[ignore]` reason with `cargo xtask soak NAME`. A run fails if
//! it meets an ignored test that no suite would run.

use super::kubernetes::SoakImage;
use super::tiers::Tier;

/// The words of an `#[ignore]` reason before the suite's name.
const MARKER: &str = "cargo xtask soak ";

/// The suite that runs on three kind clusters instead of the usual one.
pub(super) const MULTI_CLUSTER: &str = "multi-cluster";

/// A named set of ignored tests.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Suite {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(super) tiers: &'static [Tier],
    pub(super) image: Option<SoakImage>,
}

const fn suite(name: &'static str, tiers: &'static [Tier], about: &'static str) -> Suite {
    Suite { name, about, tiers, image: None }
}

const fn on_kind(name: &'static str, image: Option<SoakImage>, about: &'static str) -> Suite {
    Suite { name, about, tiers: &[Tier::E2e], image }
}

/// All suites.
pub(crate) const SUITES: [Suite; 18] = [
    suite("apps", &[Tier::Clients], "Applications, and schema changes beside PostgreSQL"),
    suite("clients", &[Tier::Clients], "The drivers that take long to install"),
    suite("console", &[Tier::Clients], "Screenshots, and the pages of a large cluster"),
    suite("backup", &[Tier::Unit, Tier::Process], "Backups under faults, and on cloud emulators"),
    suite("schema", &[Tier::Unit], "Every pair of ALTER TABLE actions, with a bad row"),
    suite("queries", &[Tier::Unit], "100,000 random queries, compared with PostgreSQL"),
    suite("recovery", &[Tier::Process, Tier::Operator], "Lost quorums and damaged replicas"),
    suite("nodes", &[Tier::Process], "200 planned stops, a sort of 4 GiB, and the load generator"),
    suite("operator", &[Tier::Unit, Tier::Operator], "A crash at every point, and idle clusters"),
    on_kind("topology", None, "Scaling, placement in regions, and a lost machine on kind"),
    on_kind("tls", None, "TLS migration, renewal, CA rotation and a shared root CA on kind"),
    on_kind("cert-manager", None, "Clusters under one root CA, with a real cert-manager on kind"),
    on_kind("balancers", None, "Planned events behind each load balancer on kind"),
    on_kind("gray-on-kind", None, "A broken link and a slow pod behind the Service on kind"),
    on_kind("day-two", Some(SoakImage::Release), "Upgrades, rollbacks, stops and resizes on kind"),
    on_kind("gitea", Some(SoakImage::Gitea), "Gitea on kind during a decommission and a zone loss"),
    on_kind("backup-on-kind", Some(SoakImage::SeaweedFs), "A lost cluster and drills on kind"),
    on_kind(MULTI_CLUSTER, None, "One database on three kind clusters, up to the loss of a site"),
];

impl Suite {
    /// Returns the suite that runs a test of `tier` with this `#[ignore]` reason.
    pub(super) fn of_reason(reason: &str, tier: Tier) -> Option<&'static Suite> {
        let (_, name) = reason.rsplit_once(MARKER)?;
        SUITES.iter().find(|suite| suite.name == name && suite.tiers.contains(&tier))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_names_a_suite_that_runs_the_tests_tier() {
        let name = |reason, tier| Suite::of_reason(reason, tier).map(|suite| suite.name);
        assert_eq!(name("slow: cargo xtask soak backup", Tier::Process), Some("backup"));
        assert_eq!(name("slow: cargo xtask soak backup", Tier::E2e), None);
        assert_eq!(name("slow: cargo xtask soak unknown", Tier::Process), None);
        assert_eq!(name("slow", Tier::Process), None);
    }
}
