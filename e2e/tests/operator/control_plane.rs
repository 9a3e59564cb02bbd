//! A Kubernetes control plane of plain processes, shared by all tests of this binary.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use crdb_kind::{Cmd, ControlPlane};
use crdb_testkit::Timeout;
use crdb_workload::ports::reserve_port;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Api, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::GroupVersionKind;
use kube::{Client, Config};
use serde::Deserialize as _;
use tokio::sync::OnceCell;

use crate::process::Process;

/// The operator's service account in the chart.
const OPERATOR_ACCOUNT: &str = "system:serviceaccount:crdb-operator:crdb-operator";

/// Returns the variable for less frequent garbage collection in the API server, which takes most of
/// these tests' CPU time.
fn go_gc() -> [(&'static str, String); 1] {
    [("GOGC", "500".to_owned())]
}

/// An unsigned JWT that expires in 2100. The API server knows it as a static token of an admin.
pub(crate) const ID_TOKEN: &str = "e30.eyJleHAiOjQxMDI0NDQ4MDB9.e30";

/// The running control plane.
pub(crate) struct SharedControlPlane {
    dir: tempfile::TempDir,
    port: u16,
    _processes: Vec<Process>,
}

static RUNNING: OnceCell<SharedControlPlane> = OnceCell::const_new();

/// Returns the control plane, with the CRDs and the operator's RBAC installed. The first caller
/// starts it.
pub(crate) async fn running() -> Result<&'static SharedControlPlane> {
    RUNNING.get_or_try_init(start).await
}

impl SharedControlPlane {
    /// Returns a client with all permissions.
    pub(crate) async fn admin(&self) -> Result<Client> {
        client(&self.kubeconfig("admin")).await
    }

    /// Returns a client with the operator's permissions.
    pub(crate) async fn operator(&self) -> Result<Client> {
        client(&self.kubeconfig("operator")).await
    }

    /// Returns the kubeconfig of the user `admin` or `operator`.
    pub(crate) fn kubeconfig(&self, user: &str) -> PathBuf {
        self.dir.path().join(format!("{user}.kubeconfig"))
    }

    /// Returns the path of a log file.
    pub(crate) fn log(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{name}.log"))
    }

    /// Counts the API requests of all operators so far, from the audit log.
    pub(crate) fn operator_request_count(&self) -> Result<usize> {
        Ok(std::fs::read_to_string(self.log("audit"))?.lines().count())
    }

    fn write_kubeconfig(&self, user: &str) -> Result<()> {
        let server = format!("https://127.0.0.1:{}", self.port);
        self.write_kubeconfig_to(user, user, &server).map(drop)
    }

    /// Writes a kubeconfig for `user` that points to `server`.
    pub(crate) fn write_kubeconfig_to(
        &self,
        name: &str,
        user: &str,
        server: &str,
    ) -> Result<PathBuf> {
        let text = format!(
            "apiVersion: v1\n\
             kind: Config\n\
             current-context: c\n\
             contexts: [{{name: c, context: {{cluster: c, user: u}}}}]\n\
             clusters: [{{name: c, cluster: {{server: '{server}', \
             insecure-skip-tls-verify: true}}}}]\n\
             users: [{{name: u, user: {{token: {user}}}}}]\n"
        );
        std::fs::write(self.kubeconfig(name), text)?;
        Ok(self.kubeconfig(name))
    }
}

async fn client(kubeconfig: &Path) -> Result<Client> {
    let config = Kubeconfig::read_from(kubeconfig)?;
    let mut config = Config::from_custom_kubeconfig(config, &KubeConfigOptions::default()).await?;
    // Tests need to see refused evictions.
    config.default_retry = false;
    Ok(Client::try_from(config)?)
}

