//! Analysis of queries: VALUES, set operations, and the outer ORDER BY and LIMIT.

use crdb_sql_catalog::acl::UPDATE;
use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::raw::{Raw, Typed, lower_all};
use super::scope::{Clause, Relation, Scope};
use super::types::{common_type, has_session_input};
use crate::physical::{Column, Plan, SetKind};

/// Resolves output columns and parameters of unknown type to text. A column that returns a
/// parameter whose type was inferred elsewhere takes that type, so that the rows match their
/// description.
pub(super) fn resolve_unknown_types(
    params: &mut [Option<SqlType>],
    relation: &mut Relation,
) -> Result<()> {
    for (i, column) in relation.columns.iter_mut().enumerate() {
        if column.ty == SqlType::Unknown {
            column.ty = resolve_column_type(params, &relation.plan, i, SqlType::Text)?;
        }
    }
    Ok(())
}

/// Infers the types of parameters that are whole output columns from the `wanted` target types.
/// Literals stay untyped.
pub(super) fn infer_param_types(
    params: &mut [Option<SqlType>],
    relation: &mut Relation,
    wanted: impl Iterator<Item = SqlType>,
) -> Result<()> {
    for (i, (column, wanted)) in relation.columns.iter_mut().zip(wanted).enumerate() {
        if column.ty == SqlType::Unknown && is_param_column(&relation.plan, i) {
            column.ty = resolve_column_type(params, &relation.plan, i, wanted)?;
        }
    }
    Ok(())
}

/// Whether an output column is a bare parameter in every row.
fn is_param_column(plan: &Plan, column: usize) -> bool {
    let is_param = |e: Option<&Expr>| matches!(e, Some(Expr::Param(_)));
    match plan {
        Plan::Project { exprs, .. } => is_param(exprs.get(column)),
        Plan::Values(rows) => rows.iter().all(|row| is_param(row.get(column))),
        Plan::Limit { input, .. } | Plan::Sort { input, .. } | Plan::Distinct { input, .. } => {
            is_param_column(input, column)
        }
        _ => false,
    }
}

/// Returns the constants that an output column consists of, if its plan shows them.
fn column_constants(plan: &Plan, column: usize) -> Option<Vec<Datum>> {
    let constant = |row: &Vec<Expr>| match row.get(column) {
        Some(Expr::Const(value)) => Some(value.clone()),
        _ => None,
    };
    match plan {
        Plan::Project { input, exprs } => match exprs.get(column)? {
            Expr::Column(at) => column_constants(input, *at),
            _ => Some(vec![constant(exprs)?]),
        },
        Plan::Values(rows) => rows.iter().map(constant).collect(),
        Plan::Limit { input, .. } | Plan::Sort { input, .. } | Plan::Distinct { input, .. } => {
            column_constants(input, column)
        }
        _ => None,
    }
}

/// Resolves an output column of unknown type. A parameter keeps its inferred type or takes
/// `wanted`, and anything else is text.
fn resolve_column_type(
    params: &mut [Option<SqlType>],
    plan: &Plan,
    column: usize,
    wanted: SqlType,
) -> Result<SqlType> {
    let mut settle = |e: Option<&Expr>| match e {
        Some(Expr::Param(i)) => {
            params.get_mut(*i).map_or(wanted, |slot| *slot.get_or_insert(wanted))
        }
        _ => SqlType::Text,
    };
    match plan {
        Plan::Project { exprs, .. } => Ok(settle(exprs.get(column))),
        Plan::Values(rows) => {
            let mut types = rows.iter().map(|row| settle(row.get(column)));
            let first = types.next().unwrap_or(SqlType::Text);
            match types.find(|ty| *ty != first) {
                None => Ok(first),
                Some(other) => Err(SqlError::new(
                    SqlState::AMBIGUOUS_PARAMETER,
                    format!("inconsistent types deduced for a parameter: {first} and {other}"),
                )
                .with_hint("Give each use of the parameter the same type with a cast.")),
            }
        }
        Plan::Limit { input, .. } | Plan::Sort { input, .. } | Plan::Distinct { input, .. } => {
            resolve_column_type(params, input, column, wanted)
        }
        _ => Ok(SqlType::Text),
    }
}

