//! The help texts of `\?` and `\h`.

/// The output of `\?`.
pub(crate) const COMMANDS: &str = r"You are using the crdb SQL shell.

General
  \q, quit, exit    exit the shell (also Ctrl-D)
  \! [COMMAND]      run a shell command, or start a shell
  \| COMMAND        run the SQL that a command prints
  \echo TEXT        print TEXT
  \restrict KEY     refuse backslash commands until \unrestrict KEY

Help
  \?, help          this text
  \h [STATEMENT]    syntax of SQL statements

Statement being entered
  \p                print it
  \r                discard it (also Ctrl-C, which cancels a running statement)
  \i FILE           run a file
  \ir FILE          run a file, with a path relative to the including file

Import and export (\h COPY lists the options)
  \copy TABLE [(COLUMN, ...)] FROM FILE [OPTIONS]
                    load a local file; stdin for the next lines up to \.,
                    pstdin for standard input
  \copy {TABLE [(COLUMN, ...)] | (QUERY)} TO FILE [OPTIONS]
                    write a local file; stdout for standard output

Informational
  \l                list the databases
  \dt               list the tables
  \du               list the users and roles
  \d                list the tables
  \d TABLE          list the columns of a table
  \d+ TABLE         show the CREATE statement of a table

Connection
  \c                show the connection
  \c DB [USER [HOST [PORT]]]
                    reconnect; - keeps the current value; also accepts a postgresql:// URL

Options
  \x [on|off]       print rows as records
  \set              list the options
  \set NAME [VALUE] set an option
  \unset NAME       reset an option to its default
";

/// Statements and their syntax, sorted.
const STATEMENTS: &[(&str, &str)] = &[
    ("ALTER USER", "ALTER {USER | ROLE} name option ...\n    option: as in CREATE USER"),
    (
        "COPY",
        "COPY table [(column, ...)] FROM STDIN [option ...]\nCOPY {table [(column, ...)] | (query)} TO STDOUT [option ...]\n\\copy table [(column, ...)] FROM {'file' | stdin | pstdin} [option ...]\n\\copy {table [(column, ...)] | (query)} TO {'file' | stdout} [option ...]\n    option: CSV | HEADER | DELIMITER 'c' | NULL 'text' | QUOTE 'c' | ESCAPE 'c'\n        | FORCE QUOTE {column, ... | *} | FORCE [NOT] NULL column, ...\n    or all as WITH (FORMAT csv, HEADER [MATCH], FORCE_NULL (column, ...), ...)",
    ),
    ("CREATE DATABASE", "CREATE DATABASE [IF NOT EXISTS] name"),
    (
        "CREATE TABLE",
        "CREATE TABLE [IF NOT EXISTS] name (\n    column type [NOT NULL] [DEFAULT expression] [PRIMARY KEY], ...\n    [, PRIMARY KEY (column, ...)]\n)",
    ),
    (
        "CREATE USER",
        "CREATE {USER | ROLE} [IF NOT EXISTS] name [option ...] [IN ROLE role, ...]\n    option: [NO]LOGIN | PASSWORD {'text' | NULL} | VALID UNTIL 'time'\n        | [NO]CREATEDB | [NO]CREATEROLE",
    ),
    ("DELETE", "DELETE FROM table [WHERE condition] [RETURNING expression, ...]"),
    ("DROP DATABASE", "DROP DATABASE [IF EXISTS] name [CASCADE | RESTRICT]"),
    ("DROP TABLE", "DROP TABLE [IF EXISTS] name, ..."),
    ("DROP USER", "DROP {USER | ROLE} [IF EXISTS] name, ..."),
    (
        "GRANT",
        "GRANT {ALL | privilege, ...} ON {DATABASE | SCHEMA | TABLE | SEQUENCE} name, ...\n    TO role, ... [WITH GRANT OPTION]\nGRANT SYSTEM privilege, ... TO role, ... [WITH GRANT OPTION]\nGRANT role, ... TO role, ... [WITH ADMIN OPTION]",
    ),
    (
        "INSERT",
        "INSERT INTO table [(column, ...)] {VALUES (expression, ...), ... | select}\n    [RETURNING expression, ...]",
    ),
    (
        "MERGE",
        "MERGE INTO table USING source ON condition\n    {WHEN MATCHED [AND condition] THEN {UPDATE SET column = expression, ... | DELETE | DO NOTHING}\n    | WHEN NOT MATCHED [AND condition] THEN\n        {INSERT [(column, ...)] VALUES (expression, ...) | DO NOTHING}} ...",
    ),
    (
        "REVOKE",
        "REVOKE {ALL | privilege, ...} ON {DATABASE | SCHEMA | TABLE | SEQUENCE} name, ...\n    FROM role, ... [CASCADE]\nREVOKE SYSTEM privilege, ... FROM role, ...\nREVOKE role, ... FROM role, ...",
    ),
    (
        "SELECT",
        "SELECT [DISTINCT] expression [AS name], ...\n    [FROM table [[LEFT | RIGHT | FULL | CROSS] JOIN table [ON condition]] ...]\n    [WHERE condition] [GROUP BY expression, ... [HAVING condition]]\n    [ORDER BY expression [ASC | DESC], ...] [LIMIT count] [OFFSET count]",
    ),
    ("SET", "SET [SESSION] variable {= | TO} value"),
    ("SHOW", "SHOW variable"),
    ("SHOW COLUMNS", "SHOW COLUMNS FROM table"),
    ("SHOW CREATE TABLE", "SHOW CREATE TABLE table"),
    ("SHOW DATABASES", "SHOW DATABASES"),
    ("SHOW TABLES", "SHOW TABLES [FROM database]"),
    ("TRUNCATE", "TRUNCATE [TABLE] table, ..."),
    (
        "UPDATE",
        "UPDATE table SET column = expression, ... [WHERE condition]\n    [RETURNING expression, ...]",
    ),
    ("UPSERT", "UPSERT INTO table [(column, ...)] {VALUES (expression, ...), ... | select}"),
];

/// Returns the syntax of the statements whose names start with `words`, for `\h`.
pub(crate) fn statement_help(words: &str) -> String {
    let wanted = words.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_uppercase();
    if wanted.is_empty() {
        let names: Vec<&str> = STATEMENTS.iter().map(|(name, _)| *name).collect();
        return format!("Help is available on:\n  {}\n", names.join("\n  "));
    }
    let found: Vec<String> = STATEMENTS
        .iter()
        .filter(|(name, _)| name.starts_with(&wanted))
        .map(|(name, syntax)| format!("Command: {name}\nSyntax:\n{syntax}\n"))
        .collect();
    if found.is_empty() {
        return format!("no help on {wanted:?}; run \\h to list the statements\n");
    }
    found.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_found_by_their_first_words() {
        assert!(statement_help("").contains("\n  UPSERT\n"));
        assert!(statement_help(" create  Table").starts_with("Command: CREATE TABLE\n"));
        assert_eq!(statement_help("show").matches("Command: SHOW").count(), 5);
        assert!(statement_help("vacuum").starts_with("no help on \"VACUUM\""));
    }
}
