//! Analysis of SELECT: FROM, WHERE, GROUP BY, HAVING, the select list, DISTINCT and ORDER BY.

use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::bindings::{record_pos, wildcard_pos};
use super::composite_types::without_record_cast;
use super::grouping_sets::{GroupBy, GroupKey};
use super::output::SelectList;
use super::output_name::{is_named_by_subquery, output_name};
use super::query::output_position;
use super::raw::{Raw, Typed, Unplanned, has_aggregate, has_effects, lower_all, needs_apply};
use super::scope::{Clause, OuterQuery, Relation, Scope, ScopeColumn, qualifier_matches};
use super::types::check_ordered;
use super::window::define_windows;
use crate::logical::{Node, Op};
use crate::physical::{Column, Derivation};

/// One column of the select list.
struct OutputItem {
    typed: Typed,
    column: Column,
}

const SELECT: Clause = Clause::WithAggregates("SELECT");

impl Analyzer<'_> {
    pub(super) fn select(
        &mut self,
        select: &ast::Select,
        order_by: &[ast::OrderBy],
    ) -> Result<Relation> {
        let (mut plan, mut scope) = self.from(&select.from)?;
        define_windows(&mut scope, &select.windows)?;
        if let Some(filter) = &select.filter {
            let condition = self.condition(&mut scope, filter, Clause::Plain("WHERE"), "WHERE")?;
            plan = self.filter(plan, condition)?;
        }
        let is_distinct = matches!(select.distinct, ast::Distinct::Distinct | ast::Distinct::On(_));
        scope.subqueries = (is_distinct || !select.group_by.is_empty()).then(Default::default);
        let is_stored = self.stored_select == Some(select.pos);
        let outer = std::mem::replace(&mut self.in_stored_items, is_stored);
        let items = self.select_items(&mut scope, &select.items)?;
        self.in_stored_items = outer;
        let groups = self.group_by(&mut scope, &select.group_by, &items)?;
        let groups = GroupBy::new(groups, select.grouping.as_ref(), self.info.limits)?;
        let having = select.having.as_ref();
        let having = having
            .map(|e| self.condition(&mut scope, e, Clause::WithAggregates("HAVING"), "HAVING"));
        let mut having = having.transpose()?;
        let (exprs, columns): (Vec<Raw>, Vec<Column>) =
            items.into_iter().map(|it| (it.typed.expr, it.column)).unzip();
        let mut list = SelectList::new(exprs, matches!(select.distinct, ast::Distinct::Distinct));
        list.ragged
            .extend((0..).zip(&columns).filter(|it| self.is_ragged(it.1.spec())).map(|it| it.0));
        self.gate_distinct_order(if is_distinct { order_by } else { &[] })?;
        self.order_by(&mut scope, order_by, &columns, &mut list)?;
        if let ast::Distinct::On(exprs) = &select.distinct {
            for e in exprs {
                let (at, ty, collation) = match self.key_position(e, &columns)? {
                    Some(at) => output_key(&columns, at),
                    None => {
                        let Typed { expr, spec, collation } =
                            self.key_expr(&mut scope, e, SELECT)?;
                        self.check_fields_comparable(spec)?;
                        let at = list.position_of(expr);
                        list.ragged.extend(self.is_ragged(spec).then_some(at));
                        (at, spec.ty, collation)
                    }
                };
                self.check_key(collation)?;
                check_ordered(ty, "equality").map_err(|error| error.with_position(e.pos().0))?;
                self.check_columns_comparable(columns.get(at))?;
                list.distinct_on.push(at);
            }
            list.check_distinct_on(order_by)?;
        }
        // All clauses are analyzed, so the set of used columns is complete.
        self.bind(|it| it.add_reads(&scope));
        self.need_reads(&scope.columns);
        scope.columns.iter().filter(|it| it.used).try_for_each(|it| self.gate_column(it))?;
        let exprs: Vec<&mut Raw> = list.exprs.iter_mut().chain(&mut having).collect();
        if !groups.keys.is_empty()
            || select.grouping.is_some()
            || !scope.aggregates.is_empty()
            || select.having.is_some()
            || exprs.iter().any(|e| has_aggregate(e))
        {
            plan = self.aggregate_stage(plan, &scope, groups, exprs)?;
            self.gate_grouping(&scope, &select.group_by)?;
        }
        if let Some(condition) = having {
            plan = self.filter(plan, condition)?;
        }
        Ok(Relation { plan: self.output(plan, list)?, columns })
    }

    /// Adds a filter. Its correlated subqueries run only for the rows that pass the rest.
    pub(super) fn filter(&mut self, plan: Node, condition: Raw) -> Result<Node> {
        let mut parts = Vec::new();
        condition.conjuncts(&mut parts);
        let (mut late, early): (Vec<Raw>, Vec<Raw>) = parts.into_iter().partition(needs_apply);
        let plan = plan.then(Op::Filter(self.lower_all_uncorrelated(early, "WHERE")?));
        if late.len() > 1 && late.iter().any(has_effects) {
            // Each condition guards the side effects of the following ones, also if it is NULL.
            let is_true = |e| Raw::IsBool { expr: Box::new(e), value: true, negated: false };
            late = Vec::from_iter(Raw::all_of(late.into_iter().map(is_true)));
        }
        Ok(self.plan_subqueries(plan, &mut late)?.then(Op::Filter(lower_all(late)?)))
    }

    fn select_items(
        &mut self,
        scope: &mut Scope,
        list: &[ast::SelectItem],
    ) -> Result<Vec<OutputItem>> {
        let mut items = Vec::new();
        for item in list {
            let before = items.len();
            match item {
                ast::SelectItem::Expr { expr, alias } => {
                    let typed = self.expr(scope, expr, SELECT)?;
                    let name = match (alias, self.subquery_column.take()) {
                        (Some(alias), _) => alias.value.clone(),
                        (None, Some(name)) if is_named_by_subquery(expr, self.dialect) => name,
                        _ => output_name(expr, self.dialect),
                    };
                    items.push(make_item(scope, typed, name));
                }
                ast::SelectItem::Wildcard(pos) => {
                    if scope.columns.is_empty() {
                        return Err(SqlError::syntax(
                            "SELECT * with no tables specified is not valid",
                        )
                        .with_position(pos.0));
                    }
                    items.extend(self.expand_wildcard(scope, *pos, |c| !c.hidden)?);
                }
                ast::SelectItem::QualifiedWildcard(name) => {
                    items.extend(self.table_wildcard(scope, name)?)
                }
                ast::SelectItem::ExprWildcard(e) => {
                    let record = self.expr(scope, e, SELECT)?;
                    let fields = self.selectable_fields(record)?;
                    self.bind(|it| it.add_fields(record_pos(e), &fields));
                    if let Some((bindings, pos)) = self.bindings.as_mut().zip(wildcard_pos(item)) {
                        let position = |(_, it): &(String, Typed)| match it.expr {
                            Raw::Column(id) => Some(scope.column(id)?.0),
                            _ => None,
                        };
                        if let Some(columns) =
                            fields.iter().map(position).collect::<Option<Vec<_>>>()
                        {
                            bindings.add_wildcard(pos, scope, &columns)?;
                        }
                    }
                    items.extend(fields.into_iter().map(|(name, it)| make_item(scope, it, name)));
                }
            }
            self.count_columns(items.len() - before)?;
        }
        Ok(items)
    }

    /// Expands the `*` at `pos` to the `wanted` columns of a scope.
    fn expand_wildcard(
        &mut self,
        scope: &mut Scope,
        pos: ast::Pos,
        wanted: impl Fn(&ScopeColumn) -> bool,
    ) -> Result<Vec<OutputItem>> {
        let (mut items, mut positions) = (Vec::new(), Vec::new());
        for (at, column) in scope.columns.iter_mut().enumerate().filter(|(_, it)| wanted(it)) {
            (column.used, column.is_named) = (true, true);
            let typed = column.value();
            items.push(OutputItem {
                column: result_column(column.name.clone(), &typed, Some(column)),
                typed,
            });
            positions.push(at);
        }
        if let Some(bindings) = self.bindings.as_mut().filter(|_| !items.is_empty()) {
            bindings.add_wildcard(pos, scope, &positions)?;
        }
        Ok(items)
    }

    /// Expands `t.*`, for a table of this query or of an outer one.
    fn table_wildcard(
        &mut self,
        scope: &mut Scope,
        name: &ast::ObjectName,
    ) -> Result<Vec<OutputItem>> {
        let table = &name.last().value;
        // The released dialects ignore a schema that fits no table, as before an alias.
        let is_exact = self.has_postgres_overloads()
            || self.table_columns(scope, &name.parts).next().is_some();
        let qualifier = if is_exact { &name.parts[..] } else { std::slice::from_ref(name.last()) };
        self.check_one_table(scope, qualifier)?;
        // It includes the columns that USING hid.
        let wanted = |c: &ScopeColumn| qualifier_matches(c, qualifier) && (!c.hidden || c.merged);
        let own = self.expand_wildcard(scope, name.pos(), wanted)?;
        let is_wanted = |it: &OuterQuery| it.scope.columns.iter().any(wanted);
        let Some(index) = self.outer_queries.iter().rposition(is_wanted).filter(|_| own.is_empty())
        else {
            let message = format!("missing FROM-clause entry for table \"{table}\"");
            let error =
                SqlError::new(SqlState::UNDEFINED_TABLE, message).with_position(name.pos().0);
            return if own.is_empty() { Err(error) } else { Ok(own) };
        };
        self.gate("all columns of an outer query's table")?;
        let mut inner = self.outer_queries.split_off(index);
        let level = inner.len();
        let items =
            inner.first_mut().map(|it| self.expand_wildcard(&mut it.scope, name.pos(), wanted));
        inner.iter_mut().for_each(|it| it.correlated = true);
        self.outer_queries.append(&mut inner);
        let mut items = items.transpose()?.unwrap_or_default();
        for item in &mut items {
            if let Raw::Column(column) = item.typed.expr {
                item.typed.expr = Raw::Outer { level, column };
            }
        }
        Ok(items)
    }

    /// Analyzes a RETURNING list against `scope`.
    pub(super) fn returning(
        &mut self,
        scope: &mut Scope,
        list: &[ast::SelectItem],
    ) -> Result<(Vec<Raw>, Vec<Column>)> {
        let items = self.select_items(scope, list)?;
        let (mut exprs, mut columns) = (Vec::new(), Vec::new());
        for mut item in items {
            if item.column.ty == SqlType::Unknown {
                item.typed.expr = self.coerce_implicit(item.typed.clone(), SqlType::Text)?;
                item.column.ty = SqlType::Text;
            }
            if has_aggregate(&item.typed.expr) {
                return Err(SqlError::new(
                    SqlState::GROUPING_ERROR,
                    "aggregate functions are not allowed in RETURNING",
                ));
            }
            exprs.push(item.typed.expr);
            columns.push(item.column);
        }
        Ok((exprs, columns))
    }

    fn group_by(
        &mut self,
        scope: &mut Scope,
        list: &[ast::Expr],
        items: &[OutputItem],
    ) -> Result<Vec<GroupKey>> {
        let (mut groups, mut columns) = (Vec::new(), Vec::<Column>::new());
        columns.extend(items.iter().filter(|_| !list.is_empty()).map(|i| i.column.clone()));
        for e in list {
            let e = if self.has_postgres_overloads() { without_record_cast(e) } else { e };
            // A name means the query's own column, else an output column, else an outer query's.
            let by_number = matches!(e, ast::Expr::Literal(ast::Literal::Number(_), _))
                || self.has_postgres_overloads() && signed_number(e).is_some();
            let typed = if by_number {
                None
            } else {
                match self.key_expr(scope, e, Clause::Plain("GROUP BY")) {
                    Ok(typed) if is_shadowed(&typed, output_position(e, &columns)?, items) => {
                        self.gate("an output name in GROUP BY that an outer query also has")?;
                        None
                    }
                    Ok(typed)
                        if self.has_postgres_overloads()
                            && is_hidden(scope, &typed)
                            && output_position(e, &columns)?.is_some() =>
                    {
                        None
                    }
                    Ok(typed) => Some(typed),
                    // An output column may have the name of a missing system column.
                    Err(error)
                        if error.code == SqlState::UNDEFINED_COLUMN
                            || error.code == SqlState::FEATURE_NOT_SUPPORTED
                                && matches!(e, ast::Expr::Column(_)) =>
                    {
                        if output_position(e, &columns)?.is_none() {
                            return Err(error);
                        }
                        None
                    }
                    Err(error) => return Err(error),
                }
            };
            let (output, typed) = match typed {
                Some(typed) => (items.iter().position(|it| it.typed.expr == typed.expr), typed),
                None => {
                    let at = self.key_position(e, &columns)?;
                    let item = at.and_then(|at| items.get(at));
                    let item = item.ok_or_else(|| {
                        SqlError::internal("a GROUP BY item names no output column")
                    })?;
                    (at, Typed { expr: self.copy_of(&item.typed.expr)?, ..item.typed })
                }
            };
            self.check_group_key(scope, e, &typed)?;
            let output = output.filter(|_| self.has_postgres_overloads());
            groups.push(GroupKey {
                is_ragged: self.is_ragged(typed.spec),
                expr: typed.expr,
                output,
            });
        }
        Ok(groups)
    }

    /// Fails unless `typed`, the analyzed form of `e`, can be a key of GROUP BY.
    fn check_group_key(&mut self, scope: &Scope, e: &ast::Expr, typed: &Typed) -> Result<()> {
        let reads_aggregate = |it: &Unplanned| {
            let Unplanned::Subquery(sub) = it else { return false };
            sub.outer_columns.iter().any(|id| scope.column(*id).is_none())
        };
        if has_aggregate(&typed.expr) || typed.expr.has(reads_aggregate) {
            return Err(SqlError::new(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in GROUP BY",
            )
            .with_position(e.pos().0));
        }
        if matches!(e, ast::Expr::Subquery(..)) && needs_apply(&typed.expr) {
            self.gate("a correlated subquery in GROUP BY")?;
        }
        check_ordered(typed.ty(), "equality").map_err(|it| it.with_position(e.pos().0))?;
        self.check_key(typed.collation)?;
        self.check_fields_comparable(typed.spec)
    }

    /// Analyzes a key of GROUP BY, ORDER BY or DISTINCT ON. A parameter without a type is text.
    pub(super) fn key_expr(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        clause: Clause,
    ) -> Result<Typed> {
        let key = self.expr(scope, e, clause)?;
        if self.check_determined(&key).is_ok() {
            return Ok(key);
        }
        Ok(Typed::new(self.coerce_implicit(key, SqlType::Text)?, SqlType::Text))
    }

    /// Like [`output_position`]. In PostgreSQL, a minus sign is a part of the number.
    fn key_position(&self, e: &ast::Expr, columns: &[Column]) -> Result<Option<usize>> {
        let number = signed_number(e).filter(|_| self.has_postgres_overloads());
        let Some((is_negative, digits)) = number else { return output_position(e, columns) };
        if digits.parse::<i32>().is_err() {
            return Err(SqlError::syntax("non-integer constant as a key").with_position(e.pos().0));
        }
        let number = format!("{}{digits}", if is_negative { "-" } else { "" });
        output_position(&ast::Expr::Literal(ast::Literal::Number(number), e.pos()), columns)
    }

    /// Whether equal values of a type may differ in their padding, which a key has to ignore.
    fn is_ragged(&self, spec: TypeSpec) -> bool {
        spec.ty == SqlType::Bpchar && spec.typmod < 0 && self.has_postgres_overloads()
    }

    fn order_by(
        &mut self,
        scope: &mut Scope,
        order_by: &[ast::OrderBy],
        columns: &[Column],
        list: &mut SelectList,
    ) -> Result<()> {
        for key in order_by {
            let (at, ty, collation) = match self.key_position(&key.expr, columns)? {
                Some(at) => {
                    check_unambiguous(&key.expr, columns, &list.exprs, at)?;
                    output_key(columns, at)
                }
                None if matches!(key.expr, ast::Expr::Literal(..)) => {
                    return Err(SqlError::syntax("non-integer constant in ORDER BY")
                        .with_position(key.expr.pos().0));
                }
                None => {
                    let Typed { expr, spec, collation } =
                        self.key_expr(scope, &key.expr, Clause::WithAggregates("ORDER BY"))?;
                    self.check_fields_comparable(spec)?;
                    (list.position_of(expr), spec.ty, collation)
                }
            };
            // COLLATE leaves no trace in an expression, but makes it another one.
            let is_key = |(column, e): (&Column, &Raw)| {
                column.collation == collation && Some(e) == list.exprs.get(at)
            };
            let is_selected = |column: &Column| {
                !column.collation.has_language() && !collation.has_language()
                    || columns.iter().zip(&list.exprs).any(is_key)
            };
            if list.is_distinct && !columns.get(at).is_some_and(is_selected) {
                return Err(SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
                )
                .with_position(key.expr.pos().0));
            }
            self.check_columns_comparable(columns.get(at))?;
            let keys =
                self.order_keys(collation, ty).map_err(|it| it.with_position(key.expr.pos().0));
            list.sort.push((at, self.key_order(key, ty)?, keys?));
        }
        self.check_columns_comparable(columns.iter().filter(|_| list.is_distinct))?;
        columns.iter().filter(|_| list.is_distinct).try_for_each(|it| {
            check_ordered(it.ty, "equality").and(self.check_key(it.collation))
        })?;
        Ok(())
    }
}

