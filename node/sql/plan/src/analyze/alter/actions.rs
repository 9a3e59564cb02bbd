//! The order of the actions of an ALTER TABLE, and their dispatch.

use std::sync::Arc;

use crdb_sql_catalog::{CatalogData, TableDesc};
use crdb_sqlfront::ast::{AlterTableAction as Action, ColumnChange, DropBehavior, TableConstraint};
use crdb_value::Result;

use super::draft::{Drafter, TableDraft};
use super::keys::{rename_constraint, validate_constraint};
use crate::analyze::context::AnalysisContext;
use crate::analyze::conversion::conversion_settings;
use crate::analyze::locality::restore_region_key;

/// The passes in which PostgreSQL applies actions, whatever their order in the statement.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pass {
    Drop,
    AlterType,
    AddColumn,
    SetNotNull,
    AddKey,
    AddOther,
    Rest,
}

fn pass_of_constraint(constraint: &TableConstraint) -> Pass {
    match constraint {
        TableConstraint::PrimaryKey { .. } | TableConstraint::Index(_) => Pass::AddKey,
        TableConstraint::Check { .. } | TableConstraint::ForeignKey(_) => Pass::AddOther,
    }
}

fn pass_of(action: &Action) -> Pass {
    match action {
        Action::DropColumn { .. } | Action::DropConstraint { .. } => Pass::Drop,
        Action::AddColumn { .. } => Pass::AddColumn,
        Action::AddConstraint { constraint, .. } => pass_of_constraint(constraint),
        Action::AddUsingIndex { .. } | Action::AlterPrimaryKey(..) => Pass::AddKey,
        Action::AlterColumn(_, change) => match **change {
            ColumnChange::DropDefault
            | ColumnChange::DropNotNull
            | ColumnChange::DropIdentity { .. }
            | ColumnChange::DropExpression { .. } => Pass::Drop,
            ColumnChange::Type { .. } => Pass::AlterType,
            ColumnChange::SetNotNull => Pass::SetNotNull,
            ColumnChange::SetDefault(_) | ColumnChange::AddIdentity(_) => Pass::AddOther,
            ColumnChange::SetIdentity { .. } | ColumnChange::Storage(_) => Pass::Rest,
        },
        Action::ValidateConstraint(_)
        | Action::AlterConstraint(..)
        | Action::RenameConstraint(..)
        | Action::RenameColumn(..)
        | Action::Storage(_) => Pass::Rest,
    }
}

/// Applies the actions of an ALTER TABLE to a copy of a table that has no job.
pub fn draft_alteration(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
    actions: &[Action],
) -> Result<TableDraft> {
    let draft = TableDraft {
        target: table.clone(),
        interim_columns: table.columns.clone(),
        sequences: Vec::new(),
        work: Default::default(),
        notices: Vec::new(),
    };
    let mut drafter = Drafter { info, catalog, table: Arc::new(table.clone()), draft };
    // The constraints of new columns, which wait for their pass.
    let mut waiting: Vec<TableConstraint> = Vec::new();
    let passes = [Pass::Drop, Pass::AlterType, Pass::AddColumn, Pass::SetNotNull, Pass::AddKey];
    for pass in passes.into_iter().chain([Pass::AddOther, Pass::Rest]) {
        for constraint in waiting.iter().filter(|it| pass_of_constraint(it) == pass) {
            drafter.add_constraint(constraint, false)?;
        }
        for action in actions.iter().filter(|it| pass_of(it) == pass) {
            drafter.apply(action, &mut waiting)?;
        }
    }
    drafter.finish_key();
    restore_region_key(catalog, &mut drafter.draft.target)?;
    drafter.finish_types()?;
    drafter.finish_validation();
    drafter.finish_settings()?;
    Ok(drafter.draft)
}

