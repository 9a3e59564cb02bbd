//! ALTER COLUMN TYPE: the conversion of the values, and its effects on defaults, indexes and
//! constraints.

use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sql_catalog::alteration::Conversion;
use crdb_sql_catalog::columns::{dropped_name, reads_column, reads_whole_row};
use crdb_sql_catalog::dialect_mark::{marked, split};
use crdb_sql_catalog::elements::{ForeignKey, Validity};
use crdb_sql_catalog::shown_default::cast_name;
use crdb_sql_catalog::{ColumnDesc, TableDesc};
use crdb_sqlfront::ast;
use crdb_value::cast::{CastContext, cast_context, depends_on_semantics};
use crdb_value::names::quote_ident;
use crdb_value::{Datum, FormatSettings, Result, SqlError, SqlState, SqlType, TypeSpec, interval};

use super::draft::{Drafter, no_column_error};
use crate::analyze::apply_options;
use crate::analyze::column::{identity_type_error, is_serial, set_default, set_type};
use crate::analyze::constraint::{check_key_types, have_same_keys};
use crate::analyze::enums::with_qualified_types;
use crate::analyze::index::parse_stored;
use crate::analyze::raw::{Raw, Unplanned, lower};
use crate::analyze::scope::{Clause, Scope};
use crate::analyze::table::make_key;

/// Whether every value of `from` is stored unchanged as a value of `to`.
fn widens(from: TypeSpec, to: TypeSpec) -> bool {
    let is_text = |it: TypeSpec| matches!(it.ty, SqlType::Text | SqlType::Varchar);
    if from.ty.is_int() && to.ty.is_int() {
        return from.ty.typlen() <= to.ty.typlen();
    }
    if is_text(from) && is_text(to) {
        return to.max_chars().is_none_or(|max| from.max_chars().is_some_and(|it| it <= max));
    }
    let has_more_digits = match (from.precision_scale(), to.precision_scale()) {
        (Some(from), Some(to)) => from.0 <= to.0 && from.1 == to.1,
        _ => to.fraction().is_some_and(|digits| from.fraction().unwrap_or(6) <= digits),
    };
    let keeps_fields = interval_fields(to).is_none_or(|it| Some(it) == interval_fields(from));
    from.ty == to.ty
        && (to.typmod < 0 || from.base() == to.base() || has_more_digits && keeps_fields)
}

/// Returns the fields to which an interval type is restricted, such as ` day to second`.
fn interval_fields(spec: TypeSpec) -> Option<String> {
    let modifier = (spec.ty == SqlType::Interval).then(|| interval::typmod_text(spec.typmod))?;
    modifier.split('(').next().filter(|it| !it.is_empty()).map(str::to_owned)
}

/// Returns the type of an expression that only widens the column at `at`, whose type is `spec`.
fn widened(e: &Raw, at: usize, spec: TypeSpec) -> Option<TypeSpec> {
    match e {
        Raw::Column(read) if *read == at => Some(spec),
        Raw::Cast { expr, to, .. } => widens(widened(expr, at, spec)?, *to).then_some(*to),
        _ => None,
    }
}

/// Whether a literal has the same value in a string type `new` as after a cast from the type `old`.
pub(super) fn reads_alike(literal: &ast::Expr, old: SqlType, new: SqlType) -> bool {
    let is_kept = match (literal, old) {
        (ast::Expr::Literal(ast::Literal::String(text), _), SqlType::Bpchar) => {
            !text.ends_with(' ')
        }
        (ast::Expr::Literal(ast::Literal::String(text), _), SqlType::Name | SqlType::QChar) => {
            let value = Datum::decode_text(old, text, &FormatSettings::default());
            value.is_ok_and(|it| it.as_str() == Some(text.as_str()))
        }
        _ => old.is_string(),
    };
    is_kept && new.is_string()
}

fn not_castable_error(what: &str, to: TypeSpec) -> SqlError {
    let message = format!("{what} cannot be cast automatically to type {}", to.ty.format_name());
    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
}

