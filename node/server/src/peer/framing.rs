//! Messages on a plain connection: the way of raft and key-value batches.
//!
//! What it is: protobuf messages, each behind its length. The thread that has a small message may
//! write it itself. That spares the wake-up of another thread, which costs more than the write.
//! What it is not: it has no streams and no windows; each lane has a connection of its own.
//!
//! ```text
//! caller:  PREFACE, StreamOffer ─▶               frame: length (4 bytes, big-endian), message
//! called:            ◀─ StreamAnswer             a frame of length 0 only says that its sender is
//! both:    frames, and an empty one each PING    there
//!
//! Outlet::send ─ nothing waits, small, direct ─▶ write ─ what is left ─┐
//!       └────────────────────── otherwise ─────────────────────────────┴▶ Outlet::drain
//! ```
//!
//! Invariants:
//! 1. One thread writes at a time: the one whose frame found the outlet empty, until the outlet is
//!    empty again or that thread has called on `drain`. So frames leave whole and in order.
//! 2. [`FrameWriter::send`] never blocks, and holds no lock while it writes.
//! 3. A connection on which no byte arrives for `stream_idle_timeout` is ended by its reader.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf as _, BufMut, Bytes, BytesMut};
use crdb_proto::peer::{StreamAnswer, StreamOffer};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::pieces::Pieces;
use crate::limits::Limits;
use crate::net::stream::{NetStream, ReadHalf, WriteHalf};

/// What the caller sends first. No other protocol of the port begins with its first byte.
pub(crate) const PREFACE: &[u8; 8] = b"CRDB/1\r\n";
/// Time between two empty frames. The other side counts on it, so it is no limit of a node.
const PING: Duration = Duration::from_secs(1);
const LENGTH_BYTES: usize = 4;
/// Bytes of an offer or its answer: strangers may send those.
const OPENING_BYTES_MAX: usize = 4 << 10;
/// Bytes of a read, and of the largest frame that is copied out of it or written by its sender.
const SMALL_BYTES: usize = 64 << 10;
/// Frames, or pieces of large ones, of one write.
const SLICES: usize = 64;

/// Writes the frame of a message of `length` bytes.
fn put_frame(frame: &mut impl BufMut, message: &impl Message, length: usize) {
    // The reader refuses such a length.
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    // The buffers grow as they need, and nothing else can fail.
    let _room = message.encode(frame);
}

fn frame(message: &impl Message) -> Bytes {
    whole_frame(message, message.encoded_len())
}

fn whole_frame(message: &impl Message, length: usize) -> Bytes {
    let mut frame = Vec::with_capacity(LENGTH_BYTES + length);
    put_frame(&mut frame, message, length);
    frame.into()
}

fn malformed(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn checked(length: u32, max: usize) -> io::Result<usize> {
    let fitting = usize::try_from(length).ok().filter(|length| *length <= max);
    fitting.ok_or_else(|| malformed(format!("a message of {length} bytes, the most is {max}")))
}

/// Reads one message, and no byte behind it.
async fn read_opening<M: Message + Default>(stream: &mut NetStream) -> io::Result<M> {
    let mut message = vec![0; checked(stream.read_u32().await?, OPENING_BYTES_MAX)?];
    stream.read_exact(&mut message).await?;
    M::decode(&*message).map_err(malformed)
}

/// Opens a stream as the caller; returns what the called answers.
pub(super) async fn offer(stream: &mut NetStream, offer: &StreamOffer) -> io::Result<StreamAnswer> {
    stream.write_all(&[PREFACE, &*frame(offer)].concat()).await?;
    read_opening(stream).await
}

/// Reads the offer of a caller whose connection is known to begin with the preface.
pub(super) async fn read_offer(stream: &mut NetStream) -> io::Result<StreamOffer> {
    stream.read_exact(&mut [0; PREFACE.len()]).await?;
    read_opening(stream).await
}

/// Answers an offer.
pub(super) async fn answer(stream: &mut NetStream, answer: &StreamAnswer) -> io::Result<()> {
    stream.write_all(&frame(answer)).await
}

/// Who writes a frame that finds nothing before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteMode {
    /// The thread that sends it, if it is small: best where few messages are under way.
    Sender,
    /// The task that drains, together with all that comes until it runs.
    Task,
}

