//! Opening of a session: TCP, TLS as the `sslmode` says, the login, and the password prompt.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use crdb_auth::Saslprep;
use crdb_tls::{HandshakeError, Protocol};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use tokio::net::TcpStream;
use tokio_util::either::Either;

use crate::authentication::{Authentication, AuthenticationError};
use crate::password;
use crate::security::{SecurityError, SslMode};
use crate::target::Target;
use crate::transport::{self, CancelKey, Tls};
use crate::wire::{Connection, ServerMessage, unexpected};

/// The SQLSTATE of a server that runs but does not serve SQL yet.
const CANNOT_CONNECT_NOW: &str = "57P03";

/// The SQLSTATE of a login that is refused for another reason than its password.
const INVALID_AUTHORIZATION: &str = "28000";

/// The SQLSTATE of a wrong password.
const INVALID_PASSWORD: &str = "28P01";

/// A session, and the notices received during its login.
type Opened = (Connection, Vec<ServerMessage>);

/// The error for a failed connection attempt.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    /// The TCP connection failed.
    #[error("cannot connect to {address}: {}", describe_io_error(error))]
    Unreachable { address: String, error: io::Error },
    /// The login did not finish within the connect timeout.
    #[error("cannot connect to {address}: no answer within {timeout:?}")]
    Timeout { address: String, timeout: Duration },
    /// The client's certificates are missing or unusable.
    #[error(transparent)]
    Certificates(#[from] SecurityError),
    /// TLS is required, but the server does not offer it.
    #[error("the node at {address} does not offer TLS: it runs with --insecure")]
    NoTls { address: String },
    /// One side refused the other's certificate.
    #[error("cannot connect to {address}: {reason}")]
    Handshake { address: String, reason: String },
    /// The server refused the login.
    #[error("{0}")]
    Refused(Box<ServerMessage>),
    /// The client could not authenticate.
    #[error("the server at {address} {error}")]
    Authentication { address: String, error: AuthenticationError },
    /// The password prompt failed or was interrupted.
    #[error("cannot read the password: {0}")]
    Prompt(io::Error),
    /// The server does not speak the PostgreSQL protocol.
    #[error("the server at {address} does not speak the PostgreSQL protocol: {error}")]
    Protocol { address: String, error: io::Error },
}

impl ConnectError {
    /// Whether the server reported that it does not serve SQL yet, as before initialization.
    pub(crate) fn is_not_ready(&self) -> bool {
        matches!(self, Self::Refused(message) if message.code == CANNOT_CONNECT_NOW)
    }

    /// The SQLSTATE with which the server refused the login, if it did.
    pub(crate) fn sqlstate(&self) -> Option<&str> {
        if let Self::Refused(message) = self { Some(&message.code) } else { None }
    }

    /// Whether the user pressed Ctrl-C at the password prompt.
    pub(crate) fn is_interrupted(&self) -> bool {
        matches!(self, Self::Prompt(error) if error.kind() == io::ErrorKind::Interrupted)
    }

    /// Whether the login might succeed with the opposite use of TLS.
    fn depends_on_tls(&self) -> bool {
        matches!(self, Self::Refused(message) if message.code == INVALID_AUTHORIZATION)
    }

    /// Formats the error with a hint.
    pub(crate) fn report(&self) -> String {
        let hint = match self {
            Self::Refused(message) => {
                let severity =
                    if message.severity.is_empty() { "FATAL" } else { &message.severity };
                let severity = severity.to_owned();
                return ServerMessage { severity, ..(**message).clone() }.to_string();
            }
            Self::Unreachable { .. } => {
                Some("is a node running there? Check --host and --port, or --url.")
            }
            Self::Timeout { .. } => Some(
                "the node may be frozen, overloaded or cut off from its cluster; try another one.",
            ),
            Self::Certificates(error) => error.hint(),
            Self::NoTls { .. } => {
                Some("if that is intended, add --insecure, or sslmode=disable to the URL.")
            }
            Self::Authentication { error: AuthenticationError::PasswordMissing, .. } => Some(
                "set PGPASSWORD, put the password in the URL, or put a client certificate of the \
                 user in --certs-dir.",
            ),
            Self::Protocol { .. } => {
                Some("check that --host and --port (or --url) name the SQL address of a node.")
            }
            Self::Handshake { .. } | Self::Authentication { .. } | Self::Prompt(_) => None,
        };
        hint.map_or_else(|| format!("ERROR: {self}"), |hint| format!("ERROR: {self}\nHINT: {hint}"))
    }

