//! Converts the spec's three ways of declaring placement into one zone configuration per object.
//!
//! ```text
//! replication.default + zoneReplicas + topology.regions -> RANGE default
//! replication.zoneConfigs[]                             -> their targets
//! databases[], databases[].partitions[]                 -> DATABASE, PARTITION
//! ```
//!
//! The operator applies the result, and the plugin compares it with the status. Only the syntax is
//! checked here. The database validates the values.
//!
//! Invariant: an invalid declaration affects only its own object.

mod target;

use std::collections::{BTreeMap, BTreeSet};

pub use target::{TableName, ZoneTarget};

use crate::v1alpha1::{
    ConstraintSet, CrdbClusterSpec, CrdbClusterStatus, Replication, SitePhase, ZoneSettings,
};

/// The zone configurations that a spec declares.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declared {
    /// The settings of each object, or the error in its declaration.
    pub zones: BTreeMap<ZoneTarget, Result<ZoneSettings, String>>,
    /// Targets that could not be parsed, each with the error.
    pub unreadable: BTreeMap<String, String>,
}

/// A zone whose configuration allows a node that enclosing zones exclude.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loosening {
    /// The object that has the configuration.
    pub zone: ZoneTarget,
    /// Whether the object is gone, and its rows await garbage collection.
    pub is_dropped: bool,
    /// The enclosing zones that exclude the node, innermost first.
    pub loosened: Vec<ZoneTarget>,
}

impl Default for Loosening {
    fn default() -> Self {
        let zone = ZoneTarget::Range("default".to_owned());
        Self { zone, is_dropped: false, loosened: Vec::new() }
    }
}

impl Loosening {
    /// Returns the zone's name in reports.
    pub fn name(&self) -> String {
        format!("{}{}", self.zone, if self.is_dropped { " (dropped)" } else { "" })
    }
}

/// The regions in which the other sites of a database have nodes.
pub type RemoteRegions<'a> = BTreeSet<&'a String>;

impl Declared {
    /// Collects the zone configurations of a spec whose pools have all nodes of the database.
    pub fn of(spec: &CrdbClusterSpec) -> Declared {
        Declared::across_sites(spec, &RemoteRegions::default())
    }

    /// Collects the zone configurations of a spec, with the other sites that its status reports.
    pub fn with_status(spec: &CrdbClusterSpec, status: Option<&CrdbClusterStatus>) -> Declared {
        let own = spec.multi_cluster.as_ref().map(|it| &it.site);
        let rows = status.and_then(|it| it.multi_cluster.as_ref()).into_iter();
        let others = rows.flat_map(|it| &it.sites).filter(|row| {
            let stays = matches!(row.phase, SitePhase::Joining | SitePhase::Active);
            stays && !row.node_ids.is_empty() && Some(&row.name) != own
        });
        Declared::across_sites(spec, &others.flat_map(|row| &row.regions).collect())
    }

    /// Collects the zone configurations of a spec. Other sites have the `remote` regions.
    pub fn across_sites(spec: &CrdbClusterSpec, remote: &RemoteRegions<'_>) -> Declared {
        let mut declared = Declared::default();
        if let Some(replication) = &spec.replication {
            if replication.default.is_some() || !replication.zone_replicas.is_empty() {
                declared
                    .add(ZoneTarget::default_range(), default_settings(spec, remote, replication));
            }
            for config in &replication.zone_configs {
                match config.target.parse() {
                    Ok(target) => declared.add(target, Ok(config.settings.clone())),
                    Err(why) => drop(declared.unreadable.insert(config.target.clone(), why)),
                }
            }
        }
        for (target, regions) in region_lists(spec) {
            declared.add(target, confined(spec, remote, regions));
        }
        declared
    }

    /// Returns the object whose `regions` the rows of a zone may leave, although the spec makes no
    /// exception for them.
    pub fn overridden_regions<'a>(
        &self,
        spec: &CrdbClusterSpec,
        loosening: &'a Loosening,
    ) -> Option<&'a ZoneTarget> {
        let own = self.zones.get(&loosening.zone).and_then(|it| it.as_ref().ok());
        if own.is_some_and(|it| it.constraints.is_some()) {
            return None;
        }
        loosening.loosened.iter().find(|it| region_lists(spec).any(|(target, _)| target == **it))
    }

    fn add(&mut self, target: ZoneTarget, settings: Result<ZoneSettings, String>) {
        let twice = |known: &mut _| *known = Err("the spec declares it twice".to_owned());
        self.zones.entry(target).and_modify(twice).or_insert(settings.and_then(well_formed));
    }
}

