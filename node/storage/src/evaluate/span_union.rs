//! A set of keys built from possibly overlapping spans.

use bytes::Bytes;
use crdb_keys::encoding;
use crdb_proto::kv;

/// The union of some spans, merged and sorted.
pub(super) struct SpanUnion {
    /// The start and exclusive end of each span. No span overlaps or touches the next.
    spans: Vec<(Bytes, Bytes)>,
}

impl SpanUnion {
    /// Builds the union of `spans`. A span with an empty end is a single key.
    pub(super) fn new(spans: &[kv::Span]) -> Self {
        let mut sorted: Vec<(Bytes, Bytes)> = spans.iter().map(bounds).collect();
        sorted.retain(|(start, end)| start < end);
        sorted.sort();
        let mut joined: Vec<(Bytes, Bytes)> = Vec::with_capacity(sorted.len());
        for (start, end) in sorted {
            match joined.last_mut() {
                Some((_, last)) if *last >= start => *last = end.max(last.clone()),
                _ => joined.push((start, end)),
            }
        }
        Self { spans: joined }
    }

    /// Whether the set contains every key of `span`.
    pub(super) fn contains(&self, span: &kv::Span) -> bool {
        let (start, end) = bounds(span);
        let at = self.spans.partition_point(|(from, _)| *from <= start);
        let last = at.checked_sub(1).and_then(|at| self.spans.get(at));
        last.is_some_and(|(_, to)| end <= *to)
    }
}

/// Returns the start and exclusive end of `span`.
fn bounds(span: &kv::Span) -> (Bytes, Bytes) {
    let end = match span.end.is_empty() {
        true => encoding::next_key(&span.start).into(),
        false => span.end.clone(),
    };
    (span.start.clone(), end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(start: &'static str, end: &'static str) -> kv::Span {
        kv::Span { start: start.into(), end: end.into() }
    }

    #[test]
    fn adjacent_spans_are_merged() {
        let covered =
            SpanUnion::new(&[span("m", "p"), span("a", ""), span("c", "f"), span("f", "m")]);
        for whole in [span("a", ""), span("c", "p"), span("d", "e"), span("o", "")] {
            assert!(covered.contains(&whole), "{whole:?}");
        }
        let gaps = [span("a", "b"), span("b", ""), span("b", "d"), span("c", "q"), span("p", "")];
        for part in gaps {
            assert!(!covered.contains(&part), "{part:?}");
        }
        assert!(!SpanUnion::new(&[]).contains(&span("a", "")));
    }

    #[test]
    fn an_empty_span_contains_nothing() {
        assert!(!SpanUnion::new(&[span("c", "c"), span("d", "a")]).contains(&span("c", "")));
    }
}
