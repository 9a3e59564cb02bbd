//! Index constraints: key spans derived from equalities, lists and ranges on a prefix of the
//! primary key.
//!
//! In an implicitly partitioned table, a condition on the declared key alone *fans out*: it yields
//! its spans once under each listed value of the implicit columns.

use crdb_keys::{Key, Span, encoding as prim, layout};
use crdb_value::{Datum, Result, SqlError, SqlState};

use crate::catalog::{KeyColumn, TableDesc};
use crate::encoding::encode_key_datum;
use crate::expr::{CmpOp, EvalCtx, Expr};

/// The values allowed for one key column.
#[derive(Clone, Debug)]
enum KeyPart {
    Equal(Expr),
    In(Vec<Expr>),
    AnyOf(Expr),
    /// The rows of an uncorrelated subquery. There may be too many to use, so the filter is kept
    /// too.
    Slot(usize),
}

/// A constraint on a prefix of the primary key. Its expressions read no table row.
#[derive(Clone, Debug, Default)]
pub(crate) struct Constraint {
    /// Whether `parts` starts at the declared key, after the implicit columns.
    fans_out: bool,
    parts: Vec<KeyPart>,
    /// The bounds on the column after `parts`, each with a flag that is true if it is inclusive.
    low: Option<(Expr, bool)>,
    high: Option<(Expr, bool)>,
}

/// The result of a constraint that allows at most one row.
#[derive(Clone, Debug)]
pub(crate) enum Point {
    Key(Key),
    /// No row can match, because a value is NULL.
    NoRow,
}

/// A condition on one column that can become part of a constraint.
enum ColumnCondition {
    KeyPart(KeyPart),
    Low(Expr, bool),
    High(Expr, bool),
}

fn column_condition(condition: &Expr, column: usize) -> Option<ColumnCondition> {
    let is_column = |e: &Expr| matches!(e, Expr::Column(c) if *c == column);
    match condition {
        Expr::Compare(op, left, right) => {
            let (op, value) = if is_column(left) && right.is_row_independent() {
                (*op, right)
            } else if is_column(right) && left.is_row_independent() {
                (op.swapped(), left)
            } else {
                return None;
            };
            let value = value.as_ref().clone();
            Some(match op {
                CmpOp::Eq => ColumnCondition::KeyPart(KeyPart::Equal(value)),
                CmpOp::Lt => ColumnCondition::High(value, false),
                CmpOp::LtEq => ColumnCondition::High(value, true),
                CmpOp::Gt => ColumnCondition::Low(value, false),
                CmpOp::GtEq => ColumnCondition::Low(value, true),
                CmpOp::NotEq => return None,
            })
        }
        Expr::InList { expr, list, negated: false }
            if is_column(expr) && list.iter().all(Expr::is_row_independent) =>
        {
            Some(ColumnCondition::KeyPart(KeyPart::In(list.clone())))
        }
        Expr::Quantified { left, op: CmpOp::Eq, array, all: false }
            if is_column(left) && array.is_row_independent() =>
        {
            Some(ColumnCondition::KeyPart(KeyPart::AnyOf(array.as_ref().clone())))
        }
        Expr::InSlot { left, slot, op: CmpOp::Eq, all: false } => match left.as_slice() {
            [only] if is_column(only) => Some(ColumnCondition::KeyPart(KeyPart::Slot(*slot))),
            _ => None,
        },
        _ => None,
    }
}

impl Constraint {
    /// Builds a constraint, and removes the conditions that it fully covers from `conditions`.
    ///
    /// An IN list that would give more than `max` keys stays a filter. Conditions on a subquery's
    /// rows and on later key columns also stay, because [`Constraint::spans`] ignores them if the
    /// subquery returns too many rows.
    pub(crate) fn extract(table: &TableDesc, max: usize, conditions: &mut Vec<Expr>) -> Self {
        if !table.is_implicitly_partitioned() {
            return Self::on_key(&table.primary.key, max, conditions);
        }
        let mut rest = conditions.clone();
        let direct = Self::on_key(&table.primary.key, max, conditions);
        let each = max / table.primary.partitioning.prefixes.len().max(1);
        let fanned = Self { fans_out: true, ..Self::on_key(table.declared_key(), each, &mut rest) };
        let narrower = if direct.is_full() {
            !fanned.is_full()
        } else {
            direct.parts.len() < table.implicit_key().len() && fanned.is_point_lookup(table)
        };
        if !narrower {
            return direct;
        }
        *conditions = rest;
        fanned
    }