/// Returns the objects that `spec.databases` confines, each with its `regions`.
fn region_lists(spec: &CrdbClusterSpec) -> impl Iterator<Item = (ZoneTarget, &Vec<String>)> {
    spec.databases.iter().flat_map(|database| {
        let name = &database.name;
        let whole = (!database.regions.is_empty())
            .then(|| (ZoneTarget::Database(name.clone()), &database.regions));
        whole.into_iter().chain(database.partitions.iter().map(|partition| {
            let table = TableName { database: name.clone(), table: partition.table.clone() };
            (ZoneTarget::Partition(table, partition.name.clone()), &partition.regions)
        }))
    })
}

fn default_settings(
    spec: &CrdbClusterSpec,
    remote: &RemoteRegions<'_>,
    replication: &Replication,
) -> Result<ZoneSettings, String> {
    let mut settings = replication.default.clone().unwrap_or_default();
    let by_zone = &replication.zone_replicas;
    if !by_zone.is_empty() {
        if settings.constraints.is_some() {
            return Err("set only one of zoneReplicas and default.constraints".to_owned());
        }
        let sets = by_zone.iter().filter(|(_, replicas)| **replicas > 0).map(|(zone, replicas)| {
            let all = vec![format!("+zone={zone}")];
            ConstraintSet { all, replicas: Some(u32::from(*replicas)) }
        });
        settings.constraints = Some(sets.collect());
        settings.num_replicas.get_or_insert(by_zone.values().copied().map(i32::from).sum());
    }
    let preferences = lease_order(spec, remote, regions(spec));
    if preferences.len() > 1 {
        settings.lease_preferences.get_or_insert(preferences);
    }
    Ok(settings)
}

/// Returns the settings that confine data to the allowed regions.
fn confined(
    spec: &CrdbClusterSpec,
    remote: &RemoteRegions<'_>,
    allowed: &[String],
) -> Result<ZoneSettings, String> {
    if let Some(unknown) = allowed.iter().find(|name| regions(spec).all(|known| known != *name)) {
        return Err(format!("region `{unknown}` is not in spec.topology.regions"));
    }
    // Sites need cluster version 0.2, which has alternatives. Those also exclude a region that the
    // coordinator does not know yet.
    let all: Vec<String> = if allowed.len() == 1
        || spec.multi_cluster.is_some() && !allowed.is_empty()
    {
        vec![format!("+region={}", allowed.join("|"))]
    } else if let Some(pool) = spec.pools.iter().find(|it| it.region.is_none() && it.nodes > 0) {
        return Err(format!("pool `{}` has no region, so it cannot be excluded", pool.name));
    } else {
        let others = regions(spec).filter(|region| !allowed.contains(region));
        others.map(|region| format!("-region={region}")).collect()
    };
    let set = (!all.is_empty()).then_some(ConstraintSet { all, replicas: None });
    Ok(ZoneSettings {
        constraints: Some(set.into_iter().collect()),
        lease_preferences: Some(lease_order(spec, remote, allowed.iter())),
        ..ZoneSettings::default()
    })
}

fn regions(spec: &CrdbClusterSpec) -> impl Iterator<Item = &String> {
    spec.topology.iter().flat_map(|topology| &topology.regions).map(|region| &region.name)
}

/// Lease preferences for the regions that have nodes; the database refuses the others.
fn lease_order<'a>(
    spec: &CrdbClusterSpec,
    remote: &RemoteRegions<'_>,
    regions: impl Iterator<Item = &'a String>,
) -> Vec<Vec<String>> {
    let populated = regions.filter(|region| {
        remote.contains(region)
            || spec.pools.iter().any(|pool| pool.nodes > 0 && pool.region.as_ref() == Some(*region))
    });
    populated.map(|region| vec![format!("+region={region}")]).collect()
}

