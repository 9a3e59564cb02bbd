//! `check`: the flags and the verdicts that all workloads share.

use crate::cluster::ClusterArgs;
use crate::error::Error;

/// Flags of `check` for every workload.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

/// The result of checking one condition.
#[derive(Debug)]
pub(crate) struct Verdict {
    pub(crate) name: &'static str,
    /// The condition in words.
    pub(crate) description: &'static str,
    /// An example of a violation, if there is one.
    pub(crate) violation: Option<String>,
}

/// Appends a line for each verdict to `out`, and fails if any is a violation.
pub(crate) fn report(verdicts: &[Verdict], out: &mut String) -> Result<(), Error> {
    let mut violated = Vec::new();
    for Verdict { name, description, violation } in verdicts {
        let status = if violation.is_some() { "FAILED" } else { "ok" };
        out.push_str(&format!("{status:<7} {name:<9} {description}\n"));
        if let Some(violation) = violation {
            out.push_str(&format!("{:<17} {violation}\n", ""));
            violated.push(*name);
        }
    }
    if violated.is_empty() {
        return Ok(());
    }
    Err(Error::Failed {
        message: format!("violated conditions: {}", violated.join(", ")),
        hint: "if 'crdb workload init' completed and only the workload wrote to its tables, this \
               is a bug: keep the data and report it.",
    })
}
