//! The client side of COPY: the sources of rows to send, and the file for rows received.
//!
//! Invariants:
//! 1. A COPY is completed only if its source was read to the end. Otherwise it is aborted, and the
//!    server keeps none of its rows.
//! 2. The rows that follow a COPY in a script never run as SQL, even if the COPY fails.
//! 3. An existing file is overwritten only once the server has accepted the COPY.

mod command;

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

pub(crate) use command::{CopyCommand, Endpoint, is_copy_from_stdin};

use crate::input::{Chunks, Script};

/// The source or destination of a statement's COPY data.
pub(crate) enum CopyIo<'a, 's> {
    /// Nothing to send. Rows received go to standard output, followed by the command tag.
    None,
    /// Rows to send.
    From(&'a mut Source<'s>),
    /// Rows received go to standard output without a tag, so that it can be redirected.
    ToStdout,
    /// Rows received go to a file.
    ToFile(&'a mut OutputFile),
}

/// The source of the rows for a `COPY ... FROM STDIN`.
pub(crate) enum Source<'a> {
    /// A file, sent unchanged for the server to decode.
    File { name: String, chunks: Chunks },
    /// The lines of a script up to `\.`, or to its end.
    Inline { script: &'a mut Script, ended: bool },
}

fn is_end_marker(line: &str) -> bool {
    line.trim_end_matches(['\n', '\r']) == "\\."
}

fn read_error(name: &str, error: &io::Error) -> String {
    format!("cannot read {name}: {error}")
}

impl<'a> Source<'a> {
    pub(crate) fn file(path: &Path) -> Self {
        Self::File { name: path.display().to_string(), chunks: Chunks::file(path.to_owned()) }
    }

    pub(crate) fn inline(script: &'a mut Script) -> Self {
        Self::Inline { script, ended: false }
    }

    /// Whether the rows are typed at a terminal. If so, the future of [`Self::next`] must not be
    /// dropped.
    pub(crate) fn is_terminal(&self) -> bool {
        matches!(self, Self::Inline { script, .. } if script.is_terminal())
    }

    /// Returns the next chunk of data, or `None` at the end. Cancel-safe, except on a terminal.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>, String> {
        match self {
            Self::File { name, chunks } => chunks.next().await.map_err(|e| read_error(name, &e)),
            Self::Inline { ended: true, .. } => Ok(None),
            Self::Inline { script, ended } => {
                let rows = inline_rows(script, ended).await;
                *ended |= !matches!(rows, Ok(Some(_)));
                rows.map_err(|error| read_error(&script.name, &error))
            }
        }
    }

    /// Skips the rows that a failed COPY left in its script.
    pub(crate) async fn skip_rest(&mut self) -> Result<(), String> {
        match self {
            Self::File { .. } | Self::Inline { ended: true, .. } => {}
            // Skip only pasted rows. A user who types sees the error and stops.
            Self::Inline { script, .. } if script.is_terminal() => {
                while script.buffered_line().is_ok_and(|it| it.is_some_and(|it| !is_end_marker(it)))
                {
                }
            }
            Self::Inline { .. } => while self.next().await?.is_some() {},
        }
        Ok(())
    }
}

/// Waits for one row, and appends the rows that are already buffered. Sets `ended` at `\.`.
async fn inline_rows(script: &mut Script, ended: &mut bool) -> io::Result<Option<Vec<u8>>> {
    let Some(mut rows) = script.next_line().await?.filter(|line| !is_end_marker(line)) else {
        return Ok(None);
    };
    while let Some(line) = script.buffered_line()? {
        if is_end_marker(line) {
            *ended = true;
            break;
        }
        rows.push_str(line);
    }
    Ok(Some(rows.into_bytes()))
}

/// The output file of a `\copy ... TO`.
pub(crate) struct OutputFile {
    name: String,
    writer: BufWriter<File>,
    /// Whether the file has been truncated.
    started: bool,
}

impl OutputFile {
    /// Opens the file without truncating it. Call this before the statement runs, because the
    /// statement may delete the rows that it returns.
    pub(crate) fn open(path: &Path) -> Result<Self, String> {
        let name = path.display().to_string();
        match OpenOptions::new().write(true).create(true).truncate(false).open(path) {
            Ok(file) => Ok(Self { name, writer: BufWriter::new(file), started: false }),
            Err(error) => Err(format!("cannot write {name}: {error}")),
        }
    }

    /// Appends data. The first call truncates the file.
    pub(crate) fn write(&mut self, data: &[u8]) -> Result<(), String> {
        let written = self.start().and_then(|()| self.writer.write_all(data));
        written.map_err(|error| self.write_error(&error))
    }

    /// Flushes the file, truncating it if there were no rows.
    pub(crate) fn finish(&mut self) -> Result<(), String> {
        self.start().and_then(|()| self.writer.flush()).map_err(|error| self.write_error(&error))
    }

    /// Returns the warning to print after a failure, if the file was changed.
    pub(crate) fn partial_file_warning(&self) -> Option<String> {
        self.started.then(|| format!("warning: {} is incomplete", self.name))
    }

    fn start(&mut self) -> io::Result<()> {
        let file = self.writer.get_ref();
        // Pipes and devices cannot be truncated.
        if !std::mem::replace(&mut self.started, true) && file.metadata()?.is_file() {
            file.set_len(0)?;
        }
        Ok(())
    }

    fn write_error(&self, error: &io::Error) -> String {
        format!("cannot write {}: {error}", self.name)
    }
}
