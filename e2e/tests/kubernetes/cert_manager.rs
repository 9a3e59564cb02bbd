//! cert-manager's own controllers, as a process beside the Kubernetes cluster.

use std::process::{Child, Command, Stdio};

use anyhow::Result;
use crdb_kind::Progress;
use crdb_kind::cache::Cache;
use crdb_kind::golang::CERT_MANAGER;
use crdb_tls::Authority;
use crdb_workload::security::RootCa;
use serde_json::json;

use crate::fixture::{apply, environment, eventually, kubectl};

/// The running controllers. Dropping this ends them and deletes their CRDs.
pub(crate) struct CertManager {
    process: Child,
    crds: String,
}

impl CertManager {
    /// Builds the controllers with Go, installs their CRDs and starts them.
    pub(crate) fn start() -> Result<Self> {
        let (module, progress) = (CERT_MANAGER, Progress::new());
        let build = |out: &_| module.build(out, &progress);
        let built = Cache::open()?.get(module.name, &module.key(), &progress, build)?;
        let crds = module.directory_of("github.com/cert-manager/cert-manager")? + "/deploy/crds";
        kubectl("apply --server-side --filename")?.arg(&crds).run()?;
        let established = kubectl("wait --for=condition=Established --filename")?.arg(&crds);
        eventually("the kinds are served", || established.run())?;
        let mut command = Command::new(built.join(module.name));
        let process = command.arg(environment()?.kubeconfig).stdin(Stdio::null()).spawn()?;
        Ok(Self { process, crds })
    }
}

impl Drop for CertManager {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
        drop(kubectl("delete --wait=false --filename").and_then(|it| it.arg(&self.crds).run()));
    }
}

/// Declares an Issuer that signs with an intermediate CA.
pub(crate) fn declare_issuer(
    namespace: &str,
    name: &str,
    root: &RootCa,
    ca: &Authority,
) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name},
        "stringData": {"ca.crt": root.pem, "tls.crt": ca.certificate_pem(), "tls.key": ca.key_pem()},
    });
    let issuer = json!({
        "apiVersion": "cert-manager.io/v1",
        "kind": "Issuer",
        "metadata": {"name": name},
        "spec": {"ca": {"secretName": name}},
    });
    [secret, issuer].iter().try_for_each(|object| apply(namespace, object)?.run())
}
