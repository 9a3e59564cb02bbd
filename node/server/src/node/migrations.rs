//! The migrations of the cluster versions.
//!
//! No version up to the newest rewrites data: each only adds formats, and every older format keeps
//! its reader.

use crdb_sql::Migration;

/// Returns the migrations of this binary.
pub(crate) fn all() -> Vec<Box<dyn Migration>> {
    #[cfg(feature = "test-clock")]
    if let Some(dir) = std::env::var_os(test_migration::VARIABLE) {
        return vec![Box::new(test_migration::TestMigration(dir.into()))];
    }
    Vec::new()
}

#[cfg(feature = "test-clock")]
mod test_migration {
    use std::path::PathBuf;

    use bytes::Bytes;
    use crdb_settings::Version;
    use crdb_sql::{Migration, Result, SqlError};
    use futures::future::BoxFuture;

    /// The environment variable with the migration's directory.
    pub(super) const VARIABLE: &str = "CRDB_TEST_MIGRATION";
    const PARTS: usize = 2;

    /// A migration of the first version with jobs. Part N fails until the directory has the file N.
    pub(super) struct TestMigration(pub(super) PathBuf);

    impl Migration for TestMigration {
        fn version(&self) -> Version {
            Version::INDEXES
        }

        fn description(&self) -> &'static str {
            "test migration"
        }

        fn run_from(&self, checkpoint: Bytes) -> BoxFuture<'_, Result<Option<Bytes>>> {
            let part = checkpoint.len() + 1;
            Box::pin(std::future::ready(match self.0.join(part.to_string()).exists() {
                true => Ok((part < PARTS).then(|| vec![0; part].into())),
                false => Err(SqlError::internal(format!("part {part} is not allowed yet"))),
            }))
        }
    }
}
