//! Tests of the optimizer: it changes no result, and its plans read few rows.

mod equivalence;
mod generator;
mod rows_read;
