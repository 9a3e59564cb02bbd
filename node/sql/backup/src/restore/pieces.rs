//! The division of a restore's keys into pieces, and of those into the groups that tasks load.
//!
//! Invariant: the pieces cover the indexes without overlap. None crosses the boundary of an index
//! or of a zone configuration, or divides a row.

use crdb_allocator::SpanConfigs;
use crdb_keys::{Key, Span, layout};
use crdb_value::Result;

use super::keys::KeyMove;

/// A part of one index.
#[derive(Debug)]
pub(super) struct Piece<'a> {
    pub(super) keys: &'a KeyMove,
    /// The keys in the backup.
    pub(super) source: Span,
    /// The same keys under the table's new id.
    pub(super) target: Span,
    /// The estimated size, at least 1.
    pub(super) bytes: u64,
}

/// Cuts the keys of `moves` from `next_key` on into pieces of about `piece_bytes`, in the order of
/// the backup. `files` has the first key and the size of each file, sorted.
pub(super) fn cut_pieces<'a>(
    (moves, next_key): (&'a [KeyMove], &Key),
    files: &[(Key, u64)],
    configs: &SpanConfigs,
    piece_bytes: u64,
) -> Result<Vec<Piece<'a>>> {
    let mut pieces = Vec::new();
    for keys in moves {
        let (forward, backward) = (keys.forward(), keys.backward());
        for index in keys.spans() {
            let mut start = index.start.max(next_key.clone());
            while start < index.end {
                let rest = forward.span(&Span::new(start.clone(), index.end.clone()))?;
                let zone_end = configs.boundary(&rest).map(|it| backward.key(it)).transpose()?;
                let (source, bytes) = first_part(
                    Span::new(start, zone_end.unwrap_or(index.end.clone())),
                    files,
                    piece_bytes,
                );
                start = source.end.clone();
                pieces.push(Piece { keys, target: forward.span(&source)?, source, bytes });
            }
        }
    }
    Ok(pieces)
}

/// Shortens a span to the start of the first file after `most` bytes, and returns its size.
fn first_part(mut span: Span, files: &[(Key, u64)], most: u64) -> (Span, u64) {
    let first = files.partition_point(|(start, _)| *start < span.start);
    let mut bytes = 0u64;
    for (start, size) in files.iter().skip(first).take_while(|(start, _)| *start < span.end) {
        let row = layout::row_start(start).filter(|row| **row > *span.start);
        if let Some(row) = row.filter(|_| bytes >= most) {
            span.end = start.slice_ref(row);
            break;
        }
        bytes = bytes.saturating_add(*size);
    }
    (span, bytes.max(1))
}

/// The consecutive pieces of one task. They have the same configuration.
pub(super) struct PieceGroup<'a> {
    pub(super) pieces: &'a [Piece<'a>],
    /// The keys in the backup from the first piece to the last, including those between pieces.
    pub(super) source: Span,
    /// The new keys from the first piece to the last.
    pub(super) target: Span,
    pub(super) bytes: u64,
}

/// Joins small pieces, up to `most_pieces` and `most_bytes`. No file starts between the pieces of a
/// group, so a task reads no file of a table or a region that it does not restore.
pub(super) fn group_pieces<'a>(
    mut left: &'a [Piece<'a>],
    files: &[(Key, u64)],
    configs: &SpanConfigs,
    (most_pieces, most_bytes): (usize, u64),
) -> Vec<PieceGroup<'a>> {
    let files_before = |key: &Key| files.partition_point(|(start, _)| start < key);
    let mut groups = Vec::new();
    while let Some(first) = left.first() {
        let (mut last, mut count, mut bytes) = (first, 1, first.bytes);
        while let Some(next) = left.get(count).filter(|_| count < most_pieces)
            && bytes.saturating_add(next.bytes) <= most_bytes
            && configs.at(&next.target.start) == configs.at(&first.target.start)
            && files_before(&next.source.start) == files_before(&last.source.end)
        {
            (last, count, bytes) = (next, count + 1, bytes + next.bytes);
        }
        let source = Span::new(first.source.start.clone(), last.source.end.clone());
        let target = Span::new(first.target.start.clone(), last.target.end.clone());
        let (pieces, rest) = left.split_at(count);
        groups.push(PieceGroup { pieces, source, target, bytes });
        left = rest;
    }
    groups
}

#[cfg(test)]
mod tests {
    use crdb_allocator::SpanConfig;
    use proptest::prelude::*;

    use super::*;

    fn key(table: u64, index: u64, row: u8) -> Key {
        [layout::index_prefix(table, index), vec![row]].concat().into()
    }

    proptest! {
        #[test]
        fn every_row_from_the_checkpoint_on_is_in_one_piece_of_one_zone(
            files in prop::collection::btree_set((1..4_u64, 0..20_u8), 0..12),
            (zone, width, done, most) in (0..20_u8, 1..9_u8, 0..20_u8, 1..30_u64),
        ) {
            let moves = [KeyMove { from: 7, to: 70_000, indexes: vec![1, 3], ..KeyMove::default() }];
            let in_row = |row: Key| Key::from([&row[..], &[0x88]].concat());
            let files: Vec<_> = files.iter().map(|it| (in_row(key(7, it.0, it.1)), 10)).collect();
            let zoned = Span::new(key(70_000, 3, zone), key(70_000, 3, zone + width));
            let other = SpanConfig { replicas: 7, ..SpanConfig::default() };
            let configs = SpanConfigs::new(SpanConfig::default(), [(zoned, other)]);
            let pieces = cut_pieces((&moves, &key(7, 1, done)), &files, &configs, most).unwrap();
            prop_assert!(pieces.iter().all(|it| configs.boundary(&it.target).is_none()));
            let groups = group_pieces(&pieces, &files, &configs, (3, most));
            prop_assert_eq!(groups.iter().map(|it| it.pieces.len()).sum::<usize>(), pieces.len());
            for group in &groups {
                prop_assert!(configs.boundary(&group.target).is_none());
                for (start, _) in files.iter().filter(|it| group.source.contains_key(&it.0)) {
                    prop_assert!(group.pieces.iter().any(|it| it.source.contains_key(start)));
                }
            }
            for (index, row) in (1..4).flat_map(|index| (0..20).map(move |row| (index, row))) {
                let (old, new) = (in_row(key(7, index, row)), in_row(key(70_000, index, row)));
                let holding = pieces.iter().filter(|it| it.source.contains_key(&old));
                let found: Vec<bool> = holding.map(|it| it.target.contains_key(&new)).collect();
                let is_wanted = index == 3 || index == 1 && row >= done;
                prop_assert_eq!(found, Vec::from_iter(is_wanted.then_some(true)));
            }
        }
    }
}
