//! Input that reaches the shell's terminal ahead of its prompt.

use anyhow::Result;

use crate::terminal::Terminal;

const PROMPT: &str = "defaultdb> ";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_line_of_an_unbracketed_paste_is_run() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut terminal = Terminal::open(dir.path(), "exec $CRDB demo --nodes=1")?;
    terminal.enter("", &[PROMPT]).await?;
    // The paste exceeds the line editor's buffer of 1 KiB.
    let mut paste = vec!["CREATE TABLE t (k INT, v TEXT);".to_owned()];
    paste.extend((1..=60).map(|k| format!("INSERT INTO t VALUES ({k}, 'a');")));
    let rest = ["BEGIN;", "DELETE FROM t;", "ROLLBACK;", "COPY t FROM STDIN;", "61\tb c", "\\."];
    paste.extend(rest.map(str::to_owned));
    paste.push("SELECT concat('<', count(*), ',', sum(k), ',', max(v), '>') FROM t;\r".to_owned());
    terminal.enter(&paste.join("\r"), &["<61,1891,b c>"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ctrl_c_discards_the_rest_of_a_paste() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut terminal = Terminal::open(dir.path(), "exec $CRDB demo --nodes=1")?;
    terminal.enter("", &[PROMPT]).await?;
    terminal.enter("CREATE TABLE t AS SELECT 1 AS k;\r", &["Time:", PROMPT]).await?;
    // The rows show that the statement runs.
    let slow = "SELECT repeat('=', 100) FROM generate_series(1, 1000000000);";
    terminal.enter("\\set display_format=tsv\r", &["\n", PROMPT]).await?;
    for (start, end) in [("", "\r"), ("\x1b[200~", "\x1b[201~\r")] {
        terminal.enter(&format!("{start}{slow}\rDELETE FROM t;{end}"), &["====="]).await?;
        terminal.enter("\x03", &["ERROR", PROMPT]).await?;
        terminal.enter("SELECT concat('<', count(*), '>') FROM t;\r", &["<1>", PROMPT]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_line_that_the_terminal_truncated_is_not_run() -> Result<()> {
    let dir = tempfile::tempdir()?;
    // On this terminal the kernel edits every line, as it does elsewhere while a statement runs.
    let mut terminal = Terminal::open(dir.path(), "TERM=dumb exec $CRDB demo --nodes=1")?;
    terminal.enter("", &[PROMPT]).await?;
    terminal.enter("CREATE TABLE t AS SELECT 1 AS k;\r", &["Time:", PROMPT]).await?;
    let delete = format!("DELETE FROM t{}WHERE k = 2\r", " ".repeat(4200));
    terminal.enter(&delete, &["truncated", PROMPT]).await?;
    terminal.enter(";\rSELECT concat('<', count(*), '>') FROM t;\r", &["<1>"]).await
}
