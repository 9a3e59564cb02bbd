//! Extensions: those that are available, and those that a database has installed.
//!
//! Their functions are built in. Installing one gives the functions a schema, so that statements
//! and dumps name them as they would in PostgreSQL.

use std::sync::LazyLock;

use crdb_value::system_names::PG_CATALOG_OID;
use prost::Message;

/// An extension that can be installed.
pub struct AvailableExtension {
    /// pg_dump omits an extension with an OID below 16384, as part of every database.
    pub oid: u32,
    pub name: &'static str,
    pub version: &'static str,
    pub comment: &'static str,
    /// Whether it may be in a schema other than `pg_catalog`.
    pub relocatable: bool,
    /// Its functions, except those that PostgreSQL also has without it.
    pub(crate) functions: &'static [&'static str],
}

pub const PLPGSQL: AvailableExtension = AvailableExtension {
    oid: 13_559,
    name: "plpgsql",
    version: "1.0",
    comment: "PL/pgSQL procedural language",
    relocatable: false,
    functions: &[],
};

pub const AVAILABLE: &[AvailableExtension] = &[
    AvailableExtension {
        oid: 1_000_000_001,
        name: "pgcrypto",
        version: "1.3",
        comment: "cryptographic functions",
        relocatable: true,
        functions: &["crypt", "digest", "gen_random_bytes", "gen_salt", "hmac"],
    },
    PLPGSQL,
    AvailableExtension {
        oid: 1_000_000_002,
        name: "uuid-ossp",
        version: "1.1",
        comment: "generate universally unique identifiers (UUIDs)",
        relocatable: true,
        functions: &[
            "uuid_generate_v1",
            "uuid_generate_v1mc",
            "uuid_generate_v3",
            "uuid_generate_v4",
            "uuid_generate_v5",
            "uuid_nil",
            "uuid_ns_dns",
            "uuid_ns_oid",
            "uuid_ns_url",
            "uuid_ns_x500",
        ],
    },
];

impl AvailableExtension {
    /// Finds the extension whose schema may qualify a function.
    pub fn of_function(name: &str) -> Option<&'static Self> {
        let is_copy = |it: &Self| it.name == "pgcrypto" && name == "gen_random_uuid";
        AVAILABLE.iter().find(|it| it.functions.contains(&name) || is_copy(it))
    }

    /// Returns its record after CREATE EXTENSION.
    pub fn installed_in(&self, schema: u32) -> Extension {
        Extension { name: self.name.to_owned(), schema, comment: Some(self.comment.to_owned()) }
    }
}

/// The installed extensions of a database. Written from `Version::MIGRATIONS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Extensions {
    #[prost(message, repeated, tag = "1")]
    pub(super) installed: Vec<Extension>,
}

/// An installed extension.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Extension {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The OID of its schema.
    #[prost(uint32, tag = "2")]
    pub schema: u32,
    #[prost(string, optional, tag = "3")]
    pub comment: Option<String>,
}

impl Extension {
    pub fn available(&self) -> Option<&'static AvailableExtension> {
        AVAILABLE.iter().find(|it| it.name == self.name)
    }
}

/// The extensions of a new database.
pub(super) static INITIAL: LazyLock<Extensions> =
    LazyLock::new(|| Extensions { installed: vec![PLPGSQL.installed_in(PG_CATALOG_OID)] });
