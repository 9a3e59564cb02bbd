//! The C and C++ sources that the RocksDB crates bundle.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde_json::Value;

/// The source directories of the crates that make up RocksDB.
pub(super) struct Sources {
    /// The directory of `librocksdb-sys`.
    pub(super) rocksdb: PathBuf,
    pub(super) lz4: PathBuf,
    pub(super) zstd: PathBuf,
    /// The name and version of each crate.
    pub(super) versions: Vec<String>,
    /// The version of RocksDB itself.
    pub(super) rocksdb_version: String,
}

impl Sources {
    /// Finds the crates in the output of `cargo metadata`.
    pub(super) fn find(metadata: &str) -> Result<Sources> {
        let metadata: Value = serde_json::from_str(metadata)?;
        let mut versions = Vec::new();
        let mut directory = |name: &str| -> Result<PathBuf> {
            let packages = metadata.get("packages").and_then(Value::as_array);
            let field = |package: &Value, field: &str| {
                package.get(field).and_then(Value::as_str).unwrap_or_default().to_owned()
            };
            let package = packages
                .and_then(|packages| packages.iter().find(|package| field(package, "name") == name))
                .with_context(|| format!("{name} is not among the dependencies"))?;
            versions.push(format!("{name} {}", field(package, "version")));
            let manifest = PathBuf::from(field(package, "manifest_path"));
            Ok(manifest.parent().context("a manifest is in a directory")?.to_owned())
        };
        let rocksdb = directory("librocksdb-sys")?;
        let lz4 = directory("lz4-sys")?.join("liblz4/lib");
        let zstd = directory("zstd-sys")?.join("zstd/lib");
        let own = versions.first().and_then(|version| version.split_once('+'));
        let rocksdb_version = own.context("librocksdb-sys names no RocksDB version")?.1.to_owned();
        Ok(Sources { rocksdb, lz4, zstd, versions, rocksdb_version })
    }
}
