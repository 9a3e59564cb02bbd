//! Estimates of the share of rows that satisfy conditions, from statistics or from defaults.

use std::cell::Cell;
use std::collections::BTreeMap;

use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::distribution::{Distribution, FrequentValues};
use crdb_sql_catalog::elements::ColumnStatistics;
use crdb_sql_expr::{CmpOp, Env, EvalCtx, Expr};
use crdb_value::stack::maybe_grow;
use crdb_value::{Category, Datum, SqlType, TypeSpec};

use super::cost::float;
use crate::logical::ColumnId;
use crate::logical::scalar::{columns_of, reads, rename};
use crate::physical::{Padding, Scan, pattern_operands, required_prefix};

/// The assumed rows of a table without statistics, and of a source that is not a table.
pub(super) const DEFAULT_ROWS: f64 = 1000.0;
/// The assumed number of values in an array parameter, and of rows in a LIMIT with a parameter.
pub(super) const LIST_VALUES: f64 = 10.0;
/// The assumed share of rows that equal one value.
const EQUAL_SHARE: f64 = 0.01;
/// The assumed share of rows that pass one bound of a range, or match a pattern.
const BOUND_SHARE: f64 = 0.1;
/// The assumed share of rows in a range beyond the histogram. They are newer than the statistics.
const UNSEEN_SHARE: f64 = 0.001;
/// The assumed share of rows that pass any other condition.
pub(super) const OTHER_SHARE: f64 = 0.5;
/// The length from which a prefix that is not among the frequent ones is assumed to be rare.
const RARE_PREFIX_CHARS: usize = 3;
/// The factor by which a frequent value must exceed a rare one for the difference to matter.
const SKEW: f64 = 4.0;

pub(super) fn table_rows(table: &TableDesc) -> f64 {
    // A table that was empty at its ANALYZE has probably been filled since.
    let statistics = table.elements.statistics.as_ref().filter(|it| it.rows > 0);
    statistics.map_or(DEFAULT_ROWS, |it| float(it.rows))
}

/// The estimated values of a column. The default is that of a computed one.
#[derive(Clone, Copy, Default)]
pub(super) struct ColumnEstimate<'a> {
    pub(super) distinct: Option<f64>,
    /// The rows of its table.
    pub(super) table_rows: Option<f64>,
    null_share: Option<f64>,
    spec: Option<TypeSpec>,
    distribution: Option<&'a Distribution>,
    origin: Origin<'a>,
}

/// The source of the values that an estimate describes.
#[derive(Clone, Copy, Default)]
enum Origin<'a> {
    /// The column of a scan at a position. With `has_policy` its values stay hidden.
    Column {
        scan: &'a Scan,
        at: usize,
        has_policy: bool,
    },
    IndexedExpression,
    #[default]
    Other,
}

impl<'a> ColumnEstimate<'a> {
    /// Estimates a column of a table. With `has_policy` its values stay hidden, also from EXPLAIN.
    pub(super) fn of(scan: &'a Scan, at: usize, has_policy: bool) -> Option<Self> {
        let table = &*scan.table;
        let column = table.columns.get(at)?;
        let statistics = table.elements.statistics.iter().filter(|it| it.rows > 0);
        let stored = statistics.flat_map(|it| &it.columns).find(|it| it.column == column.id);
        let is_unique = table.is_primary_key(&[column.id])
            || table.elements.public_indexes().any(|index| index.is_unique_on(&[column.id]));
        let estimate = Self::of_values(table, column.spec, stored, (is_unique, has_policy));
        Some(Self {
            null_share: estimate.null_share.or((!column.nullable).then_some(0.0)),
            origin: Origin::Column { scan, at, has_policy },
            ..estimate
        })
    }

    fn of_values(
        table: &TableDesc,
        spec: TypeSpec,
        stored: Option<&'a ColumnStatistics>,
        (is_unique, has_policy): (bool, bool),
    ) -> Self {
        let rows = table_rows(table);
        let assumed = if spec.ty == SqlType::Bool { 2.0 } else { 1.0 / EQUAL_SHARE };
        let distinct = stored.map_or(assumed, |it| float(it.distinct.max(1)));
        Self {
            distinct: Some(if is_unique { rows } else { distinct }),
            table_rows: Some(rows),
            null_share: stored.map(|it| float(it.nulls) / rows),
            spec: Some(spec),
            distribution: stored.and_then(|it| it.distribution.as_ref()).filter(|_| !has_policy),
            origin: Origin::Other,
        }
    }

