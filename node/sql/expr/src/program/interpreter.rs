//! The execution of scan programs on a replica.

use bytes::Bytes;
use crdb_sql_catalog::encoding::{ColumnDecoder, KeyField, is_released_value, project_value};
use crdb_storage::evaluate::{ProcessedRow, ScanInterpreter, ScanProgram};
use crdb_value::{Datum, Result, Row, RowMap, SqlError, SqlType};
use prost::Message as _;

use super::pushable::{is_pushable, is_pushable_filter};
use super::wire::{
    AGGREGATES, Program, ProgramAggregate, ProgramColumn, ProgramError, ProgramGroup,
    ProgramGrouping, ProgramKeyColumn, ProgramOutput, put_partial,
};
use super::wire_expr::{ProgramExpr, decode_value};
use crate::func::agg::{Accumulator, AggKind};
use crate::{Env, EvalCtx, Expr, row_memory};

/// The bytes of a program that count as one more operation per row. Long lists and patterns take
/// time that the number of operations does not show.
const BYTES_PER_OPERATION: usize = 64;

/// The loader of scan programs.
pub struct Interpreter {
    /// An environment without a session, of which programs read only the limits.
    pub env: Env,
}

impl ScanInterpreter for Interpreter {
    fn load(&self, bytes: &[u8]) -> std::result::Result<Box<dyn ScanProgram + '_>, String> {
        let program = Program::decode(bytes).map_err(|error| error.to_string())?;
        let width = program.columns.len();
        let filter = program.filter.as_ref().map(|filter| {
            filter.to_expr(width).filter(is_pushable_filter).ok_or("its filter is malformed")
        });
        let grouping = program
            .grouping
            .as_ref()
            .map(|grouping| Grouping::load(grouping, width).ok_or("its aggregation is malformed"));
        Ok(Box::new(RunningProgram {
            eval: EvalCtx::new(&self.env),
            operations: operations(&program) + (bytes.len() / BYTES_PER_OPERATION) as u64,
            decoder: decoder(&program).ok_or("its columns are malformed")?,
            filter: filter.transpose()?,
            grouping: grouping.transpose()?,
            projection: program.projection.map(|projection| projection.ids),
            row: Row::new(),
            projected: Vec::new(),
            returned_rows: 0,
            has_undecided_rows: false,
        }))
    }
}

fn decoder(program: &Program) -> Option<ColumnDecoder> {
    let column = |column: &ProgramColumn| {
        Some((column.id, column.missing.as_deref().map_or(Some(Datum::Null), decode_value)?))
    };
    let field = |column: &ProgramKeyColumn| {
        Some(KeyField {
            ty: SqlType::from_stored_oid(column.type_oid)?,
            descending: column.descending,
            position: column.position.map(|at| at as usize),
        })
    };
    Some(ColumnDecoder {
        has_ordinal: program.has_ordinal,
        key: program.key.iter().map(field).collect::<Option<_>>()?,
        columns: program.columns.iter().map(column).collect::<Option<_>>()?,
    })
}

/// Counts the operations per row: the decoding, the expressions, the keys and the aggregates.
fn operations(program: &Program) -> u64 {
    let mut count = 1 + program.filter.as_ref().map_or(0, ProgramExpr::operations);
    if let Some(ProgramGrouping { keys, aggregates }) = &program.grouping {
        let inputs = aggregates.iter().flat_map(|it| it.argument.iter().chain(&it.filter));
        count += (keys.len() + aggregates.len()) as u64;
        count += keys.iter().chain(inputs).map(ProgramExpr::operations).sum::<u64>();
    }
    count
}

/// A program and its state during one response.
struct RunningProgram<'a> {
    eval: EvalCtx<'a>,
    operations: u64,
    decoder: ColumnDecoder,
    filter: Option<Expr>,
    grouping: Option<Grouping>,
    projection: Option<Vec<u64>>,
    /// The current row and its projected value, kept for their allocations.
    row: Row,
    projected: Vec<u8>,
    returned_rows: u64,
    has_undecided_rows: bool,
}

impl RunningProgram<'_> {
    /// Filters and aggregates a row, and returns whether the gateway needs it.
    #[inline]
    fn is_returned(&mut self, key: &[u8], value: &[u8]) -> Result<bool> {
        self.decoder.decode_into(&mut self.row, key, value)?;
        if let Some(filter) = &self.filter
            && !filter.eval_bool(&self.eval, &self.row)?
        {
            return Ok(false);
        }
        match &mut self.grouping {
            Some(grouping) => grouping.add(&self.eval, &self.row, self.returned_rows),
            None => Ok(true),
        }
    }
}

