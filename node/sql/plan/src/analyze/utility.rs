//! Parameter type inference for utility statements, such as SPLIT AT and CONFIGURE ZONE.
//!
//! These statements have no plan. The session evaluates their expressions at execution, and reports
//! all other errors then.

use crdb_sql_catalog::CatalogData;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{CancelIds, QueryBody, RangeIds, SetValue, Statement, ZoneAction};
use crdb_value::cast::CastContext;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};
use crdb_zoneconfig::{Field, FieldKind};

use super::Analyzer;
use super::context::AnalysisContext;
use super::enums::user_type;
use super::names::user_table;
use super::scope::{Clause, Scope};
use super::types::type_spec;

/// Returns the SQL type of a zone configuration field.
pub fn zone_field_type(field: Field) -> SqlType {
    match field.kind() {
        FieldKind::Int => SqlType::Int8,
        FieldKind::Bool => SqlType::Bool,
        FieldKind::Text => SqlType::Text,
    }
}

/// Resolves the parameter types of a PREPARE, with `None` for one that is to be inferred.
pub fn parameter_types(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    names: &[ast::TypeName],
) -> Result<Vec<Option<SqlType>>> {
    let known = |spec: TypeSpec| Some(spec.ty).filter(|ty| *ty != SqlType::Unknown);
    let spec = |name: &ast::TypeName| {
        let spec = type_spec(name, info.env.dialect, user_type(info, catalog, name))?;
        catalog.check_parameter_type(spec.ty.oid()).map(|()| spec)
    };
    names.iter().map(|name| spec(name).map(known)).collect()
}

