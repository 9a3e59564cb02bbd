//! The catalog tables about extensions and languages.

use crdb_sql_catalog::extension::{AVAILABLE, PLPGSQL};
use crdb_sql_catalog::{DatabaseDesc, class};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::system_names::ROOT_OID;
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::acl::owner_oid;
use super::pg_catalog::table;
use super::types::INTERNAL_LANGUAGE;
use super::virtual_table::{VirtualTable, oid, text};

pub(super) const TABLES: &[VirtualTable] = &[
    table(
        class::EXTENSION,
        "pg_extension",
        &[
            ("oid", S::Oid),
            ("extname", S::Name),
            ("extowner", S::Oid),
            ("extnamespace", S::Oid),
            ("extrelocatable", S::Bool),
            ("extversion", S::Text),
            ("extconfig", S::Array(&S::Oid)),
            ("extcondition", S::Array(&S::Text)),
        ],
        installed,
    ),
    table(
        12_101,
        "pg_available_extensions",
        &[
            ("name", S::Name),
            ("default_version", S::Text),
            ("installed_version", S::Text),
            ("comment", S::Text),
        ],
        available,
    ),
    table(
        class::LANGUAGE,
        "pg_language",
        &[
            ("oid", S::Oid),
            ("lanname", S::Name),
            ("lanowner", S::Oid),
            ("lanispl", S::Bool),
            ("lanpltrusted", S::Bool),
            ("lanplcallfoid", S::Oid),
            ("laninline", S::Oid),
            ("lanvalidator", S::Oid),
            ("lanacl", S::Array(&S::Text)),
        ],
        languages,
    ),
];

/// The tables that exist only with the catalogs of PostgreSQL 15.
pub(super) const OF_VERSION_15: &[VirtualTable] = &[table(
    12_222,
    "pg_available_extension_versions",
    &[
        ("name", S::Name),
        ("version", S::Text),
        ("installed", S::Bool),
        ("superuser", S::Bool),
        ("trusted", S::Bool),
        ("relocatable", S::Bool),
        ("schema", S::Name),
        ("requires", S::Array(&S::Name)),
        ("comment", S::Text),
    ],
    versions,
)];

/// Returns the rows of `pg_available_extension_versions`, without what only a control file has.
fn versions(info: &SessionInfo) -> Result<Vec<Row>> {
    let rows = AVAILABLE.iter().map(|it| {
        let mut row =
            vec![text(it.name), text(it.version), Datum::Bool(is_installed(info, it.name))];
        row.extend([Datum::Null, Datum::Null, Datum::Bool(it.relocatable)]);
        row.extend([Datum::Null, Datum::Null, text(it.comment)]);
        row
    });
    Ok(rows.collect())
}

fn database(info: &SessionInfo) -> Option<&DatabaseDesc> {
    info.env.catalog.as_ref()?.database(&info.env.database).map(|it| &**it)
}

fn is_installed(info: &SessionInfo, name: &str) -> bool {
    database(info).is_some_and(|it| it.extension(name).is_ok())
}

fn installed(info: &SessionInfo) -> Result<Vec<Row>> {
    let Some(database) = database(info) else { return Ok(Vec::new()) };
    let rows = database.installed_extensions().iter().filter_map(|extension| {
        let it = extension.available()?;
        let mut row = vec![oid(it.oid), text(it.name), owner_oid(&database.access.database)];
        row.extend([oid(extension.schema), Datum::Bool(it.relocatable), text(it.version)]);
        row.extend([Datum::Null, Datum::Null]);
        Some(row)
    });
    Ok(rows.collect())
}

fn available(info: &SessionInfo) -> Result<Vec<Row>> {
    let rows = AVAILABLE.iter().map(|it| {
        let installed = if is_installed(info, it.name) { text(it.version) } else { Datum::Null };
        vec![text(it.name), text(it.version), installed, text(it.comment)]
    });
    Ok(rows.collect())
}

fn languages(info: &SessionInfo) -> Result<Vec<Row>> {
    let plpgsql = is_installed(info, PLPGSQL.name).then_some((PLPGSQL.oid, PLPGSQL.name, true));
    let all = [(INTERNAL_LANGUAGE, "internal", false)].into_iter().chain(plpgsql);
    let rows = all.map(|(id, name, is_procedural)| {
        let mut row = vec![oid(id), text(name), oid(ROOT_OID)];
        row.extend([is_procedural; 2].map(Datum::Bool));
        row.extend([oid(0), oid(0), oid(0), Datum::Null]);
        row
    });
    Ok(rows.collect())
}
