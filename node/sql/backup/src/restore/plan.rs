//! The stored plan of a restore, which makes up the details of its job.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_proto::kv::{KeyValue, Timestamp};
use crdb_sql_catalog::{Descriptor, decode_stored, encode_stored};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::ZoneConfig;
use prost::Message;

use super::keys::KeyMove;
use super::zones::Zones;
use crate::Backups;

const WHAT: &str = "plan of a restore";

/// All that a restore has decided at its start. Written from `Version::BACKUPS` on.
#[derive(Clone, Message)]
#[prost(skip_debug)]
pub(super) struct RestorePlan {
    /// The encoded collection, with its secrets.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) collection: Bytes,
    #[prost(string, tag = "2")]
    pub(super) chain: String,
    /// The time to restore to.
    #[prost(message, required, tag = "3")]
    pub(super) at: Timestamp,
    /// The id of the backup that covers `at`.
    #[prost(uint64, tag = "4")]
    pub(super) backup: u64,
    /// The keys to load, in the order of their old ids.
    #[prost(message, repeated, tag = "5")]
    pub(super) moves: Vec<KeyMove>,
    /// The descriptors to publish.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub(super) objects: Vec<Bytes>,
    /// The descriptors of the target that they rely on, as they were at the start.
    #[prost(bytes = "bytes", repeated, tag = "7")]
    pub(super) adopted: Vec<Bytes>,
    /// The zone configurations to publish, by zone id.
    #[prost(btree_map = "uint64, bytes", tag = "8")]
    pub(super) zones: BTreeMap<u64, Vec<u8>>,
    /// The settings, connections and schedules to publish unless the target has them.
    #[prost(message, repeated, tag = "9")]
    pub(super) records: Vec<KeyValue>,
    #[prost(bool, tag = "10")]
    pub(super) verifies: bool,
    #[prost(bool, tag = "11")]
    pub(super) skips_localities_check: bool,
    /// The duration of a write lease, on which all nodes must agree.
    #[prost(uint64, tag = "12")]
    pub(super) lease_nanos: u64,
    /// The number of following details that together hold the encoded plan, if it is too large for
    /// one. Only the later fields are then set. Written from `Version::V0_2` on.
    #[prost(uint64, tag = "13")]
    pub(super) parts: u64,
    /// The cluster that is restored as a whole. Old nodes may ignore it: a backup into that
    /// cluster's collection then needs the option `take_over`.
    #[prost(string, optional, tag = "14")]
    pub(super) source_cluster: Option<String>,
    /// The end of that cluster's newest backup in the collection. Old nodes may ignore it: the time
    /// of the restore then stands for it.
    #[prost(uint64, optional, tag = "15")]
    pub(super) source_end_nanos: Option<u64>,
    /// The cluster's last recovery from a loss of quorum before the start. Old nodes may ignore it,
    /// as they do the recovery.
    #[prost(uint64, tag = "16")]
    pub(super) recovery_epoch: u64,
    /// Whether relations get the target's default privileges at their publication. Old nodes may
    /// ignore it: those at the start then apply.
    #[prost(bool, tag = "17")]
    pub(super) grants_defaults: bool,
}

impl RestorePlan {
    /// Returns the writes that store the plan as details of at most `part_bytes` each.
    pub(super) fn writes(&self, job: i64, part_bytes: usize) -> Vec<(Key, Option<Bytes>)> {
        let encoded = encode_stored(self);
        let mut details: Vec<_> =
            encoded.chunks(part_bytes).map(|it| encoded.slice_ref(it)).collect();
        if let parts @ 2.. = details.len() as u64 {
            let (source_cluster, source_end_nanos) =
                (self.source_cluster.clone(), self.source_end_nanos);
            details.insert(
                0,
                encode_stored(&Self { parts, source_cluster, source_end_nanos, ..Self::default() }),
            );
        }
        (0..).zip(details).map(|(at, it)| (layout::job_detail_key(job, at), Some(it))).collect()
    }

    pub(super) fn zones(&self) -> Result<Zones> {
        let decoded = self.zones.iter().map(|(id, it)| ZoneConfig::decode(it).map(|it| (*id, it)));
        decoded.collect::<std::result::Result<_, _>>().map_err(|error| {
            SqlError::new(SqlState::DATA_CORRUPTED, format!("a restore plan is damaged: {error}"))
        })
    }
}

impl Backups {
    /// Reads a small plan, or only `parts` and `source_cluster` of a large one.
    pub(super) async fn read_first_detail(&self, job: i64) -> Result<RestorePlan> {
        decode_stored(&self.node.jobs.job_detail(job, 0).await?, WHAT)
    }

    pub(super) async fn read_restore_plan(&self, job: i64) -> Result<RestorePlan> {
        let first = self.read_first_detail(job).await?;
        if first.parts == 0 {
            return Ok(first);
        }
        let mut encoded = Vec::new();
        for part in 1..=first.parts {
            encoded.extend_from_slice(&self.node.jobs.job_detail(job, part).await?);
        }
        decode_stored(&encoded, WHAT)
    }

    /// Decodes the descriptors of a plan. It yields, so that the job can renew its claim.
    pub(super) async fn planned_objects(&self, plan: &RestorePlan) -> Result<Vec<Descriptor>> {
        let (mut objects, mut decoded) = (Vec::new(), 0);
        for bytes in &plan.objects {
            objects.push(Descriptor::decode(bytes)?);
            decoded += bytes.len();
            if decoded > self.node.limits.catalog_part_bytes {
                self.node.timer.yield_now().await;
                decoded = 0;
            }
        }
        Ok(objects)
    }
}
