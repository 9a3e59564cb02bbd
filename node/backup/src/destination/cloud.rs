//! The clients of S3, Google Cloud Storage and Azure Blob Storage.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};

use super::failure;
use crate::error::{Error, ErrorKind, Result};
use crate::limits::Limits;
use crate::uri::{DestinationUri, SKIP_CHECKSUM, parse_endpoint};

/// The node's environment variables.
pub(super) type Environment = BTreeMap<String, String>;

/// A function that makes a client. The environment is empty unless the URI has `AUTH=implicit`.
pub(super) type Build = fn(&DestinationUri, &Environment, &Limits) -> Result<Arc<dyn ObjectStore>>;

pub(super) fn s3(
    uri: &DestinationUri,
    environment: &Environment,
    limits: &Limits,
) -> Result<Arc<dyn ObjectStore>> {
    use AmazonS3ConfigKey as Key;
    let mut builder =
        AmazonS3Builder::new().with_client_options(options(uri, limits)).with_retry(retry(limits));
    let parameters = [
        ("AWS_ACCESS_KEY_ID", Key::AccessKeyId),
        ("AWS_SECRET_ACCESS_KEY", Key::SecretAccessKey),
        ("AWS_SESSION_TOKEN", Key::Token),
        ("AWS_REGION", Key::Region),
        ("AWS_ENDPOINT", Key::S3Endpoint),
    ];
    let mut configuration = configuration(uri, &parameters, environment, "AWS_")?;
    if uri.parameter(SKIP_CHECKSUM) == Some("true") {
        configuration.retain(|(key, _)| *key != Key::Checksum);
    } else {
        // A bucket with Object Lock retention refuses uploads without a checksum.
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (key, value) in configuration {
        builder = builder.with_config(key, value);
    }
    // Some compatible servers lack DeleteObjects, or refuse the checksum that it always carries.
    builder = builder.with_disable_bulk_delete(true);
    // The variable of Amazon's SDKs, which object_store does not know.
    let disabled = environment.get("AWS_EC2_METADATA_DISABLED");
    let has = |key| builder.get_config_value(&key).is_some();
    let has_source = has(Key::AccessKeyId)
        || has(Key::WebIdentityTokenFile) && has(Key::RoleArn)
        || has(Key::ContainerCredentialsRelativeUri)
        || has(Key::ContainerCredentialsFullUri) && has(Key::ContainerAuthorizationTokenFile);
    if !has_source && disabled.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        let message = "AUTH=implicit finds no credentials in the node's environment, and \
                       AWS_EC2_METADATA_DISABLED is set";
        return Err(Error::new(ErrorKind::Refused, message));
    }
    finish(uri, builder.with_bucket_name(&uri.bucket).build())
}

pub(super) fn gcs(
    uri: &DestinationUri,
    environment: &Environment,
    limits: &Limits,
) -> Result<Arc<dyn ObjectStore>> {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_client_options(options(uri, limits))
        .with_retry(retry(limits))
        // Otherwise a service account key could name an endpoint, past the check of privileges.
        .with_base_url("https://storage.googleapis.com");
    let parameters = [("GOOGLE_ENDPOINT", GoogleConfigKey::BaseUrl)];
    for (key, value) in configuration(uri, &parameters, environment, "GOOGLE_")? {
        builder = builder.with_config(key, value);
    }
    if let Some(token) = uri.parameter("BEARER_TOKEN") {
        builder = builder.with_bearer_token(token);
    } else if let Some(encoded) = uri.parameter("CREDENTIALS") {
        let decoded = base64::engine::general_purpose::STANDARD.decode(encoded).ok();
        let key = decoded
            .and_then(|key| String::from_utf8(key).ok())
            .ok_or_else(|| Error::invalid("CREDENTIALS must be a service account key in base64"))?;
        builder = builder.with_service_account_key(key);
    }
    // Batches belong to the JSON API, and an endpoint may serve only the XML API.
    builder = builder.with_disable_bulk_delete(true);
    finish(uri, builder.with_bucket_name(&uri.bucket).build())
}

