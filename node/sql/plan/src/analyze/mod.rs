//! The analyzer, or binder, which turns a syntax tree into a typed logical plan and hands that to
//! the optimizer.
//!
//! It resolves names, types, operators and aggregates. A query is analyzed against a stack of
//! scopes: its own, and those of its outer queries. A reference to an outer column makes every
//! subquery in between correlated.

mod aggregate;
mod alter;
mod array;
mod bindings;
mod call;
mod call_order;
mod change;
mod collate;
mod column;
mod comment;
mod comparison;
mod composite;
mod composite_types;
mod conflict;
mod constraint;
mod context;
mod conversion;
mod create_view;
mod dialect;
mod domains;
mod early_needs;
mod effects;
mod enums;
mod explain;
mod expr;
mod extract;
mod field_calls;
mod frame;
mod from;
mod group;
mod grouping_sets;
mod index;
mod inheritance;
mod join;
mod locality;
mod locked_items;
mod locking;
mod materialized_view;
mod merge;
mod missing_catalogs;
mod mutability;
mod names;
mod needs;
mod objects;
mod operands;
mod operator;
mod output;
mod output_name;
mod partition;
mod partitioned_table;
mod planning;
mod query;
mod raw;
mod recorded_calls;
mod recursion;
mod restrictions;
mod returning;
mod routing;
mod row_security;
mod rules;
mod scope;
mod select;
mod sequence;
mod sequence_calls;
mod size;
mod srf;
mod stored_result;
mod subquery;
mod table;
mod table_source;
mod time_literals;
mod type_definition;
mod types;
mod utility;
mod version_gate;
mod view;
mod wildcards;
mod window;
mod with;
mod write;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use self::context::is_finalized;
pub use alter::{
    TableDraft, draft_alteration, not_valid_error, rename_index, undefined_constraint,
    validate_constraint,
};
pub use column::next_value_call;
pub use comment::{Commented, TypePart, commented};
pub use constraint::{add_constraint, awaits_mutable_check, check_referenced, dependent_keys};
pub use context::{AnalysisContext, ListStores, Params, SystemSchema};
pub use conversion::statement_env;
use crdb_settings::Dialect;
use crdb_sql_catalog::acl::SELECT;
use crdb_sql_catalog::{CatalogData, PlanNeeds, ResolvedTable, RunAs, TableUse};
use crdb_sql_expr::{EvalCtx, KeyOrder, ValueCheck};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Fields, Result, SqlError, SqlState, SqlType, TypeSpec};
pub use create_view::{new_condition, new_view};
pub use early_needs::check_early_needs;
pub use enums::{
    find_domain, find_type, named_types, undefined_type, with_renamed_labels, with_renamed_types,
};
pub use index::{add_index, is_index_name, readable_indexes};
pub use inheritance::{Inheritance, inherited_primary_key};
pub use locality::{
    apply_locality, check_unplaced, missing_region_column, placed_error, set_region_constraint,
};
pub use materialized_view::new_materialized_view;
pub use names::{
    display_name, index_name, inspected_table, new_name, object_name, table_name,
    undefined_database, user_relation, user_table,
};
pub use needs::{show_needs, statement_needs};
pub use objects::{
    grant_objects, resolve_database, resolve_schema, schema_database, target_schema,
};
pub use partition::apply_partitioning;
pub use partitioned_table::{partition_definition, partition_place};
pub use rules::{job_rules, verified_rules};
pub use sequence::{apply_options, new_sequence};
pub use stored_result::stored_columns;
pub use table::{new_table, with_primary_key};
pub use type_definition::TypeDefiner;
pub use utility::{parameter_types, zone_field_type};

use self::bindings::Bindings;
use self::locked_items::LockedItems;
use self::names::{NamedRelation, lookup_except};
use self::operands::Operands;
use self::raw::{Raw, Typed, lower};
use self::scope::{
    Clause, Cte, OuterQuery, Place, Scope, ScopeColumn, find_column, undefined_column,
};
use self::types::{check_ordered, coerce, may_have_constraints, undetermined_error};
use self::view::{Expansion, view_write_error};
use crate::logical::{ColumnId, ColumnIds, SharedQuery, Slot};
use crate::physical::{Column, Derivation, ParameterUse, PlanTables, StagedPart, StatementPlan};

/// An analyzed statement.
pub struct Analyzed {
    pub plan: StatementPlan,
    pub columns: Option<Vec<Column>>,
    pub params: Vec<SqlType>,
    pub tables: PlanTables,
    pub parameters: ParameterUse,
}