impl Drafter<'_> {
    pub(super) fn alter_type(
        &mut self,
        at: usize,
        ty: &ast::TypeName,
        collation: Option<&ast::ObjectName>,
        using: Option<&ast::Expr>,
    ) -> Result<()> {
        let old = self.table.columns.get(at).ok_or_else(no_column_error)?.clone();
        if self.column(at)?.spec != old.spec || self.is_converted(old.id) {
            let message = format!("cannot alter type of column \"{}\" twice", old.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        self.refuse_partition_column(at, "alter")?;
        if is_serial(ty) {
            let message = format!("type \"{}\" does not exist", ty.name.last().value);
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        let (info, catalog, database) = (self.info, self.catalog, self.table.database);
        set_type(
            info,
            catalog,
            database,
            self.column_mut(at)?,
            (ty, ast::Pos::UNKNOWN),
            collation,
        )?;
        let spec = self.column(at)?.spec;
        let value = self.converted_value(&old, spec, using)?;
        self.convert_default(at, &old, ty)?;
        let is_generated = self.column(at)?.generated.is_some();
        let is_computed = &mut |e: &Raw| !matches!(e, Raw::Cast { .. }) && *e != Raw::Column(at);
        if is_generated && using.is_some() && value.any(is_computed) {
            let message = "cannot specify USING when altering type of generated column";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        // A generated column gets back the digits or spaces that its old type has cut off.
        let cut = |it: TypeSpec| {
            let it = it.element().unwrap_or(it);
            (
                it.precision_scale().map(|it| it.1),
                it.fraction(),
                it.max_chars(),
                interval_fields(it),
            )
        };
        let is_recomputed = is_generated && cut(old.spec) != cut(spec);
        if !is_recomputed && widened(&value, at, old.spec).is_some_and(|it| widens(it, spec)) {
            return Ok(());
        }
        let using = using.map(|e| with_qualified_types(info, catalog, database, e)).transpose()?;
        let mut expression = using.map_or_else(|| quote_ident(&old.name), |e| e.to_string());
        if lower(value)?.is_volatile() {
            let column = self.push_temporary_column(spec)?;
            let stored = std::mem::replace(&mut expression, quote_ident(&dropped_name(column)));
            let work = &mut self.draft.work;
            work.filled_columns.push(column);
            work.volatile_values.push(Conversion {
                column,
                expression: stored,
                keeps_values: false,
            });
        }
        self.convert(old.id, expression);
        Ok(())
    }

    fn is_converted(&self, column: u32) -> bool {
        self.draft.work.conversions.iter().any(|it| it.column == column)
    }

    fn convert(&mut self, column: u32, expression: String) {
        self.draft.work.conversions.push(Conversion { column, expression, keeps_values: false });
    }

    /// Adds a column that only the job uses, and returns its id.
    fn push_temporary_column(&mut self, spec: TypeSpec) -> Result<u32> {
        let id = self.draft.target.next_column_id();
        let at = self.push_column(ColumnDesc::new(id, dropped_name(id), spec.base()));
        self.hide_column(at, false).map(|()| id)
    }

    /// Analyzes the new value of a column, over the table's row.
    fn converted_value(
        &self,
        column: &ColumnDesc,
        spec: TypeSpec,
        using: Option<&ast::Expr>,
    ) -> Result<Raw> {
        let name = ast::Ident::synthetic(column.name.as_str());
        let own = ast::Expr::Column(ast::ColumnRef { parts: vec![name] });
        let mut analyzer = self.analyzer();
        analyzer.is_new_definition = true;
        let typed = analyzer.transform_expression(&self.table, using.unwrap_or(&own))?;
        let value = analyzer.coerce(typed, spec, CastContext::Assignment).map_err(|error| {
            let what = format!("column \"{}\"", column.name);
            match using {
                _ if error.code != SqlState::DATATYPE_MISMATCH => error,
                Some(_) => not_castable_error(&format!("result of USING clause for {what}"), spec)
                    .with_hint("You might need to add an explicit cast."),
                None => not_castable_error(&what, spec).with_hint(format!(
                    "You might need to specify \"USING {own}::{}\".",
                    spec.format_name()
                )),
            }
        })?;
        if value.has(|part| matches!(part, Unplanned::Subquery(_))) {
            let message = "cannot use subquery in transform expression";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(value)
    }

    /// Adapts the default or the identity sequence of a column that was `old`.
    fn convert_default(&mut self, at: usize, old: &ColumnDesc, ty: &ast::TypeName) -> Result<()> {
        let column = self.column(at)?;
        if column.identity.is_some() {
            if !column.spec.ty.is_int() || column.spec.domain != 0 {
                return Err(identity_type_error());
            }
            let options = ast::SequenceOptions { ty: Some(ty.clone()), ..Default::default() };
            let sequence = self.catalog.serial_sequence(&self.table, column);
            let sequence = sequence.map(|it| apply_options(self.info, self.catalog, it, &options));
            self.draft.work.retyped_sequences.extend(sequence.transpose()?);
            return Ok(());
        }
        let Some(text) = &column.default else { return Ok(()) };
        let (new, mut analyzer) = (column.spec.ty, self.analyzer());
        analyzer.default_sequences.clone_from(&column.sequences);
        let clause = Clause::Plain("DEFAULT expressions");
        let found = analyzer
            .as_stored(&parse_stored(text)?, |it, e| it.expr(&mut Scope::default(), e, clause))?
            .ty();
        // A literal without a type was a value of the old type.
        let from = if found == SqlType::Unknown { old.spec.ty } else { found };
        if from != new && cast_context(from, new).is_none_or(|it| it > CastContext::Assignment) {
            let what = format!("default for column \"{}\"", column.name);
            return Err(not_castable_error(&what, column.spec));
        }
        let stored = parse_stored(text)?;
        let (mut mark, inner) = split(&stored);
        let mut e = inner.clone();
        // Only an interval is read by its modifier. Any other value is fitted when it is assigned.
        let is_refitted = from == SqlType::Interval && old.spec != column.spec;
        if found != from && (is_refitted || from != new && !reads_alike(inner, from, new)) {
            let schema = self.catalog.type_desc(from).map(|it| self.catalog.schema_name(it.schema));
            let schema = schema.map(|it| quote_ident(it) + ".").unwrap_or_default();
            let name = if is_refitted { old.spec.format_name() } else { cast_name(from) };
            e = parse_stored(&format!("{inner}::{schema}{name}"))?;
            // The other dialects would take `json` for `jsonb`.
            mark = mark.or((from.element() == SqlType::Json).then_some(Dialect::PostgreSql15));
        }
        if mark.is_none() && depends_on_semantics(from, new) && self.is_own_default(old, &stored) {
            mark = Some(self.info.env.dialect);
        }
        let converted = marked(e, mark).to_string();
        if converted != stored.to_string() {
            self.column_mut(at)?.default = Some(converted);
        }
        Ok(())
    }

    /// Whether the session's dialect needs a mark, and agrees on the meaning of `e`, the unmarked
    /// default of `column`. The default can then be cast like the values of the column.
    fn is_own_default(&self, column: &ColumnDesc, e: &ast::Expr) -> bool {
        let mut again = column.clone();
        self.info.env.dialect.rules().has_postgres_overloads
            && set_default(self.info, self.catalog, self.table.database, &mut again, Some(e))
                .is_ok()
            && again.default == column.default
    }

    /// Checks the target's expressions and keys against the new types, and completes the
    /// conversions.
    pub(super) fn finish_types(&mut self) -> Result<()> {
        let table = Arc::clone(&self.table);
        self.refuse_whole_row_use()?;
        let mut changed = Vec::new();
        for (at, old) in table.columns.iter().enumerate() {
            let new = self.column(at)?.clone();
            if new.collation != old.collation {
                self.refuse_collated_use(&new)?;
            }
            if new.spec == old.spec && !self.is_converted(old.id) {
                continue;
            }
            self.refuse_generated_use(&new)?;
            // An expression over wider integers can have other values, so its index is rebuilt.
            let indexes = &self.draft.target.elements.indexes;
            let is_indexed =
                indexes.iter().flat_map(|it| it.sql()).any(|it| reads_column(it, &new));
            let changes_results = is_indexed && old.spec.ty.is_int()
                || old.spec.ty != new.spec.ty && self.is_used_with_char(old);
            if changes_results && !self.is_converted(old.id) {
                self.convert(old.id, quote_ident(&old.name));
            }
            if self.is_converted(old.id) {
                self.column_mut(at)?.missing = None;
                self.keep_old_key(at, old)?;
            }
            changed.push(new);
        }
        if !changed.is_empty() {
            self.keep_meanings()?;
            self.retype_elements(&changed)?;
            self.check_foreign_keys()?;
        }
        Ok(())
    }

    /// Lists the stored expressions that the table has both before and after the statement.
    fn kept_expressions(&self) -> Vec<String> {
        let all = |table: &TableDesc| Vec::from_iter(table.clone().sql_mut().map(std::mem::take));
        let (mut kept, after) = (all(&self.table), all(&self.draft.target));
        kept.retain(|it| after.contains(it));
        kept
    }

    /// Whether a stored expression has both a string column and a CHAR(n). Their comparison ignores
    /// the trailing spaces of a VARCHAR, but not those of a TEXT.
    fn is_used_with_char(&self, column: &ColumnDesc) -> bool {
        let has_char = |sql: &String| {
            let analyze =
                |e| self.analyzer().stored_expression(&self.table, &e, "stored expressions", false);
            let is_char = &mut |e: &Raw| match e {
                Raw::Column(at) => {
                    self.table.columns.get(*at).is_some_and(|it| it.spec.ty == SqlType::Bpchar)
                }
                Raw::Cast { from, to, .. } => [*from, to.ty].contains(&SqlType::Bpchar),
                _ => false,
            };
            parse_stored(sql).and_then(analyze).ok().is_none_or(|it| it.expr.any(is_char))
        };
        column.spec.ty.is_string()
            && self.kept_expressions().iter().filter(|it| reads_column(it, column)).any(has_char)
    }

    /// Fails if the new collation of a column changes the meaning of a stored expression.
    fn refuse_collated_use(&self, new: &ColumnDesc) -> Result<()> {
        let mut changed = TableDesc::clone(&self.table);
        for (column, target) in changed.columns.iter_mut().zip(&self.draft.target.columns) {
            column.collation = target.collation;
        }
        let changed = Arc::new(changed);
        for sql in self.kept_expressions() {
            if !reads_column(&sql, new) && !reads_whole_row(&sql, &self.table) {
                continue;
            }
            let e = parse_stored(&sql)?;
            let analyze = |table| {
                let typed =
                    self.analyzer().stored_expression(table, &e, "stored expressions", false);
                typed.map(|it| it.expr)
            };
            if analyze(&self.table).ok() != analyze(&changed).ok() {
                let what = format!("changing the collation of a column on which {sql} depends");
                return Err(SqlError::unsupported(what)
                    .with_hint("Drop its index, constraint or generated column first."));
            }
        }
        Ok(())
    }

    /// Fails if the statement changes the value of an expression over the whole row.
    fn refuse_whole_row_use(&self) -> Result<()> {
        let row = |table: &TableDesc| {
            let columns = table.columns.iter().filter(|it| it.is_public() && !it.hidden);
            Vec::from_iter(columns.map(|it| (it.id, it.spec)))
        };
        if row(&self.table) == row(&self.draft.target) && self.draft.work.conversions.is_empty() {
            return Ok(());
        }
        let found = self.kept_expressions().into_iter().find(|it| reads_whole_row(it, &self.table));
        let Some(sql) = found else { return Ok(()) };
        Err(SqlError::unsupported(format!("changing the columns of a row that {sql} reads whole"))
            .with_hint(
                "Replace its index, constraint or generated column by one that names the columns.",
            ))
    }

    fn refuse_generated_use(&self, column: &ColumnDesc) -> Result<()> {
        let reads =
            |it: &&ColumnDesc| it.generated.as_ref().is_some_and(|it| reads_column(it, column));
        let Some(user) = self.draft.target.columns.iter().find(reads) else { return Ok(()) };
        let message = "cannot alter type of a column used by a generated column";
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(format!(
            "Column \"{}\" is used by generated column \"{}\".",
            column.name, user.name
        )))
    }

    /// Copies the old value of a converted key column into the new row. Otherwise two rows could
    /// become equal, and the backfill would take the second for the first.
    fn keep_old_key(&mut self, at: usize, old: &ColumnDesc) -> Result<()> {
        if self.table.is_key_column(at) {
            let copy = self.push_temporary_column(old.spec)?;
            self.convert(copy, quote_ident(&old.name));
        }
        Ok(())
    }

    /// Analyzes the keys and expressions that involve the `changed` columns again.
    fn retype_elements(&mut self, changed: &[ColumnDesc]) -> Result<()> {
        let key = self.draft.target.primary.key.clone();
        make_key(&mut self.draft.target.columns, &key)?;
        let (target, mut analyzer) = (Arc::new(self.draft.target.clone()), self.analyzer());
        let mut elements = target.elements.clone();
        for column in changed.iter().filter_map(|it| target.column_with_id(it.id)) {
            if let Some(sql) = &column.generated {
                analyzer.generation_expression(&target, column, &parse_stored(sql)?, true)?;
            }
        }
        for index in elements.indexes.iter_mut().filter(|it| changed.iter().any(|c| it.uses(c))) {
            index.key.iter_mut().try_for_each(|part| analyzer.retype_key_part(&target, part))?;
            if let Some(sql) = &index.predicate {
                analyzer.index_predicate(&target, &parse_stored(sql)?, true)?;
            }
        }
        for check in &mut elements.checks {
            if changed.iter().any(|column| check.columns.contains(&column.id)) {
                analyzer.check_condition(&target, &parse_stored(&check.expression)?, false)?;
            }
            let is_converted = check.columns.iter().any(|id| self.is_converted(*id));
            if is_converted && check.validity() == Validity::Valid {
                check.set_validity(Validity::Validating);
            }
        }
        self.draft.target.elements = elements;
        Ok(())
    }

    /// Checks the types on both sides of the table's foreign keys, and marks the conversions that
    /// must not change a value.
    fn check_foreign_keys(&mut self) -> Result<()> {
        let (target, work) = (&self.draft.target, &self.draft.work);
        let mut columns: Vec<u32> = Vec::new();
        for key in &target.elements.foreign_keys {
            let other = self.catalog.table_by_id(key.parent).filter(|it| it.id != target.id);
            check_key_types(target, other.map_or(target, |it| it), key)?;
            if key.oid == 0 && !self.has_comparable_interim(key, other.map(|it| &**it)) {
                return Err(SqlError::unsupported(
                    "adding a foreign key in the statement that converts its columns",
                )
                .with_hint("Add it in a statement of its own."));
            }
            self.check_padding(target, other.map_or(target, |it| it), key)?;
            columns.extend(&key.columns);
            columns.extend(key.parent_columns.iter().filter(|_| other.is_none()));
        }
        for (child, key) in self.catalog.foreign_keys_to(target.id) {
            if child.id != target.id && !work.drops_key(child.id, key.oid) {
                check_key_types(child, target, key)?;
                self.check_padding(child, target, key)?;
                columns.extend(&key.parent_columns);
            }
        }
        let conversions = &mut self.draft.work.conversions;
        conversions.iter_mut().for_each(|it| it.keeps_values = columns.contains(&it.column));
        Ok(())
    }

    /// Fails if the new types treat the trailing spaces of referencing values differently, so that
    /// rows could lose their match although no value changes.
    fn check_padding(&self, child: &TableDesc, parent: &TableDesc, key: &ForeignKey) -> Result<()> {
        let is_char = |table: &TableDesc, id: u32| {
            table.column_with_id(id).is_some_and(|it| it.spec.ty == SqlType::Bpchar)
        };
        let was_char = |table: &TableDesc, id: u32| {
            let old = self.table.column_with_id(id).filter(|_| table.id == self.table.id);
            old.map_or_else(|| is_char(table, id), |it| it.spec.ty == SqlType::Bpchar)
        };
        let may_lose_match = |(&own, &referenced): (&u32, &u32)| {
            !was_char(child, own)
                && !is_char(parent, referenced)
                && (is_char(child, own) || was_char(parent, referenced))
        };
        if !key.columns.iter().zip(&key.parent_columns).any(may_lose_match) {
            return Ok(());
        }
        let feature = format!("changing how foreign key \"{}\" compares trailing spaces", key.name);
        Err(SqlError::unsupported(feature)
            .with_hint("Drop the foreign key first, and add it again afterwards."))
    }

    /// Whether a new foreign key can be enforced on the rows before their conversion. `parent` is
    /// `None` if it references its own table.
    fn has_comparable_interim(&self, key: &ForeignKey, parent: Option<&TableDesc>) -> bool {
        let own = self.draft.interim_columns.as_slice();
        let ty = |columns: &[ColumnDesc], id: &u32| {
            columns.iter().find(|it| it.id == *id).map_or(SqlType::Unknown, |it| it.spec.ty)
        };
        let referenced = parent.map_or(own, |it| &it.columns);
        let mut pairs = key.columns.iter().zip(&key.parent_columns);
        pairs.all(|(a, b)| have_same_keys(ty(own, a), ty(referenced, b)))
    }
}
