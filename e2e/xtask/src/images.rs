//! Builds the container images, and pushes them to a registry.
//!
//! An image holds a binary of this machine together with the libraries that it was linked against,
//! and nothing else. So it runs whichever C library this machine has, and needs no base image.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use crdb_kind::docker::Docker;
use crdb_kind::{Cmd, Host};

use crate::notices::{self, Notices};
use crate::profile::Profile;
use crate::workspace::{Workspace, run_interactive};
use crate::{pgo, proxies};

/// The version of the product, which is the tag of its images.
pub(crate) const VERSION: &str = concat!("v", env!("CARGO_PKG_VERSION"));
/// The targets of both Dockerfiles that a cluster needs.
pub(crate) const TARGETS: [&str; 4] = ["node", "operator", "envoy", "haproxy"];

const DOCKERFILE: &str = include_str!("../assets/prebuilt.Dockerfile");
/// The directory of an image's libraries, which the Dockerfile puts in `LD_LIBRARY_PATH`.
const LIBRARY_DIR: &str = "usr/local/lib";
/// The resolver modules, which glibc before 2.34 loads at run time.
const NSS_MODULES: [&str; 3] = ["libnss_files.so.2", "libnss_dns.so.2", "libresolv.so.2"];
/// The locations of the CA bundle on Debian, Red Hat and SUSE.
const CA_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];
/// The files of every image. The user is the same as in distroless images.
const BASE_FILES: [(&str, &str); 3] = [
    ("etc/passwd", "root:x:0:0::/:/sbin/nologin\nnonroot:x:65532:65532::/tmp:/sbin/nologin\n"),
    ("etc/group", "root:x:0:\nnonroot:x:65532:\n"),
    ("etc/nsswitch.conf", "hosts: files dns\n"),
];

/// Returns the name and tag of a target's image.
pub(crate) fn name(target: &str) -> String {
    format!("crdb-{target}:{VERSION}")
}

/// Builds the binaries and their images.
pub(crate) fn build(workspace: &Workspace, profile: Profile) -> Result<Docker> {
    let progress = workspace.progress();
    if profile == Profile::Lto {
        pgo::build_node(workspace)?;
    }
    progress.step("build the binaries", || run_interactive(workspace.build_binaries(profile)))?;
    package(workspace, profile)
}

/// Builds the images from binaries that are already built. Returns the daemon that has them.
pub(crate) fn package(workspace: &Workspace, profile: Profile) -> Result<Docker> {
    let docker = Docker::find_or_start(workspace.cache(), workspace.progress())?;
    let context = tempfile::tempdir()?;
    stage(workspace, profile, context.path())?;
    for target in TARGETS {
        workspace.progress().step(&format!("build the image {}", name(target)), || {
            // The classic builder needs no plugin and no frontend image.
            let build = docker.cmd().env("DOCKER_BUILDKIT", 0).words("build --quiet").seconds(300);
            let build = tagged(build, target, "").arg(format_args!("--tag=crdb-{target}:dev"));
            build.path(context.path()).run()
        })?;
    }
    Ok(docker)
}

/// Stops the private docker daemon, unless a cluster runs on it.
pub(crate) fn release_daemon(workspace: &Workspace, docker: Docker) -> Result<()> {
    // The handle holds a lock that marks the daemon as used.
    drop(docker);
    Host::find_running(workspace.cache(), workspace.progress())?.iter().try_for_each(Host::release)
}

/// Pushes the built images to `registry`.
pub(crate) fn push(docker: &Docker, registry: &str) -> Result<()> {
    for local in TARGETS.map(name) {
        let remote = format!("{registry}/{local}");
        docker.cmd().args_of(&["tag", &local, &remote]).run()?;
        run_interactive(docker.cmd().args_of(&["push", &remote]))
            .context("push the images; a private registry needs `docker login` first")?;
    }
    Ok(())
}

/// Compiles the images inside BuildKit for other `platforms`, and pushes them to `registry`.
pub(crate) fn push_from_source(
    workspace: &Workspace,
    platforms: &str,
    registry: &str,
) -> Result<()> {
    let has_buildx = Cmd::new("docker").words("buildx version").succeeds()?;
    ensure!(has_buildx, "--platform needs docker's buildx plugin");
    for target in TARGETS {
        let build = Cmd::new("docker").words("buildx build --push --platform").arg(platforms);
        run_interactive(tagged(build, target, &format!("{registry}/")).path(workspace.root()))?;
    }
    Ok(())
}

/// Parses the value of `--push`.
pub(crate) fn parse_registry(text: &str) -> Result<String, &'static str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_:/[]".contains(c);
    let is_valid =
        text.chars().all(is_allowed) && !text.contains("//") && !text.starts_with(['-', '/']);
    (is_valid && !text.is_empty())
        .then(|| text.trim_end_matches('/').to_owned())
        .ok_or("expected a host and an optional path, such as registry.example.com/crdb")
}

fn tagged(build: Cmd, target: &str, prefix: &str) -> Cmd {
    let build = build.arg(format_args!("--target={target}"));
    let build = build.arg(format_args!("--tag={prefix}{}", name(target)));
    build.arg(format_args!("--label=org.opencontainers.image.version={VERSION}"))
}

