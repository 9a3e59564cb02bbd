//! The phase of a node: starting, serving SQL, or failed.

use std::fmt;
use std::sync::Arc;

use crdb_keys::NodeId;
use tokio::sync::watch;
use tracing::error;

use crate::node::error::NodeError;

/// The way in which a node became a member of its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartStatus {
    /// The node bootstrapped the cluster.
    NewCluster,
    /// The node joined an existing cluster.
    NewNode,
    /// The node was already a member.
    Restarted,
}

impl fmt::Display for StartStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NewCluster => "initialized new cluster",
            Self::NewNode => "initialized new node, joined pre-existing cluster",
            Self::Restarted => "restarted pre-existing node",
        })
    }
}

/// The identity of a node that serves SQL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Serving {
    /// UUID of the cluster.
    pub cluster_id: String,
    /// The id of the node.
    pub node_id: NodeId,
    /// The way in which it became a member.
    pub status: StartStatus,
}

#[derive(Debug, Clone, Default)]
pub(crate) enum Phase {
    /// The node listens, but does not serve SQL yet.
    #[default]
    Starting,
    Serving(Serving),
    /// The node hit a fatal error. This phase is final.
    Failed(Arc<NodeError>),
}

/// A shared handle to the node's [`Phase`].
#[derive(Clone, Default)]
pub(crate) struct Lifecycle(watch::Sender<Phase>);

impl Lifecycle {
    pub(crate) fn phase(&self) -> Phase {
        self.0.borrow().clone()
    }

    pub(crate) fn is_serving(&self) -> bool {
        matches!(*self.0.borrow(), Phase::Serving(_))
    }

    /// Marks the node as serving, unless it has failed.
    pub(crate) fn set_serving(&self, serving: Serving) {
        self.0.send_if_modified(|phase| {
            let starting = matches!(phase, Phase::Starting);
            if starting {
                *phase = Phase::Serving(serving);
            }
            starting
        });
    }

    /// Marks the node as failed. Every error is logged, but only the first is kept.
    pub(crate) fn fail(&self, reason: NodeError) {
        error!(%reason, "fatal error; stopping the node");
        self.0.send_if_modified(|phase| {
            if matches!(phase, Phase::Failed(_)) {
                return false;
            }
            *phase = Phase::Failed(Arc::new(reason));
            true
        });
    }

    /// Waits until the node serves SQL or has failed.
    pub(crate) async fn serving(&self) -> Result<Serving, Arc<NodeError>> {
        self.wait_for(|phase| match phase {
            Phase::Starting => None,
            Phase::Serving(serving) => Some(Ok(serving.clone())),
            Phase::Failed(error) => Some(Err(Arc::clone(error))),
        })
        .await
    }

    /// Waits until the node has failed.
    pub(crate) async fn failed(&self) -> Arc<NodeError> {
        self.wait_for(|phase| match phase {
            Phase::Starting | Phase::Serving(_) => None,
            Phase::Failed(error) => Some(Arc::clone(error)),
        })
        .await
    }

    async fn wait_for<T>(&self, select: impl Fn(&Phase) -> Option<T>) -> T {
        let mut phases = self.0.subscribe();
        loop {
            if let Some(selected) = select(&phases.borrow_and_update()) {
                return selected;
            }
            // This cannot fail, because `self` holds a sender.
            drop(phases.changed().await);
        }
    }
}