    fn on_key(columns: &[KeyColumn], max: usize, conditions: &mut Vec<Expr>) -> Self {
        let mut constraint = Self::default();
        let mut points = 1usize;
        let mut is_certain = true;
        for key in columns {
            let position = conditions
                .iter()
                .enumerate()
                .filter_map(|(i, c)| match column_condition(c, key.column) {
                    Some(ColumnCondition::KeyPart(KeyPart::Equal(_))) => Some((0, i)),
                    Some(ColumnCondition::KeyPart(_)) => Some((1, i)),
                    _ => None,
                })
                .min();
            if let Some((_, at)) = position {
                if let Some(ColumnCondition::KeyPart(KeyPart::In(list))) =
                    conditions.get(at).and_then(|c| column_condition(c, key.column))
                {
                    points = points.saturating_mul(list.len());
                    if points > max {
                        break;
                    }
                }
                let condition = conditions.remove(at);
                if let Some(ColumnCondition::KeyPart(part)) =
                    column_condition(&condition, key.column)
                {
                    is_certain &= !matches!(part, KeyPart::Slot(_));
                    constraint.parts.push(part);
                }
                if !is_certain {
                    conditions.push(condition);
                }
                continue;
            }
            // After a range, keys are not ordered by the next column, so the constraint ends here.
            conditions.retain(|condition| match column_condition(condition, key.column) {
                Some(ColumnCondition::Low(value, inclusive)) if constraint.low.is_none() => {
                    constraint.low = Some((value, inclusive));
                    !is_certain
                }
                Some(ColumnCondition::High(value, inclusive)) if constraint.high.is_none() => {
                    constraint.high = Some((value, inclusive));
                    !is_certain
                }
                _ => true,
            });
            break;
        }
        constraint
    }

    /// Whether the whole table is scanned.
    pub(crate) fn is_full(&self) -> bool {
        self.parts.is_empty() && self.low.is_none() && self.high.is_none()
    }

    /// Whether every key column is constrained to a list of values.
    fn is_point_lookup(&self, table: &TableDesc) -> bool {
        self.parts.len() == key_columns(table, self.fans_out).len()
    }

    /// Whether the scan reads under each listed value of the implicit columns.
    pub(crate) fn fans_out(&self) -> bool {
        self.fans_out
    }

    /// Returns the number of leading key columns that have a single value.
    pub(crate) fn equal_columns(&self) -> usize {
        self.parts.iter().take_while(|p| !self.fans_out && matches!(p, KeyPart::Equal(_))).count()
    }

    /// Describes the constraint for EXPLAIN.
    pub(crate) fn describe(&self, table: &TableDesc) -> String {
        if self.is_full() {
            return "FULL SCAN".to_owned();
        }
        if self.is_point_lookup(table) {
            return "point lookup on the primary key".to_owned();
        }
        let range = usize::from(self.low.is_some() || self.high.is_some());
        format!("prefix of {} primary key column(s)", self.parts.len() + range)
    }

    /// Returns the key if every key column has a single value, and `None` otherwise.
    pub(crate) fn point(&self, table: &TableDesc, ctx: &EvalCtx<'_>) -> Result<Option<Point>> {
        if self.parts.len() != table.primary.key.len()
            || self.equal_columns() != table.primary.key.len()
        {
            return Ok(None);
        }
        let mut key = layout::index_prefix(table.id, table.primary.id);
        key.reserve(24);
        for (part, column) in self.parts.iter().zip(&table.primary.key) {
            let KeyPart::Equal(e) = part else { return Ok(None) };
            let value = e.eval_ref(ctx, &[])?;
            if value.is_null() {
                return Ok(Some(Point::NoRow));
            }
            encode_key_datum(&mut key, &value, column.descending);
        }
        prim::encode_uvarint(&mut key, 0);
        Ok(Some(Point::Key(key.into())))
    }

    /// Returns disjoint spans in key order, or in descending order if `reverse` is set. Fails if an
    /// array yields more keys than the node's limit.
    pub(crate) fn spans(
        &self,
        table: &TableDesc,
        ctx: &EvalCtx<'_>,
        reverse: bool,
    ) -> Result<Vec<Span>> {
        if self.is_full() {
            return Ok(vec![layout::index_span(table.id, table.primary.id)]);
        }
        let mut prefixes = key_prefixes(table, self.fans_out);
        let mut key = key_columns(table, self.fans_out).iter();
        let mut is_filtered = false;
        for part in &self.parts {
            let Some(column) = key.next() else { break };
            let values = part_values(part, ctx)?;
            let max = ctx.env.node.limits.points;
            is_filtered |= matches!(part, KeyPart::Slot(_));
            if prefixes.len().saturating_mul(values.len()) > max {
                if is_filtered {
                    return Ok(sort_and_dedup(
                        prefixes.iter().map(|p| layout::prefix_span(p)),
                        reverse,
                    ));
                }
                return Err(SqlError::new(
                    SqlState::PROGRAM_LIMIT,
                    format!("a condition lists more than {max} keys"),
                )
                .with_hint("Split the list over several statements."));
            }
            prefixes = extend(&prefixes, &values, *column);
        }
        let mut spans = Vec::with_capacity(prefixes.len());
        if self.is_point_lookup(table) {
            for mut prefix in prefixes {
                prim::encode_uvarint(&mut prefix, 0);
                spans.push(Span::point(prefix));
            }
        } else {
            let bounds = key.next().map(|column| self.bounds(*column, ctx)).transpose()?.flatten();
            match (bounds, self.low.is_some() || self.high.is_some()) {
                // A NULL bound matches no row.
                (None, true) => return Ok(Vec::new()),
                (bounds, _) => {
                    for prefix in prefixes {
                        push_range(&mut spans, &prefix, bounds.as_ref());
                    }
                }
            }
        }
        Ok(sort_and_dedup(spans, reverse))
    }

