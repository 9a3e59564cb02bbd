//! The last step of a recovery from a loss of quorum, which a survivor takes before it serves.
//!
//! The plan's ranges are already in the stores. This step repairs the replicated keys that describe
//! the cluster, through ordinary requests: it does not matter whether their ranges were recovered,
//! rebuilt or kept.
//!
//! Invariants:
//! 1. Every write is conditional or has a fixed result, so all survivors can take the step
//!    concurrently, and repeat it at any later time.
//! 2. Until the step is finished, the node allocates no node, range or descriptor id.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use crdb_keys::{NodeId, Span, Timestamp, encoding, layout};
use crdb_kv::{SendError, Sender};
use crdb_liveness::{LivenessRecord, Membership};
use crdb_proto::kv::{Event, KeyValue, RangeDescriptor};
use crdb_sql::catalog::VersionRecord;
use crdb_sql::{SqlError, SqlNode};
use prost::Message as _;
use serde_json::json;
use tracing::{info, warn};

use crate::node::cluster::node_ids;
use crate::node::member::Member;
use crate::node::own_batch::OwnBatch;
use crate::node::process::Process;
use crate::recovery::{Journal, Plan, RecoveryError, Stage};

const EVENT_TYPE: &str = "loss_of_quorum_recovery";

/// Fences out the nodes that recoveries have removed. It must run before the node serves peers.
pub(crate) fn prepare(process: &Process) -> Result<(), RecoveryError> {
    let journal = Journal::load(process.dir.path())?;
    journal.check_not_interrupted(process.dir.path())?;
    process.view.set_fence(journal.fence());
    for plan in journal.unfinished() {
        process.recovering.store(true, Ordering::Release);
        // Until it is repaired, the meta range may name only lost nodes, which correct no cache.
        for range in plan.descriptors() {
            process.range_cache.insert(range);
        }
    }
    Ok(())
}

/// Finishes the plans that were applied to the store. It waits for the other survivors if they have
/// a system range.
pub(super) async fn finish(member: &Member) -> Result<(), RecoveryError> {
    let process = &member.process;
    if !process.recovering.load(Ordering::Acquire) {
        return Ok(());
    }
    let mut journal = Journal::load(process.dir.path())?;
    let plans: Vec<Plan> = journal.unfinished().cloned().collect();
    for plan in &plans {
        let (sender, rows_max) = (member.sender.as_ref(), process.limits().recovery_scan_rows);
        let repair = Repair { plan, sender, rows_max };
        while let Err(error) = Box::pin(repair.run(member.node_id(), process.clock.now())).await {
            warn!(%error, "the recovery is not finished; apply it to all survivors, and start them");
            tokio::time::sleep(process.limits().recovery_retry).await;
        }
        // No survivor runs a schedule or a job before it has come this far.
        while let Err(error) = Box::pin(repair_sql(&member.sql, plan)).await {
            warn!(%error, "cannot repair jobs, schedules and tables after the recovery; will retry");
            tokio::time::sleep(process.limits().recovery_retry).await;
        }
        journal.record(process.dir.path(), plan, Stage::Finished)?;
        info!(plan = plan.id(), "finished the recovery from a loss of quorum");
    }
    process.recovering.store(false, Ordering::Release);
    Ok(())
}

/// Ends the work that relies on writes which may be lost, and skips the ids that those have used.
async fn repair_sql(sql: &SqlNode, plan: &Plan) -> Result<(), SqlError> {
    sql.revert_schema_changes(plan.created_at_nanos).await?;
    sql.backups.fence_backups(plan.created_at_nanos).await?;
    let spans = || plan.recovered().map(|it| Span::new(it.start_key, it.end_key));
    if spans().any(|it| it.overlaps(&layout::system_span())) {
        sql.schema.skip_lost_ids(catalog_version(plan)).await?;
    }
    Ok(())
}

/// Returns the catalog version at which a recovery continues. The plan's time in milliseconds is
/// above every version, also after an earlier recovery.
fn catalog_version(plan: &Plan) -> u64 {
    plan.created_at_nanos / 1_000_000
}

struct Repair<'a> {
    plan: &'a Plan,
    sender: &'a dyn Sender,
    rows_max: u64,
}

