//! Raising the cluster version, by SET CLUSTER SETTING version or automatically once every node
//! runs a newer binary.
//!
//! At each start, a node records in its descriptor which versions its binary supports. The cluster
//! version is raised only to one that all nodes support, including those that are down but not
//! those that were decommissioned. A node that later starts or joins with an older binary is
//! rejected by the others and exits.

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
use crate::audit::AuditEvent;
use crate::kv::{Batch, sql};
use crate::node::SqlNode;

/// The stored cluster version, and the versions that the nodes support.
#[derive(Debug)]
struct StoredVersion {
    /// The raw value of the setting, for the conditional put.
    text: Option<Bytes>,
    active: Version,
    /// The newest version that each node supported at its last start.
    newest: BTreeMap<NodeId, Version>,
}

impl StoredVersion {
    /// Returns the reason why the version cannot be raised to `wanted`, if there is one.
    fn upgrade_blocker(&self, wanted: Version) -> Option<String> {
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

    /// Returns the newest version that all nodes support, if it is above the active one.
    fn next(&self) -> Option<Version> {
        let next = self.newest.values().min().copied()?.min(Version::NEWEST);
        (next > self.active).then_some(next)
    }
}

/// Runs SET CLUSTER SETTING version. RESET, which has no value, is rejected.
pub(super) async fn set(
    node: &SqlNode,
    value: Option<&ast::Expr>,
    event: &AuditEvent,
) -> Result<ExecResult> {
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
    if let Some(why) = stored.upgrade_blocker(wanted) {
        return Err(refused(why).with_hint(
            "Start every node with the newer binary, or decommission those that are gone.",
        ));
    }
    node.store_version(&stored, wanted, Some(event)).await?;
    node.refresh_settings().await?;
    Ok(ExecResult { tag: "SET CLUSTER SETTING".to_owned(), ..ExecResult::default() })
}

impl SqlNode {
    /// Raises the cluster version to the newest that all nodes support. Returns the new version if
    /// it changed.
    pub async fn finalize_version(&self) -> Result<Option<Version>> {
        if self.settings.get(crdb_settings::CLUSTER_VERSION) >= Version::NEWEST {
            return Ok(None);
        }
        let stored = self.stored_version().await?;
        let Some(next) = stored.next() else { return Ok(None) };
        self.store_version(&stored, next, None).await?;
        Ok(Some(next))
    }

    async fn stored_version(&self) -> Result<StoredVersion> {
        let mut batch = Batch::new();
        batch.get(layout::setting_key("version"));
        batch.scan(&layout::node_descriptor_span(), 0, 0, false);
        batch.scan(&layout::liveness_record_span(), 0, 0, false);
        let mut reply = sql(self.kv.send(batch, None, None).await)?;
        let damaged = |what: &str| SqlError::new(SqlState::OBJECT_NOT_IN_STATE, what.to_owned());
        let text = reply.value(0)?;
        let active = match &text {
            // A cluster created by version 0.1 has no stored version. Its nodes upgraded their
            // stores at startup.
            None => Version::OLDEST,
            Some(text) => std::str::from_utf8(text)
                .ok()
                .and_then(|text| text.parse().ok())
                .ok_or_else(|| damaged("the stored version of the cluster cannot be read"))?,
        };
        let mut newest = BTreeMap::new();
        for row in reply.page(1)?.all_rows()? {
            let descriptor = NodeDescriptor::decode(row.value)
                .map_err(|_| damaged("the stored descriptor of a node cannot be read"))?;
            newest
                .insert(NodeId(descriptor.node_id), Version::from_wire(descriptor.newest_version));
        }
        for row in reply.page(2)?.all_rows()? {
            let record = LivenessRecord::decode(&row.value)
                .map_err(|_| damaged("the liveness record of a node cannot be read"))?;
            if record.membership == Membership::Decommissioned {
                newest.remove(&record.node);
            } else {
                // A node without a descriptor has not reported its versions yet.
                newest.entry(record.node).or_insert(Version::FIRST);
            }
        }
        Ok(StoredVersion { text, active, newest })
    }

    async fn store_version(
        &self,
        stored: &StoredVersion,
        next: Version,
        event: Option<&AuditEvent>,
    ) -> Result<()> {
        let mut batch = Batch::new();
        let key = layout::setting_key("version");
        batch.conditional_put(key, next.to_string().into(), stored.text.clone());
        self.send_audited(batch, event).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_raised_to_what_every_node_can_run() {
        let version = |step| Version::new(0, 1, step);
        let stored = |active, newest: &[u32]| StoredVersion {
            text: None,
            active: version(active),
            newest: (1..).map(NodeId).zip(newest.iter().map(|step| version(*step))).collect(),
        };
        let refused = |active, newest: &[u32], wanted| {
            stored(active, newest).upgrade_blocker(version(wanted))
        };
        assert_eq!(refused(1, &[3, 2, 3], 2), None);
        assert_eq!(refused(2, &[3, 2, 3], 2), None);
        let behind = refused(1, &[3, 2, 0], 3).unwrap();
        assert!(behind.ends_with(": n2 (0.1-2), n3 (0.1)"), "{behind}");
        assert!(refused(2, &[3, 3, 3], 1).unwrap().contains("never goes back"));
        assert_eq!(stored(0, &[]).next(), None);
        assert_eq!(stored(0, &[0, u32::MAX]).next(), None);
        // The version never exceeds the newest that this binary knows.
        assert_eq!(
            stored(0, &[u32::MAX]).next(),
            Some(Version::NEWEST).filter(|v| *v > version(0))
        );
    }
}
