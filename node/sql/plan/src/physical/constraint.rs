//! Index constraints: key spans derived from equalities, lists and ranges on a prefix of the key.
//!
//! In an implicitly partitioned table, a condition on the declared key alone *fans out*: it yields
//! its spans once under each listed value of the implicit columns.

use crdb_keys::{Key, Span, encoding as prim, layout};
use crdb_sql_catalog::encoding::encode_key_datum;
use crdb_sql_catalog::{KeyColumn, TableDesc};
use crdb_sql_expr::{CmpOp, EvalCtx, Expr};
use crdb_value::{Datum, Result, SqlError, SqlState};

use super::key_space::KeySpace;

/// The values allowed for one key column.
#[derive(Clone, Debug)]
enum KeyPart {
    Equal(Expr),
    Null,
    In(Vec<Expr>),
    AnyOf(Expr),
    /// The rows of an uncorrelated subquery. There may be too many to use, so the filter is kept
    /// too.
    Slot(usize),
}

/// A constraint on a prefix of an index's key. Its expressions read no table row.
#[derive(Clone, Debug, Default)]
pub struct Constraint {
    /// Whether `parts` starts at the declared key, after the implicit columns.
    fans_out: bool,
    parts: Vec<KeyPart>,
    /// The bounds on the column after `parts`, each with a flag that is true if it is inclusive.
    low: Option<(Expr, bool)>,
    high: Option<(Expr, bool)>,
}

/// The result of a constraint that allows at most one row.
#[derive(Clone, Debug)]
pub enum Point {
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

fn column_condition(condition: &Expr, column: &Expr) -> Option<ColumnCondition> {
    let is_column = |e: &Expr| e == column;
    let equals =
        |value| Some(ColumnCondition::KeyPart(KeyPart::Equal(Expr::Const(Datum::Bool(value)))));
    match condition {
        _ if is_column(condition) => equals(true),
        Expr::Not(e) if is_column(e) => equals(false),
        Expr::IsBool { expr, value, negated: false } if is_column(expr) => equals(*value),
        Expr::IsNull(e, false) if is_column(e) => Some(ColumnCondition::KeyPart(KeyPart::Null)),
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
    /// Builds a constraint on the primary index, and removes the conditions that it fully covers
    /// from `conditions`.
    ///
    /// An IN list that would give more than `max` keys stays a filter. Conditions on a subquery's
    /// rows and on later key columns also stay, because [`Constraint::spans`] ignores them if the
    /// subquery returns too many rows.
    pub(crate) fn extract(table: &TableDesc, max: usize, conditions: &mut Vec<Expr>) -> Self {
        let stored = KeySpace { table, index: None, fans_out: false };
        if !table.has_listed_prefixes() {
            return Self::on_key(stored, max, conditions);
        }
        let mut rest = conditions.clone();
        let direct = Self::on_key(stored, max, conditions);
        let declared = KeySpace { fans_out: true, ..stored };
        let fanned = Self::on_key(declared, max, &mut rest);
        let narrower = if direct.is_full() {
            !fanned.is_full()
        } else {
            direct.parts.len() < table.implicit_key().len() && fanned.is_point_lookup(declared)
        };
        if !narrower {
            return direct;
        }
        *conditions = rest;
        fanned
    }

    /// Like [`Self::extract`], for any index.
    pub(super) fn on_key(space: KeySpace<'_>, max: usize, conditions: &mut Vec<Expr>) -> Self {
        let mut constraint = Self { fans_out: space.fans_out, ..Self::default() };
        let mut points = space.prefix_count();
        let mut is_certain = true;
        for key in &space.key() {
            let position = conditions
                .iter()
                .enumerate()
                .filter_map(|(i, c)| match column_condition(c, key) {
                    Some(ColumnCondition::KeyPart(KeyPart::Equal(_))) => Some((0, i)),
                    Some(ColumnCondition::KeyPart(_)) => Some((1, i)),
                    _ => None,
                })
                .min();
            if let Some((_, at)) = position {
                if let Some(ColumnCondition::KeyPart(KeyPart::In(list))) =
                    conditions.get(at).and_then(|c| column_condition(c, key))
                {
                    points = points.saturating_mul(list.len());
                    if points > max {
                        break;
                    }
                }
                let condition = conditions.remove(at);
                if let Some(ColumnCondition::KeyPart(part)) = column_condition(&condition, key) {
                    is_certain &= !matches!(part, KeyPart::Slot(_));
                    constraint.parts.push(part);
                }
                if !is_certain {
                    conditions.push(condition);
                }
                continue;
            }
            // After a range, keys are not ordered by the next column, so the constraint ends here.
            conditions.retain(|condition| match column_condition(condition, key) {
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

    /// Whether the whole index is scanned.
    pub fn is_full(&self) -> bool {
        self.parts.is_empty() && self.low.is_none() && self.high.is_none()
    }

    /// Whether every key column is constrained to a list of values. NULL does not count, because it
    /// is not unique.
    pub(super) fn is_point_lookup(&self, space: KeySpace<'_>) -> bool {
        self.parts.len() == space.columns().len()
            && !self.parts.iter().any(|it| matches!(it, KeyPart::Null))
    }

    /// Whether every key column has a single value, so that at most one row matches.
    pub(super) fn is_single_key(&self, space: KeySpace<'_>) -> bool {
        self.is_point_lookup(space) && self.parts.iter().all(|it| matches!(it, KeyPart::Equal(_)))
    }

    /// Lists the number of values of each constrained key column, with 0 for NULL and `None` if it
    /// is known only at run time.
    pub(super) fn value_counts(&self) -> impl Iterator<Item = Option<usize>> {
        self.parts.iter().map(|part| match part {
            KeyPart::Null => Some(0),
            KeyPart::Equal(_) => Some(1),
            KeyPart::In(list) => Some(list.len()),
            KeyPart::AnyOf(_) | KeyPart::Slot(_) => None,
        })
    }

    /// Returns the number of bounds on the column after those with listed values.
    pub(super) fn bound_count(&self) -> usize {
        usize::from(self.low.is_some()) + usize::from(self.high.is_some())
    }

    /// Whether the scan reads under each listed value of the implicit columns.
    pub(crate) fn fans_out(&self) -> bool {
        self.fans_out
    }

    /// Returns the number of leading key columns that have a single value.
    pub(crate) fn equal_columns(&self) -> usize {
        self.parts
            .iter()
            .take_while(|p| !self.fans_out && matches!(p, KeyPart::Equal(_) | KeyPart::Null))
            .count()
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
        format!("prefix of {} {key} column(s)", self.parts.len() + self.bound_count().min(1))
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
    pub(super) fn spans(
        &self,
        space: KeySpace<'_>,
        ctx: &EvalCtx<'_>,
        reverse: bool,
    ) -> Result<Vec<Span>> {
        if self.is_full() {
            return Ok(vec![space.span()]);
        }
        let mut prefixes = space.prefixes();
        let mut key = space.columns().iter();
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
        if self.is_point_lookup(space) {
            for mut prefix in prefixes {
                prim::encode_uvarint(&mut prefix, 0);
                spans.push(Span::point(prefix));
            }
        } else {
            let bounds = match key.next().filter(|_| self.bound_count() > 0) {
                Some(column) => match self.bounds(*column, ctx)? {
                    // A NULL bound matches no row.
                    None => return Ok(Vec::new()),
                    bounds => bounds,
                },
                None => None,
            };
            for prefix in prefixes {
                push_range(&mut spans, &prefix, bounds.as_ref());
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
        KeyPart::Null => return Ok(vec![Datum::Null]),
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
