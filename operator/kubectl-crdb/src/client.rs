//! Connects to the API server as kubectl does: same kubeconfig, same proxy.

use std::net::IpAddr;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};

use crate::failure::{Failure, causes};
use crate::flags::GlobalFlags;

/// Returns a Kubernetes client and the namespace to use.
pub(crate) async fn connect(global: &GlobalFlags) -> Result<(Client, String), Failure> {
    let config = config(global).await.map_err(|cause| {
        Failure::new(format!("cannot find a Kubernetes cluster: {cause}"))
            .hint("check KUBECONFIG or ~/.kube/config, and --context")
    })?;
    let namespace = global.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
    let client = Client::try_from(config)
        .map_err(|error| Failure::request("connect to the API server", &error))?;
    Ok((client, namespace))
}

/// Returns the namespace that a context declares, or else the one that the context in use does.
pub(crate) fn declared_namespace(global: &GlobalFlags, context: &str) -> Option<String> {
    namespace_in(&read_kubeconfig(global).ok()?, context, global.context.as_deref())
}

fn namespace_in(file: &Kubeconfig, context: &str, in_use: Option<&str>) -> Option<String> {
    let in_use = in_use.or(file.current_context.as_deref());
    [Some(context), in_use].into_iter().flatten().find_map(|name| {
        let context = file.contexts.iter().find(|it| it.name == name)?.context.as_ref()?;
        context.namespace.clone().filter(|it| !it.is_empty())
    })
}

fn read_kubeconfig(global: &GlobalFlags) -> Result<Kubeconfig, KubeconfigError> {
    global.kubeconfig.as_ref().map_or_else(Kubeconfig::read, Kubeconfig::read_from)
}

async fn config(global: &GlobalFlags) -> Result<Config, String> {
    let file = match read_kubeconfig(global) {
        Ok(file) => file,
        Err(error) if global.kubeconfig.is_some() || global.context.is_some() => {
            return Err(causes(&error));
        }
        Err(error) => return Config::incluster().map_err(|_| causes(&error)),
    };
    let declared = declared_proxy(&file, global.context.as_deref());
    let options = KubeConfigOptions { context: global.context.clone(), ..Default::default() };
    let config = Config::from_custom_kubeconfig(file, &options).await;
    let mut config = config.map_err(|error| causes(&error))?;
    // kube matches NO_PROXY against the proxy's address instead of the server's.
    let variable = |name: &str| {
        let values = [name.to_owned(), name.to_lowercase()].map(|name| std::env::var(name).ok());
        values.into_iter().flatten().find(|value| !value.is_empty())
    };
    let from_environment = || {
        let no_proxy = variable("NO_PROXY").unwrap_or_default();
        variable("HTTPS_PROXY").filter(|_| is_proxied(&config.cluster_url, &no_proxy))
    };
    config.proxy_url = declared.or_else(from_environment).map(|it| proxy_uri(&it)).transpose()?;
    Ok(config)
}

/// Returns the `proxy-url` of the context's cluster.
fn declared_proxy(file: &Kubeconfig, context: Option<&str>) -> Option<String> {
    let name = context.or(file.current_context.as_deref())?;
    let context = file.contexts.iter().find(|it| it.name == name)?.context.as_ref()?;
    let cluster = file.clusters.iter().find(|it| it.name == context.cluster)?.cluster.as_ref()?;
    cluster.proxy_url.clone().filter(|url| !url.is_empty())
}

/// Whether `HTTPS_PROXY` applies to `server`. As in Go programs, it never applies to loopback.
fn is_proxied(server: &Uri, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    // The matcher knows neither ports nor a leading `*` in an entry.
    let port = format!(":{}", server.port_u16().unwrap_or(443));
    let entries = no_proxy.split(',').map(str::trim);
    let entries = entries.map(|entry| entry.strip_suffix(&port).unwrap_or(entry));
    let entries: Vec<&str> =
        entries.map(|entry| entry.strip_prefix("*.").unwrap_or(entry)).collect();
    let matcher = Matcher::builder().https("http://proxy").no(entries.join(",")).build_lossy();
    !is_loopback && !entries.contains(&"*") && matcher.intercept(server).is_some()
}

fn proxy_uri(text: &str) -> Result<Uri, String> {
    let url = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    // The text is not quoted, because it may hold a password.
    url.parse().map_err(|error| format!("the proxy's address is not a URL: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_keeps_its_own_namespace() {
        let text = "{current-context: here, contexts: [\
            {name: here, context: {cluster: c, namespace: staging}}, \
            {name: us, context: {cluster: c, namespace: prod}}, \
            {name: eu, context: {cluster: c}}]}";
        let file = Kubeconfig::from_yaml(text).unwrap();
        let cases = [("us", None), ("eu", None), ("eu", Some("us"))];
        let found = cases.map(|(context, in_use)| namespace_in(&file, context, in_use).unwrap());
        assert_eq!(found, ["prod", "staging", "prod"]);
    }

    #[test]
    fn no_proxy_is_matched_against_the_server() {
        let proxied = |server: &str, no_proxy| is_proxied(&server.parse().unwrap(), no_proxy);
        let server = "https://api.example.com:6443";
        for no_proxy in ["", "proxy", "ample.com", "api.example.com:443"] {
            assert!(proxied(server, no_proxy), "{no_proxy}");
        }
        for no_proxy in ["*", "a, example.com", ".example.com", "*.example.com", "example.com:6443"]
        {
            assert!(!proxied(server, no_proxy), "{no_proxy}");
        }
        assert!(proxied("https://10.1.2.3", "") && !proxied("https://10.1.2.3", "10.0.0.0/8"));
        assert!(!proxied("https://127.0.0.1:6443", "") && !proxied("https://[::1]:6443", ""));
        assert_eq!(proxy_uri("proxy:3128").unwrap(), "http://proxy:3128/");
    }
}
