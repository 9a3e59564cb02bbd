//! Entry points to the private decoders, for the fuzz targets only.

use bytes::BytesMut;
use crdb_proto::peer::{KvFrame, RaftBatch};
use prost::Message as _;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::net::proxy_protocol;
use crate::peer::framing::{read_offer, take_frame};

/// The size limit of a frame.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// Reads a PROXY header, and returns whether it is valid.
pub async fn proxy_header(input: &mut &[u8]) -> bool {
    proxy_protocol::read(input).await.is_ok()
}

/// Reads a peer's stream, decodes each frame as both kinds of message, and describes them.
pub async fn peer_frames(mut input: impl AsyncRead + Unpin) -> Vec<String> {
    let Ok(offer) = read_offer(&mut input).await else { return Vec::new() };
    let (mut decoded, mut buffer) = (vec![format!("{offer:?}")], BytesMut::new());
    while let Ok(frame) = take_frame(&mut buffer, FRAME_BYTES_MAX) {
        match frame {
            Some(frame) => {
                decoded.push(format!("{:?}", KvFrame::decode(frame.clone())));
                decoded.push(format!("{:?}", RaftBatch::decode(frame)));
            }
            None if matches!(input.read_buf(&mut buffer).await, Ok(1..)) => {}
            None => break,
        }
    }
    decoded
}