/// Returns whether a number with any minus signs is negative, and its digits.
fn signed_number(mut e: &ast::Expr) -> Option<(bool, &str)> {
    let mut is_negative = false;
    while let ast::Expr::Unary { op: ast::UnaryOp::Minus, expr, .. } = e {
        (is_negative, e) = (!is_negative, expr);
    }
    let ast::Expr::Literal(ast::Literal::Number(digits), _) = e else { return None };
    Some((is_negative, digits))
}

/// Returns the position, the type and the collation of a key that is the output column `at`.
fn output_key(columns: &[Column], at: usize) -> (usize, SqlType, Derivation) {
    let column = columns.get(at);
    (at, column.map_or(SqlType::Unknown, |it| it.ty), column.map_or_default(|it| it.collation))
}

/// Whether a name in GROUP BY, which has resolved to `found`, means the output column `at` instead.
/// One that reads no column of its own query makes the same groups as an outer query's column.
fn is_shadowed(found: &Typed, at: Option<usize>, items: &[OutputItem]) -> bool {
    let output = at.and_then(|at| items.get(at)).map(|it| &it.typed.expr);
    matches!(found.expr, Raw::Outer { .. })
        && output
            .is_some_and(|e| !has_aggregate(e) && e.any(&mut |it| matches!(it, Raw::Column(_))))
}

