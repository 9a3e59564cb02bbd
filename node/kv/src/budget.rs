//! How much the gets of one batch have found, against what their caller allows.
//!
//! A range bounds each of its answers, but the gateway asks again until every get is answered, and
//! 512 keys may hold 8 GiB. The caller cannot know that beforehand, so it names a budget.

use crdb_proto::kv::{BatchHeader, Response, response};

use crate::SendError;

/// The values that were found so far.
#[derive(Debug, Default)]
pub(crate) struct Found {
    values: usize,
    bytes: u64,
    /// Bytes of the largest value.
    largest: usize,
}

impl Found {
    /// Takes in the answer of a range.
    pub(crate) fn add(&mut self, responses: &[Response]) {
        for response in responses {
            if let Some(response::Kind::Get(get)) = &response.kind
                && let Some(value) = &get.value
            {
                self.values += 1;
                self.bytes += value.len() as u64;
                self.largest = self.largest.max(value.len());
            }
        }
    }

    /// Fails if nothing more may be asked for. A single value is never too much, since no smaller
    /// batch would help.
    pub(crate) fn check(&self, header: &BatchHeader) -> Result<(), SendError> {
        if header.budget_bytes != 0 && self.bytes > header.budget_bytes && self.values > 1 {
            return Err(SendError::OverBudget { largest: self.largest });
        }
        Ok(())
    }
}
