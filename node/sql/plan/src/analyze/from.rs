//! Analysis of the items of a FROM clause: tables, subqueries and table functions.

use std::sync::Arc;

use crdb_sql_catalog::acl::{SELECT, UPDATE};
use crdb_sql_catalog::{TableDesc, VirtualVisibility};
use crdb_sqlfront::ast;
use crdb_value::system_names::CRDB_INTERNAL;
use crdb_value::{Datum, Fields, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::call::{function_name, missing_definitions_error};
use super::composite_types::populates_anonymous_record;
use super::index::apply_hint;
use super::names::NamedRelation;
use super::needs::virtual_needs;
use super::operands::Operands;
use super::raw::Raw;
use super::row_security::PolicyUse;
use super::scope::{Clause, Relation, Scope, ScopeColumn, table_scope};
use super::sequence::sequence_relation;
use crate::logical::{Node, Op, Source, Subplan, TableScan};
use crate::physical::ShowPlan;

/// The system column with the OID of a row's table.
const TABLEOID: (&str, SqlType) = ("tableoid", SqlType::Oid);

impl Analyzer<'_> {
    pub(super) fn table_expr(&mut self, e: &ast::TableExpr) -> Result<(Node, Scope)> {
        let (plan, scope) = crdb_value::stack::maybe_grow(|| self.table_expr_inner(e))?;
        if !matches!(e, ast::TableExpr::Join(_)) {
            self.count_columns(scope.columns.len())?;
        }
        Ok((plan, scope))
    }

    fn table_expr_inner(&mut self, e: &ast::TableExpr) -> Result<(Node, Scope)> {
        match e {
            ast::TableExpr::Table(table) => {
                let name = table.alias.as_ref().map_or(table.name.last(), |it| &it.name);
                let rows = self.within_item(Some(name), |this| this.named_table(table))?;
                self.locked.record(Some(name), &rows.0);
                Ok(self.with_ordinality(rows, table.ordinality, table.alias.as_ref()))
            }
            ast::TableExpr::Subquery { query, alias, ordinality, .. } => {
                let name = alias.as_ref().map(|it| &it.name);
                let mut relation = self.within_item(name, |this| this.query(query))?;
                self.locked.record(name, &relation.plan.node);
                super::query::resolve_unknown_types(&mut self.params, &mut relation)?;
                let (plan, mut scope) =
                    self.with_ordinality(relation_scope(relation, None), *ordinality, None);
                if let Some(alias) = alias {
                    apply_alias(&mut scope, alias)?;
                }
                Ok((plan, scope))
            }
            ast::TableExpr::Function(function) => self.table_function(function),
            ast::TableExpr::Show(source) => self.show_source(source),
            ast::TableExpr::Join(_) => self.from(std::slice::from_ref(e)),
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

    /// Returns a scan of a whole table, as an item of FROM or as the target of a write.
    pub(super) fn scan_of(
        &mut self,
        table: &Arc<TableDesc>,
        item: &ast::TableRef,
    ) -> Result<TableScan> {
        let mut source = match table.is_partitioned_table() {
            true => self.partitioned_scan(table, item)?,
            false => self.table_scan(table)?,
        };
        apply_hint(Some(&mut source), item.index_hint.as_ref())?;
        self.redirect_padded_hint(&mut source)?;
        item.index_hint.iter().for_each(|it| self.needs.add_hint(self.run_as, table, &it.value));
        let alias = item.alias.as_ref().map_or(&table.name, |it| &it.name.value).clone();
        let first = self.ids.add_range(table.columns.len()).start;
        Ok(TableScan {
            source,
            alias,
            is_lockable: self.locked.is_all(),
            first,
            conditions: Vec::new(),
            policy: None,
        })
    }

    /// Plans the rows of a table or view that the statement may see. See [`Self::view_plan`] for
    /// the types.
    fn table_rows(
        &mut self,
        table: &Arc<TableDesc>,
        item: &ast::TableRef,
    ) -> Result<(Subplan, Vec<SqlType>)> {
        let is_locked = self.locked.is_all();
        if is_locked {
            self.needs.add_relation((self.run_as, table.id, UPDATE), []);
        }
        if let Some(view) = &table.view {
            let plan = self.view_plan(table, view)?;
            return apply_hint(None, item.index_hint.as_ref()).map(|()| plan);
        }
        self.check_materialized_read(table)?;
        let scan = self.scan_of(table, item)?;
        let uses =
            if is_locked { PolicyUse::UPDATE.with_reads(true) } else { vec![PolicyUse::SELECT] };
        let columns = scan.columns().collect();
        Ok((Subplan { columns, node: self.secure_scan(scan, &uses)? }, Vec::new()))
    }

    fn named_table(&mut self, item: &ast::TableRef) -> Result<(Node, Scope)> {
        let ast::TableRef { name, alias, index_hint, .. } = item;
        let relation = self.lookup(name)?;
        let (id, is_stored) = (relation.id(), matches!(relation, NamedRelation::Table(..)));
        let has_row_type = !matches!(relation, NamedRelation::Cte(_));
        let (plan, mut scope) = match relation {
            NamedRelation::Table(table, database) => {
                let table = table.require(&mut self.needs, self.run_as, SELECT);
                let wide = self.snapshot.widened(table);
                let (Subplan { node, columns }, types) = self.table_rows(&wide, item)?;
                // A stored query can name only stored columns.
                let named = if self.bindings.is_some() { table } else { &wide };
                let mut scope = table_scope(named, &database, columns);
                let typed = scope.columns.iter_mut().zip(types);
                for (column, ty) in typed.filter(|(column, ty)| column.spec.ty != *ty) {
                    column.spec = TypeSpec::plain(ty);
                }
                (node, scope)
            }
            NamedRelation::Sequence(sequence) => {
                let sequence = sequence.require(&mut self.needs, self.run_as, SELECT);
                relation_scope(
                    sequence_relation(sequence, &mut self.ids),
                    Some(sequence.name.clone()),
                )
            }
            NamedRelation::Virtual(table) => {
                self.gate_virtual_table(&table)?;
                for need in virtual_needs(self.info, self.snapshot, &table) {
                    self.needs.add_shared(self.run_as, need);
                }
                self.needs.add_virtual_table(match (table.schema, table.name) {
                    (CRDB_INTERNAL, _)
                    | (_, "pg_locks" | "pg_sequences" | "pg_stats")
                    | (_, "pg_stat_all_tables" | "pg_stat_user_tables") => {
                        VirtualVisibility::ByTables
                    }
                    _ => VirtualVisibility::ByRoles,
                });
                let place = (name.pos(), (table.database.clone(), table.schema));
                self.bind(|it| it.virtual_tables.extend([place]));
                let hidden = table.has_tableoid().then_some(&TABLEOID);
                let columns = table.columns.iter().chain(hidden).map(|(column, ty)| {
                    let mut c = ScopeColumn::new(
                        self.ids.add(),
                        Some(table.name.to_owned()),
                        (*column).to_owned(),
                        TypeSpec::plain(*ty),
                    );
                    c.schema = Some((table.database.clone(), table.schema.to_owned()));
                    c.hidden = *column == TABLEOID.0 || self.gate_column(&c).is_err();
                    c
                });
                let scope = Scope::of(columns.collect());
                (
                    Node::Source { source: Source::Virtual(Box::new(table)), columns: scope.ids() },
                    scope,
                )
            }
            NamedRelation::Cte(relation) => {
                relation_scope(relation, Some(name.last().value.clone()))
            }
        };
        if let Some(alias) = alias {
            self.keep_field_names(&mut scope, alias, has_row_type);
            apply_alias(&mut scope, alias)?;
        }
        apply_hint(None, index_hint.as_ref().filter(|_| !is_stored))?;
        if let Some(id) = id {
            self.bind(|it| it.add_relation(name.pos(), id, &scope));
        }
        Ok((plan, scope))
    }

    /// Plans `[SHOW ...]` as a table.
    fn show_source(&mut self, source: &ast::ShowSource) -> Result<(Node, Scope)> {
        let columns = self.info.tables.show_columns(&source.show)?;
        self.needs.add_virtual_table(VirtualVisibility::ByTables);
        let named = columns.into_iter().map(|column| {
            ScopeColumn::new(self.ids.add(), None, column.name.clone(), column.spec())
        });
        let scope = Scope::of(named.collect());
        if !self.params.is_empty() {
            self.show_params(&source.show)?;
        }
        // Parameters that have no type yet are not used by the SHOW.
        let param_types = self.params.iter().map(|ty| ty.unwrap_or(SqlType::Unknown)).collect();
        let show = Source::Show(Arc::new(ShowPlan { show: source.show.clone(), param_types }));
        let plan = Node::Source { source: show, columns: scope.ids() };
        let (plan, mut scope) =
            self.with_ordinality((plan, scope), source.ordinality, source.alias.as_ref());
        if let Some(alias) = &source.alias {
            apply_alias(&mut scope, alias)?;
        }
        Ok((plan, scope))
    }

    fn table_function(&mut self, function: &ast::TableFunction) -> Result<(Node, Scope)> {
        let name = function_name(&function.call.name);
        let pos = function.call.name.pos();
        let ast::FunctionArgs::List(args) = &function.call.args else {
            return Err(SqlError::syntax("* is not allowed as the argument of a table function")
                .with_position(pos.0));
        };
        let mut defined: Vec<(String, TypeSpec)> = Vec::new();
        for (name, ty) in &function.column_types {
            self.gate("column definitions of a function")?;
            if defined.iter().any(|(earlier, _)| *earlier == name.value) {
                let message = format!("column name \"{}\" specified more than once", name.value);
                return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
            }
            defined.push((name.value.clone(), self.cast_type(ty)?));
        }
        let defined: Option<Fields> = (!defined.is_empty()).then(|| defined.into());
        let mut scope = Scope::default();
        let args =
            self.call_arguments(&mut scope, (&name, args), Clause::Plain("functions in FROM"))?;
        if defined.is_none() && populates_anonymous_record(&function.call) {
            return Err(missing_definitions_error().with_position(pos.0));
        }
        let operands = Operands::of(&args);
        let mut call =
            self.resolve_call(&function.call, args, defined).map_err(|e| e.with_position(pos.0))?;
        call.collation = self.result_collation(operands, call.ty())?.of_output();
        let table =
            function.alias.as_ref().map_or(function.call.name.last(), |it| &it.name).value.clone();
        let single = !call.ty().is_row();
        let has_row_type = matches!(call.ty(), SqlType::Composite(_)) && !function.ordinality;
        // A single column takes the table's name, unless the function names it.
        let column = match &*name {
            "pg_partition_ancestors" => "relid",
            _ if name.contains("_array_elements") => "value",
            _ => &table,
        };
        self.bind(|it| it.function_columns.extend(single.then(|| (pos, column.to_owned()))));
        // A record is computed once for all its fields.
        let mut plan = self.plan_srfs(Node::default(), &mut [&mut call.expr])?;
        if !single && !matches!(call.expr, Raw::Record(..) | Raw::Column(_)) {
            let mut row = vec![call.expr];
            plan = self.plan_subqueries(plan, &mut row)?;
            let row = self.computed(plan, row)?;
            let column = row.columns.first().map_or(Raw::Const(Datum::Null), |id| Raw::Column(*id));
            (plan, call.expr) = (row.node, column);
        }
        let fields = if single { vec![(column.to_owned(), call)] } else { self.fields(call)? };
        self.bind(|it| it.add_fields(None, if single { &[] } else { &fields }));
        let (described, mut exprs): (Vec<_>, Vec<_>) =
            fields.into_iter().map(|(name, it)| ((name, it.spec, it.collation), it.expr)).unzip();
        plan = self.plan_subqueries(plan, &mut exprs)?;
        let plan = self.computed(plan, exprs)?;
        scope.columns.extend(plan.columns.into_iter().zip(described).map(
            |(id, (name, spec, collation))| ScopeColumn {
                collation,
                is_function: single && !function.ordinality,
                ..ScopeColumn::new(id, Some(table.clone()), name, spec)
            },
        ));
        let (plan, mut scope) =
            self.with_ordinality((plan.node, scope), function.ordinality, function.alias.as_ref());
        if let Some(alias) = &function.alias {
            self.keep_field_names(&mut scope, alias, has_row_type);
            apply_alias(&mut scope, alias)?;
        }
        Ok((plan, scope))
    }

    /// Saves the names that `alias` is about to replace. In PostgreSQL, a whole row that has a
    /// named type keeps that type's names.
    fn keep_field_names(&self, scope: &mut Scope, alias: &ast::TableAlias, has_row_type: bool) {
        if has_row_type && self.has_postgres_overloads() {
            let renamed = scope.columns.iter_mut().filter(|it| !it.hidden).zip(&alias.columns);
            renamed.for_each(|(it, _)| it.field_name = Some(it.name.clone()));
        }
    }

    fn with_ordinality(
        &mut self,
        (plan, mut scope): (Node, Scope),
        wanted: bool,
        alias: Option<&ast::TableAlias>,
    ) -> (Node, Scope) {
        if !wanted {
            return (plan, scope);
        }
        scope.columns.iter_mut().for_each(|it| (it.used, it.is_named) = (true, true));
        let table = alias
            .map(|a| a.name.value.clone())
            .or_else(|| scope.columns.first().and_then(|c| c.table.clone()));
        let id = self.ids.add();
        scope.columns.push(ScopeColumn::new(
            id,
            table,
            "ordinality".to_owned(),
            TypeSpec::plain(SqlType::Int8),
        ));
        (plan.then(Op::Ordinality(id)), scope)
    }
}

fn relation_scope(relation: Relation, table: Option<String>) -> (Node, Scope) {
    let columns = relation.plan.columns.into_iter().zip(relation.columns).map(|(id, column)| {
        let spec = column.spec();
        let collation = column.collation.of_output();
        ScopeColumn { collation, ..ScopeColumn::new(id, table.clone(), column.name, spec) }
    });
    (relation.plan.node, Scope::of(columns.collect()))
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
