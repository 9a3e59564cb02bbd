//! The test tiers: their test targets, concurrency and prerequisites.

use anyhow::Result;
use clap::ValueEnum;
use crdb_kind::artifact::Artifact;
use crdb_kind::{ControlPlane, Host};

use crate::profile::Profile;
use crate::workspace::Workspace;
use crate::{audit, machine, proxies};

/// Environment variables, as names and values.
pub(super) type Env = Vec<(String, String)>;

/// A group of tests with the same prerequisites. The summary lists tiers in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Tier {
    /// rustfmt, clippy, rustdoc, cargo-deny and the tidy rules
    Check,
    /// Unit, golden and property tests
    Unit,
    /// The deterministic simulator
    Sim,
    /// Real node processes
    Process,
    /// The high-availability lab, in network namespaces
    Lab,
    /// Drivers of other languages, and the console in a browser
    Clients,
    /// The operator against a real API server
    Operator,
    /// The whole product on kind
    E2e,
}

impl Tier {
    /// Returns the tier's name on the command line.
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Returns the integration test targets of the tier. `Unit` runs all that no tier names.
    pub(super) fn targets(self) -> &'static [&'static str] {
        match self {
            Tier::Check => &["tidy"],
            Tier::Unit | Tier::Sim => &[],
            Tier::Process => &["process"],
            Tier::Lab => &["lab"],
            Tier::Clients => &["clients"],
            Tier::Operator => &["operator", "manifests"],
            Tier::E2e => &["cluster", "kubernetes"],
        }
    }

    /// Returns the tier that runs an integration test target.
    pub(super) fn of_target(name: &str) -> Tier {
        let mut tiers = Tier::value_variants().iter().copied();
        tiers.find(|tier| tier.targets().contains(&name)).unwrap_or(Tier::Unit)
    }

    /// Returns the number of test threads for each binary. Tests of real processes mostly wait, so
    /// they get more threads than there are cores.
    pub(super) fn threads(self, cores: usize) -> usize {
        match self {
            Tier::Check | Tier::Unit | Tier::Sim | Tier::Lab => cores,
            Tier::Process | Tier::Clients => 4,
            Tier::Operator => 6,
            // All of them start at once and then schedule themselves.
            Tier::E2e => 32,
        }
    }

    /// Returns the modules whose tests run before the tier's others, each with its threads.
    ///
    /// The workloads keep a cluster busy under limits and timeouts that are drawn at random. With
    /// half a core, such a cluster can spend all of it on background loops and commit nothing.
    /// A test of regions has nine nodes, and needs two cores.
    pub(super) fn cpu_bound_modules(self, cores: usize) -> Vec<(&'static str, usize)> {
        match self {
            Tier::Process => vec![("anomalies::", cores), ("regions::", cores.div_ceil(2))],
            _ => Vec::new(),
        }
    }

    /// Installs the tier's prerequisites and returns the environment of its tests.
    pub(super) fn prepare(self, workspace: &Workspace) -> Result<Env> {
        let (cache, progress) = (workspace.cache(), workspace.progress());
        let bin_dir = workspace.bin_dir(Profile::Dev);
        let mut env = Env::new();
        let mut set = |name: &str, value: String| env.push((name.to_owned(), value));
        set("CRDB_BIN", bin_dir.join("crdb").display().to_string());
        set("CRDB_E2E_BIN_DIR", bin_dir.display().to_string());
        match self {
            Tier::Check => {
                audit::install_cargo_deny(workspace)?;
                // cargo-deny runs offline, and also reads the crates of features that are off.
                workspace.cargo("fetch --quiet --locked").run_with_retries(progress)?;
            }
            Tier::Unit | Tier::Sim => {}
            Tier::Process => {
                machine::ready_for_processes(progress)?;
                set("PATH", proxies::search_path(workspace)?);
            }
            Tier::Lab => machine::ready_for_lab(progress)?,
            Tier::Clients => machine::ready_for_clients(progress)?,
            Tier::Operator => {
                machine::ready_for_monitoring(progress)?;
                let helm = Artifact::Cli.make(cache, progress)?.join("helm");
                set("CRDB_E2E_HELM", helm.display().to_string());
                env.extend(ControlPlane::install(cache, progress)?.to_env());
            }
            Tier::E2e => {
                Host::find(cache, progress)?.prepare()?;
                Artifact::S3Server.make(cache, progress)?;
            }
        }
        Ok(env)
    }
}
