//! Analysis of WITH queries (CTEs), including recursive ones and writes.
//!
//! Each reference to a plain query copies its plan. A query becomes a *shared query*, which runs
//! once, if its copies could have different rows or would repeat costly work.

use std::collections::HashMap;

use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::query::resolve_unknown_types;
use super::recorded_calls::SeparateCalls;
use super::recursion::{check_recursive_term, definition_order};
use super::scope::{Clause, Cte, Relation};
use super::types::{check_ordered, common_type};
use super::write::Output;
use crate::logical::{ColumnId, Node, Op, Recursive, SharedQuery, Source, Subplan};
use crate::physical::{Column, StagedPart, StagedPlan, StatementPlan};

/// Whether a query may choose among equally valid rows, or costs more than reading its tables.
fn is_worth_sharing(node: &Node) -> bool {
    node.any(&mut |node| match node {
        Node::Unary(op, _) => {
            matches!(
                op,
                Op::Aggregate(_)
                    | Op::Window(..)
                    | Op::Ordinality(_)
                    | Op::Distinct(_)
                    | Op::Limit { .. }
            )
        }
        Node::SetOp(set) => !set.is_union_all(),
        _ => false,
    })
}

impl Analyzer<'_> {
    /// Analyzes a whole statement with `analyze`, and adds the writes of its WITH clause.
    pub(super) fn top_level(
        &mut self,
        analyze: impl FnOnce(&mut Self) -> Result<Output>,
    ) -> Result<Output> {
        self.is_top_level = true;
        let (plan, columns) = analyze(self)?;
        self.check_separate_calls()?;
        let Some(mut parts) = self.staged.take() else { return Ok((plan, columns)) };
        parts.push(staged_part(plan, None));
        Ok((StatementPlan::Staged(Box::new(StagedPlan { parts })), columns))
    }

    /// Brings the CTEs of a WITH clause into scope. Returns true if the caller must pop `ctes`.
    pub(super) fn with(&mut self, with: Option<&ast::With>) -> Result<bool> {
        let is_top_level = std::mem::take(&mut self.is_top_level);
        let Some(with) = with else { return Ok(false) };
        self.ctes.push(HashMap::new());
        self.has_separate_parts |=
            with.ctes.iter().any(|it| !matches!(it.statement, ast::DataStatement::Query(_)));
        for (cte, written) in definition_order(with).into_iter().zip(&with.ctes) {
            if !std::ptr::eq(cte, written) {
                self.gate("a WITH query that reads a later one")?;
            }
            let analyzed = match &cte.statement {
                ast::DataStatement::Query(query) => self.with_query(query, cte, with.recursive),
                _ if is_top_level => self.with_write(cte, with.recursive),
                _ => Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "WITH clause containing a data-modifying statement must be at the top level",
                )
                .with_position(cte.alias.name.pos.0)),
            };
            match (analyzed, self.ctes.last_mut()) {
                (Ok(query), Some(frame)) => {
                    let name = &cte.alias.name;
                    if frame.insert(name.value.clone(), query).is_some() {
                        self.ctes.pop();
                        let message =
                            format!("WITH query name \"{}\" specified more than once", name.value);
                        return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message)
                            .with_position(name.pos.0));
                    }
                }
                (Err(error), _) => {
                    self.ctes.pop();
                    return Err(error);
                }
                (Ok(_), None) => {
                    return Err(SqlError::internal("the stack of WITH scopes is empty"));
                }
            }
        }
        Ok(true)
    }

    /// Analyzes an INSERT, UPDATE or DELETE in WITH. It runs once, before the main statement.
    fn with_write(&mut self, cte: &ast::Cte, recursive: bool) -> Result<Cte> {
        let itself = Cte::SelfReference { work_table: None, depth: 0 };
        let (name, mark) = (cte.alias.name.value.clone(), self.calls.len());
        self.ctes.push(HashMap::from_iter(recursive.then_some((name, itself))));
        let analyzed =
            match &cte.statement {
                ast::DataStatement::Insert(insert) => self.insert(insert),
                ast::DataStatement::Update(update) => self.update(update),
                ast::DataStatement::Delete(delete) => self.delete(delete),
                ast::DataStatement::Merge(_) => Err(SqlError::unsupported("MERGE in a WITH query")
                    .with_position(cte.alias.name.pos.0)),
                ast::DataStatement::Query(_) => Err(SqlError::internal("a query is not a write")),
            };
        self.ctes.pop();
        let (plan, columns) = analyzed?;
        self.separate_since(mark, SeparateCalls::Write);
        // The executor provides the rows, so the plan inside never runs.
        let rows = self.values_plan(Vec::new(), columns.as_ref().map_or(0, Vec::len));
        let (number, reference) = self.share(rows, true, false);
        self.staged.get_or_insert_default().push(staged_part(plan, Some(number)));
        let Some(columns) = columns else { return Ok(Cte::NoRows) };
        let mut relation = Relation { plan: reference, columns };
        rename(&mut relation, &cte.alias)?;
        Ok(Cte::Query { relation, reads_at: None, scoped: None })
    }

    /// Makes a plan a shared query. Returns its number, and a reference to it.
    pub(super) fn share(
        &mut self,
        plan: Subplan,
        is_volatile: bool,
        may_inline: bool,
    ) -> (usize, Subplan) {
        self.shared += 1;
        let (number, parameters) = (self.shared, Vec::from_iter(plan.node.outer_columns()));
        let columns: Vec<ColumnId> = self.ids.add_range(plan.columns.len()).collect();
        let arguments = parameters.iter().copied().map(Expr::Column).collect();
        self.shared_queries.insert(number, SharedQuery { plan, parameters, may_inline });
        let node = Node::Source {
            source: Source::Shared { number, arguments, is_volatile },
            columns: columns.clone(),
        };
        (number, Subplan { node, columns })
    }

    /// Ends the scope of a WITH clause. Returns the numbers of the shared queries that have to run
    /// again whenever its query does.
    pub(super) fn end_with(&mut self) -> Vec<usize> {
        let scoped = |cte| if let Cte::Query { scoped, .. } = cte { scoped } else { None };
        let mut numbers: Vec<usize> =
            self.ctes.pop().into_iter().flat_map(HashMap::into_values).filter_map(scoped).collect();
        numbers.sort_unstable();
        numbers
    }

    fn with_query(&mut self, query: &ast::Query, cte: &ast::Cte, recursive: bool) -> Result<Cte> {
        let alias = &cte.alias;
        let known: Vec<bool> = self.outer_queries.iter().map(|frame| frame.correlated).collect();
        self.outer_queries.iter_mut().for_each(|frame| frame.correlated = false);
        let before = (std::mem::take(&mut self.volatile), std::mem::take(&mut self.locks));
        let relation =
            if recursive { self.recursive_query(query, alias) } else { self.query(query) };
        let reads = self.outer_queries.iter().any(|frame| frame.correlated);
        for (frame, known) in self.outer_queries.iter_mut().zip(known) {
            frame.correlated |= known;
        }
        let once = self.volatile || self.locks;
        self.volatile |= before.0;
        self.locks |= before.1;
        let mut relation = relation?;
        resolve_unknown_types(&mut self.params, &mut relation)?;
        rename(&mut relation, alias)?;
        // Inside a recursive CTE it may read the work table, which changes in every iteration.
        let recurs = self
            .ctes
            .iter()
            .flat_map(HashMap::values)
            .any(|it| matches!(it, Cte::SelfReference { .. }));
        let is_iterated = |it: &Node| {
            matches!(it, Node::Source { source: Source::WorkTable(_) | Source::Shared { .. }, .. })
        };
        let depth = self.outer_queries.len();
        // A later subquery that reads it must then run again too, and so cannot be a slot.
        let reads_at = reads.then_some(depth).or_else(|| {
            (recurs && relation.plan.node.any(&mut |it| is_iterated(it))).then_some(depth + 1)
        });
        let mut scoped = None;
        let node = &relation.plan.node;
        // A shared query runs to its end, which a recursion under a LIMIT need not have.
        let may_be_endless = node.may_be_endless();
        // Copies of queries that each read the previous one twice would grow exponentially.
        const COPIED_OPERATORS: usize = 64;
        let mut operators = 0;
        node.each_node(&mut |_| operators += 1);
        let is_wanted = operators > COPIED_OPERATORS
            || cte.materialized.unwrap_or_else(|| is_worth_sharing(node));
        // The rules for reading a work table do not apply to a copy of it.
        let is_copy = recurs && reads_at.is_some();
        if once || (is_wanted || is_copy) && !may_be_endless {
            let (number, reference) =
                self.share(relation.plan, once, !once && cte.materialized.is_none());
            (relation.plan, scoped) = (reference, (reads || recurs).then_some(number));
        }
        Ok(Cte::Query { relation, reads_at, scoped })
    }

    /// Analyzes a CTE of WITH RECURSIVE, which need not reference itself.
    fn recursive_query(&mut self, query: &ast::Query, alias: &ast::TableAlias) -> Result<Relation> {
        let (name, depth) = (&alias.name.value, self.outer_queries.len());
        let itself =
            |work_table| HashMap::from([(name.clone(), Cte::SelfReference { work_table, depth })]);
        let bare = query.with.is_none()
            && query.order_by.is_empty()
            && query.limit.is_none()
            && query.offset.is_none()
            && query.locking.is_empty();
        self.ctes.push(itself(None));
        let (ast::QueryBody::SetOp { op: op @ ast::SetOp::Union, all, left, right, pos }, true) =
            (&query.body, bare)
        else {
            let relation = self.query(query);
            self.ctes.pop();
            return relation;
        };
        let first = self.body(left);
        self.ctes.pop();
        let mut first = first?;
        resolve_unknown_types(&mut self.params, &mut first)?;
        rename(&mut first, alias)?;
        // Later iterations keep the types of the first, and in PostgreSQL its modifiers too.
        let keeps_modifiers = self.has_postgres_overloads();
        let column = |it: &Column| {
            let typmod = if keeps_modifiers && it.ty != SqlType::Record { it.typmod } else { -1 };
            Column { typmod, collation: it.collation.of_output(), ..Column::new(&it.name, it.ty) }
        };
        let columns: Vec<Column> = first.columns.iter().map(column).collect();
        self.shared += 1;
        let number = self.shared;
        let [read, ids] = [(); 2].map(|()| Vec::from_iter(self.ids.add_range(columns.len())));
        let node = Node::Source { source: Source::WorkTable(number), columns: read.clone() };
        let work_table = Subplan { node, columns: read };
        self.ctes.push(itself(Some(Relation { plan: work_table, columns: columns.clone() })));
        let step = self.body(right);
        let recurs = matches!(
            self.ctes.pop().and_then(|mut it| it.remove(name)),
            Some(Cte::SelfReference { work_table: None, .. })
        );
        let step = step?;
        if !recurs || step.columns.len() != columns.len() {
            return self.set_op(*op, *all, first, step, *pos);
        }
        let types: Vec<SqlType> = columns.iter().map(|column| column.ty).collect();
        if !all {
            types.iter().try_for_each(|ty| check_ordered(*ty, "equality"))?;
            self.check_columns_comparable(&first.columns)?;
        }
        if self.has_postgres_overloads() {
            self.check_recursive_types(name, &columns, &step.columns)?;
        }
        self.check_recursive_collations(name, &first.columns, &step.columns)?;
        // A stored view keeps working, whatever an earlier release has accepted.
        if *all && (self.views.open.is_empty() || self.views.is_definition) {
            check_recursive_term(&step.plan.node, number)
                .map_err(|error| error.with_position(pos.0))?;
        }
        let inputs = [first.plan, self.convert(step, &types)?];
        let node = Node::Recursive(Box::new(Recursive {
            number,
            all: *all,
            columns: ids.clone(),
            inputs,
        }));
        Ok(Relation { plan: Subplan { node, columns: ids }, columns })
    }

    /// Fails if the recursive term of the query `name` would widen the `columns` of its first term.
    fn check_recursive_types(&self, name: &str, columns: &[Column], step: &[Column]) -> Result<()> {
        for ((first, later), nth) in columns.iter().zip(step).zip(1..) {
            let [first, later] = [first, later].map(|it| TypeSpec::new(it.ty, it.typmod));
            let overall = common_type("UNION", &[first.ty, later.ty], self.semantics())?;
            let overall = self.common_spec(overall, &[first, later]);
            if overall != first {
                let (first, overall) = (first.format_name(), overall.format_name());
                let message = format!(
                    "recursive query \"{name}\" column {nth} has type {first} in non-recursive \
                     term but type {overall} overall"
                );
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("Cast the output of the non-recursive term to the correct type."));
            }
        }
        Ok(())
    }

    /// Resolves a name to a CTE, if one is in scope.
    pub(super) fn cte(&mut self, name: &ast::Ident) -> Result<Option<Relation>> {
        match self.ctes.iter_mut().rev().find_map(|frame| frame.get_mut(&name.value)) {
            None => Ok(None),
            Some(Cte::NoRows) => {
                let message =
                    format!("WITH query \"{}\" does not have a RETURNING clause", name.value);
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_position(name.pos.0))
            }
            Some(Cte::Query { relation, reads_at, .. }) => {
                // The subqueries that were entered since its definition now read outer rows too.
                let inner = self
                    .outer_queries
                    .iter_mut()
                    .skip(reads_at.map_or(usize::MAX, |at| at.saturating_sub(1)));
                inner.for_each(|frame| frame.correlated = true);
                let (plan, columns) = (relation.plan.copy(&mut self.ids), relation.columns.clone());
                self.count_copy(&plan.node)?;
                Ok(Some(Relation { plan, columns }))
            }
            Some(Cte::SelfReference { work_table, depth }) => {
                let in_from = self
                    .outer_queries
                    .iter()
                    .skip(*depth)
                    .all(|it| it.clause == Clause::Plain("FROM"));
                work_table.take().filter(|_| in_from).map(Some).ok_or_else(|| {
                    let message =
                        format!("invalid recursive reference to query \"{}\"", name.value);
                    SqlError::new(SqlState::INVALID_RECURSION, message)
                        .with_hint("Reference it only once, in the FROM clause after UNION.")
                        .with_position(name.pos.0)
                })
            }
        }
    }
}

fn staged_part(mut plan: StatementPlan, number: Option<usize>) -> StagedPart {
    let query = match &mut plan {
        StatementPlan::Query(query) => Some(query),
        StatementPlan::Insert(insert) => Some(&mut insert.query),
        StatementPlan::Update(update) => Some(&mut update.query),
        StatementPlan::Delete(delete) => Some(&mut delete.query),
        StatementPlan::Merge(merge) => Some(&mut merge.query),
        _ => None,
    };
    let slots = query.map(|query| std::mem::take(&mut query.slots)).unwrap_or_default();
    StagedPart { slots, plan, number }
}

fn rename(relation: &mut Relation, alias: &ast::TableAlias) -> Result<()> {
    if alias.columns.len() > relation.columns.len() {
        return Err(SqlError::new(
            SqlState::INVALID_COLUMN_REFERENCE,
            format!("WITH query \"{}\" has fewer columns than the names given", alias.name.value),
        )
        .with_position(alias.name.pos.0));
    }
    for (column, name) in relation.columns.iter_mut().zip(&alias.columns) {
        column.name.clone_from(&name.value);
    }
    Ok(())
}
