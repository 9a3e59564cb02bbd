//! Expansion of `t.*` and `(record).*` in row constructors and in the rows of VALUES.

use std::borrow::Cow;
use std::collections::HashSet;

use crdb_sqlfront::ast::{self, ALL_FIELDS};
use crdb_value::{Result, SqlError};

use super::Analyzer;
use super::raw::{Raw, Typed};
use super::scope::{Clause, Scope};

/// Returns the record of `record.*`, and the position of the `*`.
pub(super) fn wildcard(e: &ast::Expr) -> Option<(&ast::Expr, ast::Pos)> {
    let ast::Expr::Field { expr, field } = e else { return None };
    (field.value == ALL_FIELDS).then_some((&**expr, field.pos))
}

pub(super) fn has_wildcard(items: &[ast::Expr]) -> bool {
    items.iter().any(|it| wildcard(it).is_some())
}

impl Analyzer<'_> {
    /// Analyzes the items of a row constructor. A wildcard gives one value for each field.
    pub(super) fn expanded_items(
        &mut self,
        scope: &mut Scope,
        items: &[ast::Expr],
        clause: Clause,
    ) -> Result<Vec<Typed>> {
        let mut values = Vec::with_capacity(items.len());
        for item in items {
            let mut value = self.expr(scope, item, clause)?;
            let Some((record, pos)) = wildcard(item) else {
                values.push(value);
                continue;
            };
            if let ast::Expr::Column(table) = record
                && self.has_postgres_overloads()
            {
                // The whole row of a scalar function in FROM is its only column.
                if !value.ty().is_row() && self.whole_row(scope, &table.parts)?.is_some() {
                    values.push(value);
                    continue;
                }
                // The fields of a table's row are NULL anyway if an outer join has no match for it.
                if let Raw::Case { otherwise, .. } = value.expr {
                    value.expr = *otherwise;
                }
            }
            let fields = self.selectable_fields(value)?;
            self.count_terms(fields.len())?;
            self.bind(|it| it.add_fields(Some(pos), &fields));
            values.extend(fields.into_iter().map(|(_, field)| field));
        }
        Ok(values)
    }

    /// Analyzes a row of VALUES, or a row constructor that is compared field by field. The released
    /// dialects take a wildcard as one record here, and have stored expressions that rely on it.
    pub(super) fn row_values(
        &mut self,
        scope: &mut Scope,
        items: &[ast::Expr],
        clause: Clause,
    ) -> Result<Vec<Typed>> {
        match self.has_postgres_overloads() {
            true => self.expanded_items(scope, items, clause),
            false => self.exprs(scope, items, clause),
        }
    }

    /// Writes out the wildcards in the VALUES of an INSERT, so that each item, including DEFAULT,
    /// has the position of its column.
    pub(super) fn with_expanded_values<'i>(
        &mut self,
        insert: &'i ast::Insert,
    ) -> Result<Cow<'i, ast::Insert>> {
        let is_needed = self.has_postgres_overloads()
            && matches!(&insert.source, ast::InsertSource::Query(query)
                if query.with.is_none() && matches!(&query.body, ast::QueryBody::Values(values)
                    if values.rows.iter().any(|row| has_wildcard(row))));
        if !is_needed {
            return Ok(Cow::Borrowed(insert));
        }
        let mut insert = insert.clone();
        if let ast::InsertSource::Query(query) = &mut insert.source
            && let ast::QueryBody::Values(values) = &mut query.body
        {
            for row in &mut values.rows {
                for item in std::mem::take(row) {
                    row.extend(self.field_selections(item)?);
                }
            }
        }
        Ok(Cow::Owned(insert))
    }

    /// Turns `(record).*` into `(record).a, (record).b`, and keeps any other item.
    fn field_selections(&mut self, item: ast::Expr) -> Result<Vec<ast::Expr>> {
        let Some((record, pos)) = wildcard(&item) else { return Ok(vec![item]) };
        let value = self.expr(&mut Scope::default(), &item, Clause::Plain("VALUES"))?;
        let (fields, mut seen) = (self.selectable_fields(value)?, HashSet::new());
        if !fields.iter().all(|(name, _)| seen.insert(name)) {
            let feature = "* over two fields of one name in the VALUES of an INSERT";
            return Err(SqlError::unsupported(feature).with_position(pos.0));
        }
        let select = |(name, _): &(String, Typed)| ast::Expr::Field {
            expr: Box::new(record.clone()),
            field: ast::Ident { pos, ..ast::Ident::synthetic(name) },
        };
        Ok(fields.iter().map(select).collect())
    }
}