impl Repair<'_> {
    async fn run(&self, own: NodeId, now: Timestamp) -> Result<(), SendError> {
        self.remove_obsolete_meta_entries().await?;
        for range in self.plan.descriptors() {
            crdb_kv::update_meta(self.sender, &range).await?;
        }
        for node in self.plan.lost_nodes() {
            self.decommission(node, now).await?;
        }
        let reserved = self.plan.reserved;
        self.raise_counter(layout::range_id_counter(), reserved.range).await?;
        self.raise_counter(layout::node_id_counter(), reserved.node.into()).await?;
        self.remove_if(node_ids::reservation_span(), |row| node_ids::is_unclaimed(&row.value))
            .await?;
        self.advance_catalog().await?;
        self.record_event(own).await
    }

    /// Removes the entries of splits that only lost nodes had applied.
    async fn remove_obsolete_meta_entries(&self) -> Result<(), SendError> {
        let recovered: BTreeMap<Bytes, Bytes> =
            self.plan.recovered().map(|range| (range.start_key, range.end_key)).collect();
        let is_obsolete = |row: &KeyValue| {
            let Ok(entry) = RangeDescriptor::decode(row.value.clone()) else { return false };
            let around = recovered.range(..entry.end_key.clone()).next_back();
            entry.generation < self.plan.reserved.generation
                && around.is_some_and(|(_, end)| entry.end_key < *end)
        };
        self.remove_if(layout::meta_span(), is_obsolete).await
    }

    async fn remove_if(
        &self,
        mut span: Span,
        condition: impl Fn(&KeyValue) -> bool,
    ) -> Result<(), SendError> {
        loop {
            let scan = OwnBatch::default().scan_first(span.clone(), self.rows_max);
            let rows = scan.send(self.sender).await?.rows(0);
            let Some(last) = rows.last() else { return Ok(()) };
            span.start = encoding::next_key(&last.key).into();
            for row in rows {
                if condition(&row) {
                    // The put fails the batch if the key has been written since the scan.
                    let (key, value) = (row.key, row.value);
                    let guard = OwnBatch::default().put_if(key.clone(), value.clone(), Some(value));
                    guard.delete(key).send(self.sender).await?;
                }
            }
        }
    }

    async fn decommission(&self, node: NodeId, now: Timestamp) -> Result<(), SendError> {
        let key = layout::liveness_key(node);
        let stored = self.get(&key).await?;
        let old = stored.as_deref().map(LivenessRecord::decode).transpose().map_err(invalid)?;
        let old = old.unwrap_or_default();
        if old.fenced {
            return Ok(());
        }
        let increment = OwnBatch::default().increment(layout::membership_generation_key(), 1);
        let generation = increment.send(self.sender).await?.counter(0).unwrap_or_default();
        let record = LivenessRecord {
            node,
            expiration: old.expiration.min(now),
            membership: Membership::Decommissioned,
            membership_generation: generation.unsigned_abs(),
            membership_since_nanos: old.removed().map_or(now.wall_nanos, |it| it.at_nanos),
            // No process may renew the record.
            incarnation: 0,
            fenced: true,
            revision: old.revision + 1,
            ..old
        };
        self.put_if(key, record.encode(), stored).await
    }

    async fn raise_counter(&self, key: Bytes, floor: u64) -> Result<(), SendError> {
        let stored = self.get(&key).await?;
        let value = stored.as_deref().and_then(|it| std::str::from_utf8(it).ok()?.parse().ok());
        if value.is_some_and(|value: u64| value >= floor) {
            return Ok(());
        }
        self.put_if(key, floor.to_string().into(), stored).await
    }

    /// Skips the descriptor ids and the versions that lost changes may have used. The ranges'
    /// fences would refuse all statements of a catalog whose version went back.
    async fn advance_catalog(&self) -> Result<(), SendError> {
        let (key, floor) = (layout::catalog_version_key(), self.plan.reserved.descriptor);
        let stored = self.get(&key).await?.ok_or_else(|| invalid("there is no catalog"))?;
        let record = VersionRecord::decode(&stored).map_err(invalid)?;
        let version = catalog_version(self.plan);
        if record.next_id >= floor && record.version >= version {
            return Ok(());
        }
        self.put_if(key, record.skipping_to(version, floor).encode(), Some(stored)).await
    }

    /// Writes the event, under a key that is the same for all survivors.
    async fn record_event(&self, own: NodeId) -> Result<(), SendError> {
        let (plan, at) = (self.plan, self.plan.created_at_nanos);
        let info = json!({
            "EventType": EVENT_TYPE,
            "Timestamp": at,
            "PlanID": plan.id(),
            "SurvivingNodeIDs": plan.survivors().map(NodeId::get).collect::<Vec<_>>(),
            "RemovedNodeIDs": plan.lost_nodes().map(NodeId::get).collect::<Vec<_>>(),
            "RecoveredRanges": plan.recovered().count(),
            "DiscardedData": plan.discards_rows(),
        });
        let event = Event {
            at: Some(Timestamp::new(at, 0).into()),
            r#type: EVENT_TYPE.to_owned(),
            reporting_node: own.get(),
            info: info.to_string(),
            id: at.to_be_bytes().to_vec().into(),
        };
        let put = OwnBatch::default().put(layout::event_key(at, at), event.encode_to_vec());
        put.send(self.sender).await.map(drop)
    }

    async fn get(&self, key: &Bytes) -> Result<Option<Bytes>, SendError> {
        Ok(OwnBatch::default().get(key.clone()).send(self.sender).await?.value(0))
    }

    async fn put_if(&self, key: Bytes, new: Bytes, old: Option<Bytes>) -> Result<(), SendError> {
        OwnBatch::default().put_if(key, new, old).send(self.sender).await.map(drop)
    }
}

