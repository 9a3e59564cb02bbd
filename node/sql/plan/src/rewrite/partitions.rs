//! The expansion of each scan of a partitioned table into a UNION ALL of its partitions.
//!
//! It runs after all other rewrites, so a scan has the conditions that prune its partitions. The
//! union defines the columns of the scan that it replaces.

use std::collections::BTreeMap;
use std::ops::Range;

use crdb_sql_catalog::partitioned_table::PartitionColumns;
use crdb_sql_expr::{Env, Expr};
use crdb_value::SqlType;

use super::partition_pruning::Pruner;
use crate::logical::{
    ColumnId, ColumnIds, ColumnSet, Definition, Node, Op, Query, SetOp, Subplan, TableScan,
};
use crate::physical::{ParameterUse, PartitionScans, Scan, SetKind};

/// A partition that is left after pruning, with its guards.
type Remaining<'a> = (&'a Scan, &'a PartitionColumns, Vec<Expr>);

struct Expander<'a> {
    env: &'a Env,
    ids: &'a mut ColumnIds,
    /// The columns of the unions that lock their rows, by the first one.
    locked: BTreeMap<ColumnId, Range<ColumnId>>,
    /// The columns that the expressions of the query read.
    read: ColumnSet,
    /// The constant columns of the target of a write, which are added at the top of its tree.
    postponed: Vec<Definition>,
    /// Whether the values of parameters could prune further partitions.
    awaits_parameters: bool,
}

/// Replaces the scans of partitioned tables. Unlike the rewrites, this is not optional. Returns the
/// influence of parameters: a join looks up its keys only in a single partition.
pub(crate) fn expand_partitions(query: &mut Query, ids: &mut ColumnIds, env: &Env) -> ParameterUse {
    let mut is_partitioned =
        |it: &Node| matches!(it, Node::Scan(it) if it.source.partitions.is_some());
    if !query.trees().any(|it| it.node.any(&mut is_partitioned)) {
        return ParameterUse::Negligible;
    }
    let mut read = ColumnSet::new();
    for tree in query.trees() {
        tree.node.any_expr(&mut |e| {
            read.extend(if let Expr::Column(id) = e { Some(*id) } else { None });
            false
        });
    }
    let mut expander = Expander {
        env,
        ids,
        locked: BTreeMap::new(),
        read,
        postponed: Vec::new(),
        awaits_parameters: false,
    };
    for tree in query.trees_mut() {
        tree.node.rewrite_up(&mut |node| expander.visit(node));
        let constants = Op::Compute(std::mem::take(&mut expander.postponed));
        tree.node.update(|node| node.then(constants));
    }
    let is_decisive = expander.awaits_parameters
        && query.trees().any(|it| it.node.any(&mut |node| matches!(node, Node::Join(_))));
    super::prune::prune(query, ids);
    if is_decisive { ParameterUse::Decisive } else { ParameterUse::Negligible }
}

/// Returns the scan of a partition with the conditions of `of`, whose columns start at `first`.
fn partition_scan(
    of: &TableScan,
    (source, columns, guards): Remaining<'_>,
    first: ColumnId,
) -> Node {
    let translated = |conditions: &Vec<Expr>| {
        let mut conditions = conditions.clone();
        for condition in &mut conditions {
            condition.replace(&mut |part| match part {
                Expr::Column(id) if of.columns().contains(id) => {
                    let own = columns.column_at(id - of.first).map(|at| Expr::Column(first + at));
                    Some(own.unwrap_or_else(|| Expr::Const(columns.constant_at(id - of.first))))
                }
                _ => None,
            });
        }
        conditions
    };
    Node::Scan(Box::new(TableScan {
        source: Scan { lock: of.source.lock, ..source.clone() },
        alias: of.alias.clone(),
        is_lockable: of.is_lockable,
        first,
        conditions: [translated(&of.conditions), guards].concat(),
        policy: of.policy.as_ref().map(translated),
    }))
}

