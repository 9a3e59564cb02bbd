//! The password prompt, and the detection of passwords in the user's input.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _, Write as _};

use rustix::termios::{
    InputModes, LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr,
};

use crate::security::Password;
use crate::terminal_mode::PASTE_BRACKETS;

/// The longest line that a terminal delivers.
const LINE_BYTES_MAX: usize = 4096;

/// Asks for a password on the controlling terminal, without echo. Returns `None` if there is no
/// terminal or the user enters nothing, and an error of kind `Interrupted` for Ctrl-C.
pub(crate) async fn prompt(user: &str) -> io::Result<Option<Password>> {
    // A script whose streams are all redirected must fail instead of waiting.
    if !io::stdin().is_terminal() && !io::stderr().is_terminal() {
        return Ok(None);
    }
    let Ok(terminal) = File::options().read(true).write(true).open("/dev/tty") else {
        return Ok(None);
    };
    let question = format!("Password for user {user}: ");
    tokio::task::spawn_blocking(move || ask(&terminal, &question)).await?
}

fn ask(mut terminal: &File, question: &str) -> io::Result<Option<Password>> {
    let before = tcgetattr(terminal)?;
    let interrupt = before.special_codes[SpecialCodeIndex::VINTR];
    let mut silent = before.clone();
    // Ctrl-C ends the line instead of raising a signal, so that the echo is always restored.
    silent.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    silent.local_modes.insert(LocalModes::ICANON);
    silent.input_modes.insert(InputModes::ICRNL);
    silent.special_codes[SpecialCodeIndex::VEOL] = interrupt;
    tcsetattr(terminal, OptionalActions::Flush, &silent)?;
    let mut line = vec![0; LINE_BYTES_MAX];
    let read = terminal.write_all(question.as_bytes()).and_then(|()| terminal.read(&mut line));
    tcsetattr(terminal, OptionalActions::Now, &before)?;
    terminal.write_all(b"\n")?;
    line.truncate(read?);
    if line.last() == Some(&interrupt) {
        return Err(io::ErrorKind::Interrupted.into());
    }
    line.pop_if(|last| *last == b'\n');
    for bracket in PASTE_BRACKETS {
        while let Some(at) = line.windows(bracket.len()).position(|it| it == bracket) {
            line.drain(at..at + bracket.len());
        }
    }
    Ok((!line.is_empty()).then_some(Password(line)))
}

/// Whether a statement or command may contain a password, a passphrase or the credentials of a
/// destination. It does not parse, so that a statement with a typing error is recognized too.
pub(crate) fn may_contain_password(input: &str) -> bool {
    let input = input.to_lowercase();
    let has_word = |wanted: &[&str]| {
        input.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| wanted.contains(&word))
    };
    let precedes_value = input
        .split("password")
        .skip(1)
        .any(|rest| rest.starts_with('=') || rest.trim_start().starts_with('\''));
    let in_url = input.split("://").skip(1).any(|rest| {
        let url = rest.split_whitespace().next().unwrap_or_default();
        url.split_once('@').is_some_and(|(credentials, _)| credentials.contains(':'))
    });
    let has_parameters =
        |rest: &str| rest.split_whitespace().next().is_some_and(|it| it.contains('='));
    let in_destination = input.split("://").skip(1).any(has_parameters)
        && has_word(&["backup", "backups", "restore", "external", "s3", "gs", "azure"]);
    precedes_value
        || in_url
        || in_destination
        || input.contains("passphrase")
        || (has_word(&["password"]) && has_word(&["user", "role", "group"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_with_a_password_is_recognized() {
        for input in [
            "CREATE USER ann WITH PASSWORD 'secret';",
            "alter role ann\npassword /* new */ e'secret';",
            "ALTER USER ann PASSWORD $$secret$$;",
            "ALTER USER ann PASSWORD secret;",
            "ALTER USRE ann PASSWORD 'secret';",
            "\\c postgresql://ann:secret@db/shop",
            "\\c postgresql://db/shop?user=ann&password=secret",
            "\\! PGPASSWORD=secret psql",
            "BACKUP INTO 's3://bucket?AWS_SECRET_ACCESS_KEY=secret';",
            "CREATE EXTERNAL CONECTION c AS 'gs://bucket?CREDENTIALS=secret';",
            "RESTORE FROM LATEST IN 'external://c' WITH encryption_passphrase = 'secret';",
        ] {
            assert!(may_contain_password(input), "{input}");
        }
        for input in [
            "CREATE USER ann;",
            "RESTORE DATABASE d FROM LATEST IN 'external://c' WITH new_db_name = 'e';",
            "SELECT password FROM users WHERE name = 'ann';",
            "SELECT password_hash, role FROM accounts;",
            "\\c postgresql://ann@db:26257/shop",
        ] {
            assert!(!may_contain_password(input), "{input}");
        }
    }
}
