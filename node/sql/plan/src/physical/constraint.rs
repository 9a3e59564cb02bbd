//! Index constraints: key spans derived from equalities, lists and ranges on a prefix of the key.
//!
//! In an implicitly partitioned table, a condition on the declared key alone *fans out*: it yields
//! its spans once under each listed value of the implicit columns.

use std::sync::Arc;

use crdb_keys::{Key, Span, encoding as prim, layout};
use crdb_sql_catalog::encoding::encode_key_datum;
use crdb_sql_catalog::{KeyColumn, TableDesc};
use crdb_sql_expr::{CmpOp, EvalCtx, Expr};
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::bounds::{Bound, KeyExpr, comparison, superseded_key, time_keys};
use super::branches::Branches;
use super::implication::not_null_operand;
use super::key_space::KeySpace;
use super::padding::{Padding, is_stripped};

/// The values allowed for one key column.
#[derive(Clone, Debug)]
enum Values {
    Equal(Expr),
    Null,
    In(Vec<Expr>),
    AnyOf(Expr),
    /// A column of the rows in a slot. All such parts of a constraint come from the same row.
    Slot {
        slot: usize,
        column: usize,
    },
}

#[derive(Clone, Debug)]
struct KeyPart {
    values: Values,
    /// The padding that the stored values have beyond those that are compared.
    padding: Padding,
    /// Whether every row with one of the values satisfies the condition.
    is_exact: bool,
}

/// A constraint on a prefix of an index's key. Its expressions read no table row.
#[derive(Clone, Debug, Default)]
pub struct Constraint {
    /// Whether `parts` starts at the declared key, after the implicit columns.
    fans_out: bool,
    parts: Vec<KeyPart>,
    /// The bounds on the columns after `parts`. The narrowest ones count.
    bounds: Vec<Bound>,
    /// Whether the column after `parts` must not be NULL, which a bound implies by default.
    excludes_null: bool,
    /// Whether that column may be NULL despite the bounds, as in `a > 1 OR a IS NULL`.
    includes_null: bool,
    /// The NaN of that column, if the bounds follow from comparisons in which it is the largest
    /// number. They then limit only the other numbers, and a bound that is NaN limits nothing.
    nan: Option<Datum>,
    /// The branches of an OR, which narrow the spans further.
    branches: Option<Arc<Branches>>,
}

/// The part that a condition has in a constraint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConditionUse {
    Unused,
    /// It narrows the spans, but still has to be tested.
    Narrows,
    /// All rows in the spans satisfy it.
    Covers,
}

/// The result of a constraint that allows at most one row.
#[derive(Clone, Debug)]
pub enum Point {
    Key(Key),
    /// No row can match, because a value is NULL.
    NoRow,
}

/// A span whose keys share a prefix: their partition and their listed values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lane {
    pub span: Span,
    pub prefix_bytes: usize,
}

/// Returns the key under `prefix` that separates `value` from the larger values of `column`.
fn boundary_above(prefix: &[u8], value: &Datum, column: KeyColumn) -> Vec<u8> {
    let mut key = prefix.to_vec();
    encode_key_datum(&mut key, value, column.descending);
    if column.descending { key } else { layout::prefix_span(&key).end.to_vec() }
}

impl Lane {
    /// Returns the lane of the keys under `prefix` in which `column` has `value`.
    fn of_value(prefix: &[u8], value: &Datum, column: KeyColumn) -> Self {
        let mut key = prefix.to_vec();
        encode_key_datum(&mut key, value, column.descending);
        Self { span: layout::prefix_span(&key), prefix_bytes: prefix.len() }
    }

    /// Cuts the lane between `value` and the larger values of `column`, which follows the prefix.
    pub(super) fn split_above(
        &self,
        value: &Datum,
        column: KeyColumn,
    ) -> (Option<Self>, Option<Self>) {
        let Span { start, end } = &self.span;
        let prefix = start.get(..self.prefix_bytes).unwrap_or(start);
        let boundary = Key::from(boundary_above(prefix, value, column));
        let part = |start: &Key, end: &Key| {
            let span = (start < end).then(|| Span::new(start.clone(), end.clone()))?;
            Some(Self { span, prefix_bytes: self.prefix_bytes })
        };
        (part(start, end.min(&boundary)), part(start.max(&boundary), end))
    }
}

