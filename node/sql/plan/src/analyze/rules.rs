//! Plans the rules of a write: the constraints and indexes of its table, and of all tables that its
//! referential actions can reach.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_sql_catalog::alteration::{Alteration, Stage};
use crdb_sql_catalog::elements::{Check, Elements, ForeignKey, IndexState, KeyAction, Validity};
use crdb_sql_catalog::{CatalogData, TableDesc, TableUse};
use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::{Result, SqlError, TypeSpec};

use super::Analyzer;
use super::context::AnalysisContext;
use super::index::parse_stored;
use super::mutability::is_mutable;
use crate::optimize::plan_probe;
use crate::physical::{
    AlterationRules, ColumnDefault, ForeignKeyPlan, IndexWriter, KeyLookup, KeyProbe, Padding,
    Reference, RegionSource, RowLock, TableRules, WriteRules,
};

/// The kinds of change that a statement can make to a table's rows.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) inserts: bool,
    pub(super) deletes: bool,
    /// The ids of the columns that an update can set.
    pub(super) columns: BTreeSet<u32>,
    /// Whether the deletes stand for a TRUNCATE, under which every foreign key cascades.
    pub(super) truncates: bool,
}

impl Changes {
    /// Returns the changes of an update of the columns at these positions.
    pub(super) fn update(table: &TableDesc, columns: impl IntoIterator<Item = usize>) -> Self {
        let columns =
            columns.into_iter().filter_map(|at| table.columns.get(at)).map(|column| column.id);
        Self { columns: columns.collect(), ..Self::default() }.with_generated(table)
    }

    /// Adds the generated columns to an update. It computes all of them, and a value that is older
    /// than its column's type can change although its inputs do not.
    fn with_generated(mut self, table: &TableDesc) -> Self {
        if !self.columns.is_empty() {
            let generated = table.columns.iter().filter(|it| it.generated.is_some());
            self.columns.extend(generated.map(|it| it.id));
        }
        self
    }

    fn updates(&self, columns: &[u32]) -> bool {
        columns.iter().any(|id| self.columns.contains(id))
    }

    /// Whether rows of `table` may have to be checked against its foreign key. During the
    /// validation of the key, those that get a new primary key are too.
    fn needs_check(&self, table: &TableDesc, key: &ForeignKey) -> bool {
        let is_key = |id: &u32| table.column_by_id(*id).is_some_and(|at| table.is_key_column(at));
        self.inserts
            || self.updates(&key.columns)
            || key.validity().is_pending() && self.columns.iter().any(is_key)
    }

    fn on_delete(&self, key: &ForeignKey) -> KeyAction {
        if self.truncates { KeyAction::Cascade } else { key.on_delete() }
    }

    /// Returns the changes that these changes of the referenced table cause in the referencing one.
    fn caused_by(&self, key: &ForeignKey) -> Self {
        let sets = |action| !matches!(action, KeyAction::NoAction | KeyAction::Restrict);
        let deletes = self.deletes && self.on_delete(key) == KeyAction::Cascade;
        let updates = self.deletes && !deletes && sets(self.on_delete(key))
            || self.updates(&key.parent_columns) && sets(key.on_update());
        let columns = key.columns.iter().copied().filter(|_| updates).collect();
        Self { inserts: false, deletes, columns, truncates: self.truncates && deletes }
    }
}

/// Returns a foreign key as writes enforce it. One that is still being added has no actions if it
/// shares a column and its parent with an established key: its statement may fail, and must not
/// have deleted or changed the rows that the other key protects.
fn enforced_key<'k>(child: &TableDesc, key: &'k ForeignKey) -> Cow<'k, ForeignKey> {
    let added = child.elements.pending_alteration().map_or(&[][..], |it| &it.added_keys);
    let is_new = |it: &ForeignKey| it.validity() == Validity::Adding || added.contains(&it.oid);
    let overlaps = |it: &ForeignKey| {
        !is_new(it)
            && it.parent == key.parent
            && it.columns.iter().any(|id| key.columns.contains(id))
    };
    if !is_new(key) || !child.elements.foreign_keys.iter().any(overlaps) {
        return Cow::Borrowed(key);
    }
    let no_action = KeyAction::NoAction.into();
    Cow::Owned(ForeignKey { on_delete: no_action, on_update: no_action, ..key.clone() })
}

/// Lists the foreign keys to a table, except the templates that partitioned tables have.
fn enforced_keys_to(
    catalog: &CatalogData,
    table: u64,
) -> impl Iterator<Item = (&Arc<TableDesc>, &ForeignKey)> {
    catalog.foreign_keys_to(table).filter(|(child, _)| !child.is_partitioned_table())
}

