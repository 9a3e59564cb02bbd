//! Spans of the store that are replaced as a whole, by entries written into files beside it first.
//!
//! What it is: how much data comes in without passing the write-ahead log, the memory of the
//! engine, or the thread that writes the log. What it is not: atomic over several families; the
//! caller that needs that keeps a record of its own and repeats [`Engine::ingest`] after a crash.
//!
//! ```text
//! SpanWriter: put, put, ... ─▶ files `id` ─ finish: synced ─▶ ingest(id, family) ─▶ remove_files(id)
//! ```
//!
//! Invariants:
//! 1. Files hold nothing outside of their spans, and no key twice.
//! 2. Finished files survive a crash until they are removed. Others are found by [`Engine::files`],
//!    and go with the writer unless the process dies.

use bytes::Bytes;

use crate::{Engine, Error, Family};

/// The keys of one family from `start` up to, not including, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FamilySpan {
    /// Family of the keys.
    pub family: Family,
    /// First key.
    pub start: Bytes,
    /// First key that is not of the span.
    pub end: Bytes,
}

impl FamilySpan {
    fn holds(&self, family: Family, key: &[u8]) -> bool {
        self.family == family && self.start <= key && key < self.end.as_ref()
    }
}

/// Files that an engine writes; [`SpanWriter`] sees to the order of what comes in. Those that are
/// dropped unfinished are removed.
pub trait SpanFiles: Send + 'static {
    /// Begins a span.
    fn begin(&mut self, span: &FamilySpan) -> Result<(), Error>;

    /// Adds an entry, behind those before it.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error>;

    /// Ends a span.
    fn end(&mut self, span: &FamilySpan) -> Result<(), Error>;

    /// Returns once all files survive a crash.
    fn finish(self) -> Result<(), Error>;
}

/// Writes what is to replace some spans, one entry after another.
pub struct SpanWriter<F: SpanFiles> {
    files: F,
    /// The span being written, then those behind it; from the last to the first.
    spans: Vec<FamilySpan>,
    last: Option<Bytes>,
}

impl<F: SpanFiles> std::fmt::Debug for SpanWriter<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SpanWriter").field("spans", &self.spans).finish_non_exhaustive()
    }
}

impl<F: SpanFiles> SpanWriter<F> {
    /// Begins the files `id` for what is to replace `spans`, each of a family of its own. Files
    /// that have the id already go.
    pub fn create<E: Engine<Files = F>>(
        engine: &E,
        id: u64,
        mut spans: Vec<FamilySpan>,
    ) -> Result<Self, Error> {
        spans.reverse();
        let mut files = engine.create_files(id)?;
        if let Some(first) = spans.last() {
            files.begin(first)?;
        }
        Ok(Self { files, spans, last: None })
    }

    /// Adds an entry. Entries come in the order of the spans and, within each, of their keys; any
    /// other is refused as corrupt, and the files are then good for nothing.
    pub fn put(&mut self, family: Family, key: &Bytes, value: &[u8]) -> Result<(), Error> {
        while self.spans.last().is_some_and(|span| span.family != family) {
            self.next_span()?;
        }
        let corrupt = |why: &str| Err(Error::corrupt("an entry for a span", why));
        if !self.spans.last().is_some_and(|span| span.holds(family, key)) {
            return corrupt("it is outside of it");
        }
        if self.last.as_ref().is_some_and(|last| last >= key) {
            return corrupt("it does not follow the one before");
        }
        self.files.put(key, value)?;
        // Not a slice of a larger message, which it would keep.
        self.last = Some(Bytes::copy_from_slice(key));
        Ok(())
    }

    fn next_span(&mut self) -> Result<(), Error> {
        if let Some(done) = self.spans.pop() {
            self.files.end(&done)?;
        }
        self.last = None;
        self.spans.last().map_or(Ok(()), |next| self.files.begin(next))
    }

    /// Returns once the files survive a crash.
    pub fn finish(mut self) -> Result<(), Error> {
        while !self.spans.is_empty() {
            self.next_span()?;
        }
        self.files.finish()
    }
}
