//! Analysis of scalar expressions: name resolution, typing and constant folding.

use crdb_sql_expr::func::syntax::{BIT_NOT, ILIKE, LIKE, SIMILAR, negation};
use crdb_sql_expr::func::{BinaryFn, op};
use crdb_sql_expr::{CmpOp, FuncRef, srf_not_allowed};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{BinaryOp, Literal, UnaryOp};
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Decimal, Interval, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::comparison::no_operator;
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

/// Returns the spelling of a built-in operator as a static string.
fn operator_name(op: &BinaryOp) -> Option<&'static str> {
    op::NAMES.split(' ').find(|it| *it == op.as_str())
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
        let typed = crdb_value::stack::maybe_grow(|| self.expr_inner(scope, e, clause))?;
        Ok(self.fold(typed))
    }

    /// Folds a constant expression. See [`folded`].
    fn fold(&mut self, typed: Typed) -> Typed {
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
            Some(value) => Typed { expr: Raw::Const(value), spec: typed.spec },
            None => typed,
        }
    }

    fn expr_inner(&mut self, scope: &mut Scope, e: &ast::Expr, clause: Clause) -> Result<Typed> {
        match e {
            ast::Expr::Literal(literal, pos) => {
                let typed = literal_value(literal, *pos)?;
                self.bind(|it| it.add_literal(&typed.expr, *pos));
                Ok(typed)
            }
            ast::Expr::Column(reference) => self.column_or_function(scope, reference),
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
            ast::Expr::Between { expr, low, high, negated, pos } => {
                let mut shared = SharedOperands::default();
                let value = shared.add(self.expr(scope, expr, clause)?);
                let low = self.expr(scope, low, clause)?;
                let high = self.expr(scope, high, clause)?;
                let from = self.compare(CmpOp::GtEq, value.clone(), low, *pos)?;
                let to = self.compare(CmpOp::LtEq, value, high, *pos)?;
                let both = shared.around(Raw::And(Box::new(from), Box::new(to)));
                Ok(boolean(if *negated { Raw::Not(Box::new(both)) } else { both }))
            }
            ast::Expr::Like { expr, pattern, kind, escape, negated, .. } => {
                self.like(scope, (expr, pattern, escape.as_deref()), *kind, *negated, clause)
            }
            ast::Expr::Case { operand, branches, otherwise, pos } => {
                self.case(scope, operand.as_deref(), branches, otherwise.as_deref(), *pos, clause)
            }
            ast::Expr::Cast { expr, ty, .. } => self.cast(scope, expr, ty, clause),
            ast::Expr::Collate { expr, collation, .. } => {
                crdb_sql_catalog::collation::find(collation)?;
                self.expr(scope, expr, clause)
            }
            ast::Expr::AtTimeZone { expr, zone, .. } => {
                self.at_time_zone(scope, expr, zone, clause)
            }
            ast::Expr::Array(items, pos) => {
                let items = self.exprs(scope, items, clause)?;
                self.array(items, *pos)
            }
            ast::Expr::Subscript { expr, subscript } => {
                self.subscript(scope, expr, subscript, clause)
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
            && let Some(typmod) = crdb_value::interval::typmod(fields, None)
            && ty.array_depth == 0
        {
            let interval = Interval::parse_typed(text, typmod, false)?;
            return Ok(Typed::new(Raw::Const(Datum::Interval(interval)), SqlType::Interval));
        }
        let spec = self.cast_type(ty)?;
        let is_string =
            |e: &ast::Expr| matches!(e, ast::Expr::Literal(Literal::String(_) | Literal::Null, _));
        let typed = match (e, spec.ty) {
            (ast::Expr::Array(items, _), SqlType::Array(elem))
                if matches!(elem, SqlType::Enum(_))
                    || has_session_input(*elem)
                        && (items.is_empty() || items.iter().any(is_string)) =>
            {
                let items = self.exprs(scope, items, clause)?;
                Typed::new(self.cast_items(items, *elem)?, spec.ty)
            }
            _ => self.expr(scope, e, clause)?,
        };
        Ok(Typed { expr: self.coerce(typed, spec, CastContext::Explicit)?, spec })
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
                self.whole_row(scope, &reference.parts)?.ok_or(error)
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
            return number_literal(&format!("-{digits}"), pos);
        }
        let typed = self.expr(scope, e, clause)?;
        let ty = typed.ty();
        let undefined = || {
            SqlError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("operator does not exist: {} {ty}", unary_name(op)),
            )
            .with_position(pos.0)
        };
        match op {
            UnaryOp::Plus if ty.is_number() || ty == SqlType::Interval => Ok(typed),
            UnaryOp::Minus => {
                let (ty, typed) = if ty == SqlType::Unknown {
                    let expr = self.coerce_implicit(typed, SqlType::Float8)?;
                    (SqlType::Float8, Typed::new(expr, SqlType::Float8))
                } else {
                    (ty, typed)
                };
                let entry = negation(ty).ok_or_else(undefined)?;
                Ok(Typed::new(Raw::Call(FuncRef(entry), vec![typed.expr]), ty))
            }
            UnaryOp::BitNot if ty.is_int() => {
                Ok(Typed::new(Raw::Call(FuncRef(&BIT_NOT), vec![typed.expr]), ty))
            }
            UnaryOp::Abs => self.call_function("abs", vec![typed]),
            UnaryOp::SquareRoot => self.call_function("sqrt", vec![typed]),
            UnaryOp::CubeRoot => self.call_function("cbrt", vec![typed]),
            _ => Err(undefined()),
        }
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

    pub(super) fn operator(
        &mut self,
        op: &BinaryOp,
        l: Typed,
        r: Typed,
        pos: ast::Pos,
    ) -> Result<Typed> {
        if let Some(cmp) = comparison(op) {
            return self.compare(cmp, l, r, pos).map(boolean);
        }
        let (lt, rt) = (l.ty(), r.ty());
        let missing = || no_operator(op.as_str(), lt, rt, pos);
        let name = operator_name(op).ok_or_else(missing)?;
        if let Some(function) = op::array_concat(lt, rt).filter(|_| name == "||") {
            return self.call_function(function, vec![l, r]);
        }
        let found = op::binary(name, lt, rt).ok_or_else(missing)?;
        let l = if op::pattern_op(name).is_some() { l.keeping_padding() } else { l };
        self.apply_binary(found, l, r)
    }

    fn apply_binary(&mut self, found: BinaryFn, l: Typed, r: Typed) -> Result<Typed> {
        // Concatenation accepts any type and casts it to text.
        let context =
            if found.name == "||" { CastContext::Explicit } else { CastContext::Assignment };
        let left = self.coerce(l, TypeSpec::plain(found.left), context)?;
        let right = self.coerce(r, TypeSpec::plain(found.right), context)?;
        Ok(Typed::new(Raw::Binary(found, Box::new(left), Box::new(right)), found.result))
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
        let text = self.expr(scope, e, clause)?.keeping_padding();
        let mut args = vec![text, self.expr(scope, pattern, clause)?];
        args.push(match escape {
            Some(escape) => self.expr(scope, escape, clause)?,
            None => Typed::new(Raw::Const(Datum::text("\\")), SqlType::Text),
        });
        for arg in &args {
            if !arg.ty().is_string() && arg.ty() != SqlType::Unknown {
                return Err(no_operator("~~", arg.ty(), SqlType::Text, e.pos()));
            }
        }
        let args = args
            .into_iter()
            .map(|a| self.coerce_implicit(a, SqlType::Text))
            .collect::<Result<_>>()?;
        let entry = match kind {
            ast::LikeKind::Like => &LIKE,
            ast::LikeKind::ILike => &ILIKE,
            ast::LikeKind::SimilarTo => &SIMILAR,
        };
        let call = Raw::Call(FuncRef(entry), args);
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
        let types: Vec<SqlType> = results.iter().map(Typed::ty).collect();
        let ty = common_type("CASE", &types)?;
        let mut results =
            results.into_iter().map(|r| self.coerce_implicit(r, ty)).collect::<Result<Vec<_>>>()?;
        let otherwise = Box::new(results.pop().unwrap_or(Raw::Const(Datum::Null)));
        let branches = conditions.into_iter().zip(results).collect();
        Ok(Typed::new(shared.around(Raw::Case { branches, otherwise }), ty))
    }
}

