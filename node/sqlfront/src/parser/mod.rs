//! The statement parser, which dispatches on the first keywords of each statement.

mod alter;
mod alter_table;
mod backup;
mod backup_argument;
mod column;
mod comment;
mod constraint;
mod copy;
mod create;
mod cursor;
mod declare;
mod extension;
mod fetch;
mod frame;
mod grant;
mod grouping;
mod index;
mod insert;
mod inspect;
mod library_error;
mod lock;
mod partition;
mod password;
mod policy;
mod prepass;
mod rename;
mod role;
pub(crate) mod scanner;
mod schemas;
mod select_list;
mod sequence;
mod session;
mod show;
mod table_source;
mod unsupported;
mod user_type;
mod view;
mod zone;

use cursor::Cursor;
use sqlparser::tokenizer::Token;

use crate::ast::{
    DropDatabase, DropTable, Explain, Expr, JobCommand, Maintenance, Statement, Truncate,
    Unsupported,
};
use crate::convert::Result;
use crate::error::{ParseError, ParseErrorKind};
use crate::source::{Source, StatementTokens};

/// The stack size for parsing a statement that may be deeply nested.
const DEEP_STACK_BYTES: usize = 64 << 20;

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

/// Parses a whole submitted string into its statements.
pub fn parse(sql: &str) -> Result<Vec<Parsed>> {
    if let Some(at) = sql.find('\0') {
        let pos = crate::ast::Pos(u32::try_from(at).unwrap_or(0) + 1);
        return Err(ParseError::new(
            ParseErrorKind::InvalidEncoding,
            "invalid byte sequence for encoding \"UTF8\": 0x00",
            pos,
        ));
    }
    if scanner::count_tokens(sql, crate::MAX_TOKENS + 1) > crate::MAX_TOKENS {
        let message = format!(
            "the text has more than {} tokens (words, literals and symbols)",
            crate::MAX_TOKENS
        );
        let mut error =
            ParseError::new(ParseErrorKind::TooLarge, message, crate::ast::Pos::UNKNOWN);
        error.hint = Some("Send rows in several statements, or by COPY.".to_owned());
        return Err(error);
    }
    let source = Source::new(sql);
    let parsed = source.statements().and_then(|statements| {
        statements.into_iter().map(|statement| parse_one(&source, statement)).collect()
    });
    parsed.map_err(|error| password::without_password(sql, error))
}

/// Parses one scalar expression, such as a stored default.
pub fn parse_expression(sql: &str) -> Result<Expr> {
    let source = Source::new(sql);
    let mut statements = source.statements()?;
    match (statements.pop(), statements.is_empty()) {
        (Some(statement), true) => {
            let depth = prepass::check_depth(&source, &statement.tokens)?;
            with_stack_for(depth, || {
                let mut cursor = Cursor::new(&source, statement.tokens);
                let expr = cursor.expr()?;
                cursor.expect_end()?;
                Ok(expr)
            })
        }
        (None, _) => Err(ParseError::new(
            ParseErrorKind::Syntax,
            "syntax error at end of input",
            source.end_pos(),
        )),
        (Some(_), false) => Err(ParseError::new(
            ParseErrorKind::Syntax,
            "syntax error at or near \";\"",
            source.end_pos(),
        )),
    }
}

fn parse_one(source: &Source<'_>, statement: StatementTokens) -> Result<Parsed> {
    let text = source.statement_text(&statement).to_owned();
    let depth = prepass::check_depth(source, &statement.tokens)?;
    with_stack_for(depth, || {
        let into = table_source::find_into(&statement.tokens);
        let shows_backup = password::shows_backup(&statement.tokens);
        let mut cursor = Cursor::new(source, statement.tokens);
        let parsed = match into {
            Some(into) => table_source::select_into(&mut cursor, into),
            None => parse_statement(&mut cursor),
        };
        let statement = match parsed {
            Err(error) if error.kind == ParseErrorKind::FeatureNotSupported => {
                Statement::Unsupported(Unsupported {
                    feature: error.message,
                    hint: error.hint,
                    pos: error.pos,
                })
            }
            result => result?,
        };
        let may_have_password = match &statement {
            Statement::Access(_) | Statement::Explain(_) | Statement::Unsupported(_) => {
                shows_backup || password::may_have_secret(&text)
            }
            Statement::Backup(_) => true,
            _ => shows_backup,
        };
        let text = if may_have_password { statement.to_string() } else { text };
        Ok(Parsed { statement, text, placeholders: cursor.placeholders() })
    })
}

