//! The unprocessed remainder of a request with a limit.

use crdb_proto::kv::Span;

/// The part of its span that a request with a limit did not process. The caller must continue with
/// it or drop it deliberately.
///
/// Requests without a limit are always completed, see [`crate::Sender`]. With a limit, the number
/// of rows or bytes returned does not show whether more remain; only this value does.
#[must_use = "what is left of a request is to be asked for, or left on purpose"]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResumeSpan {
    /// The whole span was processed.
    Done,
    /// This span remains to be processed.
    Remaining(Span),
}

impl ResumeSpan {
    /// Takes the `resume` field of a response.
    pub fn take(resume: &mut Option<Span>) -> Self {
        resume.take().map_or(Self::Done, Self::Remaining)
    }
}