/// Plans the rules of a table for a schema change job, and lists the tables that they use.
pub fn job_rules(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &Arc<TableDesc>,
) -> Result<(TableRules, Arc<[TableUse]>)> {
    let mut analyzer = Analyzer::new(info, catalog, Vec::new());
    analyzer.home = Some(table.database);
    let rules = analyzer.table_rules(table, &Changes { inserts: true, ..Changes::default() })?;
    Ok((rules, analyzer.uses.into_iter().collect()))
}

/// Plans the rules that all stored rows of a table must satisfy. Also returns a notice for each
/// constraint that this leaves out.
pub fn verified_rules(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
) -> Result<(TableRules, Vec<String>)> {
    let (settled, mut notices) = (Arc::new(table.settled()), Vec::new());
    let mut skip = |kind: &str, name: &str, why: &str| {
        notices.push(format!("{kind} {name} of {} is not verified: {why}", table.described()));
    };
    let mut verified = TableDesc::clone(&settled);
    let Elements { checks, foreign_keys, .. } = &mut verified.elements;
    for check in checks.extract_if(.., |it| it.validity() != Validity::Valid) {
        skip("check constraint", &check.name, "it is NOT VALID");
    }
    for check in checks.extract_if(.., |it| !is_immutable_check(info, catalog, &settled, it)) {
        skip("check constraint", &check.name, "it depends on more than the row");
    }
    for key in foreign_keys.extract_if(.., |it| it.validity() != Validity::Valid) {
        skip("foreign key", &key.name, "it is NOT VALID");
    }
    job_rules(info, catalog, &Arc::new(verified)).map(|(rules, _)| (rules, notices))
}

/// Whether a CHECK constraint reads nothing but its row and the objects of `catalog`, so that a row
/// which has satisfied it always will.
fn is_immutable_check(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &Arc<TableDesc>,
    check: &Check,
) -> bool {
    let analyzer = Analyzer::new(info, catalog, Vec::new());
    parse_stored(&check.expression)
        .and_then(|e| analyzer.stored_expression(table, &e, "check constraints", false))
        .is_ok_and(|typed| !is_mutable(table, &typed.expr))
}

fn column_types(table: &TableDesc, columns: &[u32]) -> Vec<TypeSpec> {
    columns.iter().filter_map(|id| table.column_with_id(*id)).map(|it| it.spec).collect()
}

