//! Analysis of secondary indexes: their definitions, their stored expressions, and index hints.
//!
//! Invariant: the value of an index's expression depends on its row alone. It is analyzed and
//! evaluated in the node's neutral environment, whatever the session's settings are.

use std::sync::Arc;

use crdb_keys::Span;
use crdb_sql_catalog::elements::{IndexKeyPart, IndexState, SecondaryIndex};
use crdb_sql_catalog::encoding::is_key_type;
use crdb_sql_catalog::{
    CatalogData, IndexLayout, RowPartitions, TableDesc, duplicate_relation, operator_class,
    undefined_index,
};
use crdb_sql_catalog::{ZoneObject, dialect_mark};
use crdb_sql_expr::{Env, EvalCtx, Expr};
use crdb_sqlfront::ast;
use crdb_value::{Category, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::collate::{has_sort_key, stored_order_error};
use super::context::AnalysisContext;
use super::dialect::with_mark;
use super::enums::with_qualified_types;
use super::mutability::{
    has_postgres_markings, is_marked_mutable, is_mutable, unmarked_mutability_error,
};
use super::names::{column_id, generated_name, without_schemas};
use super::raw::{Raw, Typed, lower};
use super::scope::{Clause, stored_scope};
use crate::logical::scalar::is_relative_time;
use crate::physical::{IndexHint, IndexPlan, Scan};
use crate::rewrite::{is_test, simplified};

/// The two places of an expression in an index, as errors name them.
pub(super) const INDEX_EXPRESSION: &str = "index expression";
const INDEX_PREDICATE: &str = "index predicate";

/// Parses an expression of a descriptor.
pub(super) fn parse_stored(text: &str) -> Result<ast::Expr> {
    crdb_sqlfront::parse_expression(text).map_err(|error| {
        SqlError::new(
            SqlState::DATA_CORRUPTED,
            format!("the stored expression {text} does not parse: {}", error.message),
        )
    })
}

/// Returns the constant that `e` stands for in `env`, if it is a literal of `timestamptz`, of
/// `timetz`, or of an array of fixed dates or times.
fn literal_time(e: &Raw, env: &Env) -> Option<Raw> {
    let Raw::Cast { expr, from: SqlType::Unknown, to, .. } = e else { return None };
    let Raw::Const(value) = &**expr else { return None };
    let is_relative = is_relative_time(value.as_str()?);
    let is_time = match to.ty {
        SqlType::Array(elem) => elem.category() == Category::DateTime && !is_relative,
        ty => matches!(ty, SqlType::TimestampTz | SqlType::TimeTz),
    };
    is_time.then_some(())?;
    let ctx = EvalCtx::new(env);
    lower(e.clone()).and_then(|e| e.eval(&ctx, &[])).ok().map(Raw::Const)
}

/// Plans the indexes of a table that queries may read.
pub fn readable_indexes(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &Arc<TableDesc>,
) -> Result<Vec<Arc<IndexPlan>>> {
    Ok(Analyzer::new(info, catalog, Vec::new()).table_scan(table)?.indexes)
}

impl Analyzer<'_> {
    /// Analyzes an expression over the row of `table` under the settings `env`, with its time
    /// literals evaluated.
    fn expression_under(
        &self,
        env: Env,
        table: &Arc<TableDesc>,
        e: &ast::Expr,
        place: &'static str,
        is_new: bool,
    ) -> Result<Typed> {
        let info = AnalysisContext { env: &env, ..self.info };
        let mut analyzer = Analyzer::new(info, self.snapshot, Vec::new());
        (analyzer.home, analyzer.is_new_definition) = (Some(table.database), is_new);
        analyzer.keeps_padding = matches!(place, INDEX_EXPRESSION | INDEX_PREDICATE);
        analyzer.keeps_released_results = true;
        let mut typed = analyzer
            .as_stored(e, |it, e| it.expr(&mut stored_scope(table), e, Clause::Plain(place)))?;
        analyzer.gate_syntax(|visitor| e.clone().visit(visitor))?;
        typed.expr.rewrite(&mut |part| {
            if let Some(time) = literal_time(part, info.env) {
                *part = time;
            }
            Ok(())
        })?;
        Ok(typed)
    }

    /// Analyzes an expression of a descriptor, whose literals mean the same in every session. With
    /// `is_new`, fails if this session would read them differently.
    pub(super) fn stored_expression(
        &self,
        table: &Arc<TableDesc>,
        e: &ast::Expr,
        place: &'static str,
        is_new: bool,
    ) -> Result<Typed> {
        let neutral = self.info.neutral_env;
        let typed = self.expression_under(neutral.clone(), table, e, place, is_new)?;
        if !is_new || typed.expr.has(|_| true) {
            return Ok(typed);
        }
        let mut own = self.info.env.clone();
        own.set_dialect(neutral.dialect);
        if self.expression_under(own, table, e, place, is_new)?.expr == typed.expr {
            return Ok(typed);
        }
        Err(SqlError::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("a literal in {place} depends on the session's settings"),
        )
        .with_hint("Write dates as YYYY-MM-DD, and times with their offset.")
        .with_position(e.pos().0))
    }

    /// Like [`Self::stored_expression`], for an index. A new one must be immutable.
    pub(super) fn index_expression(
        &self,
        table: &Arc<TableDesc>,
        e: &ast::Expr,
        place: &'static str,
        is_new: bool,
    ) -> Result<Typed> {
        let typed = self.stored_expression(table, e, place, is_new)?;
        if has_sort_key(&typed.expr) {
            return Err(stored_order_error(place).with_position(e.pos().0));
        }
        if !is_new {
            return Ok(typed);
        }
        let is_refused = match has_postgres_markings(dialect_mark::split(e).0) {
            true => is_marked_mutable(table, &typed.expr),
            false => is_mutable(table, &typed.expr),
        };
        if is_refused {
            return Err(SqlError::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                format!("functions in {place} must be marked IMMUTABLE"),
            )
            .with_hint(
                "The value must not depend on the time, settings, enum labels or other tables.",
            )
            .with_position(e.pos().0));
        }
        if is_mutable(table, &typed.expr) {
            return Err(unmarked_mutability_error(place).with_position(e.pos().0));
        }
        Ok(typed)
    }

    /// Analyzes the predicate of a partial index, like [`Self::index_expression`].
    pub(super) fn index_predicate(
        &mut self,
        table: &Arc<TableDesc>,
        e: &ast::Expr,
        is_new: bool,
    ) -> Result<Expr> {
        let typed = self.index_expression(table, e, INDEX_PREDICATE, is_new)?;
        lower(self.boolean_argument(typed, e, "WHERE")?)
    }

    /// Plans the indexes of `table` for which `wanted` is true.
    pub(super) fn index_plans(
        &mut self,
        table: &Arc<TableDesc>,
        wanted: impl Fn(&SecondaryIndex) -> bool,
    ) -> Result<Vec<Arc<IndexPlan>>> {
        let mut plans = Vec::new();
        let mut shared = None;
        for index in table.elements.indexes.iter().filter(|index| wanted(index)) {
            let partitions =
                Arc::clone(shared.get_or_insert_with(|| Arc::new(RowPartitions::of(table))));
            let plan = |text: &String| {
                lower(
                    self.index_expression(table, &parse_stored(text)?, INDEX_EXPRESSION, false)?
                        .expr,
                )
            };
            let expressions: Vec<Expr> = index
                .key
                .iter()
                .filter_map(|part| part.expression.as_ref())
                .map(plan)
                .collect::<Result<_>>()?;
            let predicate = index
                .predicate
                .as_ref()
                .map(|text| self.index_predicate(table, &parse_stored(text)?, false))
                .transpose()?;
            let layout = IndexLayout::new(table, index, &partitions);
            let conditions = simplified(predicate.clone());
            plans.push(Arc::new(IndexPlan {
                layout,
                tests: boolean_tests(&expressions, &conditions),
                expressions,
                conditions,
                predicate,
                partitions,
            }));
        }
        Ok(plans)
    }

    /// Returns a full scan of a table, which knows the table's indexes.
    pub(super) fn table_scan(&mut self, table: &Arc<TableDesc>) -> Result<Scan> {
        let mut scan = Scan::new(table, self.info.limits.points);
        scan.indexes = self.index_plans(table, |index| index.state() == IndexState::Public)?;
        // Earlier releases accepted some mutable expressions. Writes maintain such an index in the
        // neutral environment, so its entries need not match what a query computes.
        scan.indexes.retain(|index| {
            !index.expressions.iter().chain(&index.predicate).any(|e| is_mutable(table, e))
        });
        if !table.primary.partitioning.partitions.is_empty()
            && (table.has_listed_prefixes() || !scan.indexes.is_empty())
        {
            scan.local_spans = self.local_spans(table).into();
        }
        scan.is_remote = self.is_remote(table);
        if self.snapshot.regions(table.database).is_some() {
            scan.foreign_spans = self.foreign_spans(table).into();
            scan.computed_region = self.computed_region(table)?.map(Arc::new);
        }
        Ok(scan)
    }

    /// Returns the sorted spans of `table` whose rows the gateway must not store.
    pub(super) fn foreign_spans(&self, table: &Arc<TableDesc>) -> Vec<crdb_keys::Span> {
        let (regions, gateway) =
            (self.snapshot.regions(table.database), &self.info.env.node.region);
        regions.map(|it| it.spans_barred_from(table, gateway.as_deref())).unwrap_or_default()
    }

    /// Moves the hint of `scan` to the primary index, if the predicate of the hinted index counts
    /// trailing spaces that the same text in a query ignores. That index lacks rows of the query.
    pub(super) fn redirect_padded_hint(&mut self, scan: &mut Scan) -> Result<()> {
        let Some(IndexHint::Secondary(index)) = &scan.hint else { return Ok(()) };
        let Some(text) = &index.layout.desc.predicate else { return Ok(()) };
        let e = parse_stored(text)?;
        let typed = self.stored_expression(&scan.table, &e, "WHERE", false)?;
        if index.predicate != Some(lower(self.boolean_argument(typed, &e, "WHERE")?)?) {
            scan.hint = Some(IndexHint::Primary);
        }
        Ok(())
    }

    /// Whether a zone configuration keeps the lease of some rows out of this node's region.
    fn is_remote(&self, table: &Arc<TableDesc>) -> bool {
        let mut zones: Vec<_> = match table.primary.partitioning.partitions.is_empty() {
            true => vec![ZoneObject::Index(Arc::clone(table))],
            false => table.partition_zones().into_iter().map(|(_, it)| it).collect(),
        };
        zones.iter_mut().for_each(|it| *it = it.nearest_configured(self.snapshot));
        zones.retain(|it| self.snapshot.zones.is_configured(it.path().id()));
        if zones.is_empty() {
            return false;
        }
        let mut stores = (self.info.stores)();
        let own = stores.iter().find(|store| store.node_id == self.info.env.node.node_id);
        let Some(region) = own.map(|it| it.locality.first().cloned()) else { return false };
        stores.retain(|store| store.locality.first() == region.as_ref());
        zones.iter().any(|zone| {
            let config = self.snapshot.zones.compiled(&zone.path());
            let preferred = config.lease_preferences.first();
            !stores.iter().any(|it| {
                config.allows_voter(it) && preferred.is_none_or(|wanted| wanted.allows(it))
            })
        })
    }

    /// Lists the spans of the partitions whose zone configuration puts the lease on nodes like this
    /// one.
    fn local_spans(&self, table: &Arc<TableDesc>) -> Vec<Span> {
        let stores = (self.info.stores)();
        let Some(own) = stores.iter().find(|store| store.node_id == self.info.env.node.node_id)
        else {
            return Vec::new();
        };
        let mut zones = table.partition_zones();
        zones.retain(|(_, partition)| {
            let config =
                self.snapshot.zones.compiled(&partition.nearest_configured(self.snapshot).path());
            match config.lease_preferences.first() {
                Some(preferred) => preferred.allows(own),
                None => {
                    config.allows_voter(own)
                        && stores.iter().any(|other| !config.allows_voter(other))
                }
            }
        });
        let mut spans: Vec<Span> = zones.into_iter().map(|(span, _)| span).collect();
        spans.sort();
        spans
    }

    fn index_key_part(
        &self,
        table: &Arc<TableDesc>,
        part: &ast::IndexColumn,
    ) -> Result<IndexKeyPart> {
        let typed = self.index_expression(table, &part.expr, INDEX_EXPRESSION, true)?;
        let (ty, position) = (typed.ty(), part.expr.pos().0);
        check_key_type(ty).map_err(|error| error.with_position(position))?;
        let operator_class = part.operator_class.as_ref().map(|class| class.value.clone());
        if let Some(class) =
            operator_class.as_deref().filter(|class| !operator_class::exists(class))
        {
            let message =
                format!("operator class \"{class}\" does not exist for access method \"btree\"");
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_position(position));
        }
        let column = match typed.expr {
            Raw::Column(at) => table.columns.get(at).map(|column| column.id),
            _ => None,
        };
        let expression = column.is_none().then(|| part.expr.to_string());
        Ok(IndexKeyPart {
            column: column.unwrap_or(0),
            expression,
            type_oid: ty.oid(),
            descending: part.descending,
            operator_class,
        })
    }

    /// Gives a part of an index's key the type that it has over the altered columns of `table`.
    pub(super) fn retype_key_part(
        &self,
        table: &Arc<TableDesc>,
        part: &mut IndexKeyPart,
    ) -> Result<()> {
        let ty = match &part.expression {
            Some(sql) => {
                self.index_expression(table, &parse_stored(sql)?, INDEX_EXPRESSION, true)?.ty()
            }
            None => table.column_with_id(part.column).map_or(SqlType::Unknown, |it| it.spec.ty),
        };
        check_key_type(ty)?;
        let was_string = SqlType::from_stored_oid(part.type_oid).is_some_and(SqlType::is_string);
        if ty.oid() != part.type_oid && !(was_string && ty.is_string()) {
            part.operator_class = None;
        }
        part.type_oid = ty.oid();
        Ok(())
    }
}