/// The state of one statement's analysis.
pub(crate) struct Analyzer<'a> {
    info: AnalysisContext<'a>,
    snapshot: &'a CatalogData,
    /// The dialect of the text that is being analyzed, which may be a stored one.
    dialect: Dialect,
    /// Whether its functions have to give the results of release 0.1-10, even the wrong ones.
    keeps_released_results: bool,
    params: Vec<Option<SqlType>>,
    outer_queries: Vec<OuterQuery>,
    ctes: Vec<HashMap<String, Cte>>,
    /// The values of the parameters, if the plan is for only one execution.
    values: Option<&'a [Datum]>,
    parameters: ParameterUse,
    ids: ColumnIds,
    /// The counter that numbers materialized and recursive WITH queries.
    shared: usize,
    shared_queries: BTreeMap<usize, SharedQuery>,
    /// Whether several parts of the statement are planned apart, and may read the same WITH query.
    has_separate_parts: bool,
    /// The plans before and after each rewrite, for `EXPLAIN (REWRITES)`.
    trace: Option<Vec<String>>,
    /// Whether a volatile function was analyzed since the flag was last reset.
    volatile: bool,
    /// The number of calls with side effects that were analyzed.
    effects: usize,
    /// The calls of blocking functions that were analyzed, and the parts of them that run apart.
    calls: Vec<recorded_calls::Call>,
    separate_calls: Vec<recorded_calls::SeparateCalls>,
    slots: Vec<Slot>,
    /// The number of slots that earlier parts of the statement have taken from `slots`.
    taken_slots: usize,
    /// Whether the next WITH clause is the statement's own, which alone may have writes.
    is_top_level: bool,
    /// The writes of that clause, or `None` if the statement's writes need not be staged.
    staged: Option<Vec<StagedPart>>,
    /// The fields of the statement's record types, indexed by type modifier.
    records: Vec<Fields>,
    /// The collations of the fields of those types in which one is not the default.
    field_collations: BTreeMap<i32, Vec<Derivation>>,
    /// The column aliases of those types that are whole rows with other names for their fields.
    field_aliases: BTreeMap<i32, Vec<String>>,
    /// The collations of the operands so far of the expression that is being analyzed.
    operands: Operands,
    /// The constraints of the types that were needed so far.
    value_checks: HashMap<TypeSpec, Option<Arc<ValueCheck>>>,
    /// Whether the arguments of an aggregate are being analyzed.
    in_aggregate: bool,
    /// The name of the column of the scalar subquery that was analyzed last.
    subquery_column: Option<String>,
    /// The number of subexpressions that were analyzed, and of those in windows.
    terms: usize,
    window_terms: usize,
    /// The number of columns in the select lists and FROM items so far.
    columns: usize,
    /// The bytes of the constants that folding has made.
    folded_bytes: usize,
    /// See [`QueryPlan`](crate::physical::QueryPlan).
    locks: bool,
    locks_rows: bool,
    /// See [`PlanTables`].
    has_nested: bool,
    has_lock_policy: bool,
    /// The tables and sequences that the statement uses.
    uses: BTreeSet<TableUse>,
    /// The sequences of the default that is being analyzed, which may be in another database.
    default_sequences: Vec<u64>,
    /// Whether that default may draw from them without a privilege.
    draws_freely: bool,
    /// The table that a CREATE TABLE AS fills, which its query does not see.
    new_table: Option<u64>,
    /// The SELECT whose rows fill a new table, and whether its items are being analyzed.
    stored_select: Option<ast::Pos>,
    in_stored_items: bool,
    /// Whether a record so far may have the row type of a relation in PostgreSQL.
    has_row_type: bool,
    /// The privileges that the statement needs.
    needs: PlanNeeds,
    /// The role whose rights the analyzed text runs with.
    run_as: RunAs,
    /// The items of the current FROM clause whose rows a locking clause locks.
    locked: LockedItems,
    views: Expansion,
    /// The record of the resolved names, if the text is going to be stored.
    bindings: Option<Box<Bindings>>,
    /// Whether the text is that of a new definition, which other nodes will analyze too.
    is_new_definition: bool,
    /// Whether the text is that of an index. Its stored entries depend on its comparisons, so these
    /// count the trailing spaces that they counted in 0.1-10.
    keeps_padding: bool,
    /// The database of the table whose stored expression is being analyzed.
    home: Option<u64>,
}

