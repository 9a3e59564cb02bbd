//! Script commands for the load balancer.
//!
//! `lb proxy TYPE ZONE IP ready|starting|image-pull|draining|decommissioned [machine=NAME]`
//! and `lb setting
//! NAME VALUE` set up observations. `lb reconcile` prints what a reconcile reports and changes, and
//! applies those changes to the observations.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;

use crdb_api::v1alpha1::LoadBalancerType;

use super::Scenario;
use crate::observed::{Kind, PodFailure, PodFailureKind, ProxyPod};

impl Scenario {
    pub(super) fn balancer(
        &mut self,
        words: &[&str],
        keys: &BTreeMap<String, String>,
    ) -> Result<String, Box<dyn Error>> {
        let view = &mut self.observed.balancer;
        match *words {
            ["reconcile"] => return self.balancer_reconcile(),
            ["setting", name, value] => drop(view.settings.insert(name.into(), value.into())),
            ["proxy", type_, zone, ip, state] => {
                let failure =
                    PodFailure { kind: PodFailureKind::ImagePull, message: "no image".into() };
                let pod = ProxyPod {
                    name: format!("{type_}-{ip}"),
                    type_: LoadBalancerType::parse(type_).ok_or("no such type")?,
                    zone: zone.to_owned(),
                    machine: keys.get("machine").cloned(),
                    ip: Some(ip.parse()?),
                    ready: state == "ready",
                    draining: state == "draining",
                    failure: (state == "image-pull").then_some(failure),
                    ..ProxyPod::default()
                };
                view.proxies.retain(|other| other.name != pod.name);
                view.proxies.extend((state != "gone").then_some(pod));
            }
            _ => return Err(format!("unknown: lb {words:?}").into()),
        }
        Ok(String::new())
    }

    fn balancer_reconcile(&mut self) -> Result<String, Box<dyn Error>> {
        self.reconcile()?;
        let (plan, keep) = (self.compute_plan()?.1, self.build_objects()?.keep);
        let conditions = self.conditions("");
        let condition = conditions.lines().find(|line| line.starts_with("LoadBalancerReady"));
        let mut text = format!("{}\n", condition.unwrap_or_default());
        let (owned, view) = (&mut self.observed.owned, &mut self.observed.balancer);
        for (kind, name) in keep.iter().filter(|id| !owned.contains_key(id)) {
            writeln!(text, "  create {kind} {name}")?;
        }
        for (kind, name) in owned.keys().filter(|id| !keep.contains(id)) {
            writeln!(text, "  delete {kind} {name}")?;
        }
        *owned = keep.into_iter().map(|id| (id, String::new())).collect();
        for (n, planned) in (1_u8..).zip(plan.slots) {
            if owned.contains_key(&(Kind::Service, planned.slot.stateful_set())) {
                view.addresses.insert(planned.slot, [10, 96, 0, n].into());
            }
        }
        for (name, value) in plan.balancer.settings {
            writeln!(text, "  set {name} = {value}")?;
            view.settings.insert(name.to_owned(), value);
        }
        for (pod, _) in plan.balancer.unready_pods {
            writeln!(text, "  mark {pod} unready")?;
        }
        view.serving = plan.balancer.serving;
        writeln!(text, "  select {}, requeue after {:?}", view.serving, plan.requeue_after)?;
        Ok(text)
    }
}
