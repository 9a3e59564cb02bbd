//! The wire format of scan programs and of their output.

use bytes::Bytes;
use crdb_sql_catalog::encoding::{put_datum, take_datum};
use crdb_value::{Datum, Decimal, Result, Semantics, SqlError, SqlState};
use prost::Message as _;

use super::wire_expr::ProgramExpr;
use crate::func::agg::{AggKind, PartialState};

/// The program of a scan request. Sent from `Version::SCALE` on.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Program {
    /// The columns that the expressions read, by ascending id. They refer to them by position.
    #[prost(message, repeated, tag = "1")]
    pub(super) columns: Vec<ProgramColumn>,
    /// The leading columns of the key, up to the last that the expressions read.
    #[prost(message, repeated, tag = "2")]
    pub(super) key: Vec<ProgramKeyColumn>,
    /// Whether the key's columns follow the ordinal of a partition.
    #[prost(bool, tag = "3")]
    pub(super) has_ordinal: bool,
    #[prost(message, optional, tag = "4")]
    pub(super) filter: Option<ProgramExpr>,
    /// If absent, rows are returned whole.
    #[prost(message, optional, tag = "5")]
    pub(super) projection: Option<ProgramProjection>,
    #[prost(message, optional, tag = "6")]
    pub(super) grouping: Option<ProgramGrouping>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProgramColumn {
    #[prost(uint64, tag = "1")]
    pub(super) id: u64,
    /// The encoded value of the column in rows that lack it, if that is not NULL.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(super) missing: Option<Bytes>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProgramKeyColumn {
    #[prost(uint32, tag = "1")]
    pub(super) type_oid: u32,
    #[prost(bool, tag = "2")]
    pub(super) descending: bool,
    /// Its position in `Program::columns`, if it is read.
    #[prost(uint32, optional, tag = "3")]
    pub(super) position: Option<u32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProgramProjection {
    /// The ids of the columns that returned rows keep, ascending.
    #[prost(uint64, repeated, tag = "1")]
    pub(super) ids: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProgramGrouping {
    #[prost(message, repeated, tag = "1")]
    pub(super) keys: Vec<ProgramExpr>,
    #[prost(message, repeated, tag = "2")]
    pub(super) aggregates: Vec<ProgramAggregate>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProgramAggregate {
    /// A name from [`AGGREGATES`].
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, optional, tag = "2")]
    pub(super) argument: Option<ProgramExpr>,
    #[prost(message, optional, tag = "3")]
    pub(super) filter: Option<ProgramExpr>,
}

/// The aggregates by their names on the wire.
pub(super) const AGGREGATES: &[(&str, AggKind)] = &[
    ("count_rows", AggKind::CountRows),
    ("count", AggKind::Count),
    ("sum", AggKind::Sum),
    ("avg", AggKind::Avg),
    ("min", AggKind::Min(Semantics::Cockroach)),
    ("max", AggKind::Max(Semantics::Cockroach)),
    ("bool_and", AggKind::BoolAnd),
    ("bool_or", AggKind::BoolOr),
    ("bit_and", AggKind::BitAnd),
    ("bit_or", AggKind::BitOr),
    ("stddev_samp", AggKind::StddevSamp),
    ("stddev_pop", AggKind::StddevPop),
    ("var_samp", AggKind::VarSamp),
    ("var_pop", AggKind::VarPop),
    ("any_not_null", AggKind::AnyNotNull),
    ("min 0.2", AggKind::Min(Semantics::Postgres)),
    ("max 0.2", AggKind::Max(Semantics::Postgres)),
];

/// The output of a program for one response. Sent from `Version::SCALE` on.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ProgramOutput {
    /// Whether a row was returned because the filter could not be evaluated on it. Otherwise all
    /// returned rows have passed the filter.
    #[prost(bool, tag = "1")]
    pub has_undecided_rows: bool,
    /// The groups with more than one row, in the order of their returned rows.
    #[prost(message, repeated, tag = "2")]
    pub groups: Vec<ProgramGroup>,
    /// The error of an accumulator, such as an overflow, after which its state is lost.
    #[prost(message, optional, tag = "3")]
    pub(super) error: Option<ProgramError>,
    /// The number of rows that went into states and were not returned.
    #[prost(uint64, tag = "4")]
    pub aggregated_rows: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ProgramGroup {
    /// The index of the group's first row among the returned rows.
    #[prost(uint64, tag = "1")]
    pub row: u64,
    /// The state of each aggregate over the group's other rows, see [`put_partial`].
    #[prost(bytes = "vec", tag = "2")]
    pub states: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProgramError {
    #[prost(string, tag = "1")]
    pub(super) code: String,
    #[prost(string, tag = "2")]
    pub(super) message: String,
}

impl ProgramOutput {
    /// Decodes the output of a program, or returns the error that it reports.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let output = Self::decode(bytes).map_err(invalid_output)?;
        let Some(error) = output.error else { return Ok(output) };
        Err(match SqlState::find(&error.code) {
            Some(code) => SqlError::new(code, error.message),
            None => invalid_output(format!("error {}: {}", error.code, error.message)),
        })
    }
}

fn invalid_output(why: impl std::fmt::Display) -> SqlError {
    SqlError::internal(format!("the output of a scan program is invalid: {why}"))
}

/// Appends the state of an aggregate, as six values in the encoding of columns.
pub(super) fn put_partial(out: &mut Vec<u8>, state: PartialState) {
    #[expect(clippy::cast_possible_truncation, reason = "the sum is sent in two halves")]
    let (high, low) = ((state.int_sum >> 64) as i64, state.int_sum as i64);
    let decimal = |sum: Option<Decimal>| sum.map_or(Datum::Null, Datum::decimal);
    let ints = [state.count, high, low].map(Datum::Int);
    let others = [decimal(state.decimal), decimal(state.decimal_squares), state.value];
    ints.iter().chain(&others).for_each(|value| put_datum(out, value));
}

/// Reads what `put_partial` wrote.
pub fn take_partial(input: &mut &[u8]) -> Result<PartialState> {
    let mut int = || match take_datum(input)? {
        Datum::Int(value) => Ok(value),
        _ => Err(invalid_output("a count or sum is not an integer")),
    };
    let (count, high, low) = (int()?, int()?, int()?);
    let mut decimal = || match take_datum(input)? {
        Datum::Null => Ok(None),
        Datum::Decimal(value) => Ok(Some(value)),
        _ => Err(invalid_output("a sum is not a decimal")),
    };
    let (decimal, decimal_squares) = (decimal()?, decimal()?);
    let int_sum = i128::from(high) << 64 | i128::from(low.cast_unsigned());
    Ok(PartialState { count, int_sum, decimal, decimal_squares, value: take_datum(input)? })
}
