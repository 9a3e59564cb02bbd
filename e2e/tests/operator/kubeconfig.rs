//! The plugin reaches the API server wherever kubectl does.

use anyhow::{Context as _, Result, ensure};
use crdb_workload::ports::reserve_port;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::control_plane;
use crate::fixture::{Fixture, spec};

/// A host name that never resolves, so that only a proxy can reach the API server under it.
const SERVER: &str = "https://api.invalid:6443";

/// Serves HTTP CONNECT requests for [`SERVER`] by connecting to `upstream`.
async fn proxy(listener: TcpListener, upstream: String) -> Result<()> {
    let mut tunnels = JoinSet::new();
    loop {
        let mut client = BufReader::new(listener.accept().await?.0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && client.read_line(&mut head).await? > 0 {}
        ensure!(head.starts_with("CONNECT api.invalid:6443 "), "{head}");
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        let mut server = TcpStream::connect(&upstream).await?;
        tunnels.spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
    }
}

/// Returns the admin's kubeconfig.
async fn admin_kubeconfig() -> Result<Value> {
    let path = control_plane::running().await?.kubeconfig("admin");
    Ok(serde_yaml::from_str(&std::fs::read_to_string(path)?)?)
}

async fn assert_reaches_the_server(fixture: &Fixture, kubeconfig: &Value) -> Result<()> {
    let file = NamedTempFile::new()?;
    std::fs::write(file.path(), kubeconfig.to_string())?;
    let flag = format!("--kubeconfig={}", file.path().display());
    let (code, text) = fixture.plugin(&["status", "-o", "name", &flag]).await?;
    assert_eq!((code, text.as_str()), (Some(0), "crdbcluster.crdb.dev/prod\n"));
    Ok(())
}

#[tokio::test]
async fn the_plugin_chooses_the_proxy_as_kubectl_does() -> Result<()> {
    let mut fixture = Fixture::new("proxied").await?;
    fixture.create("prod", spec(&[("a", 1)])).await?;
    let mut kubeconfig = admin_kubeconfig().await?;
    let nothing = format!("http://127.0.0.1:{}", reserve_port()?);
    fixture.plugin_env = vec![("HTTPS_PROXY", nothing.clone())];
    assert_reaches_the_server(&fixture, &kubeconfig).await?;

    let server =
        std::mem::replace(&mut kubeconfig["clusters"][0]["cluster"]["server"], json!(SERVER));
    let upstream = server.as_str().and_then(|it| it.strip_prefix("https://")).context("a URL")?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let mut tasks = JoinSet::new();
    tasks.spawn(proxy(listener, upstream.to_owned()));
    // NO_PROXY names the proxy's own address, which must not turn the proxy off.
    let no_proxy = ("NO_PROXY", "127.0.0.1,10.0.0.0/8,.svc".to_owned());
    fixture.plugin_env = vec![("HTTPS_PROXY", address.to_string()), no_proxy];
    assert_reaches_the_server(&fixture, &kubeconfig).await?;

    kubeconfig["clusters"][0]["cluster"]["proxy-url"] = json!(format!("http://{address}"));
    fixture.plugin_env = vec![("HTTPS_PROXY", nothing), ("NO_PROXY", "*".to_owned())];
    assert_reaches_the_server(&fixture, &kubeconfig).await
}

/// Tokens come from the `oidc` auth provider, or from a credential plugin such as kubelogin.
#[tokio::test]
async fn the_plugin_uses_oidc_tokens() -> Result<()> {
    let fixture = Fixture::new("oidc").await?;
    fixture.create("prod", spec(&[("a", 1)])).await?;
    let mut kubeconfig = admin_kubeconfig().await?;
    let config = json!({"id-token": control_plane::ID_TOKEN});
    kubeconfig["users"][0]["user"] = json!({"auth-provider": {"name": "oidc", "config": config}});
    assert_reaches_the_server(&fixture, &kubeconfig).await?;

    let version = "client.authentication.k8s.io/v1";
    let status = json!({"token": control_plane::ID_TOKEN});
    let credential = json!({"apiVersion": version, "kind": "ExecCredential", "status": status});
    let exec = json!({"apiVersion": version, "command": "echo", "args": [credential.to_string()]});
    kubeconfig["users"][0]["user"] = json!({"exec": exec});
    assert_reaches_the_server(&fixture, &kubeconfig).await
}
