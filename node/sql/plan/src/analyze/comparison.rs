//! Analysis of comparisons: of values, of rows, and with lists.

use crdb_sql_expr::CmpOp;
use crdb_sql_expr::func::{BinaryFn, op};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, Semantics, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::collate::{SortKeys, ordered};
use super::operands::Operands;
use super::raw::{Raw, SharedOperands, Typed, Unplanned, boolean, has_effects, has_srf};
use super::scope::{Clause, Scope};
use super::types::common_type;

/// The most fields of a row comparison such as `<` that become one chain, which nests for each.
const CHAINED_FIELDS_MAX: usize = 100;

pub(super) fn no_operator(name: &str, left: SqlType, right: SqlType, pos: ast::Pos) -> SqlError {
    if left.is_row() && right.is_row() && left != right {
        return SqlError::unsupported(format!("{left} {name} {right} in this place"))
            .with_hint("Cast both sides to one composite type.")
            .with_position(pos.0);
    }
    SqlError::new(
        SqlState::UNDEFINED_FUNCTION,
        format!("operator does not exist: {left} {name} {right}"),
    )
    .with_hint(
        "No operator matches the given name and argument types. You might need to add explicit type \
         casts.",
    )
    .with_position(pos.0)
}

pub(super) fn unequal_rows_error(pos: ast::Pos) -> SqlError {
    SqlError::syntax("unequal number of entries in row expressions").with_position(pos.0)
}

/// Whether an expression reads a column of its own query, even through a subquery.
fn reads_own_column(e: &Raw) -> bool {
    e.any(&mut |part| match part {
        Raw::Column(_) => true,
        Raw::Unplanned(Unplanned::Subquery(it), _) => !it.outer_columns.is_empty(),
        _ => false,
    })
}

