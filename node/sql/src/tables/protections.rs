//! `crdb_internal.protected_timestamps`.

use crdb_keys::pretty::Pretty;
use crdb_sql_backup::{Backups, OwnerKind, Protection};
use crdb_sql_catalog::Need;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::virtual_table::text;

pub(super) const COLUMNS: [(&str, S); 5] = [
    ("owner_type", S::Text),
    ("owner_id", S::Int8),
    ("protected_from", S::TimestampTz),
    ("expires", S::TimestampTz),
    ("spans", S::Text),
];

pub(super) async fn rows(backups: &Backups, info: &SessionInfo) -> Result<Vec<Row>> {
    info.env.rights.check(&[Need::system(SystemPrivilege::ViewJob)])?;
    Ok(backups.list_protections().await?.iter().map(row).collect())
}

fn row(protection: &Protection) -> Row {
    let time =
        |nanos: u64| Datum::TimestampTz(i64::try_from(nanos / 1000).unwrap_or(i64::MAX).into());
    let spans = protection.spans.iter();
    let spans: Vec<String> =
        spans.map(|it| format!("[{}, {})", Pretty(&it.start), Pretty(&it.end))).collect();
    vec![
        text(match protection.kind() {
            OwnerKind::Job => "job",
            OwnerKind::Schedule => "schedule",
            OwnerKind::Collection => "collection",
            OwnerKind::Statement => "statement",
        }),
        Datum::Int(protection.owner),
        time(protection.timestamp.wall_nanos),
        protection.expires_nanos.map_or(Datum::Null, time),
        text(spans.join(", ")),
    ]
}
