//! The statement parser, which dispatches on the first keywords of each statement.

mod alter;
mod alter_table;
mod backup;
mod backup_argument;
mod call;
mod column;
mod comment;
mod constraint;
mod copy;
mod create;
mod cursor;
mod declare;
mod dml;
mod domain;
mod escape;
mod expr;
mod extension;
mod from;
mod grant;
mod index;
mod inspect;
mod literal;
mod lock;
mod materialized_view;
mod merge;
mod name;
mod partition;
mod partitioned_table;
mod password;
mod policy;
mod primary;
mod query;
mod regions;
mod rename;
mod role;
mod schemas;
mod select;
mod sequence;
mod session;
mod show;
mod table_source;
mod tokens;
mod types;
mod unsupported;
mod user_type;
mod view;
mod window;
mod zone;

use cursor::Cursor;
use tokens::{Located, Tokens};

use crate::ast::{
    DropDatabase, DropTable, Explain, Expr, JobCommand, Maintenance, Statement, Truncate,
    Unsupported,
};
use crate::error::{ParseError, ParseErrorKind, Result};
pub use crate::lexer::Grammar;
use crate::lexer::Token;

/// One statement with its source.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// The statement.
    pub statement: Statement,
    /// Its source text, without the semicolon and surrounding blanks. It never has a password
    /// or the credentials of a destination.
    pub text: String,
    /// The highest `$n` it uses, 0 for none.
    pub placeholders: u16,
}

/// Parses a text in CockroachDB's grammar, as every formatted statement is.
pub fn parse(sql: &str) -> Result<Vec<Parsed>> {
    parse_in(sql, Grammar::Cockroach)
}

/// Parses a whole submitted string into its statements.
pub fn parse_in(sql: &str, grammar: Grammar) -> Result<Vec<Parsed>> {
    if let Some(at) = sql.find('\0') {
        let pos = crate::ast::Pos(u32::try_from(at).unwrap_or(0) + 1);
        return Err(ParseError::new(
            ParseErrorKind::InvalidEncoding,
            "invalid byte sequence for encoding \"UTF8\": 0x00",
            pos,
        ));
    }
    let parsed = Tokens::of(sql, grammar)
        .and_then(|source| source.statements().map(|it| parse_one(&source, it, grammar)).collect());
    parsed.map_err(|error| password::without_password(sql, error))
}

/// Parses one scalar expression, such as a stored default.
pub fn parse_expression(sql: &str) -> Result<Expr> {
    let source = Tokens::of(sql, Grammar::Cockroach)?;
    let mut statements = source.statements();
    let mut cursor = Cursor::new(&source, statements.next().unwrap_or_default());
    if statements.next().is_some() {
        return Err(ParseError::syntax("syntax error at or near \";\"", source.end.pos));
    }
    let expr = cursor.expr()?;
    finish(&mut cursor).map(|()| expr)
}

fn parse_one(source: &Tokens<'_>, tokens: &[Located<'_>], grammar: Grammar) -> Result<Parsed> {
    let mut cursor = Cursor::new(source, tokens);
    cursor.grammar = grammar;
    let parsed = parse_statement(&mut cursor)
        .and_then(|statement| table_source::select_into(&mut cursor, statement))
        .and_then(|statement| finish(&mut cursor).map(|()| statement));
    let statement = match parsed {
        Err(ParseError {
            kind: ParseErrorKind::FeatureNotSupported, message, hint, pos, ..
        }) => Statement::Unsupported(Unsupported { feature: message, hint, pos }),
        result => result?,
    };
    let text = source.text_of(tokens);
    let may_have_password = password::shows_backup(tokens)
        || match &statement {
            Statement::Access(_) | Statement::Explain(_) | Statement::Unsupported(_) => {
                password::may_have_secret(text)
            }
            Statement::Backup(_) => true,
            _ => false,
        };
    let text = if may_have_password { statement.to_string() } else { text.to_owned() };
    Ok(Parsed { statement, text, placeholders: cursor.placeholders })
}

