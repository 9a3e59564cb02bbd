//! The shell's flags and entry point.

use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::mpsc::Sender;

use crate::connect::{ConnectError, connect};
use crate::demo::DemoRequest;
use crate::editor::LineEditor;
use crate::input::Script;
use crate::interactive::interact;
use crate::interrupt::Interrupt;
use crate::interval::parse_interval;
use crate::meta;
use crate::render::Format;
use crate::session::{EarlyExit, Session, Streams, now};
use crate::settings::Settings;
use crate::shell::{Flow, Shell};
use crate::target::{Target, process_environment};
use crate::wire::Connection;

/// The time for which a connection is retried while the node does not serve SQL yet.
const NOT_READY_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between those attempts.
const NOT_READY_PAUSE: Duration = Duration::from_millis(500);

/// Flags for the shell's input and output.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct ShellArgs {
    /// Run these statements or commands and exit; repeatable.
    #[arg(long, short = 'e', value_name = "SQL", allow_hyphen_values = true)]
    pub execute: Vec<String>,
    /// Run the statements of this file and exit.
    #[arg(long, short = 'f', value_name = "FILE", conflicts_with = "execute")]
    pub file: Option<PathBuf>,
    /// Output format [default: table on a terminal, otherwise tsv].
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<Format>,
    /// Set a shell option at start-up, as \set does; repeatable.
    #[arg(long, value_name = "OPTION=VALUE", value_parser = check_setting)]
    pub set: Vec<String>,
    /// Repeat the statements of --execute at this interval, such as 5s, until one fails.
    #[arg(long, value_name = "INTERVAL", requires = "execute", value_parser = parse_interval)]
    pub watch: Option<Duration>,
    /// Print each statement to standard error before it runs.
    #[arg(long)]
    pub echo_sql: bool,
}

impl ShellArgs {
    /// Whether the shell reads its statements from a terminal.
    #[must_use]
    pub fn is_interactive(&self) -> bool {
        self.execute.is_empty() && self.file.is_none() && io::stdin().is_terminal()
    }
}

/// The exit status of the shell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShellExit {
    /// Everything succeeded, or the user quit the interactive shell.
    Success,
    /// Something failed, and the error has been printed.
    Failure,
    /// The user interrupted the shell.
    Interrupted,
}

impl ShellExit {
    /// The exit code of the process.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Failure => 1,
            Self::Interrupted => 3,
        }
    }
}

/// Runs the shell on the standard streams until its input ends.
///
/// The shell prints its own errors. The caller only adds its usual trailer for a failed command.
pub async fn run(args: &ShellArgs, target: Target) -> ShellExit {
    run_on_standard_streams(args, target, None).await
}

/// Like [`run`], and sends the `\demo` commands to `demo`.
pub async fn run_demo(args: &ShellArgs, target: Target, demo: Sender<DemoRequest>) -> ShellExit {
    run_on_standard_streams(args, target, Some(demo)).await
}

async fn run_on_standard_streams(
    args: &ShellArgs,
    target: Target,
    demo: Option<Sender<DemoRequest>>,
) -> ShellExit {
    let terminal_output = io::stdout().is_terminal();
    let interactive = args.is_interactive();
    let streams =
        Streams { out: Box::new(BufWriter::new(io::stdout())), err: Box::new(io::stderr()) };
    let settings = Settings::new(interactive, terminal_output);
    let input = match interactive.then(LineEditor::open).transpose() {
        Ok(Some(editor)) => Script::terminal(editor),
        Ok(None) => Script::stream("the input", io::stdin()),
        Err(error) => {
            drop(writeln!(io::stderr(), "ERROR: cannot use the terminal: {error}"));
            return ShellExit::Failure;
        }
    };
    match run_with(args, target, settings, streams, Interrupt::signal(), input, demo).await {
        Ok(exit) => exit,
        Err(EarlyExit::Interrupted) => ShellExit::Interrupted,
        // The reader of the output has exited, so there is nowhere to report this.
        Err(EarlyExit::Output(_)) => ShellExit::Failure,
    }
}

/// Runs the shell on the given streams.
pub(crate) async fn run_with(
    args: &ShellArgs,
    mut target: Target,
    mut settings: Settings,
    mut streams: Streams,
    interrupt: Interrupt,
    input: Script,
    demo: Option<Sender<DemoRequest>>,
) -> Result<ShellExit, EarlyExit> {
    if let Err(error) = apply(args, &mut settings) {
        writeln!(streams.err, "ERROR: {error}")?;
        return Ok(ShellExit::Failure);
    }
    let connection = match connect_retrying(&mut target, &interrupt, &mut streams.err).await? {
        Ok(connection) => connection,
        Err(error) => {
            writeln!(streams.err, "{}", error.report())?;
            return Ok(ShellExit::Failure);
        }
    };
    let mut shell =
        Shell::new(Session::new(target, connection, settings, streams, interrupt), input, demo);
    let result = read_input(&mut shell, args).await;
    // Flush even after an interrupt, so that no output is lost.
    let flushed = shell.session.streams.out.flush();
    if !shell.session.connection.is_broken() {
        shell.session.connection.close().await;
    }
    result?;
    flushed?;
    Ok(if shell.failed { ShellExit::Failure } else { ShellExit::Success })
}