impl Analyzer<'_> {
    /// Coerces both operands to the type in which they are compared.
    pub(super) fn coerce_for_comparison(
        &mut self,
        l: Typed,
        r: Typed,
        name: &str,
        pos: ast::Pos,
    ) -> Result<(Raw, Raw)> {
        let (l, r) = self.as_records(l, r)?;
        let (lt, rt) = (l.ty(), r.ty());
        if lt == rt {
            self.check_fields_comparable(l.spec)?;
        }
        // Record comparison does not coerce fields, so their types must be equal.
        if (lt, rt) == (SqlType::Record, SqlType::Record) {
            let types = |it: &Typed| {
                self.fields(it.clone())
                    .map(|all| all.iter().map(|(_, it)| it.ty()).collect::<Vec<_>>())
            };
            if types(&l)? != types(&r)? {
                return Err(SqlError::unsupported("comparing records whose fields differ in type")
                    .with_position(pos.0));
            }
        }
        let operands = Operands::of([&l, &r]);
        let (l, r) = (self.coerce_to_char(l, rt)?, self.coerce_to_char(r, lt)?);
        let ty = self.comparison_type(lt, rt).ok_or_else(|| no_operator(name, lt, rt, pos))?;
        self.determinate(operands.input(ty), "string comparison")?;
        let left = self.coerce(l, TypeSpec::plain(ty), CastContext::Assignment);
        let right = self.coerce(r, TypeSpec::plain(ty), CastContext::Assignment);
        match (left, right) {
            (Ok(l), Ok(r)) => Ok((self.compared(l, (lt, ty)), self.compared(r, (rt, ty)))),
            (Err(e), _) | (_, Err(e)) => Err(e.with_position(pos.0)),
        }
    }

    /// Completes an operand of a comparison that was coerced from one type to another. As in
    /// PostgreSQL, a date or a local time can then be compared although it is out of range.
    pub(super) fn compared(&self, mut operand: Raw, (from, to): (SqlType, SqlType)) -> Raw {
        use SqlType::{Date, Timestamp, TimestampTz};
        if let Raw::Cast { semantics, .. } = &mut operand {
            match (from.element(), to.element()) {
                (Date, Timestamp | TimestampTz) => *semantics = self.semantics(),
                // This comparison fails in no dialect.
                (Timestamp, TimestampTz) => *semantics = Semantics::Postgres,
                _ => {}
            }
        }
        operand
    }

    /// Types a literal or a `varchar` as `char(n)` if the other operand is one, so that trailing
    /// spaces are ignored.
    pub(super) fn coerce_to_char(&mut self, typed: Typed, other: SqlType) -> Result<Typed> {
        let is_varchar = typed.ty() == SqlType::Varchar && !self.keeps_padding;
        if other != SqlType::Bpchar || !(is_varchar || typed.ty() == SqlType::Unknown) {
            return Ok(typed);
        }
        Ok(Typed::new(self.coerce_implicit(typed, other)?, other))
    }

    pub(super) fn compare(&mut self, op: CmpOp, l: Typed, r: Typed, pos: ast::Pos) -> Result<Raw> {
        let (l, r) = self.as_records(l, r)?;
        let ty = self.comparison_type(l.ty(), r.ty());
        let keys = ty
            .map(|ty| self.comparison_keys(op, Operands::of([&l, &r]), ty))
            .transpose()?
            .flatten();
        let (l, r) = self.coerce_for_comparison(l, r, op.as_str(), pos)?;
        let (l, r) = (ordered(keys, l), ordered(keys, r));
        let ty = keys.map(SortKeys::key_type).or(ty).filter(|_| self.semantics().is_postgres());
        Ok(match ty.and_then(|ty| BinaryFn::postgres_order(op, ty)) {
            Some(op) => Raw::Binary(op, Box::new(l), Box::new(r)),
            None => Raw::Compare(op, Box::new(l), Box::new(r)),
        })
    }

    /// Returns the type in which the dialect compares two operands, if it can.
    fn comparison_type(&self, left: SqlType, right: SqlType) -> Option<SqlType> {
        use SqlType::{Array, Interval, Time};
        match (left, right) {
            (Array(_), Array(_)) if self.has_postgres_overloads() && left != right => None,
            (Time, Interval) | (Interval, Time) if self.has_postgres_overloads() => Some(Interval),
            _ => op::comparison_type(left, right).map(|ty| self.literal_type(ty, [left, right])),
        }
    }

    /// Returns the type that an untyped one of two `operands` gets when they are compared as `ty`.
    /// PostgreSQL has no operators of `varchar`.
    pub(super) fn literal_type(&self, ty: SqlType, operands: [SqlType; 2]) -> SqlType {
        let is_text = ty == SqlType::Varchar && operands.contains(&SqlType::Unknown);
        if is_text && self.has_postgres_overloads() { SqlType::Text } else { ty }
    }

    /// Analyzes a comparison of two rows, each a constructor or, beside one, a subquery. Returns
    /// `None` for any other operands.
    pub(super) fn row_comparison(
        &mut self,
        scope: &mut Scope,
        (left, op, right): (&ast::Expr, CmpOp, &ast::Expr),
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Option<Raw>> {
        use ast::Expr::{Row, Subquery};
        let has_columns = |query: &ast::Query| match &query.body {
            ast::QueryBody::Select(it) => {
                !matches!(it.items.as_slice(), [ast::SelectItem::Expr { .. }])
            }
            _ => true,
        };
        let mut shared = SharedOperands::default();
        let (left, right) = match (left, right) {
            (Row(left, _), Row(right, _)) => {
                (self.row_values(scope, left, clause)?, self.row_values(scope, right, clause)?)
            }
            (Row(left, _), Subquery(query, _))
                if self.has_postgres_overloads() || has_columns(query) =>
            {
                self.gate("a comparison of a row with a subquery")?;
                let left = self.row_values(scope, left, clause)?;
                let row = self.row_subquery(scope, query, clause)?;
                (left, self.fields(shared.add(row))?.into_iter().map(|(_, it)| it).collect())
            }
            _ => return Ok(None),
        };
        // Only an ordering reads its operands twice.
        let mut once =
            |it| if matches!(op, CmpOp::Eq | CmpOp::NotEq) { it } else { shared.add(it) };
        let left = left.into_iter().map(&mut once).collect();
        let right = right.into_iter().map(&mut once).collect();
        Ok(Some(shared.around(self.compare_rows(left, right, op, pos)?)))
    }

    /// Analyzes BETWEEN on a row constructor as its comparisons, which go field by field.
    pub(super) fn row_between(
        &mut self,
        scope: &mut Scope,
        [row, low, high]: [&ast::Expr; 3],
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Raw> {
        let mut compare =
            |op, bound| match self.row_comparison(scope, (row, op, bound), pos, clause)? {
                Some(test) => Ok(test),
                None => {
                    let (row, bound) =
                        (self.expr(scope, row, clause)?, self.expr(scope, bound, clause)?);
                    self.compare(op, row, bound, pos)
                }
            };
        Ok(Raw::And(Box::new(compare(CmpOp::GtEq, low)?), Box::new(compare(CmpOp::LtEq, high)?)))
    }

    /// Expands `(a, b) op (c, d)` into comparisons of the columns.
    fn compare_rows(
        &mut self,
        left: Vec<Typed>,
        right: Vec<Typed>,
        op: CmpOp,
        pos: ast::Pos,
    ) -> Result<Raw> {
        if left.is_empty() && right.is_empty() && self.has_postgres_overloads() {
            return Err(SqlError::unsupported("comparing rows without fields").with_position(pos.0));
        }
        if left.len() != right.len() || left.is_empty() {
            return Err(unequal_rows_error(pos));
        }
        let pairs: Vec<(Typed, Typed)> = left.into_iter().zip(right).collect();
        match op {
            CmpOp::Eq => self.equal_fields(pairs, pos),
            CmpOp::NotEq => Ok(Raw::Not(Box::new(self.equal_fields(pairs, pos)?))),
            _ => self.ordered_fields(pairs, op, pos),
        }
    }

    fn equal_fields(&mut self, pairs: Vec<(Typed, Typed)>, pos: ast::Pos) -> Result<Raw> {
        let mut all = Vec::new();
        for (l, r) in pairs {
            all.push(self.compare(CmpOp::Eq, l, r, pos)?);
        }
        Ok(Raw::all_of(all).unwrap_or(Raw::Const(Datum::Bool(true))))
    }

    /// Expands a comparison such as `<` into `a < c OR (a = c AND (b < d OR ..))`.
    fn ordered_fields(
        &mut self,
        mut pairs: Vec<(Typed, Typed)>,
        op: CmpOp,
        pos: ast::Pos,
    ) -> Result<Raw> {
        let strict = match op {
            CmpOp::LtEq => CmpOp::Lt,
            CmpOp::GtEq => CmpOp::Gt,
            other => other,
        };
        if pairs.len() > CHAINED_FIELDS_MAX {
            // The same formula holds for the two halves, and keeps the depth logarithmic.
            let back = pairs.split_off(pairs.len() / 2);
            let front = self.ordered_fields(pairs.clone(), strict, pos)?;
            let equal = self.equal_fields(pairs, pos)?;
            let tail = Raw::And(Box::new(equal), Box::new(self.ordered_fields(back, op, pos)?));
            return Ok(Raw::Or(Box::new(front), Box::new(tail)));
        }
        let last = pairs.len() - 1;
        let mut result = None;
        for (i, (l, r)) in pairs.into_iter().enumerate().rev() {
            let here =
                self.compare(if i == last { op } else { strict }, l.clone(), r.clone(), pos)?;
            result = Some(match result {
                None => here,
                Some(rest) => {
                    let equal = self.compare(CmpOp::Eq, l, r, pos)?;
                    let tail = Raw::And(Box::new(equal), Box::new(rest));
                    Raw::Or(Box::new(here), Box::new(tail))
                }
            });
        }
        result.ok_or_else(|| SqlError::internal("an empty row comparison"))
    }

    pub(super) fn in_list(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        list: &[ast::Expr],
        negated: bool,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Typed> {
        if let ast::Expr::Row(left, _) = e {
            let mut equalities = Vec::with_capacity(list.len());
            for item in list {
                let ast::Expr::Row(right, _) = item else {
                    if self.has_postgres_overloads() {
                        let row = self.expr(scope, e, clause)?;
                        let record = self.expr(scope, item, clause)?;
                        equalities.push(self.compare(CmpOp::Eq, row, record, pos)?);
                        continue;
                    }
                    return Err(SqlError::syntax("a row can only be in a list of rows")
                        .with_position(pos.0));
                };
                let (left, right) =
                    (self.row_values(scope, left, clause)?, self.row_values(scope, right, clause)?);
                equalities.push(self.compare_rows(left, right, CmpOp::Eq, pos)?);
            }
            let any = Raw::any_of(equalities).unwrap_or(Raw::Const(Datum::Bool(false)));
            return Ok(boolean(if negated { Raw::Not(Box::new(any)) } else { any }));
        }
        if self.has_postgres_overloads() {
            return self.postgres_in_list(scope, (e, list), negated, pos, clause).map(boolean);
        }
        let value = self.expr(scope, e, clause)?;
        let items = self.exprs(scope, list, clause)?;
        let items = self.with_padding_of(value.ty(), items)?;
        let is_char = |item: &Typed| item.ty() == SqlType::Bpchar;
        let is_mixed = items.iter().any(is_char) && !items.iter().all(is_char);
        if value.ty() != SqlType::Varchar || !is_mixed || self.keeps_padding {
            return self.typed_in_list(value, items, negated, pos).map(boolean);
        }
        // The value loses its trailing spaces only beside the items of type `char(n)`.
        let mut shared = SharedOperands::default();
        let (value, (chars, rest)) = (shared.add(value), items.into_iter().partition(is_char));
        let first = self.typed_in_list(value.clone(), chars, false, pos)?;
        let any = Raw::Or(Box::new(first), Box::new(self.typed_in_list(value, rest, false, pos)?));
        Ok(boolean(shared.around(if negated { Raw::Not(Box::new(any)) } else { any })))
    }

    /// Analyzes an IN list as PostgreSQL does. The items without columns stay a list if they have
    /// a common type. Each other item is a comparison of its own, after that list.
    fn postgres_in_list(
        &mut self,
        scope: &mut Scope,
        (e, list): (&ast::Expr, &[ast::Expr]),
        negated: bool,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Raw> {
        let value = self.expr(scope, e, clause)?;
        let items = self.exprs(scope, list, clause)?;
        let common = self.list_type(value.ty(), &items);
        let (mut listed, mut others) = (Vec::new(), Vec::new());
        for item in items {
            match common.filter(|_| !reads_own_column(&item.expr)) {
                Some(ty) => {
                    let collation = item.collation;
                    let expr = self.coerce_implicit(item, ty)?;
                    listed.push(Typed { collation, ..Typed::new(expr, ty) });
                }
                None => others.push(item),
            }
        }
        if others.is_empty() {
            return self.typed_in_list(value, listed, negated, pos);
        }
        if others.iter().chain([&value]).any(|it| has_srf(&it.expr)) {
            let message = "argument of IN must not return a set";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_position(pos.0));
        }
        // Each comparison evaluates the left side again, which only a volatile one can show.
        let is_repeated = value.expr.is_volatile() || has_effects(&value.expr);
        let (mut shared, mut tests) = (SharedOperands::default(), Vec::new());
        let value = if is_repeated || list.len() == 1 { value } else { shared.add(value) };
        if !listed.is_empty() {
            tests.push(self.typed_in_list(value.clone(), listed, false, pos)?);
        }
        for item in others {
            let left = match is_repeated && !tests.is_empty() {
                true => self.expr(scope, e, clause)?,
                false => value.clone(),
            };
            tests.push(self.compare(CmpOp::Eq, left, item, pos)?);
        }
        let any = Raw::any_of(tests).unwrap_or(Raw::Const(Datum::Bool(false)));
        Ok(shared.around(if negated { Raw::Not(Box::new(any)) } else { any }))
    }

    /// Returns the element type of the array that PostgreSQL makes of the items of an IN list that
    /// read no column. It makes none of a single item, of arrays or of records.
    fn list_type(&self, left: SqlType, items: &[Typed]) -> Option<SqlType> {
        let (mut types, semantics) = (vec![left], self.semantics());
        types.extend(items.iter().filter(|it| !reads_own_column(&it.expr)).map(Typed::ty));
        let common = common_type("IN", &types, semantics).ok()?;
        let converts = |ty: &SqlType| {
            *ty == SqlType::Unknown
                || semantics.cast_context(*ty, common) == Some(CastContext::Implicit)
        };
        let is_element = !matches!(common, SqlType::Array(_) | SqlType::Record);
        (types.len() > 2 && is_element && types.iter().all(converts)).then_some(common)
    }

    /// Converts the items of an IN list that read no column to the type of its left side, if they
    /// are at least two. As in PostgreSQL, that side alone then decides on padding.
    fn with_padding_of(&mut self, left: SqlType, items: Vec<Typed>) -> Result<Vec<Typed>> {
        use SqlType::{Bpchar, Text, Varchar};
        let (from, to) = match left {
            Varchar if !self.keeps_padding => (Bpchar, Text),
            Bpchar if !self.keeps_padding => (Text, Bpchar),
            _ => return Ok(items),
        };
        let is_listed = |it: &Typed| !it.expr.any(&mut |e| matches!(e, Raw::Column(_)));
        let is_list = items.iter().filter(|it| is_listed(it)).nth(1).is_some();
        let converted = |it: Typed| match is_list && it.ty() == from && is_listed(&it) {
            true => Ok(Typed::new(self.coerce_implicit(it, to)?, to)),
            false => Ok(it),
        };
        items.into_iter().map(converted).collect()
    }

    fn typed_in_list(
        &mut self,
        value: Typed,
        mut items: Vec<Typed>,
        negated: bool,
        pos: ast::Pos,
    ) -> Result<Raw> {
        let mut ty = value.ty();
        // Untyped literals take the common type of the other operands.
        for item in items.iter().filter(|item| item.ty() != SqlType::Unknown) {
            ty = op::comparison_type(ty, item.ty())
                .ok_or_else(|| no_operator("=", value.ty(), item.ty(), pos))?;
        }
        let operands = Operands::of(items.iter().chain([&value]));
        self.determinate(operands.input(ty), "string comparison")?;
        let others = value.ty();
        let value = match !self.keeps_padding && items.iter().all(|it| it.ty() == SqlType::Bpchar) {
            true => self.coerce_to_char(value, SqlType::Bpchar)?,
            false => value,
        };
        items = items.into_iter().map(|i| self.coerce_to_char(i, others)).collect::<Result<_>>()?;
        ty = op::comparison_type(ty, SqlType::Unknown).unwrap_or(ty);
        let to = TypeSpec::plain(ty);
        let expr = self.coerce(value, to, CastContext::Assignment)?;
        let (expr, mut list) = (self.compared(expr, (others, ty)), Vec::new());
        for item in items {
            let (from, item) = (item.ty(), self.coerce(item, to, CastContext::Assignment)?);
            // Two dates beyond the range of timestamps would be equal.
            let are_dates = from == others && from == SqlType::Date;
            list.push(if are_dates { item } else { self.compared(item, (from, ty)) });
        }
        Ok(Raw::InList { expr: Box::new(expr), list, negated })
    }
}