/// Fails if a token is left, or a clause that no statement has taken.
fn finish(cursor: &mut Cursor<'_>) -> Result<()> {
    cursor.expect_end()?;
    cursor.refuse_into()?;
    match &cursor.as_of {
        Some(time) => {
            Err(ParseError::unsupported("AS OF SYSTEM TIME in an expression", time.pos()))
        }
        None => Ok(()),
    }
}

/// Parses one statement.
fn parse_statement(cursor: &mut Cursor<'_>) -> Result<Statement> {
    Ok(match cursor.peek_word().as_deref() {
        Some(
            "SELECT" | "VALUES" | "WITH" | "TABLE" | "INSERT" | "UPSERT" | "UPDATE" | "DELETE"
            | "MERGE",
        ) => cursor.data_statement()?.into(),
        None if cursor.at(Token::LParen) => cursor.data_statement()?.into(),
        Some("BACKUP" | "RESTORE" | "CREATE" | "ALTER" | "DROP" | "PAUSE" | "RESUME")
            if backup::is_next(cursor) =>
        {
            backup::statement(cursor)?
        }
        Some("ALTER") => alter::alter(cursor)?,
        Some("CANCEL") => alter::cancel(cursor)?,
        Some("PAUSE") => alter::control_jobs(cursor, JobCommand::Pause)?,
        Some("RESUME") => alter::control_jobs(cursor, JobCommand::Resume)?,
        Some("COMMENT") => comment::comment(cursor)?,
        Some("COPY") => copy::copy(cursor)?,
        Some("DECLARE") => declare::declare(cursor)?,
        Some("FETCH" | "MOVE") => declare::fetch(cursor)?,
        Some("CLOSE") => declare::close(cursor)?,
        Some("PREPARE") => declare::prepare(cursor)?,
        Some("EXECUTE") => declare::execute(cursor)?,
        Some("CREATE") => create::create(cursor)?,
        Some("DROP") => drop_object(cursor)?,
        Some("GRANT" | "REVOKE") => grant::grant(cursor)?,
        Some("REFRESH") => materialized_view::refresh(cursor)?,
        Some("REASSIGN") => role::reassign_owned(cursor)?,
        Some("INSPECT") => inspect::inspect(cursor)?,
        Some("LOCK") => lock::lock_table(cursor)?,
        Some("TRUNCATE") => truncate(cursor)?,
        Some("EXPLAIN") => explain(cursor)?,
        Some("SHOW") => show::show(cursor)?,
        Some(
            "SET" | "RESET" | "USE" | "BEGIN" | "START" | "COMMIT" | "END" | "ROLLBACK" | "ABORT"
            | "SAVEPOINT" | "RELEASE" | "DISCARD" | "DEALLOCATE",
        ) => session::session(cursor)?,
        Some("ANALYZE" | "ANALYSE") => analyze(cursor)?,
        Some("VACUUM" | "REINDEX" | "CLUSTER" | "CHECKPOINT") => maintenance(cursor),
        _ => unsupported::unsupported(cursor)?,
    })
}

/// Parses VACUUM or a similar command, and ignores its options.
fn maintenance(cursor: &mut Cursor<'_>) -> Statement {
    let command = match cursor.peek_word().as_deref() {
        Some("VACUUM") => Maintenance::Vacuum,
        Some("REINDEX") => Maintenance::Reindex,
        Some("CLUSTER") => Maintenance::Cluster,
        _ => Maintenance::Checkpoint,
    };
    cursor.skip_rest();
    Statement::Maintenance(command)
}

/// Parses ANALYZE, and ignores its options and column lists.
fn analyze(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.next();
    cursor.eat_word("VERBOSE");
    if cursor.at(Token::LParen) {
        cursor.parenthesized(|cursor| {
            cursor.any_ident()?;
            if !matches!(cursor.peek_nth(0), Token::Comma | Token::RParen) {
                cursor.setting_text()?;
            }
            Ok(())
        })?;
    }
    if cursor.at_end() {
        return Ok(Statement::Analyze(Vec::new()));
    }
    let tables = cursor.comma_separated(|cursor| {
        let table = cursor.object_name()?;
        if cursor.at(Token::LParen) {
            cursor.paren_idents()?;
        }
        Ok(table)
    })?;
    Ok(Statement::Analyze(tables))
}

