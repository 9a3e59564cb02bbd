//! AS OF SYSTEM TIME: evaluating its expression to a read timestamp.
//!
//! A historical statement is analyzed with the catalog of that time (`catalog_cache::history`). It
//! can read a table that was dropped since, but not one that was created since.
//!
//! A bounded-staleness read negotiates its timestamp by starting over: a replica that cannot serve
//! its keys without waiting names the newest timestamp at which it can.

use crdb_keys::{Timestamp, nanos};
use crdb_kv::{AsOf, StalenessBound};
use crdb_settings::{
    CLOSED_TIMESTAMP_SIDE_TRANSPORT_INTERVAL, CLOSED_TIMESTAMP_TARGET, CLUSTER_VERSION, Version,
};
use crdb_sql_expr::func::FOLLOWER_READ_LAG;
use crdb_sql_plan::analyze::eval_constant;
use crdb_sqlfront::ast::{Expr, FunctionArgs, Literal, Statement};
use crdb_value::datetime::{DateTimeContext, parse_timestamp};
use crdb_value::{Datum, Interval, Result, SqlError, SqlState, SqlTimestamp};

use super::Session;

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("AS OF SYSTEM TIME: {}", message.into()),
    )
}

impl Session {
    /// Evaluates the statement's own AS OF SYSTEM TIME clause, if it has one.
    pub(super) async fn statement_as_of(&mut self, statement: &Statement) -> Result<Option<AsOf>> {
        let Statement::Query(query) = statement else { return Ok(None) };
        match &query.as_of {
            None => Ok(None),
            Some(e) => self.as_of(e).await.map(Some),
        }
    }

    /// Returns the historical timestamp at which the statement would read if it ran now. It selects
    /// the catalog for preparing the statement.
    pub(super) async fn prepared_as_of(&mut self, statement: &Statement) -> Result<Option<AsOf>> {
        if let Some(as_of) = self.txn_as_of() {
            return Ok(Some(as_of));
        }
        if let Some((as_of, _)) = self.bounded_staleness(statement).await? {
            return Ok(Some(as_of));
        }
        let as_of = self.statement_as_of(statement).await?;
        let plain = matches!(statement, Statement::Query(query) if query.locking.is_empty() && !query.writes());
        let follower = || self.follower_read().filter(|_| plain && self.txn.is_none());
        Ok(as_of.or_else(follower))
    }

    /// Returns the historical timestamp of the open transaction, if it has one.
    pub(super) fn txn_as_of(&self) -> Option<AsOf> {
        self.txn.as_ref().and_then(|open| open.modes.as_of)
    }

    /// Returns the default read timestamp if `default_transaction_use_follower_reads` is on.
    pub(super) fn follower_read(&self) -> Option<AsOf> {
        let now = self.info.node.clock.now().wall_nanos;
        let timestamp = Timestamp::new(now.saturating_sub(nanos(FOLLOWER_READ_LAG)), 0);
        self.follower_reads.then_some(AsOf { timestamp, nearest: true })
    }

    /// Sets the historical timestamp of the open transaction. Fails if it is explicit or has
    /// already run a statement.
    pub(super) fn set_as_of(&mut self, as_of: Option<AsOf>) -> Result<()> {
        let (Some(as_of), Some(open)) = (as_of, &mut self.txn) else { return Ok(()) };
        if open.modes.as_of == Some(as_of) {
            return Ok(());
        }
        if open.explicit || open.used {
            return Err(SqlError::unsupported(
                "AS OF SYSTEM TIME in one of several statements of a transaction",
            )
            .with_hint("Use BEGIN AS OF SYSTEM TIME, or send the statement alone."));
        }
        open.modes.as_of = Some(as_of);
        open.modes.read_only = true;
        self.info.env.txn.read_timestamp = Some(as_of.timestamp);
        Ok(())
    }

    /// Evaluates an AS OF SYSTEM TIME expression to a fixed timestamp.
    pub(super) async fn as_of(&mut self, e: &Expr) -> Result<AsOf> {
        let now = self.info.node.clock.now();
        let follower = Timestamp::new(now.wall_nanos.saturating_sub(nanos(FOLLOWER_READ_LAG)), 0);
        let (timestamp, nearest) = match (function(e), self.staleness_bound(e).await?) {
            (Some(("follower_read_timestamp", [])), _) => (follower, true),
            (_, Some(bound)) if bound.nearest_only => {
                return Err(SqlError::unsupported("nearest_only outside of a single SELECT")
                    .with_hint("Send the statement alone, outside of a transaction.")
                    .with_position(e.pos().0));
            }
            // Without a chance to start over, the leaseholder serves what a replica cannot.
            (_, Some(bound)) => (follower.max(bound.oldest), true),
            _ => (self.evaluate_timestamp(e, now, false).await?, false),
        };
        if timestamp > self.info.node.clock.now() {
            return Err(invalid("cannot specify timestamp in the future"));
        }
        // Any replica can serve a timestamp this old.
        let nearest = nearest || timestamp <= follower;
        Ok(AsOf { timestamp, nearest })
    }

    /// Evaluates `with_max_staleness` or `with_min_timestamp`. Returns `None` for anything else.
    async fn staleness_bound(&mut self, e: &Expr) -> Result<Option<StalenessBound>> {
        let Some((name @ ("with_max_staleness" | "with_min_timestamp"), [bound, rest @ ..])) =
            function(e)
        else {
            return Ok(None);
        };
        let nearest_only = match rest {
            [] => false,
            [Expr::Literal(Literal::Bool(value), _)] => *value,
            _ => {
                return Err(invalid(format!(
                    "the second argument of {name} must be true or false"
                )));
            }
        };
        let now = self.info.node.clock.now();
        let oldest = self.evaluate_timestamp(bound, now, true).await?;
        if oldest > now {
            return Err(invalid("cannot specify timestamp in the future"));
        }
        Ok(Some(StalenessBound { oldest, nearest_only }))
    }

