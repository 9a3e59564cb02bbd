//! A cluster turns TLS on, and then changes its CA and its name in every way, while the operator
//! crashes after any write, kubelets are slow and pods restart. At every moment all parties must
//! accept each other.

use std::collections::BTreeMap;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{PeerSecurity, TlsMode};

use super::declared;
use super::reconcile::Simulation;
use super::world::World;
use crate::Limits;
use crate::certificates::{Policy, check_imported, next_write, validity};
use crate::observed::{
    Certificate, Credentials, Holder, NodeSecurity, Observed, Source, TlsSecrets,
};
use crate::plan::Step;
use crate::planner::plan;
use crate::tests::issuer::{Issuer, authority, loaded};
use crate::validate::validate;

const SEEDS: u64 = 24;
/// The simulated seconds with faults and changes, and those after them.
const BUSY_SECONDS: i64 = 2400;
const QUIET_SECONDS: i64 = 300;
const LIFETIME: u32 = 900;
const CA_LIFETIME: u32 = 1500;
/// The longest time until a kubelet or a client has a changed Secret.
const LAG_MAX: u64 = 20;
const OVERLAP: u32 = 30;

struct Node {
    pod_uid: String,
    security: NodeSecurity,
    files: Credentials,
    next_sync: i64,
}

struct Run {
    world: World,
    random: u64,
    issuer: Issuer,
    secrets: TlsSecrets,
    templates: BTreeMap<SlotName, NodeSecurity>,
    nodes: BTreeMap<SlotName, Node>,
    /// The CAs that a client trusts.
    client: Vec<Certificate>,
    /// The CA of cert-manager, while that is the source.
    external: Option<Certificate>,
    /// Whether cert-manager's issuer leaves the cluster's name out.
    drops_names: bool,
    trust_domain: Option<String>,
    /// The planted bug: the operator takes the Secret for the nodes' reports.
    skips_reports: bool,
    rotations: usize,
}

impl Run {
    fn new(world: World, seed: u64, skips_reports: bool) -> Run {
        let mut run = Run {
            world,
            random: seed,
            issuer: Issuer::default(),
            secrets: TlsSecrets::default(),
            templates: BTreeMap::new(),
            nodes: BTreeMap::new(),
            client: Vec::new(),
            external: None,
            drops_names: false,
            trust_domain: None,
            skips_reports,
            rotations: 0,
        };
        run.world.edit(|cluster| {
            let tls = &mut cluster.spec.tls;
            tls.mode = TlsMode::OperatorCA;
            tls.certificate_lifetime_seconds = Some(LIFETIME);
            tls.ca_lifetime_seconds = Some(CA_LIFETIME);
            tls.ca_overlap_seconds = Some(if skips_reports { 0 } else { OVERLAP });
        });
        run.run_kubelets();
        run
    }

    /// Draws a number below `end` from a linear congruential generator.
    fn draw(&mut self, end: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % end
    }

    fn policy(&self) -> Policy {
        let cluster = self.world.cluster.as_ref().expect("a cluster");
        let observed = Observed { trust_domain: self.trust_domain.clone(), ..Observed::default() };
        Policy::of(cluster, &observed).expect("TLS is on")
    }

    fn run_kubelets(&mut self) {
        let (now, secret) = (self.world.now, self.secrets.node.clone().unwrap_or_default());
        let pods = self.world.pods.clone();
        self.nodes.retain(|slot, node| pods.get(slot).is_some_and(|it| it.uid == node.pod_uid));
        for (slot, pod) in pods {
            let security = self.templates.get(&slot).copied().unwrap_or_default();
            let lag = self.draw(LAG_MAX).cast_signed();
            let new = || Node { pod_uid: pod.uid, security, files: secret.clone(), next_sync: 0 };
            let node = self.nodes.entry(slot).or_insert_with(new);
            if node.next_sync <= now {
                (node.files, node.next_sync) = (secret.clone(), now + lag);
            }
        }
        if now % LAG_MAX.cast_signed() == 0 || self.client.is_empty() {
            self.client = self.secrets.bundle.clone().unwrap_or_default();
        }
    }

    fn observe(&mut self) -> Observed {
        let mut observed = self.world.observe();
        for (slot, view) in &mut observed.slots {
            view.security = self.templates.get(slot).copied().unwrap_or_default();
            let (is_silent, node) = (self.draw(20) == 0, self.nodes.get(slot));
            let Some((pod, node)) = view.pod.as_mut().zip(node) else { continue };
            pod.security = node.security;
            let files = self.secrets.node.as_ref().filter(|_| self.skips_reports);
            let files = files.unwrap_or(&node.files);
            let report = node.security.has_certificates().then(|| loaded(files));
            observed
                .certificates
                .extend((!is_silent).then(|| (slot.clone(), report.unwrap_or_default())));
        }
        observed.secrets = Some(self.secrets.clone());
        observed
    }

    /// Runs a reconcile that crashes after `writes` writes.
    fn reconcile(&mut self, mut writes: u64) -> Option<()> {
        let (policy, limits, mut observed) = (self.policy(), Limits::default(), self.observe());
        while let Some(write) = next_write(&policy, &observed, self.world.now, &limits) {
            writes = writes.checked_sub(1)?;
            self.rotations +=
                usize::from(self.issuer.write(write, &mut self.secrets).ends_with("DropOld"));
            observed.secrets = Some(self.secrets.clone());
        }
        let cluster = self.world.cluster.clone()?;
        let desired = validate(&cluster).expect("the spec is valid");
        let plan = plan(&desired, &cluster.status?, &observed, "unused", &limits);
        assert_eq!(plan.halt, None);
        for planned in &plan.slots {
            if self.templates.get(&planned.slot) != Some(&plan.security) {
                writes = writes.checked_sub(1)?;
                self.templates.insert(planned.slot.clone(), plan.security);
                self.world.sets.get_mut(&planned.slot)?.revision.clone_from(&planned.revision);
            }
        }
        if let Step::RestartPod { slot, .. } = &plan.step {
            self.world.pods.remove(slot);
        }
        Some(())
    }

