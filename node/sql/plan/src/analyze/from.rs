//! Analysis of FROM clauses: tables, subqueries, table functions and joins.

use std::sync::Arc;

use crdb_sql_catalog::acl::{SELECT, UPDATE};
use crdb_sql_catalog::{TableDesc, VirtualVisibility};
use crdb_sql_expr::CmpOp;
use crdb_sqlfront::ast;
use crdb_value::system_names::CRDB_INTERNAL;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::call::function_name;
use super::index::apply_hint;
use super::names::NamedRelation;
use super::needs::virtual_needs;
use super::raw::{Raw, Typed, lower, lower_all, needs_apply};
use super::row_security::PolicyUse;
use super::scope::{Clause, OuterQuery, Relation, Scope, ScopeColumn, table_scope};
use super::select::plan_srfs;
use super::sequence::sequence_relation;
use crate::physical::{Join, JoinKind, LateralJoin, Plan, ShowPlan, with_condition};

/// The system column with the OID of a row's table.
const TABLEOID: (&str, SqlType) = ("tableoid", SqlType::Oid);

impl Analyzer<'_> {
    /// Plans the cross product of the items of a FROM clause.
    pub(super) fn from(&mut self, members: &[ast::TableExpr]) -> Result<(Plan, Scope)> {
        let mut result: Option<(Plan, Scope)> = None;
        for member in members {
            result = Some(match result {
                None => self.table_expr(member)?,
                Some((left, mut left_scope)) => {
                    let right = self.right_side(&mut left_scope, member)?;
                    check_aliases(&left_scope, &right.scope)?;
                    cross_join(left, left_scope, right)
                }
            });
        }
        Ok(result.unwrap_or_else(|| (Plan::one_row(), Scope::default())))
    }

    fn table_expr(&mut self, e: &ast::TableExpr) -> Result<(Plan, Scope)> {
        crdb_value::stack::maybe_grow(|| self.table_expr_inner(e))
    }

    /// Analyzes the right side of a join. It may read `left` if it is LATERAL or a function.
    fn right_side(&mut self, left: &mut Scope, member: &ast::TableExpr) -> Result<JoinRight> {
        let lateral = match member {
            ast::TableExpr::Subquery { lateral, .. } => *lateral,
            ast::TableExpr::Function(_) => true,
            _ => false,
        };
        if !lateral {
            let (plan, scope) = self.table_expr(member)?;
            return Ok(JoinRight { plan, scope, correlated: false });
        }
        let scope = std::mem::take(left);
        self.outer_queries.push(OuterQuery {
            scope,
            correlated: false,
            columns: Vec::new(),
            clause: Clause::Plain("FROM"),
        });
        let found = self.table_expr(member);
        let frame = self
            .outer_queries
            .pop()
            .ok_or_else(|| SqlError::internal("the stack of outer queries is empty"))?;
        *left = frame.scope;
        let (plan, scope) = found?;
        Ok(JoinRight { plan, scope, correlated: frame.correlated })
    }

    fn table_expr_inner(&mut self, e: &ast::TableExpr) -> Result<(Plan, Scope)> {
        match e {
            ast::TableExpr::Table(table) => {
                let name = table.alias.as_ref().map_or(table.name.last(), |it| &it.name);
                let (plan, scope) = self.within_item(Some(name), |this| this.named_table(table))?;
                Ok(with_ordinality(plan, scope, table.ordinality, table.alias.as_ref()))
            }
            ast::TableExpr::Subquery { query, alias, ordinality, .. } => {
                let name = alias.as_ref().map(|it| &it.name);
                let mut relation = self.within_item(name, |this| this.query(query))?;
                super::query::resolve_unknown_types(&mut self.params, &mut relation)?;
                let (plan, mut scope) = relation_scope(relation, None);
                let (plan, s) = with_ordinality(plan, scope, *ordinality, None);
                scope = s;
                if let Some(alias) = alias {
                    apply_alias(&mut scope, alias)?;
                }
                Ok((plan, scope))
            }
            ast::TableExpr::Function(function) => self.table_function(function),
            ast::TableExpr::Show(source) => self.show_source(source),
            ast::TableExpr::Join(join) => self.join(join),
        }
    }

    /// Analyzes the item of FROM with this name, which is locked as a whole or not at all.
    fn within_item<T>(
        &mut self,
        name: Option<&ast::Ident>,
        analyze: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let within = self.locked.within(name);
        let outer = std::mem::replace(&mut self.locked, within);
        let analyzed = analyze(self);
        self.locked = outer;
        analyzed
    }

    /// Plans the rows of a table or view that the statement may see.
    fn table_rows(&mut self, table: &Arc<TableDesc>, item: &ast::TableRef) -> Result<Plan> {
        let is_locked = self.locked.is_all();
        if is_locked {
            self.needs.add_relation((self.run_as, table.id, UPDATE), []);
        }
        if let Some(view) = &table.view {
            let mut plan = self.view_plan(table, view)?;
            return apply_hint(&mut plan, item.index_hint.as_ref()).map(|()| plan);
        }
        let mut scan = self.table_scan(table)?;
        scan.is_lockable = is_locked;
        item.alias.iter().for_each(|alias| scan.alias.clone_from(&alias.name.value));
        let mut plan = Plan::Scan(Box::new(scan));
        apply_hint(&mut plan, item.index_hint.as_ref())?;
        item.index_hint.iter().for_each(|it| self.needs.add_hint(self.run_as, table, &it.value));
        let uses =
            if is_locked { PolicyUse::UPDATE.with_reads(true) } else { vec![PolicyUse::SELECT] };
        self.secure_scan(&mut plan, &uses).map(|()| plan)
    }

    fn named_table(&mut self, item: &ast::TableRef) -> Result<(Plan, Scope)> {
        let ast::TableRef { name, alias, index_hint, .. } = item;
        let relation = self.lookup(name)?;
        let (id, is_stored) = (relation.id(), matches!(relation, NamedRelation::Table(..)));
        let (mut plan, mut scope) = match relation {
            NamedRelation::Table(table, database) => {
                let table = table.require(&mut self.needs, self.run_as, SELECT);
                (self.table_rows(table, item)?, table_scope(table, &database))
            }
            NamedRelation::Sequence(sequence) => {
                let sequence = sequence.require(&mut self.needs, self.run_as, SELECT);
                relation_scope(sequence_relation(sequence), Some(sequence.name.clone()))
            }
            NamedRelation::Virtual(table) => {
                for need in virtual_needs(self.info, self.snapshot, &table) {
                    self.needs.add_shared(self.run_as, need);
                }
                self.needs.add_virtual_table(match (table.schema, table.name) {
                    (CRDB_INTERNAL, _) | (_, "pg_locks" | "pg_sequences") => {
                        VirtualVisibility::ByTables
                    }
                    _ => VirtualVisibility::ByRoles,
                });
                let place = (name.pos(), (table.database.clone(), table.schema));
                self.bind(|it| it.virtual_tables.extend([place]));
                let hidden = table.has_tableoid().then_some(&TABLEOID);
                let columns = table.columns.iter().chain(hidden).map(|(column, ty)| {
                    let mut c = ScopeColumn::new(
                        Some(table.name.to_owned()),
                        (*column).to_owned(),
                        TypeSpec::plain(*ty),
                    );
                    c.schema = Some((table.database.clone(), table.schema.to_owned()));
                    c.hidden = *column == TABLEOID.0;
                    c
                });
                (Plan::Virtual(table.clone()), Scope::of(columns.collect()))
            }
            NamedRelation::Cte(relation) => {
                relation_scope(relation, Some(name.last().value.clone()))
            }
        };
        if let Some(alias) = alias {
            apply_alias(&mut scope, alias)?;
        }
        apply_hint(&mut plan, index_hint.as_ref().filter(|_| !is_stored))?;
        if let Some(id) = id {
            self.bind(|it| it.add_relation(name.pos(), id, &scope));
        }
        Ok((plan, scope))
    }

    /// Plans `[SHOW ...]` as a table.
    fn show_source(&mut self, source: &ast::ShowSource) -> Result<(Plan, Scope)> {
        let columns = self.info.tables.show_columns(&source.show)?;
        self.needs.add_virtual_table(VirtualVisibility::ByTables);
        let named = columns.into_iter().map(|column| {
            ScopeColumn::new(None, column.name, TypeSpec { ty: column.ty, typmod: column.typmod })
        });
        let scope = Scope::of(named.collect());
        if !self.params.is_empty() {
            self.show_params(&source.show)?;
        }
        // Parameters that have no type yet are not used by the SHOW.
        let param_types = self.params.iter().map(|ty| ty.unwrap_or(SqlType::Unknown)).collect();
        let plan = Plan::Show(Arc::new(ShowPlan { show: source.show.clone(), param_types }));
        let (plan, mut scope) =
            with_ordinality(plan, scope, source.ordinality, source.alias.as_ref());
        if let Some(alias) = &source.alias {
            apply_alias(&mut scope, alias)?;
        }
        Ok((plan, scope))
    }

    fn table_function(&mut self, function: &ast::TableFunction) -> Result<(Plan, Scope)> {
        let name = function_name(&function.call.name);
        let pos = function.call.name.pos();
        let ast::FunctionArgs::List(args) = &function.call.args else {
            return Err(SqlError::syntax("* is not allowed as the argument of a table function")
                .with_position(pos.0));
        };
        if !function.column_types.is_empty() {
            return Err(
                SqlError::unsupported("column definitions of table functions").with_position(pos.0)
            );
        }
        let mut scope = Scope::default();
        let args = self.exprs(&mut scope, args, Clause::Plain("functions in FROM"))?;
        let call = self.resolve_call(&name, args).map_err(|e| e.with_position(pos.0))?;
        let table =
            function.alias.as_ref().map_or(function.call.name.last(), |it| &it.name).value.clone();
        let single = call.ty() != SqlType::Record;
        // A single column takes the table's name, unless the function names it.
        let column = if name.contains("_array_elements") { "value" } else { &table };
        self.bind(|it| it.function_columns.extend(single.then(|| (pos, column.to_owned()))));
        let mut exprs = Vec::new();
        for (name, value) in
            if single { vec![(column.to_owned(), call)] } else { self.fields(call)? }
        {
            scope.columns.push(ScopeColumn {
                is_function: single && !function.ordinality,
                ..ScopeColumn::new(Some(table.clone()), name, value.spec)
            });
            exprs.push(value.expr);
        }
        let (plan, grown) =
            self.plan_subqueries(Plan::one_row(), 0, &mut exprs.iter_mut().collect::<Vec<_>>())?;
        let input = Box::new(plan_srfs(plan, grown, &mut exprs)?);
        let plan = Plan::Project { input, exprs: lower_all(exprs)? };
        let (plan, mut scope) =
            with_ordinality(plan, scope, function.ordinality, function.alias.as_ref());
        if let Some(alias) = &function.alias {
            apply_alias(&mut scope, alias)?;
        }
        Ok((plan, scope))
    }

    fn join(&mut self, join: &ast::Join) -> Result<(Plan, Scope)> {
        let (left, mut left_scope) = self.table_expr(&join.left)?;
        let mut right = self.right_side(&mut left_scope, &join.right)?;
        for (scope, kind) in
            [(&mut left_scope, ast::JoinKind::Right), (&mut right.scope, ast::JoinKind::Left)]
        {
            let optional = [kind, ast::JoinKind::Full].contains(&join.kind);
            scope.columns.iter_mut().for_each(|column| column.optional |= optional);
        }
        check_aliases(&left_scope, &right.scope)?;
        if right.correlated {
            return self.lateral_join(join, left, left_scope, right);
        }
        let JoinRight { plan: right, scope: right_scope, .. } = right;
        let kind = match join.kind {
            ast::JoinKind::Inner | ast::JoinKind::Cross => JoinKind::Inner,
            ast::JoinKind::Left => JoinKind::Left,
            ast::JoinKind::Right => JoinKind::Right,
            ast::JoinKind::Full => JoinKind::Full,
        };
        let shared: Option<Vec<String>> = match &join.constraint {
            ast::JoinConstraint::Using(names) => {
                Some(names.iter().map(|n| n.value.clone()).collect())
            }
            ast::JoinConstraint::Natural => Some(
                left_scope
                    .columns
                    .iter()
                    .filter(|l| !l.hidden && !l.merged)
                    .filter(|l| right_scope.columns.iter().any(|r| r.name == l.name && !r.hidden))
                    .map(|l| l.name.clone())
                    .collect(),
            ),
            ast::JoinConstraint::On(_) | ast::JoinConstraint::None => None,
        };
        let left_width = left_scope.columns.len();
        let right_width = right_scope.columns.len();
        let mut scope = Scope::of(left_scope.columns);
        scope.columns.extend(right_scope.columns);
        let node = Join::new(kind, (left, left_width), (right, right_width));
        if let Some(shared) = shared {
            self.bind(|it| it.add_join(join, &shared));
            return self.join_using(node, scope, &shared, join.pos);
        }
        let ast::JoinConstraint::On(condition) = &join.constraint else {
            return Ok((Plan::Join(Box::new(node)), scope));
        };
        let mut parts = Vec::new();
        self.condition(&mut scope, condition, Clause::Plain("JOIN conditions"), "JOIN/ON")?
            .conjuncts(&mut parts);
        // Correlated subqueries are costly, so they run only for pairs that pass the other
        // conditions.
        let (late, early): (Vec<Raw>, Vec<Raw>) = parts.into_iter().partition(needs_apply);
        let mut node = with_condition(node, self.lower_all_uncorrelated(early, "ON")?);
        if let Some(mut late) = Raw::all_of(late) {
            let mut items = Vec::new();
            self.extract_subqueries(&mut late, left_width + right_width, &mut items)?;
            node.subquery_filter = Some((items, lower(late)?));
        }
        Ok((Plan::Join(Box::new(node)), scope))
    }

    /// Plans a join whose right side reads the left side.
    fn lateral_join(
        &mut self,
        join: &ast::Join,
        left: Plan,
        left_scope: Scope,
        right: JoinRight,
    ) -> Result<(Plan, Scope)> {
        let keeps_left = match join.kind {
            ast::JoinKind::Inner | ast::JoinKind::Cross => false,
            ast::JoinKind::Left => true,
            ast::JoinKind::Right | ast::JoinKind::Full => {
                return Err(SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    "invalid reference to FROM-clause entry on the left of a LATERAL",
                )
                .with_detail(
                    "The combining JOIN type must be INNER or LEFT for a LATERAL reference.",
                )
                .with_position(join.pos.0));
            }
        };
        let (plan, mut scope) = cross_join(left, left_scope, right);
        let Plan::LateralJoin(mut node) = plan else {
            return Err(SqlError::internal("a lateral join was planned as another operator"));
        };
        node.keeps_left = keeps_left;
        let condition = match &join.constraint {
            ast::JoinConstraint::None => return Ok((Plan::LateralJoin(node), scope)),
            ast::JoinConstraint::On(condition) => condition,
            ast::JoinConstraint::Using(_) | ast::JoinConstraint::Natural => {
                return Err(SqlError::unsupported("LATERAL with USING or NATURAL")
                    .with_position(join.pos.0));
            }
        };
        let condition =
            self.condition(&mut scope, condition, Clause::Plain("JOIN conditions"), "JOIN/ON")?;
        node.condition = Some(self.lower_uncorrelated(condition, "the condition of a LATERAL")?);
        Ok((Plan::LateralJoin(node), scope))
    }

    /// Plans a USING or NATURAL join. The shared columns are compared, and appear once, first.
    fn join_using(
        &mut self,
        node: Join,
        mut scope: Scope,
        names: &[String],
        pos: ast::Pos,
    ) -> Result<(Plan, Scope)> {
        let kind = node.kind;
        let (left_width, right_width) = (node.left_width, node.right_width);
        let mut conditions = Vec::new();
        let mut merged = Vec::new();
        for (at, name) in names.iter().enumerate() {
            if names.iter().take(at).any(|before| before == name) {
                let message =
                    format!("column name \"{name}\" appears more than once in USING clause");
                return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).with_position(pos.0));
            }
            let side = |columns: &[ScopeColumn], offset: usize, which: &str| {
                let mut hits =
                    columns.iter().enumerate().filter(|(_, c)| c.name == *name && !c.merged);
                match (hits.next(), hits.next()) {
                    (Some((at, _)), None) => Ok(offset + at),
                    (Some(_), Some(_)) => Err(SqlError::new(
                        SqlState::AMBIGUOUS_COLUMN,
                        format!("common column name \"{name}\" appears more than once in {which} table"),
                    )
                    .with_position(pos.0)),
                    (None, _) => Err(SqlError::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("column \"{name}\" specified in USING clause does not exist in {which} table"),
                    )
                    .with_position(pos.0)),
                }
            };
            let (l, r) = scope.columns.split_at_checked(left_width).unwrap_or((&[], &[]));
            let (at_l, at_r) = (side(l, 0, "left")?, side(r, left_width, "right")?);
            let typed = |scope: &mut Scope, at: usize| {
                let column = scope.columns.get_mut(at);
                column.map(|c| {
                    c.used = true;
                    Typed { expr: Raw::Column(at), spec: c.spec }
                })
            };
            let (Some(l), Some(r)) = (typed(&mut scope, at_l), typed(&mut scope, at_r)) else {
                return Err(SqlError::internal("a USING column is not in scope"));
            };
            conditions.push(self.compare(CmpOp::Eq, l.clone(), r.clone(), pos)?);
            let value = match kind {
                JoinKind::Inner | JoinKind::Left => l.expr.clone(),
                JoinKind::Right => r.expr.clone(),
                JoinKind::Full => Raw::Coalesce(vec![l.expr.clone(), r.expr.clone()]),
            };
            merged.push((name.clone(), l.spec, value, at_l, at_r));
        }
        let plan = Plan::Join(Box::new(with_condition(node, lower_all(conditions)?)));
        // The merged columns come first; the originals stay for qualified names.
        let mut exprs: Vec<Raw> = merged.iter().map(|(_, _, value, ..)| value.clone()).collect();
        exprs.extend((0..left_width + right_width).map(Raw::Column));
        let mut columns: Vec<ScopeColumn> = merged
            .iter()
            .map(|(name, spec, ..)| ScopeColumn::new(None, name.clone(), *spec))
            .collect();
        for (at, mut column) in scope.columns.into_iter().enumerate() {
            if merged.iter().any(|(_, _, _, l, r)| at == *l || at == *r) {
                column.merged = true;
                column.hidden = true;
            }
            columns.push(column);
        }
        let mut plan = plan;
        crate::physical::use_columns(&mut plan, &vec![true; left_width + right_width]);
        Ok((Plan::Project { input: Box::new(plan), exprs: lower_all(exprs)? }, Scope::of(columns)))
    }
}

