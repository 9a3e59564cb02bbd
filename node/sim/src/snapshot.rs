//! The transfer of snapshots between stores, one frame per event, so that faults can strike between
//! frames.

use std::ops::ControlFlow;

use crdb_raftstore::{Input, SnapshotOutcome, SnapshotRequest, SnapshotWork};
use crdb_storage::MemoryEngine;

use crate::event::{Event, Transfer, TransferStage};
use crate::ids::{index_of, store_id};
use crate::node::Disk;
use crate::time::MS;
use crate::world::{Phase, World};

impl World {
    /// Queues a snapshot that a store has requested, with a random delay.
    pub(crate) fn queue_snapshot(&mut self, from: usize, request: SnapshotRequest) {
        self.trace(|| format!("s{} asks for a {request:?}", from + 1));
        self.stats.snapshots += u64::from(self.phase != Phase::Forming);
        let to = index_of(request.to);
        let processes = (self.node(from).process, self.node(to).process);
        let id = request.id;
        let stage = TransferStage::Waiting(Box::new(request));
        let transfer = Transfer { from, to, processes, id, stage, slow_until: 0 };
        let longest = if self.rng.chance(20) { 500 * MS } else { 5 * MS };
        let delay = self.rng.within(0..longest);
        self.schedule_after(delay, Event::Snapshot(Box::new(transfer)));
    }

    /// Advances a snapshot transfer by one frame.
    pub(crate) fn advance_snapshot_transfer(&mut self, mut transfer: Box<Transfer>) {
        let (from, to) = (transfer.from, transfer.to);
        if !self.node(from).is_up() || self.node(from).process != transfer.processes.0 {
            return;
        }
        let report = |outcome| Box::new(Input::SnapshotReport { id: transfer.id, outcome });
        let (taken, lost) = (report(SnapshotOutcome::Delivered), report(SnapshotOutcome::Failed));
        match self.next_frame(&mut transfer) {
            Ok(None) => {
                let slow = self.is_slow(&transfer);
                let delay = if slow { 100 * MS } else { self.rng.within(MS / 10..3 * MS) };
                self.schedule_after(delay, Event::Snapshot(transfer));
            }
            Ok(Some(received)) => {
                self.deliver(from, to, received);
                // If the confirmation is lost, the sender reports a failure.
                if !self.send(to, from, Event::Input { to: from, input: taken }) {
                    self.schedule_after(300 * MS, Event::Input { to: from, input: lost });
                }
            }
            Err(why) => {
                self.trace(|| format!("s{}: {:?} is lost: {why}", from + 1, transfer.id.range_id));
                // A node pauses for a second before it reports a failure.
                let pause = if self.plan.snapshot_time > 0 { 1_000 * MS } else { 100 * MS };
                self.schedule_after(pause, Event::Input { to: from, input: lost });
            }
        }
    }

    fn is_slow(&self, transfer: &Transfer) -> bool {
        self.phase == Phase::Faulty && self.now < transfer.slow_until
    }

    /// Transfers one frame. After the last one, returns the input for the receiving store.
    fn next_frame(&mut self, transfer: &mut Transfer) -> Result<Option<Input>, String> {
        let (from, to, now) = (transfer.from, transfer.to, self.now);
        let there = self.node(to).is_up() && self.node(to).process == transfer.processes.1;
        if !there || self.network.is_cut(from, to, now) || self.network.is_cut(to, from, now) {
            return Err("the connection broke".into());
        }
        if self.node(to).disk != Disk::Available {
            return Err("the disk is full".into());
        }
        let slow = self.is_slow(transfer);
        let damaged = self.is_in_chaos() && self.rng.chance(1);
        let text = |error: crdb_raftstore::SnapshotError| error.to_string();
        let handle = |node: usize| self.nodes.get(node).and_then(|node| node.handle.as_ref());
        let (Some(sender), Some(receiver)) = (handle(from), handle(to)) else {
            return Err("the sending or receiving store is down".into());
        };
        match std::mem::replace(&mut transfer.stage, TransferStage::Over) {
            TransferStage::Waiting(request) => {
                let send = sender.begin_snapshot(*request).map_err(text)?;
                let taker = receiver.receive_snapshot(store_id(from), send.header).map_err(text)?;
                transfer.stage = TransferStage::Sending(Box::new((send.stream, taker)));
                transfer.slow_until = now + self.plan.snapshot_time;
                Ok(None)
            }
            TransferStage::Sending(ends) if slow && !ends.0.is_abandoned() => {
                transfer.stage = TransferStage::Sending(ends);
                Ok(None)
            }
            TransferStage::Sending(ends) => {
                let (mut stream, mut taker) = *ends;
                let mut frame = stream.next_frame().map_err(text)?.ok_or("it has no end")?;
                if damaged && let Some(entry) = frame.entries.first_mut() {
                    entry.value = "damaged".into();
                }
                if taker.add_frame(&frame).map_err(text)? {
                    let received = taker.finish().map_err(text)?;
                    return Ok(Some(Input::Snapshot(Box::new(received))));
                }
                transfer.stage = TransferStage::Sending(Box::new((stream, taker)));
                Ok(None)
            }
            TransferStage::Over => Err("it is over".into()),
        }
    }

    /// Schedules the next part of the background work on a snapshot's files.
    pub(crate) fn queue_work(&mut self, node: usize, work: Box<SnapshotWork<MemoryEngine>>) {
        let process = self.node(node).process;
        let longest = if self.rng.chance(40) { 800 * MS } else { 10 * MS };
        let delay = self.rng.within(0..longest);
        self.schedule_after(delay, Event::Work { node, process, work });
    }

    pub(crate) fn advance_snapshot_work(
        &mut self,
        index: usize,
        process: u64,
        mut work: Box<SnapshotWork<MemoryEngine>>,
    ) {
        let node = self.node(index);
        if !node.is_up() || node.process != process {
            return;
        }
        match work.advance() {
            ControlFlow::Continue(()) => self.queue_work(index, work),
            ControlFlow::Break(Some(done)) => self.queue_input(index, done),
            ControlFlow::Break(None) => {}
        }
    }
}
