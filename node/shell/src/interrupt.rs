//! Delivery of Ctrl-C to the shell.

use std::future::{pending, ready};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use signal_hook::consts::SIGINT;
use signal_hook::low_level::{pipe, unregister};
use signal_hook::{SigId, flag};
use tokio::net::UnixStream;

/// The source of Ctrl-C interrupts. From its first use on, it keeps an interrupt until it is taken.
#[derive(Debug, Clone)]
pub(crate) enum Interrupt {
    /// The process's SIGINT, or `None` if no handler can be installed.
    Signal(Arc<OnceLock<Option<Listener>>>),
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
                let listen = || Listener::install().ok();
                let Some(listener) = listener.get_or_init(listen) else { return pending().await };
                listener.wait().await;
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

/// A listener for SIGINT that sees the signal as soon as its handler has run.
///
/// `tokio::signal` reports it only after the next turn of the I/O driver. By then a line that was
/// typed after Ctrl-C could have completed the abandoned statement.
#[derive(Debug)]
pub(crate) struct Listener {
    arrived: Arc<AtomicBool>,
    /// The self-pipe that wakes a waiter.
    wakeups: UnixStream,
    handlers: [SigId; 2],
}

impl Listener {
    fn install() -> io::Result<Self> {
        let (wakeups, writer) = UnixStream::pair()?;
        let (arrived, writer) = (Arc::default(), writer.into_std()?);
        // Handlers run in this order, so a waiter that wakes finds the flag set.
        let handlers =
            [flag::register(SIGINT, Arc::clone(&arrived))?, pipe::register(SIGINT, writer)?];
        Ok(Self { arrived, wakeups, handlers })
    }

    async fn wait(&self) {
        while !self.arrived.swap(false, Ordering::SeqCst) {
            // This fails only while the runtime shuts down.
            if self.wakeups.readable().await.is_err() {
                return pending().await;
            }
            while matches!(self.wakeups.try_read(&mut [0]), Ok(1..)) {}
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        for handler in self.handlers {
            unregister(handler);
        }
    }
}

#[cfg(test)]
mod tests {
    use signal_hook::low_level::raise;

    use super::*;

    #[tokio::test]
    async fn a_signal_is_seen_without_a_turn_of_the_runtime_and_wakes_a_waiter() {
        let interrupt = Interrupt::signal();
        assert!(!interrupt.take().await);
        raise(SIGINT).unwrap();
        assert!(interrupt.take().await);
        assert!(!interrupt.take().await);
        tokio::join!(biased; interrupt.wait(), async { raise(SIGINT).unwrap() });
        assert!(!interrupt.take().await);
    }
}
