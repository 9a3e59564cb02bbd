//! The kind cluster of the `e2e` tier, and the three of the suite `multi-cluster`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use crdb_kind::artifact::Artifact;
use crdb_kind::cluster::SOURCE_VARIABLE;
use crdb_kind::docker::Docker;
use crdb_kind::tools::in_path;
use crdb_kind::{Cluster, ClusterConfig, Host, ImageSource, Site, Sites, TestEnvironment, conda};

use super::tiers::Env;
use crate::profile::Profile;
use crate::released::Release;
use crate::workspace::Workspace;
use crate::{images, released};

/// The name of the test cluster, which differs from that of `cargo xtask up`.
pub(crate) const CLUSTER: &str = "crdb-test";

/// The node image from which the upgrade tests start.
const OLD_IMAGE: &str = "crdb-node:v0.0.1-old";
/// The node image that passes the preflight check of an upgrade but fails to start.
const CRASHING_IMAGE: &str = "crdb-node:v9.0.0-crash";
/// Today's node image under a later version.
const NEXT_IMAGE: &str = "crdb-node:v9.0.1-next";

/// The stand-in for Gitea's own image, which may not be reachable.
const GITEA_IMAGE: &str = "crdb-test-gitea:local";
/// The S3 server of `make test`, which needs no conda client.
const S3_IMAGE: &str = "crdb-test-s3:local";
/// The S3 server of the backup soak.
const SEAWEEDFS_IMAGE: &str = "crdb-test-seaweedfs:local";

/// An image that takes too long to build for `make test`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SoakImage {
    /// The last release's binary, from which the upgrade tests then start.
    Release,
    Gitea,
    SeaweedFs,
}

/// Builds an image with Gitea and the programs that its sample runs.
fn build_gitea(workspace: &Workspace, docker: &Docker) -> Result<()> {
    let context = tempfile::tempdir()?;
    let root = context.path().join("root");
    images::stage_binary(
        &conda::gitea(workspace.cache(), workspace.progress())?.join("gitea"),
        false,
        &root,
    )?;
    for name in ["sh", "cp", "git"] {
        images::stage_binary(
            &in_path(name).with_context(|| format!("find {name}"))?,
            false,
            &root,
        )?;
    }
    build_on_node_image(docker, context.path(), GITEA_IMAGE)
}

/// Builds the image of the S3 server, which is one static binary.
fn build_s3_server(workspace: &Workspace, docker: &Docker) -> Result<()> {
    let context = tempfile::tempdir()?;
    let server = Artifact::S3Server.make(workspace.cache(), workspace.progress())?;
    let dir = context.path().join("root/usr/local/bin");
    fs::create_dir_all(&dir)?;
    fs::copy(server.join("s3-server"), dir.join("s3-server"))?;
    build_on_node_image(docker, context.path(), S3_IMAGE)
}

/// Builds an image with SeaweedFS.
fn build_seaweedfs(workspace: &Workspace, docker: &Docker) -> Result<()> {
    let context = tempfile::tempdir()?;
    let weed = conda::seaweedfs(workspace.cache(), workspace.progress())?.join("weed");
    images::stage_binary(&weed, false, &context.path().join("root"))?;
    build_on_node_image(docker, context.path(), SEAWEEDFS_IMAGE)
}

/// Builds an image from the node's, with the directory `root` of `context` added.
fn build_on_node_image(docker: &Docker, context: &Path, name: &str) -> Result<()> {
    let dockerfile = format!("FROM {}\nCOPY root /\n", images::name("node"));
    fs::write(context.join("Dockerfile"), dockerfile)?;
    let build = docker.cmd().env("DOCKER_BUILDKIT", 0).words("build --quiet --tag");
    build.arg(name).path(context).run()
}

