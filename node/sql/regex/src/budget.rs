//! The limit on the work of matching, which cannot yield or be canceled.

use crdb_value::{Result, SqlError, SqlState};

/// The steps for each byte of text that count as linear work. They cover the passes that find a
/// match and its groups, or the simulation of an NFA with a few active states.
const FREE_STEPS_PER_BYTE: u64 = 32;

/// A limit on the non-linear work of any number of searches.
///
/// A step is one transition of a DFA, one state of an NFA at one position, or one character of a
/// back reference. A search has 32 free steps for each byte from its start to the end of its match,
/// or of the text if there is none. Scanning far beyond each of many matches is therefore charged.
#[derive(Clone, Debug)]
pub struct Budget {
    remaining: u64,
}

impl Budget {
    /// Creates a budget of `steps` steps.
    #[must_use]
    pub fn new(steps: u64) -> Self {
        Self { remaining: steps }
    }

    /// The steps that are left.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.remaining
    }

    /// Creates the meter for a search that can advance by at most `bytes`.
    pub(crate) fn meter(&self, bytes: usize) -> Meter {
        Meter { used: 0, limit: self.remaining.saturating_add(free_steps(bytes)) }
    }

    /// Charges a finished search that advanced by `bytes`.
    pub(crate) fn charge(&mut self, meter: &Meter, bytes: usize) -> Result<()> {
        let remaining = self.remaining.checked_sub(meter.used.saturating_sub(free_steps(bytes)));
        self.remaining = remaining.unwrap_or(0);
        remaining.map(drop).ok_or_else(exhausted)
    }
}

/// The step counter of one search.
pub(crate) struct Meter {
    used: u64,
    limit: u64,
}

impl Meter {
    pub(crate) fn used(&self) -> u64 {
        self.used
    }

    pub(crate) fn spend(&mut self, steps: usize) -> Result<()> {
        self.used = self.used.saturating_add(steps as u64);
        if self.used > self.limit { Err(exhausted()) } else { Ok(()) }
    }
}

fn free_steps(bytes: usize) -> u64 {
    // The end of the text is a position too.
    (bytes as u64 + 1).saturating_mul(FREE_STEPS_PER_BYTE)
}

#[cold]
fn exhausted() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT,
        "regular expression exceeded the limit on matching steps",
    )
    .with_hint("Simplify the pattern, or match a shorter text.")
}
