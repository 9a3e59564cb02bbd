//! The `Workload` trait: tables, random operations, and a checker for their history.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde::Serialize;

use crate::history::Call;
use crate::session::{Failure, Isolation, Session, Value};
use crate::verdict::Verdict;

/// A table of a workload. Its primary key begins with an INT8 column.
#[derive(Clone, Debug)]
pub struct Table {
    /// The table's name.
    pub name: String,
    /// The columns and the primary key, as in CREATE TABLE.
    pub columns: &'static str,
    /// The values of the first key column at which ranges may be split.
    pub keys: std::ops::Range<i64>,
}

/// A kind of load, with a checker for the guarantee that it tests.
pub trait Workload: Send + Sync + 'static {
    /// An operation, including its results once it has succeeded.
    type Op: Clone + std::fmt::Debug + Serialize + Send + Sync + 'static;

    /// The name of the workload on the command line.
    const NAME: &'static str;
    /// The prefixes of the errors that the workload provokes on purpose.
    const OWN_ERRORS: &'static [&'static str] = &[];

    /// The timeout for one call.
    const CALL_TIMEOUT: Duration = Duration::from_secs(10);

    /// Whether the guarantee holds at an isolation level.
    fn holds_at(isolation: Isolation) -> bool {
        isolation == Isolation::Serializable
    }

    /// Creates the workload, with table names that begin with `prefix`.
    fn new(prefix: &str) -> Self;

    /// The tables that the driver creates.
    fn tables(&self) -> Vec<Table>;

    /// The statements that insert the initial rows.
    fn preload(&self) -> Vec<String> {
        Vec::new()
    }

    /// Generates a client's next operation.
    fn next(&self, rng: &mut StdRng) -> Self::Op;

    /// Whether the operation is read-only, so that its outcome is never unknown.
    fn is_read(op: &Self::Op) -> bool;

    /// Performs an operation and returns it with its results.
    fn perform(
        &self,
        session: &mut Session,
        op: Self::Op,
    ) -> impl Future<Output = Result<Self::Op, Failure>> + Send;

    /// The final reads, which run at every node after all faults are healed.
    fn final_reads(&self) -> Vec<Self::Op>;

    /// Checks the history. Each client's calls are in the order of their completion.
    fn check(&self, calls: &[Call<Self::Op>]) -> Verdict;
}

/// The total padding of a run, after which all padding is short.
const PADDING_BYTES: i64 = 256 << 20;

/// Filler values that make transactions of a few rows reach the database's size limits. Most have a
/// few bytes, some have kilobytes, and one in several hundred has megabytes.
#[derive(Debug)]
pub struct Padding {
    left: AtomicI64,
}

impl Default for Padding {
    fn default() -> Self {
        Padding { left: AtomicI64::new(PADDING_BYTES) }
    }
}

impl Padding {
    /// Returns a filler value. Its size is derived from `number`, which is unique within a run.
    pub fn of(&self, number: i64) -> Value {
        let mut rng = StdRng::seed_from_u64(number.unsigned_abs());
        let mut length = match rng.random_range(0..1000) {
            0..3 => rng.random_range(200_000..6 << 20),
            3..20 => rng.random_range(20_000..200_000),
            20..80 => rng.random_range(100..20_000),
            _ => rng.random_range(1..100),
        };
        let bytes = i64::try_from(length).unwrap_or(i64::MAX);
        if self.left.fetch_sub(bytes, Ordering::Relaxed) < bytes {
            length = length.min(100);
        }
        Value::Text("p".repeat(length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(padding: &Padding, number: i64) -> usize {
        match padding.of(number) {
            Value::Text(text) => text.len(),
            Value::Int(_) => 0,
        }
    }

    #[test]
    fn padding_has_all_sizes_and_a_total_limit() {
        let padding = Padding::default();
        let sizes: Vec<usize> = (0..2000).map(|number| bytes(&padding, number)).collect();
        for range in [1..100, 100..20_000, 20_000..200_000, 4 << 20..6 << 20] {
            let count = sizes.iter().filter(|size| range.contains(*size)).count();
            assert!(count > 0, "none of {range:?}");
        }
        assert_eq!(bytes(&Padding::default(), 7), sizes[7]);
        padding.left.store(0, Ordering::Relaxed);
        assert!((0..2000).all(|number| (1..=100).contains(&bytes(&padding, number))));
    }
}
