//! Residency: the destination of each row, and the nodes that may read it on the way.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_allocator::{Constraint, SpanConfig, SpanConfigs, StoreInfo, StoreStatus};
use crdb_keys::{NodeId, Span};
use crdb_settings::BACKUP_ENFORCE_RESIDENCY;
use crdb_sql_catalog::CatalogData;
use crdb_sql_catalog::REGION;
use crdb_sql_runtime::node::NodeRuntime;
use crdb_value::{Result, SqlError, SqlState};

use super::Backups;
use super::spans::SpanSet;

/// The way of some rows to a destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route<'a> {
    /// No constraint binds them to a region. They go to the default destination.
    Unbound,
    /// They go to the destination of this locality tier, through a node that has it.
    Regional(&'a str),
    /// They are bound to regions without a destination, and go to the default one.
    Displaced,
}

/// The zone configurations, stores and destinations at one time.
pub(super) struct Residency {
    pub(super) configs: SpanConfigs,
    stores: Vec<StoreInfo>,
    /// The tiers of the regional destinations, such as `region=eu`.
    localities: Vec<String>,
}

fn has_tier(store: &StoreInfo, tier: &str) -> bool {
    store.locality.iter().any(|(key, value)| tier.split_once('=') == Some((key, value)))
}

/// Lists the constraints that confine the rows under `config`.
fn binding(config: &SpanConfig) -> impl Iterator<Item = &Constraint> {
    config.binding_constraints().flatten().flat_map(|it| &it.constraints)
}

/// Whether `config` allows one of `stores` in each of their regions.
fn allows_every_region<'a>(
    config: &SpanConfig,
    stores: impl Iterator<Item = &'a StoreInfo> + Clone,
) -> bool {
    let region = |store: &'a StoreInfo| store.locality.iter().find(|(key, _)| key == REGION);
    let allowed: BTreeSet<_> = stores.clone().filter(|it| config.allows(it)).map(region).collect();
    stores.map(region).all(|it| allowed.contains(&it))
}

impl Backups {
    /// Reads the newest catalog, whose zone configurations decide on residency.
    pub(super) async fn current_catalog(&self) -> Result<Arc<CatalogData>> {
        self.node.catalog().adopt_latest().await?;
        Ok(self.node.catalog().pin().await?.data())
    }

    /// Picks a live node, other than those in `failed`, to read the files of the destination for
    /// `tier`. It prefers this node.
    pub(super) fn regional_reader(&self, tier: &str, failed: &BTreeSet<NodeId>) -> Result<NodeId> {
        let mut stores = self.node.peers().map(|peers| peers.stores()).unwrap_or_default();
        stores.retain(|it| has_tier(it, tier));
        let code = match stores.is_empty() {
            true => SqlState::OBJECT_NOT_IN_STATE,
            false => SqlState::CANNOT_CONNECT_NOW,
        };
        stores.retain(|it| it.status == StoreStatus::Live && !failed.contains(&it.node_id));
        let best = stores.iter().min_by_key(|it| (it.node_id != self.node.node_id, it.draining));
        best.map(|it| it.node_id).ok_or_else(|| {
            let message = format!("no node with {tier} is live to read the backup files there");
            SqlError::new(code, message).with_hint("Start a node with that locality.")
        })
    }
}

impl Residency {
    /// Uses the present constraints also for old rows, because the copy is made in the present.
    pub(super) fn new(node: &NodeRuntime, catalog: &CatalogData, localities: Vec<String>) -> Self {
        let mut stores = node.peers().map(|peers| peers.stores()).unwrap_or_default();
        if stores.is_empty() {
            stores.push(StoreInfo::empty(node.node_id));
        }
        Self { configs: catalog.span_configs(), stores, localities }
    }

    /// Cuts a span wherever the configuration changes.
    pub(super) fn cut(&self, span: Span) -> impl Iterator<Item = (Span, &SpanConfig)> {
        let mut rest = Some(span);
        std::iter::from_fn(move || {
            let mut span = rest.take()?;
            if let Some(boundary) = self.configs.boundary(&span) {
                let end = std::mem::replace(&mut span.end, boundary.clone());
                rest = Some(Span::new(boundary.clone(), end));
            }
            let config = &**self.configs.at(&span.start);
            Some((span, config))
        })
    }

