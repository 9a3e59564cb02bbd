//! Builds the Secret from which applications connect, and decides which Secrets may be touched.

use std::collections::BTreeMap;

use crdb_api::v1alpha1::{CrdbUser, PeerSecurity};
use crdb_api::{keys, names};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::credential::Credential;
use super::observed::ClusterAccess;

const KIND: &str = "CrdbUser";

/// Everything but the unreserved characters of RFC 3986.
const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const FILE_PATH: &AsciiSet = &COMPONENT.remove(b'/');

/// Whether a Secret allows `user` to read its password from it.
pub fn allows(user: &CrdbUser, secret: &ObjectMeta) -> bool {
    let list = secret.annotations.as_ref().and_then(|all| all.get(keys::ANNOTATION_PASSWORD_FOR));
    list.is_some_and(|list| list.split(',').any(|name| name.trim() == user.resource_name()))
}

/// Whether a Secret was written for a CrdbUser of this name. One that was restored from a backup
/// has the label, and no owner or one with an old UID.
pub fn is_own(user: &CrdbUser, secret: &ObjectMeta) -> bool {
    let name = user.resource_name();
    let label = |key| secret.labels.as_ref().and_then(|all| all.get(key)).map(String::as_str);
    match secret.owner_references.iter().flatten().find(|it| it.controller == Some(true)) {
        Some(owner) => owner.kind == KIND && owner.name == name,
        None => {
            label(keys::LABEL_USER) == Some(name)
                && label(keys::LABEL_MANAGED_BY) == Some(keys::MANAGER)
        }
    }
}

/// Whether every node of the cluster serves TLS, so that clients can insist on it.
pub(super) fn serves_tls(cluster: &ClusterAccess) -> bool {
    let status = cluster.object.status.as_ref().and_then(|status| status.tls.as_ref());
    status.is_some_and(|tls| tls.peers == PeerSecurity::Tls)
}

/// Returns the user's Secret. It keeps the metadata that others have added to `stored`, and its
/// resourceVersion, so it equals `stored` unless it has to be written.
pub fn build(
    user: &CrdbUser,
    cluster: &ClusterAccess,
    credential: &Credential,
    stored: Option<&Secret>,
) -> Secret {
    let mut secret = stored.cloned().unwrap_or_default();
    let metadata = &mut secret.metadata;
    metadata.name = Some(user.secret_name());
    metadata.namespace.clone_from(&user.metadata.namespace);
    let labels = [
        (keys::LABEL_USER, user.resource_name()),
        (keys::LABEL_MANAGED_BY, keys::MANAGER),
        (keys::LABEL_PART_OF, keys::APP_NAME),
    ];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
    metadata.labels.get_or_insert_default().extend(labels);
    let mut annotations = metadata.annotations.take().unwrap_or_default();
    annotations.remove(keys::ANNOTATION_GENERATED);
    if matches!(credential, Credential::Password(password) if password.is_generated) {
        annotations.insert(keys::ANNOTATION_GENERATED.to_owned(), "true".to_owned());
    }
    metadata.annotations = Some(annotations).filter(|all| !all.is_empty());
    let owners = metadata.owner_references.get_or_insert_default();
    let position = owners.iter().position(|it| it.controller == Some(true));
    owners.retain(|it| it.controller != Some(true));
    owners.insert(position.unwrap_or(0), controller_reference(user));
    let entries = entries(user, cluster, credential).into_iter();
    secret.data = Some(entries.map(|(key, value)| (key.to_owned(), ByteString(value))).collect());
    secret
}

fn controller_reference(user: &CrdbUser) -> OwnerReference {
    OwnerReference {
        api_version: format!("{}/{}", crdb_api::GROUP, crdb_api::VERSION),
        kind: KIND.to_owned(),
        name: user.resource_name().to_owned(),
        uid: user.metadata.uid.clone().unwrap_or_default(),
        controller: Some(true),
        block_owner_deletion: None,
    }
}

fn entries(
    user: &CrdbUser,
    cluster: &ClusterAccess,
    credential: &Credential,
) -> BTreeMap<&'static str, Vec<u8>> {
    let (spec, namespace) = (&user.spec, user.metadata.namespace.as_deref().unwrap_or_default());
    let host = format!("{}.{namespace}.svc", names::sql_service(&spec.cluster));
    let port = cluster.object.spec.load_balancer.service.port;
    let encode = |text: &str| utf8_percent_encode(text, COMPONENT).to_string();
    let directory = utf8_percent_encode(spec.mount_path.trim_end_matches('/'), FILE_PATH);
    let address = format!("{host}:{port}/{}", encode(&spec.database));
    let name = encode(user.username());
    let mode = match serves_tls(cluster) {
        true => format!("sslmode=verify-full&sslrootcert={directory}/{}", keys::SECRET_CA),
        // An application that keeps this URL goes on working when the cluster gets TLS.
        false => "sslmode=prefer".to_owned(),
    };
    let mut entries = BTreeMap::new();
    let (uri, jdbc_login) = match credential {
        Credential::Password(password) => {
            entries.insert(keys::SECRET_PASSWORD, password.text.clone());
            let password = encode(&password.text);
            let uri = format!("postgresql://{name}:{password}@{address}?{mode}");
            (uri, format!("password={password}"))
        }
        Credential::Certificate(pair) => {
            entries.insert(keys::SECRET_CERTIFICATE, pair.certificate.pem.clone());
            entries.insert(keys::SECRET_KEY, pair.key.0.clone());
            let certificate = format!("sslcert={directory}/{}", keys::SECRET_CERTIFICATE);
            let files = |key| format!("{certificate}&sslkey={directory}/{key}");
            let uri = format!("postgresql://{name}@{address}?{mode}&{}", files(keys::SECRET_KEY));
            (uri, files(keys::SECRET_KEY_DER))
        }
    };
    entries.extend([
        (keys::SECRET_USERNAME, user.username().to_owned()),
        ("host", host),
        ("port", port.to_string()),
        ("database", spec.database.clone()),
        ("uri", uri),
        ("jdbc-uri", format!("jdbc:postgresql://{address}?{mode}&user={name}&{jdbc_login}")),
    ]);
    if let Some(trust) = &cluster.trust {
        entries.insert(keys::SECRET_CA, trust.bundle().iter().map(|ca| ca.pem.as_str()).collect());
    }
    let mut entries: BTreeMap<_, _> =
        entries.into_iter().map(|(k, v)| (k, v.into_bytes())).collect();
    // The JDBC driver reads keys in DER.
    if let Credential::Certificate(pair) = credential
        && let Ok(key) = pem::parse(&pair.key.0)
    {
        entries.insert(keys::SECRET_KEY_DER, key.into_contents());
    }
    entries
}
