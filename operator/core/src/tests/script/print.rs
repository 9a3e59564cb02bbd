//! The commands of the golden scripts that print a plan, a status or built objects.

use std::error::Error;
use std::fmt::Write as _;

use serde_json::Value;

use super::Scenario;
use crate::build::{self, Object, OperatorIdentity};
use crate::observed::Kind;

impl Scenario {
    pub(super) fn print(&mut self, name: &str, words: &[&str]) -> Result<String, Box<dyn Error>> {
        match (name, words) {
            ("plan", []) => Ok(self.plan()),
            ("record", []) => self.record(),
            ("reconcile", []) => self.reconcile(),
            ("status", []) => Ok(serde_yaml::to_string(&self.status)?),
            ("rows", []) => Ok(serde_yaml::to_string(&self.status.node_rows)?),
            ("numbers", []) => Ok(serde_yaml::to_string(&self.status.pools)?),
            ("running", []) => Ok(serde_yaml::to_string(&self.status.version)?),
            ("conditions", []) => Ok(self.conditions("")),
            ("condition", [type_]) => Ok(self.conditions(type_)),
            ("kstatus", []) => {
                let text = self.conditions("Reconciling") + &self.conditions("Stalled");
                Ok(if text.is_empty() { "current\n".to_owned() } else { text })
            }
            ("object", [kind, name]) => self.object(kind, name),
            ("part", [kind, name, pointer]) => {
                let object: Value = serde_yaml::from_str(&self.object(kind, name)?)?;
                Ok(serde_yaml::to_string(&object.pointer(pointer))?)
            }
            ("objects", []) => self.objects(),
            ("allowlist", words) => self.allow(words),
            ("adoption", words) => self.adoption(words),
            (name, words) => Err(format!("unknown: {name} {words:?}").into()),
        }
    }

    /// Prints the conditions whose type begins with `prefix`.
    pub(super) fn conditions(&self, prefix: &str) -> String {
        let mut text = String::new();
        for c in self.status.conditions.iter().filter(|it| it.type_.starts_with(prefix)) {
            let since = c.last_transition_time.0.as_second();
            writeln!(text, "{}={} {} @{since} {}", c.type_, c.status, c.reason, c.message)
                .expect("writing to a String cannot fail");
        }
        text
    }

    pub(super) fn build_objects(&mut self) -> Result<build::Objects, Box<dyn Error>> {
        let (desired, plan) = self.compute_plan()?;
        let operator = OperatorIdentity {
            namespace: "crdb-system".to_owned(),
            kubernetes_minor: 34,
            envoy_image: "crdb-envoy:v0.1.0".to_owned(),
            haproxy_image: "crdb-haproxy:v0.1.0".to_owned(),
            image_registry: self.image_registry.clone(),
            assigned_user_ids: self.assigned_user_ids,
        };
        Ok(build::build(&desired, &plan, &operator))
    }

    fn objects(&mut self) -> Result<String, Box<dyn Error>> {
        let built = self.build_objects()?;
        let mut text = String::new();
        for object in &built.apply {
            let (kind, name) = object.id();
            writeln!(text, "apply {kind} {name}")?;
        }
        let written: Vec<(Kind, String)> = built.apply.iter().map(Object::id).collect();
        for (kind, name) in built.keep.iter().filter(|id| !written.contains(id)) {
            writeln!(text, "keep {kind} {name}")?;
        }
        Ok(text)
    }

    fn object(&mut self, kind: &str, name: &str) -> Result<String, Box<dyn Error>> {
        for object in self.build_objects()?.apply {
            let (found, found_name) = object.id();
            if found.to_string() != kind || found_name != name {
                continue;
            }
            return Ok(match object {
                Object::ServiceAccount(object) => serde_yaml::to_string(&object)?,
                Object::Service(object) => serde_yaml::to_string(&object)?,
                Object::NetworkPolicy(object) => serde_yaml::to_string(&object)?,
                Object::PodDisruptionBudget(object) => serde_yaml::to_string(&object)?,
                Object::ConfigMap(object) => serde_yaml::to_string(&object)?,
                Object::Deployment(object) => serde_yaml::to_string(&object)?,
                Object::Pod(object) => serde_yaml::to_string(&object)?,
                Object::StatefulSet(object) => serde_yaml::to_string(&object)?,
            });
        }
        Err(format!("no {kind} {name} is applied").into())
    }
}