    /// Returns the route of the rows under `config`. Among several destinations it prefers that of
    /// the leaseholder.
    pub(super) fn route(&self, config: &SpanConfig, leaseholder: Option<NodeId>) -> Route<'_> {
        if !self.is_bound(config) {
            return Route::Unbound;
        }
        let leaseholder = self.stores.iter().find(|it| Some(it.node_id) == leaseholder);
        let allowed = self.localities.iter().filter(|tier| self.allows_destination(config, tier));
        let nearest = allowed.min_by_key(|tier| !leaseholder.is_some_and(|it| has_tier(it, tier)));
        nearest.map_or(Route::Displaced, |tier| Route::Regional(tier))
    }

    /// Whether `config` keeps all replicas out of some region. A constraint that only selects nodes
    /// within every region, such as by their disks, does not.
    fn is_bound(&self, config: &SpanConfig) -> bool {
        let mut keys = binding(config).map(|it| &it.key);
        let names_place = |key: &String| {
            key == REGION || self.localities.iter().any(|it| it.split('=').next() == Some(key))
        };
        config.excludes_stores()
            && (keys.any(names_place) || !allows_every_region(config, self.stores.iter()))
    }

    fn allows_destination(&self, config: &SpanConfig, tier: &str) -> bool {
        let there = self.stores.iter().filter(|it| has_tier(it, tier));
        if there.clone().next().is_some() {
            return allows_every_region(config, there);
        }
        // The rows then wait for a node there, instead of going to the default destination.
        let locality = Vec::from_iter(tier.split_once('=').map(|(k, v)| (k.into(), v.into())));
        let mut required = binding(config).filter(|it| !it.prohibited);
        required.any(|it| tier == format!("{}={}", it.key, it.value))
            && config.allows(&StoreInfo { locality, ..StoreInfo::empty(NodeId(0)) })
    }

    /// Picks the live node that exports rows on `route`: the leaseholder if it may, unless it is
    /// leaving or in `failed`. `turn` spreads the work over the other nodes.
    pub(super) fn worker(
        &self,
        (route, config): (Route<'_>, &SpanConfig),
        leaseholder: Option<NodeId>,
        failed: &BTreeSet<NodeId>,
        turn: usize,
    ) -> Option<NodeId> {
        let rank = |it: &StoreInfo| {
            let is_remote = Some(it.node_id) != leaseholder;
            let is_leaving = it.draining || it.decommissioning;
            (failed.contains(&it.node_id), is_leaving, is_remote, !config.allows(it))
        };
        let eligible = self.stores.iter().filter(|it| match route {
            _ if it.status != StoreStatus::Live => false,
            Route::Regional(tier) => has_tier(it, tier),
            Route::Unbound | Route::Displaced => true,
        });
        let best = eligible.clone().map(rank).min()?;
        let equals: Vec<&StoreInfo> = eligible.filter(|it| rank(it) == best).collect();
        equals.get(turn % equals.len()).map(|it| it.node_id)
    }

    /// Returns a notice if some rows of `spans` are displaced, or fails if the setting forbids it.
    pub(super) fn check(
        &self,
        node: &NodeRuntime,
        catalog: &CatalogData,
        spans: &SpanSet,
    ) -> Result<Option<String>> {
        let parts = spans.iter().flat_map(|span| self.cut(span.clone()));
        let displaced = parts.filter(|(_, config)| self.route(config, None) == Route::Displaced);
        let displaced: SpanSet = displaced.map(|(span, _)| span).collect();
        if displaced.hull().is_none() {
            return Ok(None);
        }
        let owners = catalog.key_owners().into_iter().filter(|(span, _)| displaced.overlaps(span));
        let objects = owners.map(|(_, it)| it.object.nearest_configured(catalog));
        let mut names: BTreeSet<String> = objects.map(|it| it.qualified_name(catalog)).collect();
        if names.is_empty() {
            names.insert("RANGE default".to_owned());
        }
        let most = node.limits.backup_objects_listed;
        let mut list = Vec::from_iter(names.iter().take(most).cloned()).join(", ");
        if names.len() > most {
            list += &format!(" and {} more", names.len() - most);
        }
        let problem =
            format!("the rows of {list} are constrained to regions without a destination");
        if !node.settings.get(BACKUP_ENFORCE_RESIDENCY) {
            return Ok(Some(format!("{problem}, and go to the default destination")));
        }
        let message = format!("{problem}, and backup.enforce_residency.enabled is set");
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
            .with_hint("Add a URI with COCKROACH_LOCALITY for each of these regions."))
    }
}

