//! Sets of keys as sorted, disjoint spans.

use crdb_keys::Span;

/// A set of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SpanSet(Vec<Span>);

impl FromIterator<Span> for SpanSet {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        let mut sorted: Vec<Span> = spans.into_iter().filter(|it| it.start < it.end).collect();
        sorted.sort_by(|a, b| a.start.cmp(&b.start));
        let mut merged: Vec<Span> = Vec::with_capacity(sorted.len());
        for span in sorted {
            match merged.last_mut().filter(|last| span.start <= last.end) {
                Some(last) => last.end = span.end.max(last.end.clone()),
                None => merged.push(span),
            }
        }
        Self(merged)
    }
}

impl SpanSet {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Span> {
        self.0.iter()
    }

    /// Returns the smallest span that holds the set, unless that is empty.
    pub(super) fn hull(&self) -> Option<Span> {
        Some(Span::new(self.0.first()?.start.clone(), self.0.last()?.end.clone()))
    }

    /// Lists the parts of the set that lie in `bounds`.
    pub(super) fn within(&self, bounds: &Span) -> impl Iterator<Item = Span> {
        let first = self.0.partition_point(|it| it.end <= bounds.start);
        let inside = self.0.iter().skip(first).take_while(|it| it.start < bounds.end);
        inside.map(|it| {
            Span::new((&it.start).max(&bounds.start).clone(), (&it.end).min(&bounds.end).clone())
        })
    }

    pub(super) fn overlaps(&self, span: &Span) -> bool {
        self.within(span).next().is_some()
    }

    /// Returns the keys that are not in `other`.
    pub(super) fn without(&self, other: &Self) -> Self {
        let mut left = Vec::new();
        for span in &self.0 {
            let mut start = span.start.clone();
            for hole in other.within(span) {
                left.push(Span::new(std::mem::replace(&mut start, hole.end), hole.start));
            }
            left.push(Span::new(start, span.end.clone()));
        }
        left.into_iter().collect()
    }

    /// Returns a superset with at most `most` spans.
    pub(super) fn coarsened(&self, most: usize) -> Self {
        let groups = self.0.chunks(self.0.len().div_ceil(most.max(1)).max(1));
        groups
            .filter_map(|it| Some(Span::new(it.first()?.start.clone(), it.last()?.end.clone())))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sets() -> impl Strategy<Value = Vec<(u8, u8)>> {
        prop::collection::vec((0..30_u8, 0..6_u8).prop_map(|(at, len)| (at, at + len)), 0..8)
    }

    fn set(spans: &[(u8, u8)]) -> SpanSet {
        spans.iter().map(|(start, end)| Span::new(vec![*start], vec![*end])).collect()
    }

    proptest! {
        #[test]
        fn operations_agree_with_sets_of_keys(a in sets(), b in sets(), most in 1..4_usize) {
            let (rest, coarse) = (set(&a).without(&set(&b)), set(&a).coarsened(most));
            prop_assert!(coarse.iter().count() <= most);
            for key in 0..36 {
                let has = |spans: &[(u8, u8)]| spans.iter().any(|it| (it.0..it.1).contains(&key));
                let point = Span::new(vec![key], vec![key + 1]);
                prop_assert_eq!(rest.overlaps(&point), has(&a) && !has(&b));
                prop_assert!(!has(&a) || coarse.overlaps(&point));
            }
        }
    }
}
