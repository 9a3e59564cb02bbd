//! Keeps the keys of confined rows out of the transaction records and intents of other places.
//!
//! Keys contain the values of primary keys and indexes. So a confined key is replaced by its
//! [confined span](Sender::confined_span), whose bounds the meta range has anyway.
//!
//! Invariant: the masked spans cover all that the original ones do.

use crdb_proto::kv::Span;

use crate::Sender;

/// Widens each of `spans` whose bounds may not be stored at `anchor`.
pub(super) fn mask_spans(sender: &dyn Sender, anchor: &[u8], spans: Vec<Span>) -> Vec<Span> {
    mask(spans, |key| (!sender.may_store_at(anchor, key)).then(|| sender.confined_span(key))?)
}

/// Replaces the bounds for which `cover` has a span, and merges the spans that then overlap.
fn mask(mut spans: Vec<Span>, cover: impl Fn(&[u8]) -> Option<crdb_keys::Span>) -> Vec<Span> {
    let mut is_widened = false;
    for Span { start, end } in &mut spans {
        if let Some(wide) = cover(if end.is_empty() { start } else { end }) {
            (*end, is_widened) = (wide.end, true);
        }
        if let Some(wide) = cover(start).filter(|_| !end.is_empty()) {
            (*start, is_widened) = (wide.start, true);
        }
    }
    if is_widened {
        spans.sort_by(|a, b| a.start.cmp(&b.start).then(b.end.cmp(&a.end)));
        spans.dedup_by(|next, last| {
            let overlaps = next.start < last.end;
            if overlaps && next.end > last.end {
                last.end = next.end.clone();
            }
            overlaps
        });
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confined_keys_give_way_to_their_spans() {
        let span = |(start, end): (&'static str, &'static str)| Span {
            start: start.into(),
            end: end.into(),
        };
        let cover = |key: &[u8]| key.starts_with(b"m").then(|| crdb_keys::Span::new("m", "n"));
        for (spans, expected) in [
            (
                &[("a", ""), ("m1", ""), ("m2", ""), ("n", "")][..],
                &[("a", ""), ("m", "n"), ("n", "")][..],
            ),
            (&[("a", "m1"), ("m2", ""), ("m3", "x")], &[("a", "x")]),
            (&[("a", ""), ("b", "c")], &[("a", ""), ("b", "c")]),
        ] {
            let masked = mask(spans.iter().copied().map(span).collect(), cover);
            assert_eq!(masked, Vec::from_iter(expected.iter().copied().map(span)));
        }
    }
}
