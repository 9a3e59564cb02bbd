//! The shell's session: runs statements on a server and prints the results.
//!
//! For each statement it sends the text, prints rows and notices as they arrive, then the tag or
//! the table, then the time. Ctrl-C sends a cancel request, which makes the statement fail with an
//! ordinary error, and stops the script. A second Ctrl-C abandons the connection.
//!
//! Invariants:
//! 1. A statement is sent once. If the connection breaks before the response, the shell reports
//!    that the outcome is unknown, and never retries.
//! 2. Results go to `out`. Errors, notices and the shell's own messages go to `err`.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use crate::connect::connect;
use crate::copy::CopyIo;
use crate::interrupt::Interrupt;
use crate::render::{self, Cell, ResultText};
use crate::session_state::changes_session;
use crate::settings::Settings;
use crate::target::Target;
use crate::wire::{Connection, Event, NO_COPY_DATA, TransactionState};

/// The timeout for delivering a cancel request.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);

/// The query for the server-side latency of the last statement.
const SERVER_TIME: &str = "SHOW LAST QUERY STATISTICS RETURNING service_latency";

/// The reason why the shell exits early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EarlyExit {
    /// The output stream failed.
    #[error("cannot print: {0}")]
    Output(#[from] io::Error),
    /// The user pressed Ctrl-C. An interactive shell returns to its prompt.
    #[error("interrupted")]
    Interrupted,
}

/// The outcome of a statement or command. On failure, the error has already been printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Ok,
    Failed,
}

/// The shell's output streams.
pub struct Streams {
    /// The stream for results.
    pub out: Box<dyn Write + Send>,
    /// The stream for errors, notices and the shell's own messages.
    pub err: Box<dyn Write + Send>,
}

/// A connection with the shell's settings and output streams.
pub(crate) struct Session {
    pub(crate) target: Target,
    /// The current database, as last reported by the server.
    pub(crate) database: String,
    pub(crate) settings: Settings,
    pub(crate) streams: Streams,
    pub(crate) connection: Connection,
    /// Whether a statement may have changed the current database since it was last queried.
    pub(crate) database_may_have_changed: bool,
    /// Whether a statement may have given the connection settings or temporary objects.
    has_settings: bool,
    /// Whether the connection broke in one of the shell's own queries, which print no errors.
    is_loss_unreported: bool,
    /// Whether Ctrl-C has interrupted a statement since the last prompt.
    was_interrupted: bool,
    interrupt: Interrupt,
    /// Whether the server is still assumed to support the [`SERVER_TIME`] query.
    server_times: bool,
}

impl Session {
    pub(crate) fn new(
        target: Target,
        connection: Connection,
        settings: Settings,
        streams: Streams,
        interrupt: Interrupt,
    ) -> Self {
        let database = target.database.clone();
        let database_may_have_changed = false;
        Self {
            target,
            database,
            settings,
            streams,
            connection,
            database_may_have_changed,
            has_settings: false,
            is_loss_unreported: false,
            was_interrupted: false,
            interrupt,
            server_times: true,
        }
    }

    /// Prints a line to the error stream, after flushing the results.
    pub(crate) fn print_message(&mut self, text: &str) -> Result<(), EarlyExit> {
        self.streams.out.flush()?;
        writeln!(self.streams.err, "{text}")?;
        Ok(())
    }

    /// Prints text to the result stream.
    pub(crate) fn print(&mut self, text: &str) -> Result<(), EarlyExit> {
        self.streams.out.write_all(text.as_bytes())?;
        Ok(())
    }

    /// Whether a new connection would lack an open transaction or settings of this one.
    pub(crate) fn has_state(&self) -> bool {
        self.has_settings || self.connection.transaction() != TransactionState::Idle
    }

    /// Returns whether Ctrl-C was pressed since the last call.
    pub(crate) async fn take_interrupt(&mut self) -> bool {
        self.interrupt.take().await | std::mem::take(&mut self.was_interrupted)
    }

    /// Fails after Ctrl-C, also if that came too late to cancel a statement.
    pub(crate) async fn stop_if_interrupted(&mut self) -> Result<(), EarlyExit> {
        if !self.take_interrupt().await {
            return Ok(());
        }
        self.print_message("interrupted; the remaining input is not run")?;
        Err(EarlyExit::Interrupted)
    }

