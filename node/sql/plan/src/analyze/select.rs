//! Analysis of SELECT: FROM, WHERE, GROUP BY, HAVING, the select list, DISTINCT and ORDER BY.

use crdb_sql_expr::{Expr, SortKey};
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::bindings::{record_pos, wildcard_pos};
use super::call::function_name;
use super::distinct_on::{check_distinct_on, distinct_input, expands_after_distinct};
use super::effects::{can_sort_first, defer_guarded_subqueries, has_effects, scan_below_calls};
use super::grouping_sets::GroupBy;
use super::query::output_position;
use super::raw::{Raw, Typed, Unplanned, has_aggregate, lower, lower_all, needs_apply};
use super::scope::{Clause, Relation, Scope, ScopeColumn};
use super::window::{define_windows, plan_windows};
use crate::physical::{
    Column, Plan, WantedOrder, keep_order, optimize_from, optimize_min_max, push_filter,
    use_columns,
};

/// One column of the select list.
struct OutputItem {
    typed: Typed,
    column: Column,
}

/// A partly built plan, and the number of columns in its rows.
pub(super) struct Stage {
    pub(super) plan: Plan,
    pub(super) width: usize,
}

const SELECT: Clause = Clause::WithAggregates("SELECT");

impl Analyzer<'_> {
    pub(super) fn select(
        &mut self,
        select: &ast::Select,
        order_by: &[ast::OrderBy],
        limit: Option<&ast::Expr>,
    ) -> Result<Relation> {
        let (plan, mut scope) = self.from(&select.from)?;
        define_windows(&mut scope, &select.windows)?;
        let mut stage = Stage { plan, width: scope.columns.len() };
        if let Some(filter) = &select.filter {
            let condition = self.condition(&mut scope, filter, Clause::Plain("WHERE"), "WHERE")?;
            stage = self.filter(stage, condition)?;
        }
        let mut items = self.select_items(&mut scope, &select.items)?;
        let groups = self.group_by(&mut scope, &select.group_by, &items)?;
        let groups = GroupBy::new(groups, select.grouping.as_ref(), self.info.limits)?;
        let mut having = match &select.having {
            Some(e) => {
                Some(self.condition(&mut scope, e, Clause::WithAggregates("HAVING"), "HAVING")?)
            }
            None => None,
        };
        let mut sort = self.order_by(&mut scope, order_by, &items, &select.distinct)?;
        let mut on = match &select.distinct {
            ast::Distinct::On(exprs) => Some(self.distinct_on(&mut scope, exprs, &items)?),
            _ => None,
        };
        check_distinct_on(on.as_deref().unwrap_or_default(), &sort, order_by)?;
        // All clauses are analyzed, so the set of used columns is complete.
        self.bind(|it| it.add_reads(&scope));
        self.need_reads(&scope.columns);
        let used: Vec<bool> = scope.columns.iter().map(|c| c.used).collect();
        mark_used(&mut stage.plan, &used);
        optimize_from(&mut stage.plan)?;
        let mut exprs: Vec<&mut Raw> = items.iter_mut().map(|i| &mut i.typed.expr).collect();
        exprs.extend(having.iter_mut().chain(&mut sort).chain(on.iter_mut().flatten()));
        if !groups.keys.is_empty()
            || select.grouping.is_some()
            || !scope.aggregates.is_empty()
            || select.having.is_some()
            || exprs.iter().any(|e| has_aggregate(e))
        {
            stage = self.aggregate_stage(stage, &scope, groups, exprs)?;
        }
        if let Some(mut condition) = having {
            let (plan, grown) =
                self.plan_subqueries(stage.plan, stage.width, &mut [&mut condition])?;
            stage.plan = drop_appended(plan.filter(Some(lower(condition)?)), stage.width, grown);
        }
        optimize_min_max(&mut stage.plan);
        let sort: Vec<_> = order_by.iter().zip(sort).collect();
        self.choose_sorted_index(&mut stage.plan, &sort, limit)?;
        self.project(stage, items, sort, on, matches!(select.distinct, ast::Distinct::Distinct))
    }

    /// Chooses the index of a single scan again, now that its rows are known to be sorted.
    fn choose_sorted_index(
        &self,
        plan: &mut Plan,
        sort: &[(&ast::OrderBy, Raw)],
        limit: Option<&ast::Expr>,
    ) -> Result<()> {
        let key = |(key, e): &(&ast::OrderBy, Raw)| match e {
            Raw::Column(at) => Some(self.sort_key(key, Expr::Column(*at))),
            _ => None,
        };
        let Some(keys) = sort.iter().map(key).collect::<Option<Vec<_>>>() else { return Ok(()) };
        if keys.is_empty() {
            return Ok(());
        }
        // The LIMIT is analyzed later. Only a literal tells the planner more than that there is
        // one.
        let limit = limit.map(|limit| match limit {
            ast::Expr::Literal(ast::Literal::Number(digits), _) => {
                digits.parse().map_or(Datum::Null, Datum::Int)
            }
            _ => Datum::Null,
        });
        let limit = limit.map(Expr::Const);
        let order = Some(WantedOrder { keys: &keys, limit: limit.as_ref() });
        if let Plan::Scan(scan) = plan {
            scan.choose_index(order)?;
        } else if let Some(scan) = scan_below_calls(plan) {
            // Below a sort, the calls would run for all rows.
            scan.choose_index(order)?;
            scan.sort_by(&keys);
        }
        Ok(())
    }

    /// Adds a filter to a plan whose rows have `width` columns.
    pub(super) fn filter_plan(&mut self, plan: Plan, width: usize, condition: Raw) -> Result<Plan> {
        Ok(self.filter(Stage { plan, width }, condition)?.plan)
    }

    fn filter(&mut self, stage: Stage, condition: Raw) -> Result<Stage> {
        let mut parts = Vec::new();
        condition.conjuncts(&mut parts);
        let (mut late, early): (Vec<Raw>, Vec<Raw>) = parts.into_iter().partition(needs_apply);
        let mut plan = push_filter(stage.plan, self.lower_all_uncorrelated(early, "WHERE")?);
        if late.len() > 1 && late.iter().any(has_effects) {
            // Each condition guards the side effects of the following ones, also if it is NULL.
            let is_true = |e| Raw::IsBool { expr: Box::new(e), value: true, negated: false };
            late = Vec::from_iter(Raw::all_of(late.into_iter().map(is_true)));
        }
        if !late.is_empty() {
            let mut exprs: Vec<&mut Raw> = late.iter_mut().collect();
            let (applied, grown) = self.plan_subqueries(plan, stage.width, &mut exprs)?;
            plan =
                drop_appended(applied.filter(Expr::all_of(lower_all(late)?)), stage.width, grown);
        }
        Ok(Stage { plan, width: stage.width })
    }

    fn select_items(
        &mut self,
        scope: &mut Scope,
        list: &[ast::SelectItem],
    ) -> Result<Vec<OutputItem>> {
        let mut items = Vec::new();
        for item in list {
            let first = items.len();
            match item {
                ast::SelectItem::Expr { expr, alias } => {
                    let typed = self.expr(scope, expr, SELECT)?;
                    let name =
                        alias.as_ref().map_or_else(|| output_name(expr), |a| a.value.clone());
                    items.push(make_item(scope, typed, name));
                }
                ast::SelectItem::Wildcard(pos) => {
                    if scope.columns.is_empty() {
                        return Err(SqlError::syntax(
                            "SELECT * with no tables specified is not valid",
                        )
                        .with_position(pos.0));
                    }
                    expand(scope, &mut items, |c| !c.hidden);
                }
                ast::SelectItem::QualifiedWildcard(name) => {
                    let before = items.len();
                    let table = &name.last().value;
                    // `t.*` includes the columns that USING hid.
                    expand(scope, &mut items, |c| {
                        c.table.as_ref() == Some(table) && (!c.hidden || c.merged)
                    });
                    if items.len() == before {
                        return Err(SqlError::new(
                            SqlState::UNDEFINED_TABLE,
                            format!("missing FROM-clause entry for table \"{table}\""),
                        )
                        .with_position(name.pos().0));
                    }
                }
                ast::SelectItem::ExprWildcard(e) => {
                    let record = self.expr(scope, e, SELECT)?;
                    let fields = self.fields(record)?;
                    self.bind(|it| it.add_fields(record_pos(e), &fields));
                    for (name, field) in fields {
                        items.push(make_item(scope, field, name));
                    }
                }
            }
            if let Some((bindings, pos)) = self.bindings.as_mut().zip(wildcard_pos(item)) {
                let columns = items.iter().skip(first).map(|it| match it.typed.expr {
                    Raw::Column(at) => Some(at),
                    _ => None,
                });
                if let Some(columns) = columns.collect::<Option<Vec<_>>>() {
                    bindings.add_wildcard(pos, scope, &columns)?;
                }
            }
        }
        Ok(items)
    }

    /// Analyzes a RETURNING list against `scope`.
    pub(super) fn returning(
        &mut self,
        scope: &mut Scope,
        list: &[ast::SelectItem],
    ) -> Result<(Vec<Expr>, Vec<Column>)> {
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
            exprs.push(self.lower_uncorrelated(item.typed.expr, "RETURNING")?);
            columns.push(item.column);
        }
        Ok((exprs, columns))
    }

    fn group_by(
        &mut self,
        scope: &mut Scope,
        list: &[ast::Expr],
        items: &[OutputItem],
    ) -> Result<Vec<Raw>> {
        let mut groups = Vec::new();
        for e in list {
            // A table column takes precedence over an output name. A number means an output column.
            let by_number = matches!(e, ast::Expr::Literal(ast::Literal::Number(_), _));
            let columns: Vec<Column> = items.iter().map(|i| i.column.clone()).collect();
            let typed = if by_number {
                None
            } else {
                match self.expr(scope, e, Clause::Plain("GROUP BY")) {
                    Ok(typed) => Some(typed),
                    Err(error) if error.code == SqlState::UNDEFINED_COLUMN => {
                        if output_position(e, &columns)?.is_none() {
                            return Err(error);
                        }
                        None
                    }
                    Err(error) => return Err(error),
                }
            };
            let typed = match typed {
                Some(typed) => typed,
                None => {
                    let at = output_position(e, &columns)?;
                    let item = at.and_then(|at| items.get(at));
                    item.map(|i| i.typed.clone()).ok_or_else(|| {
                        SqlError::internal("a GROUP BY item names no output column")
                    })?
                }
            };
            let reads_aggregate = |it: &Unplanned| {
                let Unplanned::Subquery(sub) = it else { return false };
                sub.outer_columns.iter().any(|at| *at >= scope.columns.len())
            };
            if has_aggregate(&typed.expr) || typed.expr.has(reads_aggregate) {
                return Err(SqlError::new(
                    SqlState::GROUPING_ERROR,
                    "aggregate functions are not allowed in GROUP BY",
                )
                .with_position(e.pos().0));
            }
            groups.push(typed.expr);
        }
        Ok(groups)
    }

    fn order_by(
        &mut self,
        scope: &mut Scope,
        order_by: &[ast::OrderBy],
        items: &[OutputItem],
        distinct: &ast::Distinct,
    ) -> Result<Vec<Raw>> {
        let columns: Vec<Column> = items.iter().map(|i| i.column.clone()).collect();
        let mut keys = Vec::new();
        for key in order_by {
            let expr = match output_position(&key.expr, &columns)?.and_then(|at| items.get(at)) {
                Some(item) => {
                    check_unambiguous(&key.expr, items, item)?;
                    item.typed.expr.clone()
                }
                None if matches!(key.expr, ast::Expr::Literal(..)) => {
                    return Err(SqlError::syntax("non-integer constant in ORDER BY")
                        .with_position(key.expr.pos().0));
                }
                None => {
                    let typed = self.expr(scope, &key.expr, Clause::WithAggregates("ORDER BY"))?;
                    let listed = items.iter().any(|i| i.typed.expr == typed.expr);
                    if matches!(distinct, ast::Distinct::Distinct) && !listed {
                        return Err(SqlError::new(
                            SqlState::INVALID_COLUMN_REFERENCE,
                            "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
                        )
                        .with_position(key.expr.pos().0));
                    }
                    typed.expr
                }
            };
            keys.push(expr);
        }
        Ok(keys)
    }

    fn distinct_on(
        &mut self,
        scope: &mut Scope,
        exprs: &[ast::Expr],
        items: &[OutputItem],
    ) -> Result<Vec<Raw>> {
        let columns: Vec<Column> = items.iter().map(|i| i.column.clone()).collect();
        let mut on = Vec::new();
        for e in exprs {
            on.push(match output_position(e, &columns)?.and_then(|at| items.get(at)) {
                Some(item) => item.typed.expr.clone(),
                None => self.expr(scope, e, SELECT)?.expr,
            });
        }
        Ok(on)
    }

    /// Plans the select list, DISTINCT and ORDER BY on top of `stage`.
    fn project(
        &mut self,
        mut stage: Stage,
        mut items: Vec<OutputItem>,
        mut sort: Vec<(&ast::OrderBy, Raw)>,
        on: Option<Vec<Raw>>,
        distinct: bool,
    ) -> Result<Relation> {
        let mut exprs: Vec<Raw> = items.iter().map(|i| i.typed.expr.clone()).collect();
        if !distinct && on.is_none() && can_sort_first(&exprs, &sort) {
            let (plan, width) =
                self.sort_input((stage.plan, stage.width), std::mem::take(&mut sort))?;
            stage = Stage { plan, width };
        }
        let visible = exprs.len();
        let mut column_of = |e: Raw| {
            exprs.iter().position(|x| *x == e).unwrap_or_else(|| {
                exprs.push(e);
                exprs.len() - 1
            })
        };
        let mut keys: Vec<SortKey> = sort
            .into_iter()
            .map(|(key, e)| self.sort_key(key, Expr::Column(column_of(e))))
            .collect();
        let mut on =
            on.map(|on| on.into_iter().map(|e| Expr::Column(column_of(e))).collect::<Vec<_>>());
        if self.effects > 0 {
            defer_guarded_subqueries(&mut exprs)?;
        }
        let mut refs: Vec<&mut Raw> = exprs.iter_mut().collect();
        let (plan, grown) = self.plan_subqueries(stage.plan, stage.width, &mut refs)?;
        let mut stage = plan_windows(Stage { plan, width: stage.width + grown }, &mut exprs)?;
        if let Some(on) = on.take_if(|on| expands_after_distinct(&exprs, &keys, on)) {
            let keys = std::mem::take(&mut keys);
            stage.plan = distinct_input(stage.plan, stage.width, &mut exprs, keys, on)?;
            stage.width += exprs.len();
        }
        let mut plan = plan_srfs(stage.plan, stage.width, &mut exprs)?;
        let exprs = lower_all(exprs)?;
        let total = exprs.len();
        // Skip the sort if the rows already have the required order.
        let ordered_by_scan = order_by_scan(&mut plan, &exprs, &keys);
        plan = Plan::Project { input: Box::new(plan), exprs };
        if distinct {
            plan = Plan::Distinct { input: Box::new(plan), on: None };
        }
        if !keys.is_empty() && !ordered_by_scan && !plan.order().satisfies(&keys) {
            plan = Plan::Sort { input: Box::new(plan), keys };
        } else if !keys.is_empty() {
            keep_order(&mut plan);
        }
        if on.is_some() {
            plan = Plan::Distinct { input: Box::new(plan), on };
        }
        if total > visible {
            let exprs = (0..visible).map(Expr::Column).collect();
            plan = Plan::Project { input: Box::new(plan), exprs };
        }
        let columns = items.drain(..).map(|i| i.column).collect();
        Ok(Relation { plan, columns })
    }
}