    /// Estimates an expression, if an index has it in its key.
    fn of_indexed(e: &Expr, columns: Columns<'_, 'a>) -> Option<Self> {
        let mut ids = Vec::new();
        e.columns(&mut ids);
        let first = columns(*ids.first()?)?;
        let Origin::Column { scan, has_policy, .. } = first.origin else { return None };
        if scan.indexes.iter().all(|it| it.expressions.is_empty()) {
            return None;
        }
        let position = |id| match columns(id)?.origin {
            Origin::Column { scan: own, at, .. } if std::ptr::eq(own, scan) => Some(at),
            _ => None,
        };
        let mut own = ids.iter().all(|id| position(*id).is_some()).then(|| e.clone())?;
        rename(&mut own, &position);
        let (index, part) = scan.indexes.iter().find_map(|index| {
            let found = index.described_expressions().find(|(it, _)| **it == own);
            found.map(|(_, part)| (&index.layout.desc, part))
        })?;
        let statistics = scan.table.elements.statistics.iter().filter(|it| it.rows > 0);
        let mut all = statistics.flat_map(|it| &it.expressions);
        let stored = all.find(|it| Some(&it.text) == part.expression.as_ref()).map(|it| &it.values);
        let spec = TypeSpec::plain(SqlType::from_stored_oid(part.type_oid)?);
        let is_unique = index.unique && index.key.len() == 1;
        let mut estimate = Self::of_values(&scan.table, spec, stored, (is_unique, has_policy));
        // An expression such as `lower(email)` keeps most values apart.
        if stored.is_none() && !is_unique && spec.ty != SqlType::Bool {
            estimate.distinct = estimate.distinct.zip(first.distinct).map(|(a, b)| a.max(b));
        }
        Some(Self { origin: Origin::IndexedExpression, ..estimate })
    }

    /// Returns the estimate for a column that only resembles this one.
    pub(super) fn without_values(self) -> Self {
        Self { distribution: None, origin: Origin::Other, ..self }
    }

    /// Returns the values that have more than `times` the rows of an average one, if any.
    pub(super) fn skewed_values(self, times: f64) -> Option<FrequentValues> {
        let distribution = self.distribution.filter(|_| !matches!(self.origin, Origin::Other))?;
        Some(distribution.values_above(times / self.distinct?)).filter(|it| !it.is_empty())
    }

    fn set_share(self) -> f64 {
        1.0 - self.null_share.unwrap_or(0.0)
    }

    /// Returns the share of the texts that have `length` characters in common, of which `frequent`
    /// looks up those with frequent prefixes.
    fn prefix_share(self, length: usize, frequent: impl FnOnce(&Distribution) -> f64) -> f64 {
        let Some(known) = self.distribution.filter(|it| it.prefixes.is_some()) else {
            return EQUAL_SHARE;
        };
        let rare = if length < RARE_PREFIX_CHARS { EQUAL_SHARE } else { UNSEEN_SHARE };
        rare.max(self.set_share() * frequent(known))
    }

    fn average_share(self) -> f64 {
        self.distinct.map_or(EQUAL_SHARE, |it| self.set_share() / it)
    }
}

/// A function that returns the estimate of a column, or `None` for one of an outer query.
pub(super) type Columns<'c, 'a> = &'c dyn Fn(ColumnId) -> Option<ColumnEstimate<'a>>;

/// Returns the estimate of an indexed expression, or of a column, also through a cast.
pub(super) fn estimate_of<'a>(e: &Expr, columns: Columns<'_, 'a>) -> ColumnEstimate<'a> {
    let of_column = |e: &Expr| if let Expr::Column(id) = e { columns(*id) } else { None };
    let estimate = match e {
        Expr::Column(_) => of_column(e),
        Expr::Cast { expr, .. } => ColumnEstimate::of_indexed(e, columns)
            .or_else(|| of_column(expr).map(|it| ColumnEstimate { origin: Origin::Other, ..it })),
        _ => ColumnEstimate::of_indexed(e, columns),
    };
    estimate.unwrap_or_default()
}