/// Runs `body` on a stack that is large enough for a tree of this depth.
fn with_stack_for<T>(depth: usize, body: impl FnOnce() -> T) -> T {
    const SHALLOW: usize = 100;
    if depth <= SHALLOW { body() } else { stacker::grow(DEEP_STACK_BYTES, body) }
}

/// Parses the remaining tokens as one statement.
fn parse_statement(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let statement = match cursor.peek_word().as_deref() {
        Some(
            "SELECT" | "VALUES" | "WITH" | "TABLE" | "INSERT" | "UPSERT" | "UPDATE" | "DELETE",
        ) => {
            return prepass::delegate(cursor);
        }
        None if cursor.at_open_paren() => return prepass::delegate(cursor),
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
        Some("REASSIGN") => role::reassign_owned(cursor)?,
        Some("INSPECT") => inspect::inspect(cursor)?,
        Some("LOCK") => lock::lock_table(cursor)?,
        Some("TRUNCATE") => truncate(cursor)?,
        Some("EXPLAIN") => return explain(cursor),
        Some("SHOW") => show::show(cursor)?,
        Some(
            "SET" | "RESET" | "USE" | "BEGIN" | "START" | "COMMIT" | "END" | "ROLLBACK" | "ABORT"
            | "SAVEPOINT" | "RELEASE" | "DISCARD" | "DEALLOCATE",
        ) => session::session(cursor)?,
        Some("ANALYZE" | "ANALYSE") => analyze(cursor)?,
        Some("VACUUM" | "REINDEX" | "CLUSTER" | "CHECKPOINT") => {
            return Ok(maintenance(cursor));
        }
        _ => return unsupported::unsupported(cursor),
    };
    cursor.expect_end()?;
    Ok(statement)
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
    if cursor.at_open_paren() {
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
        if cursor.at_open_paren() {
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
        return view::drop_view(cursor);
    }
    if cursor.eat_word("TYPE") {
        return user_type::drop_type(cursor);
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
    cursor.eat_word("ONLY");
    let names = cursor.object_names()?;
    let restart_identity = cursor.eat_words(&["RESTART", "IDENTITY"]);
    if !restart_identity {
        cursor.eat_words(&["CONTINUE", "IDENTITY"]);
    }
    let behavior = cursor.drop_behavior();
    Ok(Statement::Truncate(Truncate { names, restart_identity, behavior }))
}

fn explain(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("EXPLAIN")?;
    let mut analyze = cursor.eat_word("ANALYZE") || cursor.eat_word("ANALYSE");
    let mut options = Vec::new();
    if cursor.eat_word("VERBOSE") {
        options.push("VERBOSE".to_owned());
    }
    if cursor.at_open_paren() && !cursor.subquery_follows() {
        cursor.next();
        loop {
            let mut words = Vec::new();
            while let Some(word) = cursor.eat_any_word_or_number() {
                words.push(word);
            }
            match words.split_first() {
                Some((first, rest)) if first == "ANALYZE" || first == "ANALYSE" => {
                    analyze =
                        !matches!(rest.first().map(String::as_str), Some("FALSE" | "OFF" | "0"));
                }
                Some(_) => options.push(words.join(" ")),
                None => return cursor.syntax_here(),
            }
            if !cursor.eat_comma() {
                break;
            }
        }
        cursor.expect_close_paren()?;
    }
    let statement = Box::new(match cursor.peek_word().as_deref() {
        Some("EXPLAIN") | None if !cursor.at_open_paren() => return cursor.syntax_here(),
        _ => parse_statement(cursor)?,
    });
    Ok(Statement::Explain(Explain { analyze, options, statement }))
}