    /// Lets the user choose another CA.
    fn change_ca(&mut self) {
        let (now, limits) = (self.world.now, Limits::default());
        let ca = authority(&format!("own{now}"), validity(1_000_000, None, now, &limits));
        self.external = None;
        self.drops_names = self.random.is_multiple_of(3);
        self.trust_domain = self.random.is_multiple_of(5).then(|| format!("domain{now}"));
        self.secrets.source = match self.draw(3) {
            0 => {
                self.world.edit(|cluster| cluster.spec.tls.ca_rotation_request = now.to_string());
                Source::Generated
            }
            1 => Source::Imported(check_imported(ca, now).expect("a valid CA")),
            _ => {
                self.external = Some(ca.certificate);
                Source::Generated
            }
        };
    }

    fn run_cert_manager(&mut self) {
        let Some(ca) = self.external.clone() else { return };
        let (now, policy) = (self.world.now, self.policy());
        let is_fresh = matches!(&self.secrets.source, Source::External { node, .. }
            if node.certificate().is_some_and(|it| now < it.validity.renewal_time()));
        if !is_fresh {
            let validity = validity(LIFETIME, None, now, &Limits::default());
            let mut offers = Holder::ALL.map(|it| self.issuer.offer(&policy, it, &ca, validity));
            for pair in offers.iter_mut().filter_map(|it| it.pair.as_mut()) {
                pair.certificate.clusters.retain(|_| !self.drops_names);
            }
            let [root, node] = offers;
            self.secrets.source = Source::External { node, root };
        }
    }

    /// Checks that nodes, templates, the operator and the client accept each other.
    fn check(&self) -> Result<(), String> {
        let now = self.world.now;
        let pods = self.nodes.values().map(|node| node.security);
        let all: Vec<_> = pods.chain(self.templates.values().copied()).map(|it| it.peers).collect();
        if all.contains(&PeerSecurity::Plaintext) && all.contains(&PeerSecurity::Tls) {
            return Err(format!("plain text beside TLS at {now}"));
        }
        let secure = self.nodes.values().filter(|node| node.security.has_certificates());
        let mut parties: Vec<&Credentials> = secure.map(|node| &node.files).collect();
        if parties.is_empty() {
            return Ok(());
        }
        // A pod may start from the Secret at any moment.
        parties.extend(Holder::ALL.map(|it| self.secrets.of(it).expect("the Secret exists")));
        for party in &parties {
            let certificate = party.usable(now).ok_or(format!("{party:?} is unusable at {now}"))?;
            let mut bundles = parties.iter().map(|it| &it.bundle).chain([&self.client]);
            if let Some(bundle) = bundles.find(|bundle| !certificate.is_signed_by(bundle, now)) {
                return Err(format!("{certificate:?} is not trusted by {bundle:?} at {now}"));
            }
            let mut bindings = parties.iter().map(|it| &it.binding);
            if let Some(binding) = bindings.find(|it| !it.accepts(&certificate.clusters)) {
                return Err(format!("{certificate:?} is not trusted by {binding:?} at {now}"));
            }
        }
        Ok(())
    }

    /// Runs to the end, and returns the number of completed rotations.
    fn run(mut self) -> Result<usize, String> {
        let (start, mut next_change) = (self.world.now, 400);
        for second in 0..BUSY_SECONDS + QUIET_SECONDS {
            let is_busy = second < BUSY_SECONDS;
            if is_busy && second >= next_change {
                self.change_ca();
                // Mostly the rotation has time to end, and sometimes the next one cuts into it.
                next_change += [40, 400, 1100][usize::try_from(self.draw(3)).unwrap()];
            }
            if is_busy && self.draw(150) == 0 {
                let victim = usize::try_from(self.draw(5)).unwrap();
                let slot = self.world.pods.keys().nth(victim).cloned();
                slot.map(|slot| self.world.pods.remove(&slot));
            }
            self.run_cert_manager();
            if second % 3 == 0 {
                let writes = if is_busy { self.draw(4) } else { 100 };
                self.reconcile(writes);
            }
            self.world.tick();
            self.run_kubelets();
            self.check().map_err(|why| format!("second {}: {why}", self.world.now - start))?;
        }
        if self.nodes.values().any(|node| node.security.peers != PeerSecurity::Tls) {
            return Err("some node still accepts plain text from peers".to_owned());
        }
        let trust = self.secrets.trust.expect("a CA");
        // A generated CA may be in its next scheduled rotation.
        match (trust.phase(), &self.secrets.source) {
            (Some(phase), Source::Imported(_) | Source::External { .. }) => {
                Err(format!("the rotation is stuck in {phase:?}"))
            }
            _ => Ok(self.rotations),
        }
    }
}

fn running_cluster() -> World {
    let mut run = Simulation::new(World::new(declared()));
    run.run_until_converged().expect("a new cluster settles");
    run.world
}

#[test]
fn all_parties_accept_each_other_through_migration_renewals_and_rotations() {
    let world = running_cluster();
    for seed in 0..SEEDS {
        let result = Run::new(world.clone(), seed, false).run();
        let rotations = result.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
        assert!(rotations >= 2, "seed {seed} has only {rotations} rotations");
    }
}

#[test]
fn a_rotation_that_ignores_the_nodes_is_caught() {
    let why = Run::new(running_cluster(), 0, true).run().expect_err("the planted bug");
    assert!(why.contains("is not trusted by"), "{why}");
}
