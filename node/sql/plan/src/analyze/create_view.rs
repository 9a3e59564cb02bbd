//! Analysis of CREATE VIEW and of the conditions of policies, which binds their names to ids.
//!
//! The query is analyzed three times: as written, for errors with the client's positions; with
//! [`Bindings`], to build the stored form; and from the stored form, which must give equal columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sql_catalog::acl::USAGE;
use crdb_sql_catalog::dialect_mark::StoredDialect;
use crdb_sql_catalog::view::{BoundColumn, Reference, ReferenceKind, whole_row_reference};
use crdb_sql_catalog::{CatalogData, ColumnDesc, Need, Object, RunAs, TableDesc, ViewDesc};
use crdb_sqlfront::ast::{self, Ident, ObjectName, Visitor};
use crdb_value::{Datum, FormatSettings, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::bindings::{Bindings, Numberer, record_pos, wildcard_pos};
use super::collate::stored_collation;
use super::context::AnalysisContext;
use super::output_name::output_name;
use super::scope::{Clause, Place, Scope, table_scope};
use super::wildcards::wildcard;
use crate::physical::Column;

/// Analyzes the query of a view in `database`, and returns its columns and its stored form. `id` is
/// that of the view to replace, or else of no relation.
pub fn new_view(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    create: &ast::CreateView,
    (database, id): (u64, u64),
) -> Result<(Vec<ColumnDesc>, ViewDesc)> {
    let analyzer = || {
        let mut analyzer = Analyzer::new(info, catalog, Vec::new());
        analyzer.is_new_definition = true;
        analyzer.views.open.push(id);
        analyzer.views.is_definition = true;
        analyzer
    };
    let mut query = ast::Query::clone(&create.query);
    let mut refusals = Refusals(None);
    query.visit(&mut refusals);
    refusals.0.map_or(Ok(()), |feature| Err(SqlError::unsupported(feature)))?;
    let mut written = analyzer();
    let outputs = written.top_query(&query)?.columns;
    written.refuse_row_types(&outputs)?;
    analyzer().gate_syntax(|visitor| query.visit(visitor))?;
    let columns = view_columns(info, &outputs, &create.columns)?;

    query.visit(&mut Numberer::default());
    let mut recording = Analyzer { bindings: Some(Box::default()), ..analyzer() };
    recording.top_query(&query).map_err(SqlError::without_position)?;
    let bindings = recording.bindings.unwrap_or_default();
    let names = outputs.iter().map(|it| it.name.clone()).collect();
    let mut view = ViewDesc { outputs: names, ..Binder::bind(info, catalog, &bindings, query)? };
    view.set_options(create.options);
    check_references(info, catalog, database, view.used_objects(), &bindings)?;

    let mut stored = analyzer();
    stored.views.open.clear();
    match stored.view_relation((id, database), &view, RunAs::Invoker) {
        Ok(found) if found.columns.iter().map(|it| it.ty).eq(outputs.iter().map(|it| it.ty)) => {
            Ok((columns, view))
        }
        Err(error) if error.code == SqlState::DUPLICATE_ALIAS => Err(same_names_error()),
        Err(error) => {
            Err(SqlError::unsupported("this query in a view").with_detail(&error.message))
        }
        Ok(_) => Err(SqlError::unsupported("this query in a view")),
    }
}

/// Analyzes the condition of a policy on `table`, and returns its stored form.
pub fn new_condition(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &Arc<TableDesc>,
    condition: &ast::Expr,
) -> Result<ViewDesc> {
    let analyzer = |bindings| {
        let mut analyzer = Analyzer { bindings, ..Analyzer::new(info, catalog, Vec::new()) };
        analyzer.views.is_definition = true;
        analyzer
    };
    let analyze = |analyzer: &mut Analyzer<'_>, e| {
        let schema = catalog.schema_name(table.schema).to_owned();
        let place = Place { database: info.env.database.clone(), schema };
        let mut scope = table_scope(table, &place, analyzer.ids.add_range(table.columns.len()));
        analyzer.condition(&mut scope, e, Clause::Plain("policy expressions"), "POLICY").map(drop)
    };
    let (mut e, mut refusals) = (condition.clone(), Refusals(None));
    e.visit(&mut refusals);
    refusals.0.map_or(Ok(()), |it| Err(SqlError::unsupported(it.replace("view", "policy"))))?;
    analyze(&mut analyzer(None), condition)?;

    e.visit(&mut Numberer::default());
    let mut recording = analyzer(Some(Box::new(Bindings::of_condition(table.id))));
    analyze(&mut recording, &e).map_err(SqlError::without_position)?;
    let bindings = recording.bindings.unwrap_or_default();
    let mut binder = Binder::new(info, catalog, &bindings);
    e.visit(&mut ImplicitAliases(&bindings, info.env.dialect));
    e.visit(&mut binder);
    let stored = binder.finish(format!("SELECT {e}"))?;
    // A temporary table's policy may name the table itself.
    let others = stored.used_objects().filter(|id| *id != table.id);
    check_references(info, catalog, table.database, others, &bindings)?;
    analyzer(None).check_stored_condition(table, &stored).map_err(|error| {
        SqlError::unsupported("this condition in a policy").with_detail(&error.message)
    })?;
    Ok(stored)
}

