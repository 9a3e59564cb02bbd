//! The tokio runtime for network I/O: listeners, connections and peer streams.
//!
//! Statements and batches are evaluated on the main runtime, in which the node was started, and a
//! long evaluation occupies one of its workers. Raft messages must not wait for that: a leader with
//! delayed heartbeats loses its leases, and a busy machine would look dead. So I/O has its own
//! workers.
//!
//! The liveness heartbeat and the transaction heartbeats run here too.
//!
//! Invariant: tasks on this runtime evaluate only small batches, and wait for the disk only to
//! record a newly discovered node.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// The I/O runtime. Dropping it cancels its tasks.
#[derive(Debug)]
pub(crate) struct IoRuntime {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl IoRuntime {
    /// Starts the runtime with `threads` workers.
    pub(crate) fn start(threads: usize) -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        builder.enable_all().worker_threads(threads).thread_name("peer-io");
        let runtime = builder.build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for IoRuntime {
    fn drop(&mut self) {
        // Tokio forbids a blocking shutdown inside another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
