//! The record of what the names and literals of a query or expression were resolved to. It is kept
//! only for a text that is about to be stored or rewritten.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sqlfront::ast::{self, Ident, Pos, Visitor};
use crdb_value::{Datum, FormatSettings, Result, SqlError, SqlType};

use super::raw::{Raw, Typed};
use super::scope::{Scope, ScopeColumn, find_column};

/// The meaning of the nodes of a tree, by the positions that [`Numberer`] gave them.
#[derive(Default)]
pub(super) struct Bindings {
    /// The tables, views and sequences in FROM: the id, and the ids and names of the columns.
    pub(super) relations: HashMap<Pos, (u64, Vec<(u32, String)>)>,
    /// The database and schema of each virtual table in FROM.
    pub(super) virtual_tables: HashMap<Pos, (String, &'static str)>,
    /// The OIDs of the enums in casts.
    pub(super) types: HashMap<Pos, u32>,
    /// The string literals whose meaning depends on the catalog or the session.
    pub(super) values: HashMap<Pos, (SqlType, Datum)>,
    /// The expansion of each `*` that depends on the columns of a relation.
    pub(super) wildcards: HashMap<Pos, Vec<ast::Expr>>,
    /// The names of the columns of each reference to a whole row.
    pub(super) whole_rows: HashMap<Pos, Vec<String>>,
    /// The names of the fields of each `(record).*`.
    fields: HashMap<Pos, Vec<String>>,
    /// The name of the column of each function in FROM that has only one.
    pub(super) function_columns: HashMap<Pos, String>,
    /// The common columns of each natural join.
    pub(super) natural_joins: HashMap<Pos, Vec<String>>,
    /// The names by which columns were looked up, also in vain.
    pub(super) names: BTreeSet<String>,
    /// The columns that are read by their names, each as the ids of its relation and itself.
    read: BTreeSet<(u64, u32)>,
    /// The columns that are read as parts of whole rows, with the names that their fields may have.
    in_rows: BTreeMap<(u64, u32), BTreeSet<String>>,
    /// The names of the fields that are selected from any record.
    pub(super) field_names: BTreeSet<String>,
    /// The tables whose primary keys a GROUP BY relies on.
    pub(super) grouping_keys: BTreeSet<u64>,
    /// The id of each column of the row that a policy tests. `None` for other texts.
    pub(super) row_columns: Option<(u64, HashMap<Pos, u32>)>,
    /// The same for the parts of that whole row, by the position of the row and their names.
    row_parts: HashMap<(Pos, String), u32>,
    /// The string literals, which have no position once they are analyzed, by their address.
    literals: HashMap<usize, (Arc<str>, Pos)>,
}

fn address(text: &Arc<str>) -> usize {
    Arc::as_ptr(text).cast::<u8>().addr()
}

/// Whether every session reads the text of a value as `other`, which has another type.
fn stands_for((ty, value): &(SqlType, Datum), other: &(SqlType, Datum)) -> bool {
    let format = FormatSettings::default();
    let read = Datum::decode_text(other.0, &value.to_text(*ty, &format), &format);
    // Only its own text has a time zone.
    other.0 != SqlType::TimestampTz && read.is_ok_and(|it| it == other.1)
}

/// Returns the position of a `*` that may stand for the columns of a relation.
pub(super) fn wildcard_pos(item: &ast::SelectItem) -> Option<Pos> {
    match item {
        ast::SelectItem::Wildcard(pos) => Some(*pos),
        ast::SelectItem::QualifiedWildcard(name) => Some(name.pos()),
        ast::SelectItem::ExprWildcard(ast::Expr::Column(row)) => Some(row.pos()),
        _ => None,
    }
}

/// Returns the position that identifies `(record).*` in a select list. Without a column, the
/// record's fields cannot change.
pub(super) fn record_pos(record: &ast::Expr) -> Option<Pos> {
    let mut first = None;
    record.clone().visit(&mut |e: &mut ast::Expr| {
        if let ast::Expr::Column(column) = e {
            first.get_or_insert(column.pos());
        }
    });
    first
}

impl Bindings {
    /// Records the selection of all fields of a record. That of a `(record).*` at `pos` is expanded
    /// if they may come from a relation.
    pub(super) fn add_fields(&mut self, pos: Option<Pos>, fields: &[(String, Typed)]) {
        self.field_names.extend(fields.iter().map(|(name, _)| name.clone()));
        if let Some(pos) = pos.filter(|_| !self.whole_rows.is_empty()) {
            self.fields.insert(pos, fields.iter().map(|(name, _)| name.clone()).collect());
        }
    }

