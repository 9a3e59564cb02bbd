//! The distribution of a column's values: its frequent values and its histogram.
//!
//! Descriptors are stored in every region, so a frequent value is known only by its fingerprint.
//! Numbers, dates and times have a histogram, and an indexed text has its frequent prefixes.
#![expect(clippy::cast_precision_loss, reason = "estimates are approximate")]

use crdb_value::Datum;
use crdb_value::civil::MAX_TIMESTAMP;
use prost::Message;

use crate::encoding::encode_key_datum;
use crate::limits::Limits;
use crate::prefixes::{PREFIX_BYTES, Prefixes};

/// The number of times that a value has to be in a partial sample to count as frequent.
pub(crate) const SIGNIFICANT_COUNT: usize = 8;

/// The distribution of the values of a column other than NULL.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Distribution {
    /// The number of values in the sample.
    #[prost(uint32, tag = "1")]
    pub sampled: u32,
    /// The fingerprint of each frequent value, the most frequent first.
    #[prost(fixed32, repeated, tag = "2")]
    pub frequent: Vec<u32>,
    /// The number of times that each of `frequent` is in the sample.
    #[prost(uint32, repeated, tag = "3")]
    pub counts: Vec<u32>,
    /// The bounds of buckets with equally many values, each as the bits of its position.
    #[prost(fixed64, repeated, tag = "4")]
    pub bounds: Vec<u64>,
    #[prost(message, optional, tag = "5")]
    pub prefixes: Option<Prefixes>,
}

