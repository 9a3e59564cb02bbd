//! Analysis of array constructors, of subscripts, and of the assignments to those.

use crdb_sql_expr::func::array::{ELEMENT, SET_ELEMENT, SET_SLICE, SLICE, STACK};
use crdb_sql_expr::func::{Builtin, int_at, str_at};
use crdb_sql_expr::{Binding, FuncRef};
use crdb_sqlfront::ast::{self, Subscript};
use crdb_value::cast::CastContext;
use crdb_value::{ArrayValue, Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::composite::integer;
use super::domains::element_spec;
use super::raw::{Raw, Typed};
use super::scope::{Clause, Scope};
use super::types::common_type;

/// `name[index]`, which counts bytes from 0. A byte that is not a character reads as empty.
static NAME_BYTE: Builtin = Builtin::new("[]", &[], SqlType::QChar, |_, args| {
    let at = usize::try_from(int_at(args, 1)).ok().filter(|at| *at < 64);
    Ok(at.map_or(Datum::Null, |at| Datum::text(str_at(args, 0).get(at..=at).unwrap_or_default())))
});

/// Returns a call of a function that has to know the type `result`.
pub(super) fn array_call(function: &'static Builtin, args: Vec<Raw>, result: SqlType) -> Raw {
    Raw::Call(FuncRef::bound(function, Binding { result, ..Binding::NONE }), args)
}

fn is_slice(subscripts: &[&Subscript]) -> bool {
    subscripts.iter().any(|it| matches!(it, Subscript::Slice(..)))
}

fn not_array_error(ty: SqlType, pos: ast::Pos) -> SqlError {
    let message = format!("cannot subscript type {ty} because it is not an array");
    SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_position(pos.0)
}

impl Analyzer<'_> {
    /// Analyzes `ARRAY[items]`. Items that are arrays give it a further dimension.
    pub(super) fn array(&mut self, items: Vec<Typed>, pos: ast::Pos) -> Result<Typed> {
        self.check_array_items(items.iter().map(|it| it.spec))?;
        let types: Vec<SqlType> = items.iter().map(Typed::ty).collect();
        let elem = common_type("ARRAY", &types, self.semantics())?;
        let shared = self.common_spec(elem, &Vec::from_iter(items.iter().map(|it| it.spec)));
        let items =
            items.into_iter().map(|i| self.coerce_implicit(i, elem)).collect::<Result<_>>()?;
        if let SqlType::Array(_) = elem {
            self.gate("an array of several dimensions")?;
            let spec = self.with_modifier_of(shared, elem);
            return Ok(Typed::of(array_call(&STACK, items, elem), spec));
        }
        let array = elem.array_of().ok_or_else(|| {
            SqlError::unsupported(format!("an array of {elem}")).with_position(pos.0)
        })?;
        let spec = match shared.domain_oid() {
            Some(domain) => TypeSpec { ty: array, domain: domain + 1, ..shared },
            None => self.with_modifier_of(shared, array),
        };
        Ok(Typed::of(Raw::Array { elem, items }, spec))
    }

    /// Analyzes `ARRAY[items]` in a cast to the type `array`. As in PostgreSQL, each item is cast,
    /// so that a literal is bound to its value.
    pub(super) fn cast_items(
        &mut self,
        scope: &mut Scope,
        items: &[ast::Expr],
        array: SqlType,
        clause: Clause,
    ) -> Result<Raw> {
        let item = |item: &ast::Expr| match item {
            ast::Expr::Array(inner, _) => {
                Ok(Typed::new(self.cast_items(scope, inner, array, clause)?, array))
            }
            other => self.expr_for(scope, other, (array.element(), CastContext::Explicit), clause),
        };
        let items: Vec<Typed> =
            crdb_value::stack::maybe_grow(|| items.iter().map(item).collect::<Result<_>>())?;
        self.check_array_items(items.iter().map(|it| it.spec))?;
        let is_nested = items.iter().any(|it| matches!(it.ty(), SqlType::Array(_)));
        let ty = TypeSpec::plain(if is_nested { array } else { array.element() });
        let items = items
            .into_iter()
            .map(|it| self.coerce(it, ty, CastContext::Explicit))
            .collect::<Result<_>>()?;
        if !is_nested {
            return Ok(Raw::Array { elem: ty.ty, items });
        }
        self.gate("an array of several dimensions").map(|()| array_call(&STACK, items, array))
    }

    /// Analyzes an expression with subscripts.
    pub(super) fn subscript(
        &mut self,
        scope: &mut Scope,
        mut e: &ast::Expr,
        clause: Clause,
    ) -> Result<Typed> {
        let mut subscripts: Vec<&Subscript> = Vec::new();
        while let ast::Expr::Subscript { expr, subscript, is_chained } = e {
            // In the released dialects, a subscript after a slice applies to that slice.
            let is_open =
                matches!(**subscript, Subscript::Index(_)) || self.has_postgres_overloads();
            if !is_open && !subscripts.is_empty() {
                break;
            }
            subscripts.insert(0, subscript);
            e = expr;
            if !is_chained {
                break;
            }
        }
        let whole = self.expr(scope, e, clause)?;
        let (given, pos) = (whole.ty(), e.pos());
        // The result is named after the array, whatever subqueries its subscripts have.
        let name = self.subquery_column.take();
        let result = match (given.vector_as_array(), subscripts.as_slice()) {
            (SqlType::Name, [Subscript::Index(at)]) => {
                let at = self.expr(scope, at, clause)?;
                let args = vec![whole.expr, self.coerce_implicit(at, SqlType::Int8)?];
                Ok(Typed::new(Raw::Call(FuncRef::new(&NAME_BYTE), args), SqlType::QChar))
            }
            (SqlType::Jsonb, _) if !is_slice(&subscripts) => {
                self.json_subscripts(scope, whole, (&subscripts, pos), clause)
            }
            (ty @ SqlType::Array(_), _) => {
                let spec = match element_spec(self.snapshot, whole.spec) {
                    plain if plain.domain == 0 => self.with_modifier_of(whole.spec, plain.ty),
                    domain => domain,
                };
                let slice = self.with_modifier_of(whole.spec, ty);
                if subscripts.len() > 1 {
                    self.gate("an array of several dimensions")?;
                }
                let operands = self.subscript_operands(scope, given, &subscripts, clause)?;
                let args = [vec![whole.expr], operands].concat();
                Ok(match <[Raw; 2]>::try_from(args) {
                    Ok([array, at]) => {
                        Typed::of(Raw::Subscript(Box::new(array), Box::new(at)), spec)
                    }
                    Err(args) if is_slice(&subscripts) => {
                        Typed::of(array_call(&SLICE, args, ty), slice)
                    }
                    Err(args) => Typed::of(array_call(&ELEMENT, args, ty), spec),
                })
            }
            _ => Err(not_array_error(given, pos)),
        };
        self.subquery_column = name;
        result
    }

    /// Analyzes the subscripts of an array of type `ty`: one operand for each, or two if any is a
    /// slice.
    fn subscript_operands(
        &mut self,
        scope: &mut Scope,
        ty: SqlType,
        subscripts: &[&Subscript],
        clause: Clause,
    ) -> Result<Vec<Raw>> {
        let mut index = |e: Option<&ast::Expr>, default: i64| {
            let Some(e) = e else { return Ok(Raw::Const(Datum::Int(default))) };
            let index = self.expr(scope, e, clause)?;
            let index = self.rebase_subscript(ty, index, 1)?;
            match self.has_postgres_overloads() {
                true => self.coerce(index, TypeSpec::plain(SqlType::Int4), CastContext::Assignment),
                false => self.coerce_implicit(index, SqlType::Int8),
            }
        };
        if subscripts.len() > ArrayValue::DIMENSIONS_MAX {
            let (count, max) = (subscripts.len(), ArrayValue::DIMENSIONS_MAX);
            let message =
                format!("number of array dimensions ({count}) exceeds the maximum allowed ({max})");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
        }
        let mut operands = Vec::new();
        for subscript in subscripts {
            match subscript {
                Subscript::Index(at) if is_slice(subscripts) => {
                    operands.extend([index(None, 1)?, index(Some(at), 1)?])
                }
                Subscript::Index(at) => operands.push(index(Some(at), 1)?),
                Subscript::Slice(from, to) => operands
                    .extend([index(from.as_ref(), i64::MIN)?, index(to.as_ref(), i64::MAX)?]),
            }
        }
        Ok(operands)
    }

    fn json_subscripts(
        &mut self,
        scope: &mut Scope,
        whole: Typed,
        (subscripts, pos): (&[&Subscript], ast::Pos),
        clause: Clause,
    ) -> Result<Typed> {
        self.gate("a subscript of jsonb")?;
        // As a path, a string may stand for an array's index, and a number for an object's key.
        let mut steps = Vec::new();
        for subscript in subscripts {
            let Subscript::Index(at) = subscript else { continue };
            let at = self.expr(scope, at, clause)?;
            if !(at.ty().is_int() || at.ty().is_string() || at.ty() == SqlType::Unknown) {
                let message = format!("subscript type {} is not supported", at.ty());
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("Cast the subscript to an integer or to text.")
                    .with_position(pos.0));
            }
            let at = self.coerce(at, TypeSpec::plain(SqlType::Text), CastContext::Explicit)?;
            steps.push(Typed::new(at, SqlType::Text));
        }
        let path = self.array(steps, pos)?;
        self.operator(&ast::BinaryOp::JsonGetPath, whole, path, pos)
    }

    /// Returns the value of `array` after `SET array[subscript]... = value`.
    pub(super) fn assign_elements(
        &mut self,
        scope: &mut Scope,
        array: Typed,
        (subscripts, value): (&[Subscript], &ast::Expr),
    ) -> Result<Typed> {
        let (ty, subscripts, clause) =
            (array.ty(), Vec::from_iter(subscripts), Clause::Plain("UPDATE"));
        let (function, takes) = match ty {
            SqlType::Array(_) if is_slice(&subscripts) => (&SET_SLICE, ty),
            SqlType::Array(elem) => (&SET_ELEMENT, *elem),
            SqlType::Jsonb => {
                return Err(SqlError::unsupported("assignment to a subscript of jsonb")
                    .with_hint("Use jsonb_set."));
            }
            _ => return Err(not_array_error(ty, value.pos())),
        };
        if let ast::Expr::Default(pos) = value {
            return Err(
                SqlError::unsupported("DEFAULT for a part of an array").with_position(pos.0)
            );
        }
        let value = self.expr_for(scope, value, (takes, CastContext::Assignment), clause)?;
        // Only the new elements are checked, so that a gap is NULL even for a NOT NULL domain.
        let (wanted, result) = match array.spec.is_array_of_domain() {
            true if takes == ty => (array.spec, array.spec),
            true => (element_spec(self.snapshot, array.spec), array.spec),
            false => (TypeSpec::plain(takes), TypeSpec::plain(ty)),
        };
        let value = self.coerce(value, wanted, CastContext::Assignment)?;
        let args =
            [vec![array.expr, value], self.subscript_operands(scope, ty, &subscripts, clause)?]
                .concat();
        Ok(Typed::of(array_call(function, args, ty), result))
    }

    /// Adds `by` to a subscript if `of` is a vector type. Vectors count from 0, and arrays from 1.
    pub(super) fn rebase_subscript(&mut self, of: SqlType, index: Typed, by: i64) -> Result<Typed> {
        if of == of.vector_as_array() {
            return Ok(index);
        }
        self.operator(&ast::BinaryOp::Plus, index, integer(by), ast::Pos::UNKNOWN)
    }
}
