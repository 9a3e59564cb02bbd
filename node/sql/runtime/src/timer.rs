//! The timer interface through which the host provides sleeping and yielding.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;

/// The source of sleeps and yields for the SQL layer, which has no runtime of its own.
pub trait Timer: Send + Sync + 'static {
    /// Returns a future that completes after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// Returns a future that completes when a job may do its next piece of work. It pauses while
    /// commits on this node are slow.
    fn yield_to_foreground(&self) -> BoxFuture<'static, ()> {
        self.yield_now()
    }

    /// Runs long synchronous work, while another thread takes over the tasks of this one.
    fn run_blocking(&self, work: &mut dyn FnMut()) {
        work();
    }

    /// Returns a future that completes after other ready tasks have run. The default works on any
    /// executor; a runtime can override it to also poll its sockets and timers.
    fn yield_now(&self) -> BoxFuture<'static, ()> {
        let mut again = false;
        Box::pin(poll_fn(move |cx| match std::mem::replace(&mut again, true) {
            true => Poll::Ready(()),
            false => {
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        }))
    }
}
