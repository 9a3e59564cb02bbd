//! The views that the page polls, each made from admin calls or from one query.

use axum::http::StatusCode;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    CertificatesRequest, ClusterStatusRequest, ClusterStatusResponse, DistributionRequest,
    HistoryRequest, HistoryResponse, MovesRequest, RangeDetailsRequest, RecordedResidencyRequest,
    WhatIfRequest,
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::backend::{AdminChannel, Backend};
use crate::charts::{self, ChartOptions};
use crate::error::ApiError;
use crate::limits::Limits;
use crate::overview::{self, Facts, LeaseMoveFilter};

/// The queries, without their LIMIT. None contains text from the client.
const STATEMENTS: &str = "SELECT * FROM crdb_internal.cluster_statement_stats ORDER BY total_seconds IS NOT NULL, \
     total_seconds DESC";
/// Only internal sessions have no client address.
const SESSIONS: &str = "SELECT node_id, user_name, client_address, application_name, active_queries, \
     last_active_query, kv_txn, alloc_bytes, now() - session_start AS age, \
     now() - active_query_start AS running FROM crdb_internal.cluster_sessions \
     WHERE client_address IS DISTINCT FROM '' \
     ORDER BY user_name IS NOT NULL, active_query_start NULLS LAST, kv_txn IS NULL, session_start";
const LOCK_WAITS: &str = "SELECT * FROM crdb_internal.cluster_lock_waits ORDER BY duration DESC";
const JOBS: &str = "SELECT job_id::text, job_type, description, user_name, status, running_status, created, \
     finished, fraction_completed, error, coordinator_id FROM crdb_internal.jobs \
     ORDER BY finished IS NOT NULL, created DESC";
const RUNNING_JOBS: &str = "SELECT job_type, description, status, running_status, fraction_completed \
     FROM crdb_internal.jobs WHERE finished IS NULL ORDER BY created";
const EVENTS: &str = "SELECT \"timestamp\", \"eventType\" AS type, \"reportingID\" AS node_id, info \
     FROM system.recent_events ORDER BY \"timestamp\" DESC";

/// The parameters of all views.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Parameters {
    /// Node ids, separated by commas.
    nodes: String,
    table: u64,
    range: u64,
    problems: bool,
    hot: bool,
    node: u32,
    minutes: u32,
    width: u32,
}

/// A user's access to the views.
pub(crate) struct Viewer<'a> {
    pub(crate) backend: &'a dyn Backend,
    pub(crate) user: String,
    pub(crate) limits: Limits,
    pub(crate) lease_moves: &'a Mutex<LeaseMoveFilter>,
}

