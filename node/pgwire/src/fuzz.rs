//! Entry points to the private decoders, for the fuzz targets only. Each describes what it decoded.

use bytes::BytesMut;
use crdb_auth::Verifier;
use tokio::io::AsyncRead;
use tokio::sync::mpsc;

use crate::config::Config;
use crate::inbox;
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
    let (sender, mut receiver) = mpsc::channel::<inbox::QueuedMessage>(config.queue_messages);
    let mut decoded = Vec::new();
    let receive = async {
        while let Some(queued) = receiver.recv().await {
            decoded.push(format!("{:?}", queued.message));
        }
    };
    let (end, ()) = tokio::join!(inbox::read(&mut input, BytesMut::new(), sender, config), receive);
    decoded.push(format!("{end:?}"));
    decoded
}
