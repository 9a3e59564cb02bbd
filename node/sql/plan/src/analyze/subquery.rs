//! Analysis of subqueries in expressions.

use std::sync::Arc;

use crdb_sql_expr::func::array::STACK_ROWS;
use crdb_sql_expr::func::collate::{LOWER, MATCH_ASCII_PATTERNS};
use crdb_sql_expr::func::syntax::{POSTGRES_ORDER, POSTGRES_ORDER_OF_ELEMENTS};
use crdb_sql_expr::func::{BinaryFn, Builtin, op};
use crdb_sql_expr::{Binding, CmpOp, Expr, FuncRef};
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::array::array_call;
use super::collate::{in_case, ordered};
use super::expr::comparison;
use super::operands::Operands;
use super::raw::{Raw, Subquery, Typed, Unplanned, boolean};
use super::scope::{Clause, OuterQuery, Relation, Scope};
use crate::logical::{ColumnId, Node, Op, Subplan};
use crate::physical::{Column, Derivation, SubqueryKind};

/// An analyzed subquery, with its references to outer queries.
struct AnalyzedSubquery {
    relation: Relation,
    correlated: bool,
    outer_columns: Vec<ColumnId>,
    has_effects: bool,
}

impl AnalyzedSubquery {
    /// Returns the collation of the first column.
    fn collation(&self) -> Derivation {
        self.relation.columns.first().map_or_default(|it| it.collation.of_output())
    }
}

/// Removes what cannot change whether a query has a row, and limits it to one.
fn for_existence(mut node: Node) -> Subplan {
    let keeps_one = |limit: &Expr| matches!(limit, Expr::Const(Datum::Int(1..)));
    loop {
        node = match node {
            Node::Unary(Op::Compute(_) | Op::Apply(_) | Op::Sort(_) | Op::Distinct(_), input) => {
                *input
            }
            Node::Unary(Op::Limit { limit: Some(it), offset: None }, input) if keeps_one(&it) => {
                *input
            }
            node => return Subplan { node: node.limited(1), columns: Vec::new() },
        };
    }
}

