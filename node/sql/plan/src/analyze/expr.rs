//! Analysis of scalar expressions: name resolution, typing and constant folding.

use crdb_settings::Dialect;
use crdb_sql_catalog::dialect_mark;
use crdb_sql_expr::func::syntax::{ILIKE, LIKE, SIMILAR};
use crdb_sql_expr::func::user_types::{ROW_IS_NOT_NULL, ROW_IS_NULL};
use crdb_sql_expr::func::{collate, integer_type};
use crdb_sql_expr::{Binding, CmpOp, FuncRef, semantics_of, srf_not_allowed};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{BinaryOp, Literal, UnaryOp};
use crdb_value::cast::{CastContext, check_int};
use crdb_value::system_names::DEFAULT_COLLATION;
use crdb_value::{
    Datum, Decimal, Interval, Result, SqlError, SqlState, SqlType, TypeSpec, bits, interval,
};

use super::Analyzer;
use super::comparison::no_operator;
use super::composite_types::{cast_to_record, is_record_type};
use super::operands::Operands;
use super::raw::{Raw, SharedOperands, Typed, boolean, has_srf, lower};
use super::scope::{Clause, Scope};
use super::types::{common_type, has_session_input};
use crate::logical::scalar::folded;

pub(super) fn comparison(op: &BinaryOp) -> Option<CmpOp> {
    Some(match op {
        BinaryOp::Eq => CmpOp::Eq,
        BinaryOp::NotEq => CmpOp::NotEq,
        BinaryOp::Lt => CmpOp::Lt,
        BinaryOp::LtEq => CmpOp::LtEq,
        BinaryOp::Gt => CmpOp::Gt,
        BinaryOp::GtEq => CmpOp::GtEq,
        _ => return None,
    })
}

