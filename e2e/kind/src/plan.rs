//! Plans the steps that create a cluster, without I/O.
//!
//! With a reachable registry, kind pulls its stock node image. Without one, the node image is built
//! locally. The remaining steps are the same.

use std::fmt;
use std::path::PathBuf;

use serde_json::json;

use crate::artifact::Artifact;
use crate::command::Cmd;
use crate::config::ClusterConfig;
use crate::node_image;
use crate::site::Site;

/// kind's default CIDR of Services.
const DEFAULT_SERVICE_SUBNET: &str = "10.96.0.0/16";

/// The source of the node image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageSource {
    /// kind pulls its stock node image.
    Registry,
    /// The node image is built from Go modules and Debian packages.
    Local,
}

/// The facts about this machine that planning depends on.
#[derive(Clone, Debug)]
pub struct HostFacts {
    /// The source of the node image.
    pub source: ImageSource,
    /// The installed kind binary, if any.
    pub kind_in_path: Option<PathBuf>,
    /// The paths of the cached artifacts.
    pub artifacts: ArtifactPaths,
    /// The directory for the cluster's own files.
    pub state_dir: PathBuf,
    /// Whether the built node image is loaded in docker.
    pub node_image_loaded: bool,
    /// Whether CAP_SYS_RESOURCE is available, so that processes can lower their OOM scores.
    pub negative_oom_scores: bool,
    /// The variables that select the docker daemon.
    pub docker_env: Vec<(String, String)>,
}

/// Paths in the cache, known before anything is built.
#[derive(Clone, Debug)]
pub struct ArtifactPaths {
    /// The kind binary.
    pub kind: PathBuf,
    /// The kubectl binary.
    pub kubectl: PathBuf,
    /// The helm binary.
    pub helm: PathBuf,
    /// The archive of the node image.
    pub node_image: PathBuf,
}

/// A step in creating or deleting a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Build the artifacts that are not cached. The lanes run concurrently.
    Make(Vec<Vec<Artifact>>),
    /// Write a file.
    Write(PathBuf, String),
    /// Run an idempotent command. The string is its title in the progress output.
    Run(&'static str, Cmd),
}

impl HostFacts {
    /// Returns the kind binary to use.
    pub fn kind(&self) -> PathBuf {
        match (self.source, &self.kind_in_path) {
            (ImageSource::Registry, Some(installed)) => installed.clone(),
            _ => self.artifacts.kind.clone(), // the node image has the files of this version
        }
    }

    /// Returns the path of a cluster's admin kubeconfig.
    pub fn kubeconfig(&self, cluster: &str) -> PathBuf {
        self.state_dir.join(format!("{cluster}.kubeconfig"))
    }

    fn kind_cmd(&self) -> Cmd {
        Cmd::new(self.kind()).envs(&self.docker_env)
    }

    /// A kubectl command for a cluster.
    pub fn kubectl_cmd(&self, cluster: &str) -> Cmd {
        let kubeconfig = format!("--kubeconfig={}", self.kubeconfig(cluster).display());
        Cmd::new(&self.artifacts.kubectl).arg(kubeconfig)
    }
}

/// Returns the steps that build the artifacts.
pub fn prepare(facts: &HostFacts) -> Vec<Step> {
    match facts.source {
        ImageSource::Registry if facts.kind_in_path.is_some() => {
            vec![Step::Make(vec![vec![Artifact::Cli]])]
        }
        ImageSource::Registry => vec![Step::Make(vec![vec![Artifact::Cli, Artifact::Kind]])],
        ImageSource::Local => {
            // Packages are downloaded and unpacked while the Go modules compile.
            let (system, compiled): (Vec<_>, Vec<_>) = Artifact::PARTS_OF_NODE_IMAGE
                .into_iter()
                .partition(|part| *part == Artifact::NodeRoot);
            vec![
                Step::Make(vec![compiled, [system, vec![Artifact::Cli]].concat()]),
                Step::Make(vec![vec![Artifact::NodeImage]]),
            ]
        }
    }
}

