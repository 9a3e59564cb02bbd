//! The usage counters of scans.

use crdb_sql_plan::physical::{Access, Scan};
use crdb_sql_runtime::usage::{UsageCounter, UsageKey};

use crate::ExecCtx;

/// Counts the start of a scan. `is_narrowed` says that it looks up the keys of a join.
pub(super) fn count_scan(ctx: &ExecCtx<'_>, scan: &Scan, is_narrowed: bool) {
    let table = scan.table.id;
    let key = match &scan.access {
        Access::Index(index) => UsageKey::secondary_index(table, index.layout.desc.oid),
        Access::Primary if scan.is_full() && !is_narrowed => {
            UsageKey::new(UsageCounter::FullScans, table)
        }
        Access::Primary => UsageKey::new(UsageCounter::IndexScans, table),
        // Each branch is a scan of its own.
        Access::Union(_) => return,
    };
    ctx.info.effects.usage.add(key, 1);
}
