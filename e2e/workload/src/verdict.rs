//! A checker's verdict on a history.

use std::fmt::Display;

/// The most anomalies that are listed. Further ones are only counted.
const MAX_FINDINGS: usize = 20;

/// The outcome of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Validity {
    /// The history satisfies the guarantee.
    Valid,
    /// The history has an anomaly.
    Invalid,
    /// The check was inconclusive, which counts as a failure.
    Unknown,
}

/// A verdict with its reasons.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The outcome.
    pub validity: Validity,
    /// The first few anomalies, or the reasons why the check was inconclusive.
    pub findings: Vec<String>,
    /// The total number of findings.
    pub count: usize,
    /// Observations that do not affect the outcome.
    pub notes: Vec<String>,
}

impl Default for Verdict {
    fn default() -> Self {
        let (findings, notes) = (Vec::new(), Vec::new());
        Self { validity: Validity::Valid, findings, count: 0, notes }
    }
}

impl Verdict {
    /// Creates a verdict with no findings.
    #[must_use]
    pub fn valid() -> Self {
        Self::default()
    }

    /// Whether there are no findings.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.validity == Validity::Valid
    }

    /// Records an anomaly.
    pub fn find(&mut self, finding: impl Display) {
        self.validity = Validity::Invalid;
        self.count += 1;
        if self.findings.len() < MAX_FINDINGS {
            self.findings.push(finding.to_string());
        }
    }

    /// Marks the check as inconclusive, unless an anomaly was already found.
    pub fn unknown(&mut self, why: impl Display) {
        if self.validity == Validity::Valid {
            self.validity = Validity::Unknown;
        }
        self.count += 1;
        self.findings.push(why.to_string());
    }

    /// Adds a note.
    pub fn note(&mut self, note: impl Display) {
        self.notes.push(note.to_string());
    }
}