    /// Runs one statement and prints its results.
    pub(crate) async fn execute(
        &mut self,
        statement: &str,
        mut copy: CopyIo<'_, '_>,
    ) -> Result<Outcome, EarlyExit> {
        self.stop_if_interrupted().await?;
        if self.settings.echo {
            self.print_message(&format!("> {statement}"))?;
        }
        if std::mem::take(&mut self.is_loss_unreported) && self.has_state() {
            let address = self.target.address();
            self.print_message(&format!("ERROR: connection to {address} lost; nothing was sent"))?;
            return Ok(Outcome::Failed);
        }
        if self.connection.is_broken() && self.reopen().await? == Outcome::Failed {
            return Ok(Outcome::Failed);
        }
        self.has_settings = self.has_settings || changes_session(statement);
        let start = now();
        let outcome = match self.connection.send(statement).await {
            Ok(()) => self.print_responses(&mut copy).await?,
            Err(error) => {
                self.report_connection_lost(&error)?;
                Outcome::Failed
            }
        };
        if self.settings.show_times && outcome == Outcome::Ok {
            let elapsed = now().saturating_duration_since(start);
            let line = time_line(elapsed, self.server_time().await);
            self.print(&format!("\n{line}\n\n"))?;
        }
        self.streams.out.flush()?;
        Ok(outcome)
    }

    async fn print_responses(&mut self, copy: &mut CopyIo<'_, '_>) -> Result<Outcome, EarlyExit> {
        let interrupt = self.interrupt.clone();
        let mut state = StatementState {
            outcome: Outcome::Ok,
            result: None,
            wants_data: false,
            prompted: false,
        };
        loop {
            // Check for the interrupt first, because events never pause during a large COPY.
            let event = tokio::select! {
                biased;
                () = interrupt.wait() => {
                    // The first interrupt only cancels, so that the server still reports the
                    // outcome.
                    if std::mem::replace(&mut self.was_interrupted, true) {
                        return self.stop_waiting();
                    }
                    state.wants_data = false;
                    self.connection.copy_fail("canceled by the user")?;
                    self.cancel().await?;
                    continue;
                }
                event = self.connection.next() => event,
                data = next_data(copy), if state.wants_data => {
                    state.wants_data = false;
                    self.send_data(data)?;
                    continue;
                }
            };
            match event {
                Ok(Event::Ready) => break,
                Ok(event) => self.handle(event, &mut state, copy).await?,
                Err(error) => {
                    self.report_connection_lost(&error)?;
                    return Ok(Outcome::Failed);
                }
            }
        }
        if self.was_interrupted && state.outcome == Outcome::Failed && self.settings.errexit {
            return Err(EarlyExit::Interrupted);
        }
        Ok(state.outcome)
    }

    /// Abandons the connection in the middle of a statement.
    fn stop_waiting<T>(&mut self) -> Result<T, EarlyExit> {
        self.print_message(
            "stopped waiting for the statement; it may or may not have taken effect",
        )?;
        self.connection.abandon();
        Err(EarlyExit::Interrupted)
    }

    async fn handle(
        &mut self,
        event: Event,
        state: &mut StatementState,
        copy: &mut CopyIo<'_, '_>,
    ) -> Result<(), EarlyExit> {
        match (event, copy) {
            (Event::Columns(columns), _) => {
                let (text, head) =
                    ResultText::begin(self.settings.display_format, self.settings.border, columns);
                self.print(&head)?;
                state.result = Some(text);
            }
            (Event::Row(cells), _) => {
                if let Some(text) = state.result.as_mut().map(|result| result.row(cells)) {
                    self.print(&text)?;
                }
            }
            (Event::CopyIn, CopyIo::From(source)) if source.is_terminal() => {
                if !std::mem::replace(&mut state.prompted, true) {
                    self.print_message(
                        "Enter the rows, and end with \\. on a line by itself or Ctrl-D.",
                    )?;
                }
                let data = source.next().await;
                self.send_data(data)?;
            }
            (Event::CopyIn, _) => state.wants_data = true,
            // After a write error on the file, discard the remaining rows.
            (Event::CopyData(_) | Event::Complete(_), CopyIo::ToFile(_))
                if state.outcome == Outcome::Failed => {}
            (Event::CopyData(bytes), CopyIo::ToFile(file)) => {
                if let Err(error) = file.write(&bytes) {
                    self.print_message(&format!("ERROR: {error}"))?;
                    state.outcome = Outcome::Failed;
                    self.cancel().await?;
                }
            }
            (Event::CopyData(bytes), _) => self.streams.out.write_all(&bytes)?,
            (Event::Complete(tag), CopyIo::ToFile(file)) => match file.finish() {
                Ok(()) => self.print_tag(&tag)?,
                Err(error) => {
                    self.print_message(&format!("ERROR: {error}"))?;
                    state.outcome = Outcome::Failed;
                }
            },
            (Event::Complete(_), CopyIo::ToStdout) | (Event::Empty | Event::Ready, _) => {}
            (Event::Complete(tag), _) => match state.result.take() {
                Some(result) => self.print(&result.end())?,
                None => self.print_tag(&tag)?,
            },
            (Event::Notice(notice), _) => self.print_message(&notice.to_string())?,
            (Event::Error(error), _) => {
                if let Some(result) = state.result.take() {
                    self.print(&result.end_early())?;
                }
                self.print_message(&error.to_string())?;
                state.outcome = Outcome::Failed;
                state.wants_data = false;
            }
        }
        Ok(())
    }