fn invalid(error: impl ToString) -> SendError {
    SendError::Invalid { message: error.to_string() }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crdb_kv::local::LocalSender;

    use super::*;
    use crate::clock::hybrid;
    use crate::recovery::tests::plan_of_one_survivor;

    #[tokio::test]
    async fn stale_system_keys_are_repaired_once() {
        let (mut plan, sender) = (plan_of_one_survivor(), LocalSender::new(hybrid(Duration::ZERO)));
        plan.created_at_nanos = 1_700_000_000_000_000_000;
        let split_at = Bytes::from(layout::table_prefix(104));
        let mut lost_split = RangeDescriptor { end_key: split_at, ..RangeDescriptor::default() };
        crdb_kv::update_meta(&sender, &lost_split).await.unwrap();
        let mut batch = OwnBatch::default()
            .put(layout::range_id_counter(), "4")
            .put(layout::node_id_counter(), "3")
            .put(layout::cluster_key("reserved/c:1"), "3");
        for (key, value) in crdb_sql::catalog::bootstrap() {
            batch = batch.put(key, value);
        }
        batch.send(&sender).await.unwrap();
        let repair = Repair { plan: &plan, sender: &sender, rows_max: 1 };
        let scan = async |span| OwnBatch::default().scan(span).send(&sender).await.unwrap().rows(0);

        repair.run(NodeId(1), Timestamp::new(7, 0)).await.unwrap();
        let meta = scan(layout::meta_span()).await.into_iter();
        assert!(meta.map(|row| RangeDescriptor::decode(row.value).unwrap()).eq(plan.descriptors()));
        let joined = node_ids::allocate(&sender, "new", "c:1", 1).await.unwrap();
        assert_eq!(joined, NodeId(101));
        let records = scan(layout::liveness_record_span()).await.into_iter();
        let records = records.map(|row| LivenessRecord::decode(&row.value).unwrap());
        assert!(records.map(|it| (it.node.get(), it.fenced)).eq([(2, true), (3, true)]));
        let catalog = repair.get(&layout::catalog_version_key()).await.unwrap().unwrap();
        let catalog = VersionRecord::decode(&catalog).unwrap();
        assert_eq!(catalog.next_id, plan.reserved.descriptor);
        assert_eq!(catalog.version, plan.created_at_nanos / 1_000_000);

        // A survivor that starts late undoes nothing, not even a new split at the same key.
        lost_split.generation = plan.reserved.generation + 1;
        crdb_kv::update_meta(&sender, &lost_split).await.unwrap();
        let values = async || {
            let ranges = layout::bootstrap_ranges().map(|(_, span)| scan(span));
            futures::future::join_all(ranges).await.into_iter().flatten().map(|row| row.value)
        };
        let before = values().await;
        repair.run(NodeId(1), Timestamp::new(8, 0)).await.unwrap();
        assert!(values().await.eq(before));
    }
}
