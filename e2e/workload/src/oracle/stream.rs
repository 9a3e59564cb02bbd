//! A stream: one session that runs generated transactions on its own table, and compares the table
//! with the model after each.
//!
//! ```text
//! script ──> attempt ──> committed / rolled back ──> compare ──> next
//!               │  ├───> 40001: retry the whole transaction
//!               │  └───> definite failure: compare with the previous state
//!               └──────> unknown outcome: read the table. Either all of it is applied, or none;
//!                        then it may still commit, so the stream moves to a new table
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crdb_testkit::Timeout;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, timeout};

use super::compare::{ActualRow, StateHistory, differences};
use super::context::{RunContext, SqlState};
use super::generate::{Generator, KEY_COUNT, Script, Step};
use super::model::{Expected, Summary, Table};
use super::statement::{Dialect, Keys, Sql, contents_query, summary_query};
use crate::session::{Failure, Row, Session, Style};

/// The timeout for one attempt of a transaction. It may write thousands of rows, in half of the
/// runs without buffering, on a machine that is busy with other tests.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(300);
/// The most attempts for a transaction that keeps getting retry errors.
const MAX_ATTEMPTS: u32 = 12;
/// The pause before reconnecting or retrying a transaction.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The number of transactions between full comparisons. In between, only the summary is compared.
const CONTENTS_EVERY: u64 = 8;
/// The number of recent transactions shown with a finding.
const RECENT_TRANSACTIONS: usize = 4;
/// The number of lines shown from each end of a long transaction.
const SHOWN_LINES: usize = 6;

/// The outcome of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
enum TxnOutcome {
    /// The COMMIT was acknowledged.
    Committed,
    /// The transaction was rolled back or rejected, as expected.
    RolledBack,
    /// The transaction certainly failed.
    Failed(Failure),
    /// The transaction may have committed.
    Unknown(Failure),
    /// A result differed from the model.
    Wrong(String),
}

impl From<Failure> for TxnOutcome {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Fail(_) => TxnOutcome::Failed(failure),
            Failure::Info(_) => TxnOutcome::Unknown(failure),
        }
    }
}

/// The result of a statement.
#[derive(Clone, Debug)]
enum StatementResult {
    Changed(u64),
    Rows(Vec<Row>),
}

/// Compares a statement's result with the model's.
fn check(step: &Step, answer: Result<StatementResult, Failure>) -> Result<(), TxnOutcome> {
    let wrong = |what: String| Err(TxnOutcome::Wrong(what));
    match (&step.expected, answer) {
        (Expected::Refused(state), Err(failure)) if failure.state() == Some(state) => Ok(()),
        (_, Err(failure)) => Err(failure.into()),
        (Expected::Refused(state), Ok(_)) => {
            wrong(format!("a statement succeeded that has to fail with {state}"))
        }
        (Expected::Done, Ok(_)) => Ok(()),
        (Expected::Changed(expected), Ok(StatementResult::Changed(changed))) => {
            if changed == *expected {
                return Ok(());
            }
            wrong(format!("a statement reports {changed} rows where the model changes {expected}"))
        }
        (Expected::Summary(expected), Ok(StatementResult::Rows(rows))) => match summary(&rows) {
            Ok(seen) if seen == *expected => Ok(()),
            seen => wrong(format!("within its transaction: {seen:?}, not {expected:?}")),
        },
        (expected, Ok(answer)) => wrong(format!("the answer {answer:?} to {expected:?}")),
    }
}

/// Parses the result of a summary query.
pub(super) fn summary(rows: &[Row]) -> Result<Summary, Failure> {
    let row = rows.first().ok_or_else(|| Failure::Info("a count without a row".to_owned()))?;
    let number = |column| u64::try_from(row.int(column)?).map_err(|_| negative_value_failure(row));
    Ok(Summary { count: number(0)?, numbers: row.int(1)?, lengths: number(2)? })
}

fn negative_value_failure(row: &Row) -> Failure {
    Failure::Info(format!("a negative number in {row:?}"))
}

