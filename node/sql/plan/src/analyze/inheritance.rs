//! The indexes and constraints that a partition inherits from its partitioned table.
//!
//! A partition uses an element that it has already if that means the same, and otherwise gets a
//! copy.

use std::sync::Arc;

use crdb_sql_catalog::columns::translate_sql;
use crdb_sql_catalog::elements::{
    Check, ForeignKey, IndexKeyPart, IndexState, SecondaryIndex, Validity,
};
use crdb_sql_catalog::stored_partitions::InheritedElement;
use crdb_sql_catalog::{CatalogData, TableDesc, index_oid};
use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::Analyzer;
use super::context::AnalysisContext;
use super::index::{add_index, parse_stored};
use super::names::generated_name;
use super::raw::lower;
use super::table_source::index_def;

/// A partitioned table, as the source of the elements of its partitions.
pub struct Inheritance<'a> {
    pub info: AnalysisContext<'a>,
    pub catalog: &'a CatalogData,
    pub parent: &'a Arc<TableDesc>,
}

/// Returns the columns of a table's declared primary key, if it has one.
pub fn inherited_primary_key(table: &TableDesc) -> Option<Vec<ast::IndexColumn>> {
    let parts = table.declared_key().iter().filter(|_| table.has_primary_key()).map(|part| {
        let name = ast::Ident::synthetic(&table.columns.get(part.column)?.name);
        let expr = ast::Expr::Column(ast::ColumnRef { parts: vec![name] });
        Some(ast::IndexColumn { expr, descending: part.descending, operator_class: None })
    });
    parts.collect::<Option<Vec<_>>>().filter(|it| !it.is_empty())
}

fn key_names(table: &TableDesc) -> impl Iterator<Item = Option<&String>> {
    table.declared_key().iter().map(|part| table.columns.get(part.column).map(|it| &it.name))
}

fn is_unlinked(partition: &TableDesc, oid: u32) -> bool {
    partition.partition_of().is_none_or(|it| it.implemented(oid).is_none())
}

