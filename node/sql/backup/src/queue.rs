//! The queue of one worker in a round of an export, which batches ranges into tasks.
//!
//! A task costs a call and a replicated checkpoint, which is far more than the export of an
//! unchanged range. So a task is offered many ranges. It ends when it has written enough, and the
//! rest returns to the queue.
//!
//! Invariant: the spans of a batch ascend, and have one destination.

use std::collections::VecDeque;

use crdb_keys::Key;
use crdb_sql_catalog::limits::Limits;

use super::export::ExportSpan;

/// Spans of one range that one worker exports to one destination.
pub(super) struct Piece {
    pub(super) locality: Option<String>,
    pub(super) spans: Vec<ExportSpan>,
    /// Its share of the job's progress: the number of tasks that its size would fill, at least 1.
    pub(super) weight: u64,
    /// Whether it may share a task with other pieces.
    pub(super) is_batchable: bool,
}

impl Piece {
    fn can_precede(&self, next: &Self) -> bool {
        let ends = self.spans.last().zip(next.spans.first());
        self.is_batchable
            && next.is_batchable
            && self.locality == next.locality
            && ends.is_some_and(|(last, first)| last.span.end <= first.span.start)
    }

    /// Removes the keys before `key`, and returns the progress.
    fn advance(&mut self, key: &Key) -> u64 {
        if self.spans.first().is_some_and(|it| *key <= it.span.start) {
            return 0;
        }
        self.spans.retain(|it| it.span.end > *key);
        let rest = self.spans.first_mut().map_or(0, |first| {
            first.span.start = key.max(&first.span.start).clone();
            (self.weight - 1).max(1)
        });
        std::mem::replace(&mut self.weight, rest) - rest
    }
}

/// The pieces of one worker that no task is running.
pub(super) struct Queue {
    pieces: VecDeque<Piece>,
    running: usize,
}

impl Queue {
    /// Creates a queue of pieces that are in key order.
    pub(super) fn new(mut pieces: Vec<Piece>) -> Self {
        pieces.sort_by(|a, b| a.locality.cmp(&b.locality));
        Self { pieces: pieces.into(), running: 0 }
    }

    /// Takes the batch of a new task, if the worker has a free slot. The other free slots are left
    /// an equal share.
    pub(super) fn start(&mut self, limits: &Limits) -> Option<Vec<Piece>> {
        let free = limits.backup_tasks_per_node.checked_sub(self.running).filter(|it| *it > 0)?;
        let share = self.pieces.len().div_ceil(free);
        let first = self.pieces.pop_front()?;
        let (mut spans, mut batch) = (first.spans.len(), vec![first]);
        while batch.len() < share
            && let Some((last, next)) = batch.last().zip(self.pieces.front())
            && last.can_precede(next)
            && spans + next.spans.len() <= limits.backup_task_spans
        {
            spans += next.spans.len();
            batch.extend(self.pieces.pop_front());
        }
        self.running += 1;
        Some(batch)
    }

    /// Ends a task that has exported its keys before `end`, and returns the progress.
    pub(super) fn finish(&mut self, batch: Vec<Piece>, end: &Key) -> u64 {
        self.running -= 1;
        let mut progress = 0;
        for mut piece in batch.into_iter().rev() {
            progress += piece.advance(end);
            if !piece.spans.is_empty() {
                self.pieces.push_front(piece);
            }
        }
        progress
    }

    /// Ends a task that met an open transaction. Its pieces are retried one by one, so that only
    /// the blocked ones wait. Returns true for a single piece, which is left to the next round.
    pub(super) fn finish_blocked(&mut self, batch: Vec<Piece>) -> bool {
        self.running -= 1;
        let is_single = batch.len() == 1;
        if !is_single {
            self.pieces.extend(batch.into_iter().map(|it| Piece { is_batchable: false, ..it }));
        }
        is_single
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::Span;
    use proptest::prelude::*;

    use super::*;

    /// Returns a piece with the keys `2 * n` and `2 * n + 1`.
    fn piece(n: u8, is_regional: bool) -> Piece {
        let span = Span::new(vec![2 * n], vec![2 * n + 2]).into();
        Piece {
            locality: is_regional.then(|| "region=eu".to_owned()),
            spans: vec![ExportSpan { span, is_continued: true, begins_file: false }],
            weight: 3,
            is_batchable: true,
        }
    }

    #[test]
    fn slots_share_the_ranges_and_a_blocked_batch_is_split() {
        let limits = Limits::default();
        let mut queue = Queue::new((0..100).map(|n| piece(n, false)).collect());
        let [first, second] = [(); 2].map(|()| queue.start(&limits).unwrap());
        assert_eq!((first.len(), second.len()), (50, 50));
        assert!(!queue.finish_blocked(first));
        let single = queue.start(&limits).unwrap();
        assert!(queue.start(&limits).is_none());
        assert!(queue.finish_blocked(single));
        assert_eq!(queue.pieces.len(), 49);
    }

    proptest! {
        #[test]
        fn each_key_is_exported_once_wherever_tasks_end(
            regional in prop::collection::vec(any::<bool>(), 0..40),
            choices in prop::collection::vec(0..100_usize, 1..20),
            (backup_task_spans, backup_tasks_per_node) in (1..9_usize, 1..4_usize),
        ) {
            let limits = Limits { backup_task_spans, backup_tasks_per_node, ..Limits::default() };
            let mut queue = Queue::new((0..).zip(&regional).map(|(n, it)| piece(n, *it)).collect());
            let (mut running, mut exported, mut progress) = (Vec::new(), Vec::new(), 0);
            for choice in choices.iter().cycle() {
                running.extend(std::iter::from_fn(|| queue.start(&limits)));
                prop_assert!(running.len() <= backup_tasks_per_node);
                let Some(at) = choice.checked_rem(running.len()) else { break };
                let batch = running.remove(at);
                prop_assert!(batch.len() <= backup_task_spans);
                prop_assert!(batch.iter().all(|it| it.locality == batch[0].locality));
                let spans = batch.iter().flat_map(|it| &it.spans);
                let keys: Vec<u8> = spans.flat_map(|it| it.span.start[0]..it.span.end[0]).collect();
                prop_assert!(keys.is_sorted());
                let last = choice % keys.len();
                exported.extend(keys[..=last].iter().copied().map(usize::from));
                progress += queue.finish(batch, &vec![keys[last] + 1].into());
            }
            exported.sort_unstable();
            prop_assert_eq!(exported, Vec::from_iter(0..2 * regional.len()));
            prop_assert_eq!(progress, 3 * regional.len() as u64);
        }
    }
}
