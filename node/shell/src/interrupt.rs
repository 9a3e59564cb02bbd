//! Delivery of Ctrl-C to the shell.

use std::sync::Arc;

use tokio::sync::Notify;

/// The source of Ctrl-C interrupts.
#[derive(Debug, Clone)]
pub enum Interrupt {
    /// The process's SIGINT.
    Signal,
    /// A notification, for callers that handle the signal themselves.
    Notify(Arc<Notify>),
}

impl Interrupt {
    pub(crate) async fn wait(&self) {
        match self {
            // If no handler can be installed, the signal kills the process, so wait forever.
            Self::Signal => {
                if tokio::signal::ctrl_c().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
            Self::Notify(notify) => notify.notified().await,
        }
    }
}