fn unary_name(op: UnaryOp) -> &'static str {
    match op {
        UnaryOp::Not => "NOT",
        UnaryOp::Minus => "-",
        UnaryOp::Plus => "+",
        UnaryOp::BitNot => "~",
        UnaryOp::SquareRoot => "|/",
        UnaryOp::CubeRoot => "||/",
        UnaryOp::Abs => "@",
    }
}

fn number_literal(digits: &str, pos: ast::Pos) -> Result<Typed> {
    let whole = digits.bytes().all(|b| b.is_ascii_digit() || b == b'-');
    if let (true, Ok(value)) = (whole, digits.parse::<i64>()) {
        return Ok(Typed::new(Raw::Const(Datum::Int(value)), SqlType::Int8));
    }
    let value = Decimal::parse(digits).map_err(|e| e.with_position(pos.0))?;
    Ok(Typed::new(Raw::Const(Datum::decimal(value)), SqlType::Numeric))
}

fn literal_value(literal: &Literal, pos: ast::Pos) -> Result<Typed> {
    Ok(match literal {
        Literal::Null => Typed::new(Raw::Const(Datum::Null), SqlType::Unknown),
        Literal::Bool(b) => boolean(Raw::Const(Datum::Bool(*b))),
        Literal::Number(digits) => number_literal(digits, pos)?,
        Literal::String(s) => Typed::new(Raw::Const(Datum::text(s.as_str())), SqlType::Unknown),
        Literal::Bytes(b) => {
            Typed::new(Raw::Const(Datum::Bytes(b.as_slice().into())), SqlType::Bytea)
        }
        Literal::BitString(_) => {
            return Err(SqlError::unsupported("bit strings").with_position(pos.0));
        }
    })
}
