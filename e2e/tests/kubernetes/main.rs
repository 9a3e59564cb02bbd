//! End-to-end tests of the charts, operator, database and plugin on a real Kubernetes cluster.
//!
//! `cargo xtask test e2e` creates the cluster, loads the images and sets the variables of
//! `crdb_kind::TestEnvironment`. With these set, any empty cluster with workers in the zones of
//! `deploy/samples/zones.yaml` works. Tests act through kubectl, helm and the plugin, as users
//! do, and poll through an in-process client, which is cheaper.
//!
//! The tests share one operator [`installation`] and one three-zone database ([`zones`]). Each can
//! run alone, and [`schedule`] decides which run concurrently. A failed test prints objects, events
//! and logs.
//!
//! Invariants:
//! 1. A test that removes the operator or a machine runs alone, and restores what it removed.
//! 2. The run aborts if the Kubernetes cluster has a CrdbCluster that these tests did not create.

#![expect(clippy::print_stderr, reason = "diagnostics are shown if a test fails")]

mod backup;
mod balancer;
mod balancer_soak;
mod cert_manager;
mod console;
mod day_two;
mod decommission;
mod durability;
mod fixture;
mod gitea;
mod gray_failures;
mod identity;
mod install;
mod installation;
mod lifecycle;
mod loss;
mod multi_cluster;
mod network;
mod placement;
mod recovery;
mod refusals;
mod scaling;
mod schedule;
mod shared_ca;
mod sql;
mod tls;
mod users;
mod views;
mod zones;