fn contents(rows: &[Row], keys: Keys) -> Result<Vec<ActualRow>, Failure> {
    let seen = |row: &Row| {
        let (t, from) = match keys {
            Keys::Short => (String::new(), 1),
            Keys::Long => (row.text(1).to_owned(), 2),
        };
        Ok(ActualRow { k: row.int(0)?, t, n: row.int(from)?, v: row.text(from + 1).to_owned() })
    };
    rows.iter().map(seen).collect()
}

/// A session that runs generated transactions on its own table.
#[derive(Debug)]
pub(super) struct Stream {
    context: Arc<RunContext>,
    states: Arc<StateHistory>,
    generator: Generator,
    /// Chooses the gateway and the session's settings.
    rng: StdRng,
    name: String,
    /// The number of tables abandoned after an unknown outcome.
    abandoned: u32,
    table: String,
    model: Table,
    transactions: u64,
    /// Every statement that ran on the current table.
    log: Vec<String>,
    recent: VecDeque<String>,
}

impl Stream {
    /// Creates a stream. Its first table, `name`, must exist and be empty.
    pub(super) fn new(
        context: Arc<RunContext>,
        states: Arc<StateHistory>,
        name: &str,
        seed: u64,
    ) -> Stream {
        let mut rng = StdRng::seed_from_u64(seed);
        let keys = if rng.random_bool(0.5) { Keys::Short } else { Keys::Long };
        let refuses = context.dialect == Dialect::Crdb;
        let generator = Generator::new(rng.random(), keys, refuses).scaled_down(context.divisor);
        states.restart(name);
        Stream {
            context,
            states,
            generator,
            rng,
            name: name.to_owned(),
            abandoned: 0,
            table: name.to_owned(),
            model: Table::default(),
            transactions: 0,
            log: Vec::new(),
            recent: VecDeque::new(),
        }
    }

    pub(super) fn keys(&self) -> Keys {
        self.generator.keys()
    }

    /// Runs transactions until the run is over or an anomaly is found.
    pub(super) async fn run(mut self) {
        let mut session: Option<Session> = None;
        while !self.context.is_over() {
            let Some(open) = self.usable_session(session.take()).await else { continue };
            let (kept, found) = self.transaction(open).await;
            session = kept;
            if let Err(finding) = found {
                self.report(&finding);
                return;
            }
        }
        for node in 0..self.context.ports.len() {
            if let Err(finding) = self.compare_contents(Some(node)).await {
                self.report(&format!("in the end, at node {}: {finding}", node + 1));
                return;
            }
        }
    }

    /// Returns a usable session, occasionally replacing a good one with a new connection.
    async fn usable_session(&mut self, session: Option<Session>) -> Option<Session> {
        if let Some(session) = session.filter(Session::is_clean)
            && !self.rng.random_bool(0.02)
        {
            return Some(session);
        }
        let node = self.rng.random_range(0..self.context.ports.len());
        let style = if self.rng.random_bool(0.5) { Style::Simple } else { Style::Prepared };
        let level = if self.rng.random_bool(0.5) { "serializable" } else { "read committed" };
        let opened = async {
            let mut session = self.context.connect(node, style).await?;
            let set = format!("SET default_transaction_isolation = '{level}'");
            session.execute_unprepared(&set).await?;
            Ok::<_, Failure>(session)
        };
        match timeout(ATTEMPT_TIMEOUT, opened).await {
            Ok(Ok(session)) => Some(session),
            _ => {
                tokio::time::sleep(RETRY_PAUSE).await;
                None
            }
        }
    }

    /// Runs the next transaction and compares the table with the model.
    async fn transaction(&mut self, session: Session) -> (Option<Session>, Result<(), String>) {
        let mut session = Some(session);
        if self.context.dialect == Dialect::Crdb && self.rng.random_bool(0.05) {
            self.split(&mut session).await;
        }
        let script = match self.transactions {
            0 => self.generator.one_of_each_kind(&self.model),
            _ => self.generator.next(&self.model),
        };
        self.states.propose(script.after.summary());
        let began = Instant::now();
        let ended = self.run_with_retries(&mut session, &script).await;
        self.log_transaction(&script, &ended, began.elapsed());
        self.context.counters.lock().count(&script, matches!(ended, TxnOutcome::Committed));
        (session, self.apply_outcome(script, ended).await)
    }

