//! A surviving store, locked for a recovery: collecting its state, and applying a plan to it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use crdb_keys::{NodeId, RangeId, ReplicaId, StoreId};
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::{ReplicaRewriter, StoreConfig};
use crdb_rocks::{RocksEngine, RocksOptions};

use super::collect;
use super::error::RecoveryError;
use super::info::{StoreState, SurvivorInfo};
use super::journal::{Journal, Stage};
use super::plan::{Origin, Plan};
use crate::clock::hybrid;
use crate::lock_owner::LockOwner;
use crate::store_file::StoreDir;

/// The work that a plan has left on a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applicability {
    /// The plan has yet to be applied, or its application was interrupted.
    Pending,
    /// The plan was applied.
    Applied,
}

/// The store of a stopped node. No node can start on it while this value exists.
#[derive(Debug)]
pub struct Survivor {
    dir: StoreDir,
    /// The part of the store's information that comes from the `STORE` file.
    identity: SurvivorInfo,
    journal: Journal,
}

impl Survivor {
    /// Locks the data directory `path`.
    pub fn open(path: &Path) -> Result<Self, RecoveryError> {
        let not_a_member = || RecoveryError::NotAMember(path.to_owned());
        // Opening would create the directory of a mistyped path.
        if !path.join("STORE").is_file() {
            return Err(not_a_member());
        }
        let mut dir = StoreDir::open(path)?;
        dir.announce(&LockOwner {
            pid: std::process::id(),
            listen_address: "no address".into(),
            ..LockOwner::default()
        })?;
        let ident = dir.load()?.ok_or_else(not_a_member)?;
        let member = ident.member.ok_or_else(not_a_member)?;
        let (node_id, store_uuid) = (member.node_id, ident.store_uuid);
        let identity = SurvivorInfo {
            cluster_id: member.cluster_id,
            cluster_version: ident.version.to_string(),
            store: StoreState { node_id, store_uuid, fingerprint: String::new() },
            ..SurvivorInfo::default()
        };
        Ok(Self { journal: Journal::load(dir.path())?, dir, identity })
    }

    /// The node that the store belongs to.
    #[must_use]
    pub fn node(&self) -> NodeId {
        NodeId(self.identity.store.node_id)
    }

    /// The newest plan that was applied to the store, or partly so, and that its node has not
    /// finished.
    #[must_use]
    pub fn unfinished_plan(&self) -> Option<&Plan> {
        self.journal.unfinished().last()
    }

    /// Reads the state of the store, without changing it.
    pub fn collect(&self) -> Result<SurvivorInfo, RecoveryError> {
        self.journal.check_not_interrupted(self.dir.path())?;
        let engine = RocksEngine::open_read_only(&self.dir.db())?;
        let mut info = self.identity.clone();
        collect::read_replicas(&engine, &mut info)?;
        collect::read_nodes(&engine, self.dir.path(), &mut info)?;
        collect::read_ids(&engine, &mut info)?;
        collect::read_catalog(&engine, &mut info)?;
        for plan in self.journal.plans() {
            info.highest.raise(plan.reserved);
            for node in plan.lost_nodes() {
                info.nodes.entry(node.get()).or_default().removed = true;
            }
        }
        Ok(info)
    }

    /// Checks that `plan` was made from this store in its present state, or was applied to it.
    pub fn check(&self, plan: &Plan) -> Result<Applicability, RecoveryError> {
        let store = self.dir.path().to_owned();
        if plan.cluster_id != self.identity.cluster_id {
            let (own, theirs) = (self.identity.cluster_id.clone(), plan.cluster_id.clone());
            return Err(RecoveryError::OtherCluster { store, own, theirs });
        }
        match self.journal.stage_of(plan) {
            Some(Stage::Applying) => return Ok(Applicability::Pending),
            Some(Stage::Applied | Stage::Finished) => return Ok(Applicability::Applied),
            None => self.journal.check_not_interrupted(&store)?,
        }
        let mut info = self.identity.clone();
        collect::read_replicas(&RocksEngine::open_read_only(&self.dir.db())?, &mut info)?;
        match plan.survivors.iter().find(|it| it.store_uuid == info.store.store_uuid) {
            Some(planned) if *planned == info.store => Ok(Applicability::Pending),
            Some(_) => Err(RecoveryError::Changed(store)),
            None => Err(RecoveryError::NotInPlan(store)),
        }
    }

