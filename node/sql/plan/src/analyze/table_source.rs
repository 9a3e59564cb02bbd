//! The parts that a new table takes from a query or, with LIKE, from other relations.

use std::sync::Arc;

use crdb_sql_catalog::acl::SELECT;
use crdb_sql_catalog::columns::translate_sql;
use crdb_sql_catalog::comment::{NamedComment, TablePart};
use crdb_sql_catalog::elements::{IndexKeyPart, IndexState, SecondaryIndex, Validity};
use crdb_sql_catalog::{
    Access, CatalogData, ColumnDesc, IdentityKind, KeyColumn, SequenceDesc, TableDesc, TableName,
    index_oid,
};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{Ident, IndexKind, LikeOption, Pos, TableConstraint};
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::collate::stored_collation;
use super::column::attach_sequence;
use super::constraint::add_constraint;
use super::context::AnalysisContext;
use super::index::parse_stored;
use super::names::{NamedRelation, lookup_table};
use crate::physical::Column;

/// Returns a nullable column without a default or an id.
fn plain_column(name: &str, spec: TypeSpec) -> ColumnDesc {
    ColumnDesc::new(0, name.to_owned(), spec)
}

/// Appends a column of any origin to those of a new table, and returns it with its id.
fn push_column(columns: &mut Vec<ColumnDesc>, column: ColumnDesc) -> Result<&mut ColumnDesc> {
    let (name, ty) = (&column.name, column.spec.ty);
    if columns.iter().any(|it| it.name == *name) {
        let message = format!("column \"{name}\" specified more than once");
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }
    let element = if let SqlType::Array(element) = ty { *element } else { ty };
    let problem = match element {
        SqlType::Record | SqlType::Void | SqlType::Unknown => Some("has pseudo-type"),
        _ => (ty.is_oid() && ty != SqlType::Oid).then_some("cannot be of type"),
    };
    if let Some(problem) = problem {
        let message = format!("column \"{name}\" {problem} {ty}");
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    columns.push(ColumnDesc { id: u32::try_from(columns.len() + 1).unwrap_or(u32::MAX), ..column });
    columns.last_mut().ok_or_else(|| SqlError::internal("a new column is missing"))
}

/// Returns the columns of a CREATE TABLE AS whose query has the columns `result`.
pub(super) fn query_columns(
    info: AnalysisContext<'_>,
    create: &ast::CreateTable,
    result: &[Column],
) -> Result<Vec<ColumnDesc>> {
    let names = create.as_query.as_ref().map_or(&[][..], |it| &it.columns);
    if names.len() > result.len() {
        return Err(SqlError::syntax("too many column names were specified"));
    }
    let mut columns = Vec::new();
    for (at, column) in result.iter().enumerate() {
        let name = names.get(at).map_or(&column.name, |it| &it.value);
        let spec = column.spec();
        push_column(&mut columns, plain_column(name, spec))?.collation =
            stored_collation(info, name, column)?;
    }
    Ok(columns)
}

/// A LIKE clause with the relation that it names.
pub(super) struct Like<'a> {
    info: AnalysisContext<'a>,
    catalog: &'a CatalogData,
    pub(super) clause: &'a ast::LikeClause,
    /// The columns to copy, with their ids in the source.
    columns: Vec<ColumnDesc>,
    /// The source, unless it is a virtual table.
    table: Option<Arc<TableDesc>>,
}