impl Drafter<'_> {
    fn apply(&mut self, action: &Action, waiting: &mut Vec<TableConstraint>) -> Result<()> {
        match action {
            Action::AddColumn { column, if_not_exists } => {
                waiting.extend(self.add_column(column, *if_not_exists)?);
                Ok(())
            }
            Action::DropColumn { name, if_exists, behavior } => {
                self.drop_column(name, *if_exists, *behavior == DropBehavior::Cascade)
            }
            Action::RenameColumn(old, new) => self.rename_column(old, new),
            Action::AlterColumn(name, change) => self.alter_column(self.find(name)?, change),
            Action::AddConstraint { constraint, not_valid } => {
                self.add_constraint(constraint, *not_valid)
            }
            Action::AddUsingIndex { name, is_primary, index } => {
                self.add_using_index(name.as_ref(), *is_primary, index)
            }
            Action::AlterPrimaryKey(columns, pos) => self.alter_primary_key(columns, *pos),
            Action::DropConstraint { name, if_exists, behavior } => {
                self.drop_constraint(&name.value, *if_exists, *behavior == DropBehavior::Cascade)
            }
            Action::ValidateConstraint(name) => {
                validate_constraint(&mut self.draft.target, &name.value).map(drop)
            }
            Action::AlterConstraint(name, timing) => self.set_timing(&name.value, *timing),
            Action::RenameConstraint(old, new) => {
                let names = (old.as_str(), new.as_str());
                rename_constraint(self.info, self.catalog, &mut self.draft.target, names)
            }
            Action::Storage(clause) => {
                self.draft.notices.push(format!("{clause} has no effect"));
                Ok(())
            }
        }
    }

    fn alter_column(&mut self, at: usize, change: &ColumnChange) -> Result<()> {
        match change {
            ColumnChange::Type { ty, collation, using } => {
                self.alter_type(at, ty, collation.as_ref(), using.as_ref())
            }
            ColumnChange::SetDefault(default) => self.set_default(at, Some(default)),
            ColumnChange::DropDefault => self.set_default(at, None),
            ColumnChange::SetNotNull => self.column_mut(at).map(|it| it.nullable = false),
            ColumnChange::DropNotNull => self.drop_not_null(at),
            ColumnChange::AddIdentity(identity) => self.add_identity(at, identity),
            ColumnChange::SetIdentity { always, options } => {
                self.set_identity(at, *always, options)
            }
            ColumnChange::DropIdentity { if_exists } => self.drop_identity(at, *if_exists),
            ColumnChange::DropExpression { if_exists } => self.drop_expression(at, *if_exists),
            ColumnChange::Storage(clause) => {
                self.draft.notices.push(format!("{clause} has no effect"));
                Ok(())
            }
        }
    }

    /// Stores the session's settings if rows are computed or validated under them.
    fn finish_settings(&mut self) -> Result<()> {
        let analyzer = self.analyzer();
        let TableDraft { target, interim_columns, work, .. } = &mut self.draft;
        if work.conversions.is_empty() && work.filled_columns.is_empty() && !work.validates {
            return Ok(());
        }
        work.settings = Some(conversion_settings(self.info.env)?);
        // Every writer will plan the conversions, and must not be the first to find that it cannot.
        let table = TableDesc { columns: interim_columns.clone(), ..TableDesc::clone(&self.table) };
        let all = [work.conversions.as_slice(), &work.volatile_values];
        let table = Arc::new(table);
        all.iter().try_for_each(|it| analyzer.row_conversion((&table, target), work, it).map(drop))
    }

    /// Decides whether the existing rows must be checked against the target.
    fn finish_validation(&mut self) {
        let TableDraft { target, interim_columns, work, .. } = &mut self.draft;
        let may_be_null = target.columns.iter().zip(&*interim_columns).any(|(new, old)| {
            let is_numbered = old.identity.is_some() || old.is_row_id();
            let has_values = !old.is_public() && (old.missing.is_some() || is_numbered);
            !new.nullable && old.nullable && !has_values
        });
        work.validates =
            may_be_null || target.elements.checks.iter().any(|it| it.validity().is_pending());
    }
}
