//! The query of a view at one catalog version, for running it and for showing it.
//!
//! References become the current, qualified names of their objects. Where a column has been renamed
//! or a new one would capture a name, the relation gets a column list that restores the old names.

use std::collections::BTreeSet;

use crdb_settings::Dialect;
use crdb_sqlfront::ast::{self, Ident, ObjectName, Visitor};
use crdb_value::names::quote_ident;
use crdb_value::{Datum, FormatSettings, Result, SqlError, SqlState, SqlType};

use super::view::{Reference, ReferenceKind, ViewDesc, whole_row_alias};
use super::{CatalogData, ColumnDesc, DescState, IndexDesc, TableDesc, TableName};

/// The name of the row in the condition of a policy, while that is analyzed.
pub const POLICY_ROW: &str = "pg_policy_row";

/// The start of the alias that keeps a new column from capturing a name of a view.
const UNUSED: &str = "unused_";

/// Replaces the references in a view's query.
struct Resolver<'a> {
    catalog: &'a CatalogData,
    view: &'a ViewDesc,
    /// The database to put before names.
    database: Option<&'a str>,
    /// The table of a policy, and the qualifier for its columns.
    row: Option<(&'a TableDesc, Option<&'a str>)>,
    is_complete: bool,
}

fn quoted(name: &str) -> Ident {
    Ident { quoted: true, ..Ident::synthetic(name) }
}

impl Resolver<'_> {
    fn qualified(&self, schema: u64, name: &str) -> ObjectName {
        let parts = self.database.into_iter().chain([self.catalog.schema_name(schema), name]);
        ObjectName { parts: parts.map(quoted).collect() }
    }

    fn name(&self, reference: &Reference) -> Option<ObjectName> {
        let Self { catalog, .. } = self;
        let table = catalog.table_by_id(reference.id).map(|it| (it.schema, &it.name));
        let sequence = || catalog.sequence_by_id(reference.id).map(|it| (it.schema(), &it.name));
        let ty = || catalog.type_by_id(reference.id).map(|it| (it.schema, &it.name));
        table.or_else(sequence).or_else(ty).map(|(schema, name)| self.qualified(schema, name))
    }

    fn literal(&self, reference: &Reference) -> Option<String> {
        if reference.kind() == ReferenceKind::Regclass {
            return self.name(reference).map(|name| name.to_string());
        }
        let ty = self.catalog.type_by_id(reference.id)?;
        let label = |key: &Vec<u8>| ty.label(key).map_or(Datum::Null, Datum::text);
        let mut labels: Vec<Datum> = reference.keys.iter().map(label).collect();
        let value = match reference.kind() {
            ReferenceKind::Labels => Datum::array(SqlType::Text, labels),
            _ => labels.pop()?,
        };
        Some(value.to_text(SqlType::Text, &FormatSettings::default()))
    }

    /// Returns the column list that gives a relation's columns the names that the query expects.
    fn column_list(&self, table: &TableDesc, reference: &Reference) -> Vec<Ident> {
        let is_wanted = |name: &String| self.view.names.binary_search(name).is_ok();
        let (mut names, mut needed) = (Vec::new(), 0);
        for column in table.columns.iter().filter(|it| !it.hidden) {
            let name = match reference.columns.iter().find(|it| it.id == column.id) {
                Some(bound) => bound.name.clone(),
                None if is_wanted(&column.name) => {
                    // The id keeps the name short and distinct from the other aliases.
                    let mut free = (1..).map(|number| format!("{UNUSED}{}_{number}", column.id));
                    let is_free = |it: &String| !is_wanted(it) && table.column_index(it).is_none();
                    free.find(is_free).unwrap_or_default()
                }
                None => column.name.clone(),
            };
            names.push(quoted(&name));
            needed = if name == column.name { needed } else { names.len() };
        }
        names.truncate(needed);
        names
    }
}