/// Returns [`IndexPlan::tests`] for the expressions of a key and the conjuncts of a predicate.
fn boolean_tests(key: &[Expr], predicate: &[Expr]) -> Vec<(Expr, Vec<Expr>)> {
    let tested = predicate.iter().filter_map(|it| match it {
        Expr::IsNull(e, true) => Some(&**e),
        _ => None,
    });
    let tests = key.iter().chain(tested).filter(|it| is_test(it));
    let tests = tests.flat_map(|it| [it.clone(), Expr::Not(Box::new(it.clone()))]);
    tests.map(|it| (it.clone(), simplified([it]))).collect()
}

/// Fails if a UNIQUE constraint lists a column twice, which an index may.
fn check_distinct_columns(def: &ast::IndexDef) -> Result<()> {
    let mut seen = Vec::new();
    for part in def.columns.iter().filter(|_| def.kind == ast::IndexKind::UniqueConstraint) {
        let ast::Expr::Column(column) = &part.expr else { continue };
        let name = column.column().as_str();
        if seen.contains(&name) {
            let message = format!("column \"{name}\" appears twice in unique constraint");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).with_position(def.pos.0));
        }
        seen.push(name);
    }
    Ok(())
}

pub(super) fn check_key_type(ty: SqlType) -> Result<()> {
    if is_key_type(ty) {
        return Ok(());
    }
    let message =
        format!("data type {ty} has no default operator class for access method \"btree\"");
    let error = match ty.has_order() {
        true => SqlError::unsupported(format!("a value of type {ty} in an index key")),
        false => SqlError::new(SqlState::UNDEFINED_OBJECT, message),
    };
    Err(error.with_hint("Index an expression of a scalar type, such as (data ->> 'name')."))
}