/// The source of all estimates for one statement.
pub(super) struct Estimator<'a> {
    env: &'a Env,
    /// The number of the first slot that has an estimate, and the rows of each.
    pub(super) slot_rows: (usize, Vec<f64>),
    /// The rows of each shared query that has been planned.
    pub(super) shared_rows: BTreeMap<usize, f64>,
    /// The number of the first slot with the keys of a lookup join, which counts as one key.
    pub(super) first_key_slot: usize,
    /// The number of rows by which the value of a parameter could exceed an estimate, if one could
    /// change it at all.
    pub(super) parameter_rows: Cell<Option<f64>>,
}

/// The bounds on one operand, as the shares of its values below them.
struct Interval<'e> {
    operand: &'e Expr,
    set_share: f64,
    low: f64,
    high: f64,
}

/// Returns the rows of the largest table that a condition reads. A scan may test them all, even if
/// a LIMIT makes it look cheap.
fn rows_tested(condition: &Expr, columns: Columns<'_, '_>) -> f64 {
    let tables = columns_of([condition]).into_iter().filter_map(|id| columns(id)?.table_rows);
    tables.fold(0.0, f64::max)
}

fn has_parameter(e: &Expr) -> bool {
    e.any(&mut |it| matches!(it, Expr::Param(_)))
}

impl<'a> Estimator<'a> {
    pub(super) fn new(env: &'a Env, first_slot: usize, first_key_slot: usize) -> Self {
        Self {
            env,
            slot_rows: (first_slot, Vec::new()),
            shared_rows: BTreeMap::new(),
            first_key_slot,
            parameter_rows: Cell::new(None),
        }
    }

    /// Records that an estimate had to guess the value of `e`, if that is a parameter's.
    pub(super) fn note_guess(&self, e: &Expr, rows: f64) {
        if has_parameter(e) {
            self.parameter_rows.set(Some(self.parameter_rows.get().unwrap_or(0.0).max(rows)));
        }
    }

    /// Records a CASE or a COALESCE in a condition that the values of parameters would remove.
    fn note_optional_filter(&self, condition: &Expr, columns: Columns<'_, '_>) {
        let operands = match condition {
            Expr::Compare(_, a, b) => [&**a, b],
            _ => [condition; 2],
        };
        let deciding = operands.into_iter().filter_map(|e| {
            match e {
                Expr::Case { branches, .. } => branches.first().map(|(when, _)| when),
                Expr::Coalesce(list) => list.first(),
                _ => None,
            }
            .filter(|it| it.is_row_independent() && !e.is_row_independent())
        });
        deciding.for_each(|it| self.note_guess(it, rows_tested(condition, columns)));
    }

    pub(super) fn rows_of_slot(&self, slot: usize) -> f64 {
        let (first, rows) = &self.slot_rows;
        match slot.checked_sub(*first).and_then(|at| rows.get(at)) {
            _ if slot >= self.first_key_slot => 1.0,
            rows => rows.copied().unwrap_or(LIST_VALUES),
        }
    }

    /// Returns the value of an expression if it is known now. A time such as `now()` counts, and so
    /// does the cast of a constant, as in every comparison with a `char(n)`.
    fn value(&self, e: &Expr, column: ColumnEstimate<'_>) -> Option<Datum> {
        let is_time = column.spec.is_some_and(|it| it.ty.category() == Category::DateTime);
        let is_cast = matches!(e, Expr::Cast { expr, .. } if matches!(**expr, Expr::Const(_)));
        match e {
            Expr::Const(value) => Some(value.clone()),
            e if is_cast || is_time && e.is_row_independent() => {
                e.eval(&EvalCtx::new(self.env), &[]).ok()
            }
            _ => None,
        }
    }

