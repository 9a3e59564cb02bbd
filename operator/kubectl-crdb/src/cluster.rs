//! Finds the cluster that a command refers to.

use crdb_api::{CrdbCluster, CrdbClusterStatus};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use crate::client::connect;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::warn;
use crate::staleness;

/// A `CrdbCluster` with the clients to reach it.
#[derive(Clone)]
pub(crate) struct ClusterHandle {
    pub(crate) client: Client,
    /// The API for the `CrdbCluster`s in the namespace.
    pub(crate) api: Api<CrdbCluster>,
    pub(crate) namespace: String,
    /// The object as last read.
    pub(crate) cluster: CrdbCluster,
    /// The warning that the status was stale when the object was first read, if it was.
    pub(crate) stale: Option<String>,
}

/// Finds the named cluster, or the only one, and warns if its status is stale.
pub(crate) async fn find(
    global: &GlobalFlags,
    name: Option<&str>,
) -> Result<ClusterHandle, Failure> {
    let (client, namespace) = connect(global).await?;
    let api: Api<CrdbCluster> = Api::namespaced(client.clone(), &namespace);
    let name = name.or(global.cluster.as_deref()).map(without_kind);
    let mut cluster = find_in(&api, name, &namespace).await?;
    cluster.status.take_if(|status| !is_reported(status));
    let stale = staleness::warning(&client, &cluster).await;
    stale.iter().for_each(|text| warn(text));
    Ok(ClusterHandle { client, api, namespace, cluster, stale })
}

/// Whether a status is the operator's, and not the default that the API server gives a new object.
pub(crate) fn is_reported(status: &CrdbClusterStatus) -> bool {
    status.observed_generation != Some(-1) || !status.conditions.is_empty()
}

/// Strips the kind from `crdbcluster/NAME` or from an [`object_name`].
fn without_kind(text: &str) -> &str {
    let named = text.split_once('/').filter(|(kind, _)| kind.starts_with("crdbcluster"));
    named.map_or(text, |(_, name)| name)
}

async fn find_in(
    api: &Api<CrdbCluster>,
    named: Option<&str>,
    namespace: &str,
) -> Result<CrdbCluster, Failure> {
    let list = match named {
        Some(name) => match api.get(name).await {
            Ok(cluster) => Ok(vec![cluster]),
            Err(kube::Error::Api(status)) if status.reason == "NotFound" => Ok(Vec::new()),
            Err(error) => Err(error),
        },
        None => api.list(&ListParams::default()).await.map(|list| list.items),
    };
    match list {
        Ok(list) => choose(list, named, namespace),
        // Without the CRD, the response has no typed reason, only the code 404.
        Err(kube::Error::Api(status)) if status.code == 404 => {
            Err(Failure::new("the CrdbCluster CRD is not installed in this Kubernetes cluster")
                .hint("install the chart crdb-operator-crds first"))
        }
        Err(error) => Err(Failure::request("read the clusters", &error)),
    }
}

fn choose(
    mut list: Vec<CrdbCluster>,
    named: Option<&str>,
    namespace: &str,
) -> Result<CrdbCluster, Failure> {
    // The scratch cluster of a drill must not make the default ambiguous while that runs.
    let is_scratch = |it: &CrdbCluster| it.labels().contains_key(crdb_api::keys::LABEL_DRILL);
    if !list.iter().all(is_scratch) {
        list.retain(|it| !is_scratch(it));
    }
    match (list.len(), named) {
        (0, Some(name)) => {
            Err(Failure::new(format!("no CrdbCluster {name:?} in namespace {namespace:?}"))
                .hint("'kubectl get crdbclusters --all-namespaces' lists them"))
        }
        (0, None) => Err(Failure::new(format!("no CrdbCluster in namespace {namespace:?}")).hint(
            "select another namespace with -n; 'kubectl get crdbclusters --all-namespaces' lists them",
        )),
        (1, _) => Ok(list.remove(0)),
        _ => {
            let names: Vec<String> = list.iter().map(kube::ResourceExt::name_any).collect();
            Err(Failure::usage(format!(
                "namespace {namespace:?} has several clusters: {}",
                names.join(", ")
            ))
            .hint("select one with -c"))
        }
    }
}