impl Inheritance<'_> {
    /// Returns the ids in a partition of these columns of the table. 0 stands for an expression.
    fn columns_in(&self, partition: &TableDesc, ids: &[u32]) -> Vec<u32> {
        let own = |id| partition.inheritable_column(&self.parent.column_with_id(id)?.name);
        ids.iter().map(|id| own(*id).map_or(0, |(_, it)| it.id)).collect()
    }

    /// Returns a stored expression of the table without the table's name.
    fn unqualified(&self, sql: &str) -> String {
        let mut sql = sql.to_owned();
        translate_sql(&mut sql, &self.parent.columns, &self.parent.columns);
        sql
    }

    /// Whether a stored expression of a partition means the same as one of the table.
    pub(super) fn is_same_sql(
        &self,
        partition: &Arc<TableDesc>,
        own: &str,
        inherited: &str,
    ) -> Result<bool> {
        let analyzer = Analyzer::new(self.info, self.catalog, Vec::new());
        let analyze = |sql: &str| -> Result<Expr> {
            let e = parse_stored(sql)?;
            lower(analyzer.stored_expression(partition, &e, "stored expressions", false)?.expr)
        };
        let inherited = self.unqualified(inherited);
        Ok(own == inherited || analyze(own)? == analyze(&inherited)?)
    }

    fn is_same_index(
        &self,
        partition: &Arc<TableDesc>,
        own: &SecondaryIndex,
        index: &SecondaryIndex,
    ) -> Result<bool> {
        let columns = |it: &SecondaryIndex| Vec::from_iter(it.key.iter().map(|part| part.column));
        let mut is_same = own.unique == index.unique
            && (own.is_constraint || !index.is_constraint)
            && own.predicate.is_some() == index.predicate.is_some()
            && columns(own) == self.columns_in(partition, &columns(index))
            && own.stored == self.columns_in(partition, &index.stored);
        for (own, inherited) in own.sql().zip(index.sql()) {
            is_same = is_same && self.is_same_sql(partition, own, inherited)?;
        }
        Ok(is_same)
    }

    /// Whether the index `own` of a partition can implement the table's index `oid`.
    pub fn implements(&self, partition: &Arc<TableDesc>, own: u32, oid: u32) -> Result<bool> {
        if (own, oid) == (index_oid(partition), index_oid(self.parent)) {
            return Ok(key_names(partition).eq(key_names(self.parent)));
        }
        let own = partition.elements.visible_indexes().find(|it| it.oid == own);
        let index = self.parent.elements.visible_indexes().find(|it| it.oid == oid);
        own.zip(index).map_or(Ok(false), |(own, index)| self.is_same_index(partition, own, index))
    }

    /// Returns a partition with those elements of the table for which `is_wanted` is true. The new
    /// ones have yet to be built or validated. Unless it `adds_checks`, the partition must have the
    /// CHECK constraints already, and it always must have the primary key.
    pub fn apply(
        &self,
        old: &Arc<TableDesc>,
        (is_wanted, adds_checks): (&dyn Fn(u32) -> bool, bool),
        new_oid: &mut dyn FnMut() -> u32,
    ) -> Result<TableDesc> {
        let (mut new, elements) = (TableDesc::clone(old), &self.parent.elements);
        let link = |new: &mut TableDesc, own, parent| {
            let of = new.elements.partition_of.iter_mut();
            of.for_each(|it| it.inherited.push(InheritedElement { own, parent }));
        };
        for check in elements.checks.iter().filter(|it| is_wanted(it.oid)) {
            if !self.has_check(old, check, adds_checks)? {
                new.elements.checks.push(Check { oid: new_oid(), ..self.copied_check(old, check) });
            }
        }
        if self.parent.has_primary_key() && is_wanted(index_oid(self.parent)) {
            if !self.implements(old, index_oid(old), index_oid(self.parent))? {
                let message =
                    format!("multiple primary keys for table \"{}\" are not allowed", old.name);
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            link(&mut new, index_oid(old), index_oid(self.parent));
        }
        for index in elements.visible_indexes().filter(|it| is_wanted(it.oid)) {
            let mut found = None;
            for own in old.elements.visible_indexes().filter(|it| is_unlinked(&new, it.oid)) {
                if found.is_none() && self.is_same_index(old, own, index)? {
                    found = Some(own.oid);
                }
            }
            let own = found.map_or_else(|| self.copy_index(&mut new, index, new_oid()), Ok)?;
            link(&mut new, own, index.oid);
        }
        for key in elements.foreign_keys.iter().filter(|it| is_wanted(it.oid)) {
            let own = self.inherit_foreign_key(&mut new, key, new_oid);
            link(&mut new, own, key.oid);
        }
        Ok(new)
    }

    /// Whether a partition has a CHECK constraint. Fails if it has another of that name, or if it
    /// lacks one that it cannot get.
    fn has_check(&self, partition: &Arc<TableDesc>, check: &Check, may_add: bool) -> Result<bool> {
        let (name, table) = (&check.name, &partition.name);
        let own = partition.elements.checks.iter().find(|it| it.name == *name);
        let is_taken = partition.primary.name == *name
            || partition.elements.constraint_names().any(|it| it == name);
        let (code, message) = match own {
            Some(own) if self.is_same_sql(partition, &own.expression, &check.expression)? => {
                if own.validity() == Validity::Valid || check.validity() != Validity::Valid {
                    return Ok(true);
                }
                let message = format!(
                    "constraint \"{name}\" conflicts with NOT VALID constraint on child table \"{table}\""
                );
                (SqlState::INVALID_OBJECT_DEFINITION, message)
            }
            _ if may_add && !is_taken => return Ok(false),
            _ if may_add => (
                SqlState("42710"),
                format!("constraint \"{name}\" for relation \"{table}\" already exists"),
            ),
            Some(_) => (
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "child table \"{table}\" has different definition for check constraint \"{name}\""
                ),
            ),
            None => (
                SqlState::DATATYPE_MISMATCH,
                format!("child table is missing constraint \"{name}\""),
            ),
        };
        Err(SqlError::new(code, message))
    }

    fn copied_check(&self, partition: &TableDesc, check: &Check) -> Check {
        let is_valid = check.validity() == Validity::Valid;
        Check {
            validity: if is_valid { Validity::Adding } else { Validity::NotValid }.into(),
            expression: self.unqualified(&check.expression),
            columns: self.columns_in(partition, &check.columns),
            ..check.clone()
        }
    }

    /// Adds a copy of an index with the OID `oid`, and returns that.
    fn copy_index(
        &self,
        partition: &mut TableDesc,
        index: &SecondaryIndex,
        oid: u32,
    ) -> Result<u32> {
        let mut source = index.clone();
        source.sql_mut().for_each(|sql| *sql = self.unqualified(sql));
        // Stored expressions must keep their meaning, whatever this session's settings are.
        let mut env = self.info.neutral_env.clone();
        env.set_dialect(self.info.env.dialect);
        let (info, def) =
            (AnalysisContext { env: &env, ..self.info }, index_def(self.parent, &source)?);
        add_index(info, self.catalog, partition, &def, IndexState::DeleteOnly)?;
        if let Some(copy) = partition.elements.indexes.last_mut() {
            for (own, part) in copy.key.iter_mut().zip(source.key) {
                *own = IndexKeyPart { column: own.column, ..part };
            }
            (copy.oid, copy.predicate) = (oid, source.predicate);
        }
        Ok(oid)
    }

    /// Finds or adds the foreign key that implements `key`, and returns its OID.
    fn inherit_foreign_key(
        &self,
        partition: &mut TableDesc,
        key: &ForeignKey,
        new_oid: &mut dyn FnMut() -> u32,
    ) -> u32 {
        let copy = ForeignKey { columns: self.columns_in(partition, &key.columns), ..key.clone() };
        let is_same = |own: &&ForeignKey| {
            **own == ForeignKey { oid: own.oid, name: own.name.clone(), ..copy.clone() }
                && is_unlinked(partition, own.oid)
        };
        if let Some(own) = partition.elements.foreign_keys.iter().find(is_same) {
            return own.oid;
        }
        let is_taken = |name: &str| {
            partition.primary.name == name
                || partition.elements.constraint_names().any(|it| it == name)
        };
        let columns = copy.columns.iter().filter_map(|id| partition.column_with_id(*id));
        let name = match is_taken(&key.name) {
            true => {
                let columns = columns.map(|it| it.name.as_str());
                generated_name(self.info, &partition.name, columns, "fkey", is_taken)
            }
            false => key.name.clone(),
        };
        let (oid, validity) = (new_oid(), Validity::Adding.into());
        partition.elements.foreign_keys.push(ForeignKey { oid, name, validity, ..copy });
        oid
    }
}
