//! Parsing of CREATE TABLE AS, SELECT INTO and LIKE, and of the lifetime of a new relation.

use super::cursor::Cursor;
use crate::ast::{
    AsQuery, CreateTable, Ident, LikeClause, LikeOption, OnCommit, Persistence, Query, Statement,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The spellings of each persistence. GLOBAL and LOCAL make no difference, as in PostgreSQL.
const PERSISTENCES: [(&[&str], Persistence); 8] = [
    (&["TEMP"], Persistence::Temporary),
    (&["TEMPORARY"], Persistence::Temporary),
    (&["LOCAL", "TEMP"], Persistence::Temporary),
    (&["LOCAL", "TEMPORARY"], Persistence::Temporary),
    (&["GLOBAL", "TEMP"], Persistence::Temporary),
    (&["GLOBAL", "TEMPORARY"], Persistence::Temporary),
    (&["UNLOGGED"], Persistence::Unlogged),
    (&[], Persistence::Permanent),
];

/// Consumes an optional persistence and the keyword `kind`, if they are next.
pub(super) fn eat_kind(cursor: &mut Cursor<'_>, kind: &str) -> Option<Persistence> {
    let found =
        PERSISTENCES.iter().find(|(words, _)| cursor.eat_words(&[*words, &[kind]].concat()));
    found.map(|(_, persistence)| *persistence)
}

/// Parses an `ON COMMIT` clause.
pub(super) fn on_commit(cursor: &mut Cursor<'_>) -> Result<OnCommit> {
    ["ON", "COMMIT"].iter().try_for_each(|word| cursor.expect_word(word))?;
    if cursor.eat_word("DROP") {
        return Ok(OnCommit::Drop);
    }
    let deletes = cursor.eat_word("DELETE");
    if !deletes {
        cursor.expect_word("PRESERVE")?;
    }
    cursor.expect_word("ROWS")?;
    Ok(if deletes { OnCommit::DeleteRows } else { OnCommit::PreserveRows })
}

/// Parses a LIKE clause that follows `position` columns.
pub(super) fn like(cursor: &mut Cursor<'_>, position: usize) -> Result<LikeClause> {
    cursor.expect_word("LIKE")?;
    let mut like = LikeClause { source: cursor.object_name()?, position, including: Vec::new() };
    loop {
        let includes = cursor.eat_word("INCLUDING");
        if !includes && !cursor.eat_word("EXCLUDING") {
            return Ok(like);
        }
        let word = cursor.peek_word().unwrap_or_default();
        let named = LikeOption::ALL.iter().filter(|(_, keyword)| word == "ALL" || word == *keyword);
        let named: Vec<LikeOption> = named.map(|(option, _)| *option).collect();
        if named.is_empty() {
            return cursor.syntax_here();
        }
        cursor.next();
        like.including.retain(|option| !named.contains(option));
        like.including.extend(named.into_iter().filter(|_| includes));
    }
}

/// Parses the list of names without types that only CREATE TABLE AS has, if it is next.
pub(super) fn column_names(cursor: &mut Cursor<'_>) -> Result<Vec<Ident>> {
    let is_bare = matches!(cursor.peek_nth(1), Token::Word)
        && matches!(cursor.peek_nth(2), Token::Comma | Token::RParen);
    if cursor.at(Token::LParen) && is_bare { cursor.paren_idents() } else { Ok(Vec::new()) }
}

/// Parses `AS query [WITH [NO] DATA]`.
pub(super) fn as_query(cursor: &mut Cursor<'_>, columns: Vec<Ident>) -> Result<AsQuery> {
    cursor.expect_word("AS")?;
    if cursor.at_word("EXECUTE") {
        return Err(ParseError::unsupported("CREATE TABLE AS EXECUTE", cursor.pos()));
    }
    let query = refuse_as_of(cursor.top_query()?)?;
    let with_data =
        cursor.eat_words(&["WITH", "DATA"]) || !cursor.eat_words(&["WITH", "NO", "DATA"]);
    Ok(AsQuery { columns, query, with_data })
}

fn refuse_as_of(query: Box<Query>) -> Result<Box<Query>> {
    let Some(time) = &query.as_of else { return Ok(query) };
    Err(ParseError::unsupported("CREATE TABLE AS with AS OF SYSTEM TIME", time.pos()))
}

/// Parses the table after the INTO of a SELECT.
pub(super) fn into_table(cursor: &mut Cursor<'_>) -> Result<Box<CreateTable>> {
    let persistence = eat_kind(cursor, "TABLE").unwrap_or_else(|| bare_persistence(cursor));
    Ok(Box::new(CreateTable::empty(cursor.object_name()?, persistence)))
}

/// Turns a query that had an INTO clause into a CREATE TABLE AS.
pub(super) fn select_into(cursor: &mut Cursor<'_>, statement: Statement) -> Result<Statement> {
    let Statement::Query(query) = statement else { return Ok(statement) };
    let Some(mut table) = cursor.into.take() else { return Ok(Statement::Query(query)) };
    let query = refuse_as_of(query)?;
    table.as_query = Some(AsQuery { columns: Vec::new(), query, with_data: true });
    Ok(Statement::CreateTable(table))
}

/// Consumes a persistence that is not followed by TABLE. Its words may also be the table's name.
fn bare_persistence(cursor: &mut Cursor<'_>) -> Persistence {
    let found = PERSISTENCES
        .iter()
        .find(|(words, _)| cursor.is_name_at(words.len()) && cursor.eat_words(words));
    found.map(|(_, persistence)| *persistence).unwrap_or_default()
}
