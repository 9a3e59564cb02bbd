//! Tests of the optimizer: it changes no result, and its plans read few rows.

mod early_end;
mod equivalence;
mod existence;
mod explain;
mod generator;
mod guards;
mod index_expressions;
mod key_lists;
mod limit_fallback;
mod locking_subqueries;
mod lookup_fallback;
mod memory;
mod missing_statistics;
mod passes;
mod prefixes;
mod rows_read;
mod spans;
mod time_zones;