/// Returns the steps that create a cluster and wait until it is ready.
pub fn create(config: &ClusterConfig, facts: &HostFacts) -> Vec<Step> {
    let mut steps = prepare(facts);
    let name = &config.name;
    if facts.source == ImageSource::Local && !facts.node_image_loaded {
        let load = Cmd::new("docker").envs(&facts.docker_env).words("load --quiet --input");
        steps.push(Step::Run(
            "load the node image",
            load.path(&facts.artifacts.node_image).seconds(900),
        ));
    }
    let config_file = facts.state_dir.join(format!("{name}.kind.yaml"));
    let yaml = config.to_kind_yaml(facts.negative_oom_scores);
    steps.push(Step::Write(config_file.clone(), yaml));
    let mut kind = facts.kind_cmd().args_of(&["create", "cluster", "--name", name, "--config"]);
    kind = kind.path(&config_file).arg("--kubeconfig").path(&facts.kubeconfig(name));
    if facts.source == ImageSource::Local {
        kind = kind.arg("--image").arg(node_image::image_name());
    }
    // Pulling the stock image can take long on a slow network. After a failure, kind deletes the
    // nodes.
    steps.push(Step::Run("create the cluster", kind.words("--wait 180s").seconds(1200)));
    // A pod's packet to a Service address that kube-proxy does not translate, such as a wrong
    // port, would follow the default route and leave the machine.
    let services = config.site.map_or(DEFAULT_SERVICE_SUBNET.to_owned(), Site::service_subnet);
    let only_node = (config.nodes() == 1).then(|| config.control_plane_name());
    for worker in config.worker_names().chain(only_node) {
        let exec = Cmd::new("docker").envs(&facts.docker_env).arg("exec").arg(worker);
        let drop = exec.words(&format!("iptables --wait -A FORWARD -d {services} -j DROP"));
        steps.push(Step::Run("keep traffic to Services in the cluster", drop));
    }
    if let Some(site) = config.site {
        let kubectl = facts.kubectl_cmd(name).words("--namespace=kube-system patch --type=merge");
        for (object, patch) in [
            ("configmap/coredns", json!({"data": {"Corefile": site.corefile()}})),
            ("deployment/coredns", json!({"spec": {"replicas": 1}})),
            (&format!("node/{}", config.control_plane_name()), json!({"spec": {"taints": null}})),
        ] {
            let patch = kubectl.clone().args_of(&[object, "--patch"]).arg(patch);
            steps.push(Step::Run("configure the name server", patch));
        }
    }
    let wait =
        |what: &str| facts.kubectl_cmd(name).words(what).words("--timeout=180s").seconds(200);
    steps.push(Step::Run(
        "wait until every node is ready",
        wait("wait --for=condition=Ready node --all"),
    ));
    steps.push(Step::Run(
        "wait for the name server",
        wait("--namespace=kube-system rollout status deployment/coredns"),
    ));
    steps.push(Step::Run(
        "wait for the volume provisioner",
        wait("--namespace=local-path-storage rollout status deployment/local-path-provisioner"),
    ));
    steps
}

/// Returns the step that deletes a cluster. It succeeds if there is none.
pub fn delete(name: &str, facts: &HostFacts) -> Step {
    let kind = facts.kind_cmd().args_of(&["delete", "cluster", "--name", name, "--kubeconfig"]);
    Step::Run("delete the cluster", kind.path(&facts.kubeconfig(name)))
}

/// Returns the command that lists the clusters.
pub fn list(facts: &HostFacts) -> Cmd {
    facts.kind_cmd().words("get clusters")
}

/// Returns the command that lists a cluster's nodes.
pub fn list_nodes(name: &str, facts: &HostFacts) -> Cmd {
    facts.kind_cmd().args_of(&["get", "nodes", "--name", name])
}

