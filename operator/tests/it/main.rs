//! The integration tests of the operator that need no other program.

mod samples;
