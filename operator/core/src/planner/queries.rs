//! Selects the nodes for which the observation needs a preflight check or a progress report.
//!
//! Each preflight check queries every range, so a large cluster cannot afford one for each node.
//! The selection follows from the roster, which does not depend on the results.

use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, Membership};

use super::identity::{cluster_id, is_initialized};
use super::loss::losses;
use super::roster::{Roster, roster};
use crate::observed::Observed;
use crate::validate::Desired;

/// The largest number of active nodes for which the status reports a preflight result for each.
const REPORTED_NODES_MAX: usize = 16;

/// The ids of the nodes to query about decommissioning.
#[derive(Debug, Default)]
pub struct DecommissionQueries {
    /// Active nodes that are to be decommissioned. They need a fresh preflight check.
    pub candidates: Vec<u32>,
    /// The live candidates that get no replacement, if there are several. They are also checked
    /// together, so that a request that cannot be completed removes no node.
    pub together: Vec<u32>,
    /// The other active nodes. Their preflight results are only reported, and may be cached.
    pub reported: Vec<u32>,
    /// Decommissioning nodes, whose progress is needed.
    pub decommissioning: Vec<u32>,
}

impl DecommissionQueries {
    /// Selects the queries from the objects and status responses in `observed`. Returns `None` if
    /// the cluster is not initialized or its plan will halt.
    pub fn select(
        desired: &Desired,
        status: &CrdbClusterStatus,
        observed: &Observed,
    ) -> Option<DecommissionQueries> {
        let id = cluster_id(status, observed).ok().filter(|_| is_initialized(status, observed))?;
        let losses = losses(desired, status, observed);
        let Roster { decommissions, .. } =
            roster(desired, status, observed, id.as_deref(), &losses).ok()?;
        let nodes = observed.view().map_or(&[][..], |view| &view.nodes);
        let with = |membership: Membership| {
            let nodes = nodes.iter().filter(move |node| node.membership == membership);
            nodes.map(|node| node.node_id)
        };
        let wanted = |id: &u32| decommissions.iter().any(|it| it.node_id == Some(*id));
        let (mut candidates, others): (Vec<u32>, Vec<u32>) =
            with(Membership::Active).partition(wanted);
        let small = candidates.len() + others.len() <= REPORTED_NODES_MAX;
        let is_live =
            |id: &u32| nodes.iter().any(|it| it.node_id == *id && it.liveness == Liveness::Live);
        let shrinking = decommissions.iter().filter(|it| it.kept.is_none() && it.shrinks_pool());
        let together = shrinking.filter_map(|it| it.node_id);
        let together: Vec<u32> =
            together.filter(|id| candidates.contains(id) && is_live(id)).collect();
        let mut decommissioning = Vec::from_iter(with(Membership::Decommissioning));
        for node in observed.removed_members() {
            match node.membership {
                Membership::Active => candidates.push(node.node_id),
                _ => decommissioning.push(node.node_id),
            }
        }
        Some(DecommissionQueries {
            together: if together.len() > 1 { together } else { Vec::new() },
            candidates,
            reported: if small { others } else { Vec::new() },
            decommissioning,
        })
    }
}
