//! The actions that add, drop and rename columns, and that change their defaults and identities.

use std::sync::Arc;

use crdb_sql_catalog::alteration::DroppedPart;
use crdb_sql_catalog::columns::reads_column;
use crdb_sql_catalog::encoding::{encode_datum, is_released_value};
use crdb_sql_catalog::{
    ColumnDesc, IdentityKind, SequenceOwner, TableDesc, TableName, dependents_error,
};
use crdb_sql_expr::EvalCtx;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::draft::Drafter;
use crate::analyze::apply_options;
use crate::analyze::column::{attach_sequence, needs_sequence, new_column, set_default};
use crate::analyze::dialect::with_assignment_mark;

fn state_error(message: String) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
}

impl Drafter<'_> {
    /// Fails if a column has this name. A hidden row id gives it up.
    fn claim_name(&mut self, name: &str) -> Result<()> {
        let Some(at) = self.draft.target.column_index(name) else { return Ok(()) };
        if !self.column(at)?.is_row_id() {
            let message = format!("{} already exists", self.describe(name));
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let free = TableDesc::free_row_id_name(&self.draft.target.columns);
        self.rename_at(at, &free)
    }

    fn rename_at(&mut self, at: usize, name: &str) -> Result<()> {
        let column = self.column(at)?;
        if column.hidden {
            self.check_hidden_name(Some(column.id), name)?;
        }
        self.draft.target.rename_column(at, name);
        Ok(())
    }

    /// Fails if a new name for a hidden column could change the meaning of a view or a policy. They
    /// keep their names by column lists, which leave hidden columns out.
    fn check_hidden_name(&self, column: Option<u32>, name: &str) -> Result<()> {
        let table = self.table.id;
        for user in self.catalog.users_of(table) {
            let conditions = user.policies().iter().flat_map(|it| it.conditions());
            let mut texts = user.query().into_iter().chain(conditions);
            if texts.any(|it| it.is_affected_by_name(table, column, name)) {
                let user = user.described();
                let feature = format!(
                    "naming a hidden column \"{name}\" while a query of {user} uses that column or name"
                );
                let hint = "Drop the view or policy first, and create it again afterwards.";
                return Err(SqlError::unsupported(feature).with_hint(hint));
            }
        }
        Ok(())
    }

    /// Fails with `error`, or reports it as a notice if the action `is_optional`.
    pub(super) fn skip(&mut self, error: SqlError, is_optional: bool) -> Result<()> {
        self.draft.notices.push(format!("{}, skipping", error.message));
        if is_optional { Ok(()) } else { Err(error) }
    }

    /// Adds a column, and returns its constraints.
    pub(super) fn add_column(
        &mut self,
        def: &ast::ColumnDef,
        if_not_exists: bool,
    ) -> Result<Vec<ast::TableConstraint>> {
        if let Err(error) = self.claim_name(&def.name.value) {
            let is_optional = if_not_exists && error.code == SqlState::DUPLICATE_COLUMN;
            return self.skip(error, is_optional).map(|()| Vec::new());
        }
        if def.hidden {
            self.check_hidden_name(None, &def.name.value)?;
        }
        let (target, max) = (&self.draft.target, self.info.limits.columns);
        if target.last_column_number() >= max {
            let message = format!("tables can have at most {max} columns");
            return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        let id = target.next_column_id();
        let mut column = new_column(self.info, self.catalog, def, id, target.database)?;
        if needs_sequence(self.info, def) {
            self.attach_sequence(&mut column, def.identity.as_ref(), def.name.pos)?;
            self.draft.work.filled_columns.push(id);
        } else {
            self.plan_existing_values(&mut column)?;
        }
        let at = self.push_column(column);
        if let Some(expr) = &def.generated {
            let target = Arc::new(self.draft.target.clone());
            let marked = with_assignment_mark(self.info, expr.clone());
            self.analyzer().generation_expression(&target, self.column(at)?, &marked, true)?;
        }
        let key = def.primary_key.iter().map(|name| {
            let expr = ast::Expr::Column(ast::ColumnRef { parts: vec![def.name.clone()] });
            let columns = vec![ast::IndexColumn { expr, descending: false, operator_class: None }];
            ast::TableConstraint::PrimaryKey { name: name.clone(), columns, pos: def.name.pos }
        });
        Ok(key.chain(def.constraints.iter().cloned()).collect())
    }

    /// Stores the value that a new column has in all existing rows, or has the job fill them.
    fn plan_existing_values(&mut self, column: &mut ColumnDesc) -> Result<()> {
        let mut analyzer = self.analyzer();
        let default = analyzer.column_default(&self.table, column)?;
        analyzer.needs.check(&self.info.env.rights)?;
        match default {
            None if column.generated.is_none() => {}
            Some(default) if default.calls.is_empty() && !default.value.is_volatile() => {
                let ctx = EvalCtx::new(self.info.env);
                let violations = [SqlState::NOT_NULL_VIOLATION, SqlState::CHECK_VIOLATION];
                let value = match default.value.eval(&ctx, &[]) {
                    // A domain rejects the value only if there is a row to get it.
                    Err(error) if violations.contains(&error.code) => {
                        self.draft.work.filled_columns.push(column.id);
                        return Ok(());
                    }
                    value => value?,
                };
                if !is_released_value(&value) {
                    analyzer.is_new_definition = true;
                    analyzer.gate_timestamp(&value)?;
                    analyzer.gate("an array with other bounds or dimensions")?;
                }
                column.missing = (!value.is_null()).then(|| encode_datum(&value));
            }
            _ => self.draft.work.filled_columns.push(column.id),
        }
        Ok(())
    }

    fn attach_sequence(
        &mut self,
        column: &mut ColumnDesc,
        identity: Option<&ast::Identity>,
        pos: ast::Pos,
    ) -> Result<()> {
        let place = (&TableName::of(&self.table), self.draft.sequences.as_slice());
        let mut sequence =
            attach_sequence(self.info, self.catalog, place, (identity, pos), column)?;
        sequence.owner = Some(SequenceOwner { table: self.table.id, column: column.id });
        self.draft.sequences.push(sequence);
        Ok(())
    }

    pub(super) fn drop_column(
        &mut self,
        name: &ast::Ident,
        if_exists: bool,
        cascade: bool,
    ) -> Result<()> {
        match self.find(name) {
            Ok(at) => self.drop_column_at(at, cascade),
            Err(error) if error.code == SqlState::UNDEFINED_COLUMN => self.skip(error, if_exists),
            Err(error) => Err(error),
        }
    }

    fn drop_column_at(&mut self, at: usize, cascade: bool) -> Result<()> {
        self.refuse_partition_column(at, "drop")?;
        let column = self.column(at)?.clone();
        let describe = |name: &str| format!("column {name} of table {}", self.table.name);
        let object = describe(&column.name);
        let columns = self.draft.target.columns.iter().enumerate();
        let generated: Vec<(usize, String)> = columns
            .filter(|(_, it)| it.generated.as_ref().is_some_and(|sql| reads_column(sql, &column)))
            .map(|(at, it)| (at, describe(&it.name)))
            .collect();
        for (at, dependent) in generated {
            if !cascade {
                return Err(dependents_error(
                    &object,
                    &[format!("{dependent} depends on {object}")],
                ));
            }
            self.draft.notices.push(format!("drop cascades to {dependent}"));
            self.drop_column_at(at, cascade)?;
        }
        let has_key = self.draft.target.is_key_column(at);
        if has_key {
            self.drop_primary_key()?;
        }
        let elements = &mut self.draft.target.elements;
        elements.indexes.retain(|it| !it.uses(&column));
        elements.checks.retain(|it| !it.columns.contains(&column.id));
        elements.foreign_keys.retain(|it| !it.columns.contains(&column.id));
        self.hide_column(at, !column.is_row_id())?;
        let owned = self.catalog.owned_sequences(&self.table);
        let owned = owned.filter(|it| it.owner.is_some_and(|owner| owner.column == column.id));
        let (column, sequences) = (Some(column.id), owned.map(|it| it.id).collect());
        self.record_drop(DroppedPart {
            object,
            cascade,
            column,
            sequences,
            keys: Vec::new(),
            has_key,
        });
        Ok(())
    }

    pub(super) fn rename_column(&mut self, old: &ast::Ident, new: &ast::Ident) -> Result<()> {
        if self.draft.target.column_index(&old.value).is_none() {
            let message = format!("column \"{}\" does not exist", old.value);
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        }
        let at = self.find(old)?;
        self.claim_name(&new.value)?;
        self.draft.target.check_no_field(&old.value)?;
        if new.value == self.table.name {
            self.draft.target.check_shared_name()?;
        }
        self.rename_at(at, &new.value)
    }

    pub(super) fn set_default(&mut self, at: usize, default: Option<&ast::Expr>) -> Result<()> {
        let column = self.column(at)?;
        let (kind, instead) = match column {
            ColumnDesc { identity: Some(_), .. } => ("an identity", "IDENTITY"),
            ColumnDesc { generated: Some(_), .. } => ("a generated", "EXPRESSION"),
            _ => {
                let (info, catalog, database) = (self.info, self.catalog, self.table.database);
                // DEFAULT NULL overrides the default of a domain.
                let is_null =
                    |e: &ast::Expr| matches!(e, ast::Expr::Literal(ast::Literal::Null, _));
                let default = default.filter(|e| !is_null(e) || column.spec.domain != 0);
                return set_default(info, catalog, database, self.column_mut(at)?, default);
            }
        };
        let error = SqlError::syntax(format!("{} is {kind} column", self.describe(&column.name)));
        Err(match default {
            Some(_) => error,
            None => error
                .with_hint(format!("Use ALTER TABLE ... ALTER COLUMN ... DROP {instead} instead.")),
        })
    }

    pub(super) fn drop_not_null(&mut self, at: usize) -> Result<()> {
        let column = self.column(at)?;
        if column.identity.is_some() {
            let message = format!("{} is an identity column", self.describe(&column.name));
            return Err(SqlError::syntax(message));
        }
        if self.draft.target.is_key_column(at) {
            let message = format!("column \"{}\" is in a primary key", column.name);
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        self.column_mut(at).map(|it| it.nullable = true)
    }

    pub(super) fn add_identity(&mut self, at: usize, identity: &ast::Identity) -> Result<()> {
        let mut column = self.column(at)?.clone();
        let obstacle = if column.nullable {
            Some("must be declared NOT NULL before identity can be added")
        } else if column.identity.is_some() {
            Some("is already an identity column")
        } else {
            column
                .default
                .as_ref()
                .or(column.generated.as_ref())
                .map(|_| "already has a default value")
        };
        if let Some(obstacle) = obstacle {
            return Err(state_error(format!("{} {obstacle}", self.describe(&column.name))));
        }
        self.attach_sequence(&mut column, Some(identity), ast::Pos::UNKNOWN)?;
        self.column_mut(at).map(|it| *it = column)
    }

    fn no_identity_error(&self, column: &ColumnDesc) -> SqlError {
        state_error(format!("{} is not an identity column", self.describe(&column.name)))
    }

    /// Sets the kind of an identity column, and checks the options. The session then applies them
    /// like an ALTER SEQUENCE, because they involve the counter.
    pub(super) fn set_identity(
        &mut self,
        at: usize,
        always: Option<bool>,
        options: &ast::SequenceOptions,
    ) -> Result<()> {
        let column = self.column(at)?;
        let Some(old) = column.identity else { return Err(self.no_identity_error(column)) };
        let retyped = &self.draft.work.retyped_sequences;
        let retyped = retyped.iter().find(|it| column.sequences.contains(&it.id));
        let current = self.catalog.serial_sequence(&self.table, column).map(|it| &**it);
        if let Some(sequence) = retyped.or(current) {
            apply_options(self.info, self.catalog, sequence, options)?;
        }
        self.column_mut(at).map(|it| it.identity = Some(always.map_or(old, IdentityKind::of)))
    }

    pub(super) fn drop_identity(&mut self, at: usize, if_exists: bool) -> Result<()> {
        let column = self.column(at)?;
        if column.identity.is_none() {
            return self.skip(self.no_identity_error(column), if_exists);
        }
        let column = self.column_mut(at)?;
        (column.identity, column.default) = (None, None);
        let sequences = std::mem::take(&mut column.sequences);
        self.draft.work.drops.push(DroppedPart { sequences, ..DroppedPart::default() });
        Ok(())
    }

    pub(super) fn drop_expression(&mut self, at: usize, if_exists: bool) -> Result<()> {
        // Statements that still trust the expression would miss the rows that contradict it.
        if self.draft.target.region_column() == Some(at) && self.column(at)?.generated.is_some() {
            return Err(SqlError::unsupported("DROP EXPRESSION of the region column")
                .with_hint("Give the table another locality first."));
        }
        if self.column_mut(at)?.generated.take().is_some() {
            return Ok(());
        }
        let column = self.describe(&self.column(at)?.name);
        self.skip(state_error(format!("{column} is not a stored generated column")), if_exists)
    }
}