impl Analyzer<'_> {
    fn nested(
        &mut self,
        scope: &mut Scope,
        query: &ast::Query,
        clause: Clause,
    ) -> Result<AnalyzedSubquery> {
        self.outer_queries.push(OuterQuery {
            scope: std::mem::take(scope),
            correlated: false,
            clause: if self.in_aggregate { Clause::Plain("aggregate functions") } else { clause },
        });
        let in_aggregate = std::mem::take(&mut self.in_aggregate);
        let locked = std::mem::take(&mut self.locked);
        let effects = self.effects;
        let result = self.query(query);
        (self.in_aggregate, self.locked) = (in_aggregate, locked);
        let frame = self
            .outer_queries
            .pop()
            .ok_or_else(|| SqlError::internal("the stack of outer queries is empty"))?;
        *scope = frame.scope;
        let mut relation = result?;
        super::query::resolve_unknown_types(&mut self.params, &mut relation)?;
        let read =
            if frame.correlated { relation.plan.node.outer_columns() } else { Default::default() };
        let own =
            scope.columns.iter().map(|it| it.id).chain(scope.aggregates.iter().map(|(id, _)| *id));
        let outer_columns = own.filter(|id| read.contains(id)).collect();
        Ok(AnalyzedSubquery {
            relation,
            correlated: frame.correlated,
            outer_columns,
            has_effects: self.effects > effects,
        })
    }

    fn wrap(&mut self, nested: AnalyzedSubquery, kind: SubqueryKind, operands: Vec<Raw>) -> Raw {
        let AnalyzedSubquery {
            relation: Relation { mut plan, .. },
            correlated,
            outer_columns,
            has_effects,
        } = nested;
        if matches!(kind, SubqueryKind::Exists) {
            plan = for_existence(plan.node);
        }
        // All copies of the expression share one run, also if some are deferred. The other kinds
        // are never deferred, since they would collect their rows again for each outer row.
        if has_effects && !correlated && matches!(kind, SubqueryKind::Scalar | SubqueryKind::Exists)
        {
            plan = self.share(plan, true, false).1;
        }
        let subquery =
            Subquery { kind, plan: Arc::new(plan), correlated, outer_columns, has_effects };
        Raw::Unplanned(Unplanned::Subquery(Box::new(subquery)), operands)
    }

    /// Analyzes an expression with a subquery. Under a GROUP BY, the same text gives the same one.
    pub(super) fn subquery_expr(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        clause: Clause,
    ) -> Result<Typed> {
        let mut typed = self.new_subquery(scope, e, clause)?;
        let test = if let Raw::Not(test) = &mut typed.expr { &mut **test } else { &mut typed.expr };
        if let (Some(known), Raw::Unplanned(Unplanned::Subquery(sub), _)) =
            (&mut scope.subqueries, test)
            && !sub.plan.node.is_volatile()
        {
            **sub = known.entry(e.to_string()).or_insert_with(|| (**sub).clone()).clone();
        }
        Ok(typed)
    }

    fn new_subquery(&mut self, scope: &mut Scope, e: &ast::Expr, clause: Clause) -> Result<Typed> {
        match e {
            ast::Expr::Exists { query, negated, .. } => {
                let nested = self.nested(scope, query, clause)?;
                let exists = self.wrap(nested, SubqueryKind::Exists, Vec::new());
                Ok(boolean(if *negated { Raw::Not(Box::new(exists)) } else { exists }))
            }
            ast::Expr::Subquery(query, pos) => {
                let nested = self.nested(scope, query, clause)?;
                let ty = single_column(&nested, *pos)?;
                self.subquery_column = nested.relation.columns.first().map(|it| it.name.clone());
                let spec = self
                    .common_spec(ty, nested.relation.columns.first().map(Column::spec).as_slice());
                let collation = nested.collation();
                let expr = self.wrap(nested, SubqueryKind::Scalar, Vec::new());
                Ok(Typed { expr, spec, collation })
            }
            ast::Expr::ArraySubquery(query, pos) => {
                let nested = self.nested(scope, query, clause)?;
                let (elem, collation) = (single_column(&nested, *pos)?, nested.collation());
                self.check_array_items(nested.relation.columns.iter().map(Column::spec))?;
                let rows = self.wrap(nested, SubqueryKind::Array(elem), Vec::new());
                if let Some(array) = elem.array_of() {
                    return Ok(Typed { collation, ..Typed::new(rows, array) });
                }
                let SqlType::Array(_) = elem else {
                    return Err(
                        SqlError::unsupported(format!("an array of {elem}")).with_position(pos.0)
                    );
                };
                self.gate("an array of several dimensions")?;
                Ok(Typed {
                    collation,
                    ..Typed::new(array_call(&STACK_ROWS, vec![rows], elem), elem)
                })
            }
            ast::Expr::InSubquery { expr, query, negated, pos } => {
                let test = self.quantified(scope, expr, CmpOp::Eq, query, false, *pos, clause)?;
                Ok(boolean(if *negated { Raw::Not(Box::new(test)) } else { test }))
            }
            ast::Expr::Quantified(quantified) => self.quantified_expr(scope, quantified, clause),
            _ => Err(SqlError::internal("not a subquery")),
        }
    }

    /// Analyzes a subquery that returns at most one row, as a record.
    pub(super) fn row_subquery(
        &mut self,
        scope: &mut Scope,
        query: &ast::Query,
        clause: Clause,
    ) -> Result<Typed> {
        let mut nested = self.nested(scope, query, clause)?;
        let field = |(id, column): (&ColumnId, &Column)| {
            let spec = column.spec();
            (
                column.name.clone(),
                Typed { expr: Raw::Column(*id), spec, collation: column.collation.of_output() },
            )
        };
        let Relation { plan, columns } = &nested.relation;
        let Typed { expr, spec, collation } =
            self.record(plan.columns.iter().zip(columns).map(field).collect())?;
        nested.relation.plan = self.computed(nested.relation.plan.node, vec![expr])?;
        Ok(Typed { expr: self.wrap(nested, SubqueryKind::Scalar, Vec::new()), spec, collation })
    }

    fn quantified_expr(
        &mut self,
        scope: &mut Scope,
        q: &ast::Quantified,
        clause: Clause,
    ) -> Result<Typed> {
        let Some(op) = comparison(&q.op) else { return self.match_patterns(scope, q, clause) };
        match &q.over {
            ast::Quantifier::Query(query) => {
                self.quantified(scope, &q.left, op, query, q.all, q.pos, clause).map(boolean)
            }
            ast::Quantifier::Array(array) => {
                let left = self.expr(scope, &q.left, clause)?;
                let array = self.expr(scope, array, clause)?;
                let operands = Operands::of([&left, &array]);
                // An array literal or a `varchar[]` compared with a `char(n)` gets that type, so
                // trailing spaces are ignored.
                let array = match (left.ty(), array.ty()) {
                    (SqlType::Bpchar, SqlType::Unknown | SqlType::Array(SqlType::Varchar)) => {
                        let ty = SqlType::Array(&SqlType::Bpchar);
                        Typed::new(self.coerce_implicit(array, ty)?, ty)
                    }
                    _ => array,
                };
                let not_array = || {
                    SqlError::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        "op ANY/ALL (array) requires array on right side",
                    )
                    .with_position(q.pos.0)
                };
                let elem = match array.ty().vector_as_array() {
                    SqlType::Array(elem) => *elem,
                    SqlType::Unknown => left.ty(),
                    _ => return Err(not_array()),
                };
                let left = if self.keeps_padding { left } else { self.coerce_to_char(left, elem)? };
                let ty = op::comparison_type(left.ty(), elem).ok_or_else(|| {
                    SqlError::new(
                        SqlState::UNDEFINED_FUNCTION,
                        format!("operator does not exist: {} {} {elem}", left.ty(), op.as_str()),
                    )
                    .with_position(q.pos.0)
                })?;
                let (left_ty, given_ty) = (left.ty(), array.ty());
                let own_ty = self.literal_type(ty, [left_ty, given_ty]);
                let element = if given_ty == SqlType::Unknown { own_ty } else { ty };
                let array_ty = element.array_of().ok_or_else(not_array)?;
                let keys = self.comparison_keys(op, operands, ty)?;
                let spec = TypeSpec::plain;
                let context = crdb_value::cast::CastContext::Assignment;
                let (left, array) = (
                    ordered(keys, self.coerce(left, spec(own_ty), context)?),
                    ordered(keys, self.coerce(array, spec(array_ty), context)?),
                );
                let (left, array) =
                    (self.compared(left, (left_ty, ty)), self.compared(array, (given_ty, ty)));
                let left = Box::new(self.in_own_order(&POSTGRES_ORDER, (op, ty), left));
                let array =
                    Box::new(self.in_own_order(&POSTGRES_ORDER_OF_ELEMENTS, (op, ty), array));
                Ok(boolean(Raw::Quantified { left, op, array, all: q.all }))
            }
        }
    }

    /// Applies `convert` to an operand of ANY or ALL, which compare in the stored order, if `op`
    /// would otherwise order values of type `ty` differently than the dialect does.
    fn in_own_order(
        &self,
        convert: &'static Builtin,
        (op, ty): (CmpOp, SqlType),
        operand: Raw,
    ) -> Raw {
        match BinaryFn::postgres_order(op, ty).filter(|_| self.semantics().is_postgres()) {
            Some(_) => Raw::Call(FuncRef::new(convert), vec![operand]),
            None => operand,
        }
    }

    /// Analyzes `text LIKE ANY (patterns)`, and the other pattern operators with ANY or ALL.
    fn match_patterns(
        &mut self,
        scope: &mut Scope,
        q: &ast::Quantified,
        clause: Clause,
    ) -> Result<Typed> {
        let name = q.op.as_str();
        if op::pattern_op(name).is_none() {
            return Err(SqlError::unsupported(format!("operator {name} with ANY or ALL"))
                .with_position(q.pos.0));
        }
        let text = self.expr(scope, &q.left, clause)?.keeping_padding();
        let patterns = match &q.over {
            ast::Quantifier::Array(array) => self.expr(scope, array, clause)?,
            ast::Quantifier::Query(query) => {
                self.subquery_expr(scope, &ast::Expr::ArraySubquery(query.clone(), q.pos), clause)?
            }
        };
        let operands = Operands::of([&text, &patterns]);
        let collated = self.pattern_collation(name, operands)?;
        let is_ascii = self.has_postgres_overloads() && self.matches_ascii(name, operands)?;
        let cased = |e| match collated {
            Some((_, oid)) => in_case(&LOWER, oid, e),
            None => e,
        };
        let args = vec![
            Raw::Const(Datum::text(collated.map_or(name, |(exact, _)| exact))),
            Raw::Const(Datum::Bool(q.all)),
            cased(self.coerce_implicit(text, SqlType::Text)?),
            cased(self.coerce_implicit(patterns, SqlType::Array(&SqlType::Text))?),
        ];
        let function = if is_ascii { &MATCH_ASCII_PATTERNS } else { &op::MATCH_PATTERNS };
        let binding = Binding { semantics: self.semantics(), ..Binding::NONE };
        Ok(boolean(Raw::Call(FuncRef::bound(function, binding), args)))
    }

    #[expect(clippy::too_many_arguments, reason = "the parts of one syntactic form")]
    fn quantified(
        &mut self,
        scope: &mut Scope,
        left: &ast::Expr,
        op: CmpOp,
        query: &ast::Query,
        all: bool,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Raw> {
        let left = match left {
            ast::Expr::Row(items, _) => self.row_values(scope, items, clause)?,
            single => vec![self.expr(scope, single, clause)?],
        };
        let mut nested = self.nested(scope, query, clause)?;
        if nested.relation.columns.len() != left.len() {
            let what = if nested.relation.columns.len() > left.len() { "many" } else { "few" };
            return Err(
                SqlError::syntax(format!("subquery has too {what} columns")).with_position(pos.0)
            );
        }
        let mut left_exprs = Vec::new();
        let mut casts = Vec::new();
        let Relation { plan, columns } = &nested.relation;
        for (l, (id, column)) in left.into_iter().zip(plan.columns.iter().zip(columns)) {
            let collation = column.collation.of_output();
            let right = Typed { collation, ..Typed::new(Raw::Column(*id), column.ty) };
            let ty = op::comparison_type(l.ty(), column.ty).unwrap_or(column.ty);
            let keys = self.comparison_keys(op, Operands::of([&l, &right]), ty)?;
            let (l, r) = self.coerce_for_comparison(l, right, op.as_str(), pos)?;
            let (l, r) = (ordered(keys, l), ordered(keys, r));
            left_exprs.push(self.in_own_order(&POSTGRES_ORDER, (op, ty), l));
            casts.push(self.in_own_order(&POSTGRES_ORDER, (op, ty), r));
        }
        nested.relation.plan = self.computed(nested.relation.plan.node, casts)?;
        Ok(self.wrap(nested, SubqueryKind::Quantified { op, all }, left_exprs))
    }
}

fn single_column(nested: &AnalyzedSubquery, pos: ast::Pos) -> Result<SqlType> {
    match nested.relation.columns.as_slice() {
        [column] => Ok(column.ty),
        _ => Err(SqlError::syntax("subquery must return only one column").with_position(pos.0)),
    }
}
