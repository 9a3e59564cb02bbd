//! The controller for CrdbCluster objects: all of its I/O, and none of its decisions.
//!
//! The decisions are in `crdb-operator-core`. [`reconcile`] shows the flow of one reconcile.

pub(crate) mod access;
mod act;
mod certificates;
mod context;
mod controller;
mod error;
mod health_poll;
mod object;
mod observe;
mod reconcile;
mod site_bundle;
mod state;
mod teardown;

pub(crate) use act::{create, delete};
pub(crate) use context::{Context, now};
pub(crate) use controller::run;
pub(crate) use error::Error;
pub(crate) use state::ClusterStates;
