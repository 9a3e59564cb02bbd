//! The columns in which a new table or view stores the result of a query.
//!
//! PostgreSQL creates a table that it fills at once from the planned query. A CASE or COALESCE
//! there has lost the branches that constants rule out, and has the type modifier of the others.

use crdb_sql_catalog::CatalogData;
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, SqlError, SqlType, TypeSpec};

use super::Analyzer;
use super::call::function_name;
use super::context::AnalysisContext;
use super::raw::{Raw, Typed, lower};
use crate::logical::scalar::folded;
use crate::physical::Column;

fn is_record(column: &Column) -> bool {
    column.ty.element() == SqlType::Record
}

/// Returns the position of a query's SELECT, if that may have a CASE or a COALESCE as an item.
fn branching_select(query: &ast::Query) -> Option<ast::Pos> {
    let select = match &query.body {
        ast::QueryBody::Select(select) => select,
        ast::QueryBody::Query(inner) => return branching_select(inner),
        _ => return None,
    };
    let mut has_branches = false;
    for item in &select.items {
        let ast::SelectItem::Expr { expr, .. } = item else { continue };
        expr.clone().visit(&mut |part: &mut ast::Expr| {
            has_branches |= matches!(part, ast::Expr::Case { .. })
                || matches!(part, ast::Expr::Function(it) if function_name(&it.name) == "coalesce");
        });
    }
    has_branches.then_some(select.pos)
}

/// Returns the columns of a table for a query, given with the types of its parameters. `described`
/// are those of its result.
pub fn stored_columns(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    (query, params): (&ast::Query, &[SqlType]),
    with_data: bool,
    described: &[Column],
) -> Result<Vec<Column>> {
    let mut columns = described.to_vec();
    let stored_select = branching_select(query).filter(|_| with_data);
    if !info.env.dialect.rules().has_postgres_overloads
        || stored_select.is_none() && !columns.iter().any(is_record)
    {
        return Ok(columns);
    }
    let params = params.iter().copied().map(Some).collect();
    let mut analyzer = Analyzer { stored_select, ..Analyzer::new(info, catalog, params) };
    let (_, found) = analyzer.statement(&ast::Statement::Query(Box::new(query.clone())))?;
    analyzer.refuse_row_types(&columns)?;
    for (column, found) in columns.iter_mut().zip(found.unwrap_or_default()) {
        if (column.ty, column.typmod, column.domain) == (found.ty, -1, found.domain) {
            column.typmod = found.typmod;
        }
    }
    Ok(columns)
}

impl Analyzer<'_> {
    /// Fails if a column of the analyzed query is a record that PostgreSQL may be able to store.
    pub(super) fn refuse_row_types(&self, columns: &[Column]) -> Result<()> {
        if self.has_postgres_overloads() && self.has_row_type && columns.iter().any(is_record) {
            return Err(SqlError::unsupported("a whole row as the value of a column")
                .with_hint("List its columns, or convert it with to_jsonb."));
        }
        Ok(())
    }

    /// Returns the type of a CASE. The last of `results` is that of its ELSE.
    pub(super) fn case_spec(
        &mut self,
        ty: SqlType,
        conditions: &[Raw],
        results: &[Typed],
    ) -> TypeSpec {
        self.branches_spec(ty, results, |this, at| match conditions.get(at) {
            Some(condition) => this.constant_value(condition).map(|it| it == Datum::Bool(true)),
            None => Some(true),
        })
    }

    /// Returns the type of a COALESCE.
    pub(super) fn coalesce_spec(&mut self, ty: SqlType, args: &[Typed]) -> TypeSpec {
        self.branches_spec(ty, args, |this, at| {
            this.constant_value(&args.get(at)?.expr).map(|it| !it.is_null())
        })
    }

    fn constant_value(&mut self, e: &Raw) -> Option<Datum> {
        match e {
            Raw::Const(value) => Some(value.clone()),
            _ if !e.is_constant() => None,
            _ => folded(&lower(e.clone()).ok()?, self.info.env, &mut self.folded_bytes),
        }
    }

    /// Returns the type of a choice of the first branch that applies. `applies` tells whether the
    /// one at a position does, if that is constant.
    fn branches_spec(
        &mut self,
        ty: SqlType,
        branches: &[Typed],
        applies: impl Fn(&mut Self, usize) -> Option<bool>,
    ) -> TypeSpec {
        let spec = self.common_spec(ty, &Vec::from_iter(branches.iter().map(|it| it.spec)));
        if !self.in_stored_items || spec != TypeSpec::plain(ty) {
            return spec;
        }
        let mut possible = Vec::new();
        for (at, branch) in branches.iter().enumerate() {
            let applies = applies(self, at);
            possible.extend((applies != Some(false)).then_some(branch.spec));
            if applies == Some(true) {
                break;
            }
        }
        self.with_modifier_of(self.common_spec(ty, &possible), ty)
    }
}
