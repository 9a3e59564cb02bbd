//! Version 2 of the PROXY protocol, by which a TCP proxy names the client of a connection.
//!
//! ```text
//! signature (12) | version, command (1) | family, transport (1) | length (2) | addresses | TLVs
//! ```
//!
//! This module only decodes; the listener decides who may send a header and how long that may take.
//! It reads the header and not one byte more, and skips all TLVs but that of [`RETIRE_HEADER`].

use std::io;
use std::net::{IpAddr, SocketAddr};

use crdb_proto::RETIRE_HEADER;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The first bytes of a header of version 2.
pub(super) const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The first bytes of a header of version 1, which is refused.
pub(super) const SIGNATURE_V1: &[u8] = b"PROXY ";

/// The command for the proxy's own connection, such as a health check.
const LOCAL: u8 = 0x20;
/// The command for a relayed client connection.
const PROXY: u8 = 0x21;
const UNSPECIFIED: u8 = 0x00;
const TCP_V4: u8 = 0x11;
const TCP_V6: u8 = 0x21;
const UNIX_STREAM: u8 = 0x31;

/// The meaning of a PROXY header.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Header {
    /// The bytes of a client follow; `None` if it has no IP address.
    Client(Option<SocketAddr>),
    /// The proxy is about to stop, and nothing follows.
    Retire,
}

/// Reads a header whose signature the caller has peeked at.
pub(crate) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Header> {
    let mut fixed = [0; 16];
    stream.read_exact(&mut fixed).await?;
    let [.., command, family, high, low] = fixed;
    let mut body = vec![0; usize::from(u16::from_be_bytes([high, low]))];
    stream.read_exact(&mut body).await?;
    let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidData, text);
    let client = match (command, family) {
        _ if RETIRE_HEADER.strip_prefix(&fixed) == Some(&body) => return Ok(Header::Retire),
        (LOCAL, _) | (PROXY, UNSPECIFIED | UNIX_STREAM) => return Ok(Header::Client(None)),
        (PROXY, TCP_V4) => source::<4>(&body),
        (PROXY, TCP_V6) => source::<16>(&body),
        (PROXY, _) => return Err(invalid(format!("transport {family:#04x} is not TCP"))),
        _ => return Err(invalid(format!("unknown version and command {command:#04x}"))),
    };
    let client = client.ok_or_else(|| invalid("the address block is truncated".to_owned()))?;
    Ok(Header::Client(Some(client)))
}

/// Parses the source from an address block: source address, destination address, source port,
/// destination port.
fn source<const BYTES: usize>(body: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; BYTES]>,
{
    let address = IpAddr::from(*body.first_chunk::<BYTES>()?);
    let [high, low, _, _] = *body.get(2 * BYTES..)?.first_chunk::<4>()?;
    Some(SocketAddr::new(address.to_canonical(), u16::from_be_bytes([high, low])))
}

#[cfg(test)]
mod tests {
    use super::*;

    const V4: &[u8] = &[192, 0, 2, 7, 10, 0, 0, 1, 0x30, 0x39, 0x66, 0x91];

    fn header(command: u8, family: u8, body: &[u8]) -> Vec<u8> {
        let length = u16::try_from(body.len()).unwrap().to_be_bytes();
        [SIGNATURE, &[command, family], &length, body].concat()
    }

    #[tokio::test]
    async fn the_header_is_read_without_consuming_what_follows() {
        let v6 = [&[0xfd; 2][..], &[0; 30], &[0, 80, 0, 81]].concat();
        for (header, client) in [
            (header(PROXY, TCP_V4, V4), Some("192.0.2.7:12345")),
            (header(PROXY, TCP_V4, &[V4, &[4, 0, 1, 0]].concat()), Some("192.0.2.7:12345")),
            (header(PROXY, TCP_V6, &v6), Some("[fdfd::]:80")),
            (header(LOCAL, TCP_V4, V4), None),
            (header(PROXY, UNSPECIFIED, &[]), None),
        ] {
            let bytes = [&header[..], b"rest"].concat();
            let mut stream = &bytes[..];
            let expected = Header::Client(client.map(|client| client.parse().unwrap()));
            assert_eq!((read(&mut stream).await.unwrap(), stream), (expected, &b"rest"[..]));
        }
    }

    #[tokio::test]
    async fn only_the_exact_header_retires() {
        for (header, expected) in [
            (header(LOCAL, UNSPECIFIED, b"\xe0\0\x0bcrdb-retire"), Header::Retire),
            (header(LOCAL, UNSPECIFIED, b"\xe0\0\x0bcrdb-resume"), Header::Client(None)),
            (header(PROXY, UNSPECIFIED, b"\xe0\0\x0bcrdb-retire"), Header::Client(None)),
        ] {
            assert_eq!(read(&mut &header[..]).await.unwrap(), expected, "{header:?}");
        }
    }

    #[tokio::test]
    async fn malformed_and_truncated_headers_are_errors() {
        let whole = header(PROXY, TCP_V4, V4);
        let truncated = (0..whole.len()).map(|end| whole[..end].to_vec());
        let malformed = [
            header(0x31, TCP_V4, V4),
            header(PROXY, 0x12, V4),
            header(PROXY, TCP_V6, V4),
            header(PROXY, TCP_V4, &V4[..11]),
        ];
        for bytes in truncated.chain(malformed) {
            assert!(read(&mut &bytes[..]).await.is_err(), "{bytes:?}");
        }
    }
}