/// Returns the command that imports a docker archive into one node.
///
/// Unlike `kind load`, it leaves the unpacking to the first use, which most nodes never make of
/// most images.
pub fn import_archive(node: &str, archive: &std::path::Path, facts: &HostFacts) -> Cmd {
    let import = "docker exec --interactive \"$0\" ctr --namespace=k8s.io images import \
                  --all-platforms --digests --no-unpack - < \"$1\"";
    let shell = Cmd::new("sh").envs(&facts.docker_env);
    shell.args_of(&["-c", import, node]).path(archive).seconds(600)
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Make(lanes) => {
                write!(f, "make")?;
                for (position, lane) in lanes.iter().enumerate() {
                    let names: Vec<&str> = lane.iter().map(|artifact| artifact.name()).collect();
                    write!(f, "{} {}", if position == 0 { "" } else { " |" }, names.join(", "))?;
                }
                Ok(())
            }
            Step::Write(path, _) => write!(f, "write {}", path.display()),
            Step::Run(_, command) => write!(f, "{command}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn facts(source: ImageSource) -> HostFacts {
        HostFacts {
            source,
            kind_in_path: None,
            artifacts: ArtifactPaths {
                kind: "CACHE/kind".into(),
                kubectl: "CACHE/kubectl".into(),
                helm: "CACHE/helm".into(),
                node_image: "CACHE/node-image.tar".into(),
            },
            state_dir: "STATE".into(),
            node_image_loaded: false,
            negative_oom_scores: true,
            docker_env: Vec::new(),
        }
    }

    /// Compares the plan with `expected`, masking the cache key in the image name.
    fn check(facts: &HostFacts, expected: Expect) {
        let steps = create(&ClusterConfig::three_zones("crdb"), facts);
        let text: String = steps.iter().map(|step| format!("{step}\n")).collect();
        expected.assert_eq(&text.replace(&Artifact::NodeImage.key().to_string(), "KEY"));
    }

    #[test]
    fn with_a_registry_kind_is_used_as_it_is() {
        let mut facts = facts(ImageSource::Registry);
        facts.kind_in_path = Some("/usr/bin/kind".into());
        check(
            &facts,
            expect![[r#"
                make kubectl-and-helm
                write STATE/crdb.kind.yaml
                /usr/bin/kind create cluster --name crdb --config STATE/crdb.kind.yaml --kubeconfig STATE/crdb.kubeconfig --wait 180s
                docker exec crdb-worker iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker2 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker3 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker4 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker5 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker6 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig wait --for=condition=Ready node --all --timeout=180s
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig --namespace=kube-system rollout status deployment/coredns --timeout=180s
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig --namespace=local-path-storage rollout status deployment/local-path-provisioner --timeout=180s
            "#]],
        );
        facts.kind_in_path = None;
        check(
            &facts,
            expect![[r#"
                make kubectl-and-helm, kind
                write STATE/crdb.kind.yaml
                CACHE/kind create cluster --name crdb --config STATE/crdb.kind.yaml --kubeconfig STATE/crdb.kubeconfig --wait 180s
                docker exec crdb-worker iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker2 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker3 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker4 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker5 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                docker exec crdb-worker6 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig wait --for=condition=Ready node --all --timeout=180s
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig --namespace=kube-system rollout status deployment/coredns --timeout=180s
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig --namespace=local-path-storage rollout status deployment/local-path-provisioner --timeout=180s
            "#]],
        );
    }

    #[test]
    fn without_a_registry_everything_is_built() {
        let mut facts = facts(ImageSource::Local);
        facts.docker_env.push(("DOCKER_HOST".to_owned(), "unix://CACHE/docker.sock".to_owned()));
        facts.kind_in_path = Some("/usr/bin/kind".into());
        check(
            &facts,
            expect![[r#"
                make kubernetes, add-ons, kind, pause | node-root, kubectl-and-helm
                make node-image
                DOCKER_HOST=unix://CACHE/docker.sock docker load --quiet --input CACHE/node-image.tar
                write STATE/crdb.kind.yaml
                DOCKER_HOST=unix://CACHE/docker.sock CACHE/kind create cluster --name crdb --config STATE/crdb.kind.yaml --kubeconfig STATE/crdb.kubeconfig --image localhost/crdb-kind-node:v1.34.3-KEY --wait 180s
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker2 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker3 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker4 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker5 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker6 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig wait --for=condition=Ready node --all --timeout=180s
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig --namespace=kube-system rollout status deployment/coredns --timeout=180s
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig --namespace=local-path-storage rollout status deployment/local-path-provisioner --timeout=180s
            "#]],
        );
        facts.node_image_loaded = true;
        check(
            &facts,
            expect![[r#"
                make kubernetes, add-ons, kind, pause | node-root, kubectl-and-helm
                make node-image
                write STATE/crdb.kind.yaml
                DOCKER_HOST=unix://CACHE/docker.sock CACHE/kind create cluster --name crdb --config STATE/crdb.kind.yaml --kubeconfig STATE/crdb.kubeconfig --image localhost/crdb-kind-node:v1.34.3-KEY --wait 180s
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker2 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker3 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker4 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker5 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                DOCKER_HOST=unix://CACHE/docker.sock docker exec crdb-worker6 iptables --wait -A FORWARD -d 10.96.0.0/16 -j DROP
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig wait --for=condition=Ready node --all --timeout=180s
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig --namespace=kube-system rollout status deployment/coredns --timeout=180s
                CACHE/kubectl --kubeconfig=STATE/crdb.kubeconfig --namespace=local-path-storage rollout status deployment/local-path-provisioner --timeout=180s
            "#]],
        );
    }

    #[test]
    fn deletion_and_loading() {
        let facts = facts(ImageSource::Local);
        let text = format!(
            "{}\n{}\n{}\n{}\n",
            delete("crdb", &facts),
            list(&facts),
            list_nodes("crdb", &facts),
            import_archive("crdb-worker", "node.tar".as_ref(), &facts)
        );
        expect![[r#"
            CACHE/kind delete cluster --name crdb --kubeconfig STATE/crdb.kubeconfig
            CACHE/kind get clusters
            CACHE/kind get nodes --name crdb
            sh -c 'docker exec --interactive "$0" ctr --namespace=k8s.io images import --all-platforms --digests --no-unpack - < "$1"' crdb-worker node.tar
        "#]]
        .assert_eq(&text);
    }
}