/// Whether a name has resolved to a hidden column of `scope` that PostgreSQL would not have.
fn is_hidden(scope: &Scope, found: &Typed) -> bool {
    let Raw::Column(id) = found.expr else { return false };
    scope.column(id).is_some_and(|(_, it)| !it.is_in_postgres())
}

/// Fails if an ORDER BY name matches output columns that differ from the `chosen` one.
fn check_unambiguous(
    e: &ast::Expr,
    columns: &[Column],
    exprs: &[Raw],
    chosen: usize,
) -> Result<()> {
    let ast::Expr::Column(reference) = e else { return Ok(()) };
    let name = &reference.column().value;
    let differs =
        |(column, e): (&Column, &Raw)| column.name == *name && Some(e) != exprs.get(chosen);
    if !columns.iter().zip(exprs).any(differs) {
        return Ok(());
    }
    let message = format!("ORDER BY \"{name}\" is ambiguous");
    Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message).with_position(reference.pos().0))
}

fn make_item(scope: &Scope, typed: Typed, name: String) -> OutputItem {
    let source = if let Raw::Column(id) = typed.expr { scope.column(id) } else { None };
    OutputItem { column: result_column(name, &typed, source.map(|(_, it)| it)), typed }
}

/// Describes a column of the result, which may be a column of FROM.
fn result_column(name: String, typed: &Typed, source: Option<&ScopeColumn>) -> Column {
    let mut column = Column { collation: typed.collation, ..Column::of(name, typed.spec) };
    if let Some((table, at)) = source.and_then(|it| it.origin.as_ref()) {
        let number = table.columns.get(*at).map_or(0, |it| table.column_number(it.id));
        (column.table_oid, column.attribute) = (table.oid(), i16::try_from(number).unwrap_or(0));
    }
    column
}
