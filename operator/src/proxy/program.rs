//! Starts Envoy or HAProxy, and loads new endpoints into it without closing sessions.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use crdb_balancer::{Endpoint, Proxy, envoy, haproxy};
use crdb_operator_core::Limits;
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

const ENVOY_BOOTSTRAP: &str = "envoy.yaml";
const ENVOY_ENDPOINTS: &str = "endpoints.yaml";
const HAPROXY_CONFIG: &str = "haproxy.cfg";
const HAPROXY_MASTER: &str = "master.sock";
/// The temporary file that is renamed into place.
const STAGED: &str = "staged";

/// A supported proxy.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum ProxyKind {
    Envoy,
    Haproxy,
}

impl ProxyKind {
    /// Writes the configuration into `dir` and starts the proxy. Dropping the handle kills it.
    pub(super) async fn start(
        self,
        dir: &Path,
        proxy: &Proxy,
        endpoints: &[Endpoint],
    ) -> Result<Child> {
        self.install(dir, proxy, endpoints).await?;
        let mut command = self.command();
        match self {
            ProxyKind::Envoy => {
                let path = dir.join(ENVOY_BOOTSTRAP);
                write(&path, &envoy::bootstrap(proxy, &dir.join(ENVOY_ENDPOINTS)))?;
                command.args([
                    "--disable-hot-restart",
                    "--concurrency",
                    "2",
                    "--log-level",
                    "warn",
                ]);
                command.arg("--config-path").arg(path);
            }
            ProxyKind::Haproxy => {
                // With a master process, old workers keep their sessions after a reload.
                command.args(["-W", "-db", "-S"]).arg(dir.join(HAPROXY_MASTER));
                command.arg("-f").arg(dir.join(HAPROXY_CONFIG));
            }
        }
        command.spawn().with_context(|| format!("cannot start {self:?}"))
    }

    /// Loads new endpoints into the running proxy.
    pub(super) async fn update(
        self,
        dir: &Path,
        proxy: &Proxy,
        endpoints: &[Endpoint],
        limits: &Limits,
    ) -> Result<()> {
        self.install(dir, proxy, endpoints).await?;
        match self {
            // Envoy watches for the rename.
            ProxyKind::Envoy => Ok(()),
            ProxyKind::Haproxy => {
                let reloaded =
                    tokio::time::timeout(limits.proxy_reload_timeout, reload_haproxy(dir)).await;
                reloaded.context("HAProxy does not answer")?.context("cannot reload HAProxy")
            }
        }
    }

    /// Replaces the file that holds the endpoints, atomically.
    async fn install(self, dir: &Path, proxy: &Proxy, endpoints: &[Endpoint]) -> Result<()> {
        let staged = dir.join(STAGED);
        let name = match self {
            ProxyKind::Envoy => {
                write(&staged, &envoy::endpoints(proxy, endpoints))?;
                ENVOY_ENDPOINTS
            }
            ProxyKind::Haproxy => {
                write(&staged, &haproxy::managed(proxy, endpoints))?;
                let checked = self.command().args(["-c", "-f"]).arg(&staged).output().await;
                let checked = checked.context("cannot run haproxy")?;
                let stderr = String::from_utf8_lossy(&checked.stderr);
                ensure!(checked.status.success(), "HAProxy rejects the configuration: {stderr}");
                HAPROXY_CONFIG
            }
        };
        fs::rename(staged, dir.join(name)).with_context(|| format!("cannot replace {name}"))
    }

    fn command(self) -> Command {
        let mut command = Command::new(match self {
            ProxyKind::Envoy => "envoy",
            ProxyKind::Haproxy => "haproxy",
        });
        command.kill_on_drop(true);
        command
    }
}

/// Reloads HAProxy through the master socket. A signal would be lost while the master is starting
/// or reloading.
async fn reload_haproxy(dir: &Path) -> std::io::Result<()> {
    let mut master = UnixStream::connect(dir.join(HAPROXY_MASTER)).await?;
    master.write_all(b"reload\n").await?;
    master.shutdown().await?;
    tokio::io::copy(&mut master, &mut tokio::io::sink()).await.map(drop)
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