/// The sending side of one connection. It takes frames before the connection is there.
#[derive(Debug)]
pub(super) struct FrameWriter {
    socket: OnceLock<WriteHalf>,
    waiting: Mutex<Waiting>,
    bytes_max: usize,
    /// Hands the right to write to `drain`.
    turn: Notify,
    room: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    frames: VecDeque<Bytes>,
    /// Of these frames, and of those that are being written.
    bytes: usize,
}

impl FrameWriter {
    /// An outlet that is full while `bytes_max` bytes or more wait.
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        let (turn, room) = (Notify::new(), Notify::new());
        Arc::new(Self { socket: OnceLock::new(), waiting: Mutex::default(), bytes_max, turn, room })
    }

    /// Gives the outlet its connection, whose opening is done; returns the receiving side.
    pub(super) fn connect(self: &Arc<Self>, stream: NetStream, limits: &Limits) -> FrameReader {
        let (socket, write) = stream.into_split();
        // A second connection would find its sending side closed.
        drop(self.socket.set(write));
        let mut pings = interval_at(Instant::now() + PING, PING);
        // A process that was stopped must read before it finds its peer silent.
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        FrameReader {
            socket,
            buffer: BytesMut::new(),
            writer: Arc::clone(self),
            pings,
            silence: Duration::ZERO,
            stream_idle_timeout: limits.stream_idle_timeout,
            bytes_max: limits.message_bytes_max,
        }
    }

    /// Whether its users may send more. Each of them may pass the bound by one message.
    pub(super) fn has_room(&self) -> bool {
        self.waiting.lock().bytes < self.bytes_max
    }

    /// Waits until it has room; for ever if the connection has ended.
    pub(super) async fn room(&self) {
        loop {
            let room = self.room.notified();
            if self.has_room() {
                return;
            }
            room.await;
        }
    }

    /// Sends a message behind those sent before. One without any field set is not delivered.
    pub(super) fn send(&self, message: &impl Message, mode: WriteMode) {
        let length = message.encoded_len();
        let bytes = LENGTH_BYTES + length;
        if bytes <= SMALL_BYTES {
            self.queue([whole_frame(message, length)], bytes, mode);
        } else {
            let mut pieces = Pieces::with_capacity(bytes);
            put_frame(&mut pieces, message, length);
            self.queue(pieces.finish(), bytes, WriteMode::Task);
        }
    }

    /// Sends the pieces of one frame, which have `bytes` together.
    fn queue(&self, pieces: impl IntoIterator<Item = Bytes>, bytes: usize, mode: WriteMode) {
        let writes = mode == WriteMode::Sender;
        let mut waiting = self.waiting.lock();
        let is_first = waiting.bytes == 0;
        waiting.bytes += bytes;
        waiting.frames.extend(pieces);
        drop(waiting);
        // A write that failed fails for `drain` as well, which tells of it.
        if is_first && !(writes && self.write().unwrap_or(false)) {
            self.turn.notify_one();
        }
    }

    /// Writes what senders leave, until the connection fails. It must not be begun twice.
    pub(super) async fn drain(&self) -> io::Error {
        let Some(socket) = self.socket.get() else { return io::ErrorKind::NotConnected.into() };
        loop {
            self.turn.notified().await;
            loop {
                match socket.writable().await.and_then(|()| self.write()) {
                    Ok(true) => break,
                    // A fast reader at the other end must not keep this thread from others.
                    Ok(false) => tokio::task::consume_budget().await,
                    Err(error) => return error,
                }
            }
        }
    }

    /// One write of what the socket takes now; returns whether nothing is left.
    fn write(&self) -> io::Result<bool> {
        let Some(socket) = self.socket.get() else { return Ok(false) };
        let mut frames = std::mem::take(&mut self.waiting.lock().frames);
        let slices: Vec<_> = frames.iter().take(SLICES).map(|frame| IoSlice::new(frame)).collect();
        let result = match socket.try_write_vectored(&slices) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            result => result,
        };
        let written = *result.as_ref().unwrap_or(&0);
        let mut left = written;
        while let Some(first) = frames.front_mut().filter(|_| left > 0) {
            let part = left.min(first.len());
            first.advance(part);
            left -= part;
            if first.is_empty() {
                frames.pop_front();
            }
        }
        let mut waiting = self.waiting.lock();
        frames.append(&mut waiting.frames);
        waiting.frames = frames;
        let was_full = waiting.bytes >= self.bytes_max;
        waiting.bytes -= written;
        let bytes = waiting.bytes;
        drop(waiting);
        if was_full && bytes < self.bytes_max {
            self.room.notify_waiters();
        }
        result.map(|_| bytes == 0)
    }
}

