//! How the version of the cluster is raised: SET CLUSTER SETTING version, or by a node's own upkeep
//! once every node runs a newer binary.
//!
//! Each node says in its descriptor which versions its binary can run, and says so anew whenever it
//! starts. The version is raised only to one that each of them can run, down or not, but for those
//! that were decommissioned. A node that is started with an older binary afterwards, or joins with
//! one, is refused by the others and ends.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_keys::{NodeId, layout};
use crdb_liveness::{LivenessRecord, Membership};
use crdb_proto::kv::NodeDescriptor;
use crdb_settings::Version;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};
use prost::Message as _;

use super::{ExecResult, literal_text};
use crate::kv::{Batch, sql};
use crate::node::SqlNode;

/// What is stored about the version.
#[derive(Debug)]
struct Stored {
    /// The setting, as it is.
    text: Option<Bytes>,
    active: Version,
    /// The newest version that each node can run, as it said when it started last.
    newest: BTreeMap<NodeId, Version>,
}

impl Stored {
    /// Why the version cannot be raised to `wanted`, if so.
    fn refuse(&self, wanted: Version) -> Option<String> {
        if wanted < self.active {
            return Some(format!("the cluster is at version {} and never goes back", self.active));
        }
        let behind = self.newest.iter().filter(|(_, newest)| **newest < wanted);
        let behind: Vec<String> =
            behind.map(|(node, newest)| format!("{node} ({newest})")).collect();
        (!behind.is_empty()).then(|| {
            format!(
                "cannot raise the version to {wanted}: these nodes last ran a binary that knows only \
                 an older one: {}",
                behind.join(", ")
            )
        })
    }

    /// The newest version that every node can run, if that is above the one in force.
    fn next(&self) -> Option<Version> {
        let next = self.newest.values().min().copied()?.min(Version::NEWEST);
        (next > self.active).then_some(next)
    }
}

/// SET CLUSTER SETTING version; without a value RESET, which there is not.
pub(super) async fn set(node: &SqlNode, value: Option<&ast::Expr>) -> Result<ExecResult> {
    let refused = |message: String| SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message);
    let Some(value) = value else {
        return Err(refused("the version of the cluster cannot be reset".to_owned()));
    };
    let wanted: Version = literal_text(value)?.trim().parse().map_err(|error| {
        let message = format!("invalid value for cluster setting version: {error}");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_position(value.pos().0)
    })?;
    if wanted > Version::NEWEST {
        return Err(refused(format!(
            "cannot raise the version to {wanted}: the binary of this node knows versions up to {}",
            Version::NEWEST
        )));
    }
    let stored = node.stored_version().await?;
    if let Some(why) = stored.refuse(wanted) {
        return Err(refused(why).with_hint(
            "Start every node with the newer binary, or decommission those that are gone.",
        ));
    }
    node.store_version(&stored, wanted).await?;
    node.refresh_settings().await?;
    Ok(ExecResult { tag: "SET CLUSTER SETTING".to_owned(), ..ExecResult::default() })
}

impl SqlNode {
    /// Raises the version of the cluster as far as every node can run it; returns it if it was
    /// raised.
    pub async fn finalize_version(&self) -> Result<Option<Version>> {
        if self.settings.get(crdb_settings::CLUSTER_VERSION) >= Version::NEWEST {
            return Ok(None);
        }
        let stored = self.stored_version().await?;
        let Some(next) = stored.next() else { return Ok(None) };
        self.store_version(&stored, next).await?;
        Ok(Some(next))
    }

    async fn stored_version(&self) -> Result<Stored> {
        let mut batch = Batch::new();
        batch.get(layout::setting_key("version"));
        batch.scan(&layout::node_descriptor_span(), 0, 0, false);
        batch.scan(&layout::liveness_record_span(), 0, 0, false);
        let mut reply = sql(self.kv.send(batch, None, None).await)?;
        let damaged = |what: &str| SqlError::new(SqlState::OBJECT_NOT_IN_STATE, what.to_owned());
        let text = reply.value(0)?;
        let active = match &text {
            // A cluster of version 0.1 stored none. Its nodes raised their stores as they started.
            None => Version::OLDEST,
            Some(text) => std::str::from_utf8(text)
                .ok()
                .and_then(|text| text.parse().ok())
                .ok_or_else(|| damaged("the stored version of the cluster cannot be read"))?,
        };
        let mut newest = BTreeMap::new();
        for row in reply.page(1)?.whole()? {
            let descriptor = NodeDescriptor::decode(row.value)
                .map_err(|_| damaged("the stored descriptor of a node cannot be read"))?;
            newest.insert(NodeId(descriptor.node_id), Version::named(descriptor.newest_version));
        }
        for row in reply.page(2)?.whole()? {
            let record = LivenessRecord::decode(&row.value)
                .map_err(|_| damaged("the liveness record of a node cannot be read"))?;
            if record.membership == Membership::Decommissioned {
                newest.remove(&record.node);
            } else {
                // It has not said anything yet.
                newest.entry(record.node).or_insert(Version::FIRST);
            }
        }
        Ok(Stored { text, active, newest })
    }

    async fn store_version(&self, stored: &Stored, next: Version) -> Result<()> {
        let mut batch = Batch::new();
        let key = layout::setting_key("version");
        batch.conditional_put(key, next.to_string().into(), stored.text.clone());
        sql(self.kv.send(batch, None, None).await).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_raised_to_what_every_node_can_run() {
        let version = |step| Version::new(0, 1, step);
        let stored = |active, newest: &[u32]| Stored {
            text: None,
            active: version(active),
            newest: (1..).map(NodeId).zip(newest.iter().map(|step| version(*step))).collect(),
        };
        let refused =
            |active, newest: &[u32], wanted| stored(active, newest).refuse(version(wanted));
        assert_eq!(refused(1, &[3, 2, 3], 2), None);
        assert_eq!(refused(2, &[3, 2, 3], 2), None);
        let behind = refused(1, &[3, 2, 0], 3).unwrap();
        assert!(behind.ends_with(": n2 (0.1-2), n3 (0.1)"), "{behind}");
        assert!(refused(2, &[3, 3, 3], 1).unwrap().contains("never goes back"));
        assert_eq!(stored(0, &[]).next(), None);
        assert_eq!(stored(0, &[0, u32::MAX]).next(), None);
        // Never above what this binary knows itself.
        assert_eq!(
            stored(0, &[u32::MAX]).next(),
            Some(Version::NEWEST).filter(|v| *v > version(0))
        );
    }
}