    /// Applies `plan` to the store, unless that was done before.
    pub fn apply(&mut self, plan: &Plan) -> Result<(), RecoveryError> {
        if self.check(plan)? == Applicability::Applied {
            return Ok(());
        }
        let engine = RocksEngine::open(&self.dir.db(), &RocksOptions::default())?;
        self.journal.record(self.dir.path(), plan, Stage::Applying)?;
        let node = self.node();
        let config = StoreConfig::new(node, StoreId(node.get()), 0);
        let replica_id = ReplicaId(plan.reserved.replica);
        let rewriter = ReplicaRewriter::new(engine, hybrid(Duration::ZERO), config, replica_id);
        let changes = StoreChanges::of(plan, node);
        for (range, successors) in &changes.replaced {
            rewriter.replace(RangeId(*range), successors)?;
        }
        let planned: BTreeSet<u64> = plan.ranges.iter().map(|planned| planned.range.id).collect();
        rewriter.remove_merged(|range| planned.contains(&range.get()))?;
        for range in &changes.empty {
            rewriter.create_empty(range)?;
        }
        self.journal.record(self.dir.path(), plan, Stage::Applied)
    }
}

/// The part of a plan that concerns one store.
#[derive(Default)]
pub(super) struct StoreChanges {
    /// The ranges whose old replicas end, each with the ranges that inherit data from it here.
    pub(super) replaced: BTreeMap<u64, Vec<RangeDescriptor>>,
    /// The ranges that begin here without data.
    pub(super) empty: Vec<RangeDescriptor>,
}

impl StoreChanges {
    pub(super) fn of(plan: &Plan, node: NodeId) -> Self {
        let mut changes = Self::default();
        for planned in &plan.ranges {
            let here = (planned.node() == Some(node.get())).then(|| planned.range.descriptor());
            match planned.origin {
                Origin::Kept => {}
                Origin::Replica { range_id, .. } => {
                    changes.replaced.entry(range_id).or_default().extend(here);
                }
                Origin::Empty => changes.empty.extend(here),
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use crdb_raftstore::Store;
    use crdb_settings::Version;

    use super::*;
    use crate::recovery::planner::make_plan;
    use crate::store_file::{StoreIdent, StoreMembership};

    fn create_store(path: &Path) {
        let dir = StoreDir::open(path).unwrap();
        let member = Some(StoreMembership { cluster_id: "c".into(), node_id: 1, bootstrap: None });
        let ident = StoreIdent { store_uuid: "s".into(), version: Version::BACKUPS, member };
        dir.save(&ident, || true).unwrap();
        let engine = RocksEngine::open(&dir.db(), &RocksOptions::default()).unwrap();
        Store::bootstrap(&engine, &hybrid(Duration::ZERO), NodeId(1), StoreId(1), &[]).unwrap();
    }

    #[test]
    fn an_interrupted_plan_must_be_finished_first() {
        let dir = tempfile::tempdir().unwrap();
        create_store(dir.path());
        let mut survivor = Survivor::open(dir.path()).unwrap();
        let mut infos = [survivor.collect().unwrap()];
        infos[0].replicas.iter_mut().for_each(|it| it.range.replicas.push((2, 2, 0)));
        let (plan, other) = (make_plan(&infos, 1).unwrap(), make_plan(&infos, 2).unwrap());
        survivor.apply(&plan).unwrap();
        assert!(matches!(survivor.check(&other), Err(RecoveryError::Changed(_))));
        // The process is killed before it records the end.
        survivor.journal.record(dir.path(), &plan, Stage::Applying).unwrap();
        drop(survivor);

        let mut survivor = Survivor::open(dir.path()).unwrap();
        assert!(matches!(survivor.collect(), Err(RecoveryError::Interrupted(_))));
        assert!(matches!(survivor.apply(&other), Err(RecoveryError::Interrupted(_))));
        assert_eq!(survivor.unfinished_plan(), Some(&plan));
        survivor.apply(&plan).unwrap();
        let info = survivor.collect().unwrap();
        assert!(info.descriptors().map(|it| it.descriptor()).eq(plan.descriptors()));
        assert!(matches!(make_plan(&[info], 3), Err(RecoveryError::NoQuorumLost)));
    }
}
