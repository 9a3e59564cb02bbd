//! Collations: those that compare by bytes, and those of languages.
//!
//! All are deterministic, so equality, hashes and stored keys are always those of the bytes.

use std::sync::LazyLock;

use crdb_settings::Dialect;
use crdb_sqlfront::ast;
use crdb_value::system_names::{DEFAULT_COLLATION, PG_CATALOG};
use crdb_value::{Result, SqlError, SqlState, SqlType};
use prost::Message;

/// The OID of the collation "C".
pub const C_COLLATION: u32 = 950;

/// The name and OID of each collation that compares by bytes. Descriptors store the OIDs.
const BYTE_ORDERS: [(&str, u32); 4] =
    [("default", DEFAULT_COLLATION), ("C", C_COLLATION), ("POSIX", 951), ("ucs_basic", 12_340)];

/// The OID of the first collation of a language.
const FIRST_LANGUAGE: u32 = 12_342;
/// The end of the name of a language's collation, after its locale.
pub const ICU_SUFFIX: &str = "-x-icu";

/// The names of the collations of languages, in the order of their OIDs. Descriptors store those,
/// so the list of locales may only grow at its end. A `!` reserves the OID of a locale that ICU4X
/// would order by the rules of another.
static LANGUAGES: LazyLock<Vec<Option<String>>> = LazyLock::new(|| {
    let locales = include_str!("icu_locales.txt").split_whitespace();
    locales.map(|it| (!it.starts_with('!')).then(|| format!("{it}{ICU_SUFFIX}"))).collect()
});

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

/// Lists the name and OID of every collation.
pub fn all() -> impl Iterator<Item = (&'static str, u32)> {
    let languages = LANGUAGES.iter().zip(FIRST_LANGUAGE..);
    BYTE_ORDERS.into_iter().chain(languages.filter_map(|(name, oid)| Some((name.as_deref()?, oid))))
}

/// Whether a collation is that of a language.
pub fn is_language(oid: u32) -> bool {
    oid >= FIRST_LANGUAGE
}

/// Whether a value of this type has a collation. An untyped literal has, since it may be text.
pub fn is_collatable(ty: SqlType) -> bool {
    ty == SqlType::Unknown || ty.element().is_string() && ty.element() != SqlType::QChar
}

/// Returns the error for COLLATE on a type that has no collation.
pub fn not_collatable_error(ty: SqlType, name: &ast::ObjectName) -> SqlError {
    let message = format!("collations are not supported by type {ty}");
    SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_position(name.pos().0)
}

/// Resolves a collation to its OID.
pub fn find(name: &ast::ObjectName) -> Result<u32> {
    let written = name.last().as_str();
    let is_built_in = name.parts.iter().rev().nth(1).is_none_or(|it| it.value == PG_CATALOG);
    let found = BYTE_ORDERS.into_iter().find(|(it, _)| it.eq_ignore_ascii_case(written));
    let found = found.or_else(|| all().find(|(it, _)| *it == written));
    found.filter(|_| is_built_in).map(|(_, oid)| oid).ok_or_else(|| {
        SqlError::unsupported(format!("collation \"{written}\""))
            .with_hint("pg_collation lists the collations, such as \"C\" and \"de-DE-x-icu\".")
            .with_position(name.pos().0)
    })
}

/// Resolves the COLLATE clause of a column of type `ty`. Returns `None` for the default,
/// unless the column is a `name`, which has the collation "C" without the clause.
pub fn of_column(name: Option<&ast::ObjectName>, ty: SqlType) -> Result<Option<u32>> {
    let Some(name) = name else { return Ok(None) };
    let oid = find(name)?;
    if !ty.element().is_string() || is_language(oid) && !is_collatable(ty) {
        return Err(not_collatable_error(ty, name));
    }
    Ok(Some(oid).filter(|oid| *oid != DEFAULT_COLLATION || ty.element() == SqlType::Name))
}

/// Returns the name of a collation.
pub fn name(oid: u32) -> Option<&'static str> {
    match oid.checked_sub(FIRST_LANGUAGE) {
        Some(at) => LANGUAGES.get(at as usize)?.as_deref(),
        None => BYTE_ORDERS.iter().find(|(_, it)| *it == oid).map(|(name, _)| *name),
    }
}

/// Returns the OID that the catalog shows for a value of type `ty` with a column's `collation`.
/// A dump has a COLLATE clause only where that differs from the OID of the type.
pub fn shown_oid(collation: Option<u32>, ty: SqlType, dialect: Dialect) -> u32 {
    collation.unwrap_or(match ty {
        SqlType::Name if dialect.rules().has_postgres_catalogs => C_COLLATION,
        _ if ty.is_string() => DEFAULT_COLLATION,
        _ => 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_oids_keep_their_languages() {
        let names = [12_342, 13_147].map(name);
        assert_eq!(names, [Some("und-x-icu"), Some("zu-ZA-x-icu")]);
    }
}
