//! Disks whose syncs end only when the test says so.

use std::time::Duration;

use crdb_raftstore::Mono;

use super::{Cluster, Node};

/// The state of a store with a stalled disk.
#[derive(Default)]
pub(super) struct Stall {
    /// The engine's position at the start of the running sync.
    sync: Option<usize>,
    /// Whether the second half of a step waits for the disk. Inputs are lost meanwhile.
    is_blocked: bool,
}

impl Cluster {
    pub(crate) fn stall_disk(&mut self, id: u32) {
        self.nodes.get_mut(&id).unwrap().stall = Some(Stall::default());
    }

    /// Ends the running sync of a stalled disk. The next one stalls again.
    pub(crate) fn complete_sync(&mut self, id: u32) {
        let node = self.nodes.get_mut(&id).unwrap();
        let position = node.stall.as_mut().unwrap().sync.take().expect("a sync is running");
        node.engine.sync_up_to(position);
        node.store.as_mut().unwrap().log_synced(self.now);
        node.deadline = self.now;
    }

    /// Runs until the next end of a sync, for disks whose syncs all end at intervals of `sync`.
    pub(crate) fn run_one_sync(&mut self, sync: Duration) {
        self.run(sync);
        let is_syncing = |node: &Node| node.stall.as_ref().is_some_and(|it| it.sync.is_some());
        let syncing = self.nodes.iter().filter(|(_, node)| is_syncing(node)).map(|(id, _)| *id);
        Vec::from_iter(syncing).into_iter().for_each(|id| self.complete_sync(id));
    }

    pub(super) fn step_stalled(&mut self, id: u32) {
        let node = self.nodes.get_mut(&id).unwrap();
        let (store, stall) = (node.store.as_mut().unwrap(), node.stall.as_mut().unwrap());
        if stall.is_blocked {
            node.deadline = Mono::NEVER;
            return node.inputs.clear();
        }
        let early = store.begin(self.now, &mut node.inputs).unwrap();
        if store.write_log(self.now).unwrap() {
            assert_eq!(stall.sync.replace(node.engine.position()), None, "two syncs at once");
        }
        stall.is_blocked = store.is_finish_blocking();
        let late = (!stall.is_blocked).then(|| store.finish(self.now).unwrap());
        node.deadline = late.as_ref().map_or(Mono::NEVER, |it| it.next_deadline);
        [early].into_iter().chain(late).for_each(|outputs| self.send(id, outputs));
    }
}