impl Visitor for Resolver<'_> {
    fn expr(&mut self, e: &mut ast::Expr) {
        match e {
            ast::Expr::Column(column) => {
                let name = ObjectName { parts: column.parts.clone() };
                let Some(reference) = self.view.reference(&name) else { return };
                let found = self.row.and_then(|(table, qualifier)| {
                    let own = table.column_with_id(reference.columns.first()?.id)?;
                    Some(qualifier.into_iter().chain([own.name.as_str()]).map(quoted).collect())
                });
                match found {
                    Some(parts) => column.parts = parts,
                    None => self.is_complete = false,
                }
            }
            ast::Expr::Function(call) => {
                let Some(reference) = self.view.reference(&call.name) else { return };
                match self.literal(reference) {
                    Some(text) => *e = ast::Expr::Literal(ast::Literal::String(text), e.pos()),
                    None => self.is_complete = false,
                }
            }
            _ => {}
        }
    }

    fn type_name(&mut self, ty: &mut ast::TypeName) {
        let Some(reference) = self.view.reference(&ty.name) else { return };
        match self.name(reference) {
            Some(name) => ty.name = name,
            None => self.is_complete = false,
        }
    }

    fn table(&mut self, item: &mut ast::TableExpr) {
        let ast::TableExpr::Table(item) = item else { return };
        let Some(reference) = self.view.reference(&item.name) else {
            // Only virtual tables keep a qualified name.
            if let (Some(database), 2) = (self.database, item.name.parts.len()) {
                item.name.parts.insert(0, quoted(database));
            }
            return;
        };
        match self.name(reference) {
            Some(name) => item.name = name,
            None => self.is_complete = false,
        }
        if let Some((table, alias)) =
            self.catalog.table_by_id(reference.id).zip(item.alias.as_mut())
        {
            alias.columns = self.column_list(table, reference);
        }
    }
}

/// Leaves out the aliases and the positions of NULL that a reader of a dialect assumes anyway.
struct Abbreviator(Dialect);

impl Visitor for Abbreviator {
    fn sort_key(&mut self, key: &mut ast::OrderBy) {
        // The text must keep its meaning in PostgreSQL, so only that default can be left out.
        if self.0.rules().sorts_null_last && key.nulls_first == Some(key.descending) {
            key.nulls_first = None;
        }
    }

    fn table(&mut self, item: &mut ast::TableExpr) {
        if let ast::TableExpr::Table(ast::TableRef { name, alias, .. }) = item {
            alias.take_if(|it| it.columns.is_empty() && it.name == *name.last());
        }
    }
}

/// Renames the items of FROM that have a name, and the references to their columns and whole rows.
struct AliasRenamer<'a> {
    from: &'a str,
    to: &'a str,
}

impl Visitor for AliasRenamer<'_> {
    fn expr(&mut self, e: &mut ast::Expr) {
        if let ast::Expr::Column(column) = e
            && let [qualifier, _] | [_, _, qualifier] = column.parts.as_mut_slice()
            && qualifier.value == self.from
        {
            *qualifier = quoted(self.to);
        }
    }

    fn table(&mut self, item: &mut ast::TableExpr) {
        let (alias, own_name) = match item {
            ast::TableExpr::Table(it) => (&mut it.alias, Some(it.name.last())),
            ast::TableExpr::Function(it) => (&mut it.alias, Some(it.call.name.last())),
            ast::TableExpr::Subquery { alias, .. } => (alias, None),
            ast::TableExpr::Show(_) | ast::TableExpr::Join(_) => return,
        };
        if alias.as_ref().map(|it| &it.name).or(own_name).is_some_and(|it| it.value == self.from) {
            let columns = alias.take().map(|it| it.columns).unwrap_or_default();
            *alias = Some(ast::TableAlias { name: quoted(self.to), columns });
        }
    }
}

/// Adds the names in a clause that may refer to output columns.
fn bare_names<'a>(keys: impl IntoIterator<Item = &'a ast::Expr>, names: &mut BTreeSet<String>) {
    for key in keys {
        key.clone().visit(&mut |e: &mut ast::Expr| {
            if let ast::Expr::Column(column) = e
                && column.qualifier().is_empty()
            {
                names.insert(column.column().value.clone());
            }
        });
    }
}

