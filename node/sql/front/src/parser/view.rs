//! Parsing of CREATE, ALTER and DROP VIEW.

use super::cursor::Cursor;
use crate::ast::{
    CreateView, Cte, DataStatement, Distinct, Ident, ObjectName, Pos, Query, QueryBody, Select,
    SelectItem, Statement, TableAlias, TableExpr, TableRef, ViewAction, ViewOptions, ViewStatement,
    With,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The words that can come between CREATE and VIEW.
const QUALIFIERS: [&str; 7] =
    ["OR", "REPLACE", "LOCAL", "GLOBAL", "TEMP", "TEMPORARY", "RECURSIVE"];

pub(super) fn statement(statement: ViewStatement) -> Statement {
    Statement::View(Box::new(statement))
}

/// Whether the statement after `CREATE` is about a view.
pub(super) fn creates_view(cursor: &Cursor<'_>) -> bool {
    let mut words = (0..QUALIFIERS.len()).map(|at| cursor.peek_nth_word(at).unwrap_or_default());
    words.find(|word| !QUALIFIERS.contains(&word.as_str())).is_some_and(|word| word == "VIEW")
}

/// Parses the rest of a statement for which [`creates_view`] holds.
pub(super) fn create_view(cursor: &mut Cursor<'_>, start: Pos) -> Result<Statement> {
    let or_replace = cursor.eat_words(&["OR", "REPLACE"]);
    if matches!(cursor.peek_word().as_deref(), Some("LOCAL" | "GLOBAL" | "TEMP" | "TEMPORARY")) {
        return Err(ParseError::unsupported("temporary views", start));
    }
    let is_recursive = cursor.eat_word("RECURSIVE");
    cursor.expect_word("VIEW")?;
    let if_not_exists = !or_replace && cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let name = cursor.object_name()?;
    let has_columns = is_recursive || cursor.at(Token::LParen);
    let columns = if has_columns { cursor.paren_idents()? } else { Vec::new() };
    let options =
        if cursor.eat_word("WITH") { options(cursor, false)? } else { ViewOptions::default() };
    cursor.expect_word("AS")?;
    let mut query = query(cursor)?;
    if is_recursive {
        query = recursive(name.last(), &columns, query);
    }
    let create = CreateView { name, or_replace, if_not_exists, columns, options, query };
    Ok(statement(ViewStatement::Create(create)))
}

/// Parses a list of options, or with `resets` of their names.
fn options(cursor: &mut Cursor<'_>, resets: bool) -> Result<ViewOptions> {
    let mut options = ViewOptions::default();
    for (name, value) in cursor.parenthesized(|cursor| option(cursor, resets))? {
        match name.as_str() {
            "security_barrier" => options.security_barrier = Some(value),
            "security_invoker" => options.security_invoker = Some(value),
            _ => return Err(ParseError::unsupported(format!("the view option {name}"), name.pos)),
        }
    }
    Ok(options)
}

fn option(cursor: &mut Cursor<'_>, resets: bool) -> Result<(Ident, bool)> {
    let name = cursor.any_ident()?;
    let text = (!resets && cursor.eat(Token::Eq)).then(|| cursor.setting_text()).transpose()?;
    let value = match text.map(|it| it.to_lowercase()).as_deref() {
        None => !resets,
        Some("true" | "t" | "on" | "yes" | "1") => true,
        Some("false" | "f" | "off" | "no" | "0") => false,
        Some(_) if !name.as_str().starts_with("security_") => false,
        Some(other) => {
            let message = format!("invalid value for boolean option \"{name}\": {other}");
            return Err(ParseError::syntax(message, name.pos));
        }
    };
    Ok((name, value))
}

fn query(cursor: &mut Cursor<'_>) -> Result<Box<Query>> {
    let query = cursor.top_query()?;
    if cursor.at_word("WITH") && cursor.has_ahead("CHECK") {
        return Err(ParseError::unsupported("WITH CHECK OPTION", cursor.pos()));
    }
    Ok(query)
}

/// Returns `WITH RECURSIVE name (columns) AS (query) SELECT * FROM name`.
fn recursive(name: &Ident, columns: &[Ident], query: Box<Query>) -> Box<Query> {
    let (pos, statement) = (query.pos, DataStatement::Query(query));
    let alias = TableAlias { name: name.clone(), columns: columns.to_vec() };
    let ctes = vec![Cte { alias, materialized: None, statement }];
    let name = ObjectName::unqualified(name.clone());
    let table = TableRef { name, only: false, alias: None, index_hint: None, ordinality: false };
    let select = Select {
        distinct: Distinct::All,
        items: vec![SelectItem::Wildcard(pos)],
        from: vec![TableExpr::Table(table)],
        filter: None,
        group_by: Vec::new(),
        grouping: None,
        having: None,
        windows: Vec::new(),
        pos,
    };
    Box::new(Query {
        with: Some(With { recursive: true, ctes, pos }),
        body: QueryBody::Select(Box::new(select)),
        order_by: Vec::new(),
        limit: None,
        offset: None,
        locking: Vec::new(),
        as_of: None,
        pos,
    })
}

/// Parses the rest of an action after `RENAME`.
pub(super) fn rename(cursor: &mut Cursor<'_>) -> Result<ViewAction> {
    if cursor.eat_word("TO") {
        return cursor.ident().map(ViewAction::Rename);
    }
    cursor.eat_word("COLUMN");
    let old = cursor.ident()?;
    cursor.expect_word("TO")?;
    Ok(ViewAction::RenameColumn(old, cursor.ident()?))
}

/// Parses an ALTER VIEW.
pub(super) fn alter_view(cursor: &mut Cursor<'_>, start: Pos) -> Result<Statement> {
    cursor.eat_words(&["ALTER", "VIEW"]);
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let name = cursor.object_name()?;
    let action = if cursor.eat_word("RENAME") {
        rename(cursor)?
    } else if cursor.eat_word("SET") {
        ViewAction::SetOptions(options(cursor, false)?)
    } else if cursor.eat_word("RESET") {
        ViewAction::SetOptions(options(cursor, true)?)
    } else if cursor.eat_word("ALTER") {
        return Err(ParseError::unsupported("ALTER VIEW ... ALTER", start));
    } else {
        return cursor.syntax_here();
    };
    Ok(statement(ViewStatement::Alter { name, if_exists, action }))
}

/// Parses the rest of a statement after `DROP [MATERIALIZED] VIEW`.
pub(super) fn drop_view(cursor: &mut Cursor<'_>, is_materialized: bool) -> Result<Statement> {
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let names = cursor.object_names()?;
    let behavior = cursor.drop_behavior();
    Ok(statement(ViewStatement::Drop { is_materialized, names, if_exists, behavior }))
}