impl Analyzer<'_> {
    /// Analyzes an expression.
    pub(super) fn expr(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        clause: Clause,
    ) -> Result<Typed> {
        self.count_terms(1)?;
        let typed = crdb_value::stack::maybe_grow(|| {
            self.deriving(e, |this| this.expr_inner(scope, e, clause))
        })?;
        Ok(self.fold(typed))
    }

    /// Folds a constant expression. See [`folded`].
    pub(super) fn fold(&mut self, typed: Typed) -> Typed {
        let simple = matches!(
            typed.expr,
            Raw::Binary(..)
                | Raw::Compare(..)
                | Raw::Call(..)
                | Raw::Cast { .. }
                | Raw::Array { .. }
        );
        if !simple || !typed.expr.is_constant() {
            return typed;
        }
        let e = lower(typed.expr.clone()).ok();
        match e.and_then(|e| folded(&e, self.info.env, &mut self.folded_bytes)) {
            Some(value) => Typed { expr: Raw::Const(value), ..typed },
            None => typed,
        }
    }

    fn expr_inner(&mut self, scope: &mut Scope, e: &ast::Expr, clause: Clause) -> Result<Typed> {
        match e {
            ast::Expr::Literal(literal, pos) => {
                let typed = literal_value(literal, *pos, self.dialect)?;
                self.bind(|it| it.add_literal(&typed.expr, *pos));
                Ok(typed)
            }
            ast::Expr::Column(reference) => self.column_or_function(scope, reference, clause),
            ast::Expr::Placeholder(number, pos) => self.param(*number, *pos),
            ast::Expr::Default(pos) => {
                Err(SqlError::syntax("DEFAULT is not allowed in this context").with_position(pos.0))
            }
            ast::Expr::Unary { op, expr, pos } => self.unary(scope, *op, expr, *pos, clause),
            ast::Expr::Binary { left, op, right, pos } => {
                self.binary(scope, left, op, right, *pos, clause)
            }
            ast::Expr::Is { expr, test, negated } => {
                self.analyze_is_test(scope, expr, *test, *negated, clause)
            }
            ast::Expr::IsDistinctFrom { left, right, negated, pos } => {
                self.is_distinct(scope, (left, right), *negated, *pos, clause).map(boolean)
            }
            ast::Expr::InList { expr, list, negated, pos } => {
                self.in_list(scope, expr, list, *negated, *pos, clause)
            }
            ast::Expr::Between { expr, low, high, symmetric, negated, pos } => {
                let test = self.between(scope, [expr, low, high], *symmetric, *pos, clause)?;
                Ok(boolean(if *negated { Raw::Not(Box::new(test)) } else { test }))
            }
            ast::Expr::Like { expr, pattern, kind, escape, negated, .. } => {
                self.like(scope, (expr, pattern, escape.as_deref()), *kind, *negated, clause)
            }
            ast::Expr::Case { operand, branches, otherwise, pos } => {
                self.case(scope, operand.as_deref(), branches, otherwise.as_deref(), *pos, clause)
            }
            ast::Expr::Cast { expr, ty, .. } => self.cast(scope, expr, ty, clause),
            ast::Expr::Collate { expr, collation, .. } => {
                self.collate(scope, expr, collation, clause)
            }
            ast::Expr::AtTimeZone { expr, zone, .. } => {
                self.at_time_zone(scope, expr, zone, clause)
            }
            ast::Expr::Array(items, pos) => {
                if items.is_empty() && self.has_postgres_overloads() {
                    return Err(SqlError::new(
                        SqlState::INDETERMINATE_DATATYPE,
                        "cannot determine type of empty array",
                    )
                    .with_hint(
                        "Explicitly cast to the desired type, for example ARRAY[]::integer[].",
                    )
                    .with_position(pos.0));
                }
                let items = self.exprs(scope, items, clause)?;
                self.array(items, *pos)
            }
            ast::Expr::Subscript { .. } => self.subscript(scope, e, clause),
            ast::Expr::Function(_) if dialect_mark::split(e).0.is_some() => {
                self.as_stored(e, |this, e| this.expr(scope, e, clause))
            }
            ast::Expr::Function(call) => self.function_call(scope, call, clause),
            ast::Expr::Row(items, _) => self.row(scope, items, clause),
            ast::Expr::Field { expr, field } => self.field(scope, expr, field, clause),
            ast::Expr::InSubquery { .. }
            | ast::Expr::Quantified(_)
            | ast::Expr::Subquery(..)
            | ast::Expr::Exists { .. }
            | ast::Expr::ArraySubquery(..) => self.subquery_expr(scope, e, clause),
        }
    }

    fn between(
        &mut self,
        scope: &mut Scope,
        [value, low, high]: [&ast::Expr; 3],
        is_symmetric: bool,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Raw> {
        if matches!(value, ast::Expr::Row(..)) && self.has_postgres_overloads() {
            let forward = self.row_between(scope, [value, low, high], pos, clause)?;
            if !is_symmetric {
                return Ok(forward);
            }
            let backward = self.row_between(scope, [value, high, low], pos, clause)?;
            return Ok(Raw::Or(Box::new(forward), Box::new(backward)));
        }
        let mut shared = SharedOperands::default();
        let value = shared.add(self.expr(scope, value, clause)?);
        let mut bounds = [self.expr(scope, low, clause)?, self.expr(scope, high, clause)?];
        let mut within = |[low, high]: [Typed; 2]| -> Result<Raw> {
            let from = self.compare(CmpOp::GtEq, value.clone(), low, pos)?;
            Ok(Raw::And(
                Box::new(from),
                Box::new(self.compare(CmpOp::LtEq, value.clone(), high, pos)?),
            ))
        };
        if !is_symmetric {
            return Ok(shared.around(within(bounds)?));
        }
        bounds = bounds.map(|it| shared.add(it));
        let forward = Box::new(within(bounds.clone())?);
        bounds.reverse();
        Ok(shared.around(Raw::Or(forward, Box::new(within(bounds)?))))
    }

    fn at_time_zone(
        &mut self,
        scope: &mut Scope,
        expr: &ast::Expr,
        zone: &ast::Expr,
        clause: Clause,
    ) -> Result<Typed> {
        let zone = self.expr(scope, zone, clause)?;
        let time = self.expr(scope, expr, clause)?;
        let time = match time.ty() {
            SqlType::Unknown | SqlType::Date => {
                Typed::new(self.coerce_implicit(time, SqlType::TimestampTz)?, SqlType::TimestampTz)
            }
            _ => time,
        };
        self.call_function("timezone", vec![zone, time])
    }

    fn cast(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        ty: &ast::TypeName,
        clause: Clause,
    ) -> Result<Typed> {
        if let ast::TypeModifiers::IntervalFields(fields, None) = &ty.modifiers
            && let ast::Expr::Literal(Literal::String(text), _) = e
            && ty.array_depth == 0
        {
            // A unit that is no field, such as `days`, is only that of a bare number.
            let is_number = text.trim().parse::<f64>().is_ok();
            let interval = match interval::typmod(fields, None) {
                Some(typmod) => Interval::parse_typed(text, typmod, self.semantics().is_postgres()),
                None if is_number => Interval::parse(&format!("{text} {fields}"), false),
                None => Interval::parse(text, false),
            };
            let typmod = interval::typmod(fields, None).unwrap_or(-1);
            let spec =
                self.common_spec(SqlType::Interval, &[TypeSpec::new(SqlType::Interval, typmod)]);
            return Ok(Typed::of(Raw::Const(Datum::Interval(interval?)), spec));
        }
        let spec = match self.cast_type(ty) {
            Err(_) if is_record_type(ty) && self.has_postgres_overloads() => {
                let value = self.expr(scope, e, clause)?;
                return cast_to_record(value, ty);
            }
            spec => spec?,
        };
        let is_string =
            |e: &ast::Expr| matches!(e, ast::Expr::Literal(Literal::String(_) | Literal::Null, _));
        let typed = match (e, spec.ty) {
            (ast::Expr::Array(items, _), SqlType::Array(elem))
                if elem.enum_type().is_some()
                    || self.has_postgres_overloads()
                    || has_session_input(*elem)
                        && (items.is_empty() || items.iter().any(is_string)) =>
            {
                Typed::new(self.cast_items(scope, items, spec.ty, clause)?, spec.ty)
            }
            _ => self.expr_for(scope, e, (spec.ty, CastContext::Explicit), clause)?,
        };
        Ok(Typed::of(self.coerce(typed, spec, CastContext::Explicit)?, spec))
    }

    pub(super) fn exprs(
        &mut self,
        scope: &mut Scope,
        items: &[ast::Expr],
        clause: Clause,
    ) -> Result<Vec<Typed>> {
        items.iter().map(|item| self.expr(scope, item, clause)).collect()
    }

    /// Analyzes an expression that must be boolean.
    pub(super) fn condition(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        clause: Clause,
        construct: &str,
    ) -> Result<Raw> {
        let typed = self.expr(scope, e, clause)?;
        self.boolean_argument(typed, e, construct)
    }

    /// Coerces the analyzed form of `e` to boolean.
    pub(super) fn boolean_argument(
        &mut self,
        typed: Typed,
        e: &ast::Expr,
        construct: &str,
    ) -> Result<Raw> {
        let ty = typed.ty();
        if !matches!(ty, SqlType::Bool | SqlType::Unknown) {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("argument of {construct} must be type boolean, not type {ty}"),
            )
            .with_position(e.pos().0));
        }
        self.coerce_implicit(typed, SqlType::Bool)
    }

    fn column_or_function(
        &mut self,
        scope: &mut Scope,
        reference: &ast::ColumnRef,
        clause: Clause,
    ) -> Result<Typed> {
        let column = self.resolve_column(scope, reference);
        // `current_schema` is the only function without parentheses that parses as a column.
        let name = &reference.column().value;
        match column {
            Err(error)
                if error.code == SqlState::UNDEFINED_COLUMN
                    && reference.qualifier().is_empty()
                    && name == "current_schema" =>
            {
                self.call_function(name, Vec::new())
            }
            Err(error) if error.code == SqlState::UNDEFINED_COLUMN => {
                let is_system = self.dialect.rules().has_version_15_catalogs
                    && ["ctid", "tableoid", "xmin", "xmax", "cmin", "cmax"].contains(&&**name);
                if let Some(row) = self.whole_row(scope, &reference.parts)? {
                    return Ok(row);
                }
                self.column_as_call(scope, reference, clause)?.ok_or_else(|| match is_system {
                    true => SqlError::unsupported(format!("the system column {name}"))
                        .with_position(reference.pos().0),
                    false => error,
                })
            }
            column => column,
        }
    }

    fn unary(
        &mut self,
        scope: &mut Scope,
        op: UnaryOp,
        e: &ast::Expr,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Typed> {
        if op == UnaryOp::Not {
            let condition = self.condition(scope, e, clause, "NOT")?;
            return Ok(boolean(Raw::Not(Box::new(condition))));
        }
        // The smallest int8 is in range only when parsed together with its sign.
        if let (UnaryOp::Minus, ast::Expr::Literal(Literal::Number(digits), _)) = (op, e) {
            return number_literal(&format!("-{digits}"), pos, self.dialect);
        }
        let typed = self.expr(scope, e, clause)?;
        self.prefix_operator(op, typed, pos)
    }

    fn binary(
        &mut self,
        scope: &mut Scope,
        left: &ast::Expr,
        op: &BinaryOp,
        right: &ast::Expr,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Typed> {
        if matches!(op, BinaryOp::And | BinaryOp::Or) {
            let name = op.as_str();
            let l = Box::new(self.condition(scope, left, clause, name)?);
            let r = Box::new(self.condition(scope, right, clause, name)?);
            return Ok(boolean(if *op == BinaryOp::And { Raw::And(l, r) } else { Raw::Or(l, r) }));
        }
        if let Some(op) = comparison(op)
            && let Some(rows) = self.row_comparison(scope, (left, op, right), pos, clause)?
        {
            return Ok(boolean(rows));
        }
        let l = self.expr(scope, left, clause)?;
        let r = self.expr(scope, right, clause)?;
        self.operator(op, l, r, pos)
    }

    fn analyze_is_test(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        test: ast::IsTest,
        negated: bool,
        clause: Clause,
    ) -> Result<Typed> {
        if test == ast::IsTest::Null {
            let typed = self.expr(scope, e, clause)?;
            self.check_determined(&typed)?;
            if let SqlType::Composite(_) = typed.ty() {
                let test = if negated { &ROW_IS_NOT_NULL } else { &ROW_IS_NULL };
                return Ok(boolean(Raw::Call(FuncRef::new(test), vec![typed.expr])));
            }
            let expr = if typed.ty() == SqlType::Unknown {
                self.coerce_implicit(typed, SqlType::Text)?
            } else {
                typed.expr
            };
            return Ok(boolean(Raw::IsNull(Box::new(expr), negated)));
        }
        let expr = Box::new(self.condition(scope, e, clause, "IS")?);
        Ok(boolean(match test {
            ast::IsTest::True => Raw::IsBool { expr, value: true, negated },
            ast::IsTest::False => Raw::IsBool { expr, value: false, negated },
            _ => Raw::IsNull(expr, negated),
        }))
    }

    fn like(
        &mut self,
        scope: &mut Scope,
        (e, pattern, escape): (&ast::Expr, &ast::Expr, Option<&ast::Expr>),
        kind: ast::LikeKind,
        negated: bool,
        clause: Clause,
    ) -> Result<Typed> {
        let (text, pattern) =
            (self.expr(scope, e, clause)?.keeping_padding(), self.expr(scope, pattern, clause)?);
        if (kind, text.ty(), escape.is_none()) == (ast::LikeKind::Like, SqlType::Bytea, true) {
            let op = BinaryOp::Other(if negated { "!~~" } else { "~~" }.to_owned());
            return self.operator(&op, text, pattern, e.pos());
        }
        let mut args = vec![text, pattern];
        let operands = Operands::of(&args);
        self.checked(operands.input(SqlType::Text))?;
        args.push(match escape {
            Some(escape) => self.expr(scope, escape, clause)?,
            None => Typed::new(Raw::Const(Datum::text("\\")), SqlType::Text),
        });
        for arg in &args {
            if !arg.ty().is_string() && arg.ty() != SqlType::Unknown {
                return Err(no_operator("~~", arg.ty(), SqlType::Text, e.pos()));
            }
        }
        let mut args: Vec<Raw> = args
            .into_iter()
            .map(|a| self.coerce_implicit(a, SqlType::Text))
            .collect::<Result<_>>()?;
        // An escape character that has a case would not survive `lower`.
        let has_plain_escape = matches!(args.last(), Some(Raw::Const(Datum::Text(it)))
            if it.bytes().all(|byte| byte.is_ascii_punctuation()));
        let entry = match kind {
            ast::LikeKind::Like => &LIKE,
            ast::LikeKind::ILike => match self.ilike_collation(operands)? {
                Some(DEFAULT_COLLATION) if has_plain_escape => {
                    for arg in args.iter_mut().take(2) {
                        let text = std::mem::replace(arg, Raw::Const(Datum::Null));
                        *arg = self.lower_case(DEFAULT_COLLATION, text)?;
                    }
                    &LIKE
                }
                Some(oid) => {
                    args.insert(1, Raw::Const(Datum::Oid(oid)));
                    &collate::ILIKE
                }
                None => &ILIKE,
            },
            ast::LikeKind::SimilarTo => self.pattern_collation("~", operands).map(|_| &SIMILAR)?,
        };
        let binding = Binding { semantics: self.semantics(), ..Binding::NONE };
        let call = Raw::Call(FuncRef::bound(entry, binding), args);
        Ok(boolean(if negated { Raw::Not(Box::new(call)) } else { call }))
    }

    fn case(
        &mut self,
        scope: &mut Scope,
        operand: Option<&ast::Expr>,
        branches: &[ast::CaseBranch],
        otherwise: Option<&ast::Expr>,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Typed> {
        let operand = operand.map(|o| self.expr(scope, o, clause)).transpose()?;
        let has_srf_operand = operand.as_ref().is_some_and(|it| has_srf(&it.expr));
        let mut shared = SharedOperands::default();
        let operand = operand.map(|it| shared.add(it));
        let mut conditions = Vec::new();
        let mut results = Vec::new();
        for branch in branches {
            conditions.push(match &operand {
                None => self.condition(scope, &branch.when, clause, "CASE/WHEN")?,
                Some(operand) => {
                    let when = self.expr(scope, &branch.when, clause)?;
                    self.compare(CmpOp::Eq, operand.clone(), when, pos)?
                }
            });
            results.push(self.expr(scope, &branch.then, clause)?);
        }
        results.push(match otherwise {
            Some(e) => self.expr(scope, e, clause)?,
            None => Typed::new(Raw::Const(Datum::Null), SqlType::Unknown),
        });
        if has_srf_operand || conditions.iter().chain(results.iter().map(|r| &r.expr)).any(has_srf)
        {
            return Err(srf_not_allowed("CASE").with_position(pos.0));
        }
        self.operands = Operands::of(&results);
        let mut types: Vec<SqlType> = results.iter().map(Typed::ty).collect();
        // PostgreSQL looks at the type of ELSE first.
        types.rotate_right(self.has_postgres_overloads().into());
        let ty = common_type("CASE", &types, self.semantics())?;
        let spec = self.case_spec(ty, &conditions, &results);
        let mut results =
            results.into_iter().map(|r| self.coerce_implicit(r, ty)).collect::<Result<Vec<_>>>()?;
        let otherwise = Box::new(results.pop().unwrap_or(Raw::Const(Datum::Null)));
        let branches = conditions.into_iter().zip(results).collect();
        Ok(Typed::of(shared.around(Raw::Case { branches, otherwise }), spec))
    }
}

/// Reads a number. A whole one has the dialect's integer type if it fits.
fn number_literal(digits: &str, pos: ast::Pos, dialect: Dialect) -> Result<Typed> {
    let integer = integer_type(dialect);
    let whole = digits.bytes().all(|b| b.is_ascii_digit() || b == b'-');
    if let (true, Ok(value)) = (whole, digits.parse::<i64>()) {
        let ty = if check_int(value, integer).is_ok() { integer } else { SqlType::Int8 };
        return Ok(Typed::new(Raw::Const(Datum::Int(value)), ty));
    }
    let value =
        Decimal::parse_under(digits, semantics_of(dialect)).map_err(|e| e.with_position(pos.0))?;
    Ok(Typed::new(Raw::Const(Datum::decimal(value)), SqlType::Numeric))
}

fn literal_value(literal: &Literal, pos: ast::Pos, dialect: Dialect) -> Result<Typed> {
    Ok(match literal {
        Literal::Null => Typed::new(Raw::Const(Datum::Null), SqlType::Unknown),
        Literal::Bool(b) => boolean(Raw::Const(Datum::Bool(*b))),
        Literal::Number(digits) => number_literal(digits, pos, dialect)?,
        Literal::String(s) => Typed::new(Raw::Const(Datum::text(s.as_str())), SqlType::Unknown),
        Literal::Bytes(b) => {
            Typed::new(Raw::Const(Datum::Bytes(b.as_slice().into())), SqlType::Bytea)
        }
        Literal::BitString(digits) => {
            Typed::new(Raw::Const(Datum::Bits(bits::parse(digits)?)), SqlType::Bit)
        }
    })
}
