//! Analysis of the reads and writes of a partitioned table.
//!
//! A statement is analyzed against the widened table alone, so that only its privileges and
//! policies apply. Its scans and its rules then list the partitions.

use std::sync::Arc;

use crdb_sql_catalog::partition_bound::BoundIndex;
use crdb_sql_catalog::partitioned_table::PartitionColumns;
use crdb_sql_catalog::{TableDesc, TableUse, index_oid};
use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::Analyzer;
use super::rules::Changes;
use crate::physical::{
    Conflict, InsertPlan, PartitionScans, Plan, QueryPlan, RoutedPartition, Routing, Scan,
    TableRules, WriteRules,
};

fn system_column_error() -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot assign to system column \"tableoid\"")
}

/// Returns the changes that a statement's `changes` of the `wide` table make in a partition.
fn changes_in(
    partition: &TableDesc,
    columns: &PartitionColumns,
    (wide, changes): (&TableDesc, &Changes),
) -> Changes {
    let assigned =
        changes.columns.iter().filter_map(|id| columns.column_at(wide.column_by_id(*id)?));
    let mut key = wide.partition_key().into_iter().flat_map(|it| &it.columns);
    let moves = !changes.inserts && key.any(|id| changes.columns.contains(id));
    Changes {
        inserts: changes.inserts || moves,
        deletes: changes.deletes || moves,
        truncates: changes.truncates,
        ..Changes::update(partition, assigned)
    }
}

/// Returns an expression over wide rows as one over those of a partition.
fn over_partition(e: &Expr, columns: &PartitionColumns) -> Expr {
    let mut e = e.clone();
    e.replace(&mut |part| {
        let Expr::Column(at) = *part else { return None };
        Some(columns.column_at(at).map_or(Expr::Const(columns.constant_at(at)), Expr::Column))
    });
    e
}

/// Returns the arbiters of a partition that implement those of an INSERT into its table.
fn inherited_arbiters(plan: &InsertPlan, rules: &TableRules) -> Option<(bool, Vec<usize>)> {
    let of = rules.table.partition_of()?;
    let own = |at: &usize| {
        let index = plan.rules.target.indexes.get(*at)?.index.as_ref()?;
        let oid = of.implementation(index.layout.desc.oid)?;
        let mut own = rules.indexes.iter().map(|it| it.index.as_ref());
        own.position(|it| it.is_some_and(|it| it.layout.desc.oid == oid))
    };
    if plan.resolves_primary_key && !matches!(plan.conflict, Conflict::Upsert { .. }) {
        of.implementation(index_oid(&plan.table))?;
    }
    Some((plan.resolves_primary_key, plan.arbiters.iter().map(own).collect::<Option<_>>()?))
}

