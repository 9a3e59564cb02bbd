//! The keys that the shell binds differently from its line editor.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustyline::{Cmd, ConditionalEventHandler, Event, EventContext, KeyCode, KeyEvent};
use rustyline::{Modifiers, RepeatCount};

const CR: KeyEvent = KeyEvent(KeyCode::Enter, Modifiers::NONE);
const LF: KeyEvent = KeyEvent(KeyCode::Char('J'), Modifiers::CTRL);
pub(crate) const CTRL_C: KeyEvent = KeyEvent(KeyCode::Char('C'), Modifiers::CTRL);
pub(crate) const CTRL_D: KeyEvent = KeyEvent(KeyCode::Char('D'), Modifiers::CTRL);
pub(crate) const CTRL_Z: KeyEvent = KeyEvent(KeyCode::Char('Z'), Modifiers::CTRL);

/// A handler of all keys, which remembers the last one.
#[derive(Clone, Default)]
pub(crate) struct Bindings(Arc<Mutex<Option<KeyEvent>>>);

impl Bindings {
    fn lock(&self) -> MutexGuard<'_, Option<KeyEvent>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the last key, which after a prompt is the one that ended it.
    pub(crate) fn last_key(&self) -> Option<KeyEvent> {
        *self.lock()
    }
}

impl ConditionalEventHandler for Bindings {
    fn handle(
        &self,
        event: &Event,
        _count: RepeatCount,
        _positive: bool,
        context: &EventContext<'_>,
    ) -> Option<Cmd> {
        let key = *event.get(0)?;
        let previous = self.lock().replace(key);
        match key {
            LF if previous == Some(CR) => Some(Cmd::Noop),
            // The editor's own commands for these keys drop the input that it has read ahead.
            CTRL_C => Some(Cmd::AcceptLine),
            CTRL_D if context.line().is_empty() => Some(Cmd::AcceptLine),
            // The editor would suspend the process without restoring the user's mode.
            CTRL_Z => Some(Cmd::AcceptLine),
            _ => None,
        }
    }
}
