//! Targets for the binary protocols. Where a parser buffers, the first byte of the input selects
//! the size of the reads, on which the result must not depend.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use crdb_proto::RETIRE_HEADER;
use crdb_proto::kv::{BatchRequest, BatchResponse};
use crdb_proto::peer::{Hello, KvFrame, RaftBatch, RaftMessage, StreamKind, StreamOffer};
use prost::Message as _;
use tokio::io::{AsyncRead, ReadBuf};

/// A stream that yields at most `size` bytes for each read.
struct Chunked<'a> {
    data: &'a [u8],
    size: usize,
}

impl AsyncRead for Chunked<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (chunk, rest) =
            self.data.split_at(self.size.min(self.data.len()).min(buffer.remaining()));
        buffer.put_slice(chunk);
        self.data = rest;
        Poll::Ready(Ok(()))
    }
}

/// Runs a future that waits for nothing outside itself. A deadlock shows as a timeout.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return output;
        }
    }
}

/// Asserts that `decode` gives the same result for large reads and for small ones.
fn in_any_chunks<'a, F: Future<Output = Vec<String>>>(
    input: &'a [u8],
    decode: fn(Chunked<'a>) -> F,
) {
    let [size, data @ ..] = input else { return };
    let [whole, pieces] =
        [usize::MAX, usize::from(*size) + 1].map(|size| block_on(decode(Chunked { data, size })));
    assert_eq!(whole, pieces);
}

/// Prefixes `body` with its length, to which `extra` is added.
fn with_length(body: &[u8], extra: u32) -> Vec<u8> {
    let length = u32::try_from(body.len()).expect("seeds are short") + extra;
    [&length.to_be_bytes(), body].concat()
}

pub(crate) fn startup(input: &[u8]) {
    in_any_chunks(input, crdb_pgwire::fuzz::startup);
}

pub(crate) fn startup_seeds() -> Vec<Vec<u8>> {
    let session = b"\0\x03\0\0user\0ann\0database\0shop\0options\0-c a=b\\ c --d-e=f\0\0";
    let newer = b"\0\x03\0\x03user\0ann\0_pq_.x\0y\0replication\0off\0\0";
    let (tls, gss) = (b"\x04\xd2\x16\x2f", b"\x04\xd2\x16\x30");
    let cancel = b"\x04\xd2\x16\x2e\0\0\0\x01\0\0\0\x02";
    let connections: [&[&[u8]]; 4] = [&[session], &[newer], &[gss, tls, session], &[cancel]];
    let encode = |packets: &[&[u8]]| {
        [3].into_iter().chain(packets.iter().flat_map(|packet| with_length(packet, 4))).collect()
    };
    let mut seeds: Vec<Vec<u8>> = connections.map(encode).into();
    let first = [b"SCRAM-SHA-256\0".as_slice(), &with_length(b"n,,n=,r=abc", 0)].concat();
    let [first, last] = [&first[..], b"c=biws,r=abc,p=AAAA"].map(|body| with_length(body, 4));
    seeds.push([encode(&[session]), first, last].join(&b'p'));
    seeds
}

pub(crate) fn messages(input: &[u8]) {
    in_any_chunks(input, crdb_pgwire::fuzz::messages);
}

pub(crate) fn message_seeds() -> Vec<Vec<u8>> {
    let messages: [(u8, &[u8]); 11] = [
        (b'Q', b"SELECT 1\0"),
        (b'P', b"s\0SELECT $1\0\0\x01\0\0\0\x14"),
        (b'B', b"p\0s\0\0\x01\0\0\0\x02\0\0\0\x011\xff\xff\xff\xff\0\x01\0\x01"),
        (b'D', b"Pp\0"),
        (b'E', b"p\0\0\0\0\x05"),
        (b'C', b"Ss\0"),
        (b'd', b"1\n"),
        (b'f', b"why\0"),
        (b'p', b"secret\0"),
        (b'S', b""),
        (b'X', b""),
    ];
    let frames = messages.map(|(kind, body)| [vec![kind], with_length(body, 4)].concat());
    frames.iter().chain([&frames.concat()]).map(|frames| [&[3], &frames[..]].concat()).collect()
}

pub(crate) fn peer_frames(input: &[u8]) {
    in_any_chunks(input, crdb_server::fuzz::peer_frames);
}

pub(crate) fn peer_frame_seeds() -> Vec<Vec<u8>> {
    let request = KvFrame { id: 1, request: Some(BatchRequest::default()), ..KvFrame::default() };
    let response = KvFrame {
        response: Some(BatchResponse::default()),
        working: vec![1, 2],
        ..request.clone()
    };
    let raft = RaftBatch { messages: vec![RaftMessage::default()], ..RaftBatch::default() };
    let offer =
        StreamOffer { hello: Some(Hello::default()), kind: StreamKind::Kv.into(), tunnel_to: 0 };
    let start = [b"\x03CRDB/1\r\n".as_slice(), &with_length(&offer.encode_to_vec(), 0)].concat();
    let messages = [request.encode_to_vec(), response.encode_to_vec(), raft.encode_to_vec()];
    let frames = messages.map(|message| with_length(&message, 0));
    frames.iter().chain([&frames.concat()]).map(|frames| [&start[..], frames].concat()).collect()
}

/// Reads a PROXY header, which must consume its declared length and nothing more.
pub(crate) fn proxy_header(input: &[u8]) {
    let mut rest = input;
    if !block_on(crdb_server::fuzz::proxy_header(&mut rest)) {
        return;
    }
    let Some([.., high, low]) = input.first_chunk::<16>() else { panic!("a short header passed") };
    assert_eq!(input.len() - rest.len(), 16 + usize::from(u16::from_be_bytes([*high, *low])));
}

pub(crate) fn proxy_header_seeds() -> Vec<Vec<u8>> {
    let signature = b"\r\n\r\n\0\r\nQUIT\n".as_slice();
    vec![
        [signature, &[0x21, 0x11, 0, 12], &[7; 12], b"rest"].concat(),
        [signature, &[0x21, 0x21, 0, 36], &[7; 36]].concat(),
        [signature, &[0x20, 0, 0, 0]].concat(),
        RETIRE_HEADER.to_vec(),
    ]
}
