//! Builds Kubernetes, its add-ons and kind from Go modules. Each module in `assets/go` pins its
//! versions.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::cache::Key;
use crate::command::{Cmd, Timeout};
use crate::progress::Progress;
use crate::versions;

/// A Go module and the binaries built from it.
#[derive(Debug)]
pub struct GoModule {
    /// The module's name, which is also the artifact's.
    pub name: &'static str,
    /// The module's files.
    pub sources: &'static [(&'static str, &'static str)],
    /// The binaries, each as its Go package and file name.
    pub binaries: &'static [(&'static str, &'static str)],
}

macro_rules! sources {
    ($($path:literal),+) => {
        &[$(($path, include_str!(concat!("../assets/go/", $path)))),+]
    };
}

/// Kubernetes itself.
pub const KUBERNETES: GoModule = GoModule {
    name: "kubernetes",
    sources: sources!("kubernetes/go.mod"),
    binaries: &[
        ("k8s.io/kubernetes/cmd/kube-apiserver", "kube-apiserver"),
        ("k8s.io/kubernetes/cmd/kube-controller-manager", "kube-controller-manager"),
        ("k8s.io/kubernetes/cmd/kube-scheduler", "kube-scheduler"),
        ("k8s.io/kubernetes/cmd/kube-proxy", "kube-proxy"),
        ("k8s.io/kubernetes/cmd/kubeadm", "kubeadm"),
        ("k8s.io/kubernetes/cmd/kubelet", "kubelet"),
        ("k8s.io/kubernetes/cmd/kubectl", "kubectl"),
    ],
};

/// The network agent, crictl, etcd, CoreDNS and the volume provisioner. Debian and conda-forge have
/// etcd and CoreDNS only in versions that are too old for kubeadm.
pub const ADD_ONS: GoModule = GoModule {
    name: "add-ons",
    sources: sources!(
        "add-ons/go.mod",
        "add-ons/coredns/main.go",
        "add-ons/crictl/main.go",
        "add-ons/etcd/main.go",
        "add-ons/kindnetd/main.go",
        "add-ons/kindnetd/policy.go"
    ),
    binaries: &[
        ("crdb/add-ons/coredns", "coredns"),
        ("crdb/add-ons/crictl", "crictl"),
        ("crdb/add-ons/etcd", "etcd"),
        ("crdb/add-ons/kindnetd", "kindnetd"),
        ("github.com/rancher/local-path-provisioner", "local-path-provisioner"),
    ],
};

/// An S3 server for tests.
pub const S3_SERVER: GoModule = GoModule {
    name: "s3-server",
    sources: sources!("s3-server/go.mod", "s3-server/main.go"),
    binaries: &[("crdb/s3-server", "s3-server")],
};

/// An emulator of Google Cloud Storage for tests.
pub const GCS_SERVER: GoModule = GoModule {
    name: "gcs-server",
    sources: sources!("gcs-server/go.mod", "gcs-server/main.go"),
    binaries: &[("crdb/gcs-server", "gcs-server")],
};

/// cert-manager's controllers for Certificates and CA issuers.
pub const CERT_MANAGER: GoModule = GoModule {
    name: "cert-manager",
    sources: sources!("cert-manager/go.mod", "cert-manager/main.go"),
    binaries: &[("crdb/cert-manager", "cert-manager")],
};

/// The kind command line.
pub const KIND: GoModule = GoModule {
    name: "kind",
    sources: sources!("kind/go.mod"),
    binaries: &[("sigs.k8s.io/kind", "kind")],
};

impl GoModule {
    /// Returns the cache key, which covers sources, binaries and flags but not the compiler
    /// version.
    pub fn key(&self) -> Key {
        let flags = self.linker_flags();
        let files = self.sources.iter().chain(self.binaries);
        let words = files.flat_map(|(a, b)| [a.as_bytes(), b.as_bytes()]);
        Key::of(words.chain([flags.as_bytes()]))
    }

