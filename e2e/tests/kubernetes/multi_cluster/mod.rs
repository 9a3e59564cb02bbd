//! One database over several sites: in three namespaces, and on three Kubernetes clusters.

mod namespaces;
mod site;
mod soak;
mod steps;
mod stops;
