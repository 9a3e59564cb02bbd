//! Creates and deletes kind clusters on this machine, and loads images into them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

use crate::artifact::{self, Artifact};
use crate::cache::Cache;
use crate::command::Cmd;
use crate::config::ClusterConfig;
use crate::docker::{Docker, can_raise_limits};
use crate::freezer;
use crate::node_image;
use crate::plan::{self, ArtifactPaths, HostFacts, ImageSource, Step};
use crate::progress::Progress;
use crate::tools::in_path;
use crate::versions::STOCK_NODE_IMAGE;

/// The variable that selects the node image's source, `registry` or `local`. If it is unset, a
/// registry is used if one is reachable.
pub const SOURCE_VARIABLE: &str = "CRDB_KIND_IMAGE_SOURCE";

/// The system's limit of inotify instances for each user.
const INOTIFY_LIMIT: &str = "/proc/sys/fs/inotify/max_user_instances";
/// Enough for several clusters; the usual 128 is not enough for a second one of seven nodes.
const INOTIFY_INSTANCES: u64 = 1024;

/// The disk space that the machines of a cluster take with their images.
const CLUSTER_BYTES: u64 = 6 << 30;
/// The limit on the twentieth of its disk that a database store keeps free.
const STORE_RESERVE_BYTES_MAX: u64 = 8 << 30;

/// This machine and its docker daemon.
#[derive(Clone, Debug)]
pub struct Host {
    cache: Cache,
    docker: Docker,
    facts: HostFacts,
    progress: Progress,
}

impl Host {
    /// Finds the docker daemon, or starts our own, and collects the facts.
    pub fn find(cache: &Cache, progress: &Progress) -> Result<Host> {
        let docker = Docker::find_or_start(cache, progress)?;
        let source = image_source(&docker, progress)?;
        Host::with(cache, docker, source, progress)
    }

    /// Returns the host, or `None` if no docker daemon is running or was killed.
    pub fn find_running(cache: &Cache, progress: &Progress) -> Result<Option<Host>> {
        let Some(docker) = Docker::find_or_recover(cache, progress)? else { return Ok(None) };
        // Any version of kind can list and delete clusters.
        let built = Artifact::Kind.path(cache).is_dir();
        let source = if built { ImageSource::Local } else { ImageSource::Registry };
        Host::with(cache, docker, source, progress).map(Some)
    }

    fn with(
        cache: &Cache,
        docker: Docker,
        source: ImageSource,
        progress: &Progress,
    ) -> Result<Host> {
        let cli = Artifact::Cli.path(cache);
        let state_dir = cache.root().join("clusters");
        fs::create_dir_all(&state_dir)?;
        let image = node_image::image_name();
        let loaded = docker.cmd().words("image inspect").arg(image).succeeds()?;
        let facts = HostFacts {
            source,
            kind_in_path: in_path("kind"),
            artifacts: ArtifactPaths {
                kind: Artifact::Kind.path(cache).join("kind"),
                kubectl: cli.join("kubectl"),
                helm: cli.join("helm"),
                node_image: Artifact::NodeImage.path(cache).join(node_image::ARCHIVE),
            },
            state_dir,
            node_image_loaded: loaded,
            negative_oom_scores: can_raise_limits()?,
            docker_env: docker.env(),
        };
        Ok(Host { cache: cache.clone(), docker, facts, progress: progress.clone() })
    }

    /// The docker daemon.
    pub fn docker(&self) -> &Docker {
        &self.docker
    }

    /// Returns the facts that planning depends on.
    pub fn facts(&self) -> &HostFacts {
        &self.facts
    }

    /// Builds all artifacts ahead of cluster creation.
    pub fn prepare(&self) -> Result<()> {
        plan::prepare(&self.facts).iter().try_for_each(|step| self.perform(step))
    }

    /// The names of the clusters that exist.
    pub fn clusters(&self) -> Result<Vec<String>> {
        if !self.facts.kind().is_file() {
            return Ok(Vec::new()); // without kind no cluster was ever made here
        }
        // If there are no clusters, kind prints a message to stderr only.
        let list = plan::list(&self.facts).output()?;
        Ok(list.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect())
    }

