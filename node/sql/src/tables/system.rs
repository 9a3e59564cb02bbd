//! `system.eventlog`, the cluster's event log under the name that CockroachDB uses, and
//! `system.recent_events`, its newest rows.

use crdb_keys::layout;
use crdb_proto::kv::Event;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::system_names::SYSTEM;
use crdb_value::{Datum, Result, Row, SqlError, SqlState, SqlType as S};
use futures::FutureExt as _;
use prost::Message as _;

use super::virtual_table::{Rows, VirtualTable, int, text};
use crate::tables::range_columns::micros;

const COLUMNS: &[(&str, S)] = &[
    ("timestamp", S::Timestamp),
    ("eventType", S::Text),
    ("reportingID", S::Int8),
    ("info", S::Text),
    ("uniqueID", S::Bytea),
];

pub(super) const TABLES: &[VirtualTable] = &[
    VirtualTable {
        schema: SYSTEM,
        name: "eventlog",
        oid: 14_101,
        columns: COLUMNS,
        rows: Rows::Fetched(|info| events(info).boxed()),
    },
    VirtualTable {
        schema: SYSTEM,
        name: "recent_events",
        oid: 14_105,
        columns: COLUMNS,
        rows: Rows::Fetched(|info| recent_events(info).boxed()),
    },
];

async fn events(info: &SessionInfo) -> Result<Vec<Row>> {
    let mut batch = Batch::new();
    batch.scan(&layout::event_span(), 0, 0, false);
    decode(sql(info.node.kv.send(batch, None, None).await)?.page(0)?.all_rows()?)
}

/// Returns the newest events, at a cost that does not grow with the log.
async fn recent_events(info: &SessionInfo) -> Result<Vec<Row>> {
    let (mut left, mut found) = (vec![layout::event_span()], Vec::new());
    let wanted = info.node.limits.recent_events;
    while let Some(span) = left.pop().filter(|_| (found.len() as u64) < wanted) {
        let mut batch = Batch::new();
        batch.scan(&span, wanted - found.len() as u64, 0, true);
        found
            .extend(sql(info.node.kv.send(batch, None, None).await)?.page(0)?.into_rows(&mut left));
    }
    decode(found)
}

fn decode(found: Vec<crdb_proto::kv::KeyValue>) -> Result<Vec<Row>> {
    let row = |row: crdb_proto::kv::KeyValue| {
        let event = Event::decode(row.value).map_err(|error| {
            let message = format!("an event does not decode: {error}");
            SqlError::new(SqlState::DATA_CORRUPTED, message)
        })?;
        Ok(vec![
            micros(event.at.map(Into::into).unwrap_or_default()),
            text(event.r#type),
            int(event.reporting_node),
            text(event.info),
            Datum::Bytes(event.id.to_vec().into()),
        ])
    };
    found.into_iter().map(row).collect()
}