impl Expander<'_> {
    fn visit(&mut self, node: &mut Node) {
        match node {
            Node::Scan(scan) => {
                if let Some(partitions) = scan.source.partitions.take() {
                    *node = self.expanded(scan, &partitions);
                }
            }
            // The operator that locks a partition's row finds it among all these columns.
            Node::Unary(Op::Lock(locking), _) => {
                let unions = self.locked.iter();
                let unions =
                    unions.filter(|(first, _)| locking.scans.contains(&Expr::Column(**first)));
                let columns = Vec::from_iter(unions.flat_map(|(_, all)| all.clone().skip(1)));
                locking.scans.extend(columns.into_iter().map(Expr::Column));
            }
            _ => {}
        }
    }

    fn remaining<'s>(
        &self,
        scan: &TableScan,
        partitions: &'s PartitionScans,
    ) -> Vec<Remaining<'s>> {
        let table = &scan.source.table;
        let key = table.partition_key().map(|it| table.positions(&it.columns)).unwrap_or_default();
        let at = key.first().copied().unwrap_or_default();
        let pruner = Pruner {
            env: self.env,
            key: scan.first + at,
            ty: table.columns.get(at).map_or(SqlType::Unknown, |it| it.spec.ty),
            is_whole_key: key.len() == 1,
            bounds: partitions.scans.iter().map(|(_, bound)| bound).collect(),
        };
        let remaining = partitions.scans.iter().filter_map(|(source, bound)| {
            let guards = pruner.guards(&scan.conditions, bound)?;
            Some((source, source.partition_columns.as_deref()?, guards))
        });
        remaining.collect()
    }

    fn expanded(&mut self, scan: &TableScan, partitions: &PartitionScans) -> Node {
        let mut remaining = self.remaining(scan, partitions);
        let is_aligned =
            |it: &PartitionColumns| it.positions.iter().copied().eq(0..it.positions.len());
        // A single partition with its columns in place is planned like any table.
        if remaining.len() == 1
            && let Some(only) = remaining.pop_if(|it| is_aligned(it.1))
        {
            let missing = scan.columns().enumerate().skip(only.1.positions.len());
            let mut constants =
                Vec::from_iter(missing.map(|(at, id)| (id, Expr::Const(only.1.constant_at(at)))));
            if partitions.is_target && constants.iter().all(|(id, _)| !self.read.contains(id)) {
                self.postponed.append(&mut constants);
            }
            return partition_scan(scan, only, scan.first).then(Op::Compute(constants));
        }
        if remaining.is_empty() {
            return Node::Values { columns: scan.columns().collect(), rows: Vec::new() };
        }
        let mut guards = remaining.iter().flat_map(|(.., guards)| guards);
        self.awaits_parameters |= guards.any(|it| it.any(&mut |e| matches!(e, Expr::Param(_))));
        if scan.source.lock.is_some() {
            self.locked.insert(scan.first, scan.columns());
        }
        let branches = remaining.into_iter().map(|it| self.branch(scan, it)).collect();
        self.union(branches, scan.columns().collect())
    }

    /// Returns the wide rows of one partition.
    fn branch(&mut self, scan: &TableScan, partition: Remaining<'_>) -> Subplan {
        let (own, mut constants) = (partition.1, Vec::new());
        let first = self.ids.add_range(own.positions.len()).start;
        let columns = Vec::from_iter((0..scan.columns().len()).map(|at| {
            own.column_at(at).map(|own| first + own).unwrap_or_else(|| {
                let id = self.ids.add();
                constants.push((id, Expr::Const(own.constant_at(at))));
                id
            })
        }));
        Subplan {
            node: partition_scan(scan, partition, first).then(Op::Compute(constants)),
            columns,
        }
    }

    /// Returns a balanced tree of unions.
    fn union(&mut self, mut left: Vec<Subplan>, columns: Vec<ColumnId>) -> Node {
        let right = left.split_off(left.len().div_ceil(2));
        let inputs = [left, right].map(|mut branches| match branches.len() {
            1 => branches.swap_remove(0),
            count => {
                let columns = Vec::from_iter(self.ids.add_range(columns.len()));
                let node = match count {
                    0 => Node::Values { columns: columns.clone(), rows: Vec::new() },
                    _ => self.union(branches, columns.clone()),
                };
                Subplan { node, columns }
            }
        });
        Node::SetOp(Box::new(SetOp { kind: SetKind::Union, all: true, columns, inputs }))
    }
}