/// Returns the SELECT that names the columns of a query, and adds the names in the clauses that may
/// refer to these columns.
fn naming_select<'q>(
    query: &'q mut ast::Query,
    names: &mut BTreeSet<String>,
) -> Option<&'q mut ast::Select> {
    bare_names(query.order_by.iter().map(|key| &key.expr), names);
    let mut body = &mut query.body;
    loop {
        body = match body {
            ast::QueryBody::SetOp { left, .. } => left,
            ast::QueryBody::Query(inner) => return naming_select(inner, names),
            ast::QueryBody::Values(_) => return None,
            ast::QueryBody::Select(select) => {
                bare_names(&select.group_by, names);
                if let ast::Distinct::On(keys) = &select.distinct {
                    bare_names(keys, names);
                }
                return Some(select);
            }
        };
    }
}

/// Gives the select list of a query the names of the view's columns. Returns false if it cannot do
/// so without changing the query's meaning.
fn name_outputs(query: &mut ast::Query, table: &TableDesc, view: &ViewDesc) -> bool {
    let mut used = BTreeSet::new();
    let Some(select) = naming_select(query, &mut used) else { return false };
    let names = || view.outputs.iter().zip(table.columns.iter().map(|it| &it.name));
    let is_plain = |item: &ast::SelectItem| matches!(item, ast::SelectItem::Expr { .. });
    if !select.items.iter().all(is_plain)
        || names().any(|(old, new)| old != new && (used.contains(old) || used.contains(new)))
    {
        return false;
    }
    for (item, (_, name)) in select.items.iter_mut().zip(names()) {
        if let ast::SelectItem::Expr { expr, alias } = item {
            let has_name = matches!(expr, ast::Expr::Column(it) if it.column().value == *name);
            *alias = (!has_name).then(|| quoted(name));
        }
    }
    true
}

/// Whether a name has the form of an `UNUSED` alias. After a dump its id may be another column's.
pub fn is_unused_alias(name: &str) -> bool {
    let numbers = name.strip_prefix(UNUSED).and_then(|it| it.split_once('_'));
    numbers.is_some_and(|(id, number)| id.parse::<u32>().is_ok() && number.parse::<u32>().is_ok())
}

/// Turns the stored form of a policy's reference to a whole row into SQL.
fn unmark_whole_row(e: &mut ast::Expr) {
    if let ast::Expr::Column(column) = e
        && let Some(alias) = whole_row_alias(column)
    {
        column.parts = vec![alias.clone()];
    }
}

impl TableDesc {
    /// Creates the descriptor of a view, owned by root.
    pub fn of_view(id: u64, name: &TableName, columns: Vec<ColumnDesc>, view: ViewDesc) -> Self {
        let partitioning = Default::default();
        Self {
            id,
            database: name.database,
            schema: name.schema,
            on_commit: Default::default(),
            name: name.name.clone(),
            columns,
            primary: IndexDesc { id: 0, name: String::new(), key: Vec::new(), partitioning },
            elements: Default::default(),
            view: Some(view),
            acl: Default::default(),
            next_index_id: 1,
            rewriting: None,
            state: DescState::Public,
            modified: 0,
            modified_nanos: 0,
        }
    }

    pub fn is_view(&self) -> bool {
        self.view.is_some()
    }

    /// Returns its kind and name, as messages about dependencies have them.
    pub fn described(&self) -> String {
        format!("{} {}", self.noun(), quote_ident(&self.name))
    }
}

/// Returns the expression of `SELECT expression`.
fn selected(query: ast::Query) -> Result<ast::Expr> {
    if let ast::QueryBody::Select(mut select) = query.body
        && let Some(ast::SelectItem::Expr { expr, .. }) = select.items.pop()
    {
        return Ok(expr);
    }
    Err(SqlError::new(SqlState::DATA_CORRUPTED, "a stored policy has no condition"))
}

impl CatalogData {
    /// Returns the query of a view. Its names have the `database`, if one is given.
    pub fn view_query(&self, view: &ViewDesc, database: Option<&str>) -> Result<ast::Query> {
        self.stored_query(view, database, None)
    }

