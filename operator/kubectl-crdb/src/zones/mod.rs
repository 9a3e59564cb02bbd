//! `kubectl crdb zones`: declared and live zone configurations.
//!
//! `show` and `diff` read the cluster's status, `set` and `unset` patch its spec, and `conformance`
//! queries the database over a forwarded port.

mod conformance;
mod set;

use std::process::ExitCode;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{ZoneState, ZoneStatus};
use crdb_api::zones::{Declared, ZoneTarget};
use crdb_shell::names::Zone;

use crate::cli::{ChangeFlags, GlobalFlags};
use crate::cluster;
use crate::failure::Failure;
use crate::output::ListFlags;

/// The subcommands of `zones`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum ZonesCommand {
    /// List the live zone configurations, and how many ranges have yet to follow each
    Show(Selection),
    /// Set fields of an object's zone configuration; other fields are unchanged
    Set(Box<set::SetArgs>),
    /// Remove an object's declared zone configuration, so that it inherits again
    Unset {
        /// The object, such as "TABLE shop.users"
        #[arg(value_parser = target)]
        target: ZoneTarget,
        #[command(flatten)]
        change_flags: ChangeFlags,
    },
    /// Compare the live configurations with the spec; the exit status is 1 if they differ
    Diff,
    /// Check that data satisfies its placement constraints, and whether a copy was ever outside
    /// them; the exit status is 1 unless all zones are known to conform now
    Conformance {
        /// Also list each configuration change, each copy outside, and each gap in the record
        #[arg(long)]
        history: bool,
        #[command(flatten)]
        selection: Selection,
    },
}

/// The flags that select zones and the output format.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Selection {
    /// Show only this object and the objects in it, such as "DATABASE shop"
    #[arg(long, value_parser = target)]
    target: Option<ZoneTarget>,
    #[command(flatten)]
    listing: ListFlags,
}

impl Selection {
    fn includes(&self, name: &str) -> bool {
        let within = self.target.as_ref();
        within.is_none_or(|within| target(name).is_ok_and(|other| within.contains(&other)))
    }
}

/// Parses an object in its SQL form, or in the short form of `crdb zone`. Rows that await garbage
/// collection count as part of their former object.
fn target(text: &str) -> Result<ZoneTarget, String> {
    let text = text.trim_end_matches(" (dropped)").trim_end_matches(" (old rows)");
    text.parse().or_else(|error| text.parse::<Zone>().map_err(|_| error)?.sql().parse())
}

/// Runs `zones`.
pub(crate) async fn run(global: &GlobalFlags, command: &ZonesCommand) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    match command {
        ZonesCommand::Show(selection) => crate::print(&show(&handle.cluster, selection)?),
        ZonesCommand::Set(args) => Box::pin(set::set(&mut handle, args)).await,
        ZonesCommand::Unset { target, change_flags } => {
            Box::pin(set::unset(&mut handle, target, change_flags)).await
        }
        ZonesCommand::Diff => {
            let text = diff(&handle.cluster);
            crate::print(&text).map(|_| ExitCode::from(u8::from(!text.is_empty())))
        }
        ZonesCommand::Conformance { history, selection } => {
            Box::pin(conformance::run(&handle, selection, *history)).await
        }
    }
}

fn rows(cluster: &CrdbCluster) -> impl Iterator<Item = &ZoneStatus> {
    cluster.status.iter().flat_map(|status| &status.zone_configs)
}

fn show(cluster: &CrdbCluster, selection: &Selection) -> Result<String, Failure> {
    let rows: Vec<_> = rows(cluster).filter(|row| selection.includes(&row.target)).collect();
    let header = ["TARGET", "STATE", "TO-GO", "CONFIGURATION", "MESSAGE"];
    selection.listing.render(&rows, &header, |row| {
        let live: Vec<_> = row.live.iter().map(|(name, value)| format!("{name}={value}")).collect();
        vec![
            row.target.clone(),
            row.state.as_str().to_owned(),
            row.ranges_to_go.map_or_else(|| "-".to_owned(), |ranges| ranges.to_string()),
            live.join(" "),
            obstacle(row).to_owned(),
        ]
    })
}

/// Returns the reason why a configuration is not in effect, or an empty string.
fn obstacle(row: &ZoneStatus) -> &str {
    if row.message.is_empty() { &row.unsatisfiable } else { &row.message }
}

/// Lists the fields whose live value differs from the declared one, as `field: live -> declared`.
fn diff(cluster: &CrdbCluster) -> String {
    let declared = Declared::of(&cluster.spec);
    let mut findings = std::collections::BTreeMap::<String, Vec<String>>::new();
    for (target, settings) in &declared.zones {
        let name = target.to_string();
        let row = rows(cluster).find(|row| row.target == name);
        let live = row.map(|row| row.live.clone()).unwrap_or_default();
        let lines = settings.iter().flat_map(|settings| settings.differences(target, &live));
        findings.insert(name, lines.collect());
    }
    for row in rows(cluster).filter(|it| it.state < ZoneState::Applied && !it.message.is_empty()) {
        let line = format!("{}: {}", row.state.as_str(), row.message);
        findings.entry(row.target.clone()).or_default().push(line);
    }
    findings.retain(|_, lines| !lines.is_empty());
    findings.iter().map(|(name, lines)| format!("{name}\n  {}\n", lines.join("\n  "))).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::cluster::tests::named;

    fn cluster() -> CrdbCluster {
        let mut cluster = named("prod");
        let replication = "zoneConfigs: [{target: DATABASE shop, numReplicas: 5},
                                         {target: TABLE shop.users, gcTTLSeconds: 60}]";
        cluster.spec.replication = serde_yaml::from_str(replication).unwrap();
        let status = "zoneConfigs: [
            {target: DATABASE shop, state: Applied, live: {numReplicas: '5'}, rangesToGo: 2},
            {target: TABLE shop.public.users, state: UserManaged, message: set by SQL,
             live: {numReplicas: '3'}},
            {target: DATABASE other, state: Undeclared, live: {numReplicas: '7'}}]";
        cluster.status = serde_yaml::from_str(status).unwrap();
        cluster
    }

    #[test]
    fn an_object_is_also_named_as_crdb_zone_prints_it() {
        for (short, sql) in [(".default", "RANGE default"), ("a.b.c", "PARTITION c OF TABLE a.b")] {
            assert_eq!(target(short).unwrap(), target(sql).unwrap());
        }
        assert!(target("TABLE users").unwrap_err().contains("names no object"));
    }

    #[test]
    fn a_database_selects_its_tables() {
        let selection = Selection { target: "DATABASE shop".parse().ok(), ..Selection::default() };
        expect![[r#"
            TARGET                   STATE        TO-GO  CONFIGURATION  MESSAGE
            DATABASE shop            Applied      2      numReplicas=5
            TABLE shop.public.users  UserManaged  -      numReplicas=3  set by SQL
        "#]]
        .assert_eq(&show(&cluster(), &selection).unwrap());
        assert!(selection.includes("TABLE shop.public.users (dropped)"));
        assert!(selection.includes("PARTITION eu OF INDEX shop.public.t@t_pkey (old rows)"));
        assert!(!selection.includes("DATABASE other (dropped)"));
    }

    #[test]
    fn only_differences_are_listed() {
        expect![[r#"
            TABLE shop.public.users
              gcTTLSeconds: (inherited) -> 60
              numReplicas: 3 -> (inherited)
              UserManaged: set by SQL
        "#]]
        .assert_eq(&diff(&cluster()));
    }
}
