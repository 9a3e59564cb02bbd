//! Length-prefixed protobuf framing for the streams of raft and key-value batches.
//!
//! The sending thread may write a small message to the socket itself. That avoids waking another
//! thread, which costs more than the write. Unlike HTTP/2, there is no multiplexing and no flow
//! control: each lane has its own connection.
//!
//! ```text
//! client:  PREFACE, StreamOffer ─▶               frame: length (4 bytes, big-endian), message
//! server:            ◀─ StreamAnswer             a frame of length 0 is a ping
//! both:    frames, and an empty one each PING
//!
//! FrameWriter::send ─ queue empty, small, inline ─▶ write ─ remainder ─┐
//!            └──────────────────── otherwise ──────────────────────────┴▶ FrameWriter::drain
//! ```
//!
//! Invariants:
//! 1. One thread writes at a time: the one whose frame found the queue empty, until the queue is
//!    empty again or it has handed over to `drain`. Frames are therefore sent whole and in order.
//! 2. [`FrameWriter::send`] never blocks, and holds no lock while it writes.
//! 3. The reader closes a connection on which no byte arrives for `stream_idle_timeout`.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf as _, BufMut, Bytes, BytesMut};
use crdb_proto::peer::{StreamAnswer, StreamOffer};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::pieces::Pieces;
use crate::limits::Limits;
use crate::net::stream::{NetStream, ReadHalf, WriteHalf};

/// The first bytes of a stream. No other protocol on the port starts with the same byte.
pub(crate) const PREFACE: &[u8; 8] = b"CRDB/1\r\n";
/// The interval between empty frames. Peers rely on it, so it is not a configurable limit.
const PING_INTERVAL: Duration = Duration::from_secs(1);
const LENGTH_BYTES: usize = 4;
/// The maximum size of a handshake message, which any client can send.
const HANDSHAKE_BYTES_MAX: usize = 4 << 10;
/// The size of one read. Frames up to this size are copied out of the read buffer, and may be
/// written by their sender.
const SMALL_BYTES: usize = 64 << 10;
/// The maximum number of buffers in one vectored write.
const WRITE_SLICES_MAX: usize = 64;

/// Writes the frame of a message of `length` bytes.
fn put_frame(frame: &mut impl BufMut, message: &impl Message, length: usize) {
    // On overflow, the reader rejects the length.
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    // Encoding fails only for lack of space, and these buffers grow.
    let _room = message.encode(frame);
}

fn frame(message: &impl Message) -> Bytes {
    encode_frame(message, message.encoded_len())
}

fn encode_frame(message: &impl Message, length: usize) -> Bytes {
    let mut frame = Vec::with_capacity(LENGTH_BYTES + length);
    put_frame(&mut frame, message, length);
    frame.into()
}