/// Returns the error for a condition that lists more keys, or bytes of keys, than `limit`.
pub(super) fn key_limit_error(limit: usize, unit: &str) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT, format!("a condition lists more than {limit} {unit}"))
        .with_hint("Split the list over several statements.")
}

/// Returns the values that a condition allows for a key column.
fn listed_values(condition: &Expr, is_column: &dyn Fn(&Expr) -> bool) -> Option<Values> {
    let equals = |value| Values::Equal(Expr::Const(Datum::Bool(value)));
    Some(match condition {
        _ if is_column(condition) => equals(true),
        Expr::Not(e) if is_column(e) => equals(false),
        Expr::IsBool { expr, value, negated: false } if is_column(expr) => equals(*value),
        Expr::IsNull(e, false) if is_column(e) => Values::Null,
        Expr::InList { expr, list, negated: false }
            if is_column(expr) && list.iter().all(Expr::is_row_independent) =>
        {
            Values::In(list.clone())
        }
        Expr::Quantified { left, op: CmpOp::Eq, array, all: false }
            if is_column(left) && array.is_row_independent() =>
        {
            Values::AnyOf((**array).clone())
        }
        Expr::InSlot { left, slot, op: CmpOp::Eq, all: false } => {
            Values::Slot { slot: *slot, column: left.iter().position(is_column)? }
        }
        _ => match comparison(condition, is_column)? {
            (CmpOp::Eq, value) => Values::Equal(value.clone()),
            _ => return None,
        },
    })
}

impl Constraint {
    /// Builds a constraint on a key, and tells the part of each condition in it.
    ///
    /// An IN list that would give more than `max` keys is not used. The conditions from that on a
    /// slot on only narrow the spans, because they are ignored if the slot has too many rows.
    pub(crate) fn new(
        space: KeySpace<'_>,
        max: usize,
        conditions: &[Expr],
    ) -> (Self, Vec<ConditionUse>) {
        let mut constraint = Self { fans_out: space.fans_out, ..Self::default() };
        let mut uses = vec![ConditionUse::Unused; conditions.len()];
        let directions = space.columns().iter().map(|it| it.descending);
        let key: Vec<KeyExpr> = space.key().into_iter().zip(directions).collect();
        let mut points = space.prefix_count();
        for (column, _) in &key {
            let found = conditions.iter().zip(&mut uses).filter_map(|(condition, used)| {
                Some((constraint.part_for(condition, column, space.padding(column))?, used))
            });
            let rank = |part: &KeyPart| match part.values {
                Values::Equal(_) | Values::Null => 0,
                // The keys of a lookup join, which have the last slots, are the fewest.
                Values::Slot { slot, .. } => usize::MAX - 1 - slot,
                Values::In(_) | Values::AnyOf(_) => usize::MAX,
            };
            let Some((part, used)) = found.min_by_key(|(part, _)| rank(part)) else { break };
            if let Values::In(list) = &part.values {
                points = points.saturating_mul(list.len());
                if points > max {
                    break;
                }
            }
            let is_exact = part.is_exact;
            constraint.parts.push(part);
            *used = constraint.condition_use(is_exact);
        }
        // After a range, keys are not ordered by the next column, so the constraint ends there.
        constraint.add_bounds(&key, conditions, &mut uses);
        (constraint, uses)
    }

    fn part_for(
        &self,
        condition: &Expr,
        column: &Expr,
        padding: Option<Padding>,
    ) -> Option<KeyPart> {
        let part = if let Some(values) = listed_values(condition, &|e| e == column) {
            KeyPart { values, padding: Padding::Exact, is_exact: true }
        } else if let Some(keys) = time_keys(condition, column) {
            KeyPart { values: Values::AnyOf(keys), padding: Padding::Exact, is_exact: false }
        } else if let Some(key) = superseded_key(condition, column) {
            KeyPart { values: Values::Equal(key), padding: Padding::Exact, is_exact: false }
        } else {
            let (padding, values) =
                (padding?, listed_values(condition, &|e| is_stripped(e, column))?);
            KeyPart { values, padding, is_exact: padding == Padding::Exact }
        };
        let is_other_slot = matches!(part.values, Values::Slot { slot, .. } if self.slot().is_some_and(|it| it != slot));
        (!is_other_slot).then_some(part)
    }

