//! Combines a storage and its Secrets into the URIs of the admin API.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crdb_api::keys::{ANNOTATION_BACKUP_FOR, SECRET_PASSPHRASE};
use crdb_api::v1alpha1::{BackupStorage, RestoreSource};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::problem::{Problem, Reason};

/// The parameters that only a Secret may hold, with the scheme that takes them.
const CREDENTIALS: [(&str, &str); 8] = [
    ("s3", "AWS_ACCESS_KEY_ID"),
    ("s3", "AWS_SECRET_ACCESS_KEY"),
    ("s3", "AWS_SESSION_TOKEN"),
    ("gs", "CREDENTIALS"),
    ("gs", "BEARER_TOKEN"),
    ("azure", "AZURE_ACCOUNT_KEY"),
    ("azure", "AZURE_CLIENT_ID"),
    ("azure", "AZURE_CLIENT_SECRET"),
];

/// The other parameters that a Secret may hold. They override those of the URL, so that the owner
/// of a Secret can choose the server that sees its credentials.
const OVERRIDES: [(&str, &str); 6] = [
    ("s3", "AWS_ENDPOINT"),
    ("s3", "AWS_REGION"),
    ("gs", "GOOGLE_ENDPOINT"),
    ("azure", "AZURE_ACCOUNT_NAME"),
    ("azure", "AZURE_ENDPOINT"),
    ("azure", "AZURE_TENANT_ID"),
];

/// The parameter that assigns a URI to a region.
const LOCALITY: &str = "COCKROACH_LOCALITY";

/// Whether a Secret may be used for the backups and restores of a cluster.
pub fn allows(cluster: &str, secret: &ObjectMeta) -> bool {
    let list = secret.annotations.as_ref().and_then(|all| all.get(ANNOTATION_BACKUP_FOR));
    list.is_some_and(|list| list.split(',').any(|name| name.trim() == cluster))
}

/// Returns the names of the Secrets that a storage needs.
pub fn secret_names(storage: &BackupStorage) -> BTreeSet<&str> {
    let of_regions = storage.regions.iter().filter_map(|region| region.secret_name.as_deref());
    of_regions.chain(storage.secret_name.as_deref()).collect()
}

/// Returns the time to restore to in Unix nanoseconds, or 0 for the end of the chain.
pub fn as_of_nanos(source: &RestoreSource) -> Result<u64, Problem> {
    let Some(text) = &source.as_of else { return Ok(0) };
    let time = text.parse::<Timestamp>().ok();
    let nanos = time.and_then(|time| u64::try_from(time.as_nanosecond()).ok());
    nanos.filter(|nanos| *nanos > 0).ok_or_else(|| {
        Reason::SpecInvalid.with(format!("asOf: {text:?} is no time such as 2026-03-01T12:00:00Z"))
    })
}

/// The URIs and the passphrase of a collection of backups.
#[derive(Default)]
pub struct Collection {
    /// The default destination, and those of the regions. They hold credentials.
    pub uris: Vec<String>,
    /// The passphrase, or nothing if the backups are not encrypted.
    pub passphrase: String,
    /// The secret values, each as it is and as a URI spells it.
    secrets: Vec<String>,
}

impl fmt::Debug for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collection").finish_non_exhaustive()
    }
}

impl Collection {
    /// Builds the collection of a cluster. `secrets` has those of [`secret_names`], by name.
    pub fn new(
        storage: &BackupStorage,
        namespace: &str,
        cluster: &str,
        secrets: &BTreeMap<String, Secret>,
    ) -> Result<Collection, Problem> {
        let mut collection = Collection::default();
        let default = (!storage.regions.is_empty()).then(|| "default".to_owned());
        let regions = storage.regions.iter().map(|region| {
            let secret = region.secret_name.as_ref().or(storage.secret_name.as_ref());
            (&region.url, secret, Some(format!("region={}", region.name)))
        });
        let first = (&storage.url, storage.secret_name.as_ref(), default);
        for (url, secret, locality) in std::iter::once(first).chain(regions) {
            let mut parameters = parameters(url)?;
            if let Some(name) = secret {
                collection.add_entries(url, name, secrets, &mut parameters)?;
            }
            parameters.extend(locality.map(|value| (LOCALITY.to_owned(), encode(&value))));
            let query = parameters.iter().map(|(name, value)| format!("{name}={value}"));
            let query = query.collect::<Vec<_>>().join("&");
            let path = storage.path_in(url, namespace, cluster);
            collection.uris.push(if query.is_empty() { path } else { format!("{path}?{query}") });
        }
        if storage.encrypted {
            let name = storage.secret_name.as_deref().unwrap_or_default();
            let passphrase = entry(secrets, name, SECRET_PASSPHRASE)?.filter(|it| !it.is_empty());
            let missing = format!("Secret {name} has no entry {SECRET_PASSPHRASE}");
            let passphrase = passphrase.ok_or_else(|| Reason::SecretInvalid.with(missing))?;
            collection.passphrase = passphrase.to_owned();
            collection.secrets.push(passphrase.to_owned());
        }
        Ok(collection)
    }

    fn add_entries(
        &mut self,
        url: &str,
        name: &str,
        secrets: &BTreeMap<String, Secret>,
        parameters: &mut BTreeMap<String, String>,
    ) -> Result<(), Problem> {
        let own = url.split(':').next();
        for known @ (scheme, key) in CREDENTIALS.iter().chain(&OVERRIDES) {
            if own != Some(scheme) {
                continue;
            }
            // A value that was read from a file usually ends in a line break.
            let Some(value) = entry(secrets, name, key)?.map(str::trim) else { continue };
            parameters.insert((*key).to_owned(), encode(value));
            if CREDENTIALS.contains(known) && !value.is_empty() {
                self.secrets.extend([value.to_owned(), encode(value)]);
            }
        }
        Ok(())
    }

