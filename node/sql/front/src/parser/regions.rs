//! The parser of the regions of databases and the localities of tables.

use super::cursor::Cursor;
use crate::ast::{
    AlterRegions, DatabaseRegions, Ident, Locality, LocalityChange, REGION_CONSTRAINT_PARAMETER,
    RegionChange, ShowRegions, Statement, SurvivalGoal,
};
use crate::error::Result;
use crate::lexer::Token;

/// Parses the name of a region or a constraint, which may be written as a string.
fn name(cursor: &mut Cursor<'_>) -> Result<Ident> {
    let pos = cursor.pos();
    match cursor.attempt(|it| it.ident().ok()) {
        Some(name) => Ok(name),
        None => Ok(Ident { value: cursor.string()?, quoted: true, pos }),
    }
}

/// Whether `ALTER DATABASE name` is followed by a change of its regions.
pub(super) fn changes_regions(cursor: &Cursor<'_>) -> bool {
    let word = |offset| cursor.peek_nth_word(offset).unwrap_or_default();
    matches!(word(3).as_str(), "PRIMARY" | "SURVIVE" | "PLACEMENT")
        || matches!(word(4).as_str(), "PRIMARY" | "SECONDARY" | "SUPER") && word(5) == "REGION"
        || matches!(word(3).as_str(), "ADD" | "DROP") && word(4) == "REGION"
}

/// Parses an ALTER DATABASE for which [`changes_regions`] holds.
pub(super) fn alter_database(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.eat_words(&["ALTER", "DATABASE"]);
    let database = cursor.ident()?;
    let change = if cursor.eat_words(&["ADD", "REGION"]) {
        let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
        RegionChange::Add { if_not_exists, region: name(cursor)? }
    } else if cursor.eat_words(&["DROP", "REGION"]) {
        RegionChange::Drop { if_exists: cursor.eat_words(&["IF", "EXISTS"]), region: name(cursor)? }
    } else if cursor.eat_words(&["DROP", "SECONDARY", "REGION"]) {
        RegionChange::DropSecondary { if_exists: cursor.eat_words(&["IF", "EXISTS"]) }
    } else if cursor.eat_words(&["ADD", "SUPER", "REGION"]) {
        RegionChange::AddSuper(name(cursor)?, members(cursor)?)
    } else if cursor.eat_words(&["ALTER", "SUPER", "REGION"]) {
        RegionChange::AlterSuper(name(cursor)?, members(cursor)?)
    } else if cursor.eat_words(&["DROP", "SUPER", "REGION"]) {
        RegionChange::DropSuper(name(cursor)?)
    } else {
        cursor.eat_word("SET");
        setting(cursor)?.map_or_else(|| cursor.syntax_here(), Ok)?
    };
    Ok(Statement::AlterRegions(Box::new(AlterRegions { database, change })))
}

fn members(cursor: &mut Cursor<'_>) -> Result<Vec<Ident>> {
    cursor.expect_word("VALUES")?;
    cursor.comma_separated(name)
}

/// Parses a clause that CREATE and ALTER DATABASE share, if one is next.
fn setting(cursor: &mut Cursor<'_>) -> Result<Option<RegionChange>> {
    Ok(Some(if cursor.eat_words(&["PRIMARY", "REGION"]) {
        cursor.eat(Token::Eq);
        RegionChange::SetPrimary(name(cursor)?)
    } else if cursor.eat_words(&["SECONDARY", "REGION"]) {
        cursor.eat(Token::Eq);
        RegionChange::SetSecondary(name(cursor)?)
    } else if cursor.eat_word("SURVIVE") {
        cursor.eat(Token::Eq);
        let goals: [(&[&str], _); 3] = [
            (&["ZONE"], SurvivalGoal::Zone),
            (&["AVAILABILITY", "ZONE"], SurvivalGoal::Zone),
            (&["REGION"], SurvivalGoal::Region),
        ];
        let goal = cursor.eat_choice(&goals).map_or_else(|| cursor.syntax_here(), Ok)?;
        cursor.expect_word("FAILURE")?;
        RegionChange::Survive(goal)
    } else if cursor.eat_word("PLACEMENT") {
        let is_restricted = cursor.eat_word("RESTRICTED");
        if !is_restricted {
            cursor.expect_word("DEFAULT")?;
        }
        RegionChange::Placement { is_restricted }
    } else {
        return Ok(None);
    }))
}