    /// Returns the expansion of the `(record).*` at `pos`.
    pub(super) fn expand_record(&self, record: &ast::Expr, pos: Pos) -> Option<Vec<ast::Expr>> {
        let quoted = |name: &String| Ident { quoted: true, ..Ident::synthetic(name) };
        if let ast::Expr::Column(row) = record
            && let Some(names) = self.whole_rows.get(&row.pos())
        {
            let parts = |name| row.parts.iter().cloned().chain([quoted(name)]).collect();
            let column = |name| ast::Expr::Column(ast::ColumnRef { parts: parts(name) });
            return Some(names.iter().map(column).collect());
        }
        let field = |name| ast::Expr::Field { expr: Box::new(record.clone()), field: quoted(name) };
        Some(self.fields.get(&pos)?.iter().map(field).collect())
    }

    /// Creates the record for a condition on the rows of a table.
    pub(super) fn of_condition(table: u64) -> Self {
        Self { row_columns: Some((table, HashMap::new())), ..Self::default() }
    }

    /// Records a reference to a column of the outermost scope. A part of a whole row has no
    /// position of its own.
    pub(super) fn add_row_column(&mut self, reference: &ast::ColumnRef, column: &ScopeColumn) {
        if let Some((_, ids)) = &mut self.row_columns
            && let Some((table, at)) = &column.origin
            && let Some(own) = table.columns.get(*at)
        {
            match reference.column().pos == reference.pos() {
                true => ids.insert(reference.pos(), own.id),
                false => self.row_parts.insert((reference.pos(), column.name.clone()), own.id),
            };
        }
    }

    /// Returns the ids of the table and the column, if a reference reads the row that a policy
    /// tests. It may come from the expansion of a wildcard.
    pub(super) fn row_column(&self, reference: &ast::ColumnRef) -> Option<(u64, u32)> {
        let (table, ids) = self.row_columns.as_ref()?;
        let name = &reference.column().value;
        let is_part =
            !reference.qualifier().is_empty() && reference.column().pos != reference.pos();
        let id = match is_part {
            true => self.row_parts.get(&(reference.pos(), name.clone())),
            false => ids.get(&reference.pos()),
        };
        Some((*table, *id?))
    }

    /// Records the constant that a string literal has become.
    pub(super) fn add_literal(&mut self, constant: &Raw, pos: Pos) {
        if let Raw::Const(Datum::Text(text)) = constant {
            self.literals.insert(address(text), (Arc::clone(text), pos));
        }
    }

    /// Records the value of a constant of unknown type, if it comes from a literal.
    pub(super) fn add_value(&mut self, text: &Arc<str>, ty: SqlType, value: Datum) {
        if let Some((_, pos)) = self.literals.get(&address(text)) {
            self.values.insert(*pos, (ty, value));
        }
    }

    /// Like [`Self::add_value`], for a date or a time. The operand of a BETWEEN can be read as two
    /// types, and then keeps the value whose text also gives the other.
    pub(super) fn add_session_value(
        &mut self,
        text: &Arc<str>,
        ty: SqlType,
        value: Datum,
    ) -> Result<()> {
        let Some((_, pos)) = self.literals.get(&address(text)) else { return Ok(()) };
        let new = (ty, value);
        match self.values.get(pos).filter(|known| known.0 != ty) {
            Some(known) if stands_for(known, &new) => {}
            Some(known) if !stands_for(&new, known) => {
                let feature = format!("storing a literal that is read as {} and as {ty}", known.0);
                return Err(SqlError::unsupported(feature).with_hint("Cast the literal."));
            }
            _ => self.add_value(text, ty, new.1),
        }
        Ok(())
    }

    /// Records a relation in FROM, given its scope after any alias.
    pub(super) fn add_relation(&mut self, pos: Pos, id: u64, scope: &Scope) {
        let columns = scope.columns.iter().filter_map(|column| {
            let (table, at) = column.origin.as_ref()?;
            Some((table.columns.get(*at)?.id, column.name.clone()))
        });
        self.relations.insert(pos, (id, columns.collect()));
    }

