//! The implicit casts of a stored expression, written out.
//!
//! To change the type of a column, PostgreSQL prints the expressions that read it and analyzes that
//! text again. The text has the type of each literal, and the casts that operators and functions
//! gave their operands, but no cast that did nothing. [`CastWriter`] makes a text of that meaning.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sql_catalog::dialect_mark::{marked, split};
use crdb_sql_catalog::shown_default::cast_name;
use crdb_sql_catalog::{CatalogData, TableDesc};
use crdb_sql_expr::func::{Arg, Call, Source, op, operators, resolve};
use crdb_sqlfront::ast::{self, BinaryOp, Expr, UnaryOp};
use crdb_value::names::quote_ident;
use crdb_value::stack::maybe_grow;
use crdb_value::{Result, SqlError, SqlType, TypeSpec};

use crate::analyze::Analyzer;
use crate::analyze::call::function_name;
use crate::analyze::expr::comparison;
use crate::analyze::index::parse_stored;
use crate::analyze::operator::unary_name;
use crate::analyze::raw::Typed;
use crate::analyze::types::common_type;

/// Returns a cast of `e` that can be stored in any dialect.
pub(super) fn cast_to(catalog: &CatalogData, e: Expr, to: TypeSpec) -> Result<Expr> {
    let schema = catalog.type_desc(to.ty).map(|it| catalog.schema_name(it.schema));
    let schema = schema.map(|it| quote_ident(it) + ".").unwrap_or_default();
    let name = match to.ty {
        // The size of `integer` depends on the dialect.
        SqlType::Int4 => "int4".to_owned(),
        SqlType::Array(SqlType::Int4) => "int4[]".to_owned(),
        _ if to.typmod >= 0 => to.format_name(),
        ty => cast_name(ty),
    };
    let mut cast = parse_stored(&format!("NULL::{schema}{name}"))?;
    if let Expr::Cast { expr, .. } = &mut cast {
        **expr = e;
    }
    Ok(cast)
}

pub(super) fn changed_meaning_error(e: &Expr) -> SqlError {
    SqlError::unsupported(format!("changing the type of a column on which {e} depends"))
        .with_hint("Drop its index or constraint first, and create it again afterwards.")
}

/// Returns the operand types of the operator by which PostgreSQL compares two types.
fn compared_types(left: SqlType, right: SqlType) -> [SqlType; 2] {
    use SqlType::{Bpchar, Date, Float8, Interval, Name, QChar, Text, Time, Unknown, Varchar};
    let has_date = |ty| matches!(ty, Date | SqlType::Timestamp | SqlType::TimestampTz);
    match (left, right) {
        (Unknown, Unknown) => [Text; 2],
        (Unknown, ty) | (ty, Unknown) => compared_types(ty, ty),
        (Bpchar, Bpchar | Varchar) | (Varchar, Bpchar) => [Bpchar; 2],
        (QChar, QChar) => [QChar; 2],
        (Time, Interval) | (Interval, Time) => [Interval; 2],
        _ if left.is_string() && right.is_string() => {
            [left, right].map(|ty| if ty == Name { ty } else { Text })
        }
        _ if left.is_float() || right.is_float() => {
            [left, right].map(|ty| if ty.is_float() { ty } else { Float8 })
        }
        _ if left.is_int() && right.is_int() || has_date(left) && has_date(right) => [left, right],
        (SqlType::Array(_), _) => [left, right],
        _ => op::comparison_type(left, right).map_or([left, right], |ty| [ty; 2]),
    }
}

fn has_part(e: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    let mut found = false;
    e.clone().visit(&mut |part: &mut Expr| found |= test(part));
    found
}

fn binary(left: Expr, op: BinaryOp, right: Expr) -> Expr {
    Expr::Binary { left: Box::new(left), op, right: Box::new(right), pos: ast::Pos::UNKNOWN }
}

fn negated_if(is_negated: bool, e: Expr) -> Expr {
    match is_negated {
        true => Expr::Unary { op: UnaryOp::Not, expr: Box::new(e), pos: ast::Pos::UNKNOWN },
        false => e,
    }
}

/// Fails if an operand cannot be repeated, because nested copies would grow exponentially.
fn check_repeatable(e: &Expr) -> Result<()> {
    match has_part(e, |it| matches!(it, Expr::Between { .. } | Expr::InList { .. })) {
        true => Err(changed_meaning_error(e)),
        false => Ok(()),
    }
}

