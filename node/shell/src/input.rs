//! Asynchronous reading of files, standard input and the terminal, by chunk or by line.
//!
//! Invariants:
//! 1. Reads are cancel-safe, except on the terminal: a dropped read loses no input.
//! 2. Only a few chunks and one line are in memory, however long the input is.

use std::fs::File;
use std::io::{self, Read, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use crdb_text::Lines;
use crdb_text::limits::{CHUNK_BYTES, LINE_BYTES_MAX};
use tokio::sync::mpsc;

use crate::complete::Completion;
use crate::editor::{Input, LineEditor};
use crate::interrupt::Interrupt;

/// The number of chunks that the reader thread may read ahead.
const READ_AHEAD_CHUNKS: usize = 4;

/// The timeout for input after the `\.` of the last COPY.
const UNREAD_INPUT_TIMEOUT: Duration = Duration::from_secs(1);

/// The prompt for the rows of a COPY.
const COPY_PROMPT: &str = ">> ";

type OpenReader = Box<dyn FnOnce() -> io::Result<Box<dyn Read>> + Send>;

/// The bytes of a file or pipe, read by a thread that starts with the first call of `next`.
pub(crate) struct Chunks {
    unstarted: Option<(OpenReader, mpsc::Sender<io::Result<Vec<u8>>>)>,
    receiver: mpsc::Receiver<io::Result<Vec<u8>>>,
}

impl Chunks {
    pub(crate) fn new(reader: impl Read + Send + 'static) -> Self {
        Self::opened_by(Box::new(|| Ok(Box::new(reader))))
    }

    /// Reads a file. The thread opens it, because opening a named pipe can block.
    pub(crate) fn file(path: PathBuf) -> Self {
        Self::opened_by(Box::new(|| Ok(Box::new(File::open(path)?))))
    }

    fn opened_by(open: OpenReader) -> Self {
        let (sender, receiver) = mpsc::channel(READ_AHEAD_CHUNKS);
        Self { unstarted: Some((open, sender)), receiver }
    }

    /// Returns the next chunk, or `None` at the end.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        if let Some((open, sender)) = self.unstarted.take() {
            // The thread is not joined, because it may block in a read forever, which must not keep
            // an interrupted process alive. It exits when the input ends or the receiver is
            // dropped.
            std::thread::Builder::new().name("shell-input".to_owned()).spawn(move || {
                let send = |chunk: &[u8]| {
                    let sent = sender.blocking_send(Ok(chunk.to_vec()));
                    sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
                };
                if let Err(error) = open().and_then(|reader| for_each_chunk(reader, send)) {
                    drop(sender.blocking_send(Err(error)));
                }
            })?;
        }
        self.receiver.recv().await.transpose()
    }
}

