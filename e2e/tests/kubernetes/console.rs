//! `kubectl crdb console`, as a browser uses it.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::fixture::{environment, runtime};

/// Sends a request whose body is `null`, and returns the head and the body of the response.
async fn send(host: &str, request: &str, headers: &str) -> Result<(String, String)> {
    let mut stream = TcpStream::connect(host).await?;
    let common = "Connection: close\r\nContent-Type: application/json\r\nContent-Length: 4";
    let text = format!("{request} HTTP/1.1\r\nHost: {host}\r\n{headers}{common}\r\n\r\nnull");
    stream.write_all(text.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
    Ok((head.to_owned(), body.to_owned()))
}

/// Opens the console of the only cluster in a namespace, and returns its overview.
pub(crate) fn overview(namespace: &str) -> Result<Value> {
    let environment = environment()?;
    let mut plugin = Command::new(environment.bin_dir.join("kubectl-crdb"));
    plugin.args(["console", "--no-browser", "--namespace", namespace, "--kubeconfig"]);
    plugin.arg(&environment.kubeconfig).stdout(Stdio::piped()).kill_on_drop(true);
    let browse = async {
        let mut plugin = plugin.spawn()?;
        let mut lines = BufReader::new(plugin.stdout.take().context("no output")?).lines();
        let url = lines.next_line().await?.context("the plugin printed no address")?;
        let (host, path) = url.trim_start_matches("http://").split_once('/').context("no path")?;
        let (head, _) = send(host, "GET /", "").await?;
        ensure!(head.starts_with("HTTP/1.1 403"), "without the token: {head}");
        let (head, page) = send(host, &format!("GET /{path}"), "").await?;
        ensure!(page.contains("<title>crdb console"), "{page}");
        // Either would give the token to other servers.
        ensure!(!head.contains("set-cookie") && head.contains("no-referrer"), "{head}");
        // An insecure node needs no login, and gives no token.
        let (_, login) = send(host, &format!("POST /{path}console/api/session"), "").await?;
        let mut headers = String::new();
        if let Some(token) =
            serde_json::from_str::<Value>(&login)?.get("token").and_then(Value::as_str)
        {
            headers += &format!("Authorization: Bearer {token}\r\n");
        }
        let request = format!("GET /{path}console/api/overview");
        let (head, overview) = send(host, &request, &headers).await?;
        ensure!(head.starts_with("HTTP/1.1 200"), "{head}\n{overview}\nafter {login}");
        Ok(serde_json::from_str(&overview)?)
    };
    runtime()?.block_on(async { tokio::time::timeout(Timeout::Medium.duration(), browse).await })?
}