    /// Whether the branches of an OR may narrow the spans: they are known, and not single keys.
    pub(crate) fn accepts_branches(&self, space: KeySpace<'_>) -> bool {
        self.combinations().1 && !self.lists_whole_keys(space)
    }

    /// Returns the constraint narrowed to the branches of an OR, and the part of the OR in it.
    pub(crate) fn with_branches(&self, branches: Branches) -> (Self, ConditionUse) {
        let used = self.condition_use(branches.is_exact);
        (Self { branches: Some(Arc::new(branches)), ..self.clone() }, used)
    }

    fn condition_use(&self, is_exact: bool) -> ConditionUse {
        if is_exact && self.slot().is_none() { ConditionUse::Covers } else { ConditionUse::Narrows }
    }

    /// Returns the bounds from a row comparison that begins with fixed columns at their values, as
    /// in `a = 1 AND (a, b) > (1, 2)`.
    fn bounds_after_equal(&self, condition: &Expr, key: &[KeyExpr]) -> Vec<Bound> {
        let (mut fixed, mut bounds) = (Vec::new(), Vec::new());
        for (at, part) in self.parts.iter().enumerate().rev() {
            let (Values::Equal(value), Padding::Exact) = (&part.values, part.padding) else {
                break;
            };
            fixed.insert(0, value.clone());
            let found = Bound::of_or(condition, &[], key.get(at..).unwrap_or_default());
            bounds.extend(found.into_iter().filter_map(|bound| {
                let rest = bound.values.strip_prefix(fixed.as_slice()).filter(|it| !it.is_empty());
                Some(Bound { values: rest?.to_vec(), ..bound })
            }));
        }
        bounds
    }

    fn add_bounds(&mut self, whole: &[KeyExpr], conditions: &[Expr], uses: &mut [ConditionUse]) {
        let key = whole.get(self.parts.len()..).unwrap_or_default();
        let Some(first) = key.first() else { return };
        let (is_null, mut nullable_bounds) = (Expr::IsNull(Box::new(first.0.clone()), false), 0);
        let mut postgres_bounds = Vec::new();
        for (condition, used) in conditions.iter().zip(uses) {
            if let Some((bounds, nan)) = Bound::of_postgres_order(condition, first) {
                *used = ConditionUse::Narrows;
                match nan {
                    Some(nan) => postgres_bounds.push((bounds, nan)),
                    None => self.bounds.extend(bounds),
                }
                continue;
            }
            let known = self.bounds.len();
            if let Some(bound) = Bound::exact(condition, first) {
                self.bounds.push(bound);
                *used = self.condition_use(true);
                continue;
            }
            match condition {
                _ if not_null_operand(condition) == Some(&first.0) => {
                    self.excludes_null = true;
                    *used = self.condition_use(true);
                }
                Expr::Or(..) if condition.or_operands().contains(&&is_null) => {
                    let others = condition.or_operands().into_iter().filter(|it| **it != is_null);
                    let others = Expr::any_of(others.cloned());
                    self.bounds.extend(others.iter().flat_map(|it| Bound::of_or(it, &[], key)));
                    nullable_bounds += self.bounds.len() - known;
                }
                Expr::Or(..) => {
                    self.bounds.extend(Bound::of_or(condition, conditions, key));
                    self.bounds.extend(self.bounds_after_equal(condition, whole));
                }
                _ => self.bounds.extend(Bound::implied(condition, first)),
            }
            if self.bounds.len() > known {
                *used = ConditionUse::Narrows;
            }
        }
        self.includes_null =
            nullable_bounds > 0 && nullable_bounds == self.bounds.len() && !self.excludes_null;
        // Another bound may cover its condition, and exclude NaN.
        if self.bounds.is_empty() {
            for (bounds, nan) in postgres_bounds {
                self.bounds.extend(bounds);
                self.nan = Some(nan);
            }
        }
    }

    /// Returns the slot whose rows give some of the listed values.
    pub(crate) fn slot(&self) -> Option<usize> {
        self.parts.iter().find_map(|part| match part.values {
            Values::Slot { slot, .. } => Some(slot),
            _ => None,
        })
    }

    /// Returns the number of key columns whose values come from a slot as they are.
    pub(crate) fn slot_columns(&self) -> usize {
        let is_exact = |it: &&KeyPart| {
            matches!(it.values, Values::Slot { .. }) && it.padding == Padding::Exact
        };
        self.parts.iter().filter(is_exact).count()
    }

