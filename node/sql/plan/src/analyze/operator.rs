//! The resolution of operators other than comparisons.
//!
//! A dialect with PostgreSQL's overloads chooses from its table. The others try the operators of
//! release 0.1-10 first, by CockroachDB's rules.

use crdb_sql_expr::FuncRef;
use crdb_sql_expr::func::collate::{MATCH_ASCII, has_classes};
use crdb_sql_expr::func::operators::{self, ResolvedOperator};
use crdb_sql_expr::func::overload::NoOverload;
use crdb_sql_expr::func::syntax::{BIT_NOT, negation};
use crdb_sql_expr::func::{BinaryFn, Resolved, Source, op};
use crdb_sqlfront::ast::{self, BinaryOp, UnaryOp};
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::comparison::no_operator;
use super::expr::comparison;
use super::operands::Operands;
use super::raw::{Raw, Typed, boolean};

pub(super) fn unary_name(op: UnaryOp) -> &'static str {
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

fn operator_error(why: NoOverload, name: &str, types: &[SqlType], pos: ast::Pos) -> SqlError {
    let shown = match types {
        [left, right] if why == NoOverload::Undefined => {
            return no_operator(name, *left, *right, pos);
        }
        [left, right] => format!("{left} {name} {right}"),
        _ => format!("{name} {}", String::from_iter(types.iter().map(SqlType::to_string))),
    };
    let (state, problem) = match why {
        NoOverload::Undefined => (SqlState::UNDEFINED_FUNCTION, "does not exist"),
        NoOverload::Ambiguous | NoOverload::Undetermined => {
            (SqlState::AMBIGUOUS_FUNCTION, "is not unique")
        }
    };
    SqlError::new(state, format!("operator {problem}: {shown}")).with_position(pos.0)
}

