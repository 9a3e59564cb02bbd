//! The clients of the cloud services, against a mock on loopback.

use std::time::Duration;

use crdb_backup::{Destinations, ErrorKind, Limits, Repository, Result};
use crdb_keys::Span;

use crate::fixture::{back_up, open, plan, prune, random, read, restore, version, write};
use crate::mock_server::MockServer;

const S3: &str = "s3://b/p?AWS_ACCESS_KEY_ID=HIDDEN1&AWS_SECRET_ACCESS_KEY=HIDDEN2\
                  &AWS_SESSION_TOKEN=HIDDEN3&AWS_ENDPOINT=";
const GCS: &str = "gs://b/p?BEARER_TOKEN=HIDDEN&GOOGLE_ENDPOINT=";
const AZURE: &str = "azure://b/p?AZURE_ACCOUNT_NAME=me&AZURE_ACCOUNT_KEY=HIDDEN00&AZURE_ENDPOINT=";

async fn connect(uri: &str, limits: Limits) -> Result<(Repository, MockServer)> {
    let server = MockServer::start().await;
    let destinations = Destinations::default().with_limits(limits);
    Ok((open(&destinations, &[&format!("{uri}{}", server.endpoint)], None).await?, server))
}

#[tokio::test]
async fn each_service_pages_throttles_and_deletes() -> Result<()> {
    for uri in [S3, GCS, AZURE] {
        let (repository, server) = connect(uri, Limits::default()).await?;
        server.state.lock().failures.extend([(503, "SlowDown"), (429, "TooManyRequests")]);
        for (end, full) in [(10, true), (20, true), (30, true), (40, false), (50, false)] {
            back_up(&repository, end, full).await?;
        }
        assert_eq!(prune(&repository, 100).await?.len(), 2, "{uri}");
        assert_eq!(repository.chain_names().await?.len(), 1, "{uri}");
        assert_eq!(restore(&repository).await?, "k=50", "{uri}");

        server.state.lock().ignores_conditions = true;
        let error = back_up(&repository, 60, false).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn uploads_to_s3_have_a_checksum_unless_the_uri_skips_it() -> Result<()> {
    for (query, has_checksums) in
        [("?", true), ("?AWS_SKIP_CHECKSUM=false&", true), ("?AWS_SKIP_CHECKSUM=true&", false)]
    {
        let (repository, server) = connect(&S3.replace('?', query), Limits::default()).await?;
        server.state.lock().wants_checksums = Some(has_checksums);
        back_up(&repository, 10, true).await?;
        server.state.lock().wants_checksums = Some(!has_checksums);
        let error = back_up(&repository, 20, true).await.unwrap_err();
        assert!(error.to_string().contains("InvalidRequest"), "{query}: {error}");
    }
    Ok(())
}

#[tokio::test]
async fn errors_have_a_kind_and_no_credential() -> Result<()> {
    let limits = Limits { retry_timeout: Duration::ZERO, ..Limits::default() };
    for uri in [S3, GCS, AZURE] {
        let (repository, server) = connect(uri, limits).await?;
        for (status, code, kind) in [
            (503, "SlowDown", ErrorKind::Transient),
            (429, "TooManyRequests", ErrorKind::Transient),
            (400, "RequestTimeout", ErrorKind::Transient),
            (403, "SignatureDoesNotMatch", ErrorKind::Refused),
            (404, "NoSuchBucket", ErrorKind::Refused),
            (501, "NotImplemented", ErrorKind::Unsupported),
        ] {
            server.state.lock().failures.extend([(status, code); 2]);
            let writing = back_up(&repository, 10, true).await.unwrap_err();
            for error in [writing, repository.latest().await.unwrap_err()] {
                let text = format!("{error:?} {repository:?}");
                assert!(error.kind() == kind && text.contains(code), "{text}");
                assert!(error.to_string().contains("://b/p") && !text.contains("HIDDEN"), "{text}");
            }
        }
        drop(server);
        let error = repository.latest().await.unwrap_err();
        assert!(error.is_transient(), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn a_small_span_is_read_without_the_rest_of_its_file() -> Result<()> {
    let limits = Limits { block_bytes: 1000, ..Limits::default() };
    let (repository, server) = connect(S3, limits).await?;
    let (pending, mut below) = (plan(&repository, 10, true).await?, random());
    let row = |n| version(&format!("k{n}"), 1, Some(&below(1 << 40).to_string()));
    let manifest = write(&repository, &pending, &Vec::from_iter((1000..9000).map(row))).await?;
    repository.commit(&pending, &manifest, &[]).await?;
    let (chain, time) = repository.resolve(None, None).await?;
    assert_eq!(read(&repository, &chain, &Span::new("k5000", "k5010"), time).await?.len(), 10);
    assert!((server.state.lock().sent as u64) < manifest.bytes() / 10);
    Ok(())
}

#[tokio::test]
async fn only_implicit_authentication_uses_the_environment() -> Result<()> {
    let server = MockServer::start().await;
    let with = |variables: &[(&str, &str)]| {
        let all = [("AWS_EC2_METADATA_DISABLED", "true")].iter().chain(variables);
        Destinations::new(None, all.map(|(name, value)| (name.to_string(), value.to_string())))
    };
    let node = with(&[("AWS_ACCESS_KEY_ID", "NODE\n"), ("AWS_SECRET_ACCESS_KEY", "HIDDEN")]);
    let implicit = format!("s3://b?AUTH=implicit&AWS_ENDPOINT={}", server.endpoint);
    for (uri, key) in [(&implicit, "=NODE/"), (&format!("{S3}{}", server.endpoint), "=HIDDEN1/")] {
        open(&node, &[uri], None).await?.latest().await?;
        assert!(server.state.lock().authorization.contains(key), "{uri}");
    }
    let error = open(&with(&[]), &[&implicit], None).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused);
    let broken = with(&[("AWS_ACCESS_KEY_ID", "A\nB")]);
    assert_eq!(open(&broken, &[&implicit], None).await.unwrap_err().kind(), ErrorKind::Invalid);

    // The JSON string "HIDDEN", which the parser's error would repeat.
    let uri = format!("gs://b?CREDENTIALS=IkhJRERFTiI=&GOOGLE_ENDPOINT={}", server.endpoint);
    let error = open(&node, &[&uri], None).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Invalid && !error.to_string().contains("HIDDEN"), "{error}");
    Ok(())
}
