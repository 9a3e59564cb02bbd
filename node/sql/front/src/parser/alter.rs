//! Parsing of CANCEL, PAUSE and RESUME, and of the supported forms of ALTER TABLE, INDEX, RANGE,
//! DATABASE and PARTITION.

use super::cursor::Cursor;
use super::rename::rename;
use super::{
    alter_table, grant, partition, partitioned_table, policy, regions, role, schemas, sequence,
    session, unsupported, user_type, view, zone,
};
use crate::ast::{
    AlterLocality, AlteredKind, Cancel, CancelIds, CancelKind, ControlJobs, Expr, JobCommand, Pos,
    Query, RangeIds, Relocate, Repartition, Scatter, SplitAt, Statement, UnsplitAt,
};
use crate::error::{ParseError, Result};

/// Parses an ALTER statement.
pub(super) fn alter(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let start = cursor.pos();
    if cursor.eat_words(&["ALTER", "DEFAULT", "PRIVILEGES"]) {
        return grant::default_privileges(cursor);
    }
    if cursor.eat_words(&["ALTER", "POLICY"]) {
        return policy::alter_policy(cursor);
    }
    if cursor.eat_words(&["ALTER", "MATERIALIZED", "VIEW"]) {
        return super::materialized_view::alter(cursor);
    }
    if let Some(kind) = schemas::moved_kind(cursor) {
        return schemas::set_schema(cursor, kind);
    }
    match cursor.peek_nth_word(1).as_deref() {
        _ if role::is_role_at(cursor, 1) => role::alter_role(cursor),
        _ if role::audits_table(cursor) => role::audit_table(cursor),
        _ if role::sets_owner(cursor) => role::set_owner(cursor),
        Some("TABLE" | "INDEX") => {
            cursor.next();
            table_or_index(cursor, start)
        }
        Some("RANGE") => {
            cursor.next();
            range(cursor, start)
        }
        Some("PARTITION") => configure_zone(cursor, start),
        Some("DATABASE") if zone::is_configure_at(cursor, 3) => configure_zone(cursor, start),
        Some("DATABASE") if regions::changes_regions(cursor) => regions::alter_database(cursor),
        Some("DATABASE") if changes_default(cursor) => session::database_default(cursor),
        Some("DATABASE") if cursor.peek_nth_word(3).as_deref() == Some("RENAME") => {
            schemas::rename_database(cursor)
        }
        Some("SCHEMA") => schemas::rename_schema(cursor),
        Some("VIEW") => view::alter_view(cursor, start),
        Some("DOMAIN") => super::domain::alter_domain(cursor),
        Some("TYPE") => user_type::alter_type(cursor, start),
        Some("SEQUENCE") => {
            cursor.eat_words(&["ALTER", "SEQUENCE"]);
            sequence::alter_sequence(cursor)
        }
        _ => unsupported::unsupported(cursor),
    }
}

/// Whether `ALTER DATABASE name` is followed by the SET or RESET of a variable.
fn changes_default(cursor: &Cursor<'_>) -> bool {
    matches!(cursor.peek_nth_word(3).as_deref(), Some("SET" | "RESET"))
        && cursor.peek_nth_word(4).as_deref() != Some("TABLESPACE")
}

/// Parses `ALTER target CONFIGURE ZONE ...`.
fn configure_zone(cursor: &mut Cursor<'_>, start: Pos) -> Result<Statement> {
    cursor.expect_word("ALTER")?;
    let target = zone::target(cursor)?;
    zone::configure(cursor, target, start)
}

fn table_or_index(cursor: &mut Cursor<'_>, start: Pos) -> Result<Statement> {
    let is_table = cursor.eat_word("TABLE");
    if !is_table {
        cursor.expect_word("INDEX")?;
    }
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let only = is_table && cursor.eat_word("ONLY");
    // The rest is the same for both, because a table's ranges are those of its primary index.
    let of = cursor.table_or_index()?;
    cursor.eat_descendants(only || !is_table);
    if of.index.is_none() && partitioned_table::is_action(cursor, is_table) {
        return partitioned_table::action(cursor, of.table, (is_table, if_exists));
    }
    if cursor.eat_words(&["SPLIT", "AT"]) {
        let (rows, expiration) = rows_with_expiration(cursor)?;
        return Ok(Statement::SplitAt(SplitAt { of, rows, expiration, pos: start }));
    }
    if cursor.eat_words(&["UNSPLIT", "ALL"]) {
        return Ok(Statement::UnsplitAt(UnsplitAt { of, rows: None, pos: start }));
    }
    if cursor.eat_words(&["UNSPLIT", "AT"]) {
        let rows = Some(cursor.top_query()?);
        return Ok(Statement::UnsplitAt(UnsplitAt { of, rows, pos: start }));
    }
    if is_table
        && of.index.is_none()
        && let Some(change) = regions::locality_change(cursor)?
    {
        let alter = AlterLocality { table: of.table, if_exists, change };
        return Ok(Statement::AlterLocality(Box::new(alter)));
    }
    if cursor.eat_word("SCATTER") {
        let bounds = match cursor.eat_word("FROM") {
            false => None,
            true => {
                let from = cursor.paren_exprs()?;
                cursor.expect_word("TO")?;
                Some((from, cursor.paren_exprs()?))
            }
        };
        return Ok(Statement::Scatter(Box::new(Scatter { of, bounds, pos: start })));
    }
    if cursor.at_word("PARTITION") {
        let partition_by = partition::partition_by(cursor)?;
        return Ok(Statement::Repartition(Box::new(Repartition { of, if_exists, partition_by })));
    }
    if zone::is_configure_at(cursor, 0) && !if_exists {
        return zone::configure(cursor, zone::table_or_index(of, is_table), start);
    }
    let kind = if is_table { AlteredKind::Table } else { AlteredKind::Index };
    if let Some(rename) = rename(cursor, (kind, if_exists), &of)? {
        return Ok(rename);
    }
    if is_table && of.index.is_none() {
        return alter_table::actions(cursor, (of.table, only), if_exists);
    }
    alter_table::index_action(cursor, of, if_exists)
}