impl Analyzer<'_> {
    /// Chooses from PostgreSQL's operators.
    fn choose_operator(
        &self,
        name: &str,
        types: &[SqlType],
        pos: ast::Pos,
    ) -> Result<ResolvedOperator> {
        // PostgreSQL also has these operators for text search and for geometric types.
        let is_text = |ty: &SqlType| ty.is_string() || *ty == SqlType::Unknown;
        match (name, types) {
            _ if !self.has_postgres_overloads() => {}
            ("@@", [_, _]) if types.iter().all(is_text) => {
                return Err(SqlError::unsupported("text search").with_position(pos.0));
            }
            ("?|", [SqlType::Unknown, SqlType::Unknown]) => {
                return Err(operator_error(NoOverload::Ambiguous, name, types, pos));
            }
            _ => {}
        }
        operators::choose(name, types, self.dialect).map_err(|why| {
            let why = if self.has_postgres_overloads() { why } else { NoOverload::Undefined };
            operator_error(why, name, types, pos)
        })
    }

    /// Calls the function of an operator that has one, or else returns the coerced operands.
    fn apply_chosen(
        &mut self,
        chosen: &ResolvedOperator,
        operands: Vec<Typed>,
    ) -> Result<std::result::Result<Typed, Vec<Typed>>> {
        if let Some(entry) = chosen.operator.function {
            let args =
                chosen.args.iter().enumerate().map(|(at, ty)| (Source::Given(at), *ty)).collect();
            return self
                .bind_call(Resolved { entry, args, result: chosen.result }, operands, (false, None))
                .map(Ok);
        }
        let coerced = |(operand, ty): (Typed, &SqlType)| {
            Ok(Typed::new(self.coerce_implicit(operand, *ty)?, *ty))
        };
        operands.into_iter().zip(&chosen.args).map(coerced).collect::<Result<_>>().map(Err)
    }

    /// Analyzes a prefix operator other than NOT.
    pub(super) fn prefix_operator(
        &mut self,
        op: UnaryOp,
        mut operand: Typed,
        pos: ast::Pos,
    ) -> Result<Typed> {
        let (name, ty) = (unary_name(op), operand.ty());
        if self.has_postgres_overloads() || op == UnaryOp::BitNot && ty.is_new_in_0_2() {
            let chosen = self.choose_operator(name, &[ty], pos)?;
            match self.apply_chosen(&chosen, vec![operand.clone()])? {
                Ok(call) => return Ok(call),
                Err(mut coerced) => operand = coerced.pop().unwrap_or(operand),
            }
        } else if (op, ty) == (UnaryOp::Minus, SqlType::Unknown) {
            operand = Typed::new(self.coerce_implicit(operand, SqlType::Float8)?, SqlType::Float8);
        }
        let ty = operand.ty();
        let function = match op {
            UnaryOp::Plus if ty.is_number() || ty == SqlType::Interval => return Ok(operand),
            UnaryOp::Abs => return self.call_function("abs", vec![operand]),
            UnaryOp::SquareRoot => return self.call_function("sqrt", vec![operand]),
            UnaryOp::CubeRoot => return self.call_function("cbrt", vec![operand]),
            UnaryOp::Minus => negation(ty),
            UnaryOp::BitNot => ty.is_int().then_some(&BIT_NOT),
            UnaryOp::Plus | UnaryOp::Not => None,
        };
        let function =
            function.ok_or_else(|| operator_error(NoOverload::Undefined, name, &[ty], pos))?;
        Ok(Typed::new(Raw::Call(FuncRef::new(function), vec![operand.expr]), ty))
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
        if let Some(matched) = self.collated_pattern(op, [&l, &r], pos)? {
            return Ok(matched);
        }
        let (name, types) = (op.as_str(), [l.ty(), r.ty()]);
        if let Some(function) = op::array_concat(l.ty(), r.ty())
            .filter(|_| name == "||" && !self.has_postgres_overloads())
        {
            return self.call_function(function, vec![l, r]);
        }
        let is_new = name != "||" && types.iter().any(|ty| ty.is_new_in_0_2())
            || types
                .iter()
                .all(|ty| matches!(ty, SqlType::Bit | SqlType::Varbit | SqlType::Unknown))
                && types != [SqlType::Unknown; 2];
        if let Some(found) = self
            .released_operator(name, types)
            .filter(|_| !self.has_postgres_overloads() && !is_new)
        {
            return self.apply_binary(found, l, r);
        }
        let chosen = self.choose_operator(name, &types, pos)?;
        let [l, r] = match self.apply_chosen(&chosen, vec![l, r])?.map_err(<[Typed; 2]>::try_from) {
            Ok(call) => return Ok(call),
            Err(coerced) => {
                coerced.map_err(|_| SqlError::internal("an operator lost an operand"))?
            }
        };
        let found = self.released_operator(name, [l.ty(), r.ty()]);
        let found =
            found.ok_or_else(|| operator_error(NoOverload::Undefined, name, &types, pos))?;
        Ok(Typed::new(self.apply_binary(found.for_postgres(), l, r)?.expr, chosen.result))
    }

    /// Analyzes `~~*` or `!~~*` as a match of the lower cases, if a collation maps those. Checks
    /// the collations of the other operators on patterns.
    fn collated_pattern(
        &mut self,
        op: &BinaryOp,
        operands: [&Typed; 2],
        pos: ast::Pos,
    ) -> Result<Option<Typed>> {
        let is_text = |it: &&Typed| it.ty().is_string() || it.ty() == SqlType::Unknown;
        if op::pattern_op(op.as_str()).is_none() || !operands.iter().all(is_text) {
            return Ok(None);
        }
        let Some((exact, oid)) = self.pattern_collation(op.as_str(), Operands::of(operands))?
        else {
            return self.regex_of_bytes(op.as_str(), operands);
        };
        let mut lowered = |it: Typed| -> Result<Typed> {
            let text = self.coerce_implicit(it, SqlType::Text)?;
            Ok(Typed::new(self.lower_case(oid, text)?, SqlType::Text))
        };
        let [text, pattern] = operands.map(Typed::clone);
        let (text, pattern) = (lowered(text.keeping_padding())?, lowered(pattern)?);
        self.operator(&BinaryOp::Other(exact.to_owned()), text, pattern, pos).map(Some)
    }

    /// Analyzes the match of a regular expression under a collation of bytes, if that may matter.
    fn regex_of_bytes(&mut self, name: &str, operands: [&Typed; 2]) -> Result<Option<Typed>> {
        let [text, pattern] = operands;
        let is_plain =
            matches!(&pattern.expr, Raw::Const(Datum::Text(it)) if !has_classes(name, it));
        if is_plain || !self.matches_ascii(name, Operands::of(operands))? {
            return Ok(None);
        }
        let args = vec![
            Raw::Const(Datum::text(name)),
            self.coerce_implicit(text.clone().keeping_padding(), SqlType::Text)?,
            self.coerce_implicit(pattern.clone(), SqlType::Text)?,
        ];
        Ok(Some(boolean(Raw::Call(FuncRef::new(&MATCH_ASCII), args))))
    }

    /// Resolves an operator of release 0.1-10, or its correction.
    fn released_operator(&self, name: &str, [left, right]: [SqlType; 2]) -> Option<BinaryFn> {
        let found = op::binary(op::NAMES.split(' ').find(|it| *it == name)?, left, right)?;
        let is_corrected = !self.keeps_released_results
            && (found.left != SqlType::Int8 || self.has_postgres_overloads());
        op::narrow_shift(found.name, found.left).filter(|_| is_corrected).or(Some(found))
    }

    fn apply_binary(&mut self, found: BinaryFn, l: Typed, r: Typed) -> Result<Typed> {
        let l = if op::pattern_op(found.name).is_some() { l.keeping_padding() } else { l };
        // Concatenation accepts any type and casts it to text.
        let context =
            if found.name == "||" { CastContext::Explicit } else { CastContext::Assignment };
        let left = self.coerce(l, TypeSpec::plain(found.left), context)?;
        let right = self.coerce(r, TypeSpec::plain(found.right), context)?;
        Ok(Typed::new(Raw::Binary(found, Box::new(left), Box::new(right)), found.result))
    }
}
