//! The operations on a sequence's counter. None of them is part of a transaction.

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_kv::SendError;
use crdb_sql_catalog::SequenceDesc;
use crdb_value::{Result, SqlError, SqlState};

use crate::kv::{Batch, sql, to_sql_error};
use crate::node::NodeRuntime;

/// The values of a sequence's counter key and restart key.
type StoredCounter = [Option<Bytes>; 2];

/// Consecutive values of one sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) first: i64,
    pub(super) step: i64,
    pub(super) count: u64,
    /// The id of the counter that they came from.
    pub(super) counter: u64,
}

impl Run {
    /// Removes and returns up to `count` leading values.
    pub(super) fn take(&mut self, count: u64) -> Self {
        let taken = Self { count: count.min(self.count), ..*self };
        (self.first, self.count) = (taken.end(), self.count - taken.count);
        taken
    }

    /// Returns the value after the last one, which wraps around at the end of the type.
    pub(super) fn end(self) -> i64 {
        self.first.wrapping_add(self.step.wrapping_mul(self.count.cast_signed()))
    }
}

/// Returns those of the `count` values after `last` that are within the bounds, if any.
fn run_after(sequence: &SequenceDesc, last: i128, count: u64) -> Option<Run> {
    let step = i128::from(sequence.increment);
    let first = i64::try_from(last + step).ok().filter(|it| sequence.contains((*it).into()))?;
    let available = (i128::from(last_bound(sequence)) - i128::from(first)) / step + 1;
    Some(Run {
        first,
        step: sequence.increment,
        count: u64::try_from(available).unwrap_or(count).min(count),
        counter: sequence.restarts,
    })
}

/// Decodes `last_value` and `is_called`.
fn decode_state(
    sequence: &SequenceDesc,
    [counter, at_restart]: &StoredCounter,
) -> Result<(i64, bool)> {
    let counter = decode_counter(counter.as_deref())?;
    let is_called = counter != decode_counter(at_restart.as_deref())?;
    let step = i128::from(sequence.increment);
    let mut last = sequence.origin() + counter + if is_called { 0 } else { step };
    // Failed calls have moved the counter past the bound.
    let excess = (last - i128::from(last_bound(sequence))) * step.signum();
    if excess > 0 {
        last -= (excess + step.abs() - 1) / step.abs() * step;
    }
    Ok((i64::try_from(last).unwrap_or(last_bound(sequence)), is_called))
}

/// The bound that the values approach.
fn last_bound(sequence: &SequenceDesc) -> i64 {
    if sequence.increment > 0 { sequence.max } else { sequence.min }
}

/// Encodes the counter for a last value.
fn counter_for(sequence: &SequenceDesc, last: i128) -> Result<Bytes> {
    let counter = i64::try_from(last - sequence.origin()).map_err(|_| {
        let message = format!(
            "sequence \"{}\" cannot move more than 2^63 from its first start value",
            sequence.name
        );
        SqlError::new(SqlState::SEQUENCE_LIMIT, message)
    })?;
    Ok(counter.to_string().into())
}

fn exhausted_error(sequence: &SequenceDesc) -> SqlError {
    let bound = if sequence.increment > 0 { "maximum" } else { "minimum" };
    let message = format!(
        "nextval: reached {bound} value of sequence \"{}\" ({})",
        sequence.name,
        last_bound(sequence)
    );
    SqlError::new(SqlState::SEQUENCE_LIMIT, message)
}

pub fn decode_counter(stored: Option<&[u8]>) -> Result<i128> {
    let Some(stored) = stored else { return Ok(0) };
    let counter = std::str::from_utf8(stored).ok().and_then(|text| text.parse().ok());
    counter.ok_or_else(|| {
        SqlError::new(SqlState::DATA_CORRUPTED, "the counter of a sequence is damaged")
    })
}

