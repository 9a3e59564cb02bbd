//! The actions on constraints, including the primary key.

use crdb_sql_catalog::alteration::DroppedPart;
use crdb_sql_catalog::elements::{IndexKeyPart, IndexState, SecondaryIndex, Validity};
use crdb_sql_catalog::{
    CatalogData, ColumnDesc, KeyColumn, TableDesc, duplicate_relation, undefined_index,
};
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::draft::Drafter;
use crate::analyze::add_constraint;
use crate::analyze::column::row_id_column;
use crate::analyze::context::AnalysisContext;
use crate::analyze::index::{is_index_name_taken, is_name_taken};
use crate::analyze::names::generated_name;
use crate::analyze::table::{
    is_used, key_columns, make_key, multiple_keys_error, primary_key_name,
};

pub fn undefined_constraint(table: &TableDesc, name: &str) -> SqlError {
    SqlError::new(
        SqlState::UNDEFINED_OBJECT,
        format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name),
    )
}

pub fn not_valid_error(kind: &str) -> SqlError {
    let message = format!("{kind} constraints cannot be marked NOT VALID");
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// Returns the error for a constraint that is missing, or not of the `kind` that an action needs.
fn wrong_constraint_error(table: &TableDesc, name: &str, kind: &str) -> SqlError {
    if table.primary.name != name && table.elements.constraint_names().all(|it| it != name) {
        return undefined_constraint(table, name);
    }
    let message =
        format!("constraint \"{name}\" of relation \"{}\" is not a {kind} constraint", table.name);
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
}

/// Marks a constraint for validation. Returns false if it needs none.
pub fn validate_constraint(table: &mut TableDesc, name: &str) -> Result<bool> {
    let elements = &mut table.elements;
    let checks = elements.checks.iter_mut().map(|it| (&it.name, &mut it.validity));
    let keys = elements.foreign_keys.iter_mut().map(|it| (&it.name, &mut it.validity));
    let Some((_, validity)) = checks.chain(keys).find(|(it, _)| *it == name) else {
        return Err(wrong_constraint_error(table, name, "foreign key or check"));
    };
    let is_needed = *validity == i32::from(Validity::NotValid);
    if is_needed {
        *validity = Validity::Validating.into();
    }
    Ok(is_needed)
}

fn duplicate_constraint(table: &TableDesc, name: &str) -> SqlError {
    let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
    SqlError::new(SqlState::DUPLICATE_OBJECT, message)
}

/// Renames an index, and so its constraint if it has one.
pub fn rename_index(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &mut TableDesc,
    (old, new): (&str, &str),
) -> Result<()> {
    let index = table.elements.indexes.iter().find(|it| it.name == old);
    if index.is_none() && table.primary.name != old {
        return Err(undefined_index(old));
    }
    if is_index_name_taken(info, catalog, table, new) {
        return Err(duplicate_relation(new));
    }
    if index.is_none_or(|it| it.is_constraint)
        && table.elements.constraint_names().any(|it| it == new)
    {
        return Err(duplicate_constraint(table, new));
    }
    let names = table.elements.indexes.iter_mut().map(|it| &mut it.name);
    names
        .chain([&mut table.primary.name])
        .filter(|it| *it == old)
        .for_each(|it| new.clone_into(it));
    Ok(())
}

/// Renames a constraint, and so its index if it has one.
pub(super) fn rename_constraint(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &mut TableDesc,
    (old, new): (&str, &str),
) -> Result<()> {
    let mut indexes = table.elements.indexes.iter();
    if table.primary.name == old || indexes.any(|it| it.is_constraint && it.name == old) {
        return rename_index(info, catalog, table, (old, new));
    }
    if table.elements.constraint_names().all(|it| it != old) {
        let message = format!("constraint \"{old}\" for table \"{}\" does not exist", table.name);
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    }
    if table.primary.name == new || table.elements.constraint_names().any(|it| it == new) {
        return Err(duplicate_constraint(table, new));
    }
    let elements = &mut table.elements;
    let names = elements.checks.iter_mut().map(|it| &mut it.name);
    let names = names.chain(elements.foreign_keys.iter_mut().map(|it| &mut it.name));
    names.filter(|it| *it == old).for_each(|it| new.clone_into(it));
    Ok(())
}

impl Drafter<'_> {
    pub(super) fn add_constraint(
        &mut self,
        constraint: &ast::TableConstraint,
        not_valid: bool,
    ) -> Result<()> {
        match constraint {
            ast::TableConstraint::PrimaryKey { .. } if not_valid => {
                Err(not_valid_error("PRIMARY KEY"))
            }
            ast::TableConstraint::PrimaryKey { name, columns, pos } => {
                let key = key_columns(&self.draft.target.columns, columns, *pos)?;
                self.set_primary_key(key, name.as_ref().map(ast::Ident::as_str))
            }
            ast::TableConstraint::Index(_) if not_valid => Err(not_valid_error("UNIQUE")),
            _ => {
                let validity = if not_valid { Validity::NotValid } else { Validity::Adding };
                let states = (IndexState::Public, validity);
                add_constraint(self.info, self.catalog, &mut self.draft.target, constraint, states)
            }
        }
    }

    pub(super) fn drop_constraint(
        &mut self,
        name: &str,
        if_exists: bool,
        cascade: bool,
    ) -> Result<()> {
        let target = &mut self.draft.target;
        let is_primary = name == target.primary.name && !target.primary.key.is_empty();
        let has_key = is_primary && target.row_id_key().is_none();
        if has_key {
            self.drop_primary_key()?;
        } else {
            let elements = &mut target.elements;
            let before = elements.names().count();
            elements.indexes.retain(|it| !(it.is_constraint && it.name == name));
            elements.checks.retain(|it| it.name != name);
            elements.foreign_keys.retain(|it| it.name != name);
            // CockroachDB's dialect shows the key on the row id, which a new key replaces anyway.
            let is_shown = is_primary && !self.info.env.dialect.rules().has_postgres_catalogs;
            if elements.names().count() == before && !is_shown {
                return self.skip(undefined_constraint(&self.table, name), if_exists);
            }
        }
        let object = format!("constraint {name} on table {}", self.table.name);
        self.record_drop(DroppedPart { object, cascade, has_key, ..DroppedPart::default() });
        Ok(())
    }

    pub(super) fn set_timing(&mut self, name: &str, timing: ast::ConstraintTiming) -> Result<()> {
        let target = &mut self.draft.target;
        let Some(key) = target.elements.foreign_keys.iter_mut().find(|it| it.name == name) else {
            return Err(wrong_constraint_error(target, name, "foreign key"));
        };
        *key = key.clone().with_timing(timing);
        Ok(())
    }

    /// Leaves the target without a key. Unless it gets another, `finish_key` adds a row id.
    pub(super) fn drop_primary_key(&mut self) -> Result<()> {
        if !self.table.primary.partitioning.partitions.is_empty()
            && !self.table.is_regional_by_row()
        {
            return Err(SqlError::unsupported("changing the primary key of a partitioned table")
                .with_hint(
                    "Use PARTITION BY NOTHING first, and partition the table again afterwards.",
                ));
        }
        let primary = &mut self.draft.target.primary;
        (primary.key, primary.name, primary.partitioning.implicit_columns) = Default::default();
        Ok(())
    }

    fn set_primary_key(&mut self, key: Vec<KeyColumn>, name: Option<&str>) -> Result<()> {
        let row_id = self.draft.target.row_id_key();
        if row_id.is_none() && !self.draft.target.primary.key.is_empty() {
            return Err(multiple_keys_error(&self.table.name));
        }
        self.drop_primary_key()?;
        let target = &mut self.draft.target;
        target.primary.name = primary_key_name(self.info, self.catalog, target, name)?;
        make_key(&mut target.columns, &key)?;
        target.primary.key = key;
        match row_id.filter(|at| !target.is_key_column(*at) && !is_used(target, *at)) {
            Some(at) => self.hide_column(at, false),
            None => Ok(()),
        }
    }

    /// Replaces the primary key. As in CockroachDB, a unique index keeps the old one unique.
    pub(super) fn alter_primary_key(
        &mut self,
        columns: &[ast::IndexColumn],
        pos: ast::Pos,
    ) -> Result<()> {
        let target = &self.draft.target;
        let key = key_columns(&target.columns, columns, pos)?;
        let name = Some(target.primary.name.clone()).filter(|it| !it.is_empty());
        let old = target.declared_key().iter().filter(|_| target.row_id_key().is_none());
        let old: Vec<_> = old.filter_map(|it| Some((target.columns.get(it.column)?, it))).collect();
        let part = |(column, part): &(&ColumnDesc, &KeyColumn)| IndexKeyPart {
            column: column.id,
            type_oid: column.spec.ty.oid(),
            descending: part.descending,
            ..IndexKeyPart::default()
        };
        let is_taken = |name: &str| is_name_taken(self.info, self.catalog, target, name);
        let names = old.iter().map(|(column, _)| column.name.as_str());
        let index = SecondaryIndex {
            name: generated_name(self.info, &target.name, names, "key", is_taken),
            unique: true,
            is_constraint: true,
            key: old.iter().map(part).collect(),
            ..SecondaryIndex::default()
        };
        let ids: Vec<u32> = index.key.iter().map(|part| part.column).collect();
        if !ids.is_empty() {
            self.drop_primary_key()?;
            self.draft.work.drops.push(DroppedPart { has_key: true, ..DroppedPart::default() });
        }
        self.set_primary_key(key, name.as_deref())?;
        if !ids.is_empty() && !self.draft.target.has_unique_key(&ids) {
            self.draft.target.push_index(index);
        }
        Ok(())
    }

    /// Turns a unique index into a constraint. A primary key replaces the index.
    pub(super) fn add_using_index(
        &mut self,
        name: Option<&ast::Ident>,
        is_primary: bool,
        index: &ast::Ident,
    ) -> Result<()> {
        let (target, old) = (&mut self.draft.target, index.as_str());
        let is_taken = target.elements.constraint_names().any(|it| it == old);
        let found = target.elements.indexes.iter_mut().find(|it| it.name == old);
        let found = found.ok_or_else(|| undefined_index(old).with_position(index.pos.0))?;
        check_backs_constraint(found)?;
        found.is_constraint = true;
        let (parts, new) = (found.key.clone(), name.map_or(old, ast::Ident::as_str));
        if new != old {
            self.draft.notices.push(format!(
                "ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{old}\" to \"{new}\""
            ));
        }
        if is_primary {
            target.elements.indexes.retain(|it| it.name != old);
            let key = parts.iter().filter_map(|part| target.column_by_id(part.column));
            let key = key.map(|column| KeyColumn { column, descending: false }).collect();
            return self.set_primary_key(key, Some(new));
        }
        if new != old {
            return rename_index(self.info, self.catalog, target, (old, new));
        }
        if is_taken { Err(duplicate_constraint(target, old)) } else { Ok(()) }
    }

    /// Gives a table that has lost its primary key a row id.
    pub(super) fn finish_key(&mut self) {
        let target = &self.draft.target;
        if !target.primary.key.is_empty() {
            return;
        }
        let is_taken = |name: &str| target.elements.names().any(|it| it == name);
        let name = generated_name(self.info, &target.name, [], "pkey", is_taken);
        let mut row_id = row_id_column(target.next_column_id(), &target.columns);
        if self.draft.interim_columns.iter().any(|it| it.name == row_id.name) {
            let all = [target.columns.as_slice(), &self.draft.interim_columns].concat();
            row_id.name = TableDesc::free_row_id_name(&all);
        }
        self.draft.work.filled_columns.push(row_id.id);
        let key = vec![KeyColumn { column: self.push_column(row_id), descending: false }];
        let primary = &mut self.draft.target.primary;
        (primary.key, primary.name) = (key, name);
    }
}

/// Fails unless an index can become a UNIQUE or PRIMARY KEY constraint.
fn check_backs_constraint(index: &SecondaryIndex) -> Result<()> {
    let name = &index.name;
    let message = if index.is_constraint || index.backs_primary_key {
        let message = format!("index \"{name}\" is already associated with a constraint");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message));
    } else if !index.unique {
        format!("\"{name}\" is not a unique index")
    } else if index.key.iter().any(|part| part.expression.is_some()) {
        format!("index \"{name}\" contains expressions")
    } else if index.predicate.is_some() {
        format!("\"{name}\" is a partial index")
    } else if let Some(at) = index.key.iter().position(|part| part.descending) {
        format!("index \"{name}\" column number {} does not have default sorting behavior", at + 1)
    } else {
        return Ok(());
    };
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
        .with_detail("Cannot create a primary key or unique constraint using such an index."))
}
