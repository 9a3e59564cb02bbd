//! Analysis of GROUPING SETS, ROLLUP and CUBE.
//!
//! One aggregation computes all sets. An Expand operator repeats each row once per set, with NULL
//! for the keys that the set lacks, and the number of the set becomes another key.
//!
//! ```text
//! keys, operands ─ Expand ─▶ masked keys, operands, set number, is real ─ Aggregate ─▶
//! ```

use std::collections::HashSet;

use crdb_sql_catalog::limits::Limits;
use crdb_sqlfront::ast::{self, GroupingItem};
use crdb_value::{Result, SqlError, SqlState};

use super::raw::Raw;

/// A key of GROUP BY.
#[derive(PartialEq)]
pub(super) struct GroupKey {
    pub(super) expr: Raw,
    /// The output column that it names. Two columns with one expression are two keys, which a
    /// grouping set can have separately.
    pub(super) output: Option<usize>,
    /// Whether it is a `bpchar` without a length, whose padding must not separate groups.
    pub(super) is_ragged: bool,
}

/// The keys of a GROUP BY, and its grouping sets.
pub(super) struct GroupBy {
    pub(super) keys: Vec<GroupKey>,
    /// For each set, whether it has each key. Empty unless there are several sets.
    pub(super) sets: Vec<Vec<bool>>,
}

impl GroupBy {
    /// Expands the grouping sets over the analyzed `expressions` of a GROUP BY.
    pub(super) fn new(
        expressions: Vec<GroupKey>,
        grouping: Option<&ast::Grouping>,
        limits: &Limits,
    ) -> Result<Self> {
        let Some(grouping) = grouping else {
            return Ok(Self { keys: expressions, sets: Vec::new() });
        };
        let count = grouping.items.iter().map(set_count).fold(1, usize::saturating_mul);
        if count > limits.grouping_sets {
            let message =
                format!("too many grouping sets present (maximum {})", limits.grouping_sets);
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        let (mut keys, mut key_of) = (Vec::new(), Vec::new());
        for e in expressions {
            key_of.push(keys.iter().position(|key| *key == e).unwrap_or_else(|| {
                keys.push(e);
                keys.len() - 1
            }));
            if keys.len() > limits.columns {
                let message = format!("grouping sets can have at most {} keys", limits.columns);
                return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
            }
        }
        let expander = SetExpander { key_of, keys: keys.len() };
        // Items with one set come first, so that each costs only one union.
        let mut items: Vec<&GroupingItem> = grouping.items.iter().collect();
        items.sort_by_cached_key(|item| set_count(item) > 1);
        let mut sets = vec![expander.set(&[])];
        for item in items {
            sets = product(&sets, &expander.sets(item));
        }
        if grouping.distinct {
            let mut seen = HashSet::new();
            sets.retain(|set| seen.insert(set.clone()));
        }
        if sets.len() == 1 {
            sets.clear();
        }
        Ok(Self { keys, sets })
    }

    /// Whether every set has this expression as a key.
    pub(super) fn is_always_key(&self, e: &Raw) -> bool {
        let is_always = |at: usize| self.sets.iter().all(|set| set.get(at) == Some(&true));
        self.keys.iter().enumerate().any(|(at, key)| key.expr == *e && is_always(at))
    }

    /// Returns the value of `GROUPING(arguments)` for each set: a bit per argument that it lacks.
    pub(super) fn grouping_values(&self, arguments: &[Raw]) -> Result<Vec<i64>> {
        let mut values = vec![0; self.sets.len().max(1)];
        for argument in arguments {
            let keys = self.keys.iter().enumerate().filter(|(_, key)| key.expr == *argument);
            let (at, _) = keys.min_by_key(|(_, key)| key.output).ok_or_else(|| {
                SqlError::new(
                    SqlState::GROUPING_ERROR,
                    "arguments to GROUPING must be grouping expressions of the associated query level",
                )
            })?;
            for (value, set) in values.iter_mut().zip(&self.sets) {
                *value = *value << 1 | i64::from(set.get(at) == Some(&false));
            }
        }
        Ok(values)
    }
}

/// Returns the number of sets of an item, or `usize::MAX` if there are more.
fn set_count(item: &GroupingItem) -> usize {
    match item {
        GroupingItem::Set(_) => 1,
        GroupingItem::Rollup(parts) => parts.len() + 1,
        GroupingItem::Cube(parts) => {
            parts.iter().fold(1, |count: usize, _| count.saturating_mul(2))
        }
        GroupingItem::Sets(items) => items.iter().map(set_count).fold(0, usize::saturating_add),
    }
}

fn union(a: &[bool], b: &[bool]) -> Vec<bool> {
    a.iter().zip(b).map(|(a, b)| a | b).collect()
}

/// Returns the union of each set of `left` with each of `right`.
fn product(left: &[Vec<bool>], right: &[Vec<bool>]) -> Vec<Vec<bool>> {
    left.iter().flat_map(|a| right.iter().map(move |b| union(a, b))).collect()
}

/// Translates the items of a GROUP BY into sets of keys.
struct SetExpander {
    /// The key of each expression of the clause.
    key_of: Vec<usize>,
    keys: usize,
}

impl SetExpander {
    fn set(&self, expressions: &[usize]) -> Vec<bool> {
        let mut set = vec![false; self.keys];
        for key in expressions.iter().filter_map(|at| self.key_of.get(*at)) {
            set.get_mut(*key).into_iter().for_each(|has| *has = true);
        }
        set
    }

    fn sets(&self, item: &GroupingItem) -> Vec<Vec<bool>> {
        let empty = || self.set(&[]);
        match item {
            GroupingItem::Set(expressions) => vec![self.set(expressions)],
            GroupingItem::Rollup(parts) => {
                let longer = parts.iter().scan(empty(), |prefix, part| {
                    *prefix = union(prefix, &self.set(part));
                    Some(prefix.clone())
                });
                let mut sets: Vec<_> = [empty()].into_iter().chain(longer).collect();
                sets.reverse();
                sets
            }
            GroupingItem::Cube(parts) => parts
                .iter()
                .fold(vec![empty()], |sets, part| product(&sets, &[self.set(part), empty()])),
            GroupingItem::Sets(items) => items.iter().flat_map(|item| self.sets(item)).collect(),
        }
    }
}
