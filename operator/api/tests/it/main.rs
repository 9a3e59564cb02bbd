//! The integration tests of the API crate.

mod crd_files;
mod released_schema;