    /// Whether the whole index is scanned.
    pub fn is_full(&self) -> bool {
        self.parts.is_empty() && !self.has_bounds() && self.branches.is_none()
    }

    pub(crate) fn has_branches(&self) -> bool {
        self.branches.is_some()
    }

    fn has_bounds(&self) -> bool {
        !self.bounds.is_empty() || self.excludes_null
    }

    /// Whether every key column is constrained to a list of values. NULL does not count, because it
    /// is not unique.
    fn lists_whole_keys(&self, space: KeySpace<'_>) -> bool {
        self.parts.len() == space.columns().len()
            && !self.parts.iter().any(|it| matches!(it.values, Values::Null))
    }

    /// Whether each span is one whole key, from the lists or from the branches of an OR.
    pub(crate) fn is_point_lookup(&self, space: KeySpace<'_>) -> bool {
        self.lists_whole_keys(space) || self.branches.as_ref().is_some_and(|it| it.has_only_points)
    }

    /// Whether every key column has a single value, so that at most one row matches.
    pub(crate) fn is_single_key(&self, space: KeySpace<'_>) -> bool {
        self.lists_whole_keys(space)
            && self.parts.iter().all(|it| matches!(it.values, Values::Equal(_)))
    }

    /// Returns the number of key columns that have listed values.
    pub(crate) fn listed_columns(&self) -> usize {
        self.parts.len()
    }

    /// Returns the number of combinations of the values that the statement itself lists, and
    /// whether it is final, because no array or slot adds any.
    pub(crate) fn combinations(&self) -> (usize, bool) {
        self.parts.iter().fold((1, true), |(count, is_final), part| match &part.values {
            Values::Equal(_) | Values::Null => (count, is_final),
            Values::In(list) => (count.saturating_mul(list.len()), is_final),
            Values::AnyOf(Expr::Const(Datum::Array(it))) => {
                (count.saturating_mul(it.items.len()), is_final)
            }
            Values::AnyOf(_) | Values::Slot { .. } => (count, false),
        })
    }

    /// Like [`Self::combinations`], but also counts the spans of each branch of an OR.
    pub(crate) fn span_count(&self) -> (usize, bool) {
        let (listed, is_final) = self.combinations();
        self.branches
            .as_ref()
            .map_or((listed, is_final), |it| (listed.max(it.keys), is_final && it.is_final))
    }

    /// Whether the scan reads under each listed value of the implicit columns.
    pub(crate) fn fans_out(&self) -> bool {
        self.fans_out
    }

    /// Returns the number of leading key columns that have a single value.
    pub(crate) fn equal_columns(&self) -> usize {
        let is_equal = |it: &&KeyPart| !self.fans_out && it.values.is_single();
        self.parts.iter().take_while(is_equal).count()
    }

    /// Describes the constraint for EXPLAIN.
    pub(super) fn describe(&self, space: KeySpace<'_>) -> String {
        if self.is_full() {
            return "FULL SCAN".to_owned();
        }
        let key = if space.index.is_some() { "index key" } else { "primary key" };
        if self.is_point_lookup(space) {
            return format!("point lookup on the {key}");
        }
        match &self.branches {
            Some(it) => {
                format!("prefix of {} {key} column(s), for an OR", it.constrained_columns())
            }
            None => format!("prefix of {} {key} column(s)", self.constrained_columns()),
        }
    }

    /// Returns the number of key columns that have listed values or bounds.
    pub(super) fn constrained_columns(&self) -> usize {
        let bounded = self.bounds.iter().map(|it| it.values.len()).max();
        self.parts.len() + bounded.unwrap_or(usize::from(self.excludes_null))
    }

    /// Returns the key if every key column has a single value, and `None` otherwise.
    pub fn point(&self, table: &TableDesc, ctx: &EvalCtx<'_>) -> Result<Option<Point>> {
        if self.parts.len() != table.primary.key.len()
            || self.equal_columns() != table.primary.key.len()
        {
            return Ok(None);
        }
        let mut key = layout::index_prefix(table.id, table.primary.id);
        key.reserve(24);
        for (part, column) in self.parts.iter().zip(&table.primary.key) {
            let Values::Equal(e) = &part.values else { return Ok(None) };
            let value = e.eval_ref(ctx, &[])?;
            if value.is_null() {
                return Ok(Some(Point::NoRow));
            }
            part.encode(&mut key, &value, *column);
        }
        prim::encode_uvarint(&mut key, 0);
        Ok(Some(Point::Key(key.into())))
    }