fn well_formed(settings: ZoneSettings) -> Result<ZoneSettings, String> {
    let lists = || [&settings.constraints, &settings.voter_constraints].into_iter().flatten();
    if lists().any(|sets| sets.len() > 1 && sets.iter().any(|set| set.replicas.is_none())) {
        return Err("an entry without `replicas` must be the only one of its list".to_owned());
    }
    let places = lists().flatten().map(|set| &set.all);
    for place in places.chain(settings.lease_preferences.iter().flatten()) {
        if place.is_empty() {
            return Err("every entry needs at least one constraint".to_owned());
        }
        place.iter().try_for_each(|text| Constraint::parse(text).map(drop))?;
    }
    Ok(settings)
}

/// The parts of `+key=value` or `-key=value`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Constraint<'a> {
    /// Whether the sign is a minus.
    pub prohibited: bool,
    /// The locality tier.
    pub key: &'a str,
    /// Its value.
    pub value: &'a str,
}

impl Constraint<'_> {
    /// Parses a constraint.
    ///
    /// # Errors
    ///
    /// If the text has another form.
    pub fn parse(text: &str) -> Result<Constraint<'_>, String> {
        let is_word = |word: &str| !word.is_empty() && !word.contains(['=', ',', ' ']);
        match text.strip_prefix(['+', '-']).and_then(|rest| rest.split_once('=')) {
            Some((key, value)) if is_word(key) && is_word(value) => {
                Ok(Constraint { prohibited: text.starts_with('-'), key, value })
            }
            _ => Err(format!("constraint `{text}` must have the form +key=value or -key=value")),
        }
    }
}

impl ZoneSettings {
    /// Whether the settings restrict the nodes of any replica.
    pub fn has_constraints(&self) -> bool {
        self.constraints.iter().chain(&self.voter_constraints).any(|sets| !sets.is_empty())
    }

    /// Whether the settings have constraints that the `live` fields lack.
    pub fn has_constraints_beyond(&self, live: &BTreeMap<String, String>) -> bool {
        let mut fields = self.fields().into_iter();
        fields.any(|(name, text)| {
            let is_constraint = ["constraints", "voterConstraints"].contains(&name.as_str());
            is_constraint && text != "[]" && live.get(&name) != Some(&text)
        })
    }

    /// Returns the fields that are set, as text. Constraint entries are sorted.
    pub fn fields(&self) -> BTreeMap<String, String> {
        let preferences = self.lease_preferences.as_ref().map(|places| {
            let places: Vec<String> = places.iter().map(|place| list(place)).collect();
            list(&places)
        });
        let fields = [
            ("numReplicas", self.num_replicas.map(|number| number.to_string())),
            ("numVoters", self.num_voters.map(|number| number.to_string())),
            ("constraints", self.constraints.as_deref().map(sets_text)),
            ("voterConstraints", self.voter_constraints.as_deref().map(sets_text)),
            ("leasePreferences", preferences),
            ("gcTTLSeconds", self.gc_ttl_seconds.map(|seconds| seconds.to_string())),
            ("rangeMinBytes", self.range_min_bytes.map(|bytes| bytes.to_string())),
            ("rangeMaxBytes", self.range_max_bytes.map(|bytes| bytes.to_string())),
        ];
        fields.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text?))).collect()
    }

    /// The fields in which `live` differs, each as `name: live -> declared`. The other fields of a
    /// built-in zone do not count, because such a zone always has values for them.
    pub fn differences(&self, target: &ZoneTarget, live: &BTreeMap<String, String>) -> Vec<String> {
        let declared = self.fields();
        let extra = live.keys().filter(|name| !declared.contains_key(*name));
        let names = declared.keys().chain(extra.filter(|_| !target.is_built_in()));
        let changed = names.filter(|name| live.get(*name) != declared.get(*name));
        let lines = changed.map(|name| {
            let [from, to] =
                [live, &declared].map(|side| side.get(name).map_or("(inherited)", String::as_str));
            format!("{name}: {from} -> {to}")
        });
        lines.collect()
    }
}

