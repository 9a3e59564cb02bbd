//! Delivery of Ctrl-C to the shell.

use std::future::{pending, poll_fn, ready};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The source of Ctrl-C interrupts. From its first use on, it keeps an interrupt until it is taken.
#[derive(Debug, Clone)]
pub(crate) enum Interrupt {
    /// The process's SIGINT, or `None` if no handler can be installed.
    Signal(Arc<OnceLock<Option<Mutex<Signal>>>>),
    /// A notification from a test.
    #[cfg(test)]
    Notify(Arc<tokio::sync::Notify>),
}

impl Interrupt {
    /// Returns the source for SIGINT. Until its first use, the signal still ends the process.
    pub(crate) fn signal() -> Self {
        Self::Signal(Arc::default())
    }

    /// Waits for an interrupt and takes it. Cancel-safe.
    pub(crate) async fn wait(&self) {
        match self {
            Self::Signal(listener) => {
                let listen = || signal(SignalKind::interrupt()).ok().map(Mutex::new);
                let Some(listener) = listener.get_or_init(listen) else { return pending().await };
                poll_fn(|cx| listener.lock().unwrap_or_else(PoisonError::into_inner).poll_recv(cx))
                    .await;
            }
            #[cfg(test)]
            Self::Notify(notify) => notify.notified().await,
        }
    }

    /// Takes an interrupt that has already arrived.
    pub(crate) async fn take(&self) -> bool {
        tokio::select! {
            biased;
            () = self.wait() => true,
            () = ready(()) => false,
        }
    }
}
