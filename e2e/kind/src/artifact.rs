//! The cached third-party components of a cluster, with the cache key and build procedure of each.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::{Context as _, Result, ensure};

use crate::cache::{Cache, Key};
use crate::command::Cmd;
use crate::progress::Progress;
use crate::{conda, golang, node_image, tools, versions};

/// The source of the pause container, which holds a pod's namespaces.
const PAUSE_SOURCE: &str = include_str!("../assets/pause.c");
/// The directory in kind's Go module with the files of its node image.
const KIND_BASE_FILES: &str = "images/base/files";
const KIND_STORAGE_SOURCE: &str = "pkg/build/nodeimage/const_storage.go";

/// A component that is built or downloaded once, then cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Artifact {
    /// kubectl and helm.
    Cli,
    /// kind, and the node image files copied from its source.
    Kind,
    /// The Kubernetes binaries.
    Kubernetes,
    /// The API server and controller manager of the oldest supported Kubernetes.
    OldestKubernetes,
    /// The binaries of [`golang::ADD_ONS`].
    AddOns,
    /// An S3 server for tests.
    S3Server,
    /// The binary of the pause container.
    Pause,
    /// The Debian root file system of a node.
    NodeRoot,
    /// The node image as a docker archive.
    NodeImage,
}

impl fmt::Display for Artifact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Artifact {
    /// The components of the node image.
    pub const PARTS_OF_NODE_IMAGE: [Artifact; 5] = [
        Artifact::Kubernetes,
        Artifact::AddOns,
        Artifact::Kind,
        Artifact::Pause,
        Artifact::NodeRoot,
    ];

    /// The name in the cache and in messages.
    pub fn name(self) -> &'static str {
        match self {
            Artifact::Cli => "kubectl-and-helm",
            Artifact::OldestKubernetes => "oldest-kubernetes",
            Artifact::Pause => "pause",
            Artifact::NodeRoot => "node-root",
            Artifact::NodeImage => "node-image",
            Artifact::Kind => golang::KIND.name,
            Artifact::Kubernetes => golang::KUBERNETES.name,
            Artifact::AddOns => golang::ADD_ONS.name,
            Artifact::S3Server => golang::S3_SERVER.name,
        }
    }

    /// Returns the digest of the artifact's inputs.
    pub fn key(self) -> Key {
        match self {
            Artifact::Cli => tools::key(),
            Artifact::OldestKubernetes => Key::of([versions::OLDEST_KUBERNETES.as_bytes()]),
            Artifact::Pause => Key::of([PAUSE_SOURCE.as_bytes()]),
            Artifact::NodeRoot => {
                let packages = versions::NODE_PACKAGES.iter().map(|name| name.as_bytes());
                Key::of(packages.chain([versions::DEBIAN.as_bytes()]))
            }
            Artifact::NodeImage => {
                let parts: Vec<String> = Artifact::PARTS_OF_NODE_IMAGE
                    .iter()
                    .map(|part| part.key().to_string())
                    .collect();
                let parts = parts.iter().map(String::as_str);
                Key::of(parts.chain(node_image::inputs()).map(str::as_bytes))
            }
            Artifact::Kind => golang::KIND.key(),
            Artifact::Kubernetes => golang::KUBERNETES.key(),
            Artifact::AddOns => golang::ADD_ONS.key(),
            Artifact::S3Server => golang::S3_SERVER.key(),
        }
    }

    /// Returns the artifact's path in the cache, whether or not it exists yet.
    pub fn path(self, cache: &Cache) -> PathBuf {
        cache.path(self.name(), &self.key())
    }

    /// Builds the artifact unless it is cached. Its inputs must already be built.
    pub fn make(self, cache: &Cache, progress: &Progress) -> Result<PathBuf> {
        cache.get(self.name(), &self.key(), progress, |out| match self {
            Artifact::Cli => install_cli(out, progress),
            Artifact::Kubernetes => install_kubernetes(out, progress),
            Artifact::OldestKubernetes => install_oldest_kubernetes(out, progress),
            Artifact::Kind => build_kind(out, progress),
            Artifact::Pause => build_pause(out),
            Artifact::NodeRoot => node_image::bootstrap(out, progress),
            Artifact::NodeImage => node_image::build(cache, out, progress),
            Artifact::AddOns => golang::ADD_ONS.build(out, progress),
            Artifact::S3Server => golang::S3_SERVER.build(out, progress),
        })
    }
}

/// Builds the lanes concurrently, so that the CPUs are not idle during downloads.
pub fn make_all(lanes: &[Vec<Artifact>], cache: &Cache, progress: &Progress) -> Result<()> {
    let lane = |artifacts: &[Artifact]| -> Result<()> {
        artifacts.iter().try_for_each(|artifact| artifact.make(cache, progress).map(drop))
    };
    std::thread::scope(|scope| {
        let running: Vec<_> = lanes.iter().map(|list| scope.spawn(|| lane(list))).collect();
        running.into_iter().try_for_each(|thread| match thread.join() {
            Ok(outcome) => outcome,
            Err(panic) => std::panic::resume_unwind(panic),
        })
    })
}