impl Analyzer<'_> {
    /// Analyzes a top-level query, whose result goes to the client.
    pub(super) fn top_query(&mut self, query: &ast::Query) -> Result<Relation> {
        let mut relation = self.scoped_query(query)?;
        resolve_unknown_types(&mut self.params, &mut relation)?;
        Ok(relation)
    }

    pub(super) fn query(&mut self, query: &ast::Query) -> Result<Relation> {
        if query.as_of.is_some() {
            return Err(SqlError::syntax(
                "AS OF SYSTEM TIME must be provided on a top-level statement",
            )
            .with_position(query.pos.0));
        }
        self.scoped_query(query)
    }

    fn scoped_query(&mut self, query: &ast::Query) -> Result<Relation> {
        let outer = std::mem::take(&mut self.locked);
        let scoped = self.with(query.with.as_ref())?;
        self.locked = outer.with_clauses_of(query);
        let result = crdb_value::stack::maybe_grow(|| self.query_inner(query));
        self.locked = outer;
        if scoped {
            self.ctes.pop();
        }
        result
    }

    fn query_inner(&mut self, query: &ast::Query) -> Result<Relation> {
        let mut relation = match &query.body {
            ast::QueryBody::Select(select) => {
                self.select(select, &query.order_by, query.limit.as_ref())?
            }
            body => {
                let relation = self.body(body)?;
                self.order_output(relation, &query.order_by)?
            }
        };
        for table in super::locking::lock_rows(query, &mut relation.plan)? {
            if table.has_row_security() {
                let what = "locking a table with row-level security from outside its query";
                return Err(SqlError::unsupported(what).with_hint("Move the locking clause there."));
            }
            self.needs.add_relation((self.run_as, table.id, UPDATE), []);
        }
        self.locks |= !query.locking.is_empty();
        self.locks_rows |= !query.locking.is_empty();
        self.limit(relation, query.limit.as_ref(), query.offset.as_ref())
    }

    pub(super) fn body(&mut self, body: &ast::QueryBody) -> Result<Relation> {
        crdb_value::stack::maybe_grow(|| self.body_inner(body))
    }

    fn body_inner(&mut self, body: &ast::QueryBody) -> Result<Relation> {
        match body {
            ast::QueryBody::Select(select) => self.select(select, &[], None),
            ast::QueryBody::Query(query) => self.query(query),
            ast::QueryBody::Values(values) => self.values(values),
            ast::QueryBody::SetOp { op, all, left, right, pos } => {
                let left = self.body(left)?;
                let right = self.body(right)?;
                self.set_op(*op, *all, left, right, *pos)
            }
        }
    }

    fn values(&mut self, values: &ast::Values) -> Result<Relation> {
        let mut scope = Scope::default();
        let mut rows = Vec::with_capacity(values.rows.len());
        for row in &values.rows {
            rows.push(self.exprs(&mut scope, row, Clause::Plain("VALUES"))?);
        }
        let width = rows.first().map_or(0, Vec::len);
        if rows.iter().any(|row| row.len() != width) {
            return Err(SqlError::syntax("VALUES lists must all be the same length"));
        }
        let mut columns = Vec::with_capacity(width);
        for i in 0..width {
            let types: Vec<SqlType> = rows.iter().filter_map(|r| r.get(i)).map(Typed::ty).collect();
            let unknown = types.iter().all(|ty| *ty == SqlType::Unknown);
            let ty = if unknown { SqlType::Unknown } else { common_type("VALUES", &types)? };
            columns.push(Column::new(format!("column{}", i + 1), ty));
        }
        let mut exprs = Vec::with_capacity(rows.len());
        for row in rows {
            let mut out = Vec::with_capacity(width);
            for (typed, column) in row.into_iter().zip(&columns) {
                out.push(match column.ty {
                    SqlType::Unknown => typed.expr,
                    ty => self.coerce_implicit(typed, ty)?,
                });
            }
            exprs.push(self.lower_values(out)?);
        }
        Ok(Relation { plan: Plan::Values(exprs), columns })
    }

    pub(super) fn set_op(
        &mut self,
        op: ast::SetOp,
        all: bool,
        left: Relation,
        right: Relation,
        pos: ast::Pos,
    ) -> Result<Relation> {
        let (kind, name) = match op {
            ast::SetOp::Union => (SetKind::Union, "UNION"),
            ast::SetOp::Intersect => (SetKind::Intersect, "INTERSECT"),
            ast::SetOp::Except => (SetKind::Except, "EXCEPT"),
        };
        if left.columns.len() != right.columns.len() {
            return Err(SqlError::syntax(format!(
                "each {name} query must have the same number of columns"
            ))
            .with_position(pos.0));
        }
        let mut types = Vec::new();
        for (l, r) in left.columns.iter().zip(&right.columns) {
            types.push(common_type(name, &[l.ty, r.ty]).map_err(|e| e.with_position(pos.0))?);
        }
        let columns = left
            .columns
            .iter()
            .zip(&types)
            .map(|(c, ty)| Column::new(c.name.clone(), *ty))
            .collect();
        let left = Box::new(self.convert(left, &types)?);
        let right = Box::new(self.convert(right, &types)?);
        Ok(Relation { plan: Plan::SetOp { kind, all, left, right }, columns })
    }

    /// Casts a relation's columns to `types`.
    pub(super) fn convert(&mut self, mut relation: Relation, types: &[SqlType]) -> Result<Plan> {
        if relation.columns.iter().zip(types).all(|(c, ty)| c.ty == *ty) {
            return Ok(relation.plan);
        }
        infer_param_types(&mut self.params, &mut relation, types.iter().copied())?;
        for (i, (column, ty)) in relation.columns.iter_mut().zip(types).enumerate() {
            if column.ty == SqlType::Unknown && *ty == SqlType::Text {
                column.ty =
                    resolve_column_type(&mut self.params, &relation.plan, i, SqlType::Text)?;
            }
        }
        let columns = std::mem::take(&mut relation.columns);
        let mut exprs = Vec::new();
        for (i, (column, ty)) in columns.iter().zip(types).enumerate() {
            if column.ty == SqlType::Unknown {
                self.bind_column(&relation.plan, i, *ty)?;
            }
            let typed = Typed::new(Raw::Column(i), column.ty);
            // Integer literals have 8 bytes, so `n + 1` in a recursive term is wider than `n`.
            let narrows = column.ty == SqlType::Int8 && *ty == SqlType::Int4;
            let context = if narrows { CastContext::Assignment } else { CastContext::Implicit };
            exprs.push(self.coerce(typed, TypeSpec::plain(*ty), context)?);
        }
        Ok(Plan::Project { input: Box::new(relation.plan), exprs: lower_all(exprs)? })
    }

    /// Records the values of the untyped literals of an output column, for a stored query.
    fn bind_column(&mut self, plan: &Plan, column: usize, ty: SqlType) -> Result<()> {
        if self.bindings.is_none() || !has_session_input(ty) && ty.enum_type().is_none() {
            return Ok(());
        }
        let constants = column_constants(plan, column).ok_or_else(|| {
            SqlError::unsupported("grouping by an untyped literal in a stored set operation")
                .with_hint(format!("Cast the literal to {ty}."))
        })?;
        for value in constants {
            self.bind_literal(&Typed::new(Raw::Const(value), SqlType::Unknown), ty)?;
        }
        Ok(())
    }

    /// Applies an ORDER BY that may only name output columns.
    fn order_output(&mut self, relation: Relation, order_by: &[ast::OrderBy]) -> Result<Relation> {
        if order_by.is_empty() {
            return Ok(relation);
        }
        let mut keys = Vec::new();
        for key in order_by {
            let Some(at) = output_position(&key.expr, &relation.columns)? else {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "ORDER BY on the result of a set operation or VALUES must name an output column",
                )
                .with_position(key.expr.pos().0));
            };
            keys.push(self.sort_key(key, Expr::Column(at)));
        }
        let plan = Plan::Sort { input: Box::new(relation.plan), keys };
        Ok(Relation { plan, columns: relation.columns })
    }

    fn limit(
        &mut self,
        relation: Relation,
        limit: Option<&ast::Expr>,
        offset: Option<&ast::Expr>,
    ) -> Result<Relation> {
        if limit.is_none() && offset.is_none() {
            return Ok(relation);
        }
        let limit = limit.map(|e| self.row_count(e, "LIMIT")).transpose()?;
        let offset = offset.map(|e| self.row_count(e, "OFFSET")).transpose()?;
        let mut input = relation.plan;
        if let (Some(limit), None) = (&limit, &offset) {
            push_limit(&mut input, limit);
        }
        let plan = Plan::Limit { input: Box::new(input), limit, offset };
        Ok(Relation { plan, columns: relation.columns })
    }

    pub(super) fn row_count(&mut self, e: &ast::Expr, clause: &'static str) -> Result<Expr> {
        let typed = self.expr(&mut Scope::default(), e, Clause::Plain(clause))?;
        let ty = typed.ty();
        let expr = self
            .coerce(typed, TypeSpec::plain(SqlType::Int8), CastContext::Assignment)
            .map_err(|error| match error.code {
                SqlState::DATATYPE_MISMATCH => SqlError::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("argument of {clause} must be type bigint, not type {ty}"),
                )
                .with_position(e.pos().0),
                _ => error,
            })?;
        self.lower_uncorrelated(expr, clause)
    }
}