    /// Creates a cluster, or reuses an existing one of that name, and waits until its nodes are
    /// ready.
    pub fn up(&self, config: &ClusterConfig) -> Result<Cluster> {
        if self.clusters()?.contains(&config.name) {
            self.progress.note(format_args!("the cluster {} exists", config.name));
            let cluster = self.cluster(&config.name);
            Artifact::Cli.make(&self.cache, &self.progress)?;
            let nodes = cluster.kubectl().words("get nodes --output=name");
            let found = nodes.output_with_retries(&self.progress)?.lines().count();
            if found != config.nodes() {
                bail!(
                    "the cluster {} has {found} nodes, not {}: delete it first (`make down`)",
                    config.name,
                    config.nodes()
                );
            }
            let ready =
                cluster.kubectl().words("wait --for=condition=Ready node --all --timeout=60s");
            ready
                .run_with_retries(&self.progress)
                .with_context(|| format!("the nodes of the cluster {}", config.name))?;
            return Ok(cluster);
        }
        self.check_disk_space()?;
        if let Err(error) = raise_inotify_limit(Path::new(INOTIFY_LIMIT)) {
            // The current limit may suffice for a small cluster.
            self.progress.note(format_args!("warning: {error:#}"));
        }
        plan::create(config, &self.facts).iter().try_for_each(|step| self.perform(step))?;
        Ok(self.cluster(&config.name))
    }

    /// Fails if docker's disk is too full for a cluster. Its database would start but stay
    /// under-replicated, because stores within their disk's reserve accept no replicas.
    fn check_disk_space(&self) -> Result<()> {
        let dir = self.docker.cmd().words("info --format {{.DockerRootDir}}").output()?;
        // The directory does not exist here if the daemon runs in a virtual machine.
        let Ok(disk) = rustix::fs::statvfs(dir.trim()) else { return Ok(()) };
        let (size, free) = (disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize);
        let needed = (size / 20).min(STORE_RESERVE_BYTES_MAX) + CLUSTER_BYTES;
        if free < needed {
            let (free, needed) = (free >> 30, needed.div_ceil(1 << 30));
            bail!(
                "the disk of {} has {free} GiB free, but a cluster needs {needed} GiB: free some \
                 space, for example by deleting unused profiles from cargo's target directory",
                dir.trim()
            );
        }
        Ok(())
    }

    /// Returns a handle to an existing cluster.
    pub fn cluster(&self, name: &str) -> Cluster {
        Cluster { host: self.clone(), name: name.to_owned() }
    }

    /// Deletes a cluster. After the last one, also stops the docker daemon if this crate started
    /// it.
    pub fn down(&self, name: &str) -> Result<()> {
        self.delete(name)?;
        self.release()
    }

    /// Stops the docker daemon if this crate started it and no cluster is left.
    pub fn release(&self) -> Result<()> {
        let left = self.clusters()?;
        if left.is_empty() {
            return self.docker.release(&self.progress);
        }
        self.progress.note(format_args!("remaining clusters: {}", left.join(", ")));
        Ok(())
    }