/// Applies the index hint of a table in FROM.
pub(super) fn apply_hint(scan: Option<&mut Scan>, hint: Option<&ast::Ident>) -> Result<()> {
    let Some(name) = hint else { return Ok(()) };
    let missing = || undefined_index(&name.value).with_position(name.pos.0);
    let scan = scan.ok_or_else(missing)?;
    let is_named = |it: &SecondaryIndex| it.state() == IndexState::Public && it.name == name.value;
    scan.hint =
        Some(match scan.indexes.iter().find(|index| index.layout.desc.name == name.value) {
            _ if name.value == scan.table.primary.name => IndexHint::Primary,
            Some(index) => IndexHint::Secondary(Arc::clone(index)),
            None if name.value == "primary" => IndexHint::Primary,
            // The index has a mutable expression, so no query reads it.
            None if scan.table.elements.indexes.iter().any(is_named) => IndexHint::Primary,
            None => return Err(missing()),
        });
    Ok(())
}

/// Whether a new primary key or unique constraint of `table` cannot have this name.
pub(super) fn is_name_taken(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
    name: &str,
) -> bool {
    table.elements.constraint_names().any(|it| it == name)
        || is_index_name_taken(info, catalog, table, name)
}

/// Whether a new index of `table` cannot have this name. In PostgreSQL's dialect, index names are
/// unique among all relations of a schema.
pub(super) fn is_index_name_taken(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
    name: &str,
) -> bool {
    table.primary.name == name
        || table.elements.indexes.iter().any(|it| it.name == name)
        || info.env.dialect.rules().has_schema_wide_index_names
            && (catalog.has_relation(table.schema, name)
                || catalog
                    .tables_with_index(table.schema, name)
                    .any(|it| it.name != table.name && is_index_name(it, name)))
}