    /// Returns the share of rows that satisfy all conditions.
    pub(super) fn shares<'e>(
        &self,
        conditions: impl IntoIterator<Item = &'e Expr>,
        columns: Columns<'_, '_>,
    ) -> f64 {
        let (mut share, mut intervals) = (1.0, Vec::<Interval<'e>>::new());
        let mut texts = Vec::<(&Expr, &str)>::new();
        for condition in conditions {
            if let Some((operand, bound)) = Self::text_bound(condition, columns) {
                match texts.iter().find(|(known, _)| *known == operand) {
                    Some((_, other)) => {
                        let same = other.chars().zip(bound.chars()).take_while(|(a, b)| a == b);
                        let (low, high) = (bound.min(other), bound.max(other));
                        share *= estimate_of(operand, columns)
                            .prefix_share(same.count(), |it| it.share_between(low, high))
                            / BOUND_SHARE;
                    }
                    None => share *= BOUND_SHARE,
                }
                texts.push((operand, bound));
                continue;
            }
            let Some(new) = self.interval(condition, columns) else {
                share *= maybe_grow(|| self.share(condition, columns)).clamp(0.0, 1.0);
                continue;
            };
            match intervals.iter_mut().find(|it| it.operand == new.operand) {
                Some(it) => (it.low, it.high) = (it.low.max(new.low), it.high.min(new.high)),
                None => intervals.push(new),
            }
        }
        let width =
            |it: &Interval<'_>| if it.high > it.low { it.high - it.low } else { UNSEEN_SHARE };
        intervals.iter().fold(share, |share, it| share * it.set_share * width(it))
    }

    /// Reads a comparison as `operand op value`, where only the operand reads the row.
    fn comparison<'e>(
        condition: &'e Expr,
        columns: Columns<'_, '_>,
    ) -> Option<(&'e Expr, CmpOp, &'e Expr)> {
        let (op, a, b) = match condition {
            Expr::Compare(op, a, b) => (*op, a, b),
            Expr::Binary(op, a, b) => (op.comparison()?, a, b),
            _ => return None,
        };
        match [a, b].map(|e| reads(e, |id| columns(id).is_some())) {
            [true, false] => Some((a, op, b)),
            [false, true] => Some((b, op.swapped(), a)),
            _ => None,
        }
    }

    /// Reads a condition as a constant bound on a text, which has no histogram.
    fn text_bound<'e>(
        condition: &'e Expr,
        columns: Columns<'_, '_>,
    ) -> Option<(&'e Expr, &'e str)> {
        match Self::comparison(condition, columns)? {
            (_, CmpOp::Eq | CmpOp::NotEq, _) => None,
            (operand, _, Expr::Const(Datum::Text(bound))) => Some((operand, bound)),
            _ => None,
        }
    }

    /// Looks a bound up in its column's histogram.
    fn interval<'e>(&self, condition: &'e Expr, columns: Columns<'_, '_>) -> Option<Interval<'e>> {
        let (operand, op, bound) = Self::comparison(condition, columns)
            .filter(|(_, op, _)| !matches!(op, CmpOp::Eq | CmpOp::NotEq))?;
        let column = estimate_of(operand, columns);
        let histogram = column.distribution.filter(|it| !it.bounds.is_empty())?;
        self.note_guess(bound, column.table_rows.unwrap_or(0.0));
        let below = histogram
            .share_below(&self.value(bound, column)?, matches!(op, CmpOp::Gt | CmpOp::LtEq))?;
        let (low, high) =
            if matches!(op, CmpOp::Gt | CmpOp::GtEq) { (below, 1.0) } else { (0.0, below) };
        Some(Interval { operand, set_share: column.set_share(), low, high })
    }

    fn equal_share(&self, operand: &Expr, value: &Expr, columns: Columns<'_, '_>) -> f64 {
        let column = estimate_of(operand, columns);
        let Some((distribution, distinct)) = column.distribution.zip(column.distinct) else {
            return column.average_share();
        };
        if distribution.largest_share() > SKEW * distribution.rare_share(distinct) {
            self.note_guess(value, distribution.largest_share() * column.table_rows.unwrap_or(0.0));
        }
        let stored = match (operand, self.value(value, column), column.spec) {
            (Expr::Column(_), Some(value), _) => value,
            (_, Some(value), _) if matches!(column.origin, Origin::IndexedExpression) => value,
            (_, Some(value), Some(spec)) if spec.ty == SqlType::Bpchar => {
                Padding::of(spec, spec.ty).pad(&value)
            }
            _ => return column.average_share(),
        };
        column.set_share() * distribution.equal_share(&stored, distinct)
    }

    fn share(&self, condition: &Expr, columns: Columns<'_, '_>) -> f64 {
        let of = |e: &Expr| self.shares(e.and_operands(), columns);
        let is = |e: &Expr, value| self.equal_share(e, &Expr::Const(Datum::Bool(value)), columns);
        // The value of a pattern decides between a few keys and the whole table.
        if let Some((text, pattern)) = pattern_operands(condition) {
            self.note_guess(pattern, estimate_of(text, columns).table_rows.unwrap_or(0.0));
        }
        self.note_optional_filter(condition, columns);
        match condition {
            Expr::Const(value) => f64::from(u8::from(*value == Datum::Bool(true))),
            Expr::And(..) => of(condition),
            Expr::Or(..) => {
                // A branch such as `$1 IS NULL` disappears once its value is known.
                let branches = condition.or_operands();
                for optional in branches.iter().filter(|it| it.is_row_independent()) {
                    self.note_guess(optional, rows_tested(condition, columns));
                }
                1.0 - branches.into_iter().map(|it| 1.0 - of(it)).product::<f64>()
            }
            Expr::Column(id) if columns(*id).is_some_and(|it| it.spec.is_some()) => {
                is(condition, true)
            }
            Expr::Not(e) => (1.0 - of(e)).max(UNSEEN_SHARE),
            Expr::IsBool { expr, value, negated } if value != negated => of(expr),
            Expr::IsNull(e, negated) => {
                let nulls = estimate_of(e, columns).null_share.unwrap_or(EQUAL_SHARE);
                if *negated { 1.0 - nulls } else { nulls }
            }
            Expr::Compare(op, a, b) => match (Self::comparison(condition, columns), op) {
                (Some((operand, _, value)), CmpOp::Eq) => self.equal_share(operand, value, columns),
                (Some((operand, _, value)), CmpOp::NotEq) => {
                    1.0 - self.equal_share(operand, value, columns)
                }
                (Some(_), _) => BOUND_SHARE,
                (None, CmpOp::Eq) => estimate_of(a, columns)
                    .average_share()
                    .min(estimate_of(b, columns).average_share()),
                (None, _) => OTHER_SHARE,
            },
            Expr::Binary(..) if Self::comparison(condition, columns).is_some() => BOUND_SHARE,
            Expr::InList { expr, list, negated } => {
                let share: f64 =
                    list.iter().map(|value| self.equal_share(expr, value, columns)).sum();
                if *negated { (1.0 - share).max(UNSEEN_SHARE) } else { share }
            }
            Expr::Quantified { left, op: CmpOp::Eq, array, all: false } => match &**array {
                Expr::Const(Datum::Array(it)) => it
                    .items
                    .iter()
                    .map(|it| self.equal_share(left, &Expr::Const(it.clone()), columns))
                    .sum(),
                array => self.equal_share(left, array, columns) * LIST_VALUES,
            },
            Expr::InSlot { left, slot, op: CmpOp::Eq, all: false } => {
                let share: f64 =
                    left.iter().map(|e| estimate_of(e, columns).average_share()).product();
                share * self.rows_of_slot(*slot)
            }
            e if let Some((text, prefix)) = required_prefix(e) => estimate_of(text, columns)
                .prefix_share(prefix.chars().count(), |it| it.prefix_share(&prefix)),
            Expr::Call(function, args) if matches!(function.0.name, "like" | "ilike") => {
                match args.get(1) {
                    Some(Expr::Const(Datum::Text(pattern))) if !pattern.starts_with(['%', '_']) => {
                        EQUAL_SHARE
                    }
                    pattern => {
                        pattern.into_iter().for_each(|it| self.note_guess(it, 0.0));
                        BOUND_SHARE
                    }
                }
            }
            _ => OTHER_SHARE,
        }
    }
}