    /// Returns disjoint lanes in key order, and whether they use the whole constraint. Fails if an
    /// array yields more keys than the node's limit.
    pub(super) fn lanes(
        &self,
        space: KeySpace<'_>,
        ctx: &EvalCtx<'_>,
    ) -> Result<(Vec<Lane>, bool)> {
        let (lanes, is_exact) = self.prefix_lanes(space, ctx)?;
        match &self.branches {
            Some(branches) => Ok((branches.restrict(lanes, space, ctx)?, is_exact)),
            None => Ok((lanes, is_exact)),
        }
    }

    /// Like [`Self::lanes`], without the branches of an OR.
    fn prefix_lanes(&self, space: KeySpace<'_>, ctx: &EvalCtx<'_>) -> Result<(Vec<Lane>, bool)> {
        let (prefixes, is_exact) = self.prefixes(space, ctx)?;
        let rest =
            space.columns().get(self.parts.len()..).filter(|_| is_exact && self.has_bounds());
        let beside = self.includes_null.then_some(&Datum::Null).or(self.nan.as_ref());
        let mut lanes: Vec<Lane> = beside
            .zip(rest.and_then(<[_]>::first))
            .into_iter()
            .flat_map(|(value, column)| {
                prefixes.iter().map(|it| Lane::of_value(it, value, *column))
            })
            .collect();
        lanes.sort();
        lanes.dedup();
        let limits = match rest {
            // A NULL bound matches no value.
            Some(columns) => match self.limits(columns, ctx)? {
                None => return Ok((lanes, true)),
                limits => limits,
            },
            None => None,
        };
        let is_point = is_exact && self.lists_whole_keys(space);
        let lane = |mut prefix: Vec<u8>| {
            let prefix_bytes = prefix.len();
            let span = match &limits {
                Some(limits) => limits.span(&prefix)?,
                None if is_point => {
                    prim::encode_uvarint(&mut prefix, 0);
                    Span::point(prefix)
                }
                None => layout::prefix_span(&prefix),
            };
            Some(Lane { span, prefix_bytes })
        };
        lanes.extend(prefixes.into_iter().filter_map(lane));
        lanes.sort();
        lanes.dedup();
        Ok((lanes, is_exact))
    }

    /// Returns a key prefix for each combination of the listed values, and whether all are used.
    fn prefixes(&self, space: KeySpace<'_>, ctx: &EvalCtx<'_>) -> Result<(Vec<Vec<u8>>, bool)> {
        let max = ctx.env.node.limits.points;
        // Each prefix comes with the row of the slot that it has values from.
        let mut prefixes: Vec<(Vec<u8>, Option<&Row>)> =
            space.prefixes().into_iter().map(|it| (it, None)).collect();
        let keys = |all: Vec<(Vec<u8>, _)>| all.into_iter().map(|(key, _)| key).collect();
        let mut has_rows = false;
        for (part, column) in self.parts.iter().zip(space.columns()) {
            if let Values::Slot { slot, column: at } = part.values {
                if !std::mem::replace(&mut has_rows, true) {
                    let rows = ctx.slot_rows(slot)?.in_memory();
                    let Some(rows) =
                        rows.filter(|it| prefixes.len().saturating_mul(it.len()) <= max)
                    else {
                        return Ok((keys(prefixes), false));
                    };
                    let each = prefixes
                        .iter()
                        .flat_map(|(key, _)| rows.iter().map(|row| (key.clone(), Some(row))));
                    prefixes = each.collect();
                }
                for (key, row) in &mut prefixes {
                    part.encode(
                        key,
                        row.and_then(|it| it.get(at)).unwrap_or(&Datum::Null),
                        *column,
                    );
                }
                continue;
            }
            let values = part.values.evaluate(ctx, prefixes.len())?;
            if prefixes.len().saturating_mul(values.len()) > max {
                if has_rows {
                    return Ok((keys(prefixes), false));
                }
                return Err(key_limit_error(max, "keys"));
            }
            let each =
                prefixes.iter().flat_map(|prefix| values.iter().map(move |value| (prefix, value)));
            let extend = |((prefix, row), value): (&(Vec<u8>, _), &Datum)| {
                let mut key = Vec::with_capacity(prefix.len() + 12);
                key.extend_from_slice(prefix);
                part.encode(&mut key, value, *column);
                (key, *row)
            };
            prefixes = each.map(extend).collect();
        }
        Ok((keys(prefixes), true))
    }

