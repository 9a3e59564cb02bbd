//! The line editor, which is the only reader of the terminal.
//!
//! It reads ahead of the line that it returns, so any other reader would miss input.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustyline::Editor;
use rustyline::config::{CompletionType, Config};
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;

use crate::complete::Completion;
use crate::password::may_contain_password;

/// The maximum number of entries in the history.
const HISTORY_ENTRIES_MAX: usize = 10_000;

/// The length at which Linux truncates a line that arrives while the editor is not reading.
pub(crate) const TERMINAL_LINE_BYTES_MAX: usize = 4095;

/// The result of a prompt.
pub(crate) enum Input {
    /// One line, or several from a bracketed paste.
    Text(String),
    /// Ctrl-C.
    Interrupted,
    /// Ctrl-D.
    End,
}

/// A shared handle of the line editor.
#[derive(Clone)]
pub(crate) struct LineEditor(Arc<Mutex<Editor<Completion, FileHistory>>>);

impl LineEditor {
    pub(crate) fn open() -> io::Result<Self> {
        let editor = config().and_then(Editor::with_config).map_err(terminal_error)?;
        Ok(Self(Arc::new(Mutex::new(editor))))
    }

    fn lock(&self) -> MutexGuard<'_, Editor<Completion, FileHistory>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prompts for input. The future must not be dropped, because its prompt would stay active.
    pub(crate) async fn read(&self, prompt: String, completion: Completion) -> io::Result<Input> {
        let handle = self.clone();
        // `readline` blocks, so keep it off the runtime's worker threads.
        let reading = tokio::task::spawn_blocking(move || {
            let mut editor = handle.lock();
            editor.set_helper(Some(completion));
            editor.readline(&prompt)
        });
        match reading.await? {
            Ok(text) => Ok(Input::Text(text)),
            Err(ReadlineError::Interrupted) => Ok(Input::Interrupted),
            Err(ReadlineError::Eof) => Ok(Input::End),
            Err(error) => Err(terminal_error(error)),
        }
    }

    /// Discards the input that was read ahead. Only a new editor has an empty buffer.
    pub(crate) fn discard_input(&self) -> io::Result<()> {
        let mut editor = self.lock();
        let history = std::mem::take(editor.history_mut());
        let fresh = config().and_then(|config| Editor::with_history(config, history));
        *editor = fresh.map_err(terminal_error)?;
        Ok(())
    }

    pub(crate) fn load_history(&self, path: &Path) {
        // Treat an unreadable history as empty. On the first start there is none.
        self.lock().load_history(path).unwrap_or_default();
    }

    pub(crate) fn add_to_history(&self, path: Option<&Path>, entry: &str) {
        let (mut editor, entry) = (self.lock(), entry.trim());
        if entry.is_empty() || may_contain_password(entry) {
            return;
        }
        // A history that cannot be written must not disturb the session.
        if editor.add_history_entry(entry).unwrap_or(false)
            && let Some(path) = path
        {
            editor.append_history(path).unwrap_or_default();
        }
    }
}

fn config() -> rustyline::Result<Config> {
    Ok(Config::builder()
        .max_history_size(HISTORY_ENTRIES_MAX)?
        .history_ignore_space(true)
        .history_ignore_dups(true)?
        .completion_type(CompletionType::List)
        .auto_add_history(false)
        .build())
}

fn terminal_error(error: ReadlineError) -> io::Error {
    match error {
        ReadlineError::Io(error) => error,
        error => io::Error::other(error.to_string()),
    }
}