    /// Updates the model by the transaction's outcome, and compares the table with it.
    async fn apply_outcome(&mut self, script: Script, ended: TxnOutcome) -> Result<(), String> {
        match ended {
            TxnOutcome::Committed => {
                self.context.counters.lock().ended += 1;
                self.model = script.after;
                self.states.acknowledge();
            }
            TxnOutcome::RolledBack => {
                self.context.counters.lock().ended += 1;
                self.states.withdraw();
            }
            TxnOutcome::Failed(failure) => {
                self.context.counters.lock().failed += 1;
                self.states.withdraw();
                self.check_failure(&failure)?;
            }
            TxnOutcome::Unknown(failure) => {
                self.context.counters.lock().unknown += 1;
                self.check_failure(&failure)?;
                return self.resolve_unknown(script.after, &failure).await;
            }
            TxnOutcome::Wrong(what) => return Err(what),
        }
        self.transactions += 1;
        if self.transactions.is_multiple_of(CONTENTS_EVERY) {
            self.compare_contents(None).await
        } else {
            self.compare_summary().await
        }
    }

    /// Runs a transaction, retrying it on 40001.
    async fn run_with_retries(
        &mut self,
        session: &mut Option<Session>,
        script: &Script,
    ) -> TxnOutcome {
        let mut attempts = 0;
        let deadline = Instant::now() + Timeout::Short.duration();
        loop {
            let Some(mut open) = session.take() else {
                if Instant::now() > deadline {
                    return TxnOutcome::Failed(Failure::Fail(
                        "timed out opening a session".to_owned(),
                    ));
                }
                *session = self.usable_session(None).await;
                continue;
            };
            attempts += 1;
            let ended = match timeout(ATTEMPT_TIMEOUT, self.attempt(&mut open, script)).await {
                Ok(Ok(ended)) | Ok(Err(ended)) => ended,
                Err(_) => open.interrupted(&format!("no answer in {ATTEMPT_TIMEOUT:?}")).into(),
            };
            let may_go_on = matches!(
                ended,
                TxnOutcome::Committed | TxnOutcome::RolledBack | TxnOutcome::Failed(_)
            );
            if may_go_on && (open.is_clean() || try_rollback(&mut open).await) {
                *session = Some(open);
            }
            match &ended {
                TxnOutcome::Failed(failure) if failure.state() == Some(SqlState::RESTART) => {
                    self.context.counters.lock().restarts += 1;
                    if attempts == MAX_ATTEMPTS {
                        return ended;
                    }
                    tokio::time::sleep(RETRY_PAUSE * attempts).await;
                }
                _ => return ended,
            }
        }
    }

    async fn attempt(
        &self,
        session: &mut Session,
        script: &Script,
    ) -> Result<TxnOutcome, TxnOutcome> {
        if let Some(isolation) = script.isolation {
            session.begin_at(isolation).await?;
        }
        for step in &script.steps {
            let answer = self.perform(session, step).await;
            check(step, answer)?;
        }
        if script.isolation.is_none() {
            return Ok(if script.commits { TxnOutcome::Committed } else { TxnOutcome::RolledBack });
        }
        if script.commits {
            session.commit().await?;
            return Ok(TxnOutcome::Committed);
        }
        session.rollback().await?;
        Ok(TxnOutcome::RolledBack)
    }

    async fn perform(
        &self,
        session: &mut Session,
        step: &Step,
    ) -> Result<StatementResult, Failure> {
        let sql = step.statement.sql(&self.table, self.generator.keys(), self.context.dialect);
        match sql {
            Sql::Text(sql) if matches!(step.expected, Expected::Summary(_)) => {
                Ok(StatementResult::Rows(session.query_unprepared(&sql).await?))
            }
            Sql::Text(sql) => Ok(StatementResult::Changed(session.execute_unprepared(&sql).await?)),
            Sql::Parameters(sql, values) => {
                Ok(StatementResult::Changed(session.execute(&sql, &values).await?))
            }
            Sql::Copy(sql, data) => Ok(StatementResult::Changed(session.copy(&sql, data).await?)),
        }
    }