    /// Returns the condition of a policy, over the row [`POLICY_ROW`].
    pub fn policy_expr(&self, table: &TableDesc, stored: &ViewDesc) -> Result<ast::Expr> {
        let database = self.database_by_id(table.database).map(|it| it.name.as_str());
        let mut query = self.stored_query(stored, database, Some((table, Some(POLICY_ROW))))?;
        query.visit(&mut unmark_whole_row);
        selected(query)
    }

    /// Formats the condition of a policy for a session of a dialect.
    pub fn policy_text(
        &self,
        table: &TableDesc,
        stored: &ViewDesc,
        dialect: Dialect,
    ) -> Result<String> {
        // A subquery could capture a name without a qualifier.
        let qualifier = stored.query.matches("SELECT").nth(1).map(|_| POLICY_ROW);
        let mut query = self.stored_query(stored, None, Some((table, qualifier)))?;
        // It could also have an alias that is the table's name, or use a whole row whose alias is
        // that of a column.
        let mut taken = BTreeSet::from([table.name.clone()]);
        query.visit(&mut |e: &mut ast::Expr| {
            let ast::Expr::Column(column) = e else { return };
            let alias = whole_row_alias(column).map(|it| it.value.clone());
            taken.extend(alias.filter(|it| table.column_index(it).is_some()));
        });
        let is_free = |it: &String| {
            let mut read = stored.read_relations().filter_map(|id| self.table_by_id(id));
            !stored.query.contains(it.as_str())
                && *it != table.name
                && table.column_index(it).is_none()
                && read.all(|other| other.column_index(it).is_none())
        };
        for name in &taken {
            let free = (1..).map(|number| format!("{name}_{number}")).find(is_free);
            query.visit(&mut AliasRenamer { from: name, to: &free.unwrap_or_default() });
        }
        query.visit(&mut unmark_whole_row);
        query.visit(&mut AliasRenamer { from: POLICY_ROW, to: &table.name });
        query.visit(&mut Abbreviator(dialect));
        selected(query).map(|it| format!("({it})"))
    }

    fn stored_query(
        &self,
        view: &ViewDesc,
        database: Option<&str>,
        row: Option<(&TableDesc, Option<&str>)>,
    ) -> Result<ast::Query> {
        let damaged = |why: &str| {
            SqlError::new(SqlState::DATA_CORRUPTED, format!("a stored view is damaged: {why}"))
        };
        let mut parsed = crdb_sqlfront::parse(&view.query).map_err(|it| damaged(&it.message))?;
        let Some(ast::Statement::Query(mut query)) = parsed.pop().map(|it| it.statement) else {
            return Err(damaged("it is not a query"));
        };
        let mut resolver = Resolver { catalog: self, view, database, row, is_complete: true };
        query.visit(&mut resolver);
        if resolver.is_complete { Ok(*query) } else { Err(damaged("an object is missing")) }
    }

    /// Formats the query of a view for a session of a dialect. A CREATE VIEW of this text, without
    /// a column list and under any search path, makes an equal view. Returns `None` for a table.
    pub fn view_text(&self, table: &TableDesc, dialect: Dialect) -> Result<Option<String>> {
        let Some(view) = table.query() else { return Ok(None) };
        let mut query = self.view_query(view, None)?;
        query.visit(&mut Abbreviator(dialect));
        if name_outputs(&mut query, table, view) || view.outputs.is_empty() {
            return Ok(Some(query.to_string()));
        }
        let columns = table.columns.iter().filter(|it| !it.hidden);
        let columns: Vec<_> = columns.map(|it| quote_ident(&it.name)).collect();
        Ok(Some(format!("SELECT * FROM ({query}) AS query ({})", columns.join(", "))))
    }

    /// Implements `pg_get_viewdef`. pg_dump expects the semicolon.
    pub fn view_definition(&self, table: &TableDesc, dialect: Dialect) -> Result<Datum> {
        let text = self.view_text(table, dialect)?;
        Ok(text.map_or(Datum::Null, |text| Datum::text(format!(" {text};"))))
    }
}
