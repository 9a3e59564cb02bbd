//! The `crdb_internal` tables about nodes and stores. They use cached status, so they work while
//! ranges are unavailable.

use crdb_proto::admin::{Liveness, Membership, NodeStatus};
use crdb_proto::kv::NodeDescriptor;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Json, Result, Row, SqlType as S};

use super::virtual_table::text;

pub(super) const GOSSIP_NODES: [(&str, S); 16] = [
    ("node_id", S::Int8),
    ("network", S::Text),
    ("address", S::Text),
    ("advertise_address", S::Text),
    ("sql_network", S::Text),
    ("sql_address", S::Text),
    ("advertise_sql_address", S::Text),
    ("attrs", S::Jsonb),
    ("locality", S::Text),
    ("cluster_name", S::Text),
    ("server_version", S::Text),
    ("build_tag", S::Text),
    ("started_at", S::Timestamp),
    ("is_live", S::Bool),
    ("ranges", S::Int8),
    ("leases", S::Int8),
];

pub(super) const GOSSIP_LIVENESS: [(&str, S); 7] = [
    ("node_id", S::Int8),
    ("epoch", S::Int8),
    ("expiration", S::Text),
    ("draining", S::Bool),
    ("decommissioning", S::Bool),
    ("membership", S::Text),
    ("updated_at", S::Timestamp),
];

pub(super) const KV_NODE_STATUS: [(&str, S); 9] = [
    ("node_id", S::Int8),
    ("network", S::Text),
    ("address", S::Text),
    ("attrs", S::Jsonb),
    ("locality", S::Text),
    ("server_version", S::Text),
    ("tag", S::Text),
    ("started_at", S::Timestamp),
    ("updated_at", S::Timestamp),
];

pub(super) const KV_STORE_STATUS: [(&str, S); 7] = [
    ("node_id", S::Int8),
    ("store_id", S::Int8),
    ("attrs", S::Jsonb),
    ("capacity", S::Int8),
    ("available", S::Int8),
    ("used", S::Int8),
    ("metrics", S::Jsonb),
];

/// Returns the descriptor and cached status of each node, in id order.
fn nodes(info: &SessionInfo) -> Vec<(NodeDescriptor, NodeStatus)> {
    let known = info.node.peers().map(|peers| peers.status()).unwrap_or_default();
    let mut known: Vec<_> = known
        .into_iter()
        .filter_map(|mut node| node.descriptor.take().map(|descriptor| (descriptor, node)))
        .collect();
    known.sort_by_key(|(descriptor, _)| descriptor.node_id);
    known
}

fn int(value: u64) -> Datum {
    Datum::Int(i64::try_from(value).unwrap_or(i64::MAX))
}

fn time(nanos: u64) -> Datum {
    match i64::try_from(nanos / 1000) {
        Ok(micros) if micros > 0 => Datum::Timestamp(micros.into()),
        _ => Datum::Null,
    }
}

/// Returns the `attrs` column, which is always empty.
fn attributes() -> Datum {
    Datum::json(Json::Array(Vec::new()))
}

fn locality(descriptor: &NodeDescriptor) -> Datum {
    let tiers = descriptor.locality.iter().map(|tier| format!("{}={}", tier.key, tier.value));
    Datum::text(tiers.collect::<Vec<_>>().join(","))
}

pub(super) fn gossip_nodes(info: &SessionInfo) -> Result<Vec<Row>> {
    let row = |(descriptor, node): (NodeDescriptor, NodeStatus)| {
        let (rpc, sql) = (text(descriptor.address.as_str()), text(descriptor.sql_address.as_str()));
        vec![
            Datum::Int(descriptor.node_id.into()),
            text("tcp"),
            rpc.clone(),
            rpc,
            text("tcp"),
            sql.clone(),
            sql,
            attributes(),
            locality(&descriptor),
            text(""),
            text(descriptor.build_tag.as_str()),
            text(descriptor.build_tag.as_str()),
            time(descriptor.started_at_nanos),
            Datum::Bool(node.liveness() == Liveness::Live),
            int(node.replicas),
            int(node.leases),
        ]
    };
    Ok(nodes(info).into_iter().map(row).collect())
}

pub(super) fn gossip_liveness(info: &SessionInfo) -> Result<Vec<Row>> {
    let row = |(descriptor, node): (NodeDescriptor, NodeStatus)| {
        let expires = node.expires_at_nanos;
        let expiration = format!("{}.{:09},0", expires / 1_000_000_000, expires % 1_000_000_000);
        let membership = match node.membership() {
            Membership::Active => "active",
            Membership::Decommissioning => "decommissioning",
            Membership::Decommissioned => "decommissioned",
        };
        vec![
            Datum::Int(descriptor.node_id.into()),
            int(node.epoch),
            Datum::text(expiration),
            Datum::Bool(node.draining),
            Datum::Bool(node.membership() != Membership::Active),
            text(membership),
            time(node.updated_at_nanos),
        ]
    };
    Ok(nodes(info).into_iter().map(row).collect())
}

pub(super) fn kv_node_status(info: &SessionInfo) -> Result<Vec<Row>> {
    let row = |(descriptor, node): (NodeDescriptor, NodeStatus)| {
        vec![
            Datum::Int(descriptor.node_id.into()),
            text("tcp"),
            text(descriptor.address.as_str()),
            attributes(),
            locality(&descriptor),
            text(descriptor.build_tag.as_str()),
            text(descriptor.build_tag.as_str()),
            time(descriptor.started_at_nanos),
            time(node.updated_at_nanos),
        ]
    };
    Ok(nodes(info).into_iter().map(row).collect())
}

pub(super) fn kv_store_status(info: &SessionInfo) -> Result<Vec<Row>> {
    let row = |(descriptor, node): (NodeDescriptor, NodeStatus)| {
        let sums = node.sums.unwrap_or_default();
        let metrics = Json::counters(&[
            ("replicas", node.replicas.into()),
            ("replicas.leaders", node.leaders.into()),
            ("replicas.leaseholders", node.leases.into()),
            ("ranges.unavailable", node.ranges_unavailable.into()),
            ("ranges.underreplicated", node.ranges_underreplicated.into()),
            ("livebytes", sums.live_bytes.into()),
            ("keybytes", sums.key_bytes.into()),
            ("valbytes", sums.val_bytes.into()),
            ("intentbytes", sums.intent_bytes.into()),
            ("sysbytes", node.log_bytes.into()),
        ]);
        vec![
            Datum::Int(descriptor.node_id.into()),
            // A node has one store, whose id equals the node's.
            Datum::Int(descriptor.node_id.into()),
            attributes(),
            int(node.capacity_bytes),
            int(node.capacity_bytes.saturating_sub(node.used_bytes)),
            int(node.used_bytes),
            Datum::json(metrics),
        ]
    };
    Ok(nodes(info).into_iter().map(row).collect())
}
