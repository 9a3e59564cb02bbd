//! The integration tests of the API crate.

mod crd_files;
mod reference;
mod released_programs;
mod released_schema;