/// Returns `crdbcluster.crdb.dev/NAME`, as kubectl names objects.
pub(crate) fn object_name(cluster: &CrdbCluster) -> String {
    format!("crdbcluster.{}/{}", crdb_api::GROUP, cluster.name_any())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Parses a cluster from YAML.
    pub(crate) fn from_yaml(text: &str) -> CrdbCluster {
        serde_yaml::from_str(text).unwrap()
    }

    pub(crate) fn named(name: &str) -> CrdbCluster {
        from_yaml(&format!(
            "apiVersion: crdb.dev/v1alpha1\nkind: CrdbCluster\n\
             metadata: {{name: {name}, namespace: db}}\n\
             spec: {{version: v0.1.0, tls: {{mode: Disabled}}, pools: [{{name: a, nodes: 3}}]}}\n"
        ))
    }

    /// Returns a client whose requests `respond` answers with a status code and a body.
    pub(crate) fn mock_client(
        respond: impl Fn(&http::Uri) -> (u16, Vec<u8>) + Send + 'static,
    ) -> Client {
        let service = tower::service_fn(move |request: http::Request<kube::client::Body>| {
            let (code, body) = respond(request.uri());
            let response = http::Response::builder().status(code);
            std::future::ready(response.body(kube::client::Body::from(body)))
        });
        Client::new(service, "db")
    }

    /// Returns a mock API that gives the same response to every request.
    fn mock_api(code: u16, body: &'static str) -> Api<CrdbCluster> {
        Api::namespaced(mock_client(move |_| (code, body.into())), "db")
    }

    #[test]
    fn a_scratch_cluster_is_the_default_only_if_it_is_alone() {
        let mut scratch = named("drill");
        scratch.labels_mut().insert(crdb_api::keys::LABEL_DRILL.to_owned(), "hourly".to_owned());
        let default = |list| choose(list, None, "db").unwrap().name_any();
        assert_eq!(default(vec![scratch.clone(), named("prod")]), "prod");
        assert_eq!(default(vec![scratch]), "drill");
    }

    #[tokio::test]
    async fn a_missing_crd_is_distinguished_from_a_missing_cluster() {
        let unknown = mock_api(404, "404 page not found\n");
        for named in [Some("prod"), None] {
            let failure = find_in(&unknown, named, "db").await.unwrap_err();
            assert!(failure.to_string().contains("CRD is not installed"), "{failure}");
        }
        let absent = mock_api(
            404,
            r#"{"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
                "message": "crdbclusters.crdb.dev \"prod\" not found", "reason": "NotFound",
                "details": {"name": "prod", "group": "crdb.dev", "kind": "crdbclusters"},
                "code": 404}"#,
        );
        let failure = find_in(&absent, Some("prod"), "db").await.unwrap_err();
        assert!(failure.to_string().contains("no CrdbCluster \"prod\""), "{failure}");
    }

    #[test]
    fn the_only_cluster_need_not_be_named() {
        assert_eq!(choose(vec![named("prod")], None, "db").unwrap().name_any(), "prod");
        let failure = choose(vec![named("prod"), named("test")], None, "db").unwrap_err();
        assert!(failure.to_string().contains("prod, test"), "{failure}");
        let failure = choose(vec![], Some("x"), "db").unwrap_err();
        assert!(failure.to_string().contains("no CrdbCluster \"x\" in namespace \"db\""));
        assert!(choose(vec![], None, "db").is_err());
    }

    #[test]
    fn an_object_is_named_as_kubectl_names_it() {
        assert_eq!(object_name(&named("prod")), "crdbcluster.crdb.dev/prod");
        for text in ["crdbcluster.crdb.dev/prod", "crdbcluster/prod", "prod"] {
            assert_eq!(without_kind(text), "prod");
        }
    }
}