    /// Splits the table at a random key, ignoring failure.
    async fn split(&mut self, session: &mut Option<Session>) {
        let Some(mut open) = session.take() else { return };
        let (table, k) = (&self.table, self.rng.random_range(0..KEY_COUNT));
        let sql = format!("ALTER TABLE {table} SPLIT AT VALUES ({k})");
        if let Ok(Ok(_)) = timeout(ATTEMPT_TIMEOUT, open.query_unprepared(&sql)).await {
            self.context.counters.lock().splits += 1;
            self.log.push(sql);
            *session = Some(open);
        }
    }

    /// Checks that a transaction with an unknown outcome was applied entirely or not at all.
    async fn resolve_unknown(&mut self, after: Table, failure: &Failure) -> Result<(), String> {
        let seen = self.read_contents(None).await?;
        let keys = self.generator.keys();
        let is_after = differences(&after, keys, &seen);
        let is_before = differences(&self.model, keys, &seen);
        match (is_before, is_after) {
            (Some(before), Some(after)) => Err(format!(
                "a transaction of unknown outcome ({failure}) is partly applied; against the old \
                 state, {before}; against the new state, {after}"
            )),
            (Some(_), None) => {
                self.model = after;
                self.states.acknowledge();
                Ok(())
            }
            // The transaction may still commit at any time.
            (None, _) => self.abandon().await,
        }
    }

    async fn abandon(&mut self) -> Result<(), String> {
        self.abandoned += 1;
        self.table = format!("{}_{}", self.name, self.abandoned);
        let create = format!("CREATE TABLE {} ({})", self.table, self.keys().columns());
        let made = self.context.clients.set_up(&[create]).await;
        made.map_err(|error| format!("{error:#}"))?;
        self.model = Table::default();
        self.states.restart(&self.table);
        self.log.clear();
        Ok(())
    }

    async fn compare_summary(&mut self) -> Result<(), String> {
        let rows = self.query(None, &summary_query(&self.table)).await?;
        let (seen, expected) =
            (summary(&rows).map_err(|error| error.to_string())?, self.model.summary());
        self.context.counters.lock().rows_compared += expected.count;
        if seen == expected {
            return Ok(());
        }
        let contents = self.compare_contents(None).await.err();
        let contents = contents.unwrap_or_else(|| "all rows are right when read again".to_owned());
        Err(format!("{seen:?}, not {expected:?}: {contents}"))
    }

    async fn compare_contents(&mut self, node: Option<usize>) -> Result<(), String> {
        let seen = self.read_contents(node).await?;
        self.context.counters.lock().rows_compared += seen.len() as u64;
        match differences(&self.model, self.generator.keys(), &seen) {
            Some(differences) => Err(differences),
            None => Ok(()),
        }
    }

    async fn read_contents(&mut self, node: Option<usize>) -> Result<Vec<ActualRow>, String> {
        let keys = self.generator.keys();
        let rows = self.query(node, &contents_query(&self.table, keys)).await?;
        contents(&rows, keys).map_err(|error| error.to_string())
    }

    /// Runs a query at `node`, or at random nodes, until it succeeds.
    async fn query(&mut self, node: Option<usize>, sql: &str) -> Result<Vec<Row>, String> {
        let poll = Timeout::Short.poll(format!("{sql} succeeds"));
        loop {
            let any = self.rng.random_range(0..self.context.ports.len());
            let asked = self.context.query(node.unwrap_or(any), sql);
            let failure = match timeout(ATTEMPT_TIMEOUT, asked).await {
                Ok(Ok(rows)) => return Ok(rows),
                Ok(Err(failure)) => failure,
                Err(_) => Failure::Fail(format!("no answer in {ATTEMPT_TIMEOUT:?}")),
            };
            self.check_failure(&failure).map_err(|error| format!("{sql}: {error}"))?;
            poll.retry(failure).await.map_err(|error| error.to_string())?;
        }
    }

    /// Records a failure, and returns an error if no fault explains it.
    fn check_failure(&self, failure: &Failure) -> Result<(), String> {
        self.context.counters.lock().failures.push(failure.to_string());
        if self.context.is_expected_failure(failure) {
            return Ok(());
        }
        Err(format!("a statement failed with an error that no fault explains: {failure}"))
    }