fn relation_scope(relation: Relation, table: Option<String>) -> (Plan, Scope) {
    let columns = relation.columns.into_iter().map(|column| {
        let spec = TypeSpec { ty: column.ty, typmod: column.typmod };
        ScopeColumn::new(table.clone(), column.name, spec)
    });
    (relation.plan, Scope::of(columns.collect()))
}

fn with_ordinality(
    plan: Plan,
    mut scope: Scope,
    wanted: bool,
    alias: Option<&ast::TableAlias>,
) -> (Plan, Scope) {
    if !wanted {
        return (plan, scope);
    }
    mark_all_used(&mut scope);
    let mut plan = plan;
    let width = scope.columns.len();
    crate::physical::use_columns(&mut plan, &vec![true; width]);
    let table = alias
        .map(|a| a.name.value.clone())
        .or_else(|| scope.columns.first().and_then(|c| c.table.clone()));
    let spec = TypeSpec::plain(SqlType::Int8);
    scope.columns.push(ScopeColumn::new(table, "ordinality".to_owned(), spec));
    (Plan::Ordinality(Box::new(plan)), scope)
}

fn mark_all_used(scope: &mut Scope) {
    for column in &mut scope.columns {
        column.used = true;
    }
}

fn apply_alias(scope: &mut Scope, alias: &ast::TableAlias) -> Result<()> {
    let mut names = alias.columns.iter();
    for column in &mut scope.columns {
        column.table = Some(alias.name.value.clone());
        column.schema = None;
        if !column.hidden
            && let Some(name) = names.next()
        {
            column.name.clone_from(&name.value);
        }
    }
    if names.next().is_some() {
        return Err(SqlError::new(
            SqlState::INVALID_COLUMN_REFERENCE,
            format!(
                "table \"{}\" has fewer columns than the {} names given",
                alias.name.value,
                alias.columns.len()
            ),
        )
        .with_position(alias.name.pos.0));
    }
    Ok(())
}