/// Creates the build context: the Dockerfile, and a directory for each of its layers.
fn stage(workspace: &Workspace, profile: Profile, context: &Path) -> Result<()> {
    fs::write(context.join("Dockerfile"), DOCKERFILE)?;
    let base = context.join("base");
    let bundle = ca_bundle().context("this machine has no CA bundle: install ca-certificates")?;
    copy(bundle, &base.join("etc/ssl/certs/ca-certificates.crt"))?;
    for (path, text) in BASE_FILES {
        fs::write(base.join(path), text)?;
    }
    fs::create_dir(base.join("tmp"))?;
    let bin_dir = workspace.bin_dir(profile);
    if profile != Profile::Dev {
        copy(&workspace.root().join("LICENSE"), &base.join("licenses/LICENSE"))?;
        fs::write(base.join("licenses").join(notices::FILE), notices(workspace, profile)?)?;
    }
    for (target, binary) in TARGETS.iter().zip(&binaries(workspace, profile)?) {
        let is_ours = binary.starts_with(&bin_dir);
        stage_binary(binary, is_ours, &context.join(target))
            .with_context(|| format!("stage {target}"))?;
    }
    // The images run as another user, whatever this one's umask is.
    Cmd::new("chmod").words("-R u+w,a+rX").path(context).run()?;
    Ok(fs::set_permissions(base.join("tmp"), fs::Permissions::from_mode(0o1777))?)
}

/// Returns the binary of each of [`TARGETS`].
fn binaries(workspace: &Workspace, profile: Profile) -> Result<[PathBuf; 4]> {
    let (bin_dir, [envoy, haproxy]) = (workspace.bin_dir(profile), proxies::binaries(workspace)?);
    Ok([bin_dir.join("crdb"), bin_dir.join("crdb-operator"), envoy, haproxy])
}

/// Returns the third-party notices of the binaries, and of all else that the images hold.
pub(crate) fn notices(workspace: &Workspace, profile: Profile) -> Result<String> {
    let [crdb, operator, envoy, haproxy] = binaries(workspace, profile)?;
    let mut files = Vec::from_iter(ca_bundle().map(Path::to_owned));
    for binary in [&crdb, &operator, &envoy, &haproxy] {
        let ldd = Cmd::new("ldd").path(binary).output()?;
        files.extend(libraries(&ldd)?.into_iter().map(|(path, _)| PathBuf::from(path)));
    }
    files.push(haproxy);
    files.sort();
    files.dedup();
    let mut notices = Notices::of_crates(workspace)?;
    notices.add_programs(workspace, &files)?;
    Ok(notices.render())
}

fn ca_bundle() -> Option<&'static Path> {
    CA_BUNDLES.iter().map(Path::new).find(|path| path.is_file())
}

/// Copies a binary, its loader and its libraries below `root`.
pub(crate) fn stage_binary(binary: &Path, strip: bool, root: &Path) -> Result<()> {
    let staged = root.join("usr/local/bin").join(binary.file_name().context("a file name")?);
    copy(binary, &staged)?;
    if strip {
        Cmd::new("strip").path(&staged).run()?;
    }
    for (from, to) in libraries(&Cmd::new("ldd").path(binary).output()?)? {
        copy(Path::new(from), &root.join(&to))?;
        if to.ends_with("/libc.so.6") {
            let modules = NSS_MODULES.map(|name| (Path::new(from).with_file_name(name), name));
            for (module, name) in modules.iter().filter(|(module, _)| module.exists()) {
                copy(module, &root.join(LIBRARY_DIR).join(name))?;
            }
        }
    }
    Ok(())
}

/// Parses the output of `ldd` into each file's path on this machine and in the image.
fn libraries(ldd: &str) -> Result<Vec<(&str, String)>> {
    let mut files = Vec::new();
    for line in ldd.lines() {
        ensure!(!line.contains("not found"), "a library is missing: {}", line.trim());
        let (name, path) = match line.split_whitespace().collect::<Vec<_>>()[..] {
            [name, "=>", path, ..] => (name, path),
            [path, ..] if path.starts_with('/') => (path, path),
            _ => continue,
        };
        // The loader is named by its path, and must be there.
        let staged = name.strip_prefix('/').map_or(format!("{LIBRARY_DIR}/{name}"), str::to_owned);
        files.push((path, staged));
    }
    Ok(files)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.parent().context("a directory")?)?;
    fs::copy(from, to).map(drop).with_context(|| format!("copy {}", from.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_gets_the_libraries_and_the_loader_of_this_machine() {
        let ldd = "\tlinux-vdso.so.1 (0x1)\n\tlibc.so.6 => /lib64/libc.so.6 (0x2)\n\
                   \t/lib/ld-linux-aarch64.so.1 (0x3)\n\t/lib64/ld.so => /usr/lib64/ld.so (0x4)\n";
        let expected = [
            ("/lib64/libc.so.6", "usr/local/lib/libc.so.6"),
            ("/lib/ld-linux-aarch64.so.1", "lib/ld-linux-aarch64.so.1"),
            ("/usr/lib64/ld.so", "lib64/ld.so"),
        ];
        assert_eq!(libraries(ldd).unwrap(), expected.map(|(from, to)| (from, to.to_owned())));
        libraries("\tlibz.so.1 => not found\n").unwrap_err();
    }

    #[test]
    fn a_registry_is_a_host_and_a_path() {
        assert_eq!(parse_registry("localhost:5000/db/").unwrap(), "localhost:5000/db");
        for text in ["", "https://example.com", "a b", "--help"] {
            parse_registry(text).unwrap_err();
        }
    }

    /// The classic builder runs every stage above its target, and builds the last one by default.
    #[test]
    fn the_dockerfile_needs_only_the_source_and_ends_with_the_node() {
        let text = include_str!("../../../Dockerfile");
        let mut copies = text.lines().filter(|line| line.starts_with("COPY"));
        assert!(copies.all(|line| line.contains("--from=") || line == "COPY . ."));
        let stages: Vec<_> = text.lines().filter_map(|line| line.split_once(" AS ")).collect();
        assert_eq!(stages.last().unwrap().1, "node");
        assert!(TARGETS.iter().all(|target| stages.iter().any(|(_, name)| name == target)));
    }
}
