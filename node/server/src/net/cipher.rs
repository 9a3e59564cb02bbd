//! TLS for the halves of a peer stream, which threads read and write independently.
//!
//! TLS has one state for both directions, so the halves share it under a lock. The lock is held
//! only to encrypt or decrypt at most [`CHUNK_BYTES`], never during a system call, so the store's
//! thread can still write a small frame itself.

use std::io::{self, BufRead as _, IoSlice, Write as _};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use crdb_tls::rustls::Connection;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, ReadBuf};

/// The size of one read from the socket, and the most plaintext that one write encrypts.
const CHUNK_BYTES: usize = 64 << 10;

/// Splits an established TLS connection into its two directions.
pub(super) fn split(mut connection: Connection) -> (Decryptor, Encryptor) {
    // The encryptor bounds its input itself, and needs rustls to take all of it.
    connection.set_buffer_limit(None);
    let shared = Arc::new(Mutex::new(connection));
    let decryptor = Decryptor {
        connection: Arc::clone(&shared),
        ciphertext: vec![0; CHUNK_BYTES].into(),
        unread: 0..0,
    };
    (decryptor, Encryptor { connection: shared, unsent: Mutex::default() })
}

/// The receiving direction.
#[derive(Debug)]
pub(super) struct Decryptor {
    connection: Arc<Mutex<Connection>>,
    ciphertext: Box<[u8]>,
    /// The part of `ciphertext` that rustls has not taken yet.
    unread: std::ops::Range<usize>,
}

impl Decryptor {
    pub(super) fn poll_read(
        &mut self,
        socket: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.decrypt(buffer)? {
            let mut ciphertext = ReadBuf::new(&mut self.ciphertext);
            ready!(Pin::new(&mut *socket).poll_read(cx, &mut ciphertext))?;
            self.unread = 0..ciphertext.filled().len();
            // Frames carry their length, so the reader detects a truncated stream.
            if self.unread.is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Decrypts into `buffer`. Returns false if that needs more ciphertext.
    fn decrypt(&mut self, buffer: &mut ReadBuf<'_>) -> io::Result<bool> {
        let (mut connection, before) = (self.connection.lock(), buffer.remaining());
        while buffer.remaining() > 0 {
            let mut reader = connection.reader();
            match reader.fill_buf() {
                Ok([]) => return Ok(true),
                Ok(plaintext) => {
                    let count = plaintext.len().min(buffer.remaining());
                    buffer.put_slice(plaintext.split_at(count).0);
                    reader.consume(count);
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if self.unread.is_empty() => return Ok(buffer.remaining() < before),
                Err(_) => {
                    let mut unread = self.ciphertext.get(self.unread.clone()).unwrap_or_default();
                    self.unread.start += connection.read_tls(&mut unread)?;
                    let processed = connection.process_new_packets();
                    processed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
                }
            }
        }
        Ok(true)
    }
}

/// The sending direction.
#[derive(Debug)]
pub(super) struct Encryptor {
    connection: Arc<Mutex<Connection>>,
    unsent: Mutex<Unsent>,
}

/// Ciphertext that the socket has not taken completely.
#[derive(Debug, Default)]
struct Unsent {
    ciphertext: Vec<u8>,
    written: usize,
    plaintext_bytes: usize,
}

impl Encryptor {
    /// Encrypts a prefix of `slices` and passes it to `write`, which must not block.
    ///
    /// Bytes count as written only once all of their ciphertext is, so the caller's queue accounts
    /// for everything that waits. After `WouldBlock`, the next call must start with the same bytes.
    pub(super) fn write(
        &self,
        slices: &[IoSlice<'_>],
        mut write: impl FnMut(&[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        // Uncontended, as one thread writes at a time.
        let unsent = &mut *self.unsent.lock();
        if unsent.ciphertext.is_empty() {
            self.encrypt(slices, unsent)?;
        }
        while let Some(left @ [_, ..]) = unsent.ciphertext.get(unsent.written..) {
            match write(left)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => unsent.written += count,
            }
        }
        unsent.ciphertext.clear();
        unsent.written = 0;
        Ok(unsent.plaintext_bytes)
    }

    fn encrypt(&self, slices: &[IoSlice<'_>], unsent: &mut Unsent) -> io::Result<()> {
        let mut room = CHUNK_BYTES;
        let prefix = slices.iter().map_while(|slice| {
            let count = (room > 0).then_some(slice.len().min(room))?;
            room -= count;
            Some(IoSlice::new(slice.split_at(count).0))
        });
        let prefix: Vec<_> = prefix.collect();
        let mut connection = self.connection.lock();
        unsent.plaintext_bytes = connection.writer().write_vectored(&prefix)?;
        while connection.wants_write() {
            connection.write_tls(&mut unsent.ciphertext)?;
        }
        Ok(())
    }
}
