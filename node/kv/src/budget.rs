//! Enforces the caller's byte budget on the gets and scans of one batch.
//!
//! A range limits each of its responses, but the gateway keeps sending until every get is answered,
//! and 512 keys may hold 8 GiB. The caller cannot know the size in advance, so it sets a budget.

use crdb_proto::kv::{BatchHeader, Response, response};

use crate::SendError;

/// The number and size of the values that the requests have returned so far.
#[derive(Debug, Default)]
pub(crate) struct ValuesRead {
    values: usize,
    bytes: u64,
    /// Bytes of the largest value.
    largest: usize,
}

impl ValuesRead {
    /// Counts the values in the responses of one range.
    pub(crate) fn add(&mut self, responses: &[Response]) {
        for response in responses {
            match &response.kind {
                Some(response::Kind::Get(get)) => get.value.iter().for_each(|it| self.count(it)),
                Some(response::Kind::Scan(scan)) => {
                    scan.rows.iter().for_each(|row| self.count(&row.value));
                }
                _ => {}
            }
        }
    }

    fn count(&mut self, value: &[u8]) {
        self.values += 1;
        self.bytes += value.len() as u64;
        self.largest = self.largest.max(value.len());
    }

    /// Fails if the budget is exceeded. A single value never exceeds it, since no smaller batch
    /// would help.
    pub(crate) fn check(&self, header: &BatchHeader) -> Result<(), SendError> {
        if header.budget_bytes != 0 && self.bytes > header.budget_bytes && self.values > 1 {
            return Err(SendError::OverBudget { largest: self.largest });
        }
        Ok(())
    }
}