/// Parses a region clause of CREATE DATABASE into `clauses`, and returns whether one was next.
pub(super) fn database_clause(
    cursor: &mut Cursor<'_>,
    clauses: &mut DatabaseRegions,
) -> Result<bool> {
    if cursor.eat_any_word(&["REGIONS", "REGION"]) {
        cursor.eat(Token::Eq);
        clauses.regions.extend(cursor.comma_separated(name)?);
        return Ok(true);
    }
    if clauses.primary.is_some() && cursor.at_word("PRIMARY") {
        return cursor.syntax_here();
    }
    match setting(cursor)? {
        Some(RegionChange::SetPrimary(region)) => clauses.primary = Some(region),
        Some(change) => clauses.changes.push(change),
        None => return Ok(false),
    }
    Ok(true)
}

/// Parses what follows `LOCALITY`.
pub(super) fn locality(cursor: &mut Cursor<'_>) -> Result<Locality> {
    if cursor.eat_word("GLOBAL") {
        return Ok(Locality::Global);
    }
    cursor.expect_word("REGIONAL")?;
    if cursor.eat_words(&["BY", "ROW"]) {
        let is_query = matches!(cursor.peek_nth_word(1).as_deref(), Some("SELECT" | "WITH"));
        let column = (!is_query && cursor.eat_word("AS")).then(|| cursor.ident());
        return Ok(Locality::ByRow(column.transpose()?));
    }
    cursor.eat_words(&["BY", "TABLE"]);
    let is_named = cursor.eat_word("IN") && !cursor.eat_words(&["PRIMARY", "REGION"]);
    Ok(Locality::ByTable(is_named.then(|| name(cursor)).transpose()?))
}

/// Whether a list of storage parameters that begins with [`REGION_CONSTRAINT_PARAMETER`] follows
/// the next word.
pub(super) fn has_region_constraint(cursor: &Cursor<'_>) -> bool {
    let parameter = cursor.peek_nth_word(2).unwrap_or_default();
    cursor.peek_nth(1) == Token::LParen
        && parameter.eq_ignore_ascii_case(REGION_CONSTRAINT_PARAMETER)
}

/// Parses `(parameter = name)`, and returns the name.
pub(super) fn region_constraint(cursor: &mut Cursor<'_>) -> Result<Ident> {
    cursor.in_parens(|cursor| {
        cursor.next();
        cursor.expect(Token::Eq)?;
        name(cursor)
    })
}

/// Parses an action of ALTER TABLE that changes where its rows live, if one is next.
pub(super) fn locality_change(cursor: &mut Cursor<'_>) -> Result<Option<LocalityChange>> {
    if cursor.eat_words(&["SET", "LOCALITY"]) {
        return Ok(Some(LocalityChange::Set(locality(cursor)?)));
    }
    if !has_region_constraint(cursor) {
        return Ok(None);
    }
    if cursor.eat_word("SET") {
        return Ok(Some(LocalityChange::RegionConstraint(Some(region_constraint(cursor)?))));
    }
    cursor.expect_word("RESET")?;
    cursor.in_parens(|cursor| cursor.ident())?;
    Ok(Some(LocalityChange::RegionConstraint(None)))
}

/// Parses what follows SHOW, if it is about the regions of databases.
pub(super) fn show(cursor: &mut Cursor<'_>) -> Result<Option<ShowRegions>> {
    let database = |cursor: &mut Cursor<'_>| {
        let is_named = cursor.eat_words(&["FROM", "DATABASE"]) && !cursor.at_end();
        is_named.then(|| cursor.ident()).transpose()
    };
    Ok(Some(if cursor.eat_words(&["SURVIVAL", "GOAL"]) {
        ShowRegions::SurvivalGoal(database(cursor)?)
    } else if cursor.eat_words(&["SUPER", "REGIONS"]) {
        ShowRegions::Super(database(cursor)?)
    } else if cursor.eat_words(&["REGIONS", "FROM", "ALL", "DATABASES"]) {
        ShowRegions::AllDatabases
    } else if cursor.at_words(&["REGIONS", "FROM", "CLUSTER"]) || !cursor.eat_word("REGIONS") {
        return Ok(None);
    } else if cursor.at_word("FROM") {
        ShowRegions::Database(database(cursor)?)
    } else {
        ShowRegions::Cluster
    }))
}