impl Viewer<'_> {
    pub(crate) async fn view(&self, name: &str, given: Parameters) -> Result<Value, ApiError> {
        let Limits { rows_max, activity_rows_max, .. } = self.limits;
        match name {
            "overview" => self.overview().await,
            "moves" => self.moves().await,
            "what-if" => self.what_if(&given.nodes).await,
            "data" => {
                let request = DistributionRequest { table_id: given.table };
                Ok(json!(self.admin().distribution(request).await?.into_inner()))
            }
            "residency" => self.residency().await,
            "ranges" => {
                let Parameters { range: range_id, table: table_id, problems, hot, .. } = given;
                let request =
                    RangeDetailsRequest { range_id, table_id, problems, hot, limit: rows_max };
                Ok(json!(self.admin().range_details(request).await?.into_inner()))
            }
            "charts" => {
                let Parameters { node, minutes, width, .. } = given;
                let options = ChartOptions { node, minutes, width };
                let charts = charts::draw_all(&self.history(false).await?, options);
                charts.map_err(|error| ApiError(StatusCode::INTERNAL_SERVER_ERROR, error))
            }
            "network" => Ok(network(self.history(true).await?)),
            "statements" => self.rows(STATEMENTS, activity_rows_max).await,
            "sessions" => self.rows(SESSIONS, activity_rows_max).await,
            "lock-waits" => self.rows(LOCK_WAITS, activity_rows_max).await,
            "jobs" => self.rows(JOBS, rows_max).await,
            "running-jobs" => self.rows(RUNNING_JOBS, rows_max).await,
            "events" => self.rows(EVENTS, rows_max).await,
            _ => Err(ApiError(StatusCode::NOT_FOUND, "there is no such view".to_owned())),
        }
    }

    fn admin(&self) -> AdminClient<AdminChannel> {
        AdminClient::new(self.backend.admin(&self.user)).max_decoding_message_size(usize::MAX)
    }

    async fn status(&self) -> Result<ClusterStatusResponse, ApiError> {
        Ok(self.admin().cluster_status(ClusterStatusRequest {}).await?.into_inner())
    }

    async fn history(&self, latest_only: bool) -> Result<HistoryResponse, ApiError> {
        Ok(self.admin().history(HistoryRequest { latest_only }).await?.into_inner())
    }

    async fn rows(&self, query: &str, limit: u32) -> Result<Value, ApiError> {
        let query = format!("{query} LIMIT {}", u64::from(limit) + 1);
        let mut rows = self.backend.query(&self.user, &query).await?;
        let is_truncated = rows.len() as u64 > u64::from(limit);
        rows.truncate(rows.len() - usize::from(is_truncated));
        Ok(json!({ "rows": rows, "is_truncated": is_truncated }))
    }

    /// Makes the overview from the node's own memory, so that no other node can delay it.
    async fn overview(&self) -> Result<Value, ApiError> {
        let (status, now) = (self.status().await?, self.backend.now());
        let status = self.lease_moves.lock().apply(status, now, self.limits.earlier_status_ttl);
        let certificates = self.admin().certificates(CertificatesRequest {}).await?.into_inner();
        // A node has no history until its store is open.
        let history = self.history(true).await.ok();
        let facts = Facts { status, certificates, history, now };
        Ok(json!(overview::describe(&facts)))
    }

    async fn moves(&self) -> Result<Value, ApiError> {
        let mut moves = self.admin().moves(MovesRequest {}).await?.into_inner();
        moves.moves.truncate(usize::try_from(self.limits.rows_max).unwrap_or(usize::MAX));
        Ok(json!(moves))
    }

    async fn what_if(&self, nodes: &str) -> Result<Value, ApiError> {
        let nodes = nodes.split_terminator(',').map(str::parse).collect::<Result<_, _>>();
        let nodes = nodes.map_err(|_| ApiError::bad_request("nodes must be a list of node ids"))?;
        let request = WhatIfRequest { nodes, localities: Vec::new() };
        let answer = self.admin().what_if(request).await?.into_inner();
        Ok(json!({ "notes": answer.notes(), "answer": answer }))
    }

    /// Returns the residency verdict of each zone configuration, as of the last check.
    async fn residency(&self) -> Result<Value, ApiError> {
        let report =
            self.admin().recorded_residency(RecordedResidencyRequest {}).await?.into_inner();
        let zones = report.zones.into_iter().filter_map(|zone| {
            let residency = zone.residency?;
            let verdict = json!({
                "name": zone.name,
                "verdict": residency.verdict().as_str_name(),
                "summary": residency.summary,
            });
            Some(verdict)
        });
        let age =
            self.backend.now().as_secs().saturating_sub(report.checked_at_nanos / 1_000_000_000);
        Ok(json!({ "zones": zones.collect::<Vec<_>>(), "age_seconds": age }))
    }
}

/// Returns each node's newest measurements of its peers.
fn network(history: HistoryResponse) -> Value {
    let nodes = history.samples.into_iter().map(|sample| {
        let age = history.now_nanos.saturating_sub(sample.at_nanos);
        json!({
            "node_id": sample.node_id,
            "age_seconds": age / 1_000_000_000,
            "is_stale": age > 2 * history.interval_nanos.max(1_000_000_000),
            "links": sample.links,
        })
    });
    let limit = history.clock_offset_limit_nanos;
    json!({ "nodes": nodes.collect::<Vec<_>>(), "clock_offset_limit_nanos": limit })
}
