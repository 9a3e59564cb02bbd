//! The line editor, which is the only reader of the terminal.
//!
//! It reads ahead of the line that it returns, so any other reader would miss input.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustyline::config::{CompletionType, Config};
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{Editor, Event, EventHandler};

use crate::complete::Completion;
use crate::keys::{Bindings, CTRL_C, CTRL_D, CTRL_Z};
use crate::password::may_contain_password;
use crate::terminal_mode::TerminalMode;

/// The maximum number of entries in the history.
const HISTORY_ENTRIES_MAX: usize = 10_000;

const TRUNCATED: &str = "the terminal may have truncated a line at 4095 bytes, so use a file";
const NOT_UTF8: &str = "a line is not UTF-8, so check the encoding of the terminal";

/// The result of a prompt.
pub(crate) enum Input {
    /// One line, or several from a bracketed paste.
    Text(String),
    /// A line of which a part may be missing, with the reason.
    Damaged(&'static str),
    /// Ctrl-C.
    Interrupted,
    /// Ctrl-D.
    End,
}

/// A shared handle of the line editor.
#[derive(Clone)]
pub(crate) struct LineEditor {
    editor: Arc<Mutex<Editor<Completion, FileHistory>>>,
    bindings: Bindings,
    mode: Arc<Mutex<TerminalMode>>,
}

/// A guard that restores the user's terminal mode when it is dropped.
pub(crate) struct RestoreMode<'a>(pub(crate) &'a LineEditor);

impl Drop for RestoreMode<'_> {
    fn drop(&mut self) {
        // The terminal may be gone.
        drop(self.0.mode().release());
    }
}

impl LineEditor {
    pub(crate) fn open() -> io::Result<Self> {
        let bindings = Bindings::default();
        let editor = new_editor(None, &bindings).map_err(terminal_error)?;
        let mode = Arc::new(Mutex::new(TerminalMode::new()));
        Ok(Self { editor: Arc::new(Mutex::new(editor)), bindings, mode })
    }

    fn lock(&self) -> MutexGuard<'_, Editor<Completion, FileHistory>> {
        self.editor.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn mode(&self) -> MutexGuard<'_, TerminalMode> {
        self.mode.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prompts for input. The future must not be dropped, because its prompt would stay active.
    ///
    /// It leaves the terminal in the shell's mode, so a [`RestoreMode`] must exist.
    pub(crate) async fn read(&self, prompt: String, completion: Completion) -> io::Result<Input> {
        let mut entered = self.edit(prompt.clone(), completion.clone(), String::new()).await?;
        while let (Ok(text), Some(CTRL_Z)) = (&entered, self.bindings.last_key()) {
            self.mode().suspend()?;
            entered = self.edit(prompt.clone(), completion.clone(), text.clone()).await?;
        }
        let input = match (entered, self.bindings.last_key()) {
            (Ok(_), Some(CTRL_C)) | (Err(ReadlineError::Interrupted), _) => Input::Interrupted,
            (Ok(_), Some(CTRL_D)) | (Err(ReadlineError::Eof), _) => Input::End,
            (Ok(text), _) if self.mode().may_have_truncated(&text) => Input::Damaged(TRUNCATED),
            (Ok(text), _) => Input::Text(text),
            (Err(ReadlineError::Io(error)), _) if error.kind() == io::ErrorKind::InvalidData => {
                Input::Damaged(NOT_UTF8)
            }
            (Err(error), _) => return Err(terminal_error(error)),
        };
        // A terminal that has hung up fails the next read too.
        drop(self.mode().bracket_pastes());
        Ok(input)
    }

    /// Lets the user edit a line that begins as `initial`.
    async fn edit(
        &self,
        prompt: String,
        completion: Completion,
        initial: String,
    ) -> io::Result<rustyline::Result<String>> {
        self.mode().acquire()?;
        let handle = self.clone();
        // `readline` blocks, so keep it off the runtime's worker threads.
        let editing = tokio::task::spawn_blocking(move || {
            let mut editor = handle.lock();
            editor.set_helper(Some(completion));
            editor.readline_with_initial(&prompt, (&initial, ""))
        });
        Ok(editing.await?)
    }

    /// Runs `program` with the terminal in the user's mode.
    pub(crate) async fn lend_terminal<T>(
        &self,
        program: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        self.mode().release()?;
        let result = program.await;
        let mut mode = self.mode();
        mode.acquire()?;
        mode.bracket_pastes()?;
        result
    }

    /// Discards the input that was read ahead. Only a new editor has an empty buffer.
    pub(crate) fn discard_input(&self) -> io::Result<()> {
        let mut editor = self.lock();
        let history = std::mem::take(editor.history_mut());
        *editor = new_editor(Some(history), &self.bindings).map_err(terminal_error)?;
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

fn new_editor(
    history: Option<FileHistory>,
    bindings: &Bindings,
) -> rustyline::Result<Editor<Completion, FileHistory>> {
    let config = Config::builder()
        .max_history_size(HISTORY_ENTRIES_MAX)?
        .history_ignore_space(true)
        .history_ignore_dups(true)?
        .completion_type(CompletionType::List)
        .auto_add_history(false)
        .build();
    let history = history.unwrap_or_else(|| FileHistory::with_config(&config));
    let mut editor = Editor::with_history(config, history)?;
    editor.bind_sequence(Event::Any, EventHandler::Conditional(Box::new(bindings.clone())));
    Ok(editor)
}

fn terminal_error(error: ReadlineError) -> io::Error {
    match error {
        ReadlineError::Io(error) => error,
        error => io::Error::other(error.to_string()),
    }
}
