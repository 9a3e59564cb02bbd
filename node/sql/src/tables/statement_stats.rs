//! `crdb_internal.cluster_statement_stats`, the statement statistics of all nodes added up.
//!
//! An unreachable node gets one row with its id, and with `-- ` and the error as the fingerprint.

use std::collections::BTreeMap;

use crdb_keys::NodeId;
use crdb_proto::latency::Histogram;
use crdb_proto::peer::{InspectQuery, StatementStats};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::{Datum, Row, SqlType as S};
use futures::future::join_all;

use super::range_columns::ints;
use super::virtual_table::{int, text};

pub(super) const COLUMNS: [(&str, S); 15] = [
    ("fingerprint", S::Text),
    ("node_ids", S::Array(&S::Int8)),
    ("database_name", S::Text),
    ("user_name", S::Text),
    ("count", S::Int8),
    ("failures", S::Int8),
    ("retries", S::Int8),
    ("row_count", S::Int8),
    ("total_seconds", S::Float8),
    ("mean_seconds", S::Float8),
    ("p50_seconds", S::Float8),
    ("p99_seconds", S::Float8),
    ("max_seconds", S::Float8),
    ("last_run", S::TimestampTz),
    ("plan", S::Text),
];

/// The statistics of one fingerprint, database and user on several nodes.
#[derive(Default)]
struct Sum {
    stats: StatementStats,
    histogram: Histogram,
    nodes: Vec<u32>,
}

impl Sum {
    fn add(&mut self, node: NodeId, more: StatementStats) {
        let own = &mut self.stats;
        own.count += more.count;
        own.failures += more.failures;
        own.retries += more.retries;
        own.rows = own.rows.saturating_add(more.rows);
        own.total_micros = own.total_micros.saturating_add(more.total_micros);
        own.max_micros = own.max_micros.max(more.max_micros);
        self.histogram.add(&more.latency_buckets);
        self.nodes.push(node.get());
        if more.last_micros >= own.last_micros {
            (own.last_micros, own.plan) = (more.last_micros, more.plan);
        }
    }

    fn into_row(self, [fingerprint, database, user]: [String; 3]) -> Row {
        let Self { stats, histogram, nodes } = self;
        let seconds = |micros: f64| Datum::Float(micros / 1e6);
        let (total, max) = (stats.total_micros as f64, stats.max_micros as f64);
        let quantile = |fraction| seconds(histogram.quantile(fraction).unwrap_or(0.0).min(max));
        vec![
            text(fingerprint),
            ints(nodes),
            text(database),
            text(user),
            int(stats.count),
            int(stats.failures),
            int(stats.retries),
            int(stats.rows),
            seconds(total),
            seconds(total / stats.count.max(1) as f64),
            quantile(0.5),
            quantile(0.99),
            seconds(max),
            Datum::TimestampTz(i64::try_from(stats.last_micros).unwrap_or(i64::MAX).into()),
            if stats.plan.is_empty() { Datum::Null } else { text(stats.plan) },
        ]
    }
}

/// Returns the rows. Those of other users need VIEWACTIVITY.
pub(super) async fn rows(info: &SessionInfo) -> Vec<Row> {
    let (node, rights) = (&info.node, &info.env.rights);
    let mut reports = Vec::new();
    if let Some(peers) = node.peers() {
        let query = || InspectQuery { statements: true, ..InspectQuery::default() };
        let ask = async |id| (id, peers.inspect(id, query()).await.map(|it| it.statements));
        reports = join_all(peers.nodes().into_iter().map(ask)).await;
    }
    reports.push((node.node_id, Ok(node.statement_stats())));
    reports.sort_by_key(|(id, _)| *id);
    let sees_all = rights.has_system(SystemPrivilege::ViewActivity);
    let (mut rows, mut sums) = (Vec::new(), BTreeMap::<_, Sum>::new());
    for (id, report) in reports {
        let listed = report.unwrap_or_else(|reason| {
            let mut row = vec![text(format!("-- {reason}")), ints([id.get()])];
            row.resize(COLUMNS.len(), Datum::Null);
            rows.push(row);
            Vec::new()
        });
        for mut it in
            listed.into_iter().filter(|it| sees_all || rights.acts_as(&it.user, it.user_id))
        {
            let key = [&mut it.fingerprint, &mut it.database, &mut it.user].map(std::mem::take);
            sums.entry(key).or_default().add(id, it);
        }
    }
    rows.extend(sums.into_iter().map(|(key, sum)| sum.into_row(key)));
    rows
}
