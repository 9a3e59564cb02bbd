//! Time as an argument: the SQL layer has no timer of its own.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;

/// Waits on behalf of the SQL layer, which has no timer of its own.
pub trait Timer: Send + Sync + 'static {
    /// A future that ends after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// A future that ends after all else that is ready has had a turn. This one is right on any
    /// executor; a runtime may know one that also looks at sockets and timers first.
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
