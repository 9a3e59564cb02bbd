//! A local multi-node Kubernetes cluster for the end-to-end tests and `cargo xtask up`.
//!
//! This crate drives the stock `kind` command. On a machine without a docker daemon or a reachable
//! registry, it also builds everything that kind needs from Go modules, conda-forge and Debian
//! packages. It has no Kubernetes client, and xtask installs the system packages.
//!
//! ```text
//! Host::find ──> facts ──> plan::create (pure) ──> steps ──> Host::up runs them
//!    │                                               ├─ Make(artifact): built once, cached by content
//!    └─ docker: the user's daemon or a private one   └─ Run(command): kind, docker, kubectl
//! ```
//!
//! Invariants:
//! 1. [`plan`] alone decides the steps, from a [`ClusterConfig`] and [`HostFacts`], without I/O.
//! 2. A cached artifact is either complete or absent.
//! 3. Only a docker daemon that this crate started is stopped, and only when it has no cluster.
//! 4. Every command has a timeout, after which its whole process group is killed. A build times
//!    out only if it makes no progress.

pub mod archive;
pub mod artifact;
pub mod cache;
pub mod cluster;
pub mod command;
pub mod conda;
pub mod config;
pub mod docker;
pub mod environment;
mod freezer;
pub mod golang;
mod network;
pub mod node_image;
pub mod plan;
pub mod progress;
mod site;
mod sites;
pub mod tools;
pub mod versions;

pub use cluster::{Cluster, Host};
pub use command::{Cmd, Stderr, Timeout};
pub use config::{ClusterConfig, HostPort};
pub use environment::{ControlPlane, TestEnvironment};
pub use plan::{HostFacts, ImageSource};
pub use progress::Progress;
pub use site::Site;
pub use sites::Sites;