impl<'a> Analyzer<'a> {
    fn new(
        info: AnalysisContext<'a>,
        snapshot: &'a CatalogData,
        params: Vec<Option<SqlType>>,
    ) -> Self {
        Self {
            info,
            snapshot,
            dialect: info.env.dialect,
            keeps_released_results: !is_finalized(info),
            params,
            outer_queries: Vec::new(),
            ctes: Vec::new(),
            values: None,
            parameters: ParameterUse::default(),
            ids: ColumnIds::default(),
            shared: 0,
            shared_queries: BTreeMap::new(),
            has_separate_parts: false,
            trace: None,
            volatile: false,
            effects: 0,
            calls: Vec::new(),
            separate_calls: Vec::new(),
            slots: Vec::new(),
            taken_slots: 0,
            is_top_level: false,
            staged: None,
            records: Vec::new(),
            field_collations: BTreeMap::new(),
            field_aliases: BTreeMap::new(),
            operands: Operands::NONE,
            value_checks: HashMap::new(),
            in_aggregate: false,
            subquery_column: None,
            terms: 0,
            window_terms: 0,
            columns: 0,
            folded_bytes: 0,
            locks: false,
            locks_rows: false,
            has_nested: false,
            has_lock_policy: false,
            uses: BTreeSet::new(),
            default_sequences: Vec::new(),
            draws_freely: false,
            new_table: None,
            stored_select: None,
            in_stored_items: false,
            has_row_type: false,
            needs: PlanNeeds::default(),
            run_as: RunAs::User,
            locked: LockedItems::default(),
            views: Expansion::default(),
            bindings: None,
            is_new_definition: false,
            keeps_padding: false,
            home: None,
        }
    }
}

/// Analyzes a statement. `param_types` holds the parameter types that the client specified. With
/// `values`, the plan is valid only for those values of the parameters.
pub fn analyze(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    statement: &ast::Statement,
    placeholders: usize,
    param_types: &[Option<SqlType>],
    values: Option<&[Datum]>,
) -> Result<Analyzed> {
    let mut params = param_types.to_vec();
    params.resize(placeholders.max(params.len()), None);
    let mut analyzer = Analyzer { values, ..Analyzer::new(info, snapshot, params) };
    let (plan, columns) = analyzer.statement(statement)?;
    if placeholders > 0 && matches!(plan, StatementPlan::Utility) {
        analyzer.utility_params(statement)?;
    }
    // A step that tolerates errors may have dropped this one.
    if info.interrupt.was_raised() {
        info.interrupt.check()?;
    }
    let params = analyzer
        .params
        .iter()
        .enumerate()
        .map(|(i, ty)| ty.ok_or_else(|| undetermined_error(i)))
        .collect::<Result<_>>()?;
    let tables = PlanTables::new(snapshot, analyzer.uses, analyzer.needs, &plan);
    let Analyzer { has_nested, has_lock_policy, folded_bytes, .. } = analyzer;
    let tables = PlanTables { has_nested, has_lock_policy, folded_bytes, ..tables };
    Ok(Analyzed { plan, columns, params, tables, parameters: analyzer.parameters })
}

/// Evaluates an expression without columns or subqueries, with an assignment cast to `spec`.
pub fn constant(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    e: &ast::Expr,
    spec: TypeSpec,
    params: Params<'_>,
) -> Result<Datum> {
    let mut analyzer =
        Analyzer::new(info, catalog, params.types.iter().copied().map(Some).collect());
    let typed = analyzer.expr(&mut Scope::default(), e, Clause::Plain("constants"))?;
    let expr = analyzer
        .coerce(typed, spec, CastContext::Assignment)
        .map_err(|error| error.with_position(e.pos().0))?;
    if expr.any(&mut |part| matches!(part, Raw::Unplanned(..))) {
        return Err(SqlError::unsupported("a subquery here").with_position(e.pos().0));
    }
    lower(expr)?.eval(&EvalCtx { params: params.values, ..EvalCtx::new(info.env) }, &[])
}

/// Evaluates an expression without columns, parameters or subqueries, and does not cast it.
pub fn eval_constant(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    e: &ast::Expr,
    clause: &'static str,
) -> Result<Datum> {
    let mut analyzer = Analyzer::new(info, catalog, Vec::new());
    let typed = analyzer.expr(&mut Scope::default(), e, Clause::Plain(clause))?;
    let expr = typed.expr;
    if expr.has(|it| matches!(it, raw::Unplanned::Subquery(_))) {
        return Err(
            SqlError::unsupported(format!("a subquery in {clause}")).with_position(e.pos().0)
        );
    }
    lower(expr)?.eval(&EvalCtx::new(info.env), &[])
}

