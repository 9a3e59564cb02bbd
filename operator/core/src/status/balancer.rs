//! The load balancer's status and condition. They report what was observed, not what is planned.

use crdb_api::conditions::{self, State};
use crdb_api::v1alpha1::{LoadBalancerStatus, ServiceType, ZoneEndpoint};

use super::inputs::{ConditionUpdate, StatusInputs, count};
use crate::reason::Reason;

impl StatusInputs<'_> {
    pub(super) fn balancer_status(&self) -> LoadBalancerStatus {
        let (spec, view) = (&self.desired.spec.load_balancer, &self.observed.balancer);
        let mut status = self.before.load_balancer.clone().unwrap_or_default();
        status.serving = view.serving;
        status.draining_proxies = count(view.proxies.iter().filter(|pod| pod.draining));
        // A halted plan has no zones.
        if self.plan.halt.is_some() {
            return status;
        }
        let (namespace, port) = (&self.desired.namespace, spec.service.port);
        let zones = self.plan.balancer.zones.iter().map(|zone| ZoneEndpoint {
            name: zone.name.clone(),
            sql: zone.service(self.desired).map(|name| format!("{name}.{namespace}.svc:{port}")),
            ready_nodes: zone.ready_nodes,
            ready_proxies: view.ready(spec.type_, &zone.name).try_into().unwrap_or(u32::MAX),
        });
        status.zones = zones.collect();
        status.node_drain_seconds = self.plan.balancer.node_drain_seconds;
        status
    }

    pub(super) fn load_balancer(&self, ready_nodes: u32) -> ConditionUpdate {
        let (spec, view) = (&self.desired.spec.load_balancer, &self.observed.balancer);
        let (wanted, serving) = (spec.type_, view.serving);
        let update = |state, reason, text| (conditions::LOAD_BALANCER_READY, state, reason, text);
        let cloud = spec.service.type_ == ServiceType::LoadBalancer;
        if cloud && self.observed.external_address.is_none() {
            return update(
                State::False,
                Reason::Pending,
                "the cloud provider has not assigned an address yet".into(),
            );
        }
        if ready_nodes == 0 {
            return update(
                State::False,
                Reason::NoReadyEndpoints,
                "no node is ready for SQL".into(),
            );
        }
        let meanwhile = format!("clients are served by type {serving}");
        let mut staying = view.proxies.iter().filter(|it| it.type_ == wanted && !it.draining);
        if let Some((pod, failure)) = staying.find_map(|it| Some((&it.name, it.failure.as_ref()?)))
        {
            let text = format!("{meanwhile}; proxy {pod} does not run: {}", failure.message);
            return update(State::False, Reason::ProxyFailing, text);
        }
        if let Some(error) = view.creation_errors.first() {
            let text = format!("{meanwhile}; a proxy pod is refused: {error}");
            return update(State::False, Reason::ProxyFailing, text);
        }
        let replicas = spec.proxy().map_or(0, |proxy| proxy.replicas);
        let zones = self.balancer_status().zones;
        let short = zones.iter().filter(|zone| zone.ready_proxies < replicas).map(|zone| {
            format!(
                "; {} of {replicas} {wanted} proxies ready in {}",
                zone.ready_proxies, zone.name
            )
        });
        match short.collect::<String>() {
            short if serving != wanted => {
                update(State::False, Reason::Switching, meanwhile + &short)
            }
            short if short.is_empty() => update(State::True, Reason::Ready, short),
            short => update(State::True, Reason::ReducedCapacity, meanwhile + &short),
        }
    }
}
