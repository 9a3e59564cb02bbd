//! `system.eventlog`, the cluster's event log under the name that CockroachDB uses.

use crdb_keys::layout;
use crdb_proto::kv::Event;
use crdb_value::system_names::SYSTEM;
use crdb_value::{Datum, Result, Row, SqlError, SqlState, SqlType as S};
use futures::FutureExt as _;
use prost::Message as _;

use super::virtual_table::{Rows, VirtualTable, int, text};
use crate::context::SessionInfo;
use crate::kv::{Batch, sql};
use crate::tables::range_columns::micros;

pub(super) const TABLES: &[VirtualTable] = &[VirtualTable {
    schema: SYSTEM,
    name: "eventlog",
    oid: 14_101,
    columns: &[
        ("timestamp", S::Timestamp),
        ("eventType", S::Text),
        ("reportingID", S::Int8),
        ("info", S::Text),
        ("uniqueID", S::Bytea),
    ],
    rows: Rows::Fetched(|info| events(info).boxed()),
}];

async fn events(info: &SessionInfo) -> Result<Vec<Row>> {
    let mut batch = Batch::new();
    batch.scan(&layout::event_span(), 0, 0, false);
    let found = sql(info.node.kv.send(batch, None, None).await)?.page(0)?.all_rows()?;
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