impl Analyzer<'_> {
    /// Infers the types of the parameters of a utility statement.
    pub(super) fn utility_params(&mut self, statement: &Statement) -> Result<()> {
        match statement {
            Statement::Show(show) => self.show_params(show),
            Statement::CreateTable(create) if create.as_query.is_some() => {
                let mut query = create.as_query.iter().map(|it| Statement::Query(it.query.clone()));
                query.try_for_each(|query| self.statement(&query).map(drop))
            }
            Statement::View(view)
                if matches!(**view, ast::ViewStatement::CreateMaterialized { .. }) =>
            {
                Err(SqlError::unsupported("a parameter in a materialized view"))
            }
            Statement::Declare(declare) => {
                self.statement(&Statement::Query(declare.query.clone())).map(drop)
            }
            Statement::Explain(explain) => self.utility_params(&explain.statement),
            Statement::Execute(execute) => self.execute_params(execute),
            Statement::SplitAt(split) => {
                self.query_params(&split.rows, &self.key_types(&split.of)?)?;
                self.value_params(&split.expiration, SqlType::TimestampTz)
            }
            Statement::UnsplitAt(ast::UnsplitAt { of, rows: Some(rows), .. }) => {
                self.query_params(rows, &self.key_types(of)?)
            }
            Statement::Scatter(scatter) => scatter.bounds.iter().try_for_each(|(from, to)| {
                self.key_params(&scatter.of, from)?;
                self.key_params(&scatter.of, to)
            }),
            Statement::Relocate(relocate) => {
                self.value_params(relocate.from.iter().chain([&relocate.to]), SqlType::Int8)?;
                match &relocate.ranges {
                    RangeIds::One(range) => self.value_params([range], SqlType::Int8),
                    RangeIds::Query(query) => self.query_params(query, &[SqlType::Int8]),
                }
            }
            Statement::Cancel(cancel) => match &cancel.ids {
                CancelIds::One(id) => self.value_params([id], SqlType::Text),
                CancelIds::Query(query) => self.query_params(query, &[SqlType::Text]),
            },
            Statement::ControlJobs(control) => self.id_params(&control.ids),
            Statement::Backup(statement) => {
                match &**statement {
                    ast::BackupStatement::ControlSchedules(_, ids) => self.id_params(ids)?,
                    ast::BackupStatement::AlterSchedule(id, _) => {
                        self.id_params(&CancelIds::One(id.clone()))?;
                    }
                    _ => {}
                }
                self.params.iter_mut().for_each(|ty| *ty = ty.or(Some(SqlType::Text)));
                Ok(())
            }
            Statement::ConfigureZone(configure) => self.zone_params(&configure.action),
            // Settings and passwords are text. An unsupported statement fails when it runs.
            Statement::SetVariable { value: SetValue::Values(_), .. }
            | Statement::SetClusterSetting { .. }
            | Statement::Access(_)
            | Statement::Unsupported(_) => {
                for ty in &mut self.params {
                    ty.get_or_insert(SqlType::Text);
                }
                Ok(())
            }
            _ => Err(SqlError::new(
                SqlState::UNDEFINED_PARAMETER,
                "this statement does not take parameters",
            )
            .with_hint("Write the value into the statement.")),
        }
    }

    /// Infers the types of the parameters of a SHOW.
    pub(super) fn show_params(&mut self, show: &ast::Show) -> Result<()> {
        match show {
            ast::Show::RangeForRow { of, values, .. } => self.key_params(of, values),
            ast::Show::Backup(show) => {
                for argument in show.arguments() {
                    if let ast::Argument::Placeholder(number, pos) = argument {
                        self.default_type(&ast::Expr::Placeholder(*number, *pos), SqlType::Text);
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn id_params(&mut self, ids: &CancelIds) -> Result<()> {
        match ids {
            CancelIds::One(id) => self.value_params([id], SqlType::Int8),
            CancelIds::Query(query) => self.query_params(query, &[SqlType::Int8]),
        }
    }

    fn execute_params(&mut self, execute: &ast::Execute) -> Result<()> {
        let target = self.info.statements.get(&execute.name.value, false)?;
        // Treat surplus arguments as text, so that the later error is about their count.
        let types = target.iter().flat_map(|it| it.param_types.iter().copied());
        let mut arguments =
            execute.arguments.iter().zip(types.chain(std::iter::repeat(SqlType::Text)));
        arguments.try_for_each(|(value, ty)| self.value_params([value], ty))
    }

    fn zone_params(&mut self, action: &ZoneAction) -> Result<()> {
        match action {
            ZoneAction::Yaml(text) => self.value_params([text], SqlType::Text),
            ZoneAction::Set(fields) => fields.iter().try_for_each(|field| {
                let known = Field::find(&field.name).map_err(|error| {
                    crdb_sql_catalog::zone_error(error).with_position(field.pos.0)
                })?;
                self.value_params(&field.value, zone_field_type(known))
            }),
            ZoneAction::Default | ZoneAction::Discard => Ok(()),
        }
    }

    /// Returns the types of the primary key columns.
    fn key_types(&self, of: &ast::TableOrIndex) -> Result<Vec<SqlType>> {
        Ok(user_table(self.info, self.snapshot, &of.table)?.key_types())
    }

    fn key_params(&mut self, of: &ast::TableOrIndex, values: &[ast::Expr]) -> Result<()> {
        // Treat surplus values as text, so that the later error is about their count.
        let types = self.key_types(of)?.into_iter().chain(std::iter::repeat(SqlType::Text));
        values.iter().zip(types).try_for_each(|(value, ty)| self.value_params([value], ty))
    }

    /// Analyzes `values` as if they were assigned to `ty`.
    fn value_params<'e>(
        &mut self,
        values: impl IntoIterator<Item = &'e ast::Expr>,
        ty: SqlType,
    ) -> Result<()> {
        for value in values {
            let typed = self.expr(&mut Scope::default(), value, Clause::Plain("constants"))?;
            self.coerce(typed, TypeSpec::plain(ty), CastContext::Assignment)
                .map_err(|error| error.with_position(value.pos().0))?;
        }
        Ok(())
    }

    /// Analyzes a query whose columns are assigned to `types`.
    fn query_params(&mut self, query: &ast::Query, types: &[SqlType]) -> Result<()> {
        self.column_params(&query.body, types);
        self.top_query(query).map(drop)
    }

    /// Infers the type of a parameter that is a whole column from `types`, instead of using text.
    fn column_params(&mut self, body: &QueryBody, types: &[SqlType]) {
        match body {
            QueryBody::Values(values) => {
                for (value, ty) in values.rows.iter().flat_map(|row| row.iter().zip(types)) {
                    self.default_type(value, *ty);
                }
            }
            QueryBody::Select(select) => {
                for (item, ty) in select.items.iter().zip(types) {
                    // The position of the columns after a `*` is not known yet.
                    let ast::SelectItem::Expr { expr, .. } = item else { break };
                    self.default_type(expr, *ty);
                }
            }
            QueryBody::SetOp { left, right, .. } => {
                self.column_params(left, types);
                self.column_params(right, types);
            }
            QueryBody::Query(query) => self.column_params(&query.body, types),
        }
    }

    fn default_type(&mut self, value: &ast::Expr, ty: SqlType) {
        if let ast::Expr::Placeholder(number, _) = value
            && let Some(slot) = self.params.get_mut(usize::from(*number).wrapping_sub(1))
        {
            slot.get_or_insert(ty);
        }
    }
}
