//! The effect of renames and drops of enums on the tables that use them.

use std::sync::Arc;

use crdb_sql_catalog::type_forms::DomainDesc;
use crdb_sql_catalog::{
    CatalogData, ColumnDesc, Partitioning, TableDesc, TypeDesc, dependents_error,
};
use crdb_sql_plan::analyze::{named_types, with_renamed_labels, with_renamed_types};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::names::quote_ident;
use crdb_value::{Result, SqlError, TypeSpec};

use super::table_edits::TableEdits;

/// Lists the stored expressions of a table, each with the type of the column that it fills.
pub(super) fn expressions(
    table: &mut TableDesc,
) -> impl Iterator<Item = (&mut String, Option<TypeSpec>)> {
    let values = table.columns.iter_mut().flat_map(|column| {
        let spec = Some(column.spec);
        column.default.iter_mut().chain(&mut column.generated).map(move |sql| (sql, spec))
    });
    let checks = table.elements.checks.iter_mut().map(|it| &mut it.expression);
    let indexes = table.elements.indexes.iter_mut().flat_map(|index| {
        index.key.iter_mut().filter_map(|it| it.expression.as_mut()).chain(&mut index.predicate)
    });
    values.chain(checks.chain(indexes).map(|sql| (sql, None)))
}

/// Whether a stored expression names an enum.
fn names(catalog: &CatalogData, sql: &str, ty: &TypeDesc) -> bool {
    named_types(catalog, ty.database, sql).iter().any(|it| it.id == ty.id)
}

fn uses(catalog: &CatalogData, table: &TableDesc, ty: &TypeDesc) -> bool {
    table.columns.iter().any(|it| ty.is_type_of(it.spec))
        || expressions(&mut table.clone()).any(|(sql, _)| names(catalog, sql, ty))
}

/// Whether a column has the type of an enum, or is computed with it.
fn depends_on(catalog: &CatalogData, column: &ColumnDesc, ty: &TypeDesc) -> bool {
    ty.is_type_of(column.spec) || column.generated.iter().any(|sql| names(catalog, sql, ty))
}

/// Lists the columns of tables that cannot exist without a type, or without a domain over it.
pub fn dependent_columns<'c>(
    catalog: &'c CatalogData,
    ty: &'c TypeDesc,
) -> impl Iterator<Item = (&'c TableDesc, &'c ColumnDesc)> {
    // A materialized view goes as a whole, with what its query uses.
    let tables = catalog.tables(ty.database).filter(|it| !it.is_materialized());
    let columns = tables.flat_map(|table| table.columns.iter().map(move |it| (&**table, it)));
    let types = catalog.with_derived_domains(ty);
    columns
        .filter(move |(_, it)| it.is_public() && types.iter().any(|ty| depends_on(catalog, it, ty)))
}