impl Analyzer<'_> {
    pub(super) fn write_rules(
        &mut self,
        table: &Arc<TableDesc>,
        changes: Changes,
    ) -> Result<WriteRules> {
        if table.is_partitioned_table() {
            return Err(SqlError::unsupported("this statement on a partitioned table"));
        }
        self.rules_of_targets(table, vec![(table, changes)])
    }

    /// Plans the rules of a write that names `table`, and changes the rows of `targets`.
    pub(super) fn rules_of_targets(
        &mut self,
        table: &Arc<TableDesc>,
        targets: Vec<(&Arc<TableDesc>, Changes)>,
    ) -> Result<WriteRules> {
        let mut written = BTreeMap::from_iter(targets.into_iter().map(|it| (it.0.id, it)));
        let targets = BTreeSet::from_iter(written.keys().copied());
        let (mut open, mut reenters_target) = (Vec::from_iter(targets.iter().copied()), false);
        while let Some((id, (_, changes))) =
            open.pop().and_then(|id| Some((id, written.get(&id)?.clone())))
        {
            for (child, key) in enforced_keys_to(self.snapshot, id) {
                let caused = changes.caused_by(&enforced_key(child, key)).with_generated(child);
                if caused == Changes::default() {
                    continue;
                }
                reenters_target |= targets.contains(&child.id);
                let (_, known) =
                    written.entry(child.id).or_insert_with(|| (child, Changes::default()));
                let before = known.clone();
                (known.deletes, known.truncates) =
                    (known.deletes | caused.deletes, known.truncates | caused.truncates);
                known.columns.extend(caused.columns);
                open.extend((*known != before).then_some(child.id));
            }
        }
        let own = written.remove(&table.id).map(|(_, changes)| changes).unwrap_or_default();
        let cascades = written
            .values()
            .map(|(table, changes)| self.table_rules(table, changes))
            .collect::<Result<_>>()?;
        let target = self.table_rules(table, &own)?;
        Ok(WriteRules { target, cascades, reenters_target, routing: None, partition_columns: None })
    }

    fn table_rules(&mut self, table: &Arc<TableDesc>, changes: &Changes) -> Result<TableRules> {
        self.uses.insert(TableUse { table: table.id, writes: true });
        let (elements, catalog) = (&table.elements, self.snapshot);
        let mut rules = TableRules {
            table: Arc::clone(table),
            checks: Vec::new(),
            generated: Vec::new(),
            partition_constraint: None,
            key_domains: Vec::new(),
            fills: Vec::new(),
            alteration: None,
            second_layout: None,
            indexes: self.index_writers(table, None)?,
            foreign_keys: Vec::new(),
            references: Vec::new(),
            region_source: None,
            truncates: changes.truncates,
        };
        if changes.inserts || !changes.columns.is_empty() {
            rules.checks = self.checks(table)?;
            rules.partition_constraint = catalog.partition_constraint(table)?.map(Arc::new);
            rules.key_domains = self.key_domains(table)?;
            rules.generated = self.generated_columns(table)?;
            self.plan_alteration(&mut rules)?;
        }
        self.plan_second_layout(&mut rules)?;
        for key in elements.foreign_keys.iter().filter(|key| changes.needs_check(table, key)) {
            if let Some(parent) = catalog.table_by_id(key.parent) {
                rules.foreign_keys.push(self.foreign_key_plan(table, parent, key)?);
            }
        }
        if changes.inserts {
            rules.region_source = self.region_source(table)?.map(Arc::new);
        }
        if changes.deletes || !changes.columns.is_empty() {
            let keys = enforced_keys_to(catalog, table.id);
            for (child, key) in
                keys.filter(|(_, key)| changes.deletes || changes.updates(&key.parent_columns))
            {
                rules.references.push(Arc::new(self.reference(child, table, key, changes)?));
            }
        }
        Ok(rules)
    }

    /// Plans the lookup of a new row's region in its parent, if the table asks for that.
    fn region_source(&mut self, table: &Arc<TableDesc>) -> Result<Option<RegionSource>> {
        let key = table.elements.foreign_keys.iter().find(|it| it.infers_region);
        let Some((key, parent)) =
            key.and_then(|it| Some((it, self.snapshot.table_by_id(it.parent)?)))
        else {
            return Ok(None);
        };
        let Some((column, parent_column)) = table.region_column().zip(parent.region_column())
        else {
            return Ok(None);
        };
        let (own, referenced) = (
            table.without_region_column(&key.columns),
            parent.without_region_column(&key.parent_columns),
        );
        let types = column_types(parent, &referenced);
        let mut parent = self.key_probe(parent, &referenced, &types, None)?;
        parent.scan.need_columns_of(&Expr::Column(parent_column));
        let child = self.key_probe(table, &own, &types, None)?;
        Ok(Some(RegionSource { column, parent_column, child, parent }))
    }

    /// Plans the CHECK constraints of a table, sorted by name.
    fn checks(&mut self, table: &Arc<TableDesc>) -> Result<Vec<(String, Expr)>> {
        let mut checks = Vec::new();
        for check in &table.elements.checks {
            let condition =
                self.check_condition(table, &parse_stored(&check.expression)?, false)?;
            checks.push((check.name.clone(), condition));
        }
        checks.sort_by(|(a, _), (b, _)| a.cmp(b));
        Ok(checks)
    }

    /// Plans what new rows need for an ALTER TABLE that has not taken effect yet.
    fn plan_alteration(&mut self, rules: &mut TableRules) -> Result<()> {
        let table = Arc::clone(&rules.table);
        let Some(work) = table.elements.pending_alteration() else { return Ok(()) };
        let target = work.target()?;
        let mut planned = AlterationRules {
            volatile_values: self.row_conversion((&table, &target), work, &work.volatile_values)?,
            conversion: None,
            target: None,
            checks: Vec::new(),
        };
        if work.stage() == Stage::Fill {
            for (at, column) in table.columns.iter().enumerate() {
                if work.filled_columns.contains(&column.id) {
                    rules.fills.extend(self.column_default(&table, column)?.map(|it| (at, it)));
                }
            }
        } else {
            planned.conversion = self.row_conversion((&table, &target), work, &work.conversions)?;
            planned.checks = self.checks(&target)?;
            planned.target = Some(target);
        }
        rules.alteration = Some(Box::new(planned));
        Ok(())
    }

    /// Plans the maintenance of the second layout of a rewrite.
    fn plan_second_layout(&mut self, rules: &mut TableRules) -> Result<()> {
        let table = Arc::clone(&rules.table);
        let (work, rewrite) = (table.elements.alteration.as_deref(), &table.elements.rewrite);
        // After a pause nothing uses the old layout.
        let is_unused = work.is_some_and(|it| it.stage() == Stage::Cleanup && it.needs_pause);
        let rewrite = rewrite.as_ref().filter(|it| it.state() != IndexState::Planned && !is_unused);
        let Some(rewrite) = rewrite else { return Ok(()) };
        let (layout, state) = (rewrite.layout()?, rewrite.state());
        if layout.primary.id != table.primary.id {
            let convert =
                |it: &Alteration| self.row_conversion((&table, &layout), it, &it.conversions);
            let conversion = work.map(convert).transpose()?.flatten();
            let primary = IndexWriter {
                layout: Arc::clone(&layout),
                index: None,
                state,
                prefixes: layout.declared_key_prefixes(),
                checks_locally: false,
                conversion: None,
            };
            let writers = [primary].into_iter().chain(self.index_writers(&layout, Some(state))?);
            rules
                .indexes
                .extend(writers.map(|it| IndexWriter { conversion: conversion.clone(), ..it }));
        }
        rules.second_layout = state.is_written().then_some(layout);
        Ok(())
    }

    /// Plans the maintenance of the secondary indexes of a layout, in their own state or in
    /// `state`.
    fn index_writers(
        &mut self,
        layout: &Arc<TableDesc>,
        state: Option<IndexState>,
    ) -> Result<Vec<IndexWriter>> {
        let plans = self.index_plans(layout, |index| index.state() != IndexState::Planned)?;
        let writers = plans.into_iter().map(|index| IndexWriter {
            layout: Arc::clone(layout),
            state: state.unwrap_or(index.layout.desc.state()),
            prefixes: index.layout.prefixes.clone(),
            checks_locally: layout.determines_region(&index.layout.key),
            index: Some(index),
            conversion: None,
        });
        Ok(writers.collect())
    }

    fn foreign_key_plan(
        &mut self,
        child: &Arc<TableDesc>,
        parent: &Arc<TableDesc>,
        key: &ForeignKey,
    ) -> Result<Arc<ForeignKeyPlan>> {
        let referenced = column_types(parent, &key.parent_columns);
        let (parent, child) = (
            self.key_probe(parent, &key.parent_columns, &referenced, None)?,
            self.key_probe(child, &key.columns, &referenced, None)?,
        );
        Ok(Arc::new(ForeignKeyPlan { desc: key.clone(), parent, child }))
    }

    fn reference(
        &mut self,
        child: &Arc<TableDesc>,
        parent: &Arc<TableDesc>,
        key: &ForeignKey,
        changes: &Changes,
    ) -> Result<Reference> {
        let key = &*enforced_key(child, key);
        let (on_delete, on_update) = (changes.on_delete(key), key.on_update());
        let writes = changes.caused_by(key) != Changes::default();
        let referenced = column_types(parent, &key.parent_columns);
        let rows = writes
            .then(|| self.key_probe(child, &key.columns, &referenced, Some(RowLock::WRITE)))
            .transpose()?;
        let sets_default = [on_delete, on_update].contains(&KeyAction::SetDefault);
        let defaults = if sets_default { self.key_defaults(child, key)? } else { Vec::new() };
        Ok(Reference {
            key: self.foreign_key_plan(child, parent, key)?,
            on_delete,
            on_update,
            rows,
            defaults,
        })
    }

    /// Plans the values of SET DEFAULT. They come from the table that declares the key, which for a
    /// partition may be its partitioned table.
    fn key_defaults(
        &mut self,
        child: &Arc<TableDesc>,
        key: &ForeignKey,
    ) -> Result<Vec<Option<ColumnDefault>>> {
        let catalog = self.snapshot;
        let is_inherited = catalog.inherited_from(child, key.oid).is_some();
        let partitioned = catalog.partitioned_table_of(child).filter(|_| is_inherited);
        self.uses.extend(partitioned.map(|it| TableUse { table: it.id, writes: false }));
        let columns = child.positions(&key.columns).into_iter();
        let defaults = columns.filter_map(|at| child.columns.get(at)).map(|own| {
            let inherited =
                partitioned.and_then(|it| Some((it, it.inheritable_column(&own.name)?.1)));
            let (table, column) = inherited.unwrap_or((child, own));
            self.owner_default(table, column)
        });
        defaults.collect()
    }

    /// Plans the search for rows by their values in `columns`, compared in the `referenced` types.
    /// With a lock, it returns whole rows.
    fn key_probe(
        &mut self,
        table: &Arc<TableDesc>,
        columns: &[u32],
        referenced: &[TypeSpec],
        lock: Option<RowLock>,
    ) -> Result<KeyProbe> {
        self.uses.insert(TableUse { table: table.id, writes: false });
        let types = column_types(table, columns).into_iter().zip(referenced);
        let padding: Vec<Padding> = types.map(|(own, other)| Padding::of(own, other.ty)).collect();
        let columns = table.positions(columns);
        let values: Vec<Expr> = columns.iter().copied().map(Expr::Column).collect();
        let mut scan = self.table_scan(table)?;
        scan.lock = lock;
        scan.needed.fill(lock.is_some());
        let left = padding.iter().zip(&values).map(|(it, e)| it.stripped(e.clone())).collect();
        let scan =
            plan_probe(scan, &values, Expr::InSlot { left, slot: 0, op: CmpOp::Eq, all: false });
        Ok(KeyProbe { lookup: KeyLookup::new(&scan, values.iter()), columns, padding, scan })
    }
}
