//! `kubectl crdb doctor`: checks whether a namespace can run a cluster, and says what to change.
//!
//! [`facts`] reads from the API server and changes nothing. [`checks`] judges what was read.

mod checks;
mod facts;
mod sites;

use std::process::ExitCode;

use self::checks::{Finding, Level};
use crate::client::connect;
use crate::contexts::ContextFlags;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{ListFlags, Output, write_stdout};

/// Flags of `doctor`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    sites: ContextFlags,
    #[command(flatten)]
    listing: ListFlags,
}

/// Runs `doctor`.
pub(crate) async fn run(global: &GlobalFlags, args: &DoctorArgs) -> Result<ExitCode, Failure> {
    let listing = &args.listing;
    let findings = if args.sites.is_empty() {
        let (client, namespace) = connect(global).await?;
        checks::all(&facts::read(&client, &namespace).await?)
    } else {
        Box::pin(sites::all(global, &args.sites)).await
    };
    write_stdout(&match listing.output {
        Output::Table | Output::Wide => findings.iter().map(lines).collect(),
        _ => listing.render(&findings, &[], |finding| vec![finding.check.to_owned()])?,
    })?;
    let failed = findings.iter().any(|finding| finding.level == Level::Error);
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn lines(finding: &Finding) -> String {
    let level = format!("{:?}", finding.level).to_lowercase();
    let fix = finding.fix.as_ref().map(|fix| format!("{:23}fix: {fix}\n", ""));
    format!("{level:9}{:14}{}\n{}", finding.check, finding.message, fix.unwrap_or_default())
}
