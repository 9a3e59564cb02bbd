//! The parts of a spec that use shared resources of a Kubernetes cluster.
//!
//! The operator creates pods and Certificates with its own permissions, so admission rules cannot
//! tell which user has asked for these.

use std::fmt;

use crdb_api::v1alpha1::{IssuerRef, Tls};
use k8s_openapi::api::core::v1::{PodTemplateSpec, Toleration};

/// The API group of cert-manager's own issuers.
const CERT_MANAGER: &str = "cert-manager.io";
/// The prefix of the annotations that choose a container's AppArmor profile.
const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";
/// The taints whose effect NoExecute Kubernetes lets every pod tolerate.
const MACHINE_DOWN: [&str; 2] = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];

/// The kind of a privilege. Each has its own list in the chart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the variants are fields of a pod or a Certificate")]
pub enum PrivilegeKind {
    PriorityClass,
    Toleration,
    Scheduler,
    Annotation,
    Issuer,
}

impl PrivilegeKind {
    /// Returns the chart value that lists the allowed names.
    pub(crate) fn chart_value(self) -> &'static str {
        match self {
            PrivilegeKind::PriorityClass => "allowed.priorityClasses",
            PrivilegeKind::Toleration => "allowed.tolerations",
            PrivilegeKind::Scheduler => "allowed.schedulers",
            PrivilegeKind::Annotation => "allowed.annotations",
            PrivilegeKind::Issuer => "allowed.issuers",
        }
    }
}

/// One use of a shared resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Privilege {
    pub(crate) kind: PrivilegeKind,
    /// The name in the allowlist. It is empty for a toleration of every taint.
    pub(crate) name: String,
    /// Whether it is meant for the components of Kubernetes itself.
    pub(crate) is_reserved: bool,
    /// The rest of the field, so that a changed one does not count as being in use.
    detail: String,
}

impl Privilege {
    fn new(kind: PrivilegeKind, name: &str, is_reserved: bool, detail: String) -> Privilege {
        Privilege { kind, name: name.to_owned(), is_reserved, detail }
    }

    /// Returns the privileges that a pod template uses.
    pub fn of_template(template: &PodTemplateSpec) -> Vec<Privilege> {
        let mut all = Vec::new();
        if let Some(spec) = &template.spec {
            if let Some(class) = spec.priority_class_name.as_deref().filter(|it| !it.is_empty()) {
                let (kind, is_reserved) =
                    (PrivilegeKind::PriorityClass, class.starts_with("system-"));
                all.push(Privilege::new(kind, class, is_reserved, String::new()));
            }
            all.extend(spec.tolerations.iter().flatten().filter_map(Privilege::of_toleration));
            let scheduler = spec.scheduler_name.as_deref().unwrap_or_default();
            if !["", "default-scheduler"].contains(&scheduler) {
                all.push(Privilege::new(PrivilegeKind::Scheduler, scheduler, false, String::new()));
            }
        }
        let annotations = template.metadata.as_ref().and_then(|it| it.annotations.as_ref());
        for (key, value) in annotations.into_iter().flatten() {
            // The Pod Security Standards allow only these profiles.
            let is_confined = value == "runtime/default" || value.starts_with("localhost/");
            let is_reserved = key.starts_with(APP_ARMOR) && !is_confined;
            all.push(Privilege::new(PrivilegeKind::Annotation, key, is_reserved, value.clone()));
        }
        all
    }

    fn of_toleration(toleration: &Toleration) -> Option<Privilege> {
        let Toleration { key, operator, value, effect, .. } = toleration;
        // The API server drops empty strings.
        let [key, operator, value, effect] =
            [key, operator, value, effect].map(|it| it.as_deref().unwrap_or_default());
        if MACHINE_DOWN.contains(&key) && effect == "NoExecute" {
            return None;
        }
        let is_reserved =
            key.is_empty() || key == "CriticalAddonsOnly" || key.contains(".kubernetes.io/");
        let detail = format!("{operator} {value} {effect}");
        Some(Privilege::new(PrivilegeKind::Toleration, key, is_reserved, detail))
    }

    /// Returns the use of an issuer that other namespaces may share. Only cert-manager's Issuer is
    /// known to belong to a namespace.
    pub(crate) fn of_tls(tls: &Tls) -> Option<Privilege> {
        let issuer = tls.issuer_ref.as_ref()?;
        let is_shared = issuer.kind.as_deref().is_some_and(|kind| kind != "Issuer")
            || issuer.group.as_deref().is_some_and(|group| group != CERT_MANAGER);
        let name = issuer_name(issuer);
        is_shared.then(|| Privilege::new(PrivilegeKind::Issuer, &name, false, String::new()))
    }
}

/// Formats an issuer as KIND/NAME, or as KIND.GROUP/NAME if it is not of cert-manager's group.
pub(crate) fn issuer_name(issuer: &IssuerRef) -> String {
    let (kind, name) = (issuer.kind.as_deref().unwrap_or("Issuer"), &issuer.name);
    match issuer.group.as_deref().filter(|group| *group != CERT_MANAGER) {
        Some(group) => format!("{kind}.{group}/{name}"),
        None => format!("{kind}/{name}"),
    }
}

/// Formats the privilege with its field in the spec.
impl fmt::Display for Privilege {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (field, name) = ("spec.nodeDefaults.podTemplate", &self.name);
        match self.kind {
            PrivilegeKind::PriorityClass => write!(f, "{field}: the priority class `{name}`"),
            PrivilegeKind::Toleration if name.is_empty() => {
                write!(f, "{field}: a toleration without a key")
            }
            PrivilegeKind::Toleration => write!(f, "{field}: the toleration of `{name}`"),
            PrivilegeKind::Scheduler => write!(f, "{field}: the scheduler `{name}`"),
            PrivilegeKind::Annotation => write!(f, "{field}: the annotation `{name}`"),
            PrivilegeKind::Issuer => write!(f, "spec.tls.issuerRef: the issuer `{name}`"),
        }
    }
}
