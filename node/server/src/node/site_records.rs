//! The stored records through which the operators of several sites coordinate.
//!
//! Invariant: of two writes that are based on the same revision, at most one takes effect.

use bytes::Bytes;
use crdb_keys::layout;
use crdb_kv::{SendError, Sender};
use crdb_proto::admin::SiteRecord;
use crdb_settings::Version;
use prost::Message as _;
use tonic::Status;

use super::own_batch::OwnBatch;

/// Checks the name of a site. The error says what to write.
pub fn check_site_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_valid = (1..=63).contains(&name.len()) && name.chars().all(is_allowed);
    is_valid.then_some(()).ok_or("a site's name has 1 to 63 lower case letters, digits and '-'")
}

/// Fails at a cluster version whose nodes may not know sites.
pub(super) fn check_version(active: Version) -> Result<(), Status> {
    let text = "sites need cluster version 0.2: finalize the upgrade first";
    (active >= Version::V0_2).then_some(()).ok_or_else(|| Status::failed_precondition(text))
}

fn unavailable(error: SendError) -> Status {
    Status::unavailable(error.to_string())
}

fn decode(stored: &[u8]) -> Result<SiteRecord, Status> {
    SiteRecord::decode(stored).map_err(|it| Status::internal(format!("corrupt site record: {it}")))
}

async fn read(sender: &dyn Sender, site: &str) -> Result<Option<Bytes>, Status> {
    let found = OwnBatch::default().get(layout::site_key(site)).send(sender).await;
    Ok(found.map_err(unavailable)?.value(0))
}

/// Reads all records, ordered by site.
pub(super) async fn list(sender: &dyn Sender) -> Result<Vec<SiteRecord>, Status> {
    let found = OwnBatch::default().scan(layout::site_span()).send(sender).await;
    found.map_err(unavailable)?.rows(0).iter().map(|row| decode(&row.value)).collect()
}

/// Whether a site has a tombstone.
pub(super) async fn is_removed(sender: &dyn Sender, site: &str) -> Result<bool, Status> {
    Ok(decode(&read(sender, site).await?.unwrap_or_default())?.removed)
}

/// Stores `record` with the next revision, if its own is that of the stored one.
pub(super) async fn replace(sender: &dyn Sender, mut record: SiteRecord) -> Result<(), Status> {
    let conflict = || Status::aborted("the site record has changed: read it again");
    let stored = read(sender, &record.site).await?;
    if decode(stored.as_deref().unwrap_or_default())?.revision != record.revision {
        return Err(conflict());
    }
    record.revision += 1;
    let key = layout::site_key(&record.site);
    match OwnBatch::default().put_if(key, record.encode_to_vec(), stored).send(sender).await {
        Ok(_) => Ok(()),
        Err(SendError::ConditionFailed { .. }) => Err(conflict()),
        Err(error) => Err(unavailable(error)),
    }
}