/// Whether a name that one of a table's indexes has is taken in PostgreSQL's dialect, which does
/// not show the key on a row id.
pub fn is_index_name(table: &TableDesc, name: &str) -> bool {
    table.primary.name != name || table.row_id_key().is_none()
}

/// Adds an index to a descriptor in the state `state`, without its OID.
pub fn add_index(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &mut TableDesc,
    def: &ast::IndexDef,
    state: IndexState,
) -> Result<()> {
    let (mut analyzer, shared) =
        (Analyzer::new(info, catalog, Vec::new()), Arc::new(table.clone()));
    let mut def = def.clone();
    for e in def.columns.iter_mut().map(|it| &mut it.expr).chain(&mut def.predicate) {
        *e = without_schemas(info, catalog, table, e);
        *e = with_mark(info, with_qualified_types(info, catalog, table.database, e)?);
    }
    let max = info.limits.index_columns;
    if def.columns.len() + def.stored.len() > max {
        return Err(SqlError::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("cannot use more than {max} columns in an index"),
        ));
    }
    let key: Vec<_> = def
        .columns
        .iter()
        .map(|part| analyzer.index_key_part(&shared, part))
        .collect::<Result<_>>()?;
    // One without a position is a copy, whose original another dialect may have accepted.
    if info.env.dialect.rules().has_postgres_overloads && def.pos != ast::Pos::UNKNOWN {
        check_distinct_columns(&def)?;
    }
    let mut stored = Vec::new();
    for name in &def.stored {
        let id = column_id(table, name, "")?;
        stored.extend((!stored.contains(&id)).then_some(id));
    }
    def.predicate
        .iter()
        .try_for_each(|predicate| analyzer.index_predicate(&shared, predicate, true).map(drop))?;
    let is_taken = |name: &str| match def.kind {
        ast::IndexKind::UniqueConstraint => is_name_taken(info, catalog, table, name),
        _ => is_index_name_taken(info, catalog, table, name),
    };
    let name = match &def.name {
        Some(name) if is_taken(&name.value) => return Err(duplicate_relation(&name.value)),
        Some(name) => name.value.clone(),
        None => {
            let parts = def.columns.iter().map(|part| match dialect_mark::split(&part.expr).1 {
                ast::Expr::Column(column) => column.column().as_str(),
                ast::Expr::Function(call) => call.name.last().as_str(),
                _ => "expr",
            });
            let parts = parts.chain(def.stored.iter().map(ast::Ident::as_str));
            let suffix = if def.kind == ast::IndexKind::UniqueConstraint { "key" } else { "idx" };
            generated_name(info, &table.name, parts, suffix, is_taken)
        }
    };
    let predicate = def.predicate.as_ref().map(ToString::to_string);
    let is_plain = predicate.is_none() && key.iter().all(|part| part.expression.is_none());
    table.push_index(SecondaryIndex {
        name,
        state: state.into(),
        unique: def.kind != ast::IndexKind::NonUnique,
        is_constraint: is_plain && def.kind == ast::IndexKind::UniqueConstraint,
        key,
        stored,
        predicate,
        ..SecondaryIndex::default()
    });
    Ok(())
}

/// Adds or removes the index that keeps the declared primary key unique, as the partitions require.
pub(super) fn sync_primary_key_index(table: &mut TableDesc) {
    table.elements.indexes.retain(|index| !index.backs_primary_key);
    if !table.has_unlisted_prefixes() {
        return;
    }
    let key = table.declared_key().iter().filter_map(|part| {
        let column = table.columns.get(part.column)?;
        Some(IndexKeyPart {
            column: column.id,
            type_oid: column.spec.ty.oid(),
            descending: part.descending,
            ..IndexKeyPart::default()
        })
    });
    let (name, key) = (table.primary.name.clone(), key.collect());
    table.push_index(SecondaryIndex {
        name,
        unique: true,
        key,
        backs_primary_key: true,
        ..SecondaryIndex::default()
    });
}