/// Returns the conda-forge package of a part of Kubernetes, such as `server`.
fn kubernetes_package(part: &str) -> String {
    format!("kubernetes-{part}={}", versions::KUBERNETES.trim_start_matches('v'))
}

fn install_cli(out: &Path, progress: &Progress) -> Result<()> {
    let packages = [kubernetes_package("client"), format!("kubernetes-helm={}", versions::HELM)];
    if conda::install(&packages, &["kubectl", "helm"], out, progress) {
        return Ok(());
    }
    tools::build(out, progress)
}

fn install_kubernetes(out: &Path, progress: &Progress) -> Result<()> {
    let packages = ["server", "node", "client"].map(kubernetes_package);
    let binaries: Vec<&str> = golang::KUBERNETES.binaries.iter().map(|(_, name)| *name).collect();
    if conda::install(&packages, &binaries, out, progress) {
        return Ok(());
    }
    golang::KUBERNETES.build(out, progress)
}

fn install_oldest_kubernetes(out: &Path, progress: &Progress) -> Result<()> {
    let package = [format!("kubernetes-server={}", versions::OLDEST_KUBERNETES)];
    let installed =
        conda::install(&package, &["kube-apiserver", "kube-controller-manager"], out, progress);
    ensure!(installed, "Kubernetes {} comes only from conda-forge", versions::OLDEST_KUBERNETES);
    Ok(())
}

fn build_pause(out: &Path) -> Result<()> {
    let source = out.join("pause.c");
    fs::write(&source, PAUSE_SOURCE)?;
    Cmd::new("gcc")
        .words("-std=c23 -Os -static -s -Wall -Werror -o")
        .path(&out.join("pause"))
        .path(&source)
        .run()
}

/// Builds kind, and copies the node image files and the default storage class manifest from the
/// source of the same version.
fn build_kind(out: &Path, progress: &Progress) -> Result<()> {
    golang::KIND.build(out, progress)?;
    let module = PathBuf::from(golang::KIND.directory_of("sigs.k8s.io/kind")?);
    Cmd::new("cp")
        .words("--recursive --no-preserve=mode,ownership")
        .path(&module.join(KIND_BASE_FILES))
        .path(&out.join("base-files"))
        .run()?;
    let source = fs::read_to_string(module.join(KIND_STORAGE_SOURCE))
        .with_context(|| format!("read {KIND_STORAGE_SOURCE} of kind"))?;
    fs::write(out.join("default-storage.yaml"), storage_manifest(&source)?)?;
    Ok(())
}

/// Extracts the storage manifest from kind's Go source and substitutes our two image names.
fn storage_manifest(source: &str) -> Result<String> {
    let (_, body) = source
        .split_once("const defaultStorageManifest = `")
        .context("kind's source has no defaultStorageManifest")?;
    let mut manifest = String::new();
    // Pieces alternate between literal text and concatenated Go constants.
    for (position, piece) in body.split('`').enumerate() {
        match (position % 2, piece.trim()) {
            (0, _) => manifest.push_str(piece),
            (_, "+ storageProvisionerImage +") => {
                manifest.push_str(&node_image::provisioner_image())
            }
            (_, "+ storageHelperImage +") => manifest.push_str(node_image::BUSYBOX_IMAGE),
            (_, "") => break,
            (_, other) => ensure!(false, "kind's storage manifest has an unknown part {other:?}"),
        }
    }
    let ours = [node_image::provisioner_image(), node_image::BUSYBOX_IMAGE.to_owned()];
    ensure!(
        ours.iter().all(|image| manifest.contains(image.as_str())),
        "kind's storage manifest names other images than expected"
    );
    Ok(manifest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_keys_are_distinct() {
        let all: Vec<Artifact> = Artifact::PARTS_OF_NODE_IMAGE
            .into_iter()
            .chain([Artifact::Cli, Artifact::NodeImage])
            .collect();
        for (i, a) in all.iter().enumerate() {
            assert!(!a.name().is_empty());
            for b in &all[i + 1..] {
                assert_ne!((a.name(), a.key()), (b.name(), b.key()));
                assert_ne!(a.name(), b.name());
            }
        }
    }

    #[test]
    fn the_storage_manifest_gets_our_images() {
        let source = "x\nconst defaultStorageManifest = `\nimage: ` + storageProvisionerImage + `\n\
                      helper: ` + storageHelperImage + `\nend: 1\n`\n";
        let manifest = storage_manifest(source).unwrap();
        assert_eq!(
            manifest,
            format!(
                "\nimage: {}\nhelper: {}\nend: 1\n",
                node_image::provisioner_image(),
                node_image::BUSYBOX_IMAGE
            )
        );
        assert!(storage_manifest("const defaultStorageManifest = `image: other`").is_err());
    }
}