fn range(cursor: &mut Cursor<'_>, start: Pos) -> Result<Statement> {
    if zone::is_configure_at(cursor, 2) {
        let target = zone::target(cursor)?;
        return zone::configure(cursor, target, start);
    }
    cursor.expect_word("RANGE")?;
    let one = match cursor.peek_word().as_deref() {
        Some("RELOCATE") => None,
        Some(_) => {
            cursor.skip_rest();
            return Ok(unsupported::alter_statement("RANGE", start));
        }
        None => Some(cursor.expr()?),
    };
    let from = if cursor.eat_words(&["RELOCATE", "LEASE"]) {
        None
    } else if cursor.eat_words(&["RELOCATE", "VOTERS", "FROM"])
        || cursor.eat_words(&["RELOCATE", "FROM"])
    {
        Some(cursor.expr()?)
    } else {
        cursor.skip_rest();
        return Ok(unsupported::alter_statement("RANGE", start));
    };
    cursor.expect_word("TO")?;
    let to = cursor.expr()?;
    let ranges = match one {
        Some(one) => RangeIds::One(one),
        None => {
            cursor.expect_word("FOR")?;
            RangeIds::Query(cursor.top_query()?)
        }
    };
    Ok(Statement::Relocate(Relocate { from, to, ranges, pos: start }))
}

/// Parses CANCEL of queries, sessions or jobs.
pub(super) fn cancel(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let (kind, many) = match cursor.peek_nth_word(1).as_deref() {
        Some("QUERY") => (CancelKind::Query, false),
        Some("QUERIES") => (CancelKind::Query, true),
        Some("SESSION") => (CancelKind::Session, false),
        Some("SESSIONS") => (CancelKind::Session, true),
        _ => return control_jobs(cursor, JobCommand::Cancel),
    };
    cursor.next();
    cursor.next();
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let pos = cursor.pos();
    let ids =
        if many { CancelIds::Query(cursor.top_query()?) } else { CancelIds::One(cursor.expr()?) };
    Ok(Statement::Cancel(Cancel { kind, if_exists, ids, pos }))
}

/// Parses PAUSE, RESUME or CANCEL of jobs. Any other kind of object is unsupported.
pub(super) fn control_jobs(cursor: &mut Cursor<'_>, command: JobCommand) -> Result<Statement> {
    let start = cursor.pos();
    let verb = cursor.peek_word().unwrap_or_default();
    cursor.next();
    let many = cursor.eat_word("JOBS");
    if !many && !cursor.eat_word("JOB") {
        let Some(object) = cursor.peek_word() else { return cursor.syntax_here() };
        return Err(ParseError::unsupported(format!("{verb} {object}"), start));
    }
    let pos = cursor.pos();
    if many && cursor.eat_word("FOR") {
        return Err(ParseError::unsupported(format!("{verb} JOBS FOR SCHEDULES"), pos));
    }
    let ids =
        if many { CancelIds::Query(cursor.top_query()?) } else { CancelIds::One(cursor.expr()?) };
    if command == JobCommand::Pause && cursor.eat_words(&["WITH", "REASON"]) {
        return Err(ParseError::unsupported("PAUSE JOB ... WITH REASON", start));
    }
    Ok(Statement::ControlJobs(ControlJobs { command, ids, pos }))
}

fn rows_with_expiration(cursor: &mut Cursor<'_>) -> Result<(Box<Query>, Option<Expr>)> {
    let query = cursor.top_query()?;
    Ok((query, cursor.eat_words(&["WITH", "EXPIRATION"]).then(|| cursor.expr()).transpose()?))
}
