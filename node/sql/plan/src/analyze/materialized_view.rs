//! Analysis of CREATE MATERIALIZED VIEW, and of the statements that fill and read one.

use std::sync::Arc;

use crdb_sql_catalog::{CatalogData, Need, NewTable, Object, RunAs, TableDesc, ViewDesc};
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::Analyzer;
use super::context::AnalysisContext;
use super::create_view::new_view;
use super::names::new_name;
use super::scope::Relation;
use super::stored_result::stored_columns;
use super::table::new_table;
use crate::physical::{Column, Derivation};

/// Builds the descriptor of a materialized view, without its ids.
pub fn new_materialized_view(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    create: &ast::CreateView,
    with_data: bool,
) -> Result<NewTable> {
    let schema = new_name(info, catalog, &create.name)?.id();
    let database = catalog.schema_by_id(schema).filter(|it| !it.is_temporary());
    let database =
        database.ok_or_else(|| SqlError::unsupported("temporary materialized views"))?.database;
    let (columns, view) = new_view(info, catalog, create, (database, NewTable::OWN_ID))?;
    let outputs = Vec::from_iter(columns.iter().map(|it| Column {
        collation: Derivation::of_stored(it.collation),
        ..Column::of(it.name.as_str(), it.spec)
    }));
    let outputs = stored_columns(info, catalog, (&create.query, &[]), with_data, &outputs)?;
    let table = ast::CreateTable::empty(create.name.clone(), ast::Persistence::default());
    let mut new = new_table(info, catalog, &table, &outputs)?;
    new.desc.elements.materialized = Some(Box::new(view));
    new.desc.elements.is_unpopulated = !with_data;
    Ok(new)
}

impl Analyzer<'_> {
    /// Analyzes the query that fills a materialized view, with the rights of its owner.
    pub(super) fn materialized_rows(
        &mut self,
        table: &Arc<TableDesc>,
        view: &ViewDesc,
    ) -> Result<Relation> {
        self.needs.extend([Need::Owner(Object::Relation(table.id))]);
        let run_as = RunAs::Owner { view: table.id, role: table.acl.owner() };
        let rows = self.view_relation((table.id, table.database), view, run_as)?;
        let catalog = self.snapshot;
        let mut sources = self.uses.iter().filter_map(|it| catalog.table_by_id(it.table));
        let is_exposed = |it: &&Arc<TableDesc>| {
            it.id != table.id && !it.is_view() && !catalog.preserves_confinement(it, table)
        };
        let Some(source) = sources.find(is_exposed) else { return Ok(rows) };
        let (source, copy) = (source.described(), table.described());
        Err(SqlError::unsupported("a materialized view that stores confined rows elsewhere")
            .with_detail(format!("The replica constraints of {source} do not apply to {copy}."))
            .with_hint(
                "Create it WITH NO DATA, give it the same constraints or locality, and refresh it.",
            ))
    }

    /// Fails if a table in FROM is a materialized view that the statement cannot read.
    pub(super) fn check_materialized_read(&self, table: &TableDesc) -> Result<()> {
        if !table.is_materialized() {
            return Ok(());
        }
        if self.locked.is_all() {
            return table.refuse_materialized("lock rows in");
        }
        if self.views.open.contains(&table.id) {
            return Err(SqlError::unsupported("a materialized view whose query reads that view"));
        }
        if table.elements.is_unpopulated && !self.views.is_definition {
            let message = format!("materialized view \"{}\" has not been populated", table.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
                .with_hint("Use the REFRESH MATERIALIZED VIEW command."));
        }
        Ok(())
    }
}
