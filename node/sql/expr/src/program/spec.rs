//! The construction of scan programs on the gateway.

use std::cell::Cell;

use bytes::Bytes;
use crdb_keys::layout;
use crdb_sql_catalog::{IndexLayout, KeyColumn, TableDesc};
use crdb_value::SqlType;
use prost::Message as _;

use super::pushable::Aggregation;
use super::wire::{
    AGGREGATES, Program, ProgramAggregate, ProgramColumn, ProgramGrouping, ProgramKeyColumn,
    ProgramProjection,
};
use super::wire_expr::ProgramExpr;
use crate::{EvalCtx, Expr};

/// The index that a scan reads.
#[derive(Clone, Copy, Debug)]
pub struct RowSource<'p> {
    pub table: &'p TableDesc,
    /// The secondary index, or `None` for the primary index.
    pub index: Option<&'p IndexLayout>,
}

impl RowSource<'_> {
    fn key(&self) -> &[KeyColumn] {
        self.index.map_or(&self.table.primary.key, |index| &index.key)
    }

    /// Whether the stored values have columns that are not `needed`.
    pub fn has_unneeded_columns(&self, needed: &[bool]) -> bool {
        let is_in_value = |at: usize| {
            self.index.is_none_or(|index| index.covered.get(at) == Some(&true))
                && self.key().iter().all(|part| part.column != at)
        };
        needed.iter().enumerate().any(|(at, is_needed)| !is_needed && is_in_value(at))
    }

    /// Describes the key up to the last of `columns` in it.
    fn key_columns(&self, columns: &[usize]) -> Vec<ProgramKeyColumn> {
        let describe = |(nth, part): (usize, &KeyColumn)| {
            let ty = match self.index {
                Some(index) => index.types.get(nth).copied(),
                None => self.table.columns.get(part.column).map(|column| column.spec.ty),
            };
            let position = columns.binary_search(&part.column).ok();
            ProgramKeyColumn {
                type_oid: ty.unwrap_or(SqlType::Unknown).oid(),
                descending: part.descending,
                position: position.and_then(|at| at.try_into().ok()),
            }
        };
        let mut key: Vec<_> = self.key().iter().enumerate().map(describe).collect();
        while key.pop_if(|column| column.position.is_none()).is_some() {}
        key
    }

    fn has_ordinal(&self) -> bool {
        let prefix = self.index.and_then(|index| index.prefixes.first());
        let parsed = prefix.and_then(|prefix| layout::parse_table_key(prefix));
        parsed.is_some_and(|(_, _, ordinal)| !ordinal.is_empty())
    }
}

/// The work that a program is to do. All its parts must be pushable.
#[derive(Clone, Copy, Debug)]
pub struct ProgramSpec<'p> {
    pub source: RowSource<'p>,
    /// The conjuncts of the filter.
    pub conditions: &'p [&'p Expr],
    /// For each column, whether the returned rows keep it. With `None` they keep all.
    pub projection: Option<&'p [bool]>,
    pub aggregation: Option<Aggregation<'p>>,
}

impl ProgramSpec<'_> {
    /// Encodes the program with the statement's parameters. Returns `None` if a constant cannot be
    /// computed or sent, see `ProgramExpr::bind`.
    pub fn encode(&self, eval: &EvalCtx<'_>) -> Option<Bytes> {
        let (table, columns) = (self.source.table, self.read_columns());
        let room = Cell::new(eval.env.node.limits.pushdown_bytes);
        let bind = |expr: &Expr| ProgramExpr::bind(expr, eval, &columns, &room);
        let conditions: Option<Vec<_>> = self.conditions.iter().copied().map(bind).collect();
        let describe = |at: &usize| {
            let column = table.columns.get(*at)?;
            // An index is built from whole rows, so its entries lack only NULLs.
            let missing = column.missing.clone().filter(|_| self.source.index.is_none());
            Some(ProgramColumn { id: column.id.into(), missing })
        };
        let projection = self.projection.map(|needed| {
            let kept = table.columns.iter().zip(needed).filter(|(_, is_needed)| **is_needed);
            ProgramProjection { ids: kept.map(|(column, _)| column.id.into()).collect() }
        });
        let program = Program {
            columns: columns.iter().map(describe).collect::<Option<_>>()?,
            key: self.source.key_columns(&columns),
            has_ordinal: self.source.has_ordinal(),
            filter: conditions?.into_iter().reduce(ProgramExpr::and),
            projection,
            grouping: match &self.aggregation {
                Some(aggregation) => Some(grouping(aggregation, &bind)?),
                None => None,
            },
        };
        Some(program.encode_to_vec().into())
    }

    /// Returns the positions of the columns that the expressions read, ascending.
    fn read_columns(&self) -> Vec<usize> {
        let mut columns = Vec::new();
        self.conditions.iter().for_each(|condition| condition.columns(&mut columns));
        if let Some(Aggregation { groups, aggs }) = self.aggregation {
            let inputs = aggs.iter().flat_map(|agg| agg.args.iter().chain(&agg.filter));
            groups.iter().chain(inputs).for_each(|expr| expr.columns(&mut columns));
        }
        columns.sort_unstable();
        columns.dedup();
        columns
    }
}

/// Encodes an aggregation. An aggregate with DISTINCT has no state: its inputs become further keys,
/// so that the gateway gets a row for each of their values.
fn grouping(
    aggregation: &Aggregation<'_>,
    bind: &impl Fn(&Expr) -> Option<ProgramExpr>,
) -> Option<ProgramGrouping> {
    let mut keys = aggregation.groups.iter().map(bind).collect::<Option<Vec<_>>>()?;
    let mut aggregates = Vec::new();
    let bind_optional = |expr: Option<&Expr>| expr.map_or(Some(None), |it| bind(it).map(Some));
    for agg in aggregation.aggs {
        if agg.distinct {
            for input in agg.args.iter().chain(&agg.filter) {
                keys.push(bind(input)?);
            }
            continue;
        }
        let (name, _) = AGGREGATES.iter().find(|(_, kind)| *kind == agg.kind)?;
        aggregates.push(ProgramAggregate {
            name: (*name).to_owned(),
            argument: bind_optional(agg.args.first())?,
            filter: bind_optional(agg.filter.as_ref())?,
        });
    }
    Some(ProgramGrouping { keys, aggregates })
}