    /// Encodes the bounds on `columns`. Returns `None` if no row can satisfy one.
    fn limits(&self, columns: &[KeyColumn], ctx: &EvalCtx<'_>) -> Result<Option<KeyLimits>> {
        let Some(first) = columns.first().copied() else { return Ok(None) };
        let mut limits =
            KeyLimits { first, floor: self.nan.clone().unwrap_or_default(), bounds: Vec::new() };
        'bounds: for bound in &self.bounds {
            let (mut bytes, mut is_inclusive) = (Vec::new(), bound.is_inclusive);
            for (e, column) in bound.values.iter().zip(columns) {
                let value = e.eval_ref(ctx, &[])?;
                if self.nan.is_some() && value.is_nan() {
                    continue 'bounds;
                }
                if value.is_null() {
                    is_inclusive = true;
                    break;
                }
                encode_key_datum(&mut bytes, &value, column.descending);
            }
            if bytes.is_empty() {
                return Ok(None);
            }
            limits.bounds.push((bytes, bound.is_start, is_inclusive));
        }
        Ok(Some(limits))
    }
}

/// The encoded bounds on the key columns that follow a prefix.
struct KeyLimits {
    first: KeyColumn,
    /// The largest value of that column that is outside the limits in any case: NULL or NaN.
    floor: Datum,
    /// The bytes of each bound, whether it is a start, and whether it is inclusive.
    bounds: Vec<(Vec<u8>, bool, bool)>,
}

impl KeyLimits {
    /// Returns the keys under `prefix` that satisfy all bounds, if there can be any.
    fn span(&self, prefix: &[u8]) -> Option<Span> {
        let whole = layout::prefix_span(prefix);
        let nulls = boundary_above(prefix, &self.floor, self.first);
        let (mut start, mut end) = match self.first.descending {
            true => (prefix.to_vec(), nulls),
            false => (nulls, whole.end.to_vec()),
        };
        for (bytes, is_start, is_inclusive) in &self.bounds {
            let mut key = [prefix, bytes].concat();
            if is_start != is_inclusive {
                key = prim::prefix_end(&key).unwrap_or_else(|| whole.end.to_vec());
            }
            if *is_start {
                start = start.max(key);
            } else {
                end = end.min(key);
            }
        }
        (start < end).then(|| Span::new(start, end))
    }
}

impl KeyPart {
    fn encode(&self, key: &mut Vec<u8>, value: &Datum, column: KeyColumn) {
        match self.padding {
            Padding::Exact => encode_key_datum(key, value, column.descending),
            padding => encode_key_datum(key, &padding.pad(value), column.descending),
        }
    }
}

impl Values {
    fn is_single(&self) -> bool {
        matches!(self, Self::Equal(_) | Self::Null)
    }

    /// Returns the values other than NULL. Fails unless `copies` of each fit into memory.
    fn evaluate(&self, ctx: &EvalCtx<'_>, copies: usize) -> Result<Vec<Datum>> {
        let (limit, mut bytes) = (ctx.env.node.limits.listed_key_bytes, 0usize);
        let mut counted = |value: Datum| {
            bytes = bytes.saturating_add(value.memory().saturating_mul(copies));
            if bytes <= limit { Ok(value) } else { Err(key_limit_error(limit, "bytes of keys")) }
        };
        let mut values = match self {
            Self::Null => return Ok(vec![Datum::Null]),
            Self::Equal(e) => vec![counted(e.eval(ctx, &[])?)?],
            Self::In(list) => {
                list.iter().map(|e| counted(e.eval(ctx, &[])?)).collect::<Result<_>>()?
            }
            Self::AnyOf(e) => match e.eval(ctx, &[])? {
                Datum::Array(array) => {
                    array.items.iter().cloned().map(counted).collect::<Result<_>>()?
                }
                _ => Vec::new(),
            },
            Self::Slot { .. } => Vec::new(),
        };
        values.retain(|v| !v.is_null());
        Ok(values)
    }
}
