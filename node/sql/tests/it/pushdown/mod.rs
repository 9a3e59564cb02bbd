//! Tests of scans that push work down to the replicas and read several ranges at a time.

mod equivalence;
mod fixture;
mod format;
mod requests;
