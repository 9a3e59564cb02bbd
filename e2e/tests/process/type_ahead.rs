//! Input that reaches the shell's terminal ahead of its prompt.

use anyhow::{Context as _, Result};
use tokio::io::AsyncWriteExt as _;

use crate::cluster::Node;
use crate::terminal::Terminal;

const PROMPT: &str = "defaultdb> ";
const COUNT: &str = "SELECT concat('<', count(*), '>') FROM t;\r";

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
        terminal.enter(COUNT, &["<1>", PROMPT]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_line_that_the_terminal_truncated_is_not_run() -> Result<()> {
    let dir = tempfile::tempdir()?;
    // On this terminal the kernel edits every line.
    let mut terminal = Terminal::open(dir.path(), "TERM=dumb exec $CRDB demo --nodes=1")?;
    terminal.enter("", &[PROMPT]).await?;
    terminal.enter("CREATE TABLE t AS SELECT 1 AS k;\r", &["Time:", PROMPT]).await?;
    terminal.enter(&long_delete(), &["truncated", "resumes"]).await?;
    terminal.enter("DELETE FROM t;\r\\r\r", &[PROMPT]).await?;
    terminal.enter(COUNT, &["<1>"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn input_that_arrives_during_a_statement_is_not_altered() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut terminal = Terminal::open(dir.path(), "mkfifo gate; exec $CRDB demo --nodes=1")?;
    terminal.enter("", &[PROMPT]).await?;
    terminal.enter("CREATE TABLE t AS SELECT 'a' AS k;\r", &["Time:", PROMPT]).await?;
    // The shell is busy until the named pipe is closed.
    terminal.enter("\\i gate\r", &["gate", "\n"]).await?;
    let gate = tokio::fs::File::options().write(true).open(dir.path().join("gate")).await?;
    let input = [
        &long_delete(),
        "INSERT INTO t VALUES ('sel\t\r\nfro\t');\r\n",
        "COPY t FROM STDIN;\r\nb\r\n\x04",
        "DELETE FROM t\x03",
        "SELECT concat('<', string_agg(to_json(k)::TEXT, '' ORDER BY k), '>') FROM t;\r",
    ];
    terminal.enter(&input.concat(), &[]).await?;
    drop(gate);
    terminal.enter("", &[r#"<"a""b""sel\t\nfro\t">"#]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_programs_get_the_terminal_in_its_original_mode() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let compare = "stty -g | cmp - mode && echo same' 'mode";
    let line = format!("stty -g > mode; $CRDB demo --nodes=1; {compare}");
    let mut terminal = Terminal::open(dir.path(), &line)?;
    terminal.enter("", &[PROMPT]).await?;
    terminal.enter(&format!("\\! {compare}\r"), &["same mode", PROMPT]).await?;
    terminal.enter("\\q\r", &["same mode"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ctrl_c_discards_an_incomplete_statement_on_every_terminal() -> Result<()> {
    for (term, shown) in [("xterm", PROMPT), ("dumb", "^C")] {
        let dir = tempfile::tempdir()?;
        let line = format!("TERM={term} exec $CRDB demo --nodes=1");
        let mut terminal = Terminal::open(dir.path(), &line)?;
        terminal.enter("", &[PROMPT]).await?;
        terminal.enter("CREATE TABLE t AS SELECT 1 AS k;\r", &["Time:", PROMPT]).await?;
        terminal.enter("DELETE FROM t\r", &["-> "]).await?;
        terminal.enter("\x03", &[shown]).await?;
        terminal.enter(";\r", &[PROMPT]).await?;
        terminal.enter(COUNT, &["<1>"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn input_that_is_not_utf8_is_discarded_and_the_shell_stays() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut terminal = Terminal::open(dir.path(), "exec $CRDB demo --nodes=1")?;
    terminal.enter("", &[PROMPT]).await?;
    terminal.script.stdin.as_mut().context("no input")?.write_all(b"SELECT 'caf\xe9';\r").await?;
    terminal.enter("", &["not UTF-8", "resumes"]).await?;
    terminal.enter("\\r\rSELECT 40 + 2;\r", &["42"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_shell_restores_the_terminal_and_keeps_its_line() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let line =
        "set -m; stty -g > mode; $CRDB demo --nodes=1; stty -g | cmp - mode && echo same && fg";
    let mut terminal = Terminal::open(dir.path(), line)?;
    terminal.enter("", &[PROMPT]).await?;
    terminal.enter("SELECT 40\x1a", &["same", PROMPT]).await?;
    terminal.enter(" + 2;\r", &["42"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_or_paste_ends_when_its_session_is_lost() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let script = "BEGIN;\n\\demo stop 1\nDELETE FROM t;\nCOMMIT;\n";
    std::fs::write(dir.path().join("stop.sql"), script)?;
    let paste = format!("\x1b[200~{script}\x1b[201~\r");
    // Each has its own demo, because another test may take the port of a stopped node.
    for (keys, source) in [("\\i stop.sql\r", "stop.sql"), (paste.as_str(), "the paste")] {
        let mut terminal = Terminal::open(dir.path(), "exec $CRDB demo")?;
        terminal.enter("", &[PROMPT]).await?;
        terminal.enter("CREATE TABLE t AS SELECT 1 AS k;\r", &["Time:", PROMPT]).await?;
        terminal.enter(keys, &[&format!("the rest of {source} is not run"), PROMPT]).await?;
        terminal.enter(COUNT, &["<1>"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_prompt_shows_no_transaction_after_a_lost_connection() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "node", "start-single-node", &[])?;
    node.start()?;
    node.execute_retrying("SELECT 1").await?;
    let line = format!("exec $CRDB sql --insecure --host={}", node.address());
    let mut terminal = Terminal::open(dir.path(), &line)?;
    terminal.enter("", &[PROMPT]).await?;
    terminal.enter("BEGIN;\r", &["OPEN> "]).await?;
    node.kill();
    terminal.enter("SELECT 1;\r", &["the transaction has ended", PROMPT]).await
}

/// Returns a statement that deletes nothing, unless it is cut at the line limit of a terminal.
fn long_delete() -> String {
    format!("DELETE FROM t{}WHERE false\r;\r", " ".repeat(4200))
}
