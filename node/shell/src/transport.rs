//! The byte stream of a connection, and the negotiation of TLS on it.

use std::io;
use std::net::SocketAddr;

use bytes::BytesMut;
use postgres_protocol::message::frontend;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_util::either::Either;

/// A stream with or without TLS.
pub(crate) type Stream = Either<TcpStream, Box<crdb_tls::ClientStream<TcpStream>>>;

/// A TLS client and the name of its server.
#[derive(Debug, Clone)]
pub(crate) struct Tls {
    pub(crate) client: crdb_tls::Client,
    pub(crate) server_name: String,
}

impl Tls {
    /// Performs the handshake on a socket whose server has agreed to TLS.
    pub(crate) async fn handshake(&self, socket: TcpStream) -> io::Result<Stream> {
        Ok(Either::Right(Box::new(self.client.connect(&self.server_name, socket).await?)))
    }
}

/// Sends an SSLRequest, and returns whether the server agrees.
pub(crate) async fn request_tls(socket: &mut TcpStream) -> io::Result<bool> {
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await?;
    // Read one byte only, so that nothing sent in plain text passes for part of the TLS stream.
    match socket.read_u8().await? {
        b'S' => Ok(true),
        b'N' => Ok(false),
        // The text of the error is not shown, because its sender is not authenticated.
        b'E' => Err(io::Error::other("the server refused the connection before TLS began")),
        other => {
            let text = format!("unexpected response {other:#04x} to the request for TLS");
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        }
    }
}

/// Returns the `tls-server-end-point` data of a TLS stream, for channel binding.
pub(crate) fn server_end_point(stream: &Stream) -> Option<Vec<u8>> {
    let Either::Right(stream) = stream else { return None };
    crdb_tls::server_end_point(stream.get_ref().1.peer_certificates()?.first()?)
}

/// Writes all of `bytes`, including what TLS buffers.
pub(crate) async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Reads more bytes into `buffer`. The end of the stream is an error.
pub(crate) async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
) -> io::Result<()> {
    match stream.read_buf(buffer).await {
        Ok(1..) => Ok(()),
        // TLS reports a close without its closing alert as an error of this kind.
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection")),
    }
}

/// The key for cancelling the statement that runs on a connection.
#[derive(Debug, Clone)]
pub(crate) struct CancelKey {
    pub(crate) address: SocketAddr,
    /// The TLS settings of the session, which also protect its key.
    pub(crate) tls: Option<Tls>,
    pub(crate) process_id: i32,
    pub(crate) secret_key: i32,
}

impl CancelKey {
    /// Sends a cancel request. Its effect, if any, shows as an error on the original connection.
    ///
    /// # Errors
    ///
    /// The request cannot be delivered.
    pub(crate) async fn cancel(self) -> io::Result<()> {
        let mut socket = TcpStream::connect(self.address).await?;
        let mut stream = match &self.tls {
            None => Either::Left(socket),
            Some(tls) if request_tls(&mut socket).await? => tls.handshake(socket).await?,
            Some(_) => return Err(io::Error::other("the server no longer offers TLS")),
        };
        let mut buffer = BytesMut::new();
        frontend::cancel_request(self.process_id, self.secret_key, &mut buffer);
        send(&mut stream, &buffer).await?;
        // The server closes the stream once it has processed the request.
        loop {
            buffer.clear();
            match receive(&mut stream, &mut buffer).await {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }
}