/// Plans the set-returning functions of `exprs` as ProjectSet operators over rows of `width`
/// columns, and replaces each call with its column. Nested calls are planned first.
pub(super) fn plan_srfs(mut plan: Plan, mut width: usize, exprs: &mut [Raw]) -> Result<Plan> {
    loop {
        let mut calls = Vec::new();
        for e in exprs.iter_mut() {
            e.rewrite(&mut |part| {
                let Raw::Unplanned(Unplanned::Set(kind), args) = part else { return Ok(()) };
                let waits = |e: &Raw| {
                    e.any(&mut |part| match part {
                        Raw::Unplanned(..) => true,
                        Raw::Column(at) => *at >= width,
                        _ => false,
                    })
                };
                if !args.iter().any(waits) {
                    calls.push((*kind, lower_all(std::mem::take(args))?));
                    *part = Raw::Column(width + calls.len() - 1);
                }
                Ok(())
            })?;
        }
        if calls.is_empty() {
            return Ok(plan);
        }
        width += calls.len();
        plan = Plan::ProjectSet { input: Box::new(plan), calls };
    }
}

/// Fails if an ORDER BY name matches several different output columns.
fn check_unambiguous(e: &ast::Expr, items: &[OutputItem], chosen: &OutputItem) -> Result<()> {
    let ast::Expr::Column(reference) = e else { return Ok(()) };
    let name = &reference.column().value;
    let differs = |i: &OutputItem| i.column.name == *name && i.typed.expr != chosen.typed.expr;
    if !items.iter().any(differs) {
        return Ok(());
    }
    let message = format!("ORDER BY \"{name}\" is ambiguous");
    Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message).with_position(reference.pos().0))
}