#[cfg(test)]
mod tests {
    use crdb_allocator::Conjunction;

    use super::*;

    fn config(text: &str) -> SpanConfig {
        let (key, value) = text.trim_start_matches(['+', '-']).split_once('=').unwrap();
        let constraint =
            Constraint { prohibited: text.starts_with('-'), key: key.into(), value: value.into() };
        let constraints = vec![Conjunction { replicas: None, constraints: vec![constraint] }];
        SpanConfig { constraints, ..SpanConfig::default() }
    }

    fn residency(localities: &[&str]) -> Residency {
        let nodes = [("eu", "a", "ssd"), ("eu", "b", "hdd"), ("us", "c", "ssd")];
        let store = |(id, (region, zone, disk)): (u32, (&str, &str, &str))| {
            let tiers = [("cloud", "x"), ("region", region), ("zone", zone), ("disk", disk)];
            let locality = tiers.map(|(key, value)| (key.into(), value.into())).to_vec();
            StoreInfo { locality, ..StoreInfo::empty(NodeId(id)) }
        };
        Residency {
            configs: SpanConfigs::default(),
            stores: (1..).zip(nodes).map(store).collect(),
            localities: localities.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn bound_rows_go_only_to_a_destination_inside_their_regions() {
        let both = ["region=us", "region=eu"];
        for (constraint, localities, route) in [
            ("+region=eu", &both[..], Route::Regional("region=eu")),
            ("-region=us", &both, Route::Regional("region=eu")),
            (
                "+region=ap|eu",
                &["region=ap", "region=us", "region=eu"],
                Route::Regional("region=eu"),
            ),
            ("+zone=b", &both, Route::Regional("region=eu")),
            ("+disk=ssd", &both, Route::Unbound),
            ("+region=eu", &[], Route::Displaced),
            ("+region=eu", &["region=us", "cloud=x"], Route::Displaced),
            ("+region=ap", &["region=ap"], Route::Regional("region=ap")),
            ("-region=us", &["zone=unknown"], Route::Displaced),
        ] {
            let (residency, leaseholder) = (residency(localities), Some(NodeId(3)));
            let mut config = config(constraint);
            assert_eq!(residency.route(&config, leaseholder), route, "{constraint}");
            config.voter_constraints = std::mem::take(&mut config.constraints);
            assert_eq!(residency.route(&config, leaseholder), route, "voters {constraint}");
            config.non_voters = 1;
            assert_eq!(residency.route(&config, leaseholder), Route::Unbound, "{constraint}");
        }
    }

    #[test]
    fn a_leaseholder_outside_the_region_does_not_export() {
        let (mut residency, config) = (residency(&["region=eu"]), config("+region=eu"));
        let worker = |residency: &Residency, leaseholder, failed: &[u32]| {
            let failed = failed.iter().copied().map(NodeId).collect();
            let route = (Route::Regional("region=eu"), &config);
            residency.worker(route, Some(NodeId(leaseholder)), &failed, 0).map(NodeId::get)
        };
        assert_eq!(worker(&residency, 2, &[]), Some(2));
        assert_eq!(worker(&residency, 2, &[2]), Some(1));
        assert_eq!(worker(&residency, 3, &[1, 2]), Some(1));
        residency.stores.iter_mut().take(2).for_each(|it| it.status = StoreStatus::Suspect);
        assert_eq!(worker(&residency, 3, &[]), None);
    }
}
