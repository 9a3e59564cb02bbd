//! Golden scripts and property tests for the timestamp cache.

use std::fmt::Write as _;
use std::path::Path;

use crdb_keys::{Span, Timestamp};
use proptest::prelude::*;
use test_each_file::test_each_path;

use super::{ReaderId, TimestampCache, hash};
use crate::Limits;
use crate::script::{self, Args, Commands, Result, next, span};

test_each_path! { in "node/concurrency/src/testscripts/timestamp_cache" as scripts => run_script }

fn run_script(path: &Path) {
    script::run::<Script>(path);
}

fn cache_of(read_points_max: usize, read_spans_max: usize) -> TimestampCache {
    TimestampCache::new(&Limits { read_points_max, read_spans_max, ..Limits::default() })
}

fn reader(name: &str) -> Option<ReaderId> {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    ReaderId::new(&id)
}

/// Commands: `bounds POINTS SPANS`, `read SPAN TS [by=TXN]`, `floor SPAN [by=TXN]`, `reset TS`, and
/// `move MAX [bytes=N]`, which replaces the cache with its own summary of at most that many reads
/// and bytes.
#[derive(Default)]
struct Script {
    cache: TimestampCache,
}

impl Commands for Script {
    fn execute(&mut self, command: &str, args: &mut Args<'_>, out: &mut String) -> Result {
        let by = args.take_key("by").and_then(reader);
        let bytes = args.take_key("bytes").map_or(Ok(usize::MAX), str::parse)?;
        match command {
            "bounds" => {
                let (points, spans) = (next(args)?.parse()?, next(args)?.parse()?);
                self.cache = cache_of(points, spans);
            }
            "read" => {
                let span = span(next(args)?);
                self.cache.add(&span, Timestamp::new(next(args)?.parse()?, 0), by);
            }
            "floor" => {
                let floor = self.cache.floor(&span(next(args)?), by);
                let (at, above) = (floor.wall_nanos, floor.logical > 0);
                writeln!(out, "{} {at}", if above { "above" } else { "from" })?;
            }
            "reset" => self.cache.reset(Timestamp::new(next(args)?.parse()?, 0)),
            "move" => {
                let summary = self.cache.summary(next(args)?.parse()?, bytes);
                writeln!(
                    out,
                    "{} points, {} spans, low water {}",
                    summary.points.len(),
                    summary.spans.len(),
                    summary.low_water.map(Timestamp::from).unwrap_or_default().wall_nanos
                )?;
                self.cache.reset(Timestamp::ZERO);
                self.cache.import(&summary);
            }
            other => return Err(format!("no such command: {other}").into()),
        }
        Ok(())
    }
}

#[test]
fn the_hash_never_changes() {
    let hashes = [&b""[..], b"a", b"a key of more than eight bytes"].map(hash);
    assert_eq!(hashes, [0x545c_df5c_9878_d35d, 0x146a_501f_f99f_cf8e, 0xa193_9f2a_4131_2adf]);
}

#[derive(Clone, Debug)]
struct Read {
    span: Span,
    at: u64,
    by: Option<u8>,
}

fn any_span() -> impl Strategy<Value = Span> {
    (0..6_u8, 0..4_u8).prop_map(|(start, len)| match len {
        0 => Span::point(vec![start]),
        len => Span::new(vec![start], vec![start + len]),
    })
}

fn any_read() -> impl Strategy<Value = Read> {
    (any_span(), 1..12_u64, prop::option::of(0..3_u8)).prop_map(|(span, at, by)| Read {
        span,
        at,
        by,
    })
}

/// The lowest timestamp for a write of `own`, by definition.
fn model(reads: &[Read], span: &Span, own: Option<u8>) -> Timestamp {
    let relevant = reads.iter().filter(|read| read.span.overlaps(span));
    let floors = relevant.map(|read| {
        let at = Timestamp::new(read.at, 0);
        if own.is_some() && read.by == own { at } else { at.next() }
    });
    floors.max().unwrap_or_default()
}

fn id(number: u8) -> Option<ReaderId> {
    ReaderId::new(&[number; 16])
}

proptest! {
    /// Within its limits the cache returns the exact floor of a key. Evictions and summaries may
    /// only raise it.
    #[test]
    fn the_floor_is_above_all_reads_of_others(
        reads in prop::collection::vec(any_read(), 0..40),
        moved_after in 0..40_usize,
        keep in 0..6_usize,
        bytes in prop_oneof![Just(usize::MAX), 0..200_usize],
        seed in any::<u64>(),
    ) {
        let limits = Limits::from_seed(seed);
        let mut exact = TimestampCache::default();
        let mut small = TimestampCache::new(&limits);
        for (index, read) in reads.iter().enumerate() {
            let by = read.by.and_then(id);
            exact.add(&read.span, Timestamp::new(read.at, 0), by);
            small.add(&read.span, Timestamp::new(read.at, 0), by);
            if index == moved_after {
                let summary = small.summary(keep, bytes);
                prop_assert!(summary.points.len() + summary.spans.len() <= keep);
                small.reset(Timestamp::ZERO);
                small.import(&summary);
            }
            for own in [None, Some(0), Some(1)] {
                for start in 0..7_u8 {
                    let point = Span::point(vec![start]);
                    let wanted = model(&reads[..=index], &point, own).max(Timestamp::ZERO.next());
                    let floor = exact.floor(&point, own.and_then(id));
                    prop_assert_eq!(floor, wanted, "{:?} for {:?}", point, own);
                    prop_assert!(small.floor(&point, own.and_then(id)) >= wanted);
                    let range = Span::new(vec![start], vec![start + 2]);
                    let wanted = model(&reads[..=index], &range, own);
                    prop_assert!(exact.floor(&range, own.and_then(id)) >= wanted);
                    prop_assert!(small.floor(&range, own.and_then(id)) >= wanted);
                }
            }
        }
        let (points, spans) = (limits.read_points_max, limits.read_spans_max);
        prop_assert!(small.current.points.len() <= points && small.current.spans.len() <= spans);
        prop_assert!(small.old.points.len() <= points + 1 && small.old.spans.len() <= spans + 3);
    }
}

#[test]
fn reads_expire_below_the_closed_timestamp_without_lowering_a_floor() {
    let (mut cache, at) = (TimestampCache::default(), |nanos| Timestamp::new(nanos, 0));
    for key in 0..1000 {
        cache.add(&span(&format!("k{key}")), at(10), None);
    }
    cache.expire(at(9));
    cache.add(&span("recent"), at(20), None);
    cache.expire(at(9));
    assert_eq!((cache.old.len(), cache.low_water()), (1000, Timestamp::ZERO));
    cache.expire(at(10));
    assert_eq!(cache.old.len() + cache.current.len(), 1);
    assert_eq!(cache.floor_of_key(b"k7", None), at(10).next());
    assert_eq!(cache.floor_of_key(b"recent", None), at(20).next());
}
