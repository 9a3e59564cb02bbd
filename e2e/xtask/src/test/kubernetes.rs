//! The kind cluster of the `e2e` tier.

use anyhow::Result;
use crdb_kind::{ClusterConfig, Host, TestEnvironment};

use super::tiers::Env;
use crate::images;
use crate::workspace::{Profile, Workspace};

/// The name of the test cluster, which differs from that of `cargo xtask up`.
pub(crate) const CLUSTER: &str = "crdb-test";

/// The tags and variables of node images for upgrade tests: one that acts as an older release, and
/// one that passes the preflight check but fails to start.
const NODE_VARIANTS: [(&str, &str); 2] =
    [("v0.0.1-old", "CRDB_TEST_NEWEST_VERSION=0.1-4"), ("v9.0.0-crash", "CRDB_LIMITS=unknown=1")];

/// Creates the cluster, loads the images and returns the environment of the tests. With `keep`,
/// an existing cluster is reused.
pub(super) fn start(workspace: &Workspace, keep: bool) -> Result<Env> {
    let docker = images::package(workspace, Profile::Dev)?;
    let mut names = images::TARGETS.map(images::name).to_vec();
    for (tag, variable) in NODE_VARIANTS {
        let name = format!("crdb-node:{tag}");
        let dockerfile = format!("FROM {}\nENV {variable}\n", images::name("node"));
        let build = docker.cmd().env("DOCKER_BUILDKIT", 0).words("build --quiet --tag").arg(&name);
        build.arg("-").stdin(dockerfile).run()?;
        names.push(name);
    }
    let host = Host::find(workspace.cache(), workspace.progress())?;
    if !keep && host.clusters()?.iter().any(|name| name == CLUSTER) {
        host.delete(CLUSTER)?;
    }
    let cluster = host.up(&ClusterConfig::three_zones(CLUSTER))?;
    cluster.load_images(&names)?;
    let tools = &host.facts().artifacts;
    let mut env = TestEnvironment {
        kubeconfig: cluster.kubeconfig(),
        kubectl: tools.kubectl.clone(),
        helm: tools.helm.clone(),
        bin_dir: workspace.bin_dir(Profile::Dev),
        node_image: images::name("node"),
        operator_image: images::name("operator"),
        busybox_image: cluster.busybox_image().to_owned(),
    }
    .to_env();
    // Tests stop machines through docker.
    env.extend(host.docker().env());
    Ok(env)
}

/// Deletes the cluster, or with `keep` prints how to reach it.
pub(super) fn stop(workspace: &Workspace, keep: bool) -> Result<()> {
    let progress = workspace.progress();
    let Some(host) = Host::find_running(workspace.cache(), progress)? else { return Ok(()) };
    if keep {
        let kubeconfig = host.cluster(CLUSTER).kubeconfig();
        progress.note(format_args!(
            "keeping the cluster until `make down`: export KUBECONFIG={}",
            kubeconfig.display()
        ));
        return Ok(());
    }
    host.down(CLUSTER)
}