fn for_each_chunk(
    mut reader: impl Read,
    mut take: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        match reader.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(length) => take(buffer.get(..length).unwrap_or_default())?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Validates the encoding of a whole script, so that a bad line does not stop it half-way.
pub(crate) fn check_encoding(reader: impl Read) -> io::Result<()> {
    let mut lines = Lines::new(LINE_BYTES_MAX);
    let skip = |lines: &mut Lines| {
        while lines.next_line()?.is_some() {}
        Ok(())
    };
    for_each_chunk(reader, |chunk| {
        lines.push(chunk);
        skip(&mut lines)
    })?;
    lines.finish();
    skip(&mut lines)
}

/// The origin of a [`Script`]'s lines.
enum Reader {
    Stream(Chunks),
    Terminal(LineEditor),
}

/// A source of lines: statements, commands, and the rows that follow a `COPY ... FROM STDIN`.
pub(crate) struct Script {
    /// The name of the source in messages.
    pub(crate) name: String,
    /// The path of the file, against which `\ir` resolves relative paths.
    pub(crate) path: Option<PathBuf>,
    /// Whether this is the file of `-f`, which no other script includes.
    pub(crate) is_outermost: bool,
    lines: Lines,
    reader: Reader,
    /// Whether a read failed. The error has been returned once, and later reads return `None`.
    exhausted: bool,
}

impl Script {
    fn new(name: String, path: Option<PathBuf>, reader: Reader) -> Self {
        let lines = Lines::new(LINE_BYTES_MAX);
        Self { name, path, is_outermost: false, lines, reader, exhausted: false }
    }

    pub(crate) fn stream(name: &str, reader: impl Read + Send + 'static) -> Self {
        Self::new(name.to_owned(), None, Reader::Stream(Chunks::new(reader)))
    }

    pub(crate) fn file(path: &Path) -> Self {
        let owned = path.to_owned();
        let chunks = Chunks::opened_by(Box::new(|| {
            let mut file = File::open(owned)?;
            if file.metadata()?.is_file() {
                let start = file.stream_position()?;
                check_encoding(&file)?;
                file.seek(io::SeekFrom::Start(start))?;
            }
            Ok(Box::new(file))
        }));
        Self::new(path.display().to_string(), Some(path.to_owned()), Reader::Stream(chunks))
    }

    /// Creates the script for the terminal. The interactive shell feeds it through [`Self::enter`];
    /// it prompts by itself only for COPY rows.
    pub(crate) fn terminal(editor: LineEditor) -> Self {
        Self::new("the terminal".to_owned(), None, Reader::Terminal(editor))
    }

    /// Returns the line editor, if this is the terminal.
    pub(crate) fn editor(&self) -> Option<&LineEditor> {
        match &self.reader {
            Reader::Stream(_) => None,
            Reader::Terminal(editor) => Some(editor),
        }
    }

    pub(crate) fn is_terminal(&self) -> bool {
        self.editor().is_some()
    }

    /// Replaces the pending lines of the terminal with typed or pasted text.
    pub(crate) fn enter(&mut self, text: &str) {
        (self.lines, self.exhausted) = (Lines::new(LINE_BYTES_MAX), false);
        self.lines.push(format!("{text}\n").as_bytes());
        self.lines.finish();
    }

    /// Whether a pipe or file has been read in part, and more than blank lines follow. A writer
    /// that keeps its pipe open and silent counts as finished after [`UNREAD_INPUT_TIMEOUT`].
    pub(crate) async fn is_partly_read(&mut self) -> bool {
        if !matches!(&self.reader, Reader::Stream(chunks) if chunks.unstarted.is_none()) {
            return false;
        }
        let has_text = async {
            loop {
                match self.next_line().await {
                    Ok(Some(line)) if line.trim().is_empty() => {}
                    Ok(Some(_)) | Err(_) => return true,
                    Ok(None) => return false,
                }
            }
        };
        tokio::time::timeout(UNREAD_INPUT_TIMEOUT, has_text).await.unwrap_or(false)
    }

    /// Returns the next line with its line end, if it is already buffered.
    pub(crate) fn buffered_line(&mut self) -> io::Result<Option<&str>> {
        if self.exhausted {
            return Ok(None);
        }
        self.lines.next_line().inspect_err(|_| self.exhausted = true).map_err(io::Error::from)
    }

    /// Returns the next line with its line end, or `None` at the end and after an error.
    ///
    /// On the terminal the future must not be dropped, because its prompt would stay active.
    pub(crate) async fn next_line(&mut self) -> io::Result<Option<String>> {
        loop {
            if let Some(line) = self.buffered_line()? {
                return Ok(Some(line.to_owned()));
            }
            match &mut self.reader {
                Reader::Terminal(editor) => match prompt(editor).await? {
                    Some(text) => self.enter(&text),
                    None => return Ok(None),
                },
                Reader::Stream(_) if self.exhausted || self.lines.is_finished() => return Ok(None),
                Reader::Stream(chunks) => {
                    match chunks.next().await.inspect_err(|_| self.exhausted = true)? {
                        Some(chunk) => self.lines.push(&chunk),
                        None => self.lines.finish(),
                    }
                }
            }
        }
    }
}

/// Prompts for a row of a COPY. Returns `None` for Ctrl-D.
async fn prompt(editor: &LineEditor) -> io::Result<Option<String>> {
    let mut reading = pin!(editor.read(COPY_PROMPT.to_owned(), Completion::None));
    // The session's own source sees the interrupt too.
    let interrupt = Interrupt::signal();
    let input = tokio::select! {
        input = &mut reading => input?,
        // Ctrl-C is a signal only on a terminal without line editing.
        () = interrupt.wait() => {
            // The read cannot be cancelled, and would otherwise consume the next statement.
            write!(io::stderr(), "\nPress Enter to continue.")?;
            drop(reading.await);
            Input::Interrupted
        }
    };
    match input {
        Input::Damaged(reason) => Err(io::Error::other(reason)),
        Input::Text(text) => Ok(Some(text)),
        Input::Interrupted => Err(io::Error::other("canceled by the user")),
        Input::End => Ok(None),
    }
}