impl<'a> TableEdits<'a> {
    /// Lists the remaining tables that use an enum, oldest first. The change waits for their jobs,
    /// which may hold copies of their descriptors.
    pub(super) fn tables_using(&mut self, ty: &TypeDesc) -> Vec<&'a Arc<TableDesc>> {
        let snapshot = self.snapshot;
        let tables = snapshot.tables(ty.database).filter(|it| !self.is_dropped(it));
        let mut tables: Vec<_> = tables.filter(|it| uses(snapshot, it, ty)).collect();
        self.awaited.extend(tables.iter().filter(|it| it.elements.job.is_some()).map(|it| it.id));
        self.wait_for_alterations(ty.database);
        tables.sort_by_key(|it| it.id);
        tables
    }

    /// Makes the change wait for each ALTER TABLE in a database, whose target may use any enum.
    fn wait_for_alterations(&mut self, database: u64) {
        let snapshot = self.snapshot;
        let altered =
            snapshot.tables(database).filter(|it| it.elements.pending_alteration().is_some());
        self.awaited.extend(altered.map(|it| it.id));
    }

    /// Replaces the stored expressions of a table for which `rewrite` returns a text.
    fn rewrite_expressions(
        &mut self,
        table: &TableDesc,
        rewrite: impl Fn(&str, Option<TypeSpec>) -> Result<Option<String>>,
    ) -> Result<()> {
        let mut current = self.edited(table.id).unwrap_or(table).clone();
        let rewritten = expressions(&mut current).map(|(sql, spec)| rewrite(sql, spec));
        let rewritten: Vec<_> = rewritten.collect::<Result<_>>()?;
        if rewritten.iter().any(Option::is_some) {
            self.awaited.extend(table.elements.job.map(|_| table.id));
            let pairs = expressions(self.edit(table)).zip(rewritten);
            pairs.filter_map(|((sql, _), new)| Some((sql, new?))).for_each(|(sql, new)| *sql = new);
        }
        Ok(())
    }

    /// Fails if the labels of an enum can be in a text that [`Self::follow_labels`] does not
    /// rewrite: the expression of a domain, or the literal of a composite type.
    pub(super) fn refuse_unknown_labels(&self, ty: &TypeDesc) -> Result<()> {
        let has_text = |it: &&TypeDesc| {
            it.composite.is_some() || it.domain.as_ref().is_some_and(|it| it.sql().next().is_some())
        };
        let Some(user) =
            self.snapshot.with_dependent_types(ty, |_, _| true).into_iter().find(has_text)
        else {
            return Ok(());
        };
        Err(SqlError::unsupported(format!(
            "renaming a value of an enum that type {} uses",
            user.ty()
        )))
    }

    /// Gives the literals in stored expressions and partitions the labels of `new`.
    pub(super) fn follow_labels(&mut self, info: &SessionInfo, new: &TypeDesc) -> Result<()> {
        let snapshot = self.snapshot;
        self.tables_using(new).into_iter().try_for_each(|table| {
            let partitioning = Partitioning::with_labels(table, new);
            if partitioning != table.primary.partitioning {
                self.edit(table).primary.partitioning = partitioning;
            }
            self.rewrite_expressions(table, |sql, spec| {
                with_renamed_labels(info.analysis(), snapshot, (table, sql, spec), new)
            })
        })
    }

    /// Gives the columns of an enum, also those of views, the name of `new`.
    pub(super) fn follow_column_types(&mut self, new: &TypeDesc) {
        let views = self.snapshot.views(new.database);
        for table in self.tables_using(new).into_iter().chain(views) {
            if table.columns.iter().any(|it| new.is_used_by(it.spec.ty)) {
                let types = self.edit(table).columns.iter_mut().map(|it| &mut it.spec.ty);
                for ty in types.filter(|ty| new.is_used_by(**ty)) {
                    *ty = new.type_with_oid(ty.oid());
                }
            }
        }
    }

    /// Gives the enums in the stored expressions of a database the schemas and names that `rename`
    /// returns.
    pub(super) fn follow_type_names(
        &mut self,
        database: u64,
        rename: &dyn Fn(&TypeDesc) -> Option<[String; 2]>,
    ) -> Result<()> {
        let snapshot = self.snapshot;
        if snapshot.types(database).any(|it| rename(it).is_some()) {
            self.wait_for_alterations(database);
        }
        for old in snapshot.types(database).filter(|it| it.domain.is_some()) {
            let mut new = TypeDesc::clone(old);
            for sql in new.domain.iter_mut().flat_map(DomainDesc::sql_mut) {
                if let Some(renamed) = with_renamed_types(snapshot, database, sql, rename)? {
                    *sql = renamed;
                }
            }
            if new != **old {
                self.change.put_type(&new);
            }
        }
        snapshot.tables(database).try_for_each(|table| {
            self.rewrite_expressions(table, |sql, _| {
                with_renamed_types(snapshot, database, sql, rename)
            })
        })
    }

    /// Drops the defaults and checks that name an enum, which messages call `object`. Fails if a
    /// column or an index uses it and, without `cascade`, if anything does.
    pub(super) fn drop_uses_in_tables(
        &mut self,
        ty: &TypeDesc,
        object: &str,
        cascade: bool,
    ) -> Result<()> {
        let (snapshot, tables) = (self.snapshot, self.tables_using(ty));
        if !self.awaited.is_empty() {
            // The job may be removing the last use.
            return Ok(());
        }
        let names = |sql: &String| names(snapshot, sql, ty);
        let (mut with_data, mut others) = (Vec::new(), Vec::new());
        for table in tables {
            let of = table.described();
            let new = self.edit(table);
            for column in &mut new.columns {
                let place = format!("column {} of {of}", quote_ident(&column.name));
                if depends_on(snapshot, column, ty) {
                    with_data.push(place);
                } else if column.default.take_if(|sql| names(sql)).is_some() {
                    column.sequences.clear();
                    others.push(format!("default value for {place}"));
                }
            }
            for check in new.elements.checks.extract_if(.., |it| names(&it.expression)) {
                others.push(format!("constraint {} on {of}", check.name));
            }
            for index in &new.elements.indexes {
                let key = index.key.iter().filter_map(|it| it.expression.as_ref());
                let is_dependent = key.chain(&index.predicate).any(names);
                with_data.extend(is_dependent.then(|| format!("index {}", index.name)));
            }
        }
        let depends = |it: &String| format!("{it} depends on {object}");
        if !cascade && with_data.len() + others.len() > 0 {
            let lines = Vec::from_iter(with_data.iter().chain(&others).map(depends));
            return Err(dependents_error(object, &lines));
        }
        if let Some(first) = with_data.first() {
            return Err(SqlError::unsupported("this cascade from a type")
                .with_detail(depends(first))
                .with_hint("Drop it first."));
        }
        self.notices.extend(others.iter().map(|it| format!("drop cascades to {it}")));
        Ok(())
    }
}