    /// Builds the binaries into `out`.
    pub fn build(&self, out: &Path, progress: &Progress) -> Result<()> {
        let work = tempfile::tempdir()?;
        for (path, text) in self.sources {
            let path = work.path().join(path);
            fs::create_dir_all(path.parent().context("a source has a directory")?)?;
            fs::write(path, text)?;
        }
        let module = work.path().join(self.name);
        let go = |verb: &str| {
            Cmd::new("go")
                .words(verb)
                .dir(&module)
                .env("CGO_ENABLED", 0)
                .env("GOFLAGS", "-mod=mod")
                .env("GOTOOLCHAIN", "local")
                .env("GOWORK", "off")
                // Less frequent garbage collection makes the short-lived compiler faster.
                .env("GOGC", 400)
                .with_timeout(Timeout::BUILD)
        };
        let build = go("build -trimpath -pgo=off -gcflags=all=-dwarf=false");
        // The add-ons are idle API clients, and optimising client-go is most of their build time.
        let build = if self.name == KUBERNETES.name {
            build
        } else {
            build.arg("-gcflags=k8s.io/...=-N -l -dwarf=false")
        };
        let build = build.arg("-ldflags").arg(self.linker_flags()).arg("-o");
        // The invocations share Go's build cache. A single one would refuse the two spellings of
        // logrus that etcd and the provisioner import.
        self.binaries.iter().try_for_each(|(package, name)| {
            build.clone().path(&out.join(name)).arg(package).run_with_retries(progress)
        })
    }

    /// Downloads a module and returns its directory in Go's module cache.
    pub fn directory_of(&self, module: &str) -> Result<String> {
        let work = tempfile::tempdir()?;
        for (path, text) in self.sources.iter().filter(|(path, _)| path.ends_with("go.mod")) {
            let file = Path::new(path).file_name().context("a source has a name")?;
            fs::write(work.path().join(file), text)?;
        }
        let go = || {
            Cmd::new("go").dir(work.path()).env("GOFLAGS", "-mod=mod").env("GOTOOLCHAIN", "local")
        };
        go().words("mod download").arg(module).seconds(300).run()?;
        let dir = go().words("list -m -f {{.Dir}}").arg(module).output()?;
        Ok(dir.trim().to_owned())
    }

    fn linker_flags(&self) -> String {
        let mut flags = "-s -w".to_owned();
        if self.name == KUBERNETES.name {
            // Without a version, kubeadm and the kubelet report v0.0.0 and reject each other.
            let mut parts = versions::KUBERNETES.trim_start_matches('v').split('.');
            let (major, minor) = (parts.next().unwrap_or("0"), parts.next().unwrap_or("0"));
            for package in ["k8s.io/component-base/version", "k8s.io/client-go/pkg/version"] {
                for (name, value) in [
                    ("gitVersion", versions::KUBERNETES),
                    ("gitMajor", major),
                    ("gitMinor", minor),
                    ("gitTreeState", "clean"),
                    ("gitCommit", "0000000000000000000000000000000000000000"),
                    ("buildDate", "1970-01-01T00:00:00Z"),
                ] {
                    flags.push_str(&format!(" -X {package}.{name}={value}"));
                }
            }
        }
        flags
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_has_one_version() {
        let (_, go_mod) = KUBERNETES.sources[0];
        assert!(go_mod.contains(&format!("require k8s.io/kubernetes {}", versions::KUBERNETES)));
        let staging = versions::KUBERNETES.replace("v1.", "v0.");
        let replaced = go_mod.lines().filter(|line| line.contains("=>"));
        assert!(replaced.clone().count() > 20);
        for line in replaced {
            assert!(line.ends_with(&staging), "{line}");
        }
    }

    #[test]
    fn helpers_have_the_versions_of_their_images() {
        let etcd = format!("v{}", versions::ETCD_TAG.trim_end_matches("-0"));
        for (module, version) in [
            ("etcd/server/v3", etcd.as_str()),
            ("coredns", versions::COREDNS_TAG),
            ("local-path-provisioner", versions::LOCAL_PATH_PROVISIONER),
        ] {
            assert!(ADD_ONS.sources[0].1.contains(&format!("/{module} {version}\n")), "{module}");
        }
    }
}
