//! The bounds of the partitions of a partitioned table, and the search for a row's partition.
//!
//! Values compare as in PostgreSQL in every dialect, so that a row has one partition.

use std::cmp::Ordering;

use bytes::Bytes;
use crdb_value::{Datum, Result, Semantics};

use super::encoding::{encode_datum, take_datum};
use super::stored_partitions::{PartitionOf, StoredRangeValue};

/// One column of the start or the end of a range.
#[derive(Clone, Debug)]
pub enum RangeValue {
    Min,
    Value(Datum),
    Max,
}

/// The values of the partition key that a partition accepts.
#[derive(Clone, Debug)]
pub enum PartitionBound {
    List(Vec<Datum>),
    /// From the first, inclusive, to the second. No key with a NULL is within a range.
    Range(Vec<RangeValue>, Vec<RangeValue>),
    /// All that no other partition accepts.
    Default,
}

/// Compares two values of a key column, with NULL last.
pub fn compare_values(a: &Datum, b: &Datum) -> Ordering {
    match (a.is_null(), b.is_null()) {
        (false, false) => a.compare(b, Semantics::Postgres),
        (a, b) => a.cmp(&b),
    }
}

/// Compares two ends of ranges. In both, a MINVALUE or MAXVALUE is followed only by its like.
pub fn compare_ends(a: &[RangeValue], b: &[RangeValue]) -> Ordering {
    use RangeValue::{Max, Min, Value};
    let mut orders = a.iter().zip(b).map(|pair| match pair {
        (Value(a), Value(b)) => compare_values(a, b),
        (Min, Min) | (Max, Max) => Ordering::Equal,
        (Min, _) | (_, Max) => Ordering::Less,
        (Max, _) | (_, Min) => Ordering::Greater,
    });
    orders.find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
}

impl PartitionOf {
    /// Decodes the bound.
    pub fn bound(&self) -> Result<PartitionBound> {
        let decode = |bytes: &Bytes| take_datum(&mut &bytes[..]);
        let end = |stored: &[StoredRangeValue]| -> Result<Vec<RangeValue>> {
            let values = stored.iter().map(|it| match &it.value {
                Some(value) => decode(value).map(RangeValue::Value),
                None => Ok(if it.is_max { RangeValue::Max } else { RangeValue::Min }),
            });
            values.collect()
        };
        Ok(if self.is_default() {
            PartitionBound::Default
        } else if self.from.is_empty() {
            PartitionBound::List(self.values.iter().map(decode).collect::<Result<_>>()?)
        } else {
            PartitionBound::Range(end(&self.from)?, end(&self.to)?)
        })
    }
}

impl PartitionBound {
    /// Returns the stored form of the bound, without its table.
    pub fn stored(&self) -> PartitionOf {
        let end = |values: &[RangeValue]| {
            Vec::from_iter(values.iter().map(|it| StoredRangeValue {
                value: if let RangeValue::Value(it) = it { Some(encode_datum(it)) } else { None },
                is_max: matches!(it, RangeValue::Max),
            }))
        };
        let empty = PartitionOf::default();
        match self {
            Self::List(all) => {
                PartitionOf { values: all.iter().map(encode_datum).collect(), ..empty }
            }
            Self::Range(from, to) => PartitionOf { from: end(from), to: end(to), ..empty },
            Self::Default => empty,
        }
    }

    /// Whether two partitions with these bounds would accept the same row.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::List(_), Self::List(values)) => {
                let index = BoundIndex::new([self]);
                values.iter().any(|it| index.find(std::slice::from_ref(it), &[0]).is_some())
            }
            (Self::Range(from, to), Self::Range(other_from, other_to)) => {
                compare_ends(from, other_to).is_lt() && compare_ends(other_from, to).is_lt()
            }
            (Self::Default, Self::Default) => true,
            _ => false,
        }
    }

    /// Orders the bounds of one table by their least values, with the default last.
    pub(super) fn order(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::List(a), Self::List(b)) => {
                let [a, b] = [a, b].map(|it| it.iter().min_by(|a, b| compare_values(a, b)));
                a.zip(b).map_or(Ordering::Equal, |(a, b)| compare_values(a, b))
            }
            (Self::Range(a, _), Self::Range(b, _)) => compare_ends(a, b),
            _ => matches!(self, Self::Default).cmp(&matches!(other, Self::Default)),
        }
    }
}