/// Projects away the columns that an Apply appended.
fn drop_appended(plan: Plan, width: usize, grown: usize) -> Plan {
    if grown == 0 {
        return plan;
    }
    Plan::Project { input: Box::new(plan), exprs: (0..width).map(Expr::Column).collect() }
}

/// Pushes the set of used columns down to the FROM clause.
fn mark_used(plan: &mut Plan, used: &[bool]) {
    match plan {
        // A projection on this path either drops Apply's columns, or belongs to a join whose inputs
        // were marked when it was built.
        Plan::Project { input, .. } | Plan::Filter { input, .. } => mark_used(input, used),
        other => use_columns(other, used),
    }
}

/// Returns whether a scan can provide the order of `keys`, and reverses the scan if needed.
fn order_by_scan(plan: &mut Plan, exprs: &[Expr], keys: &[SortKey]) -> bool {
    let Plan::Scan(scan) = plan else { return false };
    let over_row = |key: &SortKey| match key.expr {
        Expr::Column(at) => Some(SortKey { expr: exprs.get(at)?.clone(), ..key.clone() }),
        _ => None,
    };
    let keys: Option<Vec<SortKey>> = keys.iter().map(over_row).collect();
    keys.is_some_and(|keys| !keys.is_empty() && scan.sort_by(&keys))
}

