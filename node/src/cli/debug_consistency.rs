//! `crdb debug check-consistency`: compares the replicas of ranges, one range after the other.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_proto::admin::{CheckConsistencyRequest, RangesRequest};
use crdb_proto::kv::{ConsistencyOutcome, ConsistencyReport, RangeDescriptor};
use crdb_shell::ConnectionArgs;
use crdb_shell::render::{Cell, Column, Format, render};
use tonic::Code;

use super::failure::Failure;
use super::output::{print_error, write_stdout};
use super::{client, values};

/// The exit code if replicas differ or are damaged.
const EXIT_INCONSISTENT: u8 = 2;
/// The exit code if nothing was found, but not all replicas were compared.
const EXIT_INCOMPLETE: u8 = 3;

/// The number of checks of a range while they are incomplete, as during a lease transfer.
const ATTEMPTS: u32 = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Flags of `debug check-consistency`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "A replica that differs from the majority, or is damaged, is replaced.

Exit status:
  0  all replicas agree
  1  the command failed
  2  replicas differ or are damaged
  3  nothing was found, but some replicas could not be compared

Examples:
  crdb debug check-consistency --insecure       check all ranges
  crdb debug check-consistency 12 --insecure    check one range")]
pub(crate) struct CheckConsistencyArgs {
    /// Ranges to check, such as 4 or r4 [default: all]
    #[arg(value_name = "RANGE_ID", value_parser = crdb_shell::names::range_id)]
    ranges: Vec<u64>,
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Output format [default: table on a terminal, tsv otherwise]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// Timeout for the check of one range
    #[arg(long, value_name = "DURATION", value_parser = values::parse_duration, default_value = "1h")]
    range_timeout: Duration,
}

/// Runs `debug check-consistency`.
pub(super) async fn run(args: &CheckConsistencyArgs) -> Result<ExitCode, Failure> {
    let mut admin = client::Admin::connect(&args.connection).await?;
    let request = RangesRequest { range_ids: args.ranges.clone(), ..RangesRequest::default() };
    let listed = admin.client.ranges(request).await.map_err(|status| admin.failure(&status))?;
    let ranges = listed.into_inner().ranges;
    admin.set_call_timeout(&args.connection, args.range_timeout).await?;
    let mut reports = Vec::new();
    for mut range in ranges.into_iter().filter_map(|range| range.descriptor) {
        // If the range has split since it was listed, each part is checked.
        loop {
            let report = check(&mut admin, &range).await?;
            print_error(&format!("r{}: {}\n", report.range_id, name(report.outcome())));
            let has_rest = range.start_key < report.end_key && report.end_key < range.end_key;
            range.start_key = report.end_key.clone();
            reports.push(report);
            if !has_rest {
                break;
            }
        }
    }
    write_stdout(&table(client::format_or_default(args.format), &reports))?;
    summarize(&reports)
}

/// Checks the range that holds the start key of `range`.
async fn check(
    admin: &mut client::Admin,
    range: &RangeDescriptor,
) -> Result<ConsistencyReport, Failure> {
    let mut attempts = 0;
    loop {
        let request = CheckConsistencyRequest { key: range.start_key.clone() };
        let report = match admin.client.check_consistency(request).await {
            Ok(response) => response.into_inner().report.unwrap_or_default(),
            // An unavailable range must not keep the others from being checked. Only the errors of
            // the transport have a source.
            Err(status)
                if status.code() == Code::Unavailable
                    && std::error::Error::source(&status).is_none() =>
            {
                let (range_id, detail) = (range.range_id, status.message().to_owned());
                ConsistencyReport { range_id, detail, ..ConsistencyReport::default() }
            }
            Err(status) => return Err(admin.failure(&status)),
        };
        attempts += 1;
        if report.outcome() != ConsistencyOutcome::Incomplete || attempts == ATTEMPTS {
            return Ok(report);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn summarize(reports: &[ConsistencyReport]) -> Result<ExitCode, Failure> {
    let count = |outcome| reports.iter().filter(|report| report.outcome() == outcome).count();
    let (unresolved, all) = (count(ConsistencyOutcome::Unresolved), reports.len());
    let inconsistent = unresolved + count(ConsistencyOutcome::Repairing);
    if inconsistent > 0 {
        let hint = if unresolved > 0 {
            "an unresolved range is not repaired by itself; see docs/operate/consistency.md."
        } else {
            "the quarantined replicas are being replaced; check their disks, and run this again."
        };
        let text = format!("replicas differ or are damaged in {inconsistent} of {all} ranges");
        return Err(Failure::new(text).hint(hint).exit_code(EXIT_INCONSISTENT));
    }
    match count(ConsistencyOutcome::Incomplete) {
        0 => Ok(ExitCode::SUCCESS),
        incomplete => {
            let text = format!("not all replicas were compared in {incomplete} of {all} ranges");
            Err(Failure::new(text).exit_code(EXIT_INCOMPLETE))
        }
    }
}

fn name(outcome: ConsistencyOutcome) -> &'static str {
    match outcome {
        ConsistencyOutcome::Incomplete => "incomplete",
        ConsistencyOutcome::Consistent => "consistent",
        ConsistencyOutcome::Repairing => "repairing",
        ConsistencyOutcome::Unresolved => "unresolved",
    }
}

fn table(format: Format, reports: &[ConsistencyReport]) -> String {
    let mut columns = vec![Column::number("range_id")];
    columns.extend(["result", "quarantined", "missing", "evidence", "detail"].map(Column::text));
    render(format, columns, reports.iter().map(row).collect())
}

fn row(report: &ConsistencyReport) -> Vec<Cell> {
    let nodes = |ids: &[u32]| ids.iter().map(|id| format!("n{id}")).collect::<Vec<_>>().join(" ");
    let evidence = match report.evidence_path.as_str() {
        "" => String::new(),
        path => format!("n{}:{path}", report.checked_by),
    };
    let cells = [
        report.range_id.to_string(),
        name(report.outcome()).to_owned(),
        nodes(&report.quarantined_nodes),
        nodes(&report.missing_nodes),
        evidence,
        report.detail.clone(),
    ];
    cells.map(Some).into()
}