/// The receiving side of one connection.
#[derive(Debug)]
pub(super) struct FrameReader {
    socket: ReadHalf,
    buffer: BytesMut,
    writer: Arc<FrameWriter>,
    pings: Interval,
    /// For how long nothing was read, counted in pings.
    silence: Duration,
    stream_idle_timeout: Duration,
    bytes_max: usize,
}

impl FrameReader {
    /// The next message; sends the empty frames meanwhile. Nothing is lost if it is dropped.
    ///
    /// # Errors
    /// The connection has ended or is silent, or a message is too large or malformed.
    pub(super) async fn next<M: Message + Default>(&mut self) -> io::Result<M> {
        loop {
            match self.cut()? {
                Some(message) if message.is_empty() => {}
                Some(message) => return M::decode(message).map_err(malformed),
                None => self.read().await?,
            }
        }
    }

    /// Takes the first message out of the buffer, or makes room for it.
    fn cut(&mut self) -> io::Result<Option<Bytes>> {
        let length = self.buffer.first_chunk().map_or(0, |length| u32::from_be_bytes(*length));
        let end = LENGTH_BYTES + checked(length, self.bytes_max)?;
        let Some(message) = self.buffer.get(LENGTH_BYTES..end) else {
            self.buffer.reserve(end.max(SMALL_BYTES) - self.buffer.len());
            return Ok(None);
        };
        // What is decoded keeps its bytes alive, so it must not share them with other messages.
        if end <= SMALL_BYTES {
            let message = Bytes::copy_from_slice(message);
            self.buffer.advance(end);
            return Ok(Some(message));
        }
        let message = self.buffer.split_to(end).freeze().slice(LENGTH_BYTES..);
        self.buffer = BytesMut::from(&*self.buffer);
        Ok(Some(message))
    }

