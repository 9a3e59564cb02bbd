//! The commands for gray failures.
//!
//! - `fault slow NODE MILLIS` makes a node slow, so that it sheds its work.
//! - `fault stall NODE` lets the disk of a slow node stall.
//! - `fault link NODE PEER broken|slow` adds a faulty link.
//! - `fault none NODE` ends a node's faults.
//! - `fault old-crash SLOT` lets a running pod show the exits of earlier containers.

use std::error::Error;

use super::Scenario;
use crate::observed::{FaultyLink, NodeFaults, PodFailure, PodFailureKind};

impl Scenario {
    pub(super) fn fault(&mut self, words: &[&str]) -> Result<(), Box<dyn Error>> {
        // The pods of scripts are created at time 0.
        self.observed.now = self.observed.now.max(self.limits.min_ready.as_secs().try_into()?);
        match words {
            ["slow", node, millis] => {
                let faults = self.faults_of(node)?;
                faults.slowness = Some(format!("is slow, with disk syncs of {millis} ms"));
                faults.sheds = true;
            }
            ["stall", node] => self.faults_of(node)?.stalls = true,
            ["link", node, peer, state] => self.faults_of(node)?.links.push(FaultyLink {
                peer: peer.parse()?,
                broken: *state == "broken",
                message: format!("the link from n{node} to n{peer} is {state}"),
            }),
            ["none", node] => *self.faults_of(node)? = NodeFaults::default(),
            ["old-crash", slot] => {
                let slot = self.slot(slot)?;
                let view = self.observed.slots.get_mut(&slot);
                let pod = view.and_then(|it| it.pod.as_mut()).ok_or("no such pod")?;
                let message = "its process exits with status 1".to_owned();
                pod.failure = Some(PodFailure { kind: PodFailureKind::CrashLoop, message });
                pod.restarts = 2;
            }
            _ => return Err(format!("unknown fault: {words:?}").into()),
        }
        Ok(())
    }

    fn faults_of(&mut self, node: &str) -> Result<&mut NodeFaults, Box<dyn Error>> {
        Ok(&mut self.members.get_mut(&node.parse()?).ok_or("no such node")?.faults)
    }
}