    /// Deletes a cluster and its files, if it exists.
    pub fn delete(&self, name: &str) -> Result<()> {
        if self.clusters()?.iter().any(|cluster| cluster == name) {
            let delete = plan::delete(name, &self.facts);
            if let Err(error) = self.perform(&delete) {
                match self.thaw_nodes(name) {
                    Ok(0) => return Err(error),
                    Ok(_) => self.perform(&delete)?,
                    Err(why) => return Err(error.context(format!("cannot thaw its pods: {why:#}"))),
                }
            }
        } else {
            self.progress.note(format_args!("there is no cluster {name}"));
        }
        for file in [format!("{name}.kubeconfig"), format!("{name}.kind.yaml")] {
            match fs::remove_file(self.facts.state_dir.join(file)) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(error.into());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Thaws the frozen cgroups in the nodes of a cluster, and returns their number.
    fn thaw_nodes(&self, name: &str) -> Result<usize> {
        let list = self.docker.cmd().words("ps --all --quiet --no-trunc --filter");
        let nodes = list.arg(format!("label=io.x-k8s.kind.cluster={name}")).output()?;
        nodes.lines().map(|id| freezer::thaw_container(Path::new(freezer::MOUNT), id)).sum()
    }

    fn perform(&self, step: &Step) -> Result<()> {
        match step {
            Step::Make(lanes) => artifact::make_all(lanes, &self.cache, &self.progress),
            Step::Write(path, text) => {
                fs::write(path, text).with_context(|| format!("write {}", path.display()))
            }
            Step::Run(title, command) => {
                self.progress.step(title, || command.run_with_retries(&self.progress))
            }
        }
    }
}

/// Raises the inotify instance limit if it is too low for two clusters. The systemd, containerd and
/// kubelet of all nodes share the limit, and a node exits if its systemd gets no instance.
fn raise_inotify_limit(file: &Path) -> Result<()> {
    let text = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
    let limit: u64 = text.trim().parse().with_context(|| format!("{text:?} is not a number"))?;
    if limit >= INOTIFY_INSTANCES {
        return Ok(());
    }
    fs::write(file, INOTIFY_INSTANCES.to_string()).with_context(|| {
        format!(
            "fs.inotify.max_user_instances is {limit}, which is too low for many nodes; run as \
             root: sysctl fs.inotify.max_user_instances={INOTIFY_INSTANCES}"
        )
    })
}

/// Returns the source set in the environment, or else probes a registry for the stock image.
fn image_source(docker: &Docker, progress: &Progress) -> Result<ImageSource> {
    match std::env::var(SOURCE_VARIABLE).as_deref() {
        Ok("registry") => return Ok(ImageSource::Registry),
        Ok("local") => return Ok(ImageSource::Local),
        Ok(other) => bail!("{SOURCE_VARIABLE} is {other:?}: `registry` and `local` are possible"),
        Err(_) => {}
    }
    let present = docker.cmd().words("image inspect").arg(STOCK_NODE_IMAGE).succeeds()?;
    // Without a reachable registry, the client fails or hangs.
    let ask = docker.cmd().words("manifest inspect").arg(STOCK_NODE_IMAGE).seconds(20);
    if present || ask.run().is_ok() {
        return Ok(ImageSource::Registry);
    }
    progress.note("no registry is reachable: building the node image locally");
    Ok(ImageSource::Local)
}

/// A running cluster.
#[derive(Clone, Debug)]
pub struct Cluster {
    host: Host,
    name: String,
}

impl Cluster {
    /// Returns the cluster's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the path of the admin kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        self.host.facts.kubeconfig(&self.name)
    }

    /// A kubectl command.
    pub fn kubectl(&self) -> Cmd {
        self.host.facts.kubectl_cmd(&self.name)
    }

    /// A helm command.
    pub fn helm(&self) -> Cmd {
        Cmd::new(&self.host.facts.artifacts.helm).env("KUBECONFIG", self.kubeconfig().display())
    }

    /// Returns the distinct directories that contain kubectl and helm.
    pub fn tool_folders(&self) -> BTreeSet<&Path> {
        let artifacts = &self.host.facts.artifacts;
        [&artifacts.kubectl, &artifacts.helm].into_iter().filter_map(|tool| tool.parent()).collect()
    }

    /// Loads images from docker into every worker, or into the only node.
    pub fn load_images(&self, images: &[String]) -> Result<()> {
        let Host { docker, facts, progress, .. } = &self.host;
        progress.step(&format!("load the images into {}", self.name), || {
            let dir = tempfile::tempdir()?;
            let archive = dir.path().join("images.tar");
            let save = docker.cmd().words("save --output").path(&archive).seconds(600);
            images.iter().fold(save, Cmd::arg).run()?;
            let nodes = plan::list_nodes(&self.name, facts).output()?;
            let is_alone = nodes.lines().count() == 1;
            let workers =
                nodes.lines().filter(|node| is_alone || !node.ends_with("-control-plane"));
            std::thread::scope(|scope| {
                let import = |node| plan::import_archive(node, &archive, facts);
                let spawn = |import: Cmd| scope.spawn(move || import.run_with_retries(progress));
                let imports: Vec<_> = workers.map(import).map(spawn).collect();
                imports.into_iter().try_for_each(|thread| {
                    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
                })
            })
        })
    }

    /// An image with a shell that every node has, or can pull.
    pub fn busybox_image(&self) -> &'static str {
        match self.host.facts.source {
            ImageSource::Local => node_image::BUSYBOX_IMAGE,
            ImageSource::Registry => "docker.io/library/busybox:1.36",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_inotify_limit_is_raised_and_never_lowered() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("max_user_instances");
        for (before, after) in [("128\n", "1024"), ("1024", "1024"), ("8192\n", "8192\n")] {
            fs::write(&file, before).unwrap();
            raise_inotify_limit(&file).unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), after);
        }
        fs::write(&file, "many").unwrap();
        let error = raise_inotify_limit(&file).unwrap_err();
        assert!(error.to_string().contains("not a number"), "{error:#}");
    }
}