fn make_item(scope: &Scope, typed: Typed, name: String) -> OutputItem {
    let mut column = Column::new(name, typed.ty());
    column.typmod = typed.spec.typmod;
    if let Raw::Column(at) = &typed.expr
        && let Some((table, at)) = scope.columns.get(*at).and_then(|it| it.origin.as_ref())
    {
        let number = table.columns.get(*at).map_or(0, |it| table.column_number(it.id));
        (column.table_oid, column.attribute) = (table.oid(), i16::try_from(number).unwrap_or(0));
    }
    OutputItem { typed, column }
}

fn expand(scope: &mut Scope, items: &mut Vec<OutputItem>, wanted: impl Fn(&ScopeColumn) -> bool) {
    let mut found = Vec::new();
    for (at, column) in scope.columns.iter_mut().enumerate() {
        if wanted(column) {
            column.used = true;
            found.push((at, column.name.clone(), column.spec));
        }
    }
    for (at, name, spec) in found {
        items.push(make_item(scope, Typed { expr: Raw::Column(at), spec }, name));
    }
}

/// Returns PostgreSQL's default name for an output column without an alias.
pub(super) fn output_name(e: &ast::Expr) -> String {
    match e {
        // A cast of a literal, a cast or a CASE is named after its type.
        ast::Expr::Cast { expr, ty, .. } if !keeps_name(expr) => ty.name.last().value.clone(),
        ast::Expr::Column(reference) => reference.column().value.clone(),
        ast::Expr::Function(call) => {
            let name = function_name(&call.name);
            name.rsplit('.').next().unwrap_or(&name).to_owned()
        }
        ast::Expr::Cast { expr, .. } => output_name(expr),
        ast::Expr::Case { otherwise, .. } => match otherwise.as_deref() {
            Some(otherwise) if keeps_name(otherwise) => output_name(otherwise),
            _ => "case".to_owned(),
        },
        ast::Expr::Array(..) | ast::Expr::ArraySubquery(..) => "array".to_owned(),
        ast::Expr::Exists { .. } => "exists".to_owned(),
        ast::Expr::Literal(ast::Literal::Bool(_), _) => "bool".to_owned(),
        ast::Expr::Collate { expr, .. } | ast::Expr::Subscript { expr, .. } => output_name(expr),
        ast::Expr::AtTimeZone { .. } => "timezone".to_owned(),
        ast::Expr::Field { field, .. } => field.value.clone(),
        ast::Expr::Row(..) => "row".to_owned(),
        ast::Expr::Subquery(query, _) => match &query.body {
            ast::QueryBody::Select(select) => match select.items.first() {
                Some(ast::SelectItem::Expr { alias: Some(alias), .. }) => alias.value.clone(),
                Some(ast::SelectItem::Expr { expr, alias: None }) => output_name(expr),
                _ => "?column?".to_owned(),
            },
            _ => "?column?".to_owned(),
        },
        _ => "?column?".to_owned(),
    }
}

/// Whether an expression keeps its column name when it is cast.
fn keeps_name(e: &ast::Expr) -> bool {
    match e {
        ast::Expr::Cast { expr, .. } => keeps_name(expr),
        ast::Expr::Case { otherwise, .. } => otherwise.as_deref().is_some_and(keeps_name),
        ast::Expr::Literal(..) => false,
        other => output_name(other) != "?column?",
    }
}