fn sets_text(sets: &[ConstraintSet]) -> String {
    let text = |set: &ConstraintSet| match set.replicas {
        Some(replicas) => format!("{}: {replicas}", set.all.join(",")),
        None => set.all.join(", "),
    };
    let mut texts: Vec<String> = sets.iter().map(text).collect();
    texts.sort();
    list(&texts)
}

fn list(items: &[String]) -> String {
    format!("[{}]", items.join(", "))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn lowered(more: &str) -> String {
        let spec = format!(
            "{{version: v0.1.0, tls: {{mode: Disabled}}, {more},
              topology: {{regions: [{{name: us}}, {{name: eu}}, {{name: asia}}]}},
              pools: [{{name: a, region: us, nodes: 3}}, {{name: b, region: eu, nodes: 3}}]}}"
        );
        let declared = Declared::of(&serde_yaml::from_str(&spec).unwrap());
        let zones = declared.zones.iter().map(|(target, settings)| match settings {
            Ok(settings) => {
                let fields = settings.differences(target, &BTreeMap::new());
                format!("{target}\n  {}\n", fields.join("\n  "))
            }
            Err(why) => format!("{target}: {why}\n"),
        });
        zones
            .chain(declared.unreadable.keys().map(|text| format!("{text}: unreadable\n")))
            .collect()
    }

    #[test]
    fn a_site_lists_the_allowed_regions_and_prefers_those_of_other_sites() {
        let spec =
            "{version: v0.1.0, tls: {mode: Disabled}, pools: [{name: a, region: us, nodes: 1}],
            topology: {regions: [{name: us}, {name: eu}, {name: ap}]},
            multiCluster: {site: us, coordinator: us, sites: []},
            databases: [{name: shop, regions: [ap, eu]}]}";
        let status = "{multiCluster: {sites: [
            {name: eu, phase: Active, nodeIDs: [2], regions: [eu, sa]},
            {name: ap, phase: Active, nodeIDs: [3], regions: [ap]},
            {name: lost, phase: Removing, nodeIDs: [4], regions: [af]}]}}";
        let spec = serde_yaml::from_str(spec).unwrap();
        let declared = Declared::with_status(&spec, Some(&serde_yaml::from_str(status).unwrap()));
        let fields = declared.zones.into_values().next().unwrap().unwrap().fields();
        assert_eq!(fields["constraints"], "[+region=ap|eu]");
        assert_eq!(fields["leasePreferences"], "[[+region=ap], [+region=eu]]");
    }

    #[test]
    fn short_forms_become_constraints_and_lease_preferences() {
        expect![[r#"
            RANGE default
              constraints: (inherited) -> [+zone=a: 2, +zone=b: 2, +zone=c: 1]
              leasePreferences: (inherited) -> [[+region=us], [+region=eu]]
              numReplicas: (inherited) -> 5
            DATABASE shop
              constraints: (inherited) -> [-region=asia]
              leasePreferences: (inherited) -> [[+region=eu], [+region=us]]
            PARTITION eu OF TABLE shop.public.users
              constraints: (inherited) -> [+region=eu]
              leasePreferences: (inherited) -> [[+region=eu]]
        "#]]
        .assert_eq(&lowered(
            "replication: {zoneReplicas: {a: 2, b: 2, c: 1, d: 0}},
             databases: [{name: shop, regions: [eu, us],
                          partitions: [{table: users, name: eu, regions: [eu]}]}]",
        ));
    }

    #[test]
    fn a_fault_costs_only_its_own_object() {
        expect![[r#"
            RANGE meta
              numReplicas: (inherited) -> 7
            DATABASE lost: region `mars` is not in spec.topology.regions
            DATABASE mixed: an entry without `replicas` must be the only one of its list
            DATABASE sign: constraint `region=eu` must have the form +key=value or -key=value
            DATABASE twice: the spec declares it twice
            users: unreadable
        "#]].assert_eq(&lowered(
            "replication: {zoneConfigs: [
                {target: users},
                {target: RANGE meta, numReplicas: 7},
                {target: DATABASE twice},
                {target: DATABASE sign, constraints: [{all: [region=eu]}]},
                {target: DATABASE mixed, constraints: [{all: [+a=b]}, {all: [+a=c], replicas: 1}]}]},
             databases: [{name: twice, regions: [eu]}, {name: lost, regions: [mars]}]",
        ));
    }
}
