//! Tests of the operator against a real API server.
//!
//! etcd, kube-apiserver and kube-controller-manager run as plain processes, shared by all tests.
//! The scheduler, kubelet, volume provisioner and database are fakes; each pod's fake admin server
//! has its own loopback address. Every test has a namespace, a block of loopback addresses, and an
//! operator process with the chart's permissions and shortened limits.

#![expect(clippy::indexing_slicing, reason = "a failed lookup should fail the test")]
#![expect(clippy::print_stderr, reason = "the harness log is shown when a test fails")]

mod accounts;
mod admission;
mod allowlist;
mod backup;
mod control_plane;
mod crash;
mod database;
mod decommission;
mod deletion;
mod drift;
mod eviction;
mod failover;
mod fixture;
mod gitops;
mod idle;
mod interrupted;
mod jobs;
mod kubeconfig;
mod kubelet;
mod lifecycle;
mod loss;
mod membership;
mod monitoring;
mod mounts;
mod onboarding;
mod placement;
mod points;
mod process;
mod reapply;
mod recovery;
mod site_records;
mod sites;
mod tls;
mod users;
mod volumes;