    /// Records the common columns of a join with USING or NATURAL.
    pub(super) fn add_join(&mut self, join: &ast::Join, common: &[String]) {
        self.names.extend(common.iter().cloned());
        if matches!(join.constraint, ast::JoinConstraint::Natural) {
            self.natural_joins.insert(join.pos, common.to_vec());
        }
    }

    /// Records the columns that a SELECT reads.
    pub(super) fn add_reads(&mut self, scope: &Scope) {
        for column in scope.columns.iter().filter(|it| it.used) {
            let Some((table, at)) = &column.origin else { continue };
            self.names.insert(column.name.clone());
            let Some(own) = table.columns.get(*at) else { continue };
            if column.is_named {
                self.read.insert((table.id, own.id));
            } else {
                let names = self.in_rows.entry((table.id, own.id)).or_default();
                names.extend([column.name.clone(), own.name.clone()]);
            }
        }
    }

    /// Whether a text of this dialect depends on a column. In PostgreSQL, a whole row does not
    /// depend on its columns, unless they are selected from it.
    pub(super) fn depends_on(&self, column: (u64, u32), dialect: Dialect) -> bool {
        let is_needed = |names: &BTreeSet<String>| {
            !dialect.rules().has_postgres_overloads || !names.is_disjoint(&self.field_names)
        };
        self.read.contains(&column) || self.in_rows.get(&column).is_some_and(is_needed)
    }

    /// Records a `*` that stands for the columns of `scope` at these positions.
    pub(super) fn add_wildcard(&mut self, pos: Pos, scope: &Scope, all: &[usize]) -> Result<()> {
        let columns = || all.iter().filter_map(|at| Some((*at, scope.columns.get(*at)?)));
        let mut references = Vec::new();
        for (at, column) in columns() {
            let parts = column.table.iter().chain([&column.name]);
            let parts = parts.map(|it| Ident { quoted: true, ..Ident::synthetic(it) }).collect();
            let reference = ast::ColumnRef { parts };
            if find_column(scope, &reference).ok().flatten() == Some(at) {
                self.names.insert(column.name.clone());
                references.push(ast::Expr::Column(reference));
            } else if columns().all(|(_, it)| it.origin.is_none()) {
                // The columns of subqueries never change, so the `*` can stay.
                return Ok(());
            } else {
                let feature = format!("* over the ambiguous column \"{}\" in a view", column.name);
                return Err(SqlError::unsupported(feature).with_hint("Give the columns aliases."));
            }
        }
        self.wildcards.insert(pos, references);
        Ok(())
    }
}

/// Gives distinct positions to the nodes that [`Bindings`] describes. Those from the parser are not
/// distinct enough.
#[derive(Default)]
pub(super) struct Numberer(u32);

impl Numberer {
    fn next(&mut self) -> Pos {
        self.0 += 1;
        Pos(self.0)
    }

    fn name(&mut self, name: &mut ast::ObjectName) {
        let pos = self.next();
        name.parts.iter_mut().for_each(|part| part.pos = pos);
    }
}

impl Visitor for Numberer {
    fn expr(&mut self, e: &mut ast::Expr) {
        match e {
            ast::Expr::Literal(_, pos) => *pos = self.next(),
            ast::Expr::Field { field, .. } => field.pos = self.next(),
            ast::Expr::Column(column) => {
                let pos = self.next();
                column.parts.iter_mut().for_each(|part| part.pos = pos);
            }
            _ => {}
        }
    }

    fn type_name(&mut self, ty: &mut ast::TypeName) {
        ty.pos = self.next();
    }

    fn table(&mut self, item: &mut ast::TableExpr) {
        match item {
            ast::TableExpr::Table(table) => self.name(&mut table.name),
            ast::TableExpr::Function(function) => self.name(&mut function.call.name),
            ast::TableExpr::Join(join) => join.pos = self.next(),
            _ => {}
        }
    }

    fn select(&mut self, select: &mut ast::Select) {
        for item in &mut select.items {
            match item {
                ast::SelectItem::Wildcard(pos) => *pos = self.next(),
                ast::SelectItem::QualifiedWildcard(name) => self.name(name),
                _ => {}
            }
        }
    }
}