    async fn read(&mut self) -> io::Result<()> {
        tokio::select! {
            biased;
            _ = self.pings.tick() => {
                if self.silence >= self.stream_idle_timeout {
                    let why = format!("the peer was silent for {:?}", self.silence);
                    return Err(io::Error::new(io::ErrorKind::TimedOut, why));
                }
                self.silence += PING;
                if self.writer.has_room() {
                    self.writer.send(&(), WriteMode::Sender);
                }
            }
            read = self.socket.read_buf(&mut self.buffer) => {
                if read? == 0 {
                    let why = "the peer ended the stream";
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
                }
                self.silence = Duration::ZERO;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::stream::pair;

    /// The `n`-th message of a thread: mostly short, now and then more than a socket takes.
    fn message(thread: u8, n: usize) -> Vec<u8> {
        let bytes =
            if n.is_multiple_of(97) { 1 << 20 } else { 1 + n * 7_919 % (SMALL_BYTES + 5_000) / 8 };
        vec![thread; if n.is_multiple_of(13) { SMALL_BYTES - 10 + n % 20 } else { bytes }]
    }

    #[tokio::test]
    async fn frames_of_many_threads_arrive_whole_and_in_order_whoever_writes_them() {
        let ((near, far), limits) = (pair().await, Limits::default());
        let writer = FrameWriter::new(usize::MAX);
        writer.send(&vec![9_u8], WriteMode::Sender);
        let _near = writer.connect(near, &limits);
        let mut reader = FrameWriter::new(1).connect(far, &limits);
        let senders = [0, 1, 2].map(|thread| {
            let writer = Arc::clone(&writer);
            let mode = if thread == 0 { WriteMode::Task } else { WriteMode::Sender };
            std::thread::spawn(move || {
                for n in 0..1_000 {
                    writer.send(&message(thread, n), mode);
                    std::thread::yield_now();
                }
            })
        });
        let receive = async {
            assert_eq!(reader.next::<Vec<u8>>().await.unwrap(), [9], "sent before the connection");
            let mut counts = [0; 3];
            while counts != [1_000; 3] {
                let got: Vec<u8> = reader.next().await.unwrap();
                let count = &mut counts[usize::from(got[0])];
                assert!(got == message(got[0], *count), "message {count} of thread {}", got[0]);
                *count += 1;
            }
        };
        tokio::select! {
            () = receive => {}
            error = writer.drain() => panic!("{error}"),
        }
        senders.into_iter().for_each(|sender| sender.join().unwrap());
    }

    #[tokio::test]
    async fn a_full_outlet_has_room_again_once_the_peer_reads() {
        let ((near, far), limits) = (pair().await, Limits::default());
        let writer = FrameWriter::new(1_000);
        let _near = writer.connect(near, &limits);
        let mut reader = FrameWriter::new(1).connect(far, &limits);
        writer.send(&vec![1_u8; 32 << 20], WriteMode::Sender);
        assert!(!writer.has_room());
        tokio::select! {
            ((), got) = async { tokio::join!(writer.room(), reader.next::<Vec<u8>>()) } => {
                assert_eq!(got.unwrap().len(), 32 << 20);
            }
            error = writer.drain() => panic!("{error}"),
        }
    }

    #[tokio::test]
    async fn what_is_no_message_ends_the_stream_with_the_reason() {
        for (bytes, why) in [
            (&[0xff, 0, 0, 0][..], "a message of 4278190080 bytes, the most is 67108864"),
            (&[0, 0, 0, 0, 0, 0, 0, 2, 0xff, 0xff], "failed to decode"),
            (&[0, 0, 0, 9, 1], "the peer ended the stream"),
        ] {
            let (mut near, far) = pair().await;
            near.write_all(bytes).await.unwrap();
            near.shutdown().await.unwrap();
            let mut reader = FrameWriter::new(1).connect(far, &Limits::default());
            let error = reader.next::<Vec<u8>>().await.unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[tokio::test]
    async fn a_peer_that_has_nothing_to_say_is_kept_and_one_that_is_silent_is_not() {
        let limits = Limits { stream_idle_timeout: PING * 3, ..Limits::default() };
        let (near, far) = pair().await;
        let [mut near, mut far] =
            [near, far].map(|end| FrameWriter::new(100).connect(end, &limits));
        // This one is left alone for a ping longer than the others.
        let (_frozen, alone) = pair().await;
        let limits = Limits { stream_idle_timeout: PING * 4, ..limits };
        let mut alone = FrameWriter::new(100).connect(alone, &limits);
        tokio::select! {
            ended = near.next::<()>() => panic!("{ended:?}"),
            ended = far.next::<()>() => panic!("{ended:?}"),
            ended = alone.next::<()>() => {
                assert_eq!(ended.unwrap_err().to_string(), "the peer was silent for 4s");
            }
        }
    }
}