impl Analyzer<'_> {
    /// Fails if a reference to the outer query at `index` needs its schema, which is not stored.
    pub(super) fn check_stored_qualifier(
        &self,
        scope: &Scope,
        reference: &ast::ColumnRef,
        index: usize,
    ) -> Result<()> {
        let (Some(bindings), [.., _, table]) = (&self.bindings, reference.qualifier()) else {
            return Ok(());
        };
        let is_policy_row = index == 0 && bindings.row_columns.is_some();
        let nearer = self.outer_queries.iter().skip(index + 1).map(|it| &it.scope).chain([scope]);
        let mut names = nearer.flat_map(|it| &it.columns).filter_map(|it| it.table.as_ref());
        if !is_policy_row && names.any(|it| *it == table.value) {
            return Err(same_names_error());
        }
        Ok(())
    }
}

fn same_names_error() -> SqlError {
    SqlError::unsupported("telling relations of one name apart by their schemas in a view")
        .with_hint("Give them aliases.")
}

fn view_columns(
    info: AnalysisContext<'_>,
    found: &[Column],
    names: &[Ident],
) -> Result<Vec<ColumnDesc>> {
    if names.len() > found.len() {
        return Err(SqlError::syntax("CREATE VIEW specifies more column names than columns"));
    }
    let max = info.limits.columns;
    if found.len() > max {
        let message = format!("tables can have at most {max} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let (mut columns, mut names) = (Vec::<ColumnDesc>::new(), names.iter());
    for (id, column) in (1..).zip(found) {
        let name = names.next().map_or(&column.name, |it| &it.value);
        if columns.iter().any(|it| it.name == *name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        if matches!(column.ty, SqlType::Void | SqlType::Record | SqlType::Array(SqlType::Record)) {
            let message = format!("column \"{name}\" has pseudo-type {}", column.ty);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let spec = column.spec();
        let collation = stored_collation(info, name, column)?;
        columns.push(ColumnDesc { collation, ..ColumnDesc::new(id, name.clone(), spec) });
    }
    Ok(columns)
}

/// Fails unless the user may use the schemas of all objects, which must last as long as the view.
fn check_references(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    database: u64,
    used: impl Iterator<Item = u64>,
    bindings: &Bindings,
) -> Result<()> {
    let other_database = || SqlError::unsupported("a view that uses another database");
    for id in used {
        let found = catalog.object(catalog.schema_object(id));
        let Some(found) = found.filter(|it| it.database == database) else {
            return Err(other_database());
        };
        if catalog.is_temporary(found.schema) {
            return Err(SqlError::unsupported("a view of a temporary table"));
        }
        let usage = Need::Privilege(Object::Schema(found.schema), USAGE);
        info.env.rights.check(&[usage])?;
    }
    let is_own = |name: &str| catalog.database(name).is_some_and(|it| it.id == database);
    let all_are_own = bindings.virtual_tables.values().all(|(name, _)| is_own(name));
    if all_are_own { Ok(()) } else { Err(other_database()) }
}

/// Finds a clause that a view cannot have.
struct Refusals(Option<&'static str>);

impl Visitor for Refusals {
    fn table(&mut self, item: &mut ast::TableExpr) {
        self.0 = self.0.or(match item {
            ast::TableExpr::Show(_) => Some("[SHOW ...] in a view"),
            ast::TableExpr::Table(it) if it.index_hint.is_some() => Some("an index hint in a view"),
            _ => None,
        });
    }

    fn query(&mut self, query: &mut ast::Query) {
        let mut ctes = query.with.iter().flat_map(|with| &with.ctes);
        if ctes.any(|cte| !matches!(cte.statement, ast::DataStatement::Query(_))) {
            self.0 = Some("INSERT, UPDATE or DELETE in a view");
        } else if query.as_of.is_some() {
            self.0 = Some("AS OF SYSTEM TIME in a view");
        }
    }
}

/// Writes out the name of each output column that is named after an enum or, in a policy, after a
/// column of its table or a whole row, because those can be renamed.
struct ImplicitAliases<'a>(&'a Bindings, Dialect);

impl Visitor for ImplicitAliases<'_> {
    fn select(&mut self, select: &mut ast::Select) {
        let Bindings { types, row_columns, whole_rows, .. } = self.0;
        for item in &mut select.items {
            let ast::SelectItem::Expr { expr, alias: alias @ None } = item else { continue };
            let name = output_name(expr, self.1);
            expr.visit(&mut |part: &mut ast::Expr| {
                let is_bound = match &*part {
                    ast::Expr::Cast { ty, .. } => types.contains_key(&ty.pos),
                    ast::Expr::Column(it) => row_columns.as_ref().is_some_and(|(_, ids)| {
                        ids.contains_key(&it.pos()) || whole_rows.contains_key(&it.pos())
                    }),
                    _ => false,
                };
                if is_bound && output_name(part, self.1) == name {
                    *alias = Some(Ident { quoted: true, ..Ident::synthetic(&name) });
                }
            });
        }
    }
}

/// Rewrites a query into its stored form, which means the same in every session.
struct Binder<'a> {
    catalog: &'a CatalogData,
    bindings: &'a Bindings,
    view: ViewDesc,
    /// The relations that are known by their own names.
    unaliased: BTreeMap<String, u64>,
    has_equal_names: bool,
    has_schema_qualifiers: bool,
    subqueries: usize,
}

impl<'a> Binder<'a> {
    fn new(info: AnalysisContext<'_>, catalog: &'a CatalogData, bindings: &'a Bindings) -> Self {
        let StoredDialect(is_postgresql, dialect_name) = StoredDialect::of(info.env.dialect);
        let view = ViewDesc {
            names: bindings.names.iter().cloned().collect(),
            is_postgresql,
            dialect_name,
            grouping_keys: bindings.grouping_keys.iter().copied().collect(),
            ..ViewDesc::default()
        };
        Self {
            catalog,
            bindings,
            view,
            unaliased: BTreeMap::new(),
            has_equal_names: false,
            has_schema_qualifiers: false,
            subqueries: 0,
        }
    }

    fn bind(
        info: AnalysisContext<'_>,
        catalog: &'a CatalogData,
        bindings: &'a Bindings,
        mut query: ast::Query,
    ) -> Result<ViewDesc> {
        let mut binder = Self::new(info, catalog, bindings);
        query.visit(&mut ImplicitAliases(bindings, info.env.dialect));
        query.visit(&mut binder);
        binder.finish(query.to_string())
    }

    /// Returns the stored form, given the text of the visited query.
    fn finish(self, query: String) -> Result<ViewDesc> {
        if self.has_equal_names && self.has_schema_qualifiers {
            return Err(same_names_error());
        }
        // The stored form of such a literal is a flat list of references.
        if self.bindings.values.values().any(|(ty, value)| {
            matches!(value, Datum::Array(array) if array.shape().is_some())
                && (ty.enum_type().is_some() || *ty == SqlType::Array(&SqlType::Regclass))
        }) {
            let feature = "storing an enum or regclass array literal with dimensions or bounds";
            return Err(SqlError::unsupported(feature).with_hint("Use nested ARRAY[...] instead."));
        }
        Ok(ViewDesc { query, ..self.view })
    }

    fn column(&mut self, column: &mut ast::ColumnRef) {
        let row = self.bindings.row_columns.as_ref();
        if let Some((table, id)) = self.bindings.row_column(column) {
            let columns = vec![BoundColumn { id, name: String::new(), is_read: true }];
            let reference = Reference { columns, ..Reference::default() };
            column.parts = self.refer(ReferenceKind::Column, table, reference).parts;
        } else if let (Some(_), [alias]) = (row, column.parts.as_slice())
            && self.bindings.whole_rows.contains_key(&alias.pos)
        {
            *column = whole_row_reference(alias.clone());
        } else if column.parts.len() > 2 {
            column.parts.drain(..column.parts.len() - 2);
            self.has_schema_qualifiers = true;
        }
    }

    /// Writes out the fields that the wildcards of a row stand for, so that it gains no column.
    fn expand_wildcards(&self, items: &mut Vec<ast::Expr>) {
        for item in std::mem::take(items) {
            let fields = wildcard(&item).and_then(|(e, pos)| self.bindings.expand_record(e, pos));
            items.extend(fields.unwrap_or_else(|| vec![item]));
        }
    }

    fn refer(&mut self, kind: ReferenceKind, id: u64, rest: Reference) -> ObjectName {
        self.view.add_reference(Reference { kind: kind.into(), id, ..rest })
    }

    /// Returns the stored form of a string literal with this value.
    fn literal(&mut self, ty: SqlType, value: &Datum, pos: ast::Pos) -> Option<ast::Expr> {
        let key = |value: &Datum| match value {
            Datum::Enum(_, key) => key.to_vec(),
            _ => Vec::new(),
        };
        let (kind, id, keys) = match (value, ty.enum_type()) {
            (Datum::Array(all), Some(ty)) => {
                (ReferenceKind::Labels, ty.oid(), all.items.iter().map(key).collect())
            }
            (_, Some(ty)) => (ReferenceKind::Label, ty.oid(), vec![key(value)]),
            (Datum::Array(all), _) if ty == SqlType::Array(&SqlType::Regclass) => {
                // No binding has this position, so the new nodes are not bound again.
                let pos = ast::Pos(0);
                let item = |value: &Datum| {
                    let Datum::Oid(oid) = value else {
                        return ast::Expr::Literal(ast::Literal::Null, pos);
                    };
                    // Only virtual tables have no reference, and their OIDs are fixed.
                    let number = ast::Expr::Literal(ast::Literal::String(oid.to_string()), pos);
                    self.literal(SqlType::Regclass, value, pos).unwrap_or(number)
                };
                let items = ast::Expr::Array(all.items.iter().map(item).collect(), pos);
                return Some(cast(items, ("regclass", 1), pos));
            }
            (Datum::Oid(oid), _) => {
                self.catalog.object(Object::Relation((*oid).into()))?;
                (ReferenceKind::Regclass, *oid, Vec::new())
            }
            _ => {
                let text = value.to_text(ty, &FormatSettings::default());
                return Some(ast::Expr::Literal(ast::Literal::String(text), pos));
            }
        };
        let name = self.refer(kind, id.into(), Reference { keys, ..Reference::default() });
        Some(ast::Expr::Function(Box::new(ast::FunctionCall::new(
            name,
            ast::FunctionArgs::List(Vec::new()),
        ))))
    }

    fn relation(&mut self, table: &mut ast::TableRef) {
        let (pos, name) = (table.name.pos(), table.name.last().clone());
        if let Some((_, schema)) = self.bindings.virtual_tables.get(&pos) {
            table.name.parts = vec![Ident::synthetic(*schema), name];
            return;
        }
        let Some((id, columns)) = self.bindings.relations.get(&pos) else { return };
        let named = columns.iter().filter(|(_, name)| self.bindings.names.contains(name));
        let columns = named.map(|(column, name)| BoundColumn {
            id: *column,
            name: name.clone(),
            is_read: self.bindings.depends_on((*id, *column), self.view.dialect()),
        });
        let reference = Reference { columns: columns.collect(), ..Reference::default() };
        table.name = self.refer(ReferenceKind::Relation, *id, reference);
        if table.alias.is_none() {
            self.has_equal_names |= *self.unaliased.entry(name.value.clone()).or_insert(*id) != *id;
            table.alias = Some(ast::TableAlias { name, columns: Vec::new() });
        }
    }
}

fn cast(e: ast::Expr, (name, array_depth): (&str, u8), pos: ast::Pos) -> ast::Expr {
    let name = ObjectName::unqualified(Ident::synthetic(name));
    let modifiers = ast::TypeModifiers::None;
    let ty = ast::TypeName { name, modifiers, array_depth, is_searched: false, pos };
    ast::Expr::Cast { expr: Box::new(e), ty, pos }
}

impl Visitor for Binder<'_> {
    fn expr(&mut self, e: &mut ast::Expr) {
        match e {
            // PostgreSQL reads `x'..'` as bits.
            ast::Expr::Literal(ast::Literal::Bytes(bytes), pos) => {
                let text = Datum::Bytes(bytes.as_slice().into());
                let text = text.to_text(SqlType::Bytea, &FormatSettings::default());
                *e = cast(ast::Expr::Literal(ast::Literal::String(text), *pos), ("bytea", 0), *pos);
            }
            ast::Expr::Literal(_, pos) => {
                let value = self.bindings.values.get(pos);
                if let Some(bound) = value.and_then(|(ty, value)| self.literal(*ty, value, *pos)) {
                    *e = bound;
                }
            }
            ast::Expr::Column(column) => self.column(column),
            ast::Expr::Row(items, _) => self.expand_wildcards(items),
            _ => {}
        }
    }

    fn values(&mut self, values: &mut ast::Values) {
        if self.view.dialect().rules().has_postgres_overloads {
            values.rows.iter_mut().for_each(|row| self.expand_wildcards(row));
        }
    }

    fn type_name(&mut self, ty: &mut ast::TypeName) {
        if let Some(oid) = self.bindings.types.get(&ty.pos) {
            // The array type may have been written with its own name.
            ty.array_depth = u8::from(oid & 1 == 1);
            ty.name = self.refer(ReferenceKind::Type, (oid & !1).into(), Reference::default());
        } else if ["int", "integer"].contains(&ty.name.last().as_str()) {
            let name = if self.view.dialect().rules().has_four_byte_int { "int4" } else { "int8" };
            ty.name = ObjectName::unqualified(Ident::synthetic(name));
        }
    }

    fn sort_key(&mut self, key: &mut ast::OrderBy) {
        key.nulls_first
            .get_or_insert(key.descending == self.view.dialect().rules().sorts_null_last);
    }

    fn table(&mut self, item: &mut ast::TableExpr) {
        match item {
            ast::TableExpr::Table(table) => self.relation(table),
            // The text of a policy may rename the alias, which must not rename the column.
            ast::TableExpr::Function(function) if self.bindings.row_columns.is_some() => {
                let column = self.bindings.function_columns.get(&function.call.name.pos());
                if let Some(alias) = function.alias.as_mut().filter(|it| it.columns.is_empty()) {
                    alias
                        .columns
                        .extend(column.map(|it| Ident { quoted: true, ..Ident::synthetic(it) }));
                }
            }
            // PostgreSQL requires an alias.
            ast::TableExpr::Subquery { alias: alias @ None, .. } => {
                self.subqueries += 1;
                let name = Ident::synthetic(format!("unnamed_subquery_{}", self.subqueries));
                *alias = Some(ast::TableAlias { name, columns: Vec::new() });
            }
            ast::TableExpr::Join(join) => {
                let Some(names) = self.bindings.natural_joins.get(&join.pos) else { return };
                let always = ast::Expr::Literal(ast::Literal::Bool(true), join.pos);
                join.constraint = match names.is_empty() {
                    true => ast::JoinConstraint::On(always),
                    false => {
                        ast::JoinConstraint::Using(names.iter().map(Ident::synthetic).collect())
                    }
                };
            }
            _ => {}
        }
    }

    fn select(&mut self, select: &mut ast::Select) {
        for item in std::mem::take(&mut select.items) {
            let columns = wildcard_pos(&item).and_then(|pos| self.bindings.wildcards.get(&pos));
            let columns = columns.cloned().or_else(|| match &item {
                ast::SelectItem::ExprWildcard(e) => self.bindings.expand_record(e, record_pos(e)?),
                _ => None,
            });
            match columns {
                Some(columns) => select.items.extend(
                    columns.into_iter().map(|expr| ast::SelectItem::Expr { expr, alias: None }),
                ),
                None => select.items.push(item),
            }
        }
    }
}
