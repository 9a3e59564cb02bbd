//! The mode of the terminal between two prompts.
//!
//! In canonical mode the kernel edits the input that is typed ahead: it truncates long lines and
//! turns CR and Ctrl-D into other things. So the shell keeps the terminal non-canonical while a
//! statement runs, and restores the user's mode only for other programs and at its exit.

use std::io::{self, IsTerminal as _, Write as _};

use rustix::io::ioctl_fionread;
use rustix::process::{Signal, kill_current_process_group};
use rustix::termios::{
    InputModes, LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};

/// The length at which Linux truncates a line in canonical mode.
const CANONICAL_LINE_BYTES_MAX: usize = 4095;
/// The values of `TERM` for which rustyline leaves the editing to the kernel.
const TERMS_WITHOUT_EDITING: [&str; 3] = ["dumb", "cons25", "emacs"];
/// The sequences that a terminal sends before and after a bracketed paste.
pub(crate) const PASTE_BRACKETS: [&[u8]; 2] = [b"\x1b[200~", b"\x1b[201~"];
const BRACKETED_PASTE_ON: &str = "\x1b[?2004h";
const BRACKETED_PASTE_OFF: &str = "\x1b[?2004l";

/// The mode of the terminal on standard input.
pub(crate) struct TerminalMode {
    /// Whether the terminal stays canonical, because it cannot show a line editor.
    stays_canonical: bool,
    /// The user's mode, while the shell's is in force.
    saved: Option<Termios>,
    /// Whether the pending input filled the kernel's buffer in canonical mode.
    overflowed: bool,
}

impl TerminalMode {
    pub(crate) fn new() -> Self {
        let term = std::env::var("TERM").unwrap_or_default();
        let stays_canonical = TERMS_WITHOUT_EDITING.iter().any(|it| it.eq_ignore_ascii_case(&term));
        Self { stays_canonical, saved: None, overflowed: false }
    }

    /// Makes the terminal non-canonical. Ctrl-C still raises a signal.
    pub(crate) fn acquire(&mut self) -> io::Result<()> {
        if self.stays_canonical {
            return Ok(());
        }
        let current = tcgetattr(io::stdin())?;
        // After a suspension, the user's shell has made the terminal canonical again.
        let was_canonical = current.local_modes.contains(LocalModes::ICANON);
        if was_canonical || self.saved.is_none() {
            let mut mode = current.clone();
            mode.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
            mode.input_modes.remove(InputModes::ICRNL);
            mode.special_codes[SpecialCodeIndex::VMIN] = 1;
            mode.special_codes[SpecialCodeIndex::VTIME] = 0;
            tcsetattr(io::stdin(), OptionalActions::Now, &mode)?;
            self.saved = Some(current);
        }
        let pending = ioctl_fionread(io::stdin())?;
        let is_full = pending >= CANONICAL_LINE_BYTES_MAX as u64;
        self.overflowed = (was_canonical && is_full) || (self.overflowed && pending > 0);
        Ok(())
    }

    /// Has the terminal bracket pastes, which the line editor turns off after each prompt.
    pub(crate) fn bracket_pastes(&self) -> io::Result<()> {
        if self.saved.is_some() { send(BRACKETED_PASTE_ON) } else { Ok(()) }
    }

    /// Restores the user's mode.
    pub(crate) fn release(&mut self) -> io::Result<()> {
        let Some(saved) = self.saved.take() else { return Ok(()) };
        tcsetattr(io::stdin(), OptionalActions::Now, &saved)?;
        send(BRACKETED_PASTE_OFF)
    }

    /// Restores the user's mode, and stops the job until it is continued.
    pub(crate) fn suspend(&mut self) -> io::Result<()> {
        self.release()?;
        Ok(kill_current_process_group(Signal::TSTP)?)
    }

    /// Whether the kernel may have truncated a line of the text that was just read.
    pub(crate) fn may_have_truncated(&self, text: &str) -> bool {
        (self.stays_canonical || self.overflowed)
            && text.lines().any(|line| line.len() >= CANONICAL_LINE_BYTES_MAX)
    }
}

fn send(sequence: &str) -> io::Result<()> {
    let mut out = io::stdout();
    if out.is_terminal() {
        out.write_all(sequence.as_bytes())?;
        out.flush()?;
    }
    Ok(())
}