    /// Classifies an I/O error of a connection attempt.
    fn of_io(error: io::Error, target: &Target) -> Self {
        let address = target.address();
        // With TLS 1.3, the server's verdict on the client's certificate follows the handshake.
        if let Some(reason) = HandshakeError::explain(&error) {
            return Self::Handshake { address, reason };
        }
        // Invalid data means that another service listens there. Other errors may be transient.
        match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
                Self::Protocol { address, error }
            }
            _ => Self::Unreachable { address, error },
        }
    }
}

/// Formats an I/O error without the OS error number.
fn describe_io_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::TimedOut => "timed out".to_owned(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
            "the server closed the connection".to_owned()
        }
        _ => error.to_string(),
    }
}

/// Connects and logs in. A password that the user enters is kept in `target` for reconnects.
///
/// # Errors
///
/// The connection fails or times out, or the login fails.
pub(crate) async fn connect(target: &mut Target) -> Result<Opened, ConnectError> {
    use AuthenticationError::PasswordMissing;
    match with_timeout(target).await {
        // The server does not wait for a user who types, so the second attempt connects anew.
        Err(error @ ConnectError::Authentication { error: PasswordMissing, .. })
            if target.security.prompt_for_password =>
        {
            let entered = password::prompt(&target.user).await.map_err(ConnectError::Prompt)?;
            target.security.password = Some(entered.ok_or(error)?);
            with_timeout(target).await
        }
        outcome => outcome,
    }
}

async fn with_timeout(target: &Target) -> Result<Opened, ConnectError> {
    let timeout = target.connect_timeout;
    let opened = tokio::time::timeout(timeout, with_each_saslprep(target)).await;
    opened.unwrap_or_else(|_| Err(ConnectError::Timeout { address: target.address(), timeout }))
}

/// Logs in as libpq does. The verifier of an earlier release may need the other variant of
/// SASLprep, so a refused password is tried again if that gives other bytes.
async fn with_each_saslprep(target: &Target) -> Result<Opened, ConnectError> {
    let password = target.security.password.as_ref();
    let is_ambiguous = password.is_some_and(|password| Saslprep::is_ambiguous(&password.0));
    match Box::pin(with_fallback(target, Saslprep::Libpq)).await {
        Err(error) if is_ambiguous && error.sqlstate() == Some(INVALID_PASSWORD) => {
            Box::pin(with_fallback(target, Saslprep::Rfc4013)).await
        }
        outcome => outcome,
    }
}

/// Makes one attempt, or two under `allow` and `prefer`. A failed handshake never leads to an
/// attempt without TLS.
async fn with_fallback(target: &Target, saslprep: Saslprep) -> Result<Opened, ConnectError> {
    let mode = target.security.ssl_mode;
    let tls_first = !matches!(mode, SslMode::Disable | SslMode::Allow);
    match attempt(target, saslprep, tls_first).await {
        Err(ConnectError::NoTls { .. }) if mode == SslMode::Prefer => {
            attempt(target, saslprep, false).await
        }
        Err(first)
            if matches!(mode, SslMode::Allow | SslMode::Prefer) && first.depends_on_tls() =>
        {
            match attempt(target, saslprep, !tls_first).await {
                Err(ConnectError::NoTls { .. }) => Err(first),
                // If both are refused, the attempt with TLS has the more specific reason.
                Err(second) if tls_first && second.depends_on_tls() => Err(first),
                outcome => outcome,
            }
        }
        Err(ConnectError::Refused(mut message))
            if mode == SslMode::Disable && message.code == INVALID_AUTHORIZATION =>
        {
            if message.hint.is_none() && offers_tls(target).await {
                let hint = "the node runs in secure mode; use --certs-dir instead of --insecure.";
                message.hint = Some(hint.to_owned());
            }
            Err(ConnectError::Refused(message))
        }
        outcome => outcome,
    }
}

