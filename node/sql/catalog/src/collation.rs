//! Collations. All that exist compare by bytes, so a column keeps its own only to show it.

use crdb_sqlfront::ast;
use crdb_value::system_names::{DEFAULT_COLLATION, PG_CATALOG};
use crdb_value::{Result, SqlError, SqlState, SqlType};
use prost::Message;

/// The name and OID of each collation. Descriptors store the OIDs.
pub const COLLATIONS: [(&str, u32); 4] =
    [("default", DEFAULT_COLLATION), ("C", 950), ("POSIX", 951), ("ucs_basic", 12_340)];

/// The locale of a database that names none: Unicode strings that compare by bytes.
pub const DEFAULT_LOCALE: &str = "C.UTF-8";

/// The LC_COLLATE and LC_CTYPE of CREATE DATABASE. Every accepted locale compares by bytes.
/// Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Locale {
    #[prost(string, optional, tag = "1")]
    pub collate: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub ctype: Option<String>,
}

impl Locale {
    /// Returns `datcollate` and `datctype`.
    pub fn names(&self) -> [&str; 2] {
        [&self.collate, &self.ctype].map(|it| it.as_deref().unwrap_or(DEFAULT_LOCALE))
    }
}

/// Resolves a collation to its OID.
pub fn find(name: &ast::ObjectName) -> Result<u32> {
    let written = name.last().as_str();
    let is_built_in = name.parts.iter().rev().nth(1).is_none_or(|it| it.value == PG_CATALOG);
    let found = COLLATIONS.iter().find(|(it, _)| is_built_in && it.eq_ignore_ascii_case(written));
    found.map(|(_, oid)| *oid).ok_or_else(|| {
        SqlError::unsupported(format!("collation \"{written}\""))
            .with_hint("Text is compared by its bytes, as under COLLATE \"C\".")
            .with_position(name.pos().0)
    })
}

/// Resolves the COLLATE clause of a column of type `ty`. Returns `None` for the default.
pub fn of_column(name: Option<&ast::ObjectName>, ty: SqlType) -> Result<Option<u32>> {
    let Some(name) = name else { return Ok(None) };
    let oid = find(name)?;
    let element = if let SqlType::Array(element) = ty { *element } else { ty };
    if !element.is_string() {
        let message = format!("collations are not supported by type {ty}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_position(name.pos().0));
    }
    Ok(Some(oid).filter(|oid| *oid != DEFAULT_COLLATION))
}

/// Returns the name of a collation.
pub fn name(oid: u32) -> Option<&'static str> {
    COLLATIONS.iter().find(|(_, it)| *it == oid).map(|(name, _)| *name)
}

/// Returns the OID that the catalog shows for a value of type `ty` with a column's `collation`.
pub fn shown_oid(collation: Option<u32>, ty: SqlType) -> u32 {
    collation.unwrap_or(if ty.is_string() { DEFAULT_COLLATION } else { 0 })
}
