//! Bulk ingestion: replaces whole spans with the entries of external files.
//!
//! Ingested data bypasses the write-ahead log, the memtables and the thread that writes the log. An
//! ingestion is atomic for one family only. A caller that needs more keeps its own record and
//! repeats [`Engine::ingest`] after a crash.
//!
//! ```text
//! SpanWriter: put, ... ─▶ files `id` ─ finish: synced ─▶ ingest(id, family) ─▶ remove_files(id)
//! ```
//!
//! Invariants:
//! 1. Files hold no key outside their spans, and no key twice.
//! 2. Finished files survive a crash until they are removed. Unfinished files are removed when
//!    their writer is dropped; after a crash, [`Engine::files`] lists them.

use bytes::Bytes;

use crate::{Engine, Error, Family, FamilySpan, SpanFiles};

/// Writes the replacement of some spans to external files, one entry at a time.
pub struct SpanWriter<F: SpanFiles> {
    files: F,
    /// The remaining spans in reverse order, so that the current one is last.
    spans: Vec<FamilySpan>,
    last: Option<Bytes>,
}

impl<F: SpanFiles> std::fmt::Debug for SpanWriter<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SpanWriter").field("spans", &self.spans).finish_non_exhaustive()
    }
}

impl<F: SpanFiles> SpanWriter<F> {
    /// Starts the file set `id` for `spans`, which must be in different families. Replaces any
    /// existing file set with that id.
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

    /// Adds an entry. Entries must arrive in span order, and in key order within a span. Any other
    /// entry is rejected as corrupt, and the files are then unusable.
    pub fn put(&mut self, family: Family, key: &Bytes, value: &[u8]) -> Result<(), Error> {
        while self.spans.last().is_some_and(|span| span.family != family) {
            self.next_span()?;
        }
        let corrupt = |why: &str| Err(Error::corrupt("an entry to ingest", why));
        if !self.spans.last().is_some_and(|span| span.holds(family, key)) {
            return corrupt("its key is outside the span");
        }
        if self.last.as_ref().is_some_and(|last| last >= key) {
            return corrupt("its key is out of order");
        }
        self.files.put(key, value)?;
        // Copy the key, because a slice would keep a larger message alive.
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

    /// Finishes the remaining spans and makes the files durable.
    pub fn finish(mut self) -> Result<(), Error> {
        while !self.spans.is_empty() {
            self.next_span()?;
        }
        self.files.finish()
    }
}