impl<'a> Like<'a> {
    pub(super) fn resolve(
        info: AnalysisContext<'a>,
        catalog: &'a CatalogData,
        clause: &'a ast::LikeClause,
    ) -> Result<Self> {
        let (columns, table) = match lookup_table(info, catalog, &clause.source)? {
            NamedRelation::Table(table, _) => {
                let table = table.check(&info.env.rights, Access::Privilege(SELECT))?;
                let columns = table.columns.iter().filter(|it| it.is_public() && !it.is_row_id());
                (columns.cloned().collect(), Some(Arc::clone(table)))
            }
            NamedRelation::Virtual(table) => {
                let columns = table.columns.iter();
                (columns.map(|(name, ty)| plain_column(name, TypeSpec::plain(*ty))).collect(), None)
            }
            NamedRelation::Sequence(_) | NamedRelation::Cte(_) => {
                let name = clause.source.last().as_str();
                let message = format!("relation \"{name}\" is invalid in LIKE clause");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                    .with_detail("This operation is not supported for sequences.")
                    .with_position(clause.source.pos().0));
            }
        };
        Ok(Self { info, catalog, clause, columns, table })
    }

    /// Returns the source table if the clause includes `option`.
    fn source_for(&self, option: LikeOption) -> Option<&TableDesc> {
        self.table.as_deref().filter(|_| self.clause.includes(option))
    }

    /// Appends the columns, and the sequences of those that stay identity columns.
    pub(super) fn add_columns(
        &self,
        table: &TableName,
        columns: &mut Vec<ColumnDesc>,
        sequences: &mut Vec<SequenceDesc>,
    ) -> Result<()> {
        for source in &self.columns {
            let column = push_column(columns, plain_column(&source.name, source.spec))?;
            (column.nullable, column.hidden) = (source.nullable, source.hidden);
            column.generated = self.generation_expression(source);
            column.collation = source.collation;
            if source.identity.is_some() {
                let old = self.source_for(LikeOption::Identity);
                if let Some(old) = old.and_then(|it| self.catalog.serial_sequence(it, source)) {
                    let identity = identity_like(source, old);
                    let (names, clause) = ((table, &**sequences), (Some(&identity), identity.pos));
                    sequences.push(attach_sequence(
                        self.info,
                        self.catalog,
                        names,
                        clause,
                        column,
                    )?);
                }
            } else if let Some(old) = self.source_for(LikeOption::Defaults) {
                if old.database != table.database && !source.sequences.is_empty() {
                    let what = "a default that uses a sequence of another database";
                    return Err(SqlError::unsupported(what));
                }
                column.default.clone_from(&source.default);
                column.sequences.clone_from(&source.sequences);
            }
        }
        Ok(())
    }

    /// Returns the expression to copy for a generated column, without the name of its table.
    fn generation_expression(&self, column: &ColumnDesc) -> Option<String> {
        let source = self.source_for(LikeOption::Generated)?;
        let mut sql = column.generated.clone()?;
        translate_sql(&mut sql, &source.columns, &source.columns);
        Some(sql)
    }

    /// Returns the primary key to copy, over the new table's `columns`.
    pub(super) fn primary_key(&self, columns: &[ColumnDesc]) -> Option<Vec<KeyColumn>> {
        let source = self.source_for(LikeOption::Indexes).filter(|it| !it.is_view())?;
        let part = |part: &KeyColumn| {
            let old = source.columns.get(part.column).filter(|it| !it.is_row_id())?;
            let column = columns.iter().position(|it| it.name == old.name)?;
            Some(KeyColumn { column, ..*part })
        };
        source.declared_key().iter().map(part).collect()
    }

    /// Adds the checks and indexes to the new table, and returns the comments to copy.
    pub(super) fn add_elements(&self, table: &mut TableDesc) -> Result<Vec<NamedComment>> {
        let Some(source) = &self.table else { return Ok(Vec::new()) };
        // Stored expressions must keep their meaning, whatever this session's time zone is.
        let mut env = self.info.neutral_env.clone();
        env.set_dialect(self.info.env.dialect);
        let info = AnalysisContext { env: &env, ..self.info };
        let add = |table: &mut TableDesc, constraint: TableConstraint| {
            let states = (IndexState::Public, Validity::Valid);
            add_constraint(info, self.catalog, table, &constraint, states)
        };
        let mut comments = Vec::new();
        for column in &self.columns {
            comments.extend(self.comments(column.id, &column.name, &[TablePart::Column]));
        }
        let elements = [TablePart::Index, TablePart::Constraint];
        let checks = source.elements.checks.iter().filter(|it| it.validity() != Validity::Adding);
        for check in checks.filter(|_| self.clause.includes(LikeOption::Constraints)) {
            let (name, expr) = (Ident::synthetic(&check.name), parse_stored(&check.expression)?);
            let (name, pos) = (Some(name), Pos::UNKNOWN);
            add(table, TableConstraint::Check { name, expr, no_inherit: false, pos })?;
            comments.extend(self.comments(check.oid, &check.name, &elements));
        }
        if self.primary_key(&table.columns).is_some() {
            comments.extend(self.comments(index_oid(source), &table.primary.name, &elements));
        }
        let indexes = source.elements.visible_indexes();
        for index in indexes.filter(|_| self.clause.includes(LikeOption::Indexes)) {
            add(table, TableConstraint::Index(index_def(source, index)?))?;
            let name = table.elements.indexes.last().map_or("", |it| &it.name);
            comments.extend(self.comments(index.oid, name, &elements));
        }
        Ok(comments)
    }

    /// Lists the comments on the source's part `id`, for its copy `name`.
    fn comments(&self, id: u32, name: &str, parts: &[TablePart]) -> Vec<NamedComment> {
        let all = self.source_for(LikeOption::Comments).into_iter();
        all.flat_map(|it| &it.elements.comments)
            .filter(|it| it.id == id && parts.contains(&it.part()))
            .map(|it| NamedComment {
                part: it.part(),
                name: name.to_owned(),
                text: it.text.clone(),
            })
            .collect()
    }
}

/// Returns the clause that declares an identity column like `column`, whose sequence is `old`.
fn identity_like(column: &ColumnDesc, old: &SequenceDesc) -> ast::Identity {
    let options = ast::SequenceOptions {
        increment: Some(old.increment),
        min: Some(Some(old.min)),
        max: Some(Some(old.max)),
        start: Some(old.start),
        cache: Some(old.cache),
        cycle: Some(old.cycle),
        ..ast::SequenceOptions::default()
    };
    let always = column.identity == Some(IdentityKind::Always);
    ast::Identity { always, sequence_name: None, options, pos: Pos::UNKNOWN }
}

/// Returns the definition of an index, without its name.
pub(super) fn index_def(table: &TableDesc, index: &SecondaryIndex) -> Result<ast::IndexDef> {
    let name = |id: u32| {
        let column = table.columns.iter().find(|it| it.id == id);
        Ident::synthetic(column.map_or("", |it| &it.name))
    };
    let column = |part: &IndexKeyPart| {
        let expr = match &part.expression {
            Some(sql) => parse_stored(sql)?,
            None => ast::Expr::Column(ast::ColumnRef { parts: vec![name(part.column)] }),
        };
        let operator_class = part.operator_class.as_ref().map(Ident::synthetic);
        Ok(ast::IndexColumn { expr, descending: part.descending, operator_class })
    };
    Ok(ast::IndexDef {
        name: None,
        kind: match (index.is_constraint, index.unique) {
            (true, _) => IndexKind::UniqueConstraint,
            (false, true) => IndexKind::Unique,
            (false, false) => IndexKind::NonUnique,
        },
        columns: index.key.iter().map(column).collect::<Result<_>>()?,
        stored: index.stored.iter().copied().map(name).collect(),
        predicate: index.predicate.as_deref().map(parse_stored).transpose()?,
        pos: Pos::UNKNOWN,
    })
}
