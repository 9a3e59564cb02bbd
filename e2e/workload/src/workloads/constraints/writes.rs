//! The initial rows, and random writes that use constraints, cascades and indexes.

use rand::RngExt as _;
use rand::rngs::StdRng;
use serde::Serialize;

use super::schema::{Level, SHARED_VALUES};

/// A statement with its parameters, so that prepared statements outlive schema changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Write {
    pub(super) sql: String,
    pub(super) parameters: Vec<i64>,
}

/// The values of an inserted row. The parameter 0 stands for NULL.
const VALUES: &str = "($1, nullif($2::INT8, 0), nullif($3::INT8, 0), nullif($4::INT8, 0), \
                      $5, $6, nullif($7::INT8, 0), 't' || $8::INT8::TEXT)";
const OVERWRITE: &str = "ON CONFLICT (id) DO UPDATE SET parent = excluded.parent, \
                         other = excluded.other, a = excluded.a, b = excluded.b, u = excluded.u";

/// Returns the statement that fills a table with rows that satisfy every rule.
pub(super) fn preload(level: Level, prefix: &str) -> String {
    let (table, last, parents) = (level.table(prefix), level.last_id(), Level::Top.last_id());
    format!(
        "INSERT INTO {table} SELECT i, i % {parents} + 1, i % {parents} + 1, NULL, i % 10, 9, \
         i * 100, 't0' FROM generate_series(1, {last}) i"
    )
}

/// Draws a write. If `is_hostile`, its values are likely to violate the constraints that come and
/// go. Any write may violate a permanent one.
pub(super) fn draw(rng: &mut StdRng, prefix: &str, is_hostile: bool) -> Write {
    let level = match rng.random_range(0..7) {
        0 => Level::Top,
        1..4 => Level::Middle,
        _ => Level::Bottom,
    };
    let (table, top) = (level.table(prefix), Level::Top.last_id());
    let (id, new_id) =
        (rng.random_range(1..=level.last_id()), rng.random_range(1..=level.last_id()));
    let parents = if level == Level::Bottom { Level::Middle.last_id() } else { top };
    let parent = if rng.random_bool(0.2) { 0 } else { rng.random_range(1..=parents) };
    let code = match level {
        Level::Top => rng.random_range(1..=top * 3 / 2),
        _ => rng.random_range(-top..=top).max(0),
    };
    let (a, tag) = (rng.random_range(0..10), rng.random_range(0..50));
    let (other, b, u) = if is_hostile {
        (rng.random_range(0..=top + 4), rng.random_range(0..10), rng.random_range(0..SHARED_VALUES))
    } else {
        (0, rng.random_range(a..10), id * 100 + rng.random_range(0..3))
    };
    let row = vec![id, parent, code, other, a, b, u, tag];
    let update = |rest: &str| format!("UPDATE {table} SET {rest}");
    let may_scan = rng.random_bool(0.2);
    let (sql, parameters) = match rng.random_range(0..24) {
        0..8 => (format!("INSERT INTO {table} VALUES {VALUES} {OVERWRITE}"), row),
        8..11 => (format!("INSERT INTO {table} VALUES {VALUES} ON CONFLICT DO NOTHING"), row),
        11 => (format!("INSERT INTO {table} VALUES {VALUES}"), row),
        12 | 13 => (update("a = $2, b = $3 WHERE id = $1"), vec![id, a, b]),
        14 => (update("u = nullif($2::INT8, 0) WHERE id = $1"), vec![id, u]),
        15 => (update("code = nullif($2::INT8, 0) WHERE id = $1"), vec![id, code]),
        16 => (update("other = nullif($2::INT8, 0) WHERE id = $1"), vec![id, other]),
        17 => (update("parent = nullif($2::INT8, 0) WHERE id = $1"), vec![id, parent]),
        18 => (update("id = $2, u = NULL WHERE id = $1"), vec![id, new_id]),
        // These use whichever index exists. Without one they conflict with every other writer, so
        // they are rare.
        19 if may_scan => {
            (update("tag = 't' || $3::INT8::TEXT WHERE a = $1 AND b = $2"), vec![a, b, tag])
        }
        20 if may_scan => (update("a = (a + 1) % 10, b = 9 WHERE parent = $1"), vec![parent]),
        21 if may_scan => (format!("DELETE FROM {table} WHERE u = $1"), vec![u]),
        19..22 => (update("tag = NULL WHERE id = $1"), vec![id]),
        _ => (format!("DELETE FROM {table} WHERE id = $1"), vec![id]),
    };
    Write { sql, parameters }
}