    /// Forwards the next chunk of a COPY's source, its end, or its error to the server.
    fn send_data(&mut self, data: Result<Option<Vec<u8>>, String>) -> io::Result<()> {
        match data {
            Ok(Some(data)) => self.connection.copy_data(&data),
            Ok(None) => {
                self.connection.copy_done();
                Ok(())
            }
            Err(reason) => self.connection.copy_fail(&reason),
        }
    }

    fn print_tag(&mut self, tag: &str) -> Result<(), EarlyExit> {
        let word = tag.split_whitespace().next().unwrap_or_default();
        self.database_may_have_changed |= matches!(word, "SET" | "RESET" | "DISCARD" | "USE");
        self.print(&render::command_tag(self.settings.display_format, tag))
    }

    async fn cancel(&mut self) -> Result<(), EarlyExit> {
        let Some(key) = self.connection.cancel_key() else {
            return self.print_message(
                "the server does not support cancellation; press Ctrl-C again to stop waiting",
            );
        };
        self.print_message(
            "attempting to cancel the statement; press Ctrl-C again to stop waiting",
        )?;
        let interrupt = self.interrupt();
        let delivered = tokio::select! {
            delivered = tokio::time::timeout(CANCEL_TIMEOUT, Box::pin(key.cancel())) => delivered,
            () = interrupt.wait() => return self.stop_waiting(),
        };
        match delivered {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => {
                self.print_message(&format!("warning: cannot deliver the cancel request: {error}"))
            }
            Err(_) => self.print_message("warning: the cancel request timed out"),
        }
    }

    /// Reports that the connection broke during a statement.
    fn report_connection_lost(&mut self, error: &io::Error) -> Result<(), EarlyExit> {
        if error.kind() == io::ErrorKind::InvalidInput && !self.connection.is_broken() {
            // Nothing was sent, because the text cannot be encoded as a message.
            return self.print_message(&format!("ERROR: {error}"));
        }
        self.print_message(&format!(
            "ERROR: connection to {} lost: {error}\nHINT: the statement may or may not have taken effect; check before retrying it.",
            self.target.address()
        ))?;
        if self.connection.transaction() != TransactionState::Idle {
            self.print_message("warning: the transaction has ended with its connection")?;
        }
        Ok(())
    }

    async fn reopen(&mut self) -> Result<Outcome, EarlyExit> {
        let lost = "; session settings and any open transaction are lost";
        let lost = if self.has_state() { lost } else { "" };
        self.print_message(&format!("warning: connection lost; reconnecting{lost}"))?;
        let target = Target { database: self.database.clone(), ..self.target.clone() };
        self.connect(target).await
    }

    /// Replaces the connection, or keeps the old one if the new one fails.
    pub(crate) async fn connect(&mut self, mut target: Target) -> Result<Outcome, EarlyExit> {
        match connect(&mut target).await {
            Ok((connection, notices)) => {
                let old = std::mem::replace(&mut self.connection, connection);
                if !old.is_broken() {
                    if old.transaction() != TransactionState::Idle {
                        self.print_message("warning: the open transaction is rolled back")?;
                    }
                    old.close().await;
                }
                for notice in notices {
                    self.print_message(&notice.to_string())?;
                }
                target.database.clone_into(&mut self.database);
                self.server_times = true;
                (self.has_settings, self.is_loss_unreported) = (false, false);
                self.target = target;
                Ok(Outcome::Ok)
            }
            Err(error) => {
                self.print_message(&error.report())?;
                Ok(Outcome::Failed)
            }
        }
    }

    /// Runs an internal query and returns its first cell, or `None` on any failure.
    pub(crate) async fn query_value(&mut self, statement: &str) -> Option<String> {
        let value = self.first_cell(statement).await;
        self.is_loss_unreported |= self.connection.is_broken();
        value
    }

