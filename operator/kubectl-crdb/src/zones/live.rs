//! `kubectl crdb zones show` and `diff`: the live configurations in the cluster's status.

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{ZoneState, ZoneStatus};
use crdb_api::zones::Declared;

use super::selection::Selection;
use crate::failure::Failure;

pub(super) fn rows(cluster: &CrdbCluster) -> impl Iterator<Item = &ZoneStatus> {
    cluster.status.iter().flat_map(|status| &status.zone_configs)
}

pub(super) fn show(cluster: &CrdbCluster, selection: &Selection) -> Result<String, Failure> {
    let rows: Vec<_> = rows(cluster).filter(|row| selection.includes(&row.target)).collect();
    let header = ["TARGET", "STATE", "TO-GO", "CONFIGURATION", "MESSAGE"];
    selection.listing.render(&rows, &header, |row| {
        let live: Vec<_> = row.live.iter().map(|(name, value)| format!("{name}={value}")).collect();
        vec![
            row.target.clone(),
            row.state.as_str().to_owned(),
            row.ranges_to_go.map_or_else(|| "-".to_owned(), |ranges| ranges.to_string()),
            live.join(" "),
            pending_reason(row).to_owned(),
        ]
    })
}

/// Returns the reason why a configuration is not in effect, or an empty string.
pub(super) fn pending_reason(row: &ZoneStatus) -> &str {
    if row.message.is_empty() { &row.unsatisfiable } else { &row.message }
}

/// Lists the fields whose live value differs from the declared one, as `field: live -> declared`.
pub(super) fn diff(cluster: &CrdbCluster) -> String {
    let declared = Declared::with_status(&cluster.spec, cluster.status.as_ref());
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
    use crate::zones::selection::target;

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
        assert!(selection.includes("TABLE shop.sales.orders"));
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