    /// Returns the first timestamp to try and the bound, if the statement is a bounded-staleness
    /// read. That timestamp is the newest that replicas usually have closed.
    pub(super) async fn bounded_staleness(
        &mut self,
        statement: &Statement,
    ) -> Result<Option<(AsOf, StalenessBound)>> {
        let Statement::Query(query) = statement else { return Ok(None) };
        let Some(e) = &query.as_of else { return Ok(None) };
        let Some(bound) = self.staleness_bound(e).await? else { return Ok(None) };
        let node = &self.info.node;
        if bound.nearest_only {
            node.require_version(Version::V0_2, "reads with nearest_only").await?;
        } else if node.settings.get(CLUSTER_VERSION) < Version::V0_2 {
            return Ok(None);
        }
        let lag = node.settings.get(CLOSED_TIMESTAMP_TARGET)
            + node.settings.get(CLOSED_TIMESTAMP_SIDE_TRANSPORT_INTERVAL) * 2;
        let closed = Timestamp::new(node.clock.wall_nanos().saturating_sub(nanos(lag)), 0);
        Ok(Some((AsOf { timestamp: closed.max(bound.oldest), nearest: true }, bound)))
    }

    /// Evaluates a timestamp, or an interval relative to `now`. With `ago`, a positive interval
    /// points into the past.
    async fn evaluate_timestamp(
        &mut self,
        e: &Expr,
        now: Timestamp,
        ago: bool,
    ) -> Result<Timestamp> {
        let value = match e {
            Expr::Literal(Literal::Number(digits), _) => return parse_hlc(digits),
            Expr::Literal(Literal::String(text), _) => Datum::text(text.as_str()),
            _ => {
                let snapshot = self.begin_statement().await?;
                eval_constant(self.info.analysis(), &snapshot, e, "AS OF SYSTEM TIME")?
            }
        };
        match value {
            Datum::Text(text) => self.text(&text, now, ago),
            Datum::Interval(interval) => offset_from_now(now, interval, ago),
            Datum::Timestamp(time) | Datum::TimestampTz(time) => hlc_at(time),
            Datum::Int(nanos) => u64::try_from(nanos)
                .map(|nanos| Timestamp::new(nanos, 0))
                .map_err(|_| invalid("the timestamp is before 1970")),
            Datum::Decimal(decimal) => parse_hlc(&decimal.to_string()),
            _ => Err(invalid("expected timestamp, decimal, or interval")),
        }
    }

    fn text(&self, text: &str, now: Timestamp, ago: bool) -> Result<Timestamp> {
        let format = &self.info.env.format;
        let context = DateTimeContext {
            utc_now: self.info.env.statement_micros,
            ..format.datetime_context()
        };
        if let Ok(time) = parse_timestamp(text, Some(&format.zone), &context) {
            return hlc_at(time);
        }
        if text.trim().parse::<u64>().is_ok() || text.contains('.') && parse_hlc(text).is_ok() {
            return parse_hlc(text);
        }
        match Interval::parse(text, false) {
            Ok(interval) => offset_from_now(now, interval, ago),
            Err(_) => Err(invalid(format!(
                "value \"{text}\" is neither timestamp, decimal, nor interval"
            ))),
        }
    }
}

fn function(e: &Expr) -> Option<(&str, &[Expr])> {
    let Expr::Function(call) = e else { return None };
    let FunctionArgs::List(args) = &call.args else { return None };
    Some((call.name.last().value.as_str(), args))
}

fn hlc_at(time: SqlTimestamp) -> Result<Timestamp> {
    let nanos = u64::try_from(time.micros()).ok().and_then(|micros| micros.checked_mul(1000));
    nanos
        .map(|nanos| Timestamp::new(nanos, 0))
        .ok_or_else(|| invalid("the timestamp is out of range"))
}

/// Applies an interval to `now`, and fails if the result is in the future. A month counts as 30
/// days.
fn offset_from_now(now: Timestamp, interval: Interval, ago: bool) -> Result<Timestamp> {
    let micros = interval.total_micros();
    let micros = if ago { micros } else { -micros };
    if micros < 0 {
        return Err(invalid("cannot specify timestamp in the future"));
    }
    let wall = u64::try_from(micros)
        .ok()
        .and_then(|micros| micros.checked_mul(1000))
        .and_then(|nanos| now.wall_nanos.checked_sub(nanos));
    wall.map(|wall| Timestamp::new(wall, 0)).ok_or_else(|| invalid("the timestamp is before 1970"))
}

/// Parses a timestamp in the format of `cluster_logical_timestamp()`: nanoseconds, then ten
/// decimals for the logical part.
fn parse_hlc(text: &str) -> Result<Timestamp> {
    let bad = || invalid(format!("\"{text}\" is not a timestamp"));
    let (wall, logical) = text.trim().split_once('.').unwrap_or((text.trim(), ""));
    if logical.len() > 10 || !logical.chars().all(|c| c.is_ascii_digit()) {
        return Err(bad());
    }
    let logical = format!("{logical:0<10}");
    Ok(Timestamp::new(wall.parse().map_err(|_| bad())?, logical.parse().map_err(|_| bad())?))
}
