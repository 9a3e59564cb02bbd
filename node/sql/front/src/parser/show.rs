//! Parsing of SHOW statements.

use super::cursor::Cursor;
use super::{backup_argument, grant, regions};
use crate::ast::{Activity, Pos, RangesTarget, Show, Statement, TableOrIndex};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Parses a SHOW statement.
pub(super) fn show(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("SHOW")?;
    Ok(Statement::Show(match backup_argument::show(cursor)? {
        Some(show) => Show::Backup(Box::new(show)),
        None => show_body(cursor)?,
    }))
}

fn show_body(cursor: &mut Cursor<'_>) -> Result<Show> {
    let pos = cursor.pos();
    // A quoted name is a variable's.
    let head = cursor.peek_word().unwrap_or_default();
    match head.as_str() {
        "DATABASES" => {
            cursor.next();
            with_comment(cursor)?;
            Ok(Show::Databases)
        }
        "SCHEMAS" => {
            cursor.next();
            let database = if from(cursor) { Some(cursor.ident()?) } else { None };
            Ok(Show::Schemas { database })
        }
        "TABLES" => {
            cursor.next();
            let from = if from(cursor) { Some(cursor.object_name()?) } else { None };
            with_comment(cursor)?;
            Ok(Show::Tables { from })
        }
        "COLUMNS" => {
            cursor.next();
            let table = from_table(cursor)?;
            with_comment(cursor)?;
            Ok(Show::Columns { table })
        }
        "INDEX" | "INDEXES" | "KEYS" => {
            cursor.next();
            let table = from_table(cursor)?;
            with_comment(cursor)?;
            Ok(Show::Indexes { table })
        }
        "CONSTRAINT" | "CONSTRAINTS" => {
            cursor.next();
            Ok(Show::Constraints { table: from_table(cursor)? })
        }
        "CREATE" => create(cursor, pos),
        "ALL" => {
            cursor.next();
            if cursor.eat_words(&["CLUSTER", "SETTINGS"]) {
                return Ok(Show::ClusterSettings { all: true });
            }
            if cursor.eat_words(&["ZONE", "CONFIGURATIONS"]) {
                return Ok(Show::Zones);
            }
            if cursor.at_end() {
                return Ok(Show::All);
            }
            activity(cursor, true)
        }
        "PUBLIC" => {
            cursor.next();
            cursor.expect_word("CLUSTER")?;
            cursor.expect_word("SETTINGS")?;
            Ok(Show::ClusterSettings { all: false })
        }
        "CLUSTER" => cluster(cursor, pos),
        "RANGES" => ranges(cursor, pos),
        "RANGE" => range_for_row(cursor),
        "ZONE" => zone(cursor),
        "PARTITIONS" => partitions(cursor),
        "REGIONS" | "SUPER" | "SURVIVAL" => show_regions(cursor),
        "JOB" | "JOBS" => jobs(cursor, pos),
        "SEQUENCES" => sequences(cursor, pos),
        "STATISTICS" => statistics(cursor, pos),
        "LOCALITY" => {
            cursor.next();
            Ok(Show::Locality)
        }
        "USERS" | "ROLES" => {
            cursor.next();
            Ok(Show::Users)
        }
        _ if grant::is_shown(cursor) => grant::show_grants(cursor).map(Show::Grants),
        "SESSIONS" | "QUERIES" | "STATEMENTS" | "TRANSACTIONS" | "LOCAL" => activity(cursor, false),
        "TYPES" => {
            cursor.next();
            Ok(Show::Types)
        }
        _ => variable(cursor, &head, pos),
    }
}

fn show_regions(cursor: &mut Cursor<'_>) -> Result<Show> {
    match regions::show(cursor)? {
        Some(show) => Ok(Show::DatabaseRegions(show)),
        None if cursor.eat_words(&["REGIONS", "FROM", "CLUSTER"]) => Ok(Show::Regions),
        None => cursor.syntax_here(),
    }
}

fn from(cursor: &mut Cursor<'_>) -> bool {
    cursor.eat_word("FROM") || cursor.eat_word("IN")
}

fn from_table(cursor: &mut Cursor<'_>) -> Result<crate::ast::ObjectName> {
    if !from(cursor) {
        return cursor.syntax_here();
    }
    cursor.object_name()
}

/// Rejects `WITH COMMENT`, because comments on objects are not supported.
fn with_comment(cursor: &mut Cursor<'_>) -> Result<()> {
    let pos = cursor.pos();
    if cursor.eat_words(&["WITH", "COMMENT"]) {
        return Err(ParseError::unsupported("SHOW ... WITH COMMENT", pos));
    }
    Ok(())
}