impl ScanProgram for RunningProgram<'_> {
    fn operations(&self) -> u64 {
        self.operations
    }

    fn process<'r>(&'r mut self, key: &[u8], value: &'r [u8]) -> ProcessedRow<'r> {
        let is_returned = self.is_returned(key, value).unwrap_or_else(|_| {
            self.has_undecided_rows = true;
            true
        });
        let held_bytes = self.grouping.as_ref().map_or(0, |grouping| grouping.bytes);
        if !is_returned {
            return ProcessedRow { value: None, held_bytes };
        }
        self.returned_rows += 1;
        // A damaged value is returned as it is, for the gateway to report.
        let value = match &self.projection {
            Some(ids) if project_value(&mut self.projected, value, ids).is_ok() => &self.projected,
            _ => value,
        };
        ProcessedRow { value: Some(value), held_bytes }
    }

    fn finish(self: Box<Self>) -> Bytes {
        let output = self.grouping.map(Grouping::finish).unwrap_or_default();
        let output = ProgramOutput { has_undecided_rows: self.has_undecided_rows, ..output };
        output.encode_to_vec().into()
    }
}

struct Aggregate {
    kind: AggKind,
    argument: Option<Expr>,
    filter: Option<Expr>,
}

struct Group {
    /// The index of its first row among the returned rows.
    row: u64,
    /// The states over its other rows. Empty until there is one.
    states: Vec<Accumulator>,
}

/// The hash table of a partial aggregation.
#[derive(Default)]
struct Grouping {
    keys: Vec<Expr>,
    aggregates: Vec<Aggregate>,
    index: RowMap<usize>,
    groups: Vec<Group>,
    /// The memory of `index` and `groups`.
    bytes: usize,
    /// The key of the current row, kept for its allocation.
    key: Row,
    /// The input of each aggregate for the current row, or `None` if its FILTER rejects the row.
    inputs: Vec<Option<Datum>>,
    aggregated_rows: u64,
    error: Option<SqlError>,
}

impl Grouping {
    fn load(wire: &ProgramGrouping, width: usize) -> Option<Self> {
        let expr = |wire: &ProgramExpr| wire.to_expr(width).filter(is_pushable);
        let optional = |wire: &Option<_>| wire.as_ref().map_or(Some(None), |it| expr(it).map(Some));
        let aggregate = |wire: &ProgramAggregate| {
            let (_, kind) = AGGREGATES.iter().find(|(name, _)| *name == wire.name)?;
            let (argument, filter) = (optional(&wire.argument)?, optional(&wire.filter)?);
            Some(Aggregate { kind: *kind, argument, filter })
        };
        Some(Self {
            keys: wire.keys.iter().map(expr).collect::<Option<_>>()?,
            aggregates: wire.aggregates.iter().map(aggregate).collect::<Option<_>>()?,
            ..Self::default()
        })
    }

    /// Adds a row to its group, or starts the group and returns true. The row is then to be
    /// returned, at `index`. After an error, the row is in no state.
    #[inline]
    fn add(&mut self, eval: &EvalCtx<'_>, row: &[Datum], index: u64) -> Result<bool> {
        self.key.clear();
        for key in &self.keys {
            self.key.push(key.eval(eval, row)?);
        }
        let at = if self.keys.is_empty() { Some(0) } else { self.index.get(&self.key).copied() };
        let Some(group) = at.and_then(|at| self.groups.get_mut(at)) else {
            self.bytes += row_memory(&self.key) + size_of::<(usize, Group)>();
            self.index.insert(self.key.clone(), self.groups.len());
            self.groups.push(Group { row: index, states: Vec::new() });
            return Ok(true);
        };
        self.inputs.clear();
        for Aggregate { argument, filter, .. } in &self.aggregates {
            self.inputs.push(match (filter, argument) {
                (Some(filter), _) if !filter.eval_bool(eval, row)? => None,
                (_, Some(argument)) => Some(argument.eval(eval, row)?),
                (_, None) => Some(Datum::Null),
            });
        }
        // The gateway may be of a release that cannot decode the timestamp of a late date.
        let is_new = |it: &Datum| matches!(it, Datum::Timestamp(_)) && !is_released_value(it);
        if self.inputs.iter().flatten().any(is_new) {
            return Err(SqlError::unsupported("aggregating a late timestamp on a replica"));
        }
        if group.states.is_empty() {
            // Only the final result depends on the types.
            let new =
                |it: &Aggregate| Accumulator::new(it.kind, SqlType::Unknown, SqlType::Unknown);
            group.states = self.aggregates.iter().map(new).collect();
            self.bytes += size_of_val(&*group.states);
        }
        for (state, input) in group.states.iter_mut().zip(&self.inputs) {
            let Some(input) = input else { continue };
            let args = std::slice::from_ref(input);
            self.bytes += state.growth(args);
            if let Err(error) = state.add(eval, args) {
                self.error.get_or_insert(error);
            }
        }
        self.aggregated_rows += 1;
        Ok(false)
    }

    fn finish(self) -> ProgramOutput {
        let encode = |group: Group| {
            let mut states = Vec::new();
            group.states.into_iter().for_each(|it| put_partial(&mut states, it.into_partial()));
            ProgramGroup { row: group.row, states }
        };
        let groups = self.groups.into_iter().filter(|group| !group.states.is_empty());
        let error = self.error.map(|error| ProgramError {
            code: error.code.as_str().to_owned(),
            message: error.message.clone(),
        });
        let (groups, aggregated_rows) = (groups.map(encode).collect(), self.aggregated_rows);
        ProgramOutput { groups, error, aggregated_rows, has_undecided_rows: false }
    }
}
