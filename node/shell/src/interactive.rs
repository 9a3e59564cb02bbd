//! The interactive shell: its prompt and its loop.

use std::path::Path;

use crate::complete::Completion;
use crate::editor::{Input, LineEditor, RestoreMode};
use crate::session::{EarlyExit, Session};
use crate::shell::{Flow, Shell};
use crate::wire::TransactionState;

const DISCARDING: &str = "its statement and all further input are discarded until you enter \\r";
const SKIPPING_PROMPT: &str = "(discarding; \\r resumes) ";

/// Reads and runs statements from the terminal until the user quits.
pub(crate) async fn interact(
    shell: &mut Shell,
    editor: &LineEditor,
    history: Option<&Path>,
) -> Result<(), EarlyExit> {
    let _restore = RestoreMode(editor);
    greet(&mut shell.session).await?;
    if let Some(path) = history {
        editor.load_history(path);
    }
    // From here on, Ctrl-C does not end the process.
    shell.session.take_interrupt().await;
    let mut entered = String::new();
    loop {
        let completion = Completion::Sql { open_quote: shell.buffer.open_text().to_owned() };
        let input = editor.read(prompt(shell), completion).await?;
        // Without line editing, Ctrl-C at the prompt is a signal that does not end the read.
        if shell.session.take_interrupt().await || !matches!(input, Input::Text(_)) {
            shell.buffer.clear();
            entered.clear();
        }
        let flow = match input {
            // The dropped part may have held a WHERE clause, a quote or the statement's end.
            Input::Damaged(reason) => match shell.fail(&format!("{reason}; {DISCARDING}"))? {
                Flow::Continue | Flow::SessionLost => Ok(skip_until_reset(editor).await?),
                exit @ (Flow::Quit | Flow::Failed) => Ok(exit),
            },
            Input::Text(text) => {
                entered.push_str(&text);
                lines(shell, &text).await
            }
            Input::Interrupted => Ok(Flow::Continue),
            Input::End => Ok(Flow::Quit),
        };
        if !matches!(flow, Ok(Flow::Quit | Flow::Failed)) {
            refresh_database(&mut shell.session).await;
        }
        // Ctrl-C cancels the statements that are queued, as the terminal does with its own buffer.
        if shell.session.take_interrupt().await || matches!(flow, Err(EarlyExit::Interrupted)) {
            shell.buffer.clear();
            editor.discard_input()?;
        }
        if shell.is_mid_statement() {
            entered.push('\n');
        } else {
            editor.add_to_history(history, &std::mem::take(&mut entered));
        }
        match flow {
            Ok(Flow::Continue | Flow::SessionLost) => {}
            Ok(Flow::Quit | Flow::Failed) => return Ok(()),
            // The user abandoned the statement, not the shell.
            Err(EarlyExit::Interrupted) if !shell.session.settings.errexit => {}
            Err(stop) => return Err(stop),
        }
    }
}

/// Discards input until `\r` or Ctrl-C.
async fn skip_until_reset(editor: &LineEditor) -> std::io::Result<Flow> {
    loop {
        match editor.read(SKIPPING_PROMPT.to_owned(), Completion::None).await? {
            Input::Text(text) if text.trim() == "\\r" => return Ok(Flow::Continue),
            Input::Text(text) if text.trim() == "\\q" => return Ok(Flow::Quit),
            Input::Text(_) | Input::Damaged(_) => {}
            Input::Interrupted => return Ok(Flow::Continue),
            Input::End => return Ok(Flow::Quit),
        }
    }
}

/// Runs the editor's input, which is one line, or several if they were pasted.
async fn lines(shell: &mut Shell, text: &str) -> Result<Flow, EarlyExit> {
    // Go through the script, so that a COPY can take the rows that were pasted with it.
    shell.stdin.enter(text);
    while let Some(line) = shell.stdin.buffered_line()?.map(ToOwned::to_owned) {
        let flow = shell.line(&line).await?;
        if flow == Flow::SessionLost {
            shell.buffer.clear();
            if shell.stdin.buffered_line()?.is_some() {
                shell.session.print_message("the rest of the paste is not run")?;
            }
        }
        if flow != Flow::Continue {
            return Ok(flow);
        }
    }
    Ok(Flow::Continue)
}

fn prompt(shell: &Shell) -> String {
    let session = &shell.session;
    // After a lost connection, the next statement runs outside of any transaction.
    let is_lost = session.connection.is_broken();
    let state = if is_lost { TransactionState::Idle } else { session.connection.transaction() };
    let prompt = session.settings.prompt(&session.target, &session.database, state);
    if shell.is_mid_statement() { continuation_prompt(&prompt) } else { prompt }
}

/// Returns an arrow that is right-aligned with the main prompt.
fn continuation_prompt(prompt: &str) -> String {
    let width = prompt.trim_end().chars().count().saturating_sub(2);
    format!("{}-> ", " ".repeat(width))
}

async fn greet(session: &mut Session) -> Result<(), EarlyExit> {
    let version = match session.query_value("SELECT version()").await {
        Some(version) => Some(version),
        None => session.connection.parameter("server_version").map(ToOwned::to_owned),
    };
    let cluster = session.query_value("SELECT crdb_internal.cluster_id()").await;
    session.print(&welcome(version.as_deref(), cluster.as_deref()))?;
    session.streams.out.flush()?;
    Ok(())
}

fn welcome(version: Option<&str>, cluster: Option<&str>) -> String {
    let mut text = String::from(
        "#\n# Welcome to the crdb SQL shell.\n# All statements must be terminated by a semicolon.\n# To exit, type: \\q.\n#\n",
    );
    if let Some(version) = version {
        text.push_str(&format!("# Server version: {version}\n"));
    }
    if let Some(cluster) = cluster {
        text.push_str(&format!("# Cluster ID: {cluster}\n"));
    }
    if version.is_some() || cluster.is_some() {
        text.push_str("#\n");
    }
    text + "# Enter \\? for a brief introduction.\n#\n"
}

/// Refreshes the database name in the prompt if a statement may have changed it.
async fn refresh_database(session: &mut Session) {
    let idle = session.connection.transaction() == TransactionState::Idle;
    if session.database_may_have_changed && idle && !session.connection.is_broken() {
        session.database_may_have_changed = false;
        if let Some(database) = session.query_value("SHOW database").await {
            session.database = database;
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn the_welcome_omits_what_the_server_does_not_report() {
        expect![[r#"
            #
            # Welcome to the crdb SQL shell.
            # All statements must be terminated by a semicolon.
            # To exit, type: \q.
            #
            # Server version: crdb v0.1.0
            # Cluster ID: 6f0c6a1e-0000-4000-8000-000000000000
            #
            # Enter \? for a brief introduction.
            #
            #
            # Welcome to the crdb SQL shell.
            # All statements must be terminated by a semicolon.
            # To exit, type: \q.
            #
            # Enter \? for a brief introduction.
            #
        "#]]
        .assert_eq(&format!(
            "{}{}",
            welcome(Some("crdb v0.1.0"), Some("6f0c6a1e-0000-4000-8000-000000000000")),
            welcome(None, None)
        ));
    }

    #[test]
    fn the_continuation_arrow_ends_where_the_prompt_ends() {
        assert_eq!(continuation_prompt("root@h:1/db> "), "          -> ");
        assert_eq!(continuation_prompt("> "), "-> ");
    }
}