async fn start() -> Result<SharedControlPlane> {
    let programs = ControlPlane::from_env()?;
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (etcd, peer, port) = (reserve_port()?, reserve_port()?, reserve_port()?);
    let log = |name: &str| dir.path().join(name);
    Cmd::new("openssl").words("genrsa -out").arg(path("sa.key")).arg(2048).run()?;
    let tokens = format!(
        "admin,admin,1,\"system:masters\"\n\
         {ID_TOKEN},oidc,3,\"system:masters\"\n\
         operator,{OPERATOR_ACCOUNT},2,\"system:serviceaccounts,system:serviceaccounts:crdb-operator,system:authenticated\"\n"
    );
    std::fs::write(path("tokens.csv"), tokens)?;
    let audited = format!(
        "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\nrules:\n\
         - {{level: Metadata, users: ['{OPERATOR_ACCOUNT}']}}\n- {{level: None}}\n"
    );
    std::fs::write(path("audit.yaml"), audited)?;
    let etcd_args = [
        format!("--data-dir={}", path("etcd")),
        "--unsafe-no-fsync".to_owned(),
        format!("--listen-client-urls=http://127.0.0.1:{etcd}"),
        format!("--advertise-client-urls=http://127.0.0.1:{etcd}"),
        format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-cluster=default=http://127.0.0.1:{peer}"),
    ];
    let mut processes =
        vec![Process::start(&programs.etcd, &etcd_args, &go_gc(), &log("etcd.log"))?];
    let apiserver_args = [
        format!("--etcd-servers=http://127.0.0.1:{etcd}"),
        "--bind-address=127.0.0.1".to_owned(),
        format!("--secure-port={port}"),
        format!("--cert-dir={}", path("certs")),
        format!("--token-auth-file={}", path("tokens.csv")),
        format!("--service-account-key-file={}", path("sa.key")),
        format!("--service-account-signing-key-file={}", path("sa.key")),
        "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
        "--service-cluster-ip-range=10.96.0.0/16".to_owned(),
        "--disable-admission-plugins=ServiceAccount".to_owned(),
        "--endpoint-reconciler-type=none".to_owned(),
        "--authorization-mode=RBAC".to_owned(),
        format!("--audit-policy-file={}", path("audit.yaml")),
        format!("--audit-log-path={}", path("audit.log")),
    ];
    let apiserver = &programs.kube_apiserver;
    processes.push(Process::start(apiserver, &apiserver_args, &go_gc(), &log("apiserver.log"))?);
    let mut running = SharedControlPlane { dir, port, _processes: processes };
    running.write_kubeconfig("admin")?;
    running.write_kubeconfig("operator")?;
    let client = running.admin().await?;
    let ready = async || {
        let request = axum::http::Request::get("/readyz").body(Vec::new())?;
        anyhow::Ok(client.request_text(request).await?)
    };
    Timeout::Medium.poll("the API server is ready").until_async(ready).await.with_context(
        || {
            let log = std::fs::read_to_string(running.log("apiserver")).unwrap_or_default();
            crdb_kind::command::tail(&log)
        },
    )?;
    // Before the controller manager: its garbage collector looks for new CRDs only every 30 s.
    install(&client).await?;
    let manager_args = [
        format!("--kubeconfig={}", running.kubeconfig("admin").display()),
        "--leader-elect=false".to_owned(),
        "--secure-port=0".to_owned(),
        // All tests share these controllers, and the default rate limit would make them queue.
        "--kube-api-qps=500".to_owned(),
        "--kube-api-burst=500".to_owned(),
        "--controllers=statefulset-controller,garbage-collector-controller,disruption-controller,\
         persistentvolumeclaim-protection-controller"
            .to_owned(),
    ];
    let manager = &programs.kube_controller_manager;
    let log = running.log("controller-manager");
    running._processes.push(Process::start(manager, &manager_args, &[], &log)?);
    Ok(running)
}

/// Applies `deploy/install.yaml`: the CRDs, RBAC and admission policies.
async fn install(client: &Client) -> Result<()> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/install.yaml");
    let text = std::fs::read_to_string(&path).context("read deploy/install.yaml")?;
    for document in serde_yaml::Deserializer::from_str(&text) {
        let value = serde_json::Value::deserialize(document)?;
        if value.is_null() {
            continue;
        }
        let object: DynamicObject = serde_json::from_value(value)?;
        apply(client, &object).await?;
    }
    let served = async || {
        let list = client.list_api_group_resources("crdb.dev/v1alpha1").await?;
        for kind in ["CrdbCluster", "CrdbUser", "CrdbBackup", "CrdbBackupSchedule", "CrdbRestore"] {
            let found = list.resources.iter().any(|resource| resource.kind == kind);
            ensure!(found, "the CEL rules of {kind} may be invalid or too expensive");
        }
        Ok(())
    };
    Timeout::Short.poll("the CRDs are served").until_async(served).await?;
    // The API server loads admission policies asynchronously.
    let definitions = Api::<CustomResourceDefinition>::all(client.clone());
    let enforced = async || {
        let dry_run = DeleteParams::default().dry_run();
        let deleted = definitions.delete("crdbclusters.crdb.dev", &dry_run).await;
        deleted.err().context("the CRD can be deleted")
    };
    Timeout::Short.poll("the admission policies are enforced").until_async(enforced).await?;
    Ok(())
}

/// Applies any object with server-side apply.
pub(crate) async fn apply(client: &Client, object: &DynamicObject) -> Result<()> {
    let types = object.types.clone().context("an object has a kind")?;
    let gvk = GroupVersionKind::try_from(&types)?;
    let (resource, capabilities) = kube::discovery::pinned_kind(client, &gvk).await?;
    let name = object.metadata.name.clone().context("an object has a name")?;
    let namespaced = capabilities.scope == kube::discovery::Scope::Namespaced;
    let api: Api<DynamicObject> = match (&object.metadata.namespace, namespaced) {
        (Some(namespace), true) => Api::namespaced_with(client.clone(), namespace, &resource),
        _ => Api::all_with(client.clone(), &resource),
    };
    let params = PatchParams::apply("e2e").force();
    api.patch(&name, &params, &Patch::Apply(object))
        .await
        .with_context(|| format!("apply {} {name}", types.kind))?;
    Ok(())
}