/// Disjoint bounds, sorted for binary search. Each is known by its position among those given.
#[derive(Clone, Debug, Default)]
pub struct BoundIndex {
    values: Vec<(Datum, usize)>,
    ranges: Vec<(Vec<RangeValue>, Vec<RangeValue>, usize)>,
    default: Option<usize>,
}

impl BoundIndex {
    pub fn new<'a>(bounds: impl IntoIterator<Item = &'a PartitionBound>) -> Self {
        let mut index = Self::default();
        for (at, bound) in bounds.into_iter().enumerate() {
            match bound {
                PartitionBound::List(all) => {
                    index.values.extend(all.iter().map(|it| (it.clone(), at)));
                }
                PartitionBound::Range(from, to) => {
                    index.ranges.push((from.clone(), to.clone(), at))
                }
                PartitionBound::Default => index.default = Some(at),
            }
        }
        index.values.sort_by(|a, b| compare_values(&a.0, &b.0));
        index.ranges.sort_by(|a, b| compare_ends(&a.0, &b.0));
        index
    }

    /// Finds the bound that accepts a row whose key is at the positions `key`.
    pub fn find(&self, row: &[Datum], key: &[usize]) -> Option<usize> {
        let mut values = key.iter().map(|at| row.get(*at).unwrap_or(&Datum::Null));
        let found = if self.ranges.is_empty() {
            let value = values.next()?;
            let found = self.values.binary_search_by(|it| compare_values(&it.0, value)).ok();
            found.and_then(|at| self.values.get(at)).map(|it| it.1)
        } else if values.clone().any(Datum::is_null) {
            None
        } else {
            let point = Vec::from_iter(values.cloned().map(RangeValue::Value));
            let after = self.ranges.partition_point(|it| compare_ends(&it.0, &point).is_le());
            let range = after.checked_sub(1).and_then(|at| self.ranges.get(at));
            range.filter(|it| compare_ends(&point, &it.1).is_lt()).map(|it| it.2)
        };
        found.or(self.default)
    }
}

#[cfg(test)]
mod tests {
    use super::RangeValue::{Max, Min};
    use super::*;

    fn value(number: i64) -> RangeValue {
        RangeValue::Value(Datum::Int(number))
    }

    #[test]
    fn a_range_has_its_start_but_neither_its_end_nor_a_null() {
        let bounds = [
            PartitionBound::Range(vec![value(1), value(5)], vec![value(2), Max]),
            PartitionBound::Range(vec![Min, Min], vec![value(1), value(5)]),
        ];
        let index = BoundIndex::new(&bounds);
        let find = |a, b| index.find(&[Datum::Int(a), b], &[0, 1]);
        assert_eq!(find(1, Datum::Int(4)), Some(1));
        assert_eq!(find(1, Datum::Int(5)), Some(0));
        assert_eq!(find(2, Datum::Int(i64::MAX)), Some(0));
        assert_eq!(find(3, Datum::Int(i64::MIN)), None);
        assert_eq!(find(0, Datum::Null), None);
        assert!(!bounds[0].overlaps(&bounds[1]) && bounds[0].overlaps(&bounds[0]));
    }

    #[test]
    fn a_list_may_have_null_and_leaves_the_rest_to_the_default() {
        let list = PartitionBound::List(vec![Datum::Int(3), Datum::Null]).stored().bound().unwrap();
        let index = BoundIndex::new([&PartitionBound::Default, &list]);
        let found = [Datum::Int(3), Datum::Null, Datum::Int(4)].map(|it| index.find(&[it], &[0]));
        assert_eq!(found, [Some(1), Some(1), Some(0)]);
    }
}
