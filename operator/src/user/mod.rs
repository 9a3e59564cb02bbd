//! The controller for CrdbUser objects: all of its I/O, and none of its decisions.
//!
//! The decisions are in `crdb_operator_core::user`. [`reconcile`] shows the flow of one reconcile.

mod controller;
mod database;
mod object;
mod observe;
mod reconcile;

pub(crate) use controller::run;