    fn log_transaction(&mut self, script: &Script, ended: &TxnOutcome, took: Duration) {
        let show = |step: &Step| {
            let sql = step.statement.abbreviated(&self.table, self.generator.keys());
            match &step.expected {
                Expected::Refused(state) => format!("    {sql}; -- to fail with {state}"),
                _ => format!("    {sql};"),
            }
        };
        let mut lines: Vec<String> = script.steps.iter().map(show).collect();
        if let Some(isolation) = script.isolation {
            lines.insert(0, format!("    BEGIN ISOLATION LEVEL {};", isolation.sql()));
            lines.push(if script.commits { "    COMMIT;" } else { "    ROLLBACK;" }.to_owned());
        }
        let ended = format!("-- {ended:?} in {took:?}");
        self.log.extend(lines.iter().cloned());
        self.log.push(ended.clone());
        let mut shown = lines;
        if shown.len() > 2 * SHOWN_LINES {
            let more = format!("    -- {} more", shown.len() - 2 * SHOWN_LINES);
            shown.splice(SHOWN_LINES..shown.len() - SHOWN_LINES, [more]);
        }
        shown.push(ended);
        for line in &mut shown {
            if let Some((end, _)) = line.char_indices().nth(300) {
                line.truncate(end);
            }
        }
        self.recent.push_back(shown.join("\n"));
        if self.recent.len() > RECENT_TRANSACTIONS {
            self.recent.pop_front();
        }
    }

    fn report(&self, finding: &str) {
        let recent: Vec<&str> = self.recent.iter().map(String::as_str).collect();
        let finding =
            format!("{}: {finding}\nits last transactions:\n{}", self.table, recent.join("\n"));
        self.context.find(finding, &self.log);
    }
}

/// Rolls back the open transaction, and returns whether that succeeded.
async fn try_rollback(session: &mut Session) -> bool {
    matches!(timeout(ATTEMPT_TIMEOUT, session.rollback()).await, Ok(Ok(())))
}

/// Reads a stream's table at random intervals until the run is over, and checks each result.
pub(super) async fn observe(context: Arc<RunContext>, states: Arc<StateHistory>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !context.is_over() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(20..300))).await;
        let since = states.now();
        let sql = summary_query(&since.table);
        let asked = context.query(rng.random_range(0..context.ports.len()), &sql);
        // Ignore failed reads. The streams check which errors are allowed.
        let Ok(Ok(rows)) = timeout(ATTEMPT_TIMEOUT, asked).await else { continue };
        context.counters.lock().observations += 1;
        let seen = match summary(&rows) {
            Ok(seen) => states.check(&since, seen),
            Err(failure) => Some(failure.to_string()),
        };
        if let Some(finding) = seen {
            context.find(format!("{}: {finding}", since.table), &[]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::statement::Statement;

    fn step(expected: Expected) -> Step {
        Step { statement: Statement::Truncate, expected }
    }

    fn failed(why: &str) -> Result<StatementResult, Failure> {
        Err(Failure::Fail(why.to_owned()))
    }

    #[test]
    fn a_result_is_correct_wrong_or_a_failure() {
        let changed = step(Expected::Changed(3));
        assert_eq!(check(&changed, Ok(StatementResult::Changed(3))), Ok(()));
        assert!(matches!(
            check(&changed, Ok(StatementResult::Changed(2))),
            Err(TxnOutcome::Wrong(_))
        ));
        assert!(matches!(check(&changed, failed("40001: again")), Err(TxnOutcome::Failed(_))));
        let unknown = Err(Failure::Info("40003: who knows".to_owned()));
        assert!(matches!(check(&changed, unknown), Err(TxnOutcome::Unknown(_))));
        let refused = step(Expected::Refused("23505"));
        assert_eq!(check(&refused, failed("23505: duplicate key")), Ok(()));
        assert!(matches!(check(&refused, failed("54000: too large")), Err(TxnOutcome::Failed(_))));
        assert!(matches!(
            check(&refused, Ok(StatementResult::Changed(0))),
            Err(TxnOutcome::Wrong(_))
        ));
        let read = step(Expected::Summary(Summary::default()));
        assert!(matches!(
            check(&read, Ok(StatementResult::Rows(Vec::new()))),
            Err(TxnOutcome::Wrong(_))
        ));
    }
}