impl Analyzer<'_> {
    /// Returns the number of columns that a widened table has in the catalog.
    fn stored_width(&self, wide: &TableDesc) -> usize {
        self.snapshot.table_by_id(wide.id).map_or(0, |it| it.columns.len())
    }

    /// Returns a scan of a widened table, with those of its partitions.
    pub(super) fn partitioned_scan(
        &mut self,
        wide: &Arc<TableDesc>,
        item: &ast::TableRef,
    ) -> Result<Scan> {
        if wide.columns.len() == self.stored_width(wide) {
            return Err(SqlError::unsupported("this statement on a partitioned table"));
        }
        if let Some(hint) = &item.index_hint {
            let error = SqlError::unsupported("an index hint on a partitioned table");
            return Err(error.with_position(hint.pos.0));
        }
        let (catalog, mut scans) = (self.snapshot, Vec::new());
        let partitions =
            if item.only { Vec::new() } else { catalog.bounded_partitions(wide.id)? };
        for (partition, bound) in partitions {
            self.info.interrupt.check()?;
            self.uses.insert(TableUse { table: partition.id, writes: false });
            let partition_columns = Some(Arc::new(catalog.partition_columns(wide, partition)?));
            scans.push((Scan { partition_columns, ..self.table_scan(partition)? }, bound));
        }
        let partitions = Some(Arc::new(PartitionScans { scans, is_target: false }));
        Ok(Scan { partitions, ..Scan::new(wide, self.info.limits.points) })
    }

    /// Plans the rules of a write to a table that was widened if it is a partitioned one.
    pub(super) fn target_rules(
        &mut self,
        table: &Arc<TableDesc>,
        changes: Changes,
    ) -> Result<WriteRules> {
        let Some(key) = table.partition_key() else { return self.write_rules(table, changes) };
        let tableoid = table.columns.get(self.stored_width(table));
        if !changes.inserts && tableoid.is_some_and(|it| changes.columns.contains(&it.id)) {
            return Err(system_column_error());
        }
        let catalog = self.snapshot;
        let bounded = catalog.bounded_partitions(table.id)?;
        let (mut targets, mut all_columns) = (Vec::new(), Vec::new());
        for (partition, _) in &bounded {
            let columns = catalog.partition_columns(table, partition)?;
            targets.push((*partition, changes_in(partition, &columns, (table, &changes))));
            all_columns.push(Arc::new(columns));
        }
        let mut rules = self.rules_of_targets(table, targets)?;
        let mut partitions = Vec::new();
        for ((partition, _), columns) in bounded.iter().zip(all_columns) {
            self.info.interrupt.check()?;
            let mut row_ids = Vec::new();
            for (at, own) in
                partition.columns.iter().enumerate().filter(|it| !it.1.is_inheritable())
            {
                row_ids.extend(self.owner_default(partition, own)?.map(|it| (at, it)));
            }
            let rules = rules.of(partition.id).cloned();
            let rules = rules.ok_or_else(|| SqlError::internal("a partition has no rules"))?;
            partitions.push(RoutedPartition { rules, columns, row_ids, insert: None });
        }
        rules.routing = Some(Box::new(Routing {
            key: table.positions(&key.columns),
            bounds: BoundIndex::new(bounded.iter().map(|(_, bound)| bound)),
            by_oid: partitions.iter().enumerate().map(|(at, it)| (it.columns.oid, at)).collect(),
            partitions,
        }));
        Ok(rules)
    }

    /// Completes the plan of an INSERT with those for the partitions of its table, if it has any.
    pub(super) fn routed_insert(
        &mut self,
        insert: &ast::Insert,
        mut plan: InsertPlan,
    ) -> Result<Box<InsertPlan>> {
        let Some(mut routing) = plan.rules.routing.take() else { return Ok(Box::new(plan)) };
        let tableoid = self.stored_width(&plan.table);
        let sets =
            if let Conflict::DoUpdate { sets, .. } = &plan.conflict { &sets[..] } else { &[] };
        if plan.sources.get(tableoid).is_some_and(Option::is_some)
            || sets.iter().any(|(at, _)| *at == tableoid)
        {
            return Err(system_column_error());
        }
        for partition in &mut routing.partitions {
            self.info.interrupt.check()?;
            partition.insert = Some(self.partition_insert(insert, &plan, partition)?);
        }
        plan.rules.routing = Some(routing);
        Ok(Box::new(plan))
    }

    fn partition_insert(
        &mut self,
        insert: &ast::Insert,
        plan: &InsertPlan,
        RoutedPartition { rules, columns, .. }: &RoutedPartition,
    ) -> Result<InsertPlan> {
        let (resolves_primary_key, arbiters) = match &insert.on_conflict {
            Some(on) if on.target.is_none() => self.arbiters(insert, rules)?,
            _ => inherited_arbiters(plan, rules).ok_or_else(|| {
                let message = "there is no unique or exclusion constraint matching the ON CONFLICT \
                               specification";
                SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
            })?,
        };
        let mut conflict = plan.conflict.clone();
        if let Conflict::DoUpdate { sets, .. } = &mut conflict {
            sets.retain_mut(|(at, _)| columns.column_at(*at).map(|own| *at = own).is_some());
        }
        let own = rules.table.columns.iter().zip(&columns.positions).enumerate();
        let sources = own.map(|(at, (column, wide))| {
            // A key with another default than the partition's own may exist already.
            let is_given = rules.table.is_key_column(at)
                && column.is_inheritable()
                && plan.table.columns.get(*wide).is_some_and(|it| it.default != column.default);
            plan.sources.get(*wide).copied().flatten().or(is_given.then_some(0))
        });
        let returning = plan.returning.as_ref();
        let root = Plan::Values(Vec::new());
        Ok(InsertPlan {
            foreign_spans: self.foreign_spans(&rules.table),
            table: Arc::clone(&rules.table),
            rules: WriteRules {
                target: rules.clone(),
                cascades: Vec::new(),
                reenters_target: false,
                routing: None,
                partition_columns: Some(Arc::clone(columns)),
            },
            query: QueryPlan {
                slots: Vec::new(),
                root,
                rows: 0.0,
                locks: false,
                locks_rows: false,
            },
            sources: sources.collect(),
            defaults: Vec::new(),
            order: plan.order,
            returning_calls: None,
            conflict,
            resolves_primary_key,
            arbiters,
            new_checks: plan.new_checks.clone(),
            conflict_checks: plan.conflict_checks.clone(),
            returning: returning
                .map(|all| all.iter().map(|e| over_partition(e, columns)).collect()),
        })
    }
}