/// Fails if both sides have a table of the same name.
pub(super) fn check_aliases(left: &Scope, right: &Scope) -> Result<()> {
    for r in &right.columns {
        let Some(table) = &r.table else { continue };
        let twice = left.columns.iter().any(|l| {
            l.table.as_ref() == Some(table)
                && (l.schema.is_none() || r.schema.is_none() || l.schema == r.schema)
        });
        if twice {
            return Err(SqlError::new(
                SqlState::DUPLICATE_ALIAS,
                format!("table name \"{table}\" specified more than once"),
            ));
        }
    }
    Ok(())
}

/// The right side of a join. It is `correlated` if it reads the left side or an outer query.
struct JoinRight {
    plan: Plan,
    scope: Scope,
    correlated: bool,
}

fn cross_join(left: Plan, left_scope: Scope, right: JoinRight) -> (Plan, Scope) {
    let left_width = left_scope.columns.len();
    let right_width = right.scope.columns.len();
    let plan = if right.correlated {
        Plan::LateralJoin(Box::new(LateralJoin {
            left,
            right: right.plan,
            left_width,
            right_width,
            keeps_left: false,
            condition: None,
        }))
    } else {
        Plan::Join(Box::new(Join::new(
            JoinKind::Inner,
            (left, left_width),
            (right.plan, right_width),
        )))
    };
    let mut scope = left_scope;
    scope.columns.extend(right.scope.columns);
    (plan, scope)
}
