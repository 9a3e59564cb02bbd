//! The simple query protocol: one string with any number of statements.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use crdb_sql::{Datum, Prepared, SqlError, SqlState};
use crdb_sqlfront::{Parsed, ast};
use tokio::io::AsyncWrite;
use tokio::time::Instant;

use crate::inbox::Inbox;
use crate::interrupt::{WorkerError, WorkerResult};
use crate::latency::{self, Latencies, Latency};
use crate::output::Formats;
use crate::rows::{PendingRows, RowEncoding, tag};
use crate::worker::Worker;

/// A statement of a simple query.
enum SimpleStatement<'t> {
    /// A plan cache hit for the text or for its template, with the template's parameters.
    Prepared(Arc<Prepared>, Vec<Datum>),
    /// A freshly parsed statement, with the query string if it has no other statement.
    Parsed(Arc<Parsed>, Option<&'t str>),
}

impl<W: AsyncWrite + Unpin> Worker<'_, W> {
    /// Runs a simple query until its first error. Its statements form one implicit transaction
    /// unless they contain transaction control.
    pub(crate) async fn simple_query(&mut self, text: &str, inbox: &Inbox) -> WorkerResult {
        // A simple query replaces the unnamed statement and portal.
        self.unnamed = None;
        self.portals.remove("");
        // Only here, because a cancel between two statements is meant for the whole query.
        self.interrupts.flag.reset();
        let outcome = match latency::parse_request(text) {
            Some(Ok(wanted)) => Box::pin(self.send_latencies(&wanted)).await,
            Some(Err(error)) => Err(WorkerError::Sql(error)),
            None => self.simple_text(text, inbox).await,
        };
        let outcome = match outcome {
            Ok(()) => self.finish().await,
            outcome => outcome,
        };
        match outcome {
            Err(WorkerError::Sql(error)) => self.send_error(&error).await,
            outcome => outcome?,
        }
        self.ready_for_query().await
    }

    /// Sends the latencies of the last statement.
    async fn send_latencies(&mut self, wanted: &[Latency]) -> WorkerResult {
        let (columns, row) = self.latencies.result(wanted);
        self.output.row_description(&columns, &Formats::Text);
        let mut rows = PendingRows::from_rows(vec![row]);
        self.send(&mut rows, &RowEncoding::DataRow(&columns, &Formats::Text), usize::MAX).await?;
        self.output.command_complete("SHOW LAST QUERY STATISTICS");
        Ok(())
    }

    async fn simple_text(&mut self, text: &str, inbox: &Inbox) -> WorkerResult {
        let cached = self.session.cached(text, &[]);
        let cached = cached.filter(|one| one.param_types.is_empty());
        let cached = cached.map(|prepared| (prepared, Vec::new()));
        if let Some((prepared, params)) = cached.or_else(|| self.session.cached_template(text)) {
            let statement = SimpleStatement::Prepared(prepared, params);
            return self.simple_statement(statement, Duration::ZERO, true).await;
        }
        let began = Instant::now();
        let statements = self.session.parse(text)?;
        let parse = began.elapsed();
        if statements.is_empty() {
            self.output.empty_query();
        }
        let count = statements.len();
        let whole = (count == 1).then_some(text);
        for (at, parsed) in statements.into_iter().enumerate() {
            tokio::task::consume_budget().await;
            if at > 0 && self.interrupts.flag.is_cancelled() {
                return Err(self.interrupts.cancelled());
            }
            if parsed.placeholders > 0 {
                let message = format!("there is no parameter ${}", parsed.placeholders);
                return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, message).into());
            }
            if let ast::Statement::Copy(copy) = &parsed.statement {
                Box::pin(self.copy(copy, at + 1 == count, inbox)).await?;
                continue;
            }
            self.share_portal(&parsed.statement).await?;
            let statement = SimpleStatement::Parsed(Arc::new(parsed), whole);
            self.simple_statement(statement, parse, at + 1 == count).await?;
        }
        Ok(())
    }

    /// Runs one statement of a simple query. `last` is set for the final one.
    async fn simple_statement(
        &mut self,
        statement: SimpleStatement<'_>,
        parse: Duration,
        last: bool,
    ) -> WorkerResult {
        self.count_statement();
        let flag = self.interrupts.flag.clone();
        let session = &mut self.session;
        let began = Instant::now();
        let (answer, planned) = self
            .interrupts
            .run(pin!(async move {
                let (prepared, params) = match statement {
                    SimpleStatement::Prepared(prepared, params) => (prepared, params),
                    SimpleStatement::Parsed(parsed, whole) => {
                        let prepared = Arc::new(Box::pin(session.prepare(&parsed, &[])).await?);
                        if let Some(text) = whole {
                            session.cache(text, &[], &prepared);
                            Box::pin(session.cache_template(text)).await;
                        }
                        (prepared, Vec::new())
                    }
                };
                let planned = Instant::now();
                Ok((session.execute_simple(&prepared, &params, &flag, last).await?, planned))
            }))
            .await?;
        self.latencies = Latencies { parse, plan: planned - began, exec: planned.elapsed() };
        let (result, mut rows) = PendingRows::of(answer);
        self.result_offset = Some(self.output.buffer.len());
        self.send_notices(&result.notices, &result.parameters);
        self.apply_effect(&result.effect);
        let mut sent = 0;
        if let Some(columns) = &result.columns {
            let formats = if result.is_binary { Formats::Binary } else { Formats::Text };
            self.output.row_description(columns, &formats);
            let encoding = RowEncoding::DataRow(columns, &formats);
            sent = self.send(&mut rows, &encoding, usize::MAX).await?;
        }
        self.output.command_complete(&tag(&result, sent));
        Ok(())
    }
}