fn malformed(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn checked_length(length: u32, max: usize) -> io::Result<usize> {
    let fitting = usize::try_from(length).ok().filter(|length| *length <= max);
    fitting
        .ok_or_else(|| malformed(format!("a message of {length} bytes exceeds the limit of {max}")))
}

/// Reads one handshake message without reading past its end.
async fn read_handshake<M: Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<M> {
    let mut message = vec![0; checked_length(stream.read_u32().await?, HANDSHAKE_BYTES_MAX)?];
    stream.read_exact(&mut message).await?;
    M::decode(&*message).map_err(malformed)
}

/// Performs the client's side of the handshake and returns the server's response.
pub(super) async fn offer(stream: &mut NetStream, offer: &StreamOffer) -> io::Result<StreamAnswer> {
    stream.write_all(&[PREFACE, &*frame(offer)].concat()).await?;
    stream.flush().await?;
    read_handshake(stream).await
}

/// Reads the client's preface and offer.
pub(crate) async fn read_offer(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<StreamOffer> {
    let mut preface = [0; PREFACE.len()];
    stream.read_exact(&mut preface).await?;
    if preface != *PREFACE {
        return Err(malformed("the stream does not start with the preface"));
    }
    read_handshake(stream).await
}

/// Sends the server's response to an offer.
pub(super) async fn respond_to_offer(
    stream: &mut NetStream,
    answer: &StreamAnswer,
) -> io::Result<()> {
    stream.write_all(&frame(answer)).await?;
    stream.flush().await
}

/// The choice of which thread writes a frame when the queue is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteMode {
    /// The sending thread, if the frame is small. Best when few messages are in flight.
    Inline,
    /// The drain task, which batches the frame with all that are queued before it runs.
    Task,
}

/// The sending side of one connection. It queues frames even before it is connected.
#[derive(Debug)]
pub(super) struct FrameWriter {
    socket: OnceLock<WriteHalf>,
    waiting: Mutex<SendQueue>,
    bytes_max: usize,
    /// Hands the right to write over to `drain`.
    turn: Notify,
    room: Notify,
}

#[derive(Debug, Default)]
struct SendQueue {
    frames: VecDeque<Bytes>,
    /// The bytes of the queued frames and of those being written.
    bytes: usize,
}

impl FrameWriter {
    /// Creates a writer that is full while at least `bytes_max` bytes are queued.
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        let (turn, room) = (Notify::new(), Notify::new());
        Arc::new(Self { socket: OnceLock::new(), waiting: Mutex::default(), bytes_max, turn, room })
    }

    /// Attaches a connection that has completed its handshake, and returns its receiving side.
    pub(super) fn connect(self: &Arc<Self>, stream: NetStream, limits: &Limits) -> FrameReader {
        let (socket, write) = stream.into_split();
        // On a second call, the new connection's sending side would be dropped and so closed.
        drop(self.socket.set(write));
        let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        // After a process pause, read first instead of firing all missed ticks and declaring the
        // peer silent.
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

    /// Whether the queue is below its limit. Each sender may exceed the limit by one message.
    pub(super) fn has_room(&self) -> bool {
        self.waiting.lock().bytes < self.bytes_max
    }

    /// Waits until the queue is below its limit, which may be never if the connection has ended.
    pub(super) async fn wait_for_capacity(&self) {
        loop {
            let room = self.room.notified();
            if self.has_room() {
                return;
            }
            room.await;
        }
    }

    /// Queues a message after all earlier ones. A message with no field set looks like a ping and
    /// is not delivered.
    pub(super) fn send(&self, message: &impl Message, mode: WriteMode) {
        let length = message.encoded_len();
        let bytes = LENGTH_BYTES + length;
        if bytes <= SMALL_BYTES {
            self.queue([encode_frame(message, length)], bytes, mode);
        } else {
            let mut pieces = Pieces::with_capacity(bytes);
            put_frame(&mut pieces, message, length);
            self.queue(pieces.finish(), bytes, WriteMode::Task);
        }
    }

    /// Queues the pieces of one frame of `bytes` bytes.
    fn queue(&self, pieces: impl IntoIterator<Item = Bytes>, bytes: usize, mode: WriteMode) {
        let writes = mode == WriteMode::Inline;
        let mut waiting = self.waiting.lock();
        let is_first = waiting.bytes == 0;
        waiting.bytes += bytes;
        waiting.frames.extend(pieces);
        drop(waiting);
        // If the write failed, it also fails in `drain`, which reports the error.
        if is_first && !(writes && self.write().unwrap_or(false)) {
            self.turn.notify_one();
        }
    }

    /// Writes the frames that senders left queued, until the connection fails. Must be called only
    /// once.
    pub(super) async fn drain(&self) -> io::Error {
        let Some(socket) = self.socket.get() else { return io::ErrorKind::NotConnected.into() };
        loop {
            self.turn.notified().await;
            loop {
                match socket.writable().await.and_then(|()| self.write()) {
                    Ok(true) => break,
                    // Yield, so that a fast reader at the other end cannot monopolize this thread.
                    Ok(false) => tokio::task::consume_budget().await,
                    Err(error) => return error,
                }
            }
        }
    }

    /// Makes one non-blocking write; returns whether the queue is now empty.
    fn write(&self) -> io::Result<bool> {
        let Some(socket) = self.socket.get() else { return Ok(false) };
        let mut frames = std::mem::take(&mut self.waiting.lock().frames);
        let attempt = if let ([only], []) = frames.as_slices() {
            socket.try_write_vectored(&[IoSlice::new(only)])
        } else {
            let slices = frames.iter().take(WRITE_SLICES_MAX).map(|frame| IoSlice::new(frame));
            socket.try_write_vectored(&Vec::from_iter(slices))
        };
        let result = match attempt {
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
    /// The time since the last read, in whole ping intervals.
    silence: Duration,
    stream_idle_timeout: Duration,
    bytes_max: usize,
}

impl FrameReader {
    /// Returns the next message, and sends pings while it waits. Cancel-safe.
    ///
    /// # Errors
    /// The connection has ended or is silent, or a message is too large or malformed.
    pub(super) async fn next<M: Message + Default>(&mut self) -> io::Result<M> {
        loop {
            match take_frame(&mut self.buffer, self.bytes_max)? {
                Some(message) if message.is_empty() => {}
                Some(message) => return M::decode(message).map_err(malformed),
                None => self.read().await?,
            }
        }
    }

    async fn read(&mut self) -> io::Result<()> {
        tokio::select! {
            biased;
            _ = self.pings.tick() => {
                if self.silence >= self.stream_idle_timeout {
                    let why = format!("nothing received from the peer for {:?}", self.silence);
                    return Err(io::Error::new(io::ErrorKind::TimedOut, why));
                }
                self.silence += PING_INTERVAL;
                if self.writer.has_room() {
                    self.writer.send(&(), WriteMode::Inline);
                }
            }
            read = self.socket.read_buf(&mut self.buffer) => {
                if read? == 0 {
                    let why = "the peer closed the stream";
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
                }
                self.silence = Duration::ZERO;
            }
        }
        Ok(())
    }
}

/// Takes the first message from the buffer, or reserves space for it if it is incomplete.
pub(crate) fn take_frame(buffer: &mut BytesMut, bytes_max: usize) -> io::Result<Option<Bytes>> {
    let length = buffer.first_chunk().map_or(0, |length| u32::from_be_bytes(*length));
    let end = LENGTH_BYTES + checked_length(length, bytes_max)?;
    let Some(message) = buffer.get(LENGTH_BYTES..end) else {
        buffer.reserve(end.max(SMALL_BYTES) - buffer.len());
        return Ok(None);
    };
    // A decoded message keeps its buffer alive, so it must not share one with other messages.
    if end <= SMALL_BYTES {
        let message = Bytes::copy_from_slice(message);
        buffer.advance(end);
        return Ok(Some(message));
    }
    let message = buffer.split_to(end).freeze().slice(LENGTH_BYTES..);
    *buffer = BytesMut::from(&**buffer);
    Ok(Some(message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::stream::pair;
    use crate::security::fixture::TestCredentials;

    /// The `n`-th message of a thread: usually short, occasionally larger than the socket buffer.
    fn message(thread: u8, n: usize) -> Vec<u8> {
        let bytes =
            if n.is_multiple_of(97) { 1 << 20 } else { 1 + n * 7_919 % (SMALL_BYTES + 5_000) / 8 };
        vec![thread; if n.is_multiple_of(13) { SMALL_BYTES - 10 + n % 20 } else { bytes }]
    }

    #[tokio::test]
    async fn frames_of_many_threads_arrive_whole_and_in_order_in_both_modes() {
        exchange_frames_of_many_threads(pair(None).await).await;
    }

    #[tokio::test]
    async fn encrypted_frames_of_many_threads_arrive_whole_and_in_order() {
        let secure = TestCredentials::new(Limits::default());
        exchange_frames_of_many_threads(pair(Some(&secure.credentials)).await).await;
    }

    #[tokio::test]
    async fn a_stream_ends_when_its_certificate_is_no_longer_trusted() {
        let limits = Limits { certificate_grace: Duration::ZERO, ..Limits::default() };
        let secure = TestCredentials::new(limits);
        let (near, far) = pair(Some(&secure.credentials)).await;
        let writer = FrameWriter::new(1_000);
        let _near = writer.connect(near, &limits);
        let mut reader = FrameWriter::new(1).connect(far, &limits);
        let mut exchange = async || {
            writer.send(&vec![1_u8], WriteMode::Task);
            reader.next::<Vec<u8>>().await
        };
        let rotate = async {
            secure.rotate(true);
            for _ in 0..3 {
                exchange().await.unwrap();
            }
            secure.rotate(false);
            exchange().await.and(exchange().await).unwrap_err()
        };
        tokio::select! {
            error = rotate => assert!(error.to_string().contains("CA was removed"), "{error}"),
            error = writer.drain() => panic!("{error}"),
        }
    }

    async fn exchange_frames_of_many_threads((near, far): (NetStream, NetStream)) {
        let limits = Limits::default();
        let writer = FrameWriter::new(usize::MAX);
        writer.send(&vec![9_u8], WriteMode::Inline);
        let _near = writer.connect(near, &limits);
        let mut reader = FrameWriter::new(1).connect(far, &limits);
        let senders = [0, 1, 2].map(|thread| {
            let writer = Arc::clone(&writer);
            let mode = if thread == 0 { WriteMode::Task } else { WriteMode::Inline };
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
    async fn a_full_writer_has_room_again_once_the_peer_reads() {
        let secure = TestCredentials::new(Limits::default());
        fill_and_empty(pair(None).await).await;
        fill_and_empty(pair(Some(&secure.credentials)).await).await;
    }

    async fn fill_and_empty((near, far): (NetStream, NetStream)) {
        let limits = Limits::default();
        let writer = FrameWriter::new(1_000);
        let _near = writer.connect(near, &limits);
        let mut reader = FrameWriter::new(1).connect(far, &limits);
        writer.send(&vec![1_u8; 32 << 20], WriteMode::Inline);
        assert!(!writer.has_room());
        tokio::select! {
            ((), got) = async { tokio::join!(writer.wait_for_capacity(), reader.next::<Vec<u8>>()) } => {
                assert_eq!(got.unwrap().len(), 32 << 20);
            }
            error = writer.drain() => panic!("{error}"),
        }
    }

    #[tokio::test]
    async fn an_invalid_frame_ends_the_stream_with_the_reason() {
        for (bytes, why) in [
            (&[0xff, 0, 0, 0][..], "a message of 4278190080 bytes exceeds the limit of 67108864"),
            (&[0, 0, 0, 0, 0, 0, 0, 2, 0xff, 0xff], "failed to decode"),
            (&[0, 0, 0, 9, 1], "the peer closed the stream"),
        ] {
            let (mut near, far) = pair(None).await;
            near.write_all(bytes).await.unwrap();
            near.shutdown().await.unwrap();
            let mut reader = FrameWriter::new(1).connect(far, &Limits::default());
            let error = reader.next::<Vec<u8>>().await.unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[tokio::test]
    async fn pings_keep_an_idle_stream_open_and_a_silent_one_times_out() {
        let limits = Limits { stream_idle_timeout: PING_INTERVAL * 3, ..Limits::default() };
        let (near, far) = pair(None).await;
        let [mut near, mut far] =
            [near, far].map(|end| FrameWriter::new(100).connect(end, &limits));
        // This connection times out one ping later than the others would.
        let (_frozen, alone) = pair(None).await;
        let limits = Limits { stream_idle_timeout: PING_INTERVAL * 4, ..limits };
        let mut alone = FrameWriter::new(100).connect(alone, &limits);
        tokio::select! {
            ended = near.next::<()>() => panic!("{ended:?}"),
            ended = far.next::<()>() => panic!("{ended:?}"),
            ended = alone.next::<()>() => {
                assert_eq!(ended.unwrap_err().to_string(), "nothing received from the peer for 4s");
            }
        }
    }
}
