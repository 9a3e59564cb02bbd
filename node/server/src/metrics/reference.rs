//! Generates `docs/reference/metrics.md`, apart from the operator's section at its end.

use crdb_keys::NodeId;
use crdb_proto::kv::CriticalLocality;
use crdb_proto::peer::StoreStats;
use crdb_sql::BackupHealth;
use crdb_testkit::reference::{Manual, metric_table, notice};

use super::{Destination, MetricValues, Metrics};

const PAGE: &str = "metrics.md";

const INTRODUCTION: &str = "\
[Monitoring](../operate/monitoring.md) has the scrape configuration, alert rules and dashboards. A \
metric with labels is absent
until it has a series.

## Nodes

Each node serves these at `/metrics` and `/_status/vars` of its HTTP port. Many have CockroachDB's \
names. Most running totals have the
type gauge; they restart at 0 with the process, so `rate()` applies to them. The metrics of \
backups are the same on every node, and
appear a moment after its start.
";

#[test]
fn the_reference_of_the_metrics_is_current() {
    let metrics = Metrics::default();
    metrics.backups.set(BackupHealth::default());
    metrics.faults.set(&StoreStats::default(), [NodeId(1)]);
    metrics.batches_sent.get_or_create(&Destination { node: 1, kind: "rows" }).inc();
    let locality = "region=a".to_owned();
    metrics.set_critical_localities(vec![CriticalLocality { locality, ranges: 1 }]);
    let scrape = metrics.encode(&MetricValues::default());
    let table = metric_table(&scrape, &format!("{:?}", metrics.registry));

    let manual = Manual::find(env!("CARGO_MANIFEST_DIR"));
    let (_, operator) = manual.split(PAGE, "\n## Operator\n");
    let notice = notice(file!());
    manual.assert_page(PAGE, &format!("# Metrics\n\n{notice}\n{INTRODUCTION}{table}{operator}"));
}