fn create(cursor: &mut Cursor<'_>, pos: Pos) -> Result<Show> {
    cursor.expect_word("CREATE")?;
    if cursor.eat_word("DATABASE") {
        return Ok(Show::CreateDatabase { database: cursor.ident()? });
    }
    // `SHOW CREATE ALL TABLES` and the other kinds of object.
    let kind = cursor.peek_word().unwrap_or_default();
    let named = cursor.peek_nth(1) != Token::End;
    if named
        && matches!(
            kind.as_str(),
            "SEQUENCE"
                | "FUNCTION"
                | "PROCEDURE"
                | "TRIGGER"
                | "TYPE"
                | "ALL"
                | "INDEXES"
                | "SECONDARY"
                | "SCHEDULE"
                | "EXTERNAL"
        )
    {
        return Err(ParseError::unsupported(format!("SHOW CREATE {kind}"), pos));
    }
    if kind == "TABLE" || named && kind == "VIEW" {
        cursor.next();
    } else {
        cursor.eat_words(&["MATERIALIZED", "VIEW"]);
    }
    Ok(Show::CreateTable { table: cursor.object_name()? })
}

fn cluster(cursor: &mut Cursor<'_>, pos: Pos) -> Result<Show> {
    cursor.expect_word("CLUSTER")?;
    if cursor.eat_word("SETTINGS") {
        return Ok(Show::ClusterSettings { all: false });
    }
    if cursor.eat_word("SETTING") {
        let pos = cursor.pos();
        return Ok(Show::ClusterSetting { name: cursor.dotted_name()?, pos });
    }
    if cursor.eat_word("RANGES") {
        let options = range_options(cursor)?;
        return Ok(Show::Ranges { of: RangesTarget::Cluster, options, pos });
    }
    activity_kind(cursor, false, false)
}

/// Parses `[CLUSTER | LOCAL] SESSIONS | QUERIES | TRANSACTIONS`.
fn activity(cursor: &mut Cursor<'_>, all: bool) -> Result<Show> {
    let local = cursor.eat_word("LOCAL");
    if !local {
        cursor.eat_word("CLUSTER");
    }
    activity_kind(cursor, local, all)
}

fn activity_kind(cursor: &mut Cursor<'_>, local: bool, all: bool) -> Result<Show> {
    let kind = match cursor.peek_word().as_deref() {
        Some("SESSIONS") => Activity::Sessions,
        Some("QUERIES" | "STATEMENTS") => Activity::Queries,
        Some("TRANSACTIONS") => Activity::Transactions,
        _ => return cursor.syntax_here(),
    };
    cursor.next();
    Ok(Show::Activity { kind, local, all })
}

/// Parses `TABLE t`, `INDEX t@i` or `t`.
fn table_or_index(cursor: &mut Cursor<'_>) -> Result<TableOrIndex> {
    if !cursor.eat_word("TABLE") {
        cursor.eat_word("INDEX");
    }
    cursor.table_or_index()
}

fn ranges(cursor: &mut Cursor<'_>, pos: Pos) -> Result<Show> {
    cursor.expect_word("RANGES")?;
    let of = if !from(cursor) || cursor.eat_word("CURRENT_CATALOG") {
        RangesTarget::CurrentCatalog
    } else if cursor.eat_word("DATABASE") {
        RangesTarget::Database(cursor.ident()?)
    } else {
        RangesTarget::Table(table_or_index(cursor)?)
    };
    let options = range_options(cursor)?;
    Ok(Show::Ranges { of, options, pos })
}

fn partitions(cursor: &mut Cursor<'_>) -> Result<Show> {
    cursor.expect_word("PARTITIONS")?;
    cursor.expect_word("FROM")?;
    if cursor.eat_word("DATABASE") {
        return Ok(Show::DatabasePartitions(cursor.ident()?));
    }
    Ok(Show::Partitions(table_or_index(cursor)?))
}

/// Parses `JOBS` or `JOB number`.
fn jobs(cursor: &mut Cursor<'_>, pos: Pos) -> Result<Show> {
    let many = cursor.eat_word("JOBS");
    if !many {
        cursor.expect_word("JOB")?;
    }
    let clause = match cursor.peek_word().as_deref() {
        Some("WHEN") => "WHEN COMPLETE",
        Some("FOR") if many => "FOR SCHEDULES",
        _ if cursor.subquery_follows() => "with a query",
        _ if many => return Ok(Show::Jobs(None)),
        _ if cursor.at(Token::Placeholder) => "with a parameter",
        _ => return Ok(Show::Jobs(Some(cursor.integer()?))),
    };
    let object = if many { "JOBS" } else { "JOB" };
    Err(ParseError::unsupported(format!("SHOW {object} {clause}"), pos))
}

fn sequences(cursor: &mut Cursor<'_>, pos: Pos) -> Result<Show> {
    cursor.expect_word("SEQUENCES")?;
    if from(cursor) {
        return Err(ParseError::unsupported("SHOW SEQUENCES FROM", pos));
    }
    Ok(Show::Sequences)
}

