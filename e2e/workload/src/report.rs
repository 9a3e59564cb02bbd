//! The report of a run, as a table row and as JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::history::{Call, Outcome};
use crate::verdict::{Validity, Verdict};

/// The share of calls with an unknown outcome above which a run is inconclusive.
const MAX_UNKNOWN_SHARE: f64 = 0.10;

/// The number of calls by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CallCounts {
    /// All calls.
    pub attempted: u64,
    /// The calls that took effect.
    pub ok: u64,
    /// The calls that had no effect.
    pub fail: u64,
    /// The calls with an unknown outcome.
    pub info: u64,
}

impl CallCounts {
    /// Counts the calls of a history.
    pub fn of<O>(calls: &[Call<O>]) -> CallCounts {
        let mut counts = CallCounts::default();
        for call in calls {
            counts.attempted += 1;
            match call.outcome {
                Outcome::Ok => counts.ok += 1,
                Outcome::Fail => counts.fail += 1,
                Outcome::Info => counts.info += 1,
            }
        }
        counts
    }
}

/// The report for one run of one workload under one nemesis.
#[derive(Clone, Debug, Serialize)]
pub struct RunReport {
    /// The workload.
    pub workload: String,
    /// The nemesis.
    pub nemesis: String,
    /// The time for which the clients ran.
    pub seconds: f64,
    /// The call counts.
    #[serde(flatten)]
    pub calls: CallCounts,
    /// The number of calls that succeeded during a fault.
    pub ok_during_faults: u64,
    /// The number of injected faults, by kind.
    pub faults: BTreeMap<String, u64>,
    /// The first error for each kind of fault that could not be injected.
    pub refused: BTreeMap<String, String>,
    /// The number of failed calls, by the start of their error message.
    pub failures: BTreeMap<String, u64>,
    /// The verdict: `valid`, `INVALID` or `unknown`.
    pub verdict: String,
    /// The anomalies found, or the reasons why the run is inconclusive.
    pub findings: Vec<String>,
    /// Observations that do not affect the verdict.
    pub notes: Vec<String>,
    /// The checker's running time, in milliseconds.
    pub checker_ms: u128,
    /// The seed of the run.
    pub seed: u64,
    /// The path of the saved history, if the run was not valid.
    pub history: Option<String>,
}

impl RunReport {
    /// Whether the run was conclusive and found no anomaly.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.verdict == "valid"
    }

    /// Whether the run found an anomaly.
    #[must_use]
    pub fn is_invalid(&self) -> bool {
        self.verdict == "INVALID"
    }
}

/// Returns the name of a verdict in reports.
#[must_use]
pub fn verdict_name(verdict: &Verdict) -> &'static str {
    match verdict.validity {
        Validity::Valid => "valid",
        Validity::Invalid => "INVALID",
        Validity::Unknown => "unknown",
    }
}

/// Counts the failed calls by the start of their error message.
#[must_use]
pub fn reasons<O>(calls: &[Call<O>]) -> BTreeMap<String, u64> {
    reasons_of(calls.iter().filter_map(|call| call.error.as_deref()))
}

/// Counts errors by the start of their message.
#[must_use]
pub fn reasons_of<'a>(errors: impl Iterator<Item = &'a str>) -> BTreeMap<String, u64> {
    let mut reasons = BTreeMap::new();
    for error in errors {
        // Drop the digits, so that errors that differ only in keys and ids are grouped.
        let words: String = error.chars().filter(|c| !c.is_ascii_digit()).take(120).collect();
        let state: String = error.chars().take(5).collect();
        let known = state.chars().all(|c| c.is_ascii_alphanumeric());
        let key = if known && error.get(5..6) == Some(":") {
            format!("{state}{}", words.split_once(':').map_or("", |(_, rest)| rest))
        } else {
            words
        };
        *reasons.entry(key).or_default() += 1;
    }
    reasons
}

