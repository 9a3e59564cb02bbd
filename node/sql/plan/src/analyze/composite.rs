//! Analysis of records.
//!
//! The type `record` does not name a value's fields. As in PostgreSQL, its type modifier does: it
//! is an index into the analyzer's list of record types, and travels with the column.

use std::sync::Arc;

use crdb_sql_catalog::is_unused_alias;
use crdb_sqlfront::ast::{self, ALL_FIELDS};
use crdb_value::{Datum, Fields, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::comparison::unequal_rows_error;
use super::operands::Operands;
use super::raw::{Raw, Typed};
use super::scope::{Clause, Scope, ScopeColumn, qualifier_matches};
use super::wildcards::has_wildcard;
use crate::physical::Derivation;

pub(super) fn integer(value: i64) -> Typed {
    Typed::new(Raw::Const(Datum::Int(value)), SqlType::Int4)
}

/// Combines the tests of IS DISTINCT FROM on the fields of two rows. Unlike a chain of ORs, a CASE
/// does not get deeper with the width of the rows.
fn any_distinct(tests: Vec<Raw>, negated: bool) -> Raw {
    let result = |it| Raw::Const(Datum::Bool(it));
    let branches = tests.into_iter().map(|test| (test, result(!negated))).collect();
    Raw::Case { branches, otherwise: Box::new(result(negated)) }
}

impl Analyzer<'_> {
    /// Analyzes `ROW(...)`.
    pub(super) fn row(
        &mut self,
        scope: &mut Scope,
        items: &[ast::Expr],
        clause: Clause,
    ) -> Result<Typed> {
        let values = self.expanded_items(scope, items, clause)?;
        self.record((1..).map(|number| format!("f{number}")).zip(values).collect())
    }

    /// Analyzes IS DISTINCT FROM. Two row constructors are compared field by field, so that each
    /// pair gets its casts and loses its padding.
    pub(super) fn is_distinct(
        &mut self,
        scope: &mut Scope,
        (left, right): (&ast::Expr, &ast::Expr),
        negated: bool,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Raw> {
        let rows = (left, right);
        if let (ast::Expr::Row(left, _), ast::Expr::Row(right, _)) = rows
            && self.has_postgres_overloads()
            && (left.len() != right.len() || has_wildcard(left) || has_wildcard(right))
        {
            let left = self.expanded_items(scope, left, clause)?;
            let right = self.expanded_items(scope, right, clause)?;
            if left.len() != right.len() {
                return Err(unequal_rows_error(pos));
            }
            let pairs = left.into_iter().zip(right);
            let tests = pairs.map(|(left, right)| self.distinct_values(left, right, false, pos));
            return Ok(any_distinct(tests.collect::<Result<_>>()?, negated));
        }
        if let (ast::Expr::Row(left, _), ast::Expr::Row(right, _)) = rows
            && !self.keeps_padding
            && left.len() == right.len()
            && !has_wildcard(left)
            && !has_wildcard(right)
        {
            self.gate_distinct_rows(scope, rows, clause)?;
            let pairs = left.iter().zip(right);
            let tests = pairs.map(|pair| self.is_distinct(scope, pair, false, pos, clause));
            return Ok(any_distinct(tests.collect::<Result<_>>()?, negated));
        }
        let (left, right) = (self.expr(scope, left, clause)?, self.expr(scope, right, clause)?);
        self.distinct_values(left, right, negated, pos)
    }

    fn distinct_values(
        &mut self,
        left: Typed,
        right: Typed,
        negated: bool,
        pos: ast::Pos,
    ) -> Result<Raw> {
        let (left, right) = self.coerce_for_comparison(left, right, "IS DISTINCT FROM", pos)?;
        Ok(Raw::Distinct { left: Box::new(left), right: Box::new(right), negated })
    }

    pub(super) fn record(&mut self, members: Vec<(String, Typed)>) -> Result<Typed> {
        let (mut fields, mut values) = (Vec::new(), Vec::new());
        let collation = Operands::of(members.iter().map(|it| &it.1)).input(SqlType::Record);
        let collations = Vec::from_iter(members.iter().map(|it| it.1.collation.of_output()));
        for (name, mut value) in members {
            self.check_determined(&value)?;
            if value.ty() == SqlType::Unknown {
                // A literal keeps its constant, by which a stored expression finds it again.
                let expr = match value.expr {
                    Raw::Const(Datum::Text(_)) => value.expr,
                    _ => self.coerce_implicit(value, SqlType::Text)?,
                };
                value = Typed::new(expr, SqlType::Text);
            }
            fields.push((name, value.spec));
            values.push(value.expr);
        }
        let fields = Fields::from(fields);
        let spec = self.record_type(&fields);
        if collations.iter().any(|it| *it != Derivation::Default) {
            self.field_collations.insert(spec.typmod, collations);
        }
        Ok(Typed { spec, expr: Raw::Record(fields, values), collation })
    }

    /// Returns the type of the records that have these fields.
    pub(super) fn record_type(&mut self, fields: &Fields) -> TypeSpec {
        self.records.push(Arc::clone(fields));
        TypeSpec::new(SqlType::Record, i32::try_from(self.records.len() - 1).unwrap_or(-1))
    }

    /// Returns the name and expression of each field of a record.
    pub(super) fn fields(&self, record: Typed) -> Result<Vec<(String, Typed)>> {
        let fields = self.row_fields(record.spec)?;
        let known = self
            .field_collations
            .get(&record.spec.typmod)
            .filter(|_| record.ty() == SqlType::Record);
        let collation = |at: usize, ty: SqlType| match known.and_then(|it| it.get(at)) {
            Some(own) => *own,
            None => Operands::NONE.and(ty, record.collation).input(ty),
        };
        let values = match record.expr {
            Raw::Record(_, values) => values,
            Raw::Cast { expr, from: SqlType::Record, .. } if matches!(*expr, Raw::Record(..)) => {
                return self.fields(Typed::of(*expr, record.spec));
            }
            whole => (1..)
                .take(fields.len())
                .map(|at| Raw::Subscript(Box::new(whole.clone()), Box::new(integer(at).expr)))
                .collect(),
        };
        Ok(fields
            .iter()
            .cloned()
            .zip(values)
            .enumerate()
            .map(|(at, ((name, spec), expr))| {
                (name, Typed { expr, spec, collation: collation(at, spec.ty) })
            })
            .collect())
    }

    /// Like [`Self::fields`], with the names that select the fields. Those of a direct reference to
    /// a whole row are its column aliases. A stored query always uses the aliases, because they
    /// hide the renaming of columns from it.
    pub(super) fn selectable_fields(&self, record: Typed) -> Result<Vec<(String, Typed)>> {
        let is_direct = match &record.expr {
            Raw::Case { branches, .. } => matches!(branches[..], [(_, Raw::Const(Datum::Null))]),
            other => matches!(other, Raw::Record(..)),
        };
        let is_stored =
            self.bindings.is_some() || self.views.is_definition || !self.views.open.is_empty();
        let aliases = (self.field_aliases.get(&record.spec.typmod))
            .filter(|_| record.ty() == SqlType::Record && (is_direct || is_stored));
        let mut fields = self.fields(record)?;
        for ((name, _), alias) in fields.iter_mut().zip(aliases.into_iter().flatten()) {
            name.clone_from(alias);
        }
        Ok(fields)
    }

    /// Analyzes `(e).name`. The name `*` returns the whole record.
    pub(super) fn field(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        name: &ast::Ident,
        clause: Clause,
    ) -> Result<Typed> {
        if let (ast::Expr::Column(table), ALL_FIELDS) = (e, name.as_str())
            && let Some(row) = self.whole_row(scope, &table.parts)?
        {
            return Ok(row);
        }
        let record = self.expr(scope, e, clause)?;
        if name.value == ALL_FIELDS {
            return Ok(record);
        }
        self.bind(|it| it.field_names.extend([name.value.clone()]));
        let ty = record.ty();
        let fields = match self.selectable_fields(record) {
            Err(error) if !ty.is_row() => {
                return self.field_as_call(scope, (e, ty), name, clause)?.ok_or(error);
            }
            fields => fields?,
        };
        if let Some((_, value)) = fields.into_iter().find(|(field, _)| *field == name.value) {
            return Ok(value);
        }
        self.field_as_call(scope, (e, ty), name, clause)?.ok_or_else(|| {
            let message =
                format!("could not identify column \"{}\" in record data type", name.value);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message).with_position(name.pos.0)
        })
    }

    /// Resolves a whole-row reference to a table of this or an outer query. Returns `None` if no
    /// table has the name.
    pub(super) fn whole_row(
        &mut self,
        scope: &mut Scope,
        table: &[ast::Ident],
    ) -> Result<Option<Typed>> {
        self.check_one_table(scope, table)?;
        let columns = Vec::from_iter(self.table_columns(scope, table).cloned());
        if columns.is_empty() {
            return Ok(None);
        }
        self.bind(|it| {
            let shown = columns.iter().filter(|it| !it.hidden || it.merged);
            let names = shown.map(|it| it.name.clone()).collect();
            it.whole_rows.extend(table.first().map(|first| (first.pos, names)));
        });
        self.gate_whole_row(&columns)?;
        self.has_row_type = true;
        let (mut members, mut aliases, mut absent) = (Vec::new(), Vec::new(), Vec::new());
        for column in &columns {
            let parts = [table, &[ast::Ident::synthetic(&column.name)]].concat();
            // The columns of a subquery may have the same name.
            let value =
                self.resolve_column_with(scope, &ast::ColumnRef { parts }, Some(column.id))?;
            if column.is_function {
                return Ok(Some(value));
            }
            absent
                .extend(column.optional.then(|| Raw::IsNull(Box::new(value.expr.clone()), false)));
            if !column.hidden || column.merged {
                let stored = column.origin.as_ref().and_then(|(table, at)| table.columns.get(*at));
                let unused = stored.filter(|_| is_unused_alias(&column.name));
                let alias = unused.map_or(&column.name, |it| &it.name);
                members.push((column.field_name.as_ref().unwrap_or(alias).clone(), value));
                aliases.push(alias.clone());
            }
        }
        let mut row = self.record(members)?;
        if columns.iter().any(|it| it.field_name.is_some()) {
            self.field_aliases.insert(row.spec.typmod, aliases);
        }
        // For an unmatched row of an outer join, the value is NULL rather than a row of NULLs.
        if let Some(absent) = Raw::all_of(absent) {
            row.expr = Raw::Case {
                branches: vec![(absent, Raw::Const(Datum::Null))],
                otherwise: Box::new(row.expr),
            };
        }
        Ok(Some(row))
    }

    /// Lists the columns of the innermost tables that have a name.
    pub(super) fn table_columns<'s>(
        &'s self,
        scope: &'s Scope,
        table: &'s [ast::Ident],
    ) -> impl Iterator<Item = &'s ScopeColumn> {
        let mut scopes =
            std::iter::once(scope).chain(self.outer_queries.iter().rev().map(|it| &it.scope));
        let found = scopes.find(|it| it.has_table(table));
        found.into_iter().flat_map(|it| &it.columns).filter(|it| qualifier_matches(it, table))
    }

    /// Fails if the dialect follows PostgreSQL, and a name stands for tables of two schemas.
    pub(super) fn check_one_table(&self, scope: &Scope, table: &[ast::Ident]) -> Result<()> {
        let mut schemas = self.table_columns(scope, table).filter_map(|it| it.schema.as_ref());
        let is_ambiguous = self.has_postgres_overloads()
            && schemas.next().is_some_and(|first| schemas.any(|it| it != first));
        let Some(name) = table.last().filter(|_| is_ambiguous) else { return Ok(()) };
        let message = format!("table reference \"{}\" is ambiguous", name.value);
        Err(SqlError::new(SqlState::AMBIGUOUS_ALIAS, message).with_position(name.pos.0))
    }
}