async fn offers_tls(target: &Target) -> bool {
    let Ok(mut socket) = TcpStream::connect((target.host.as_str(), target.port)).await else {
        return false;
    };
    transport::request_tls(&mut socket).await.unwrap_or(false)
}

async fn attempt(
    target: &Target,
    saslprep: Saslprep,
    with_tls: bool,
) -> Result<Opened, ConnectError> {
    let failed = |error| ConnectError::of_io(error, target);
    let load = || {
        let client = target.security.tls_client(&target.user, Protocol::Postgres)?;
        Ok::<_, SecurityError>(Tls { client, server_name: target.server_name().to_owned() })
    };
    // Where TLS is optional, the files matter only if the server offers it.
    let mut tls = target.security.ssl_mode.requires_tls().then(load).transpose()?;
    let unreachable = |error| ConnectError::Unreachable { address: target.address(), error };
    let mut socket =
        TcpStream::connect((target.host.as_str(), target.port)).await.map_err(unreachable)?;
    socket.set_nodelay(true).map_err(unreachable)?;
    let address = socket.peer_addr().map_err(unreachable)?;
    let stream = if with_tls {
        if !transport::request_tls(&mut socket).await.map_err(failed)? {
            return Err(ConnectError::NoTls { address: target.address() });
        }
        let loaded = tls.take().map_or_else(load, Ok)?;
        tls.insert(loaded).handshake(socket).await.map_err(failed)?
    } else {
        Either::Left(socket)
    };
    let end_point = transport::server_end_point(&stream);
    let authentication = Authentication::new(&target.security, saslprep, with_tls, end_point);
    let cancel_key = CancelKey { address, tls, process_id: 0, secret_key: 0 };
    log_in(Connection::new(stream), target, authentication, cancel_key).await
}

/// Sends the startup message and authenticates. The server supplies the numbers of `cancel_key`.
async fn log_in(
    mut connection: Connection,
    target: &Target,
    mut authentication: Authentication<'_>,
    cancel_key: CancelKey,
) -> Result<Opened, ConnectError> {
    let failed = |error| ConnectError::of_io(error, target);
    let mut parameters = vec![
        ("user", target.user.as_str()),
        ("database", target.database.as_str()),
        ("application_name", target.application_name.as_str()),
        ("client_encoding", "UTF8"),
    ];
    if let Some(options) = &target.options {
        parameters.push(("options", options));
    }
    let mut out = BytesMut::new();
    frontend::startup_message(parameters, &mut out).map_err(failed)?;
    let mut notices = Vec::new();
    loop {
        connection.send_bytes(&out.split()).await.map_err(failed)?;
        match connection.receive().await.map_err(failed)? {
            Message::NoticeResponse(body) => {
                notices.push(ServerMessage::read(body.fields()).map_err(failed)?);
            }
            Message::ErrorResponse(body) => {
                let message = ServerMessage::read(body.fields()).map_err(failed)?;
                return Err(ConnectError::Refused(Box::new(message)));
            }
            message if !authentication.is_complete() => {
                authentication.step(&message, &mut out).map_err(|error| {
                    ConnectError::Authentication { address: target.address(), error }
                })?;
            }
            Message::BackendKeyData(body) => {
                let (process_id, secret_key) = (body.process_id(), body.secret_key());
                connection.set_cancel_key(CancelKey {
                    process_id,
                    secret_key,
                    ..cancel_key.clone()
                });
            }
            Message::ParameterStatus(body) => connection.set_parameter(&body).map_err(failed)?,
            Message::ReadyForQuery(_) => return Ok((connection, notices)),
            _ => return Err(failed(unexpected("login"))),
        }
    }
}