/// Returns the FNV-1a hash. It is stored, so it must never change.
pub(crate) fn fnv1a(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// Returns the hash of a value's key encoding.
fn fingerprint(value: &Datum) -> u32 {
    let mut key = Vec::new();
    encode_key_datum(&mut key, value, false);
    fnv1a(&key)
}

/// Returns the place of a finite number, date or time on the axis of a histogram.
fn position(value: &Datum) -> Option<f64> {
    const DAY_MICROS: f64 = 86_400e6;
    let position = match value {
        Datum::Int(it) | Datum::Time(it) => *it as f64,
        Datum::Timestamp(it) | Datum::TimestampTz(it) => {
            it.micros().clamp(i64::MIN.into(), MAX_TIMESTAMP) as f64
        }
        Datum::Date(days) => f64::from(*days) * DAY_MICROS,
        Datum::Float(it) => *it,
        Datum::Decimal(it) => it.to_f64(),
        _ => return None,
    };
    position.is_finite().then_some(position)
}

impl Distribution {
    fn share(&self, count: u32) -> f64 {
        f64::from(count) / f64::from(self.sampled.max(1))
    }

    /// Returns the share of a value that is not frequent, in a column with `distinct` values.
    pub fn rare_share(&self, distinct: f64) -> f64 {
        let frequent: f64 = self.counts.iter().map(|count| self.share(*count)).sum();
        (1.0 - frequent).max(0.0) / (distinct - self.frequent.len() as f64).max(1.0)
    }

    /// Returns the share of the most frequent value, or 0 if none stands out.
    pub fn largest_share(&self) -> f64 {
        self.counts.first().map_or(0.0, |count| self.share(*count))
    }

    /// Returns the share of the values that equal `value`, in a column with `distinct` values.
    pub fn equal_share(&self, value: &Datum, distinct: f64) -> f64 {
        let wanted = fingerprint(value);
        let found = self.frequent.iter().zip(&self.counts).find(|(it, _)| **it == wanted);
        found.map_or_else(|| self.rare_share(distinct), |(_, count)| self.share(*count))
    }

    /// Returns the frequent values that have more than a share each.
    pub fn values_above(&self, share: f64) -> FrequentValues {
        let all = self.frequent.iter().zip(&self.counts);
        let above = all.filter(|(_, count)| self.share(**count) > share);
        FrequentValues(above.map(|(it, _)| *it).collect())
    }

    /// Returns the share of the texts with a prefix, or 0 if it is not known to be frequent.
    pub fn prefix_share(&self, prefix: &str) -> f64 {
        self.share(self.prefixes.as_ref().map_or(0, |it| it.count(prefix.as_bytes())))
    }

    /// Returns the share of the texts that are known to lie between two others.
    pub fn share_between(&self, low: &str, high: &str) -> f64 {
        let between = |it: &Prefixes| it.count_between(low.as_bytes(), high.as_bytes());
        self.share(self.prefixes.as_ref().map_or(0, between))
    }

    /// Removes the parts from which values of the table can be recovered.
    pub fn remove_values(&mut self) {
        (self.bounds, self.prefixes) = (Vec::new(), None);
    }

    /// Returns the share of the values that are below `value`, or at most it if `is_inclusive`.
    pub fn share_below(&self, value: &Datum, is_inclusive: bool) -> Option<f64> {
        let buckets = self.bounds.len().checked_sub(1).filter(|it| *it > 0)?;
        let wanted = position(value)?;
        let is_below = |it: f64| it < wanted || is_inclusive && it == wanted;
        let after = self.bounds.partition_point(|it| is_below(f64::from_bits(*it)));
        let bound = |at: usize| self.bounds.get(at).copied().map(f64::from_bits);
        Some(match (after.checked_sub(1).and_then(bound), bound(after)) {
            (None, _) => 0.0,
            (_, None) => 1.0,
            (Some(low), Some(high)) => {
                let within = (wanted - low) / (high - low);
                ((after - 1) as f64 + if within.is_finite() { within } else { 0.5 })
                    / buckets as f64
            }
        })
    }
}

/// Some frequent values of a column, by their fingerprints.
#[derive(Clone, Debug)]
pub struct FrequentValues(Vec<u32>);

impl FrequentValues {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a value of the column's type is among them, but for a collision.
    pub fn contains(&self, value: &Datum) -> bool {
        self.0.contains(&fingerprint(value))
    }
}

/// A value of a sample, in a bounded size.
struct SampledValue {
    fingerprint: u32,
    position: Option<f64>,
    /// The first bytes of an indexed text.
    prefix: Option<Box<[u8]>>,
}

/// A uniform sample of some columns of a table, of bounded size.
///
/// It takes the rows whose number hashes to at least `level` trailing zeros, and raises the level
/// when it is full.
pub struct Sample {
    /// The position of each column, and whether it is in the key of an index.
    columns: Vec<(usize, bool)>,
    capacity: usize,
    seen: u64,
    level: u32,
    /// The level of each row, and its values other than NULL.
    rows: Vec<(u32, Vec<Option<SampledValue>>)>,
}

impl Sample {
    /// Creates a sample of at most `capacity` rows, for the columns at these positions. Each has
    /// a flag for whether it is indexed.
    pub fn new(columns: Vec<(usize, bool)>, capacity: usize) -> Self {
        Self { columns, capacity, seen: 0, level: 0, rows: Vec::new() }
    }

    pub fn add(&mut self, row: &[Datum]) {
        self.seen += 1;
        // Every n-th row would miss the values of a column that repeats with that period.
        let mixed = self.seen.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let level =
            ((mixed ^ mixed >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 32).trailing_zeros();
        if level < self.level {
            return;
        }
        let value = |(at, is_indexed): &(usize, bool)| {
            let value = row.get(*at).filter(|it| !it.is_null())?;
            let prefix = match value {
                Datum::Text(it) if *is_indexed => Some(it.bytes().take(PREFIX_BYTES).collect()),
                _ => None,
            };
            Some(SampledValue {
                fingerprint: fingerprint(value),
                position: position(value),
                prefix,
            })
        };
        self.rows.push((level, self.columns.iter().map(value).collect()));
        if self.rows.len() > self.capacity {
            self.level += 1;
            self.rows.retain(|(level, _)| *level >= self.level);
        }
    }

    /// Returns the distribution of the column at a position, if the sample has values of it.
    pub fn distribution(&self, column: usize, limits: &Limits) -> Option<Distribution> {
        let nth = self.columns.iter().position(|(at, _)| *at == column)?;
        let values = || self.rows.iter().filter_map(|(_, row)| row.get(nth)?.as_ref());
        let mut fingerprints: Vec<u32> = values().map(|it| it.fingerprint).collect();
        let sampled = u32::try_from(fingerprints.len()).ok().filter(|it| *it > 0)?;
        fingerprints.sort_unstable();
        let mut runs: Vec<&[u32]> = fingerprints.chunk_by(|a, b| a == b).collect();
        // A value must stand out from the average, unless all values fit.
        let average = fingerprints.len() / runs.len();
        let least = match runs.len() <= limits.statistics_frequent_values {
            true => 2,
            false => (2 * average).max(if self.level == 0 { 2 } else { SIGNIFICANT_COUNT }),
        };
        runs.retain(|run| run.len() >= least);
        runs.sort_by_key(|run| std::cmp::Reverse(run.len()));
        runs.truncate(limits.statistics_frequent_values);
        let counted = |run: &&[u32]| Some((*run.first()?, u32::try_from(run.len()).ok()?));
        let (frequent, counts) = runs.iter().filter_map(counted).unzip();

        let mut positions: Vec<f64> = values().filter_map(|it| it.position).collect();
        positions.sort_unstable_by(f64::total_cmp);
        let last = positions.len().saturating_sub(1);
        let buckets = limits.statistics_buckets.min(last).max(1);
        let bounds = (0..=buckets).filter_map(|nth| positions.get(nth * last / buckets));
        let texts = values().filter_map(|it| it.prefix.as_deref()).collect();
        Some(Distribution {
            prefixes: Prefixes::of(texts, limits.statistics_prefixes),
            sampled,
            frequent,
            counts,
            bounds: bounds.map(|it| it.to_bits()).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn distribution(values: impl Iterator<Item = Datum>) -> Distribution {
        let limits = Limits::default();
        let mut sample = Sample::new(vec![(0, true)], limits.statistics_sample_rows);
        for value in values {
            sample.add(&[value]);
            assert!(sample.rows.len() <= limits.statistics_sample_rows);
        }
        sample.distribution(0, &limits).unwrap()
    }

    #[test]
    fn fingerprints_never_change_and_ignore_the_scale() {
        let number = |text| Datum::decimal(crdb_value::Decimal::parse(text).unwrap());
        assert_eq!(fingerprint(&number("1.0")), fingerprint(&number("1.00")));
        assert_eq!(
            [Datum::Int(7), Datum::text("open")].map(|it| fingerprint(&it)),
            [0x2a0c_975e, 0xe43a_ca6e]
        );
    }

    #[test]
    fn a_rare_value_differs_from_a_frequent_one() {
        let status = |row: i64| Datum::text(if row % 1024 == 0 { "open" } else { "closed" });
        let found = distribution((0..100_000).map(status));
        assert!(found.equal_share(&Datum::text("closed"), 2.0) > 0.99);
        assert!(found.equal_share(&Datum::text("open"), 2.0) < 0.003);
        assert!(found.bounds.is_empty());
    }

    #[test]
    fn a_periodic_column_is_sampled_evenly() {
        let found = distribution((0..200_000).map(|row| Datum::Int(row % 4)));
        for value in 0..4 {
            assert!((found.equal_share(&Datum::Int(value), 4.0) - 0.25).abs() < 0.03, "{value}");
        }
    }

    #[test]
    fn a_histogram_follows_a_skewed_column() {
        let found = distribution((0..50_000).map(|row| Datum::Int(row * row)));
        for (value, share) in [(-1, 0.0), (25_000_000, 0.1), (625_000_000, 0.5), (i64::MAX, 1.0)] {
            let estimate = found.share_below(&Datum::Int(value), false).unwrap();
            assert!((estimate - share).abs() < 0.03, "{value}: {estimate}");
        }
        assert!(found.frequent.is_empty());
    }

    #[test]
    fn extreme_and_single_values_give_shares() {
        let found = distribution(
            [f64::MIN, f64::NAN, f64::INFINITY, f64::MAX].map(Datum::Float).into_iter(),
        );
        assert!((0.0..=1.0).contains(&found.share_below(&Datum::Float(1e308), true).unwrap()));
        assert_eq!(found.share_below(&Datum::Float(f64::NAN), true), None);
        let found = distribution([Datum::Int(5)].into_iter());
        assert_eq!(
            [false, true].map(|it| found.share_below(&Datum::Int(5), it)),
            [Some(0.0), Some(1.0)]
        );
    }
}