async fn read_input(shell: &mut Shell, args: &ShellArgs) -> Result<(), EarlyExit> {
    if !args.execute.is_empty() {
        execute(shell, args).await?;
        return warn_of_unread_rows(shell).await;
    }
    if let Some(path) = &args.file {
        shell.file(path).await?;
        return warn_of_unread_rows(shell).await;
    }
    if let Some(editor) = shell.stdin.editor().cloned() {
        interact(shell, &editor, history_path().as_deref()).await?;
        // An interactive user has seen the errors, so they do not affect the exit status.
        shell.failed &= shell.session.settings.errexit;
    } else {
        shell.run_script().await?;
    }
    Ok(())
}

/// Warns if the last COPY from standard input ended at a `\.` before the end of that input.
async fn warn_of_unread_rows(shell: &mut Shell) -> Result<(), EarlyExit> {
    if !shell.failed && shell.stdin.is_partly_read().await {
        shell.session.print_message("warning: standard input after the line \\. is ignored")?;
    }
    Ok(())
}

fn apply(args: &ShellArgs, settings: &mut Settings) -> Result<(), String> {
    if let Some(format) = args.format {
        settings.display_format = format;
    }
    settings.echo |= args.echo_sql;
    for text in &args.set {
        if let Some((name, value)) = meta::assignment(text) {
            settings.set(&name, value.as_deref())?;
        }
    }
    Ok(())
}

/// Connects, retrying while the node runs but does not serve SQL yet, as before initialization.
pub(crate) async fn connect_retrying(
    target: &mut Target,
    interrupt: &Interrupt,
    err: &mut Box<dyn Write + Send>,
) -> Result<Result<Connection, ConnectError>, EarlyExit> {
    let start = now();
    let mut has_reported = false;
    loop {
        let error = match connect(target).await {
            Ok((connection, notices)) => {
                for notice in notices {
                    writeln!(err, "{notice}")?;
                }
                return Ok(Ok(connection));
            }
            Err(error) if error.is_interrupted() => return Err(EarlyExit::Interrupted),
            Err(error) => error,
        };
        if !error.is_not_ready() || now().saturating_duration_since(start) > NOT_READY_TIMEOUT {
            return Ok(Err(error));
        }
        if !has_reported {
            has_reported = true;
            let seconds = NOT_READY_TIMEOUT.as_secs();
            writeln!(err, "{error}\nretrying for {seconds} s")?;
        }
        tokio::select! {
            () = tokio::time::sleep(NOT_READY_PAUSE) => {}
            () = interrupt.wait() => return Err(EarlyExit::Interrupted),
        }
    }
}

async fn execute(shell: &mut Shell, args: &ShellArgs) -> Result<(), EarlyExit> {
    let interrupt = shell.session.interrupt();
    loop {
        for text in &args.execute {
            if shell.text(text).await? != Flow::Continue {
                return Ok(());
            }
        }
        let Some(interval) = args.watch else { return Ok(()) };
        if shell.failed {
            return Ok(());
        }
        shell.session.streams.out.flush()?;
        shell.session.stop_if_interrupted().await?;
        tokio::select! {
            () = tokio::time::sleep(interval) => {}
            () = interrupt.wait() => return Err(EarlyExit::Interrupted),
        }
    }
}

/// Returns the path of the history file, or `None` if history is disabled or there is no home.
fn history_path() -> Option<PathBuf> {
    let named = ["CRDB_SQL_CLI_HISTORY", "COCKROACH_SQL_CLI_HISTORY"]
        .iter()
        .find_map(|name| process_environment(name));
    match named {
        Some(path) if path.is_empty() => None,
        Some(path) => Some(PathBuf::from(path)),
        None => std::env::home_dir().map(|home| home.join(".crdb_sql_history")),
    }
}

/// Validates a `--set` argument during flag parsing, so that a bad one is a usage error.
fn check_setting(text: &str) -> Result<String, String> {
    let (name, value) = meta::assignment(text).ok_or_else(|| "expected OPTION=VALUE".to_owned())?;
    Settings::new(false, false).set(&name, value.as_deref())?;
    Ok(text.to_owned())
}