/// Returns the reason why a run is inconclusive, if it is. On top of the allowed share,
/// `interrupted` calls may have an unknown outcome because faults cut them off.
#[must_use]
pub fn inconclusive_reason(
    counts: CallCounts,
    least: u64,
    interrupted: u64,
    kinds: &BTreeMap<String, bool>,
) -> Option<String> {
    if counts.ok < least {
        return Some(format!("only {} calls succeeded, {least} are needed", counts.ok));
    }
    if counts.info.saturating_sub(interrupted) as f64 > counts.attempted as f64 * MAX_UNKNOWN_SHARE
    {
        return Some(format!("{} of {} outcomes are unknown", counts.info, counts.attempted));
    }
    let missing: Vec<&str> =
        kinds.iter().filter(|(_, ok)| !**ok).map(|(kind, _)| kind.as_str()).collect();
    (!missing.is_empty())
        .then(|| format!("no call of these kinds succeeded: {}", missing.join(", ")))
}

/// Returns the kind of a call, which is the name of its enum variant.
#[must_use]
pub fn kind<O: Serialize>(op: &O) -> String {
    let value = serde_json::to_value(op).unwrap_or_default();
    match value.as_object().and_then(|object| object.keys().next()) {
        Some(kind) => kind.clone(),
        None => "transaction".to_owned(),
    }
}

/// Returns the kinds of calls in a history, and whether any call of each kind succeeded.
#[must_use]
pub fn kinds<O: Serialize>(calls: &[Call<O>]) -> BTreeMap<String, bool> {
    let mut kinds = BTreeMap::new();
    for call in calls {
        *kinds.entry(kind(&call.requested)).or_default() |= call.is_ok();
    }
    kinds
}

/// Displays reports as a table.
#[derive(Debug)]
pub struct ReportTable<'a>(pub &'a [RunReport]);

/// Returns the header line of the table.
#[must_use]
pub fn table_header() -> String {
    line([
        "workload", "nemesis", "s", "ok", "ok/s", "fail", "info", "faults", "check ms", "verdict",
        "seed",
    ])
}

fn line<T: fmt::Display>(cells: [T; 11]) -> String {
    let [workload, nemesis, seconds, ok, rate, fail, info, faults, judged, verdict, seed] = cells;
    format!(
        "{workload:<12} {nemesis:<18} {seconds:>6} {ok:>8} {rate:>7} {fail:>8} {info:>6} \
         {faults:>6} {judged:>9} {verdict:>8}  {seed}"
    )
}

/// Displays the report as a table row.
impl fmt::Display for RunReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&line([
            self.workload.clone(),
            self.nemesis.clone(),
            format!("{:.1}", self.seconds),
            self.calls.ok.to_string(),
            format!("{:.0}", self.calls.ok as f64 / self.seconds.max(0.1)),
            self.calls.fail.to_string(),
            self.calls.info.to_string(),
            self.faults.values().sum::<u64>().to_string(),
            self.checker_ms.to_string(),
            self.verdict.clone(),
            self.seed.to_string(),
        ]))
    }
}

impl fmt::Display for ReportTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", table_header())?;
        self.0.iter().try_for_each(|run| writeln!(f, "{run}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_with_too_little_evidence_is_inconclusive() {
        let counts = CallCounts { attempted: 100, ok: 80, fail: 20, info: 0 };
        let kinds = BTreeMap::from([("read".to_owned(), true)]);
        assert_eq!(inconclusive_reason(counts, 80, 0, &kinds), None);
        assert!(inconclusive_reason(counts, 81, 0, &kinds).is_some());
        assert!(inconclusive_reason(CallCounts { info: 11, ..counts }, 1, 0, &kinds).is_some());
        assert!(inconclusive_reason(CallCounts { info: 11, ..counts }, 1, 5, &kinds).is_none());
        let kinds = BTreeMap::from([("read".to_owned(), false)]);
        assert!(inconclusive_reason(counts, 1, 0, &kinds).is_some());
    }
}