/// Parses `STATISTICS FOR TABLE t`.
fn statistics(cursor: &mut Cursor<'_>, pos: Pos) -> Result<Show> {
    cursor.expect_word("STATISTICS")?;
    if cursor.eat_words(&["USING", "JSON"]) {
        return Err(ParseError::unsupported("SHOW STATISTICS USING JSON", pos));
    }
    cursor.expect_word("FOR")?;
    cursor.expect_word("TABLE")?;
    let table = cursor.object_name()?;
    if cursor.eat_word("WITH") {
        return Err(ParseError::unsupported("SHOW STATISTICS with options", pos));
    }
    Ok(Show::Statistics(table))
}

fn range_options(cursor: &mut Cursor<'_>) -> Result<Vec<String>> {
    const OPTIONS: [&str; 6] = ["DETAILS", "TABLES", "INDEXES", "KEYS", "EXPLAIN", "ZONE"];
    let mut options = Vec::new();
    if cursor.eat_word("WITH") {
        loop {
            let Some(option) = cursor.peek_word().filter(|word| OPTIONS.contains(&word.as_str()))
            else {
                return cursor.syntax_here();
            };
            cursor.next();
            if !options.contains(&option) {
                options.push(option);
            }
            if !cursor.eat(Token::Comma) {
                break;
            }
        }
    }
    Ok(options)
}

/// Parses `ZONE CONFIGURATION FROM target` or `ZONE CONFIGURATIONS`.
fn zone(cursor: &mut Cursor<'_>) -> Result<Show> {
    cursor.expect_word("ZONE")?;
    if cursor.eat_word("CONFIGURATIONS") {
        return Ok(Show::Zones);
    }
    cursor.expect_word("CONFIGURATION")?;
    if !cursor.eat_word("FROM") {
        cursor.expect_word("FOR")?;
    }
    Ok(Show::Zone { target: super::zone::target(cursor)? })
}

/// Parses `RANGE FROM TABLE t FOR ROW (...)`.
fn range_for_row(cursor: &mut Cursor<'_>) -> Result<Show> {
    cursor.expect_word("RANGE")?;
    if !from(cursor) {
        return cursor.syntax_here();
    }
    let of = table_or_index(cursor)?;
    cursor.expect_word("FOR")?;
    cursor.expect_word("ROW")?;
    let pos = cursor.pos();
    let values = cursor.paren_exprs()?;
    Ok(Show::RangeForRow { of, values, pos })
}

/// Parses SHOW of a session variable, and rejects CockroachDB's unimplemented SHOW forms.
fn variable(cursor: &mut Cursor<'_>, head: &str, pos: Pos) -> Result<Show> {
    const UNIMPLEMENTED: [&str; 8] = [
        "SURVIVAL",
        "CHANGEFEED",
        "HISTOGRAM",
        "ENUMS",
        "FUNCTIONS",
        "TRACE",
        "SAVEPOINT",
        "FINGERPRINTS",
    ];
    // Otherwise these would be reported as unknown variables.
    if UNIMPLEMENTED.contains(&head) {
        return Err(ParseError::unsupported(format!("SHOW {head}"), pos));
    }
    if matches!(head, "DEFAULT") && cursor.peek_nth_word(1).as_deref() == Some("PRIVILEGES") {
        return Err(ParseError::unsupported("SHOW DEFAULT PRIVILEGES", pos));
    }
    if matches!(head, "SUPER" | "VIRTUAL" | "SYSTEM" | "EXTERNAL")
        && cursor.peek_nth_word(1).is_some()
    {
        return Err(ParseError::unsupported(format!("SHOW {head}"), pos));
    }
    if head == "SESSION" {
        cursor.next();
        let pos = cursor.pos();
        return Ok(Show::Variable { name: cursor.dotted_name()?, pos });
    }
    if cursor.eat_words(&["TIME", "ZONE"]) {
        return Ok(Show::Variable { name: "timezone".to_owned(), pos });
    }
    if cursor.eat_words(&["TRANSACTION", "ISOLATION", "LEVEL"]) {
        return Ok(Show::Variable { name: "transaction_isolation".to_owned(), pos });
    }
    if cursor.eat_words(&["TRANSACTION", "STATUS"]) {
        return Ok(Show::Variable { name: "transaction_status".to_owned(), pos });
    }
    if cursor.eat_words(&["TRANSACTION", "PRIORITY"]) {
        return Ok(Show::Variable { name: "transaction_priority".to_owned(), pos });
    }
    if cursor.eat_words(&["SESSION", "AUTHORIZATION"]) {
        return Ok(Show::Variable { name: "session_authorization".to_owned(), pos });
    }
    Ok(Show::Variable { name: cursor.dotted_name()?, pos })
}
