//! The PostgreSQL and CockroachDB versions that clients are shown.

/// The PostgreSQL version reported to clients: the oldest that all common frameworks accept.
pub(crate) const POSTGRES_VERSION: &str = "14.0";

/// The CockroachDB version reported to clients, by which they choose a dialect.
pub const CRDB_VERSION: &str = "v25.2.0";

/// Returns the result of `version()`, which drivers parse. CockroachDB drivers expect its name,
/// edition and a three-part version at the start. Others search for `PostgreSQL` and a version.
pub fn version_text(build_tag: &str) -> String {
    format!(
        "CockroachDB CCL {CRDB_VERSION} (crdb {build_tag}, compatible with PostgreSQL \
         {POSTGRES_VERSION})"
    )
}

/// Returns the result of `version()` in a PostgreSQL dialect. It does not mention CockroachDB,
/// because frameworks search for that word.
pub(crate) fn postgres_version_text(version: &str, build_tag: &str) -> String {
    format!("PostgreSQL {version} (crdb {build_tag}), 64-bit")
}