    /// Removes the secret values from an error, in case that a storage server has quoted one.
    pub fn redact(&self, problem: Problem) -> Problem {
        // In one pass, because a secret may be part of another, or of the marker.
        let (mut rest, mut text) = (problem.message.as_str(), String::new());
        while let Some(first) = rest.chars().next() {
            let found = self.secrets.iter().filter(|it| !it.is_empty() && rest.starts_with(*it));
            let length = found.map(String::len).max();
            match length {
                Some(_) => text.push_str("<redacted>"),
                None => text.push(first),
            }
            rest = rest.get(length.unwrap_or(first.len_utf8())..).unwrap_or_default();
        }
        problem.reason.with(text)
    }
}

fn encode(value: &str) -> String {
    utf8_percent_encode(value, NON_ALPHANUMERIC).to_string()
}

/// Returns the parameters of a URL, with their values still encoded.
fn parameters(url: &str) -> Result<BTreeMap<String, String>, Problem> {
    let query = url.split_once('?').map_or("", |(_, query)| query);
    let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let decoded = percent_decode_str(name).decode_utf8_lossy().to_uppercase();
        let invalid = |why| Err(Reason::SpecInvalid.with(format!("storage: {decoded} {why}")));
        if CREDENTIALS.iter().any(|(_, key)| *key == decoded) {
            return invalid("belongs in the Secret of secretName");
        }
        if decoded == LOCALITY {
            return invalid("is set by the operator, from regions");
        }
        Ok((name.to_owned(), value.to_owned()))
    });
    pairs.collect()
}

fn entry<'a>(
    secrets: &'a BTreeMap<String, Secret>,
    name: &str,
    key: &str,
) -> Result<Option<&'a str>, Problem> {
    let bytes = secrets.get(name).and_then(|secret| secret.data.as_ref()?.get(key));
    let text = bytes.map(|bytes| std::str::from_utf8(&bytes.0)).transpose();
    text.map_err(|_| Reason::SecretInvalid.with(format!("{key} of Secret {name} is not UTF-8")))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use k8s_openapi::ByteString;
    use serde_json::{Value, json};

    use super::*;

    fn build(storage: Value) -> Result<Collection, Problem> {
        let secret = |entries: &[(&str, &str)]| {
            let data = entries.iter().map(|&(key, it)| (key.to_owned(), ByteString(it.into())));
            Secret { data: Some(data.collect()), ..Secret::default() }
        };
        let main = [
            ("AWS_ACCESS_KEY_ID", "id\n"),
            ("AWS_SECRET_ACCESS_KEY", "a+b/c&d"),
            ("AWS_ENDPOINT", "https://pinned"),
            ("passphrase", "open sesame"),
            ("unrelated", "x"),
        ];
        let secrets = [("main", secret(&main)), ("eu", secret(&[("CREDENTIALS", "e30=")]))];
        let secrets = secrets.map(|(name, secret)| (name.to_owned(), secret)).into();
        Collection::new(&serde_json::from_value(storage).unwrap(), "db", "prod", &secrets)
    }

    #[test]
    fn each_region_gets_its_own_credentials_and_nothing_shows_them() {
        let collection = build(json!({
            "url": "s3://all/?AWS_REGION=us&AWS_ENDPOINT=http://other",
            "secretName": "main", "encrypted": true,
            "regions": [{"name": "eu", "url": "gs://eu/x", "secretName": "eu"}],
        }));
        let collection = collection.unwrap();
        expect![[r#"
            s3://all/db/prod?AWS_ACCESS_KEY_ID=id&AWS_ENDPOINT=https%3A%2F%2Fpinned&AWS_REGION=us&AWS_SECRET_ACCESS_KEY=a%2Bb%2Fc%26d&COCKROACH_LOCALITY=default
            gs://eu/x/db/prod?COCKROACH_LOCALITY=region%3Deu&CREDENTIALS=e30%3D"#]]
        .assert_eq(&collection.uris.join("\n"));
        assert_eq!(collection.passphrase, "open sesame");
        assert_eq!(format!("{collection:?}"), "Collection { .. }");
        let error = collection.redact(Reason::Rejected.with("a+b/c&d, e30%3D, open sesame"));
        assert_eq!(error.message, "<redacted>, <redacted>, <redacted>");
        let nested =
            Collection { secrets: ["red", "red fox"].map(Into::into).into(), ..collection };
        assert_eq!(nested.redact(Reason::Rejected.with("é red fox")).message, "é <redacted>");
    }

    #[test]
    fn a_missing_passphrase_and_credentials_in_the_url_are_refused() {
        let reason = |storage| build(storage).unwrap_err().reason;
        let encrypted = json!({"url": "gs://a", "secretName": "eu", "encrypted": true});
        assert_eq!(reason(encrypted), Reason::SecretInvalid);
        assert_eq!(reason(json!({"url": "gs://a?CREDENTIAL%53=x"})), Reason::SpecInvalid);
        let implicit = build(json!({"url": "s3://a?AUTH=implicit"})).unwrap();
        assert_eq!(implicit.uris, ["s3://a/db/prod?AUTH=implicit"]);
    }

    #[test]
    fn a_secret_must_name_the_cluster() {
        let listed = |list: &str| {
            let annotations = Some([(ANNOTATION_BACKUP_FOR.to_owned(), list.to_owned())].into());
            allows("prod", &ObjectMeta { annotations, ..ObjectMeta::default() })
        };
        assert!(listed("test, prod") && !listed("production") && !listed("*"));
        assert!(!allows("prod", &ObjectMeta::default()));
    }
}
