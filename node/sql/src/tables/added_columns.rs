//! The columns that tables of `pg_catalog` have only with the catalogs of PostgreSQL 15. They
//! follow the columns of all dialects, so that `SELECT *` in the others does not change.

use std::sync::OnceLock;

use crdb_settings::Dialect;
use crdb_sql_catalog::collation::ICU_SUFFIX;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::system_names::PG_CATALOG;
use crdb_value::{Datum, Row, SqlType as S};

use super::virtual_table::{VirtualTable, int, oid, text};

type Column = (&'static str, S);

/// The further columns of one table.
struct Addition {
    table: &'static str,
    columns: &'static [Column],
    /// Returns the leading values of `columns` for a row. The others are NULL.
    values: fn(&SessionInfo, &[Datum]) -> Row,
}

const ADDITIONS: &[Addition] = &[
    Addition {
        table: "pg_attribute",
        columns: &[("attcacheoff", S::Int4)],
        values: |_, _| vec![int(-1)],
    },
    Addition {
        table: "pg_class",
        columns: &[("relallvisible", S::Int4), ("relrewrite", S::Oid)],
        values: |_, _| vec![Datum::Null, oid(0)],
    },
    Addition {
        table: "pg_collation",
        columns: &[
            ("collprovider", S::QChar),
            ("collisdeterministic", S::Bool),
            ("collcollate", S::Text),
            ("collctype", S::Text),
            ("colliculocale", S::Text),
            ("collversion", S::Text),
        ],
        values: collation,
    },
    Addition {
        table: "pg_constraint",
        columns: &[
            ("conpfeqop", S::Array(&S::Oid)),
            ("conppeqop", S::Array(&S::Oid)),
            ("conffeqop", S::Array(&S::Oid)),
            ("confdelsetcols", S::Array(&S::Int2)),
            ("conexclop", S::Array(&S::Oid)),
        ],
        values: nulls,
    },
    Addition {
        table: "pg_database",
        columns: &[
            ("datlocprovider", S::QChar),
            ("daticulocale", S::Text),
            ("datcollversion", S::Text),
        ],
        values: |_, _| vec![text("c")],
    },
    Addition {
        table: "pg_operator",
        columns: &[
            ("oprcanmerge", S::Bool),
            ("oprcanhash", S::Bool),
            ("oprcom", S::Oid),
            ("oprnegate", S::Oid),
            ("oprrest", S::Regproc),
            ("oprjoin", S::Regproc),
        ],
        values: nulls,
    },
    Addition {
        table: "pg_proc",
        columns: &[
            ("prosupport", S::Regproc),
            ("protrftypes", S::Array(&S::Oid)),
            ("prosqlbody", S::Text),
        ],
        values: |_, _| vec![oid(0)],
    },
    Addition {
        table: "pg_settings",
        columns: &[
            ("unit", S::Text),
            ("extra_desc", S::Text),
            ("context", S::Text),
            ("vartype", S::Text),
            ("source", S::Text),
            ("min_val", S::Text),
            ("max_val", S::Text),
            ("enumvals", S::Array(&S::Text)),
            ("boot_val", S::Text),
            ("reset_val", S::Text),
            ("sourcefile", S::Text),
            ("sourceline", S::Int4),
            ("pending_restart", S::Bool),
        ],
        values: setting,
    },
    Addition {
        table: "pg_stat_activity",
        columns: &[
            ("leader_pid", S::Int4),
            ("client_hostname", S::Text),
            ("backend_xid", S::Int8),
            ("backend_xmin", S::Int8),
            ("query_id", S::Int8),
        ],
        values: nulls,
    },
    Addition { table: "pg_type", columns: &[("typsubscript", S::Regproc)], values: nulls },
];

/// All columns of each table of [`ADDITIONS`].
static COLUMNS: [OnceLock<Vec<Column>>; ADDITIONS.len()] = [const { OnceLock::new() }; _];

impl Addition {
    fn extends(&self, table: &VirtualTable) -> bool {
        table.name == self.table && table.schema == PG_CATALOG
    }
}

/// Returns the columns that a table has in a dialect.
pub(super) fn columns(dialect: Dialect, table: &VirtualTable) -> &'static [Column] {
    if !dialect.rules().has_version_15_catalogs {
        return table.columns;
    }
    let found = ADDITIONS.iter().zip(&COLUMNS).find(|(it, _)| it.extends(table));
    found
        .map_or(table.columns, |(it, all)| all.get_or_init(|| [table.columns, it.columns].concat()))
}

/// Appends the values of the further columns to the rows of a table.
pub(super) fn extend(info: &SessionInfo, table: &VirtualTable, rows: &mut [Row]) {
    let Some(addition) = ADDITIONS.iter().find(|it| it.extends(table)) else { return };
    for row in rows {
        let mut values = (addition.values)(info, row.as_slice());
        values.resize(addition.columns.len(), Datum::Null);
        row.append(&mut values);
    }
}

fn nulls(_: &SessionInfo, _: &[Datum]) -> Row {
    Vec::new()
}

fn collation(_: &SessionInfo, row: &[Datum]) -> Row {
    let name = row.get(1).and_then(|it| it.as_str());
    if let Some(locale) = name.and_then(|it| it.strip_suffix(ICU_SUFFIX)) {
        return vec![text("i"), Datum::Bool(true), Datum::Null, Datum::Null, text(locale)];
    }
    let (provider, locale) = match name {
        Some("default") => ("d", Datum::Null),
        Some("POSIX") => ("c", text("POSIX")),
        _ => ("c", text("C")),
    };
    vec![text(provider), Datum::Bool(true), locale.clone(), locale]
}

fn setting(info: &SessionInfo, row: &[Datum]) -> Row {
    let name = row.first().and_then(|it| it.as_str()).unwrap_or_default();
    let Some(mut values) = info.env.vars.describe(name) else { return Vec::new() };
    values.extend([Datum::Null, Datum::Null, Datum::Bool(false)]);
    values
}