impl<'a> Analyzer<'a> {
    fn statement(
        &mut self,
        statement: &ast::Statement,
    ) -> Result<(StatementPlan, Option<Vec<Column>>)> {
        match statement {
            ast::Statement::Query(query) => self.top_level(|this| {
                let relation = this.top_query(query)?;
                Ok((StatementPlan::Query(this.finish(relation.plan)?), Some(relation.columns)))
            }),
            ast::Statement::Insert(insert) => self.top_level(|this| this.insert(insert)),
            ast::Statement::Update(update) => self.top_level(|this| this.update(update)),
            ast::Statement::Delete(delete) => self.top_level(|this| this.delete(delete)),
            ast::Statement::Merge(merge) => self.top_level(|this| this.merge(merge)),
            ast::Statement::Explain(explain) => self.explain(explain),
            _ => Ok((StatementPlan::Utility, None)),
        }
    }

    /// Resolves the target table of a statement that writes. Only an internal statement may
    /// write a materialized view.
    fn writable_table(
        &mut self,
        name: &ast::ObjectName,
        is_internal: bool,
    ) -> Result<(ResolvedTable<'a>, Place)> {
        // A WITH query does not hide the target.
        let ctes = std::mem::take(&mut self.ctes);
        let relation = self.lookup(name);
        self.ctes = ctes;
        match relation? {
            NamedRelation::Table(view, _) if view.is_view() => Err(view_write_error(view.name())),
            NamedRelation::Table(table, database) => {
                if !is_internal {
                    table.refuse_materialized("change")?;
                }
                self.uses.insert(TableUse { table: table.id(), writes: true });
                Ok((table, database))
            }
            NamedRelation::Virtual(table) => Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{}\" is a virtual table and cannot be changed", table.name),
            )),
            NamedRelation::Sequence(_) => Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot change sequence \"{}\"", name.last().value),
            )),
            NamedRelation::Cte(_) => Err(SqlError::new(
                SqlState::UNDEFINED_TABLE,
                format!(
                    "relation \"{}\" cannot be the target of a modifying statement",
                    name.last().value
                ),
            )),
        }
    }

    fn lookup(&mut self, name: &ast::ObjectName) -> Result<NamedRelation<'a>> {
        if let [only] = name.parts.as_slice()
            && let Some(relation) = self.cte(only)?
        {
            return Ok(NamedRelation::Cte(relation));
        }
        let relation = lookup_except(self.info, self.snapshot, name, self.new_table)?;
        self.uses.extend(relation.id().map(|table| TableUse { table, writes: false }));
        Ok(relation)
    }

    /// Resolves a column reference in `scope`, then in the outer queries.
    fn resolve_column(&mut self, scope: &mut Scope, reference: &ast::ColumnRef) -> Result<Typed> {
        self.resolve_column_with(scope, reference, None)
    }

    /// Whether the dialect follows PostgreSQL, and that would find a column for an unqualified name
    /// in `scope` or in an outer query. A hidden column must not capture such a name.
    fn names_visible_column(&self, scope: &Scope, reference: &ast::ColumnRef) -> bool {
        let name = &reference.column().value;
        let scopes = self.outer_queries.iter().map(|it| &it.scope).chain([scope]);
        let mut columns = scopes.flat_map(|it| &it.columns);
        self.has_postgres_overloads()
            && reference.qualifier().is_empty()
            && columns.any(|it| it.name == *name && !it.merged && it.is_in_postgres())
    }

    /// Like [`Self::resolve_column`]. Of the columns with that name, only one with `id` counts.
    fn resolve_column_with(
        &mut self,
        scope: &mut Scope,
        reference: &ast::ColumnRef,
        id: Option<ColumnId>,
    ) -> Result<Typed> {
        let skips_hidden = id.is_none() && self.names_visible_column(scope, reference);
        let find_column = |scope: &Scope, reference| match id {
            Some(id) => Ok(scope.column(id).map(|(at, _)| at)),
            None if skips_hidden => {
                scope::find_column_among(scope, reference, ScopeColumn::is_in_postgres)
            }
            None => find_column(scope, reference),
        };
        self.bind(|it| it.names.extend([reference.column().value.clone()]));
        if let Some(at) = find_column(scope, reference)?
            && let Some(column) = scope.columns.get_mut(at)
        {
            column.used = true;
            column.is_named |= id.is_none();
            if let Some(bindings) = self.bindings.as_mut().filter(|_| self.outer_queries.is_empty())
            {
                bindings.add_row_column(reference, column);
            }
            return Ok(column.value());
        }
        // In PostgreSQL, a table hides the outer ones of its name even if it lacks the column.
        let is_hiding = id.is_none() && self.has_postgres_overloads();
        let check_outer = |scope: &Scope| match is_hiding && scope.has_table(reference.qualifier())
        {
            true => Err(undefined_column(scope, reference)),
            false => Ok(()),
        };
        check_outer(scope)?;
        let depth = self.outer_queries.len();
        for index in (0..depth).rev() {
            let Some(frame) = self.outer_queries.get_mut(index) else { break };
            let Some(at) = find_column(&frame.scope, reference)? else {
                check_outer(&frame.scope)?;
                continue;
            };
            let Some(column) = frame.scope.columns.get_mut(at) else { break };
            column.used = true;
            column.is_named |= id.is_none();
            if let Some(bindings) = self.bindings.as_mut().filter(|_| index == 0) {
                bindings.add_row_column(reference, column);
            }
            let (id, value) = (column.id, column.value());
            for frame in self.outer_queries.iter_mut().skip(index) {
                frame.correlated = true;
            }
            self.check_stored_qualifier(scope, reference, index)?;
            return Ok(Typed { expr: Raw::Outer { level: depth - index, column: id }, ..value });
        }
        Err(undefined_column(scope, reference))
    }

    /// Records the need for SELECT on those of `columns` that the statement has referred to.
    fn need_reads(&mut self, columns: &[ScopeColumn]) {
        for (table, at) in columns.iter().filter(|it| it.used).filter_map(|it| it.origin.as_ref()) {
            let column = table.columns.get(*at).map(|it| it.id);
            self.needs.add_relation((self.run_as, table.id, SELECT), column);
        }
    }

    /// Updates the bindings, if they are being kept.
    fn bind(&mut self, update: impl FnOnce(&mut Bindings)) {
        if let Some(bindings) = &mut self.bindings {
            update(bindings);
        }
    }

    /// Returns a parameter reference, with the type inferred for it so far.
    fn param(&mut self, number: u16, pos: ast::Pos) -> Result<Typed> {
        let index = usize::from(number).checked_sub(1);
        let known = index.and_then(|i| self.params.get(i)).copied();
        match (index, known) {
            (Some(i), Some(ty)) => {
                // Decoding a composite value does not check the domains of its fields.
                let spec = TypeSpec::plain(ty.unwrap_or(SqlType::Unknown));
                Ok(Typed::of(self.with_domain_checks(Raw::Param(i), spec)?, spec))
            }
            _ => Err(SqlError::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${number}"),
            )
            .with_position(pos.0)),
        }
    }

    /// Coerces an expression to a type, using only the casts that `context` allows.
    fn coerce(&mut self, typed: Typed, to: TypeSpec, context: CastContext) -> Result<Raw> {
        self.gate_literal(&typed, to.ty)?;
        let from = typed.spec;
        let value = if let Some(value) = self.bind_literal(&typed, to.ty)? {
            value
        } else if from.ty.element() == SqlType::Record
            && matches!(to.ty.element(), SqlType::Composite(_))
        {
            self.record_as(typed, to.ty, context)?
        } else {
            let format = self.format();
            // The input of a domain refuses a long string, which only a cast of a string truncates.
            let is_input = from.ty == SqlType::Unknown
                && to.domain != 0
                && (to.is_array_of_domain() || matches!(typed.expr, Raw::Param(_)));
            let context = if is_input { CastContext::Assignment } else { context };
            coerce(
                &mut self.params,
                &format,
                Typed { spec: from.base(), ..typed },
                to.base(),
                context,
            )?
        };
        let is_checked = from.ty == to.ty && [0, from.domain].contains(&to.domain);
        if is_checked || !may_have_constraints(to) {
            Ok(value)
        } else {
            self.with_domain_checks(value, to)
        }
    }

    /// Returns the order of a sort key of type `ty`.
    fn key_order(&self, key: &ast::OrderBy, ty: SqlType) -> Result<KeyOrder> {
        check_ordered(ty, "ordering").map_err(|error| error.with_position(key.expr.pos().0))?;
        let nulls_first =
            key.nulls_first.unwrap_or(key.descending == self.dialect.rules().sorts_null_last);
        Ok(KeyOrder {
            descending: key.descending,
            nulls_first,
            semantics: self.semantics().for_order_of(ty),
        })
    }

    fn coerce_implicit(&mut self, typed: Typed, to: SqlType) -> Result<Raw> {
        self.coerce(typed, TypeSpec::plain(to), CastContext::Implicit)
    }
}
