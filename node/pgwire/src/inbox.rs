//! The reader of a connection, and the bounded queue of decoded messages that it fills.

use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::config::Config;
use crate::frame::{Frame, FrameError, Message, next_frame};

/// The number of queued bytes that one semaphore permit stands for.
const QUEUE_UNIT: usize = 1024;

/// The encoding of a Sync message.
const SYNC: [u8; 5] = [b'S', 0, 0, 0, 4];

/// A message in the worker's queue.
pub(crate) struct QueuedMessage {
    pub(crate) kind: u8,
    pub(crate) message: Result<Message, FrameError>,
    /// Whether a Sync directly follows, even if it is not queued yet.
    pub(crate) before_sync: bool,
    /// The message's share of the queue's byte limit.
    _share: Option<OwnedSemaphorePermit>,
}

/// The worker's end of the queue, with one message of lookahead.
pub(crate) struct Inbox {
    queue: mpsc::Receiver<QueuedMessage>,
    first: Option<QueuedMessage>,
}

impl Inbox {
    pub(crate) fn new(queue: mpsc::Receiver<QueuedMessage>) -> Inbox {
        Inbox { queue, first: None }
    }

    /// Returns the next message if one is queued.
    pub(crate) fn try_next(&mut self) -> Option<QueuedMessage> {
        self.first.take().or_else(|| self.queue.try_recv().ok())
    }

    /// Waits for the next message. Returns `None` once the reader has ended.
    pub(crate) async fn next(&mut self) -> Option<QueuedMessage> {
        match self.first.take() {
            Some(first) => Some(first),
            None => self.queue.recv().await,
        }
    }

    /// Whether the next queued message is a Sync.
    pub(crate) fn sync_is_next(&mut self) -> bool {
        self.first = self.try_next();
        self.first.as_ref().is_some_and(|first| matches!(first.message, Ok(Message::Sync)))
    }
}

/// The reason that the reader ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadEnd {
    /// The client closed its side.
    HungUp,
    /// The next frame boundary is unknown. The error is queued for the worker.
    Desynchronized,
    /// The worker has ended.
    WorkerExited,
}

/// Discards the next `bytes` bytes without buffering them. Returns false if the stream ends first.
async fn skip<R: AsyncRead + Unpin>(
    reader: &mut R,
    buffer: &mut BytesMut,
    mut bytes: usize,
    read_bytes: usize,
) -> bool {
    loop {
        let here = bytes.min(buffer.len());
        buffer.advance(here);
        bytes -= here;
        if bytes == 0 {
            return true;
        }
        buffer.reserve(read_bytes);
        if !matches!(reader.read_buf(buffer).await, Ok(1..)) {
            return false;
        }
    }
}

/// Reads and decodes messages into the worker's queue, and pauses while the queue is full.
pub(crate) async fn read<R: AsyncRead + Unpin>(
    reader: &mut R,
    mut buffer: BytesMut,
    queue: mpsc::Sender<QueuedMessage>,
    config: Config,
) -> ReadEnd {
    let message_bytes_max = config.message_bytes_max;
    let units_max = message_bytes_max / QUEUE_UNIT + config.queue_messages;
    let shares = Arc::new(Semaphore::new(units_max));
    loop {
        let kind = buffer.first().copied().unwrap_or(0);
        match next_frame(&mut buffer, message_bytes_max) {
            Ok(Some(frame)) => {
                let units = u32::try_from(frame.body.len() / QUEUE_UNIT).unwrap_or(u32::MAX);
                let share = if units == 0 {
                    None
                } else {
                    match Arc::clone(&shares).acquire_many_owned(units).await {
                        Ok(share) => Some(share),
                        Err(_) => return ReadEnd::WorkerExited,
                    }
                };
                let message = Frame::decode(frame);
                let before_sync = buffer.starts_with(&SYNC);
                let queued = QueuedMessage { kind, message, before_sync, _share: share };
                if queue.send(queued).await.is_err() {
                    return ReadEnd::WorkerExited;
                }
            }
            Ok(None) => {
                buffer.reserve(config.read_bytes);
                match reader.read_buf(&mut buffer).await {
                    Ok(0) | Err(_) => return ReadEnd::HungUp,
                    Ok(_) => {}
                }
            }
            // Skip to the next frame, so that the session survives the error.
            Err(FrameError::TooLong(bytes, max)) if bytes <= config.skipped_bytes_max => {
                if !skip(reader, &mut buffer, bytes + 1, config.read_bytes).await {
                    return ReadEnd::HungUp;
                }
                let message = Err(FrameError::Skipped(bytes, max));
                let queued = QueuedMessage { kind, message, before_sync: false, _share: None };
                if queue.send(queued).await.is_err() {
                    return ReadEnd::WorkerExited;
                }
            }
            Err(error) => {
                let queued =
                    QueuedMessage { kind, message: Err(error), before_sync: false, _share: None };
                return match queue.send(queued).await {
                    Ok(()) => ReadEnd::Desynchronized,
                    Err(_) => ReadEnd::WorkerExited,
                };
            }
        }
    }
}