/// Builds the images of the upgrade tests from the current node image. The old one has the last
/// release's binary, or else today's, which then acts as that release.
fn build_variants(workspace: &Workspace, docker: &Docker, with_release: bool) -> Result<()> {
    let context = tempfile::tempdir()?;
    let old = if with_release {
        fs::copy(released::binary(workspace, Release::default())?, context.path().join("crdb"))?;
        "COPY crdb /usr/local/bin/crdb"
    } else {
        "ENV CRDB_TEST_NEWEST_VERSION=0.1-10"
    };
    for (name, change) in [(OLD_IMAGE, old), (CRASHING_IMAGE, "ENV CRDB_LIMITS=unknown=1")] {
        let dockerfile = format!("FROM {}\n{change}\n", images::name("node"));
        fs::write(context.path().join("Dockerfile"), dockerfile)?;
        let build = docker.cmd().env("DOCKER_BUILDKIT", 0).words("build --quiet --tag").arg(name);
        build.path(context.path()).run()?;
    }
    Ok(())
}

/// Creates the cluster, loads the images and returns the environment of the tests. With `keep`,
/// an existing cluster is reused.
pub(super) fn start(
    workspace: &Workspace,
    keep: bool,
    soak_image: Option<SoakImage>,
) -> Result<Env> {
    let docker = images::package(workspace, Profile::Dev)?;
    build_variants(workspace, &docker, soak_image == Some(SoakImage::Release))?;
    build_s3_server(workspace, &docker)?;
    let mut names = images::TARGETS.map(images::name).to_vec();
    names.extend([OLD_IMAGE, CRASHING_IMAGE, S3_IMAGE].map(str::to_owned));
    if soak_image == Some(SoakImage::Gitea) {
        build_gitea(workspace, &docker)?;
        names.push(GITEA_IMAGE.to_owned());
    }
    if soak_image == Some(SoakImage::SeaweedFs) {
        build_seaweedfs(workspace, &docker)?;
        names.push(SEAWEEDFS_IMAGE.to_owned());
    }
    let host = Host::find(workspace.cache(), workspace.progress())?;
    if !keep && host.clusters()?.iter().any(|name| name == CLUSTER) {
        host.delete(CLUSTER)?;
    }
    let cluster = host.up(&ClusterConfig::three_zones(CLUSTER))?;
    cluster.load_images(&names)?;
    Ok(environment(workspace, &host, &cluster, cluster.kubeconfig()))
}

/// Creates or reuses the clusters of three sites, and returns the environment of their test. The
/// test loads the images itself, because it also replaces a cluster.
pub(super) fn start_sites(workspace: &Workspace) -> Result<Env> {
    let docker = images::package(workspace, Profile::Dev)?;
    build_variants(workspace, &docker, false)?;
    docker.cmd().args_of(&["tag", &images::name("node"), NEXT_IMAGE]).run()?;
    let host = Host::find(workspace.cache(), workspace.progress())?;
    let sites = Sites::of_tests(&host);
    sites.up()?;
    let mut env = environment(workspace, &host, &sites.cluster(Site::Us), sites.kubeconfig());
    let source = if host.facts().source == ImageSource::Local { "local" } else { "registry" };
    env.push((SOURCE_VARIABLE.to_owned(), source.to_owned()));
    let exports = env.iter().map(|(name, value)| format!("export {name}='{value}'\n"));
    fs::write(exports_file(&sites), exports.collect::<String>())?;
    Ok(env)
}

/// Returns the path of the shell script that sets the environment of the sites' test.
fn exports_file(sites: &Sites) -> PathBuf {
    sites.kubeconfig().with_extension("env")
}

/// Deletes the clusters of the sites, or with `keep` prints how to reach them.
pub(super) fn stop_sites(workspace: &Workspace, keep: bool) -> Result<()> {
    let progress = workspace.progress();
    let Some(host) = Host::find_running(workspace.cache(), progress)? else { return Ok(()) };
    let sites = Sites::of_tests(&host);
    if keep {
        let file = exports_file(&sites);
        progress.note(format_args!("keeping the clusters until `make down`: . {}", file.display()));
        return Ok(());
    }
    sites.delete()?;
    host.release()
}

fn environment(workspace: &Workspace, host: &Host, cluster: &Cluster, kubeconfig: PathBuf) -> Env {
    let tools = &host.facts().artifacts;
    let mut env = TestEnvironment {
        kubeconfig,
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
    env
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