    /// Encodes a column's bounds as key bytes, in key order. Returns `None` if a bound is NULL.
    fn bounds(&self, column: KeyColumn, ctx: &EvalCtx<'_>) -> Result<Option<Bounds>> {
        let encode = |bound: &Option<(Expr, bool)>| -> Result<Option<(Datum, bool)>> {
            bound.as_ref().map(|(e, inclusive)| Ok((e.eval(ctx, &[])?, *inclusive))).transpose()
        };
        let (low, high) = (encode(&self.low)?, encode(&self.high)?);
        if [&low, &high].into_iter().flatten().any(|(value, _)| value.is_null()) {
            return Ok(None);
        }
        let (first, last) = if column.descending { (high, low) } else { (low, high) };
        let bytes = |(value, inclusive): (Datum, bool)| {
            let mut out = Vec::new();
            encode_key_datum(&mut out, &value, column.descending);
            (out, inclusive)
        };
        Ok(Some(Bounds {
            first: first.map(bytes),
            last: last.map(bytes),
            descending: column.descending,
        }))
    }
}

/// Sorts and deduplicates spans.
pub(super) fn sort_and_dedup(spans: impl IntoIterator<Item = Span>, reverse: bool) -> Vec<Span> {
    let mut spans: Vec<Span> = spans.into_iter().collect();
    spans.sort();
    spans.dedup();
    if reverse {
        spans.reverse();
    }
    spans
}

/// Returns the key columns that follow the [`key_prefixes`].
pub(super) fn key_columns(table: &TableDesc, fans_out: bool) -> &[KeyColumn] {
    if fans_out { table.declared_key() } else { &table.primary.key }
}

pub(super) fn key_prefixes(table: &TableDesc, fans_out: bool) -> Vec<Vec<u8>> {
    if fans_out {
        table.declared_key_prefixes()
    } else {
        vec![layout::index_prefix(table.id, table.primary.id)]
    }
}

struct Bounds {
    first: Option<(Vec<u8>, bool)>,
    last: Option<(Vec<u8>, bool)>,
    descending: bool,
}

fn push_range(spans: &mut Vec<Span>, prefix: &[u8], bounds: Option<&Bounds>) {
    let whole = layout::prefix_span(prefix);
    let Some(bounds) = bounds else {
        spans.push(whole);
        return;
    };
    let joined = |bytes: &[u8]| [prefix, bytes].concat();
    let after = |bytes: Vec<u8>| prim::prefix_end(&bytes).unwrap_or_else(|| whole.end.to_vec());
    let start = match &bounds.first {
        Some((bytes, true)) => joined(bytes),
        Some((bytes, false)) => after(joined(bytes)),
        // NULL matches no range, and sorts before every value of an ascending column.
        None if !bounds.descending => {
            let mut null = prefix.to_vec();
            prim::encode_null_asc(&mut null);
            after(null)
        }
        None => prefix.to_vec(),
    };
    let end = match &bounds.last {
        Some((bytes, true)) => after(joined(bytes)),
        Some((bytes, false)) => joined(bytes),
        None if bounds.descending => {
            let mut null = prefix.to_vec();
            prim::encode_null_desc(&mut null);
            null
        }
        None => whole.end.to_vec(),
    };
    if start < end {
        spans.push(Span::new(start, end));
    }
}

fn part_values(part: &KeyPart, ctx: &EvalCtx<'_>) -> Result<Vec<Datum>> {
    let mut values = match part {
        KeyPart::Equal(e) => vec![e.eval(ctx, &[])?],
        KeyPart::In(list) => list.iter().map(|e| e.eval(ctx, &[])).collect::<Result<_>>()?,
        KeyPart::AnyOf(e) => match e.eval(ctx, &[])? {
            Datum::Array(array) => array.items.clone(),
            _ => Vec::new(),
        },
        KeyPart::Slot(slot) => {
            ctx.slot_rows(*slot)?.set.iter().filter_map(|row| row.first()).cloned().collect()
        }
    };
    values.retain(|v| !v.is_null());
    Ok(values)
}

fn extend(prefixes: &[Vec<u8>], values: &[Datum], column: KeyColumn) -> Vec<Vec<u8>> {
    let mut out = Vec::with_capacity(prefixes.len() * values.len());
    for prefix in prefixes {
        for value in values {
            let mut key = Vec::with_capacity(prefix.len() + 12);
            key.extend_from_slice(prefix);
            encode_key_datum(&mut key, value, column.descending);
            out.push(key);
        }
    }
    out
}
