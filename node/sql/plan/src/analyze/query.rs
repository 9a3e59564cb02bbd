//! Analysis of queries: VALUES, set operations, and the outer ORDER BY and LIMIT.

use crdb_sql_catalog::acl::UPDATE;
use crdb_sql_expr::{Expr, SortKey};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::collate::ordered;
use super::operands::Operands;
use super::raw::{Raw, Typed};
use super::scope::{Clause, Relation, Scope};
use super::types::{check_ordered, common_type, has_session_input};
use crate::logical::scalar::definition;
use crate::logical::{ColumnId, Node, Op, SetOp, Subplan};
use crate::physical::{Column, SetKind};

/// Resolves output columns and parameters of unknown type to text. A column that returns a
/// parameter whose type was inferred elsewhere takes that type, so that the rows match their
/// description.
pub(super) fn resolve_unknown_types(
    params: &mut [Option<SqlType>],
    relation: &mut Relation,
) -> Result<()> {
    for (id, column) in relation.plan.columns.iter().zip(&mut relation.columns) {
        if column.ty == SqlType::Unknown {
            column.ty = resolve_column_type(params, &relation.plan.node, *id, SqlType::Text)?;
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
    let columns = relation.plan.columns.iter().zip(&mut relation.columns).zip(wanted);
    for ((id, column), wanted) in columns.filter(|((_, it), _)| it.ty == SqlType::Unknown) {
        let values = column_values(&relation.plan.node, *id).unwrap_or_default();
        if !values.is_empty() && values.iter().all(|it| matches!(it, Expr::Param(_))) {
            column.ty = resolve_column_type(params, &relation.plan.node, *id, wanted)?;
        }
    }
    Ok(())
}

/// Returns the expressions that an output column consists of, if its plan shows them.
fn column_values(mut node: &Node, mut id: ColumnId) -> Option<Vec<&Expr>> {
    loop {
        node = match node {
            Node::Values { columns, rows } => {
                let at = columns.iter().position(|it| *it == id)?;
                return rows.iter().map(|row| row.get(at)).collect();
            }
            Node::Unary(Op::Aggregate(_), _) => return None,
            Node::Unary(op, input) => {
                match if let Op::Compute(columns) = op { definition(columns, id) } else { None } {
                    Some(Expr::Column(source)) => id = *source,
                    Some(value) => return Some(vec![value]),
                    None => {}
                }
                input
            }
            _ => return None,
        };
    }
}

/// Resolves an output column of unknown type. A parameter keeps its inferred type or takes
/// `wanted`, and anything else is text.
fn resolve_column_type(
    params: &mut [Option<SqlType>],
    node: &Node,
    id: ColumnId,
    wanted: SqlType,
) -> Result<SqlType> {
    let mut types = column_values(node, id).into_iter().flatten().map(|e| match e {
        Expr::Param(i) => params.get_mut(*i).map_or(wanted, |slot| *slot.get_or_insert(wanted)),
        _ => SqlType::Text,
    });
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
        self.info.interrupt.check()?;
        let outer = std::mem::take(&mut self.locked);
        let scoped = self.with(query.with.as_ref())?;
        self.locked = outer.with_clauses_of(query);
        let result = crdb_value::stack::maybe_grow(|| self.query_inner(query));
        let inner = std::mem::replace(&mut self.locked, outer);
        self.locked.adopt(inner);
        let numbers = if scoped { self.end_with() } else { Vec::new() };
        let mut relation = result?;
        relation.plan.node = relation.plan.node.then(Op::Scope(numbers));
        Ok(relation)
    }

    fn query_inner(&mut self, query: &ast::Query) -> Result<Relation> {
        let mut relation = match &query.body {
            ast::QueryBody::Select(select) => self.select(select, &query.order_by)?,
            body => {
                let relation = self.body(body)?;
                self.order_output(relation, &query.order_by)?
            }
        };
        for table in self.lock_rows(query, &mut relation.plan.node)? {
            if table.has_row_security() {
                let what = "locking a table with row-level security from outside its query";
                return Err(SqlError::unsupported(what).with_hint("Move the locking clause there."));
            }
            self.needs.add_relation((self.run_as, table.id, UPDATE), []);
        }
        self.locks |= !query.locking.is_empty();
        self.locks_rows |= !query.locking.is_empty();
        let limit = self.limit(query.limit.as_ref(), query.offset.as_ref())?;
        relation.plan.node = relation.plan.node.then(limit);
        Ok(relation)
    }

    pub(super) fn body(&mut self, body: &ast::QueryBody) -> Result<Relation> {
        crdb_value::stack::maybe_grow(|| self.body_inner(body))
    }

    fn body_inner(&mut self, body: &ast::QueryBody) -> Result<Relation> {
        match body {
            ast::QueryBody::Select(select) => self.select(select, &[]),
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
            rows.push(self.row_values(&mut scope, row, Clause::Plain("VALUES"))?);
        }
        let width = rows.first().map_or(0, Vec::len);
        if rows.iter().any(|row| row.len() != width) {
            return Err(SqlError::syntax("VALUES lists must all be the same length"));
        }
        let mut columns = Vec::with_capacity(width);
        for i in 0..width {
            let types: Vec<SqlType> = rows.iter().filter_map(|r| r.get(i)).map(Typed::ty).collect();
            let unknown = types.iter().all(|ty| *ty == SqlType::Unknown);
            let ty = if unknown {
                SqlType::Unknown
            } else {
                common_type("VALUES", &types, self.semantics())?
            };
            let operands = Operands::of(rows.iter().filter_map(|r| r.get(i)));
            let collation = self.checked(operands.input(ty))?.of_output();
            let specs = Vec::from_iter(rows.iter().filter_map(|r| r.get(i)).map(|it| it.spec));
            let spec = self.with_modifier_of(self.common_spec(ty, &specs), ty);
            columns.push(Column { collation, ..Column::of(format!("column{}", i + 1), spec) });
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
        Ok(Relation { plan: self.values_plan(exprs, width), columns })
    }

    pub(super) fn values_plan(&mut self, rows: Vec<Vec<Expr>>, width: usize) -> Subplan {
        let columns: Vec<ColumnId> = self.ids.add_range(width).collect();
        Subplan { node: Node::Values { columns: columns.clone(), rows }, columns }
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
            types.push(
                common_type(name, &[l.ty, r.ty], self.semantics())
                    .map_err(|e| e.with_position(pos.0))?,
            );
        }
        let column = |((l, r), ty): ((&Column, &Column), &SqlType)| {
            let operands = Operands::NONE.and(l.ty, l.collation).and(r.ty, r.collation);
            let collation = self.checked(operands.input(*ty))?;
            if !all || kind != SetKind::Union {
                check_ordered(*ty, "equality")?;
                self.check_columns_comparable([l])?;
                self.check_key(collation)?;
            }
            let spec = self.common_spec(*ty, &[l, r].map(Column::spec));
            Ok(Column { collation: collation.of_output(), ..Column::of(&l.name, spec) })
        };
        let columns = left.columns.iter().zip(&right.columns).zip(&types).map(column);
        let columns: Vec<Column> = columns.collect::<Result<_>>()?;
        // Values of `char(n)` that differ in their padding are equal.
        let is_ragged = |it: &Column| it.ty == SqlType::Bpchar && it.typmod < 0;
        let strips = self.has_postgres_overloads() && columns.iter().any(is_ragged);
        if strips && kind != SetKind::Union {
            return Err(SqlError::unsupported(format!(
                "{name} of char(n) with another length or type"
            ))
            .with_hint("Cast both sides to text.")
            .with_position(pos.0));
        }
        let inputs = [self.convert(left, &types)?, self.convert(right, &types)?];
        let ids: Vec<ColumnId> = self.ids.add_range(types.len()).collect();
        let set = SetOp { kind, all: all || strips, columns: ids.clone(), inputs };
        let mut node = Node::SetOp(Box::new(set));
        if strips && !all {
            let mut keys = Vec::new();
            for (id, column) in ids.iter().zip(&columns) {
                let ty = if is_ragged(column) { SqlType::Text } else { column.ty };
                keys.push(self.coerce_implicit(Typed::new(Raw::Column(*id), column.ty), ty)?);
            }
            let keys = self.computed(node, keys)?;
            node =
                keys.node.then(Op::Distinct(keys.columns.into_iter().map(Expr::Column).collect()));
        }
        Ok(Relation { plan: Subplan { node, columns: ids }, columns })
    }

    /// Casts a relation's columns to `types`.
    pub(super) fn convert(&mut self, mut relation: Relation, types: &[SqlType]) -> Result<Subplan> {
        infer_param_types(&mut self.params, &mut relation, types.iter().copied())?;
        let Relation { plan, columns } = relation;
        let mut exprs = Vec::new();
        for ((id, mut column), ty) in plan.columns.into_iter().zip(columns).zip(types) {
            if column.ty == SqlType::Unknown && *ty == SqlType::Text {
                column.ty = resolve_column_type(&mut self.params, &plan.node, id, SqlType::Text)?;
            }
            if column.ty == SqlType::Unknown {
                self.bind_column(&plan.node, id, *ty)?;
            }
            // Integer literals have 8 bytes, so `n + 1` in a recursive term is wider than `n`.
            let narrows = column.ty == SqlType::Int8 && *ty == SqlType::Int4;
            let context = if narrows { CastContext::Assignment } else { CastContext::Implicit };
            exprs.push(self.coerce(
                Typed::new(Raw::Column(id), column.ty),
                TypeSpec::plain(*ty),
                context,
            )?);
        }
        self.computed(plan.node, exprs)
    }

    /// Records the values of the untyped literals of an output column, for a stored query.
    fn bind_column(&mut self, node: &Node, id: ColumnId, ty: SqlType) -> Result<()> {
        if self.bindings.is_none() || !has_session_input(ty) && ty.enum_type().is_none() {
            return Ok(());
        }
        let constant =
            |e: &Expr| if let Expr::Const(value) = e { Some(value.clone()) } else { None };
        let constants: Option<Vec<Datum>> =
            column_values(node, id).and_then(|it| it.into_iter().map(constant).collect());
        let constants = constants.ok_or_else(|| {
            SqlError::unsupported("grouping by an untyped literal in a stored set operation")
                .with_hint(format!("Cast the literal to {ty}."))
        })?;
        for value in constants {
            self.bind_literal(&Typed::new(Raw::Const(value), SqlType::Unknown), ty)?;
        }
        Ok(())
    }

    /// Applies an ORDER BY that may only name output columns.
    fn order_output(
        &mut self,
        mut relation: Relation,
        order_by: &[ast::OrderBy],
    ) -> Result<Relation> {
        let mut keys = Vec::new();
        for key in order_by {
            let at = output_position(&key.expr, &relation.columns)?;
            let Some((id, column)) =
                at.and_then(|at| relation.plan.columns.get(at).zip(relation.columns.get(at)))
            else {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "ORDER BY on the result of a set operation or VALUES must name an output column",
                )
                .with_position(key.expr.pos().0));
            };
            self.check_columns_comparable([column])?;
            let expr = ordered(self.order_keys(column.collation, column.ty)?, Expr::Column(*id));
            keys.push(SortKey { expr, order: self.key_order(key, column.ty)? });
        }
        relation.plan.node = relation.plan.node.then(Op::Sort(keys));
        Ok(relation)
    }

    pub(super) fn limit(
        &mut self,
        limit: Option<&ast::Expr>,
        offset: Option<&ast::Expr>,
    ) -> Result<Op> {
        let limit = limit.map(|e| self.row_count(e, "LIMIT")).transpose()?.map(Box::new);
        let offset = offset.map(|e| self.row_count(e, "OFFSET")).transpose()?.map(Box::new);
        Ok(Op::Limit { limit, offset })
    }

    fn row_count(&mut self, e: &ast::Expr, clause: &'static str) -> Result<Expr> {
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