    async fn first_cell(&mut self, statement: &str) -> Option<String> {
        self.connection.send(statement).await.ok()?;
        let mut first: Option<Vec<Cell>> = None;
        loop {
            match self.connection.next().await.ok()? {
                Event::Row(cells) => {
                    first.get_or_insert(cells);
                }
                Event::Ready => return first?.into_iter().next()?,
                Event::Columns(_)
                | Event::Complete(_)
                | Event::Empty
                | Event::Error(_)
                | Event::Notice(_)
                | Event::CopyIn
                | Event::CopyData(_) => {}
            }
        }
    }

    /// Returns the server-side latency of the last statement. After one failure, it stops asking.
    async fn server_time(&mut self) -> Option<Duration> {
        if !self.server_times || self.connection.is_broken() {
            return None;
        }
        let answer = self.query_value(SERVER_TIME).await;
        let time = answer.as_deref().and_then(parse_clock_time);
        self.server_times = time.is_some();
        time
    }

    pub(crate) fn interrupt(&self) -> Interrupt {
        self.interrupt.clone()
    }
}

/// The state of a statement while its responses arrive.
struct StatementState {
    outcome: Outcome,
    /// The result set that is being printed.
    result: Option<ResultText>,
    /// Whether the server waits for the next piece of COPY data.
    wants_data: bool,
    /// Whether the instructions for entering rows have been printed.
    prompted: bool,
}

async fn next_data(copy: &mut CopyIo<'_, '_>) -> Result<Option<Vec<u8>>, String> {
    match copy {
        CopyIo::From(source) => source.next().await,
        _ => Err(NO_COPY_DATA.to_owned()),
    }
}

#[expect(clippy::disallowed_methods, reason = "the shell times statements")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Formats a duration.
pub(crate) fn duration(elapsed: Duration) -> String {
    let micros = elapsed.as_micros();
    match micros {
        0..1_000 => format!("{micros}µs"),
        1_000..1_000_000 => format!("{}ms", elapsed.as_millis()),
        1_000_000..60_000_000 => format!("{:.3}s", elapsed.as_secs_f64()),
        _ => {
            let minutes = elapsed.as_secs() / 60;
            let rest = elapsed.saturating_sub(Duration::from_secs(minutes * 60));
            format!("{minutes}m{:.3}s", rest.as_secs_f64())
        }
    }
}

/// Formats a statement's total time, split into execution and network time if the server reported
/// its part.
fn time_line(total: Duration, server: Option<Duration>) -> String {
    let Some(server) = server else { return format!("Time: {}", duration(total)) };
    // The two clocks may disagree slightly.
    let server = server.min(total);
    format!(
        "Time: {} total (execution {} / network {})",
        duration(total),
        duration(server),
        duration(total - server)
    )
}

/// Parses a duration of the form `00:00:00.001234`.
fn parse_clock_time(text: &str) -> Option<Duration> {
    let mut parts = text.split(':');
    let (hours, minutes) = (parts.next()?.parse::<u64>().ok()?, parts.next()?.parse::<u64>().ok()?);
    let seconds = Duration::try_from_secs_f64(parts.next()?.parse().ok()?).ok()?;
    let whole = hours.checked_mul(60)?.checked_add(minutes)?.checked_mul(60)?;
    if parts.next().is_some() { None } else { Duration::from_secs(whole).checked_add(seconds) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_line_splits_the_time_when_the_server_knows_its_share() {
        let ms = Duration::from_millis;
        assert_eq!(time_line(ms(10), None), "Time: 10ms");
        let line = time_line(ms(10), parse_clock_time("00:00:00.009000"));
        assert_eq!(line, "Time: 10ms total (execution 9ms / network 1ms)");
        assert_eq!(time_line(ms(1), Some(ms(2))), "Time: 1ms total (execution 1ms / network 0µs)");
        assert_eq!(parse_clock_time("01:02:03.5"), Some(ms(3_723_500)));
        for bad in ["", "1", "1:2", "1:2:x", "1:2:3:4", "1:2:-3", "99999999999999999999:0:0"] {
            assert_eq!(parse_clock_time(bad), None, "{bad}");
        }
    }

    #[test]
    fn durations() {
        for (micros, expected) in
            [(430, "430µs"), (10_900, "10ms"), (1_234_500, "1.234s"), (62_500_000, "1m2.500s")]
        {
            assert_eq!(duration(Duration::from_micros(micros)), expected);
        }
    }
}