fn drop_object(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let start = cursor.pos();
    cursor.expect_word("DROP")?;
    if cursor.eat_word("DATABASE") {
        let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
        let name = cursor.ident()?;
        let behavior = cursor.drop_behavior();
        return Ok(Statement::DropDatabase(DropDatabase { name, if_exists, behavior }));
    }
    if cursor.eat_word("TABLE") {
        let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
        let names = cursor.object_names()?;
        let behavior = cursor.drop_behavior();
        return Ok(Statement::DropTable(DropTable { names, if_exists, behavior }));
    }
    if cursor.eat_word("SCHEMA") {
        return schemas::drop_schema(cursor);
    }
    if cursor.eat_word("INDEX") {
        return index::drop_index(cursor);
    }
    if cursor.eat_word("SEQUENCE") {
        return sequence::drop_sequence(cursor);
    }
    if role::is_role_at(cursor, 0) {
        return role::drop_role(cursor);
    }
    if cursor.eat_word("EXTENSION") {
        return extension::drop_extension(cursor);
    }
    if cursor.eat_word("VIEW") {
        return view::drop_view(cursor, false);
    }
    if cursor.eat_words(&["MATERIALIZED", "VIEW"]) {
        return view::drop_view(cursor, true);
    }
    if cursor.eat_word("TYPE") {
        return user_type::drop_type(cursor, false);
    }
    if cursor.eat_word("DOMAIN") {
        return user_type::drop_type(cursor, true);
    }
    if cursor.eat_word("POLICY") {
        return policy::drop_policy(cursor);
    }
    if cursor.eat_word("OWNED") {
        return role::drop_owned(cursor);
    }
    unsupported::object_command(cursor, "DROP", start)
}

fn truncate(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("TRUNCATE")?;
    cursor.eat_word("TABLE");
    let only = cursor.eat_word("ONLY");
    let names = cursor
        .comma_separated(|cursor| cursor.object_name().inspect(|_| cursor.eat_descendants(only)))?;
    let restart_identity = cursor.eat_words(&["RESTART", "IDENTITY"]);
    if !restart_identity {
        cursor.eat_words(&["CONTINUE", "IDENTITY"]);
    }
    let behavior = cursor.drop_behavior();
    Ok(Statement::Truncate(Truncate { names, only, restart_identity, behavior }))
}

fn explain(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("EXPLAIN")?;
    let mut analyze = cursor.eat_word("ANALYZE") || cursor.eat_word("ANALYSE");
    let mut options = Vec::new();
    if cursor.eat_word("VERBOSE") {
        options.push("VERBOSE".to_owned());
    }
    if cursor.at(Token::LParen) && !cursor.subquery_follows() {
        cursor.next();
        loop {
            let mut words = Vec::new();
            while matches!(cursor.peek_nth(0), Token::Word | Token::Number) {
                words.push(cursor.setting_text()?.to_ascii_uppercase());
            }
            match words.split_first() {
                Some((first, rest)) if first == "ANALYZE" || first == "ANALYSE" => {
                    analyze =
                        !matches!(rest.first().map(String::as_str), Some("FALSE" | "OFF" | "0"));
                }
                Some(_) => options.push(words.join(" ")),
                None => return cursor.syntax_here(),
            }
            if !cursor.eat(Token::Comma) {
                break;
            }
        }
        cursor.expect(Token::RParen)?;
    }
    let statement = Box::new(match cursor.peek_word().as_deref() {
        Some("EXPLAIN") | None if !cursor.at(Token::LParen) => return cursor.syntax_here(),
        _ => parse_statement(cursor)?,
    });
    Ok(Statement::Explain(Explain { analyze, options, statement }))
}