/// Pushes a limit into a scan, if no operator in between drops or reorders rows.
pub(super) fn push_limit(plan: &mut Plan, limit: &Expr) {
    match plan {
        Plan::Project { input, .. } | Plan::Barrier(input) => push_limit(input, limit),
        // A locking scan with a filter stops by itself once it has locked enough.
        Plan::Scan(scan) if scan.filter.is_none() || scan.lock.is_some() => {
            scan.limit = Some(limit.clone());
        }
        _ => {}
    }
}

/// Returns the output column that an ORDER BY or GROUP BY item names by number or name.
pub(super) fn output_position(e: &ast::Expr, columns: &[Column]) -> Result<Option<usize>> {
    match e {
        ast::Expr::Literal(ast::Literal::Number(digits), pos) => {
            let number: usize = digits.parse().unwrap_or(0);
            if number == 0 || number > columns.len() {
                return Err(SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    format!("position {digits} is not in select list"),
                )
                .with_position(pos.0));
            }
            Ok(Some(number - 1))
        }
        ast::Expr::Column(reference) if reference.qualifier().is_empty() => {
            let name = &reference.column().value;
            let mut hits = columns.iter().enumerate().filter(|(_, c)| c.name == *name);
            Ok(hits.next().map(|(at, _)| at))
        }
        _ => Ok(None),
    }
}
