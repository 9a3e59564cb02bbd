//! Entry points to the private decoders, for the fuzz targets only. Each describes what it decoded.

use std::future::poll_fn;
use std::task::Poll;

use bytes::BytesMut;
use crdb_auth::Verifier;
use tokio::io::AsyncRead;

use crate::config::Config;
use crate::inbox::Inbox;
use crate::login::PendingSession;
use crate::startup::{StartupRequest, read_request};

/// A size limit that short inputs can exceed.
const BYTES_MAX: usize = 1000;

/// Reads the packets before a session, and then the messages of a password login.
pub async fn startup(input: impl AsyncRead + Unpin) -> Vec<String> {
    let (mut stream, mut buffer) = (tokio::io::join(input, tokio::io::sink()), BytesMut::new());
    let request = read_request(&mut stream, &mut buffer, BYTES_MAX).await;
    let mut decoded = vec![format!("{request:?}")];
    if let Ok(StartupRequest::Session(startup)) = request {
        let mut pending = PendingSession::new(startup, buffer, BYTES_MAX);
        let proof = pending.request_password(&mut stream, Verifier::decoy("", ""), None).await;
        decoded.push(format!("{:?}", proof.map(|proof| pending.check_password(proof))));
    }
    decoded
}

/// Reads the messages of a session.
pub async fn messages(mut input: impl AsyncRead + Unpin) -> Vec<String> {
    let config = Config { message_bytes_max: BYTES_MAX, ..Config::default() };
    let (inbox, mut decoded) = (Inbox::new(BytesMut::new(), config), Vec::new());
    let end = poll_fn(|cx| {
        let has_hung_up = inbox.fill(&mut input, cx);
        while let Some(received) = inbox.try_next() {
            decoded.push(format!("{:?}", received.message));
            if received.message.is_err_and(|error| !error.is_recoverable()) {
                return Poll::Ready("Desynchronized");
            }
        }
        if inbox.must_resume() {
            cx.waker().wake_by_ref();
        }
        if has_hung_up { Poll::Ready("HungUp") } else { Poll::Pending }
    })
    .await;
    decoded.push(end.to_owned());
    decoded
}
