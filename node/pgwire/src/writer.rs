//! The write half of a connection, which flushes the output buffer to the socket.

use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::BytesMut;
use crdb_sql::{CancelFlag, SqlError};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::config::Config;
use crate::interrupt::{WorkerError, WorkerResult};
use crate::output::Output;
use crate::report::Fatal;
use crate::signals::{Signal, Signals};

/// The write half of a connection.
pub(crate) struct Writer<W> {
    half: W,
    signals: Signals,
    /// The session's cancel flag, or a placeholder during startup.
    pub(crate) flag: CancelFlag,
    close_timeout: Duration,
    /// The maximum capacity that the output buffer keeps after a flush.
    keep_bytes: usize,
    /// The number of buffered bytes that are already written.
    written: usize,
}

impl<W: AsyncWrite + Unpin> Writer<W> {
    pub(crate) fn new(half: W, signals: Signals, config: &Config) -> Self {
        Self {
            half,
            signals,
            flag: CancelFlag::new(),
            close_timeout: config.close_timeout,
            keep_bytes: config.output_keep_bytes,
            written: 0,
        }
    }

    /// Writes all buffered output. If the client has hung up or the session is ending, waits no
    /// longer than the close timeout. Cancellation-safe: the next call resumes where a dropped one
    /// stopped.
    pub(crate) async fn flush(&mut self, output: &mut Output) -> WorkerResult {
        if let Err(error) = output.check() {
            return Err(WorkerError::Fatal(Fatal(SqlError::internal(error.to_string()))));
        }
        if output.buffer.is_empty() {
            return Ok(());
        }
        let (half, written) = (&mut self.half, &mut self.written);
        let mut write = pin!(async {
            while let Some(left) = output.buffer.get(*written..).filter(|left| !left.is_empty()) {
                match half.write(left).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    more => *written += more,
                }
            }
            half.flush().await
        });
        let ends = tokio::select! {
            // The write usually completes at once.
            biased;
            written = &mut write => {
                written?;
                false
            }
            () = self.signals.raised(Signal::Closed) => true,
            () = self.flag.closed() => true,
            () = self.signals.raised(Signal::Stopping) => true,
        };
        if ends {
            match timeout(self.close_timeout, write).await {
                Ok(written) => written?,
                Err(_) => return Err(WorkerError::Disconnected),
            }
        }
        self.written = 0;
        output.buffer.clear();
        if output.buffer.capacity() > self.keep_bytes {
            output.buffer = BytesMut::new();
        }
        Ok(())
    }

    /// Flushes the last responses and shuts the stream down.
    pub(crate) async fn close(&mut self, output: &mut Output) -> WorkerResult {
        self.signals.raise(Signal::Closed);
        self.flush(output).await?;
        if let Ok(closed) = timeout(self.close_timeout, self.half.shutdown()).await {
            closed?;
        }
        Ok(())
    }
}
