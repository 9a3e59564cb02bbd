//! Rejects a PostgreSQL client with a protocol-level error before a session exists.

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::stream::NetStream;

/// The timeout for the whole exchange.
const DEADLINE: Duration = Duration::from_secs(5);
/// The maximum size of a startup packet.
const STARTUP_BYTES_MAX: u32 = 10_000;
const CANCEL_REQUEST: u32 = 80_877_102;
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
/// The maximum number of packets to read, as encryption requests may precede the startup packet.
const REQUESTS_MAX: usize = 4;

/// A CancelRequest, which names the session whose statement is to be cancelled.
#[derive(Debug)]
pub(crate) struct CancelRequest {
    pub(crate) process_id: i32,
    pub(crate) secret: Bytes,
}

/// Responds to the client's startup packet with a fatal error. A CancelRequest is instead returned
/// to the caller: it needs no session, and may help to free one.
pub(crate) async fn reject(
    stream: &mut NetStream,
    sqlstate: &str,
    message: &str,
) -> std::io::Result<Option<CancelRequest>> {
    let exchange = async {
        for _ in 0..REQUESTS_MAX {
            let length = stream.read_u32().await?;
            if !(8..=STARTUP_BYTES_MAX).contains(&length) {
                return Ok(None);
            }
            let mut rest = vec![0; usize::try_from(length - 4).unwrap_or(0)];
            stream.read_exact(&mut rest).await?;
            let mut rest = Bytes::from(rest);
            match rest.get_u32() {
                SSL_REQUEST | GSS_REQUEST => {
                    stream.write_all(b"N").await?;
                    stream.flush().await?;
                }
                CANCEL_REQUEST if rest.len() >= 4 => {
                    return Ok(Some(CancelRequest { process_id: rest.get_i32(), secret: rest }));
                }
                _ => break,
            }
        }
        stream.write_all(&error_response(sqlstate, message)).await?;
        stream.shutdown().await.map(|()| None)
    };
    tokio::time::timeout(DEADLINE, exchange).await?
}

/// Sends a fatal error without blocking, to a client that is about to be disconnected. Clients
/// accept an error in place of any response.
pub(crate) fn reject_now(stream: &mut NetStream, sqlstate: &str, message: &str) {
    drop(stream.write_now(&error_response(sqlstate, message)));
}

/// An ErrorResponse of severity FATAL.
fn error_response(sqlstate: &str, message: &str) -> Vec<u8> {
    let mut fields = Vec::new();
    for (field, text) in [(b'S', "FATAL"), (b'V', "FATAL"), (b'C', sqlstate), (b'M', message)] {
        fields.push(field);
        fields.extend_from_slice(text.as_bytes());
        fields.push(0);
    }
    fields.push(0);
    let length = u32::try_from(fields.len() + 4).unwrap_or(u32::MAX);
    let mut frame = vec![b'E'];
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(&fields);
    frame
}
