//! `cargo xtask up --sites 3`: one database on three local Kubernetes clusters, built with the
//! plugin's commands as a user would.

use anyhow::{Context as _, Result};
use crdb_kind::{Cmd, Host, Site, Sites};

use crate::images;
use crate::profile::Profile;
use crate::up::{self, NAMESPACE, Sample};
use crate::workspace::{Workspace, run_interactive};

/// The manifest of the first site.
const SAMPLE: &str = "deploy/samples/sites.yaml";

/// Creates the clusters, their operators and the database, or completes them if they exist.
pub(crate) fn up(workspace: &Workspace, profile: Profile) -> Result<()> {
    let progress = workspace.progress();
    let host = up::prepare(workspace, profile)?;
    let sites = up::sites(&host);
    up::join(|| sites.up(), || images::package(workspace, profile))?;
    for site in Site::ALL {
        let cluster = sites.cluster(site);
        cluster.load_images(&images::TARGETS.map(images::name))?;
        let title = format!("install the operator in {}", site.name());
        progress.step(&title, || up::install(workspace, &cluster))?;
    }
    let plugin = Cmd::new(workspace.bin_dir(profile).join("kubectl-crdb"))
        .env("KUBECONFIG", sites.kubeconfig().display())
        .args_of(&["--namespace", NAMESPACE]);
    let sample = Sample::read(workspace, SAMPLE)?;
    let database = Database { workspace, sites: &sites, sample, plugin };
    database.create()?;
    database.wait()?;
    progress.note(database.plugin.clone().arg("sites").output_with_retries(progress)?);
    let first = sites.cluster(Site::Us);
    up::print_exports(workspace, Some(profile), &sites.kubeconfig(), &first, &host);
    database.print_connections()
}

/// Creates only the Kubernetes clusters.
pub(crate) fn kubernetes(workspace: &Workspace) -> Result<()> {
    let progress = workspace.progress();
    let host = Host::find(workspace.cache(), progress)?;
    let sites = up::sites(&host);
    sites.up()?;
    progress.note("CONTEXT  ZONE  DNS DOMAIN  PODS");
    for site in Site::ALL {
        let (zone, domain, pods) = (site.zone(), site.domain(), site.pod_subnet());
        progress.note(format_args!("{:<8} {zone}  {domain}  {pods}", site.name()));
    }
    up::print_exports(workspace, None, &sites.kubeconfig(), &sites.cluster(Site::Us), &host);
    Ok(())
}

/// The sample database on the three clusters.
struct Database<'a> {
    workspace: &'a Workspace,
    sites: &'a Sites,
    sample: Sample,
    plugin: Cmd,
}

impl Database<'_> {
    /// Creates the first site, and adds each site that has not joined.
    fn create(&self) -> Result<()> {
        let progress = self.workspace.progress();
        let (mut joined, mut missing) = (Vec::new(), Vec::new());
        for site in Site::ALL {
            if self.has_joined(site)? { joined.push(site.name()) } else { missing.push(site) }
        }
        // Beside existing sites, the sample would initialize a second database.
        if joined.is_empty() {
            let first = self.sites.cluster(Site::Us);
            progress.step("create the database in us", || {
                self.sample.apply(self.workspace, &first)?;
                self.sample.wait(&first, "Available", progress)?;
                self.sample.wait(&first, "Ready", progress)
            })?;
        }
        for site in missing {
            let line = add_command(&self.sample.name, site, &joined);
            let add = self.plugin.clone().words(&line).words("--yes --timeout 15m");
            progress.step(&format!("kubectl crdb {line}"), || run_interactive(add))?;
            joined.push(site.name());
        }
        Ok(())
    }

    fn has_joined(&self, site: Site) -> Result<bool> {
        let phase = format!(".status.multiCluster.sites[?(@.name==\"{}\")].phase", site.name());
        let get = self.sites.cluster(site).kubectl().args_of(&["--namespace", NAMESPACE]);
        let get = get.words("get crdbcluster --ignore-not-found").arg(&self.sample.name);
        let get = get.arg(format_args!("--output=jsonpath={{{phase}}}"));
        Ok(get.output_with_retries(self.workspace.progress())?.trim() == "Active")
    }

    /// Waits until every site is healthy and serves SQL on its port.
    fn wait(&self) -> Result<()> {
        let progress = self.workspace.progress();
        Site::ALL.into_iter().try_for_each(|site| {
            progress.step(&format!("wait until {} is ready", site.name()), || {
                let cluster = self.sites.cluster(site);
                self.sample.open_port(&cluster, progress)?;
                for condition in ["Available", "SitesConnected", "FullyReplicated", "Ready"] {
                    self.sample.wait(&cluster, condition, progress)?;
                }
                up::wait_for_sql(self.port(site)?)
            })
        })
    }

    fn port(&self, site: Site) -> Result<u16> {
        Ok(self.sites.port(site).context("the site opens no port")?.host_port)
    }

    fn print_connections(&self) -> Result<()> {
        let progress = self.workspace.progress();
        progress.note("kubectl crdb sql --context eu   # or us, or ap");
        progress.note("kubectl crdb cert client root   # writes certs/ for psql");
        for site in Site::ALL {
            progress.note(format_args!(
                "psql 'host=127.0.0.1 port={} user=root dbname=defaultdb sslmode=verify-ca \
                 sslrootcert=certs/ca.crt sslcert=certs/client.root.crt \
                 sslkey=certs/client.root.key'   # {}",
                self.port(site)?,
                site.name()
            ));
        }
        Ok(())
    }
}

/// Returns the plugin's arguments that add a site to those that have joined, or convert the first.
fn add_command(cluster: &str, site: Site, joined: &[&str]) -> String {
    let (name, domain, pods) = (site.name(), site.domain(), site.pod_subnet());
    let network = format!("--peer-domain {cluster}-peers.{NAMESPACE}.svc.{domain} --cidr {pods}");
    if joined.is_empty() {
        return format!("site add {name} --context {name} {network}");
    }
    let (contexts, pool) = (joined.join(","), format!("{name}={name}/{}:1", site.zone()));
    format!("site add {name} --contexts {contexts} --to-context {name} {network} --pool {pool}")
}
