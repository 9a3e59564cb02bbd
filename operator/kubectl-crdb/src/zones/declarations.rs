//! Finds the declared constraints that are not in effect. It asks the database, because the status
//! is truncated, and is outdated while the operator is down.

use std::collections::BTreeMap;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::CrdbClusterSpec;
use crdb_api::zones::{Declared, ZoneTarget};
use crdb_proto::admin::{ZoneConfigReport, ZoneConfigsRequest, ZoneConformance};
use crdb_zone_proto::{decode_loosenings, decode_settings, decode_target, encode_target};
use tonic::{Code, Status};

use super::selection::Selection;
use crate::tunnel::Admin;

/// The zone configurations that a cluster declares, and the selection to check.
pub(super) struct Declarations<'a> {
    spec: &'a CrdbClusterSpec,
    declared: Declared,
    selection: &'a Selection,
}

impl<'a> Declarations<'a> {
    pub(super) fn of(cluster: &'a CrdbCluster, selection: &'a Selection) -> Self {
        let declared = Declared::with_status(&cluster.spec, cluster.status.as_ref());
        Self { spec: &cluster.spec, declared, selection }
    }

    /// Lists the declarations that existing rows lack, and unparsable targets.
    pub(super) async fn read_unwritten(&self, admin: &mut Admin) -> Result<Vec<String>, Status> {
        let stored = admin.zone_configs(ZoneConfigsRequest::default()).await?.into_inner().zones;
        let unreadable = self.declared.unreadable.keys().filter(|it| self.selection.includes(it));
        let mut found: Vec<_> = unreadable.cloned().collect();
        for target in self.unwritten(stored) {
            let holder = target.partitioned_table().unwrap_or_else(|| target.clone());
            let targets = vec![encode_target(holder)];
            match admin.zone_configs(ZoneConfigsRequest { targets }).await {
                Ok(_) => found.push(target.to_string()),
                Err(status) if status.code() == Code::NotFound => {}
                Err(status) if status.code() == Code::InvalidArgument => {
                    found.push(format!("{target}: {}", status.message()));
                }
                Err(status) => return Err(status),
            }
        }
        Ok(found)
    }

    /// Returns the targets whose declaration is invalid, or has constraints that are not stored.
    fn unwritten(&self, stored: Vec<ZoneConfigReport>) -> Vec<&ZoneTarget> {
        let stored = stored.into_iter().filter_map(|zone| {
            Some((decode_target(zone.target?)?, decode_settings(zone.own?).fields()))
        });
        let mut stored = BTreeMap::from_iter(stored);
        let lacking = self.declared.zones.iter().filter(|(target, settings)| {
            let live = stored.remove(*target).unwrap_or_default();
            !settings.as_ref().is_ok_and(|it| !it.has_constraints_beyond(&live))
        });
        lacking.map(|(target, _)| target).filter(|it| self.concerns(it)).collect()
    }

    /// Lists the objects whose `regions` a configuration within them overrides.
    pub(super) fn overridden(&self, reports: &[ZoneConformance]) -> Vec<String> {
        let selected = decode_loosenings(reports).into_iter().filter(|it| self.concerns(&it.zone));
        let findings = selected.filter_map(|loosening| {
            let confined = self.declared.overridden_regions(self.spec, &loosening)?;
            Some(format!("{confined}, overridden by {}", loosening.name()))
        });
        findings.collect()
    }

    /// Whether the configuration of `target` can govern selected rows.
    fn concerns(&self, target: &ZoneTarget) -> bool {
        self.selection.target.as_ref().is_none_or(|it| it.contains(target) || target.contains(it))
    }
}

#[cfg(test)]
mod tests {
    use crdb_zone_proto::encode_settings;

    use super::*;
    use crate::cluster::tests::named;

    fn cluster() -> CrdbCluster {
        let mut cluster = named("prod");
        cluster.spec.topology = serde_yaml::from_str("regions: [{name: eu}, {name: us}]").unwrap();
        let databases =
            "[{name: shop, regions: [eu], partitions: [{table: s.t, name: p, regions: [us]}]}]";
        cluster.spec.databases = serde_yaml::from_str(databases).unwrap();
        cluster
    }

    #[test]
    fn a_declaration_is_unwritten_unless_the_database_has_its_constraints() {
        let (cluster, all) = (cluster(), Selection::default());
        let stored = |target: &str, settings| ZoneConfigReport {
            target: Some(encode_target(target.parse().unwrap())),
            own: encode_settings(&serde_yaml::from_str(settings).unwrap()).ok(),
            ..ZoneConfigReport::default()
        };
        for (settings, unwritten) in [
            (Some("constraints: [{all: [+region=eu]}]"), vec![]),
            (Some("constraints: [{all: [+region=us]}]"), vec!["DATABASE shop"]),
            (Some("gcTTLSeconds: 1"), vec!["DATABASE shop"]),
            (None, vec!["DATABASE shop"]),
        ] {
            let partition = "PARTITION p OF TABLE shop.s.t";
            let mut zones = vec![stored(partition, "constraints: [{all: [+region=us]}]")];
            zones.extend(settings.map(|it| stored("DATABASE shop", it)));
            let declarations = Declarations::of(&cluster, &all);
            let found = declarations.unwritten(zones).into_iter().map(ToString::to_string);
            assert_eq!(Vec::from_iter(found), unwritten, "{settings:?}");
        }
    }

    #[test]
    fn only_the_spec_may_make_an_exception_to_regions() {
        let zone = |zone_id, target: &str, loosened: &[u64]| ZoneConformance {
            zone_id,
            target: Some(encode_target(target.parse().unwrap())),
            loosened_zone_ids: loosened.to_vec(),
            ..ZoneConformance::default()
        };
        let dropped = |zone_id, name: &str| ZoneConformance {
            zone_id,
            name: name.to_owned(),
            loosened_zone_ids: vec![1],
            ..ZoneConformance::default()
        };
        let reports = [
            zone(1, "DATABASE shop", &[]),
            zone(2, "PARTITION p OF TABLE shop.s.t", &[1]),
            zone(3, "TABLE shop.u", &[1]),
            zone(4, "DATABASE other", &[]),
            zone(5, "TABLE other.u", &[4]),
            dropped(6, "PARTITION p OF INDEX shop.s.t@t_pkey (old rows)"),
            dropped(7, "PARTITION q OF INDEX shop.public.t@t_pkey (old rows)"),
            dropped(8, "INDEX shop.public.u@i (dropped)"),
        ];
        let found = Declarations::of(&cluster(), &Selection::default()).overridden(&reports);
        let zones = [
            "TABLE shop.public.u",
            "PARTITION q OF TABLE shop.public.t (dropped)",
            "INDEX shop.public.u@i (dropped)",
        ];
        assert_eq!(found, zones.map(|it| format!("DATABASE shop, overridden by {it}")));
    }
}
