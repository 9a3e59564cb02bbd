//! The input buffer of a session.
//!
//! The connection's task fills it, and the worker decodes messages from it. Both run in the same
//! task, so nothing here wakes anyone: the task fills the buffer each time before it polls the
//! worker. It reads ahead while a statement runs, in order to notice a client that hangs up.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};

use bytes::{Buf as _, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::config::Config;
use crate::frame::{FrameError, Message, frame_bytes, next_frame};

/// The encoding of a Sync message.
const SYNC: [u8; 5] = [b'S', 0, 0, 0, 4];

/// A message from the client.
pub(crate) struct Received {
    pub(crate) kind: u8,
    pub(crate) message: Result<Message, FrameError>,
    /// Whether a Sync has arrived directly behind it.
    pub(crate) before_sync: bool,
}

/// The bytes that a client has sent and the worker has not handled yet.
pub(crate) struct Inbox {
    config: Config,
    /// Never contended. The lock only lets a future that holds `&Inbox` be `Send`.
    input: Mutex<Input>,
}

struct Input {
    buffer: BytesMut,
    /// The oversized message that is being discarded.
    skipped: Option<Skipped>,
    has_hung_up: bool,
    /// Whether the last fill stopped at the read-ahead limit, and so awaits no wake-up.
    is_paused: bool,
}

struct Skipped {
    kind: u8,
    length: usize,
    remaining: usize,
}

impl Inbox {
    /// Creates an inbox with the bytes that arrived behind the startup packets.
    pub(crate) fn new(buffer: BytesMut, config: Config) -> Self {
        let input = Input { buffer, skipped: None, has_hung_up: false, is_paused: false };
        Self { config, input: Mutex::new(input) }
    }

    /// Reads what has arrived, up to the read-ahead limit. Returns whether the client has hung up.
    pub(crate) fn fill(&self, reader: &mut (impl AsyncRead + Unpin), cx: &mut Context<'_>) -> bool {
        let input = &mut *self.input.lock();
        while !input.has_hung_up {
            input.is_paused = !input.has_room(&self.config);
            if input.is_paused {
                break;
            }
            let buffer = &mut input.buffer;
            if buffer.capacity() - buffer.len() < self.config.read_bytes / 2 {
                // Growing may copy the buffer, so it grows geometrically.
                buffer.reserve(self.config.read_bytes.max(buffer.len()));
            }
            match pin!(reader.read_buf(buffer)).poll(cx) {
                Poll::Ready(read) => input.has_hung_up = !matches!(read, Ok(1..)),
                Poll::Pending => break,
            }
        }
        input.has_hung_up
    }

    /// Whether the worker has made room since reading was paused, so that [`Self::fill`] is due.
    pub(crate) fn must_resume(&self) -> bool {
        let input = self.input.lock();
        input.is_paused && input.has_room(&self.config)
    }

    /// Waits for the next message. Returns `None` once the client has hung up and none is left.
    pub(crate) async fn next(&self) -> Option<Received> {
        poll_fn(|_| {
            let mut input = self.input.lock();
            match input.next(&self.config) {
                None if !input.has_hung_up => Poll::Pending,
                next => Poll::Ready(next),
            }
        })
        .await
    }

    /// Returns the next message if all of it has arrived.
    pub(crate) fn try_next(&self) -> Option<Received> {
        self.input.lock().next(&self.config)
    }
}

impl Input {
    /// Whether to read more. The first message is read whole even if it exceeds the limit.
    fn has_room(&self, config: &Config) -> bool {
        self.buffer.len() < config.read_ahead_bytes
            || self.skipped.is_none()
                && frame_bytes(&self.buffer, config.message_bytes_max) == Ok(None)
    }

    fn next(&mut self, config: &Config) -> Option<Received> {
        loop {
            if let Some(skipped) = &mut self.skipped {
                let here = skipped.remaining.min(self.buffer.len());
                self.buffer.advance(here);
                skipped.remaining -= here;
                let Skipped { kind, length, .. } = self.skipped.take_if(|it| it.remaining == 0)?;
                let message = Err(FrameError::Skipped(length, config.message_bytes_max));
                return Some(Received { kind, message, before_sync: false });
            }
            let kind = *self.buffer.first()?;
            let message = match next_frame(&mut self.buffer, config.message_bytes_max) {
                Ok(frame) => frame?.decode(),
                // Skip to the next frame, so that the session survives the error.
                Err(FrameError::TooLong(length, _)) if length <= config.skipped_bytes_max => {
                    self.skipped = Some(Skipped { kind, length, remaining: length + 1 });
                    continue;
                }
                Err(error) => Err(error),
            };
            return Some(Received { kind, message, before_sync: self.buffer.starts_with(&SYNC) });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    fn query(bytes: usize) -> Vec<u8> {
        let length = u32::try_from(bytes + 5).unwrap().to_be_bytes();
        [&b"Q"[..], &length, &vec![b'x'; bytes], b"\0"].concat()
    }

    #[test]
    fn reading_pauses_at_the_limit_but_takes_a_larger_message_whole_and_skips_an_oversized_one() {
        let config = Config {
            read_bytes: 16,
            read_ahead_bytes: 40,
            message_bytes_max: 1_000,
            ..Config::default()
        };
        let sizes = [10, 500, 100_000, 10, 10, 10, 10, 10, 10, 10];
        let sent = sizes.map(query).concat();
        let (inbox, mut reader) = (Inbox::new(BytesMut::new(), config), sent.as_slice());
        let mut cx = Context::from_waker(Waker::noop());
        assert!(!inbox.fill(&mut reader, &mut cx) && !inbox.must_resume());
        let mut received = Vec::new();
        while received.len() < sizes.len() {
            assert!(inbox.input.lock().buffer.len() <= 2_000);
            match inbox.try_next().map(|it| it.message) {
                Some(Ok(Message::Query(text))) => received.push(text.len()),
                Some(Err(FrameError::Skipped(length, _))) => received.push(length - 5),
                Some(other) => panic!("{other:?}"),
                None => {
                    assert!(inbox.must_resume(), "nothing would wake the task");
                    inbox.fill(&mut reader, &mut cx);
                }
            }
        }
        assert_eq!(received, sizes);
        assert!(inbox.fill(&mut reader, &mut cx));
    }
}