pub(super) fn azure(
    uri: &DestinationUri,
    environment: &Environment,
    limits: &Limits,
) -> Result<Arc<dyn ObjectStore>> {
    use AzureConfigKey as Key;
    let mut builder = MicrosoftAzureBuilder::new()
        .with_client_options(options(uri, limits))
        .with_retry(retry(limits));
    let parameters = [
        ("AZURE_ACCOUNT_NAME", Key::AccountName),
        ("AZURE_ACCOUNT_KEY", Key::AccessKey),
        ("AZURE_CLIENT_ID", Key::ClientId),
        ("AZURE_CLIENT_SECRET", Key::ClientSecret),
        ("AZURE_TENANT_ID", Key::AuthorityId),
        ("AZURE_ENDPOINT", Key::Endpoint),
    ];
    for (key, value) in configuration(uri, &parameters, environment, "AZURE_")? {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = environment.get("IDENTITY_ENDPOINT") {
        builder = builder.with_msi_endpoint(endpoint);
    }
    finish(uri, builder.with_container_name(&uri.bucket).build())
}

/// The options of a builder: the variables with `prefix` that it knows, then the URI's parameters.
fn configuration<Key: FromStr + Copy>(
    uri: &DestinationUri,
    parameters: &[(&str, Key)],
    environment: &Environment,
    prefix: &str,
) -> Result<Vec<(Key, String)>> {
    let mut options = Vec::new();
    for (name, value) in environment.iter().filter(|(name, _)| name.starts_with(prefix)) {
        // A value from a Kubernetes Secret often ends in a line break.
        let (Ok(key), value) = (name.to_ascii_lowercase().parse(), value.trim()) else { continue };
        if value.is_empty() {
            continue;
        }
        // object_store panics on a value that does not fit into a header or URL.
        let is_document = name.ends_with("_ACCOUNT_KEY") || name.ends_with("_CERTIFICATE");
        let checked = if name.contains("_ENDPOINT") || name.ends_with("_BASE_URL") {
            parse_endpoint(value)
        } else {
            let fits =
                |byte: u8| byte.is_ascii_graphic() || byte == b' ' && !name.ends_with("REGION");
            (is_document || value.bytes().all(fits)).then(|| value.to_owned())
        };
        let invalid = || Error::invalid(format!("the node's variable {name} has an invalid value"));
        options.push((key, checked.ok_or_else(invalid)?));
    }
    let given = |(name, key): &(&str, Key)| Some((*key, uri.parameter(name)?.to_owned()));
    options.extend(parameters.iter().filter_map(given));
    Ok(options)
}

fn options(uri: &DestinationUri, limits: &Limits) -> ClientOptions {
    // reqwest takes the provider of the process, and panics without one. An error means that there
    // already is one.
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, as the manual says")]
    drop(rustls::crypto::ring::default_provider().install_default());
    let plain = uri.endpoint().is_some_and(|endpoint| endpoint.starts_with("http://"));
    // A machine without root certificates can still use plain HTTP, unless it must fetch a token.
    let needs_roots =
        !plain || uri.uses_node_identity() || uri.parameter("AZURE_CLIENT_SECRET").is_some();
    ClientOptions::new()
        .with_allow_http(plain)
        .with_no_system_certificates(!needs_roots)
        .with_timeout(limits.request_timeout)
}

fn retry(limits: &Limits) -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(5), ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries: usize::MAX, retry_timeout: limits.retry_timeout }
}

fn finish(
    uri: &DestinationUri,
    built: object_store::Result<impl ObjectStore>,
) -> Result<Arc<dyn ObjectStore>> {
    match built {
        Ok(store) => Ok(Arc::new(store)),
        Err(error) => Err(failure::of_build(&uri.location(), &error)),
    }
}
