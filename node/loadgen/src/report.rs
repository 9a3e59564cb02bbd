//! The progress lines and the summary of a run.

use std::io::Write as _;
use std::time::Duration;

use serde::Serialize;

use crate::stats::Figures;

/// The headings of [`lines`].
pub(crate) const HEADINGS: &str = "  elapsed  operation         count      ops/s  retries  errors    \
                                   p50 ms    p95 ms    p99 ms    max ms\n";

/// The format of the summary.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

/// The result of a run, without its ramp.
#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    pub(crate) workload: &'static str,
    pub(crate) seed: u64,
    pub(crate) elapsed_seconds: f64,
    pub(crate) operations: Vec<Figures>,
    /// The new orders per minute of TPC-C.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tpmc: Option<f64>,
}

impl Summary {
    pub(crate) fn render(&self, format: Format) -> String {
        match format {
            Format::Json => serde_json::to_string(self).expect("all keys are strings") + "\n",
            Format::Text => {
                let lines = lines(Duration::from_secs_f64(self.elapsed_seconds), &self.operations);
                let total: f64 = self.operations.iter().map(|figures| figures.per_second).sum();
                let tpmc = self.tpmc.map(|tpmc| format!(", {tpmc:.1} tpmC")).unwrap_or_default();
                format!("\n{HEADINGS}{lines}\n{}: {total:.1} ops/s{tpmc}\n", self.workload)
            }
        }
    }
}

/// Formats a line for each operation.
pub(crate) fn lines(elapsed: Duration, operations: &[Figures]) -> String {
    let line = |figures: &Figures| {
        let Figures { name, count, per_second, retries, errors, .. } = figures;
        let latencies = [figures.p50_ms, figures.p95_ms, figures.p99_ms, figures.max_ms];
        let latencies = latencies.map(|millis| format!(" {millis:>9.2}")).concat();
        format!(
            "{:>8.1}s  {name:<12} {count:>10} {per_second:>10.1} {retries:>8} {errors:>7}\
             {latencies}\n",
            elapsed.as_secs_f64()
        )
    };
    operations.iter().map(line).collect()
}

/// Prints text on standard error.
pub(crate) fn print_progress(text: &str) {
    // A failed write to stderr cannot be reported.
    drop(std::io::stderr().write_all(text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::stats::{Event, Stats};

    #[test]
    fn summaries() {
        let mut stats = Stats::new(&["newOrder", "orderStatus"]);
        stats.record("newOrder", Event::Success(Duration::from_micros(1500)));
        stats.record("newOrder", Event::Retry);
        let operations = stats.figures(Duration::from_secs(2));
        let summary = Summary {
            workload: "tpcc",
            seed: 7,
            elapsed_seconds: 2.0,
            operations,
            tpmc: Some(30.0),
        };
        expect![[r#"

              elapsed  operation         count      ops/s  retries  errors    p50 ms    p95 ms    p99 ms    max ms
                 2.0s  newOrder              1        0.5        1       0      1.50      1.50      1.50      1.50
                 2.0s  orderStatus           0        0.0        0       0      0.00      0.00      0.00      0.00

            tpcc: 0.5 ops/s, 30.0 tpmC
        "#]].assert_eq(&summary.render(Format::Text));
        expect![[r#"
            {"workload":"tpcc","seed":7,"elapsed_seconds":2.0,"operations":[{"name":"newOrder","count":1,"per_second":0.5,"retries":1,"errors":0,"p50_ms":1.5,"p95_ms":1.5,"p99_ms":1.5,"max_ms":1.5},{"name":"orderStatus","count":0,"per_second":0.0,"retries":0,"errors":0,"p50_ms":0.0,"p95_ms":0.0,"p99_ms":0.0,"max_ms":0.0}],"tpmc":30.0}
        "#]].assert_eq(&summary.render(Format::Json));
    }
}