/// The writer of the casts that one stored expression has before an ALTER TABLE.
#[derive(Clone, Copy)]
pub(super) struct CastWriter<'a> {
    pub(super) analyzer: &'a Analyzer<'a>,
    /// The altered table, with the old types of its columns and with the new ones.
    pub(super) before: &'a Arc<TableDesc>,
    pub(super) after: &'a Arc<TableDesc>,
    /// The names of the columns whose types differ.
    pub(super) changed: &'a [&'a str],
    pub(super) mark: Option<Dialect>,
    pub(super) place: &'static str,
}

impl CastWriter<'_> {
    /// Analyzes a part of the expression over the row of `table`.
    pub(super) fn analyze(&self, table: &Arc<TableDesc>, e: &Expr, is_new: bool) -> Result<Typed> {
        self.analyzer.stored_expression(table, &marked(e.clone(), self.mark), self.place, is_new)
    }

    pub(super) fn is_affected(&self, e: &Expr) -> bool {
        let is_changed = |it: &ast::ColumnRef| self.changed.contains(&it.column().as_str());
        has_part(e, |part| matches!(part, Expr::Column(it) if is_changed(it)))
    }

    fn spec(&self, e: &Expr) -> Result<TypeSpec> {
        Ok(self.analyze(self.before, e, false)?.spec)
    }

    fn ty(&self, e: &Expr) -> Result<SqlType> {
        Ok(self.spec(e)?.ty)
    }

    /// Writes the casts into the parts of `e` that read a changed column.
    pub(super) fn write(&self, e: &mut Expr) -> Result<()> {
        maybe_grow(|| if self.is_affected(e) { self.write_operands(e) } else { Ok(()) })
    }

    fn write_operands(&self, e: &mut Expr) -> Result<()> {
        match e {
            Expr::Unary { op: UnaryOp::Not, expr, .. }
            | Expr::Is { expr, .. }
            | Expr::Collate { expr, .. }
            | Expr::Field { expr, .. } => self.write(expr),
            Expr::Unary { op, expr, .. } => self.operator(unary_name(*op), vec![&mut **expr]),
            Expr::Binary { left, op: BinaryOp::And | BinaryOp::Or, right, .. } => {
                self.write(left).and_then(|()| self.write(right))
            }
            Expr::Binary { left, op, right, .. } if comparison(op).is_none() => {
                self.operator(op.as_str(), vec![&mut **left, &mut **right])
            }
            Expr::Binary { left, right, .. } | Expr::IsDistinctFrom { left, right, .. } => {
                self.compare(left, right)
            }
            Expr::Like { expr, pattern, escape, .. } => {
                self.operator("~~", vec![&mut **expr, &mut **pattern])?;
                escape.iter_mut().try_for_each(|it| self.write(it))
            }
            // PostgreSQL prints no casts of the operands of this syntax.
            Expr::AtTimeZone { expr, zone, .. } => self.write(expr).and_then(|()| self.write(zone)),
            Expr::Subscript { expr, subscript, .. } => {
                match &mut **subscript {
                    ast::Subscript::Index(index) => self.write(index)?,
                    ast::Subscript::Slice(from, to) => {
                        from.iter_mut().chain(to).try_for_each(|it| self.write(it))?;
                    }
                }
                self.write(expr)
            }
            Expr::Row(items, _) => items.iter_mut().try_for_each(|it| self.write(it)),
            Expr::Between { .. } => self.between(e),
            Expr::InList { .. } => self.in_list(e),
            Expr::Quantified(quantified) => self.quantified(quantified),
            Expr::Cast { .. } => self.cast(e),
            Expr::Case { .. } => self.case(e),
            Expr::Array(..) => self.array(self.spec(e)?, e),
            Expr::Function(_) => self.call(e),
            Expr::Literal(..) | Expr::Column(_) | Expr::Placeholder(..) | Expr::Default(_) => {
                Ok(())
            }
            Expr::InSubquery { .. }
            | Expr::Subquery(..)
            | Expr::Exists { .. }
            | Expr::ArraySubquery(..) => Err(changed_meaning_error(e)),
        }
    }

    /// Writes the casts of an operand that is taken as a value of the type `to`.
    fn convert(&self, e: &mut Expr, to: SqlType) -> Result<()> {
        let from = self.spec(e)?;
        self.write(e)?;
        let has_name = !matches!(to.element(), SqlType::Unknown | SqlType::Record);
        if has_name && (from.ty != to || from.domain != 0 && !to.is_row()) {
            *e = cast_to(self.analyzer.snapshot, e.clone(), TypeSpec::plain(to))?;
        }
        Ok(())
    }

    /// Like [`Self::convert`], for a parameter. One that takes any type keeps a domain.
    fn pass(&self, e: &mut Expr, param: Option<&Arg>, to: SqlType) -> Result<()> {
        match matches!(param, Some(Arg::T(_) | Arg::Integer)) || self.ty(e)? != to {
            true => self.convert(e, to),
            false => self.write(e),
        }
    }

    /// Like [`Self::convert`], for one of several values that have the common type `to`.
    fn unify(&self, e: &mut Expr, to: TypeSpec) -> Result<()> {
        if to.domain == 0 { self.convert(e, to.ty) } else { self.write(e) }
    }

    fn compare(&self, left: &mut Expr, right: &mut Expr) -> Result<()> {
        if let (Expr::Row(left, _), Expr::Row(right, _)) = (&mut *left, &mut *right) {
            return left.iter_mut().zip(right).try_for_each(|(l, r)| self.compare(l, r));
        }
        let [l, r] = compared_types(self.ty(left)?, self.ty(right)?);
        self.convert(left, l).and_then(|()| self.convert(right, r))
    }

    /// Returns the operand types of an operator other than a comparison, each with its parameter.
    fn operand_types(&self, name: &str, given: &[SqlType]) -> Vec<(Option<Arg>, SqlType)> {
        let dialect = self.mark.unwrap_or_default();
        let released = match given {
            [left, right] if !dialect.rules().has_postgres_overloads => {
                let name = op::NAMES.split(' ').find(|it| *it == name);
                name.and_then(|name| op::binary(name, *left, *right))
            }
            _ => None,
        };
        match (released, operators::choose(name, given, dialect)) {
            (None, Ok(chosen)) => {
                chosen.operator.params.iter().copied().map(Some).zip(chosen.args).collect()
            }
            // The released operators widen integers themselves.
            (Some(found), _) => (given.iter().zip([found.left, found.right]))
                .map(|(from, to)| (None, if from.is_int() && to.is_int() { *from } else { to }))
                .collect(),
            (None, Err(_)) => given.iter().map(|ty| (None, *ty)).collect(),
        }
    }

    fn operator(&self, name: &str, operands: Vec<&mut Expr>) -> Result<()> {
        let given: Vec<SqlType> = operands.iter().map(|it| self.ty(it)).collect::<Result<_>>()?;
        let mut pairs = operands.into_iter().zip(self.operand_types(name, &given));
        pairs.try_for_each(|(e, (param, to))| self.pass(e, param.as_ref(), to))
    }

    fn call(&self, e: &mut Expr) -> Result<()> {
        let (mark, result) = (split(e).0, self.spec(e)?);
        let Expr::Function(call) = e else { return Ok(()) };
        let ast::FunctionCall { name, args, names, is_variadic, .. } = &mut **call;
        let ast::FunctionArgs::List(args) = args else { return Ok(()) };
        match (function_name(name).as_str(), args.as_mut_slice()) {
            (_, [inner]) if mark.is_some() => Self { mark, ..*self }.write(inner),
            ("coalesce" | "ifnull" | "greatest" | "least", all) => {
                all.iter_mut().try_for_each(|it| self.unify(it, result))
            }
            ("nullif", [left, right]) => self.compare(left, right),
            // Its field is a keyword, and each type has an overload.
            ("extract", [_, from]) => self.convert(from, self.ty(from)?),
            (name, all) => {
                let names = Vec::from_iter(names.iter().map(ast::Ident::as_str));
                self.function(name, (&names, *is_variadic), all.iter_mut().collect())
            }
        }
    }

    fn function(
        &self,
        name: &str,
        (names, is_variadic): (&[&str], bool),
        mut args: Vec<&mut Expr>,
    ) -> Result<()> {
        let types: Vec<SqlType> = args.iter().map(|it| self.ty(it)).collect::<Result<_>>()?;
        let (dialect, keeps_released_results) =
            (self.mark.unwrap_or_default(), self.mark.is_none());
        let call =
            Call { name, types: &types, names, is_variadic, dialect, keeps_released_results };
        // The forms without overloads, such as `pg_typeof(a)` or `text(a)`, take any type.
        let Ok(resolved) = resolve(call) else {
            return args.into_iter().try_for_each(|it| self.write(it));
        };
        let params = resolved.entry.args;
        for (place, (source, to)) in resolved.args.iter().enumerate() {
            let Source::Given(at) = source else { continue };
            let Some(arg) = args.get_mut(*at) else { continue };
            match params.get(place).or(params.last()) {
                Some(Arg::Any) => self.write(arg)?,
                param => self.pass(arg, param, *to)?,
            }
        }
        Ok(())
    }

    fn cast(&self, e: &mut Expr) -> Result<()> {
        let to = self.spec(e)?;
        let Expr::Cast { expr, .. } = e else { return Ok(()) };
        let is_needless = if matches!(**expr, Expr::Array(..)) {
            // The cast of a constructor is that of its items.
            let is_plain = matches!(to.ty, SqlType::Array(_)) && to == TypeSpec::plain(to.ty);
            if is_plain {
                self.array(to, expr)?
            } else {
                self.items(expr)?
            }
            is_plain
        } else {
            let from = self.spec(expr)?;
            self.write(expr)?;
            from == to
        };
        if is_needless {
            *e = (**expr).clone();
        }
        Ok(())
    }

    /// Writes the casts within the items of an array constructor.
    fn items(&self, e: &mut Expr) -> Result<()> {
        let Expr::Array(items, _) = e else { return self.write(e) };
        items.iter_mut().try_for_each(|it| maybe_grow(|| self.items(it)))
    }

    /// Writes the casts of a constructor of an array of type `to`.
    fn array(&self, to: TypeSpec, e: &mut Expr) -> Result<()> {
        let Expr::Array(items, _) = e else { return Ok(()) };
        items.iter_mut().try_for_each(|item| match item {
            Expr::Array(..) => maybe_grow(|| self.array(to, item)),
            _ if matches!(self.ty(item)?, SqlType::Array(_)) => self.unify(item, to),
            _ => self.unify(item, TypeSpec { ty: to.ty.element(), ..to }),
        })
    }

    fn case(&self, e: &mut Expr) -> Result<()> {
        let result = self.spec(e)?;
        let Expr::Case { operand, branches, otherwise, .. } = e else { return Ok(()) };
        let compared = operand.as_deref().map(|it| self.ty(it)).transpose()?;
        operand.iter_mut().try_for_each(|it| self.write(it))?;
        for branch in branches {
            // PostgreSQL prints the types of these literals, but not the casts of the comparisons.
            match compared {
                Some(ty) if self.ty(&branch.when)? == SqlType::Unknown => {
                    self.convert(&mut branch.when, compared_types(ty, SqlType::Unknown)[1])?;
                }
                _ => self.write(&mut branch.when)?,
            }
            self.unify(&mut branch.then, result)?;
        }
        otherwise.iter_mut().try_for_each(|it| self.unify(it, result))
    }

    fn quantified(&self, quantified: &mut ast::Quantified) -> Result<()> {
        let ast::Quantified { left, op, over: ast::Quantifier::Array(array), .. } = quantified
        else {
            return Ok(());
        };
        let given = [self.ty(left)?, self.ty(array)?.element()];
        let [l, r] = match (comparison(op), self.operand_types(op.as_str(), &given).as_slice()) {
            (None, [(_, l), (_, r)]) => [*l, *r],
            _ => compared_types(given[0], given[1]),
        };
        self.convert(left, l)?;
        self.convert(array, r.array_of().unwrap_or(SqlType::Unknown))
    }

    /// Returns the type to which all comparisons of `value` with one of `others` cast it, if they
    /// agree.
    fn shared_type(value: SqlType, others: &[SqlType]) -> Option<SqlType> {
        let mut all = others.iter().map(|ty| compared_types(value, *ty)[0]);
        all.next().filter(|first| all.all(|it| it == *first))
    }

    fn between(&self, e: &mut Expr) -> Result<()> {
        let Expr::Between { expr, low, high, symmetric, negated, .. } = e else { return Ok(()) };
        let (value, bounds) = (self.ty(expr)?, [self.ty(low)?, self.ty(high)?]);
        if let Some(to) = Self::shared_type(value, &bounds) {
            self.convert(low, compared_types(value, bounds[0])[1])?;
            self.convert(high, compared_types(value, bounds[1])[1])?;
            return self.convert(expr, to);
        }
        [&**expr, low, high].into_iter().try_for_each(check_repeatable)?;
        let within = |low: &Expr, high: &Expr| {
            let from = binary((**expr).clone(), BinaryOp::GtEq, low.clone());
            binary(from, BinaryOp::And, binary((**expr).clone(), BinaryOp::LtEq, high.clone()))
        };
        let test = match symmetric {
            true => binary(within(low, high), BinaryOp::Or, within(high, low)),
            false => within(low, high),
        };
        *e = negated_if(*negated, test);
        self.write(e)
    }

    fn in_list(&self, e: &mut Expr) -> Result<()> {
        use SqlType::{Bpchar, Float4, Text, Varchar};
        let Expr::InList { expr, list, negated, pos } = e else { return Ok(()) };
        if let Expr::Row(..) = **expr {
            return self.in_rows(expr, list);
        }
        let value = self.ty(expr)?;
        let mut types: Vec<SqlType> = list.iter().map(|it| self.ty(it)).collect::<Result<_>>()?;
        // PostgreSQL makes an array of the items that read no column, if they are at least two.
        let is_listed = |it: &Expr| !has_part(it, |part| matches!(part, Expr::Column(_)));
        let mut listed = vec![value];
        listed.extend(list.iter().zip(&types).filter(|(it, _)| is_listed(it)).map(|(_, ty)| *ty));
        let common = common_type("IN", &listed, self.analyzer.semantics()).ok();
        let common = common.filter(|ty| listed.len() > 2 && ty.array_of().is_some());
        for (item, ty) in list.iter_mut().zip(&mut types).filter(|(it, _)| is_listed(it)) {
            let Some(common) = common else { break };
            // A literal that is compared as text needs no other type on its way.
            let is_text = *ty == SqlType::Unknown && common == Varchar;
            *ty = if is_text { Text } else { common };
            self.convert(item, *ty)?;
        }
        if let Some(to) = Self::shared_type(value, &types) {
            let mut left = (**expr).clone();
            self.convert(&mut left, to)?;
            // Unlike that array, a list would take on the new type of its left side.
            let new = self.analyze(self.after, &left, false).map_or(to, |it| it.ty());
            let converts = |ty: SqlType| match new {
                Float4 => ty.is_number() && !ty.is_float(),
                _ => matches!((new, ty), (Bpchar, Text | Varchar) | (Varchar, Bpchar)),
            };
            if !common.is_some_and(|ty| converts(compared_types(value, ty)[1])) {
                **expr = left;
                let mut items = list.iter_mut().zip(types);
                return items
                    .try_for_each(|(it, ty)| self.convert(it, compared_types(value, ty)[1]));
            }
        }
        check_repeatable(expr)?;
        let (items, rest): (Vec<Expr>, Vec<Expr>) =
            list.iter().cloned().partition(|it| common.is_some() && is_listed(it));
        let any = common.map(|_| {
            let (left, pos) = ((**expr).clone(), *pos);
            let over = ast::Quantifier::Array(Expr::Array(items, pos));
            let quantified = ast::Quantified { left, op: BinaryOp::Eq, over, all: false, pos };
            Expr::Quantified(Box::new(quantified))
        });
        let rest = rest.into_iter().map(|it| binary((**expr).clone(), BinaryOp::Eq, it));
        let test = any.into_iter().chain(rest).reduce(|l, r| binary(l, BinaryOp::Or, r));
        let Some(test) = test else { return Ok(()) };
        *e = negated_if(*negated, test);
        self.write(e)
    }

    /// Writes the casts of `row IN (rows)`, whose comparisons must agree on those of the left side.
    fn in_rows(&self, row: &mut Expr, rows: &mut [Expr]) -> Result<()> {
        let mut written: Option<Expr> = None;
        for other in rows {
            let mut own = row.clone();
            self.compare(&mut own, other)?;
            if written.as_ref().is_some_and(|it| it.to_string() != own.to_string()) {
                return Err(changed_meaning_error(row));
            }
            written = Some(own);
        }
        if let Some(written) = written {
            *row = written;
        }
        Ok(())
    }
}