impl NodeRuntime {
    /// Fails in an isolated region that the sequence is not at home in. The majority may have
    /// replaced its counter, and no fence stops the old one's use when the link returns.
    fn check_counter_is_current(&self, sequence: &SequenceDesc) -> Result<()> {
        let Some(catalog) = self.catalog().isolated_snapshot() else { return Ok(()) };
        let regions = catalog.regions(sequence.database).filter(|it| !it.survives_region);
        let home = regions.map(|it| &it.primary);
        if home.is_some() && home == self.env.region.as_ref() {
            return Ok(());
        }
        let needed = home.map_or("other regions".to_owned(), |it| format!("region \"{it}\""));
        let message =
            format!("sequence \"{}\" needs {needed}, and this node is cut off", sequence.name);
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message))
    }

    /// Allocates between one and `count` values. A request with an unknown outcome is sent again,
    /// which can only leave a gap.
    pub(super) async fn allocate_values(&self, sequence: &SequenceDesc, count: u64) -> Result<Run> {
        self.check_counter_is_current(sequence)?;
        let count = count.min(i64::MAX.unsigned_abs() / sequence.increment.unsigned_abs()).max(1);
        let delta = sequence.increment.saturating_mul(count.cast_signed());
        let mut sends = 0;
        loop {
            let mut batch = Batch::new();
            batch.increment(sequence.counter_key(), delta);
            sends += 1;
            match self.kv.send(batch, None, None).await {
                Ok(mut reply) => {
                    let last =
                        sequence.origin() + i128::from(reply.counter(0)?) - i128::from(delta);
                    match run_after(sequence, last, count) {
                        Some(run) => return Ok(run),
                        None => break,
                    }
                }
                Err(SendError::Ambiguous { .. }) if sends < self.limits.schema_change_sends => {}
                // The counter would overflow.
                Err(SendError::Invalid { .. }) => break,
                Err(error) => return Err(counter_error(error)),
            }
        }
        self.allocate_at_bound(sequence).await
    }

    /// Allocates one value by compare-and-set, and starts the next cycle if the sequence has none
    /// left.
    async fn allocate_at_bound(&self, sequence: &SequenceDesc) -> Result<Run> {
        let mut batch = Batch::new();
        batch.get(sequence.counter_key());
        let mut stored = sql(self.kv.send(batch, None, None).await)?.value(0)?;
        loop {
            let last = sequence.origin() + decode_counter(stored.as_deref())?;
            let first = match run_after(sequence, last, 1) {
                Some(run) => run.first,
                None if !sequence.cycle => return Err(exhausted_error(sequence)),
                None if sequence.increment > 0 => sequence.min,
                None => sequence.max,
            };
            let mut batch = Batch::new();
            batch.conditional_put(
                sequence.counter_key(),
                counter_for(sequence, first.into())?,
                stored,
            );
            match self.kv.send(batch, None, None).await {
                Ok(_) => {
                    let (step, counter) = (sequence.increment, sequence.restarts);
                    return Ok(Run { first, step, count: 1, counter });
                }
                Err(SendError::ConditionFailed { actual, .. }) => stored = actual.map(Bytes::from),
                Err(error) => return Err(counter_error(error)),
            }
        }
    }

    /// Sets the last value of a sequence. Unless it `is_called`, the next `nextval` returns it.
    pub async fn set_sequence(
        &self,
        sequence: &SequenceDesc,
        value: i64,
        is_called: bool,
    ) -> Result<()> {
        if !sequence.contains(value.into()) {
            let SequenceDesc { name, min, max, .. } = sequence;
            let message = format!(
                "setval: value {value} is out of bounds for sequence \"{name}\" ({min}..{max})"
            );
            return Err(SqlError::new(SqlState("22003"), message));
        }
        self.check_counter_is_current(sequence)?;
        let before = counter_for(sequence, i128::from(value) - i128::from(sequence.increment))?;
        let counter = if is_called { counter_for(sequence, value.into())? } else { before.clone() };
        let mut batch = Batch::new();
        batch.put(sequence.counter_key(), counter);
        batch.put(sequence.restart_key(), before);
        sql(self.kv.send(batch, None, None).await).map(drop)
    }

    /// Reads the `last_value` and `is_called` of a sequence.
    pub async fn sequence_state(&self, sequence: &SequenceDesc) -> Result<(i64, bool)> {
        decode_state(sequence, &self.read_counter(sequence, None).await?)
    }

    /// Like [`Self::sequence_state`], for a descriptor that may be from the past time `as_of`. If a
    /// restart or a drop has deleted its counter since, this returns the counter's last state.
    pub async fn sequence_state_since(
        &self,
        sequence: &SequenceDesc,
        as_of: Option<Timestamp>,
    ) -> Result<(i64, bool)> {
        let mut stored = self.read_counter(sequence, None).await?;
        if let Some(since) = as_of.filter(|_| stored.first().is_some_and(Option::is_none)) {
            stored = self.read_counter(sequence, Some(since)).await?;
            let keys = [sequence.counter_key(), sequence.restart_key()];
            for (key, value) in keys.iter().zip(&mut stored) {
                let last = Box::pin(self.last_value(key, since, self.clock.now())).await?;
                *value = last.or(value.take());
            }
        }
        decode_state(sequence, &stored)
    }

    async fn read_counter(
        &self,
        sequence: &SequenceDesc,
        at: Option<Timestamp>,
    ) -> Result<StoredCounter> {
        let mut batch = Batch::new();
        batch.get(sequence.counter_key());
        batch.get(sequence.restart_key());
        let mut reply = sql(self.kv.send(batch, at, None).await)?;
        Ok([reply.value(0)?, reply.value(1)?])
    }
}

/// Converts a failure to allocate values. The caller's transaction has not committed, whatever
/// happened to the counter.
fn counter_error(error: SendError) -> SqlError {
    match error {
        SendError::Ambiguous { message } => to_sql_error(SendError::Unavailable { message }),
        error => to_sql_error(error),
    }
}
