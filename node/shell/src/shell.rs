//! The input loop: assembles lines into statements, and runs statements and meta-commands.
//!
//! `-e`, files, standard input and the interactive prompt all use it. They differ only in the
//! source of the lines and in their [`Settings`](crate::settings::Settings).

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tokio::sync::mpsc::Sender;

use crate::copy::{CopyCommand, CopyIo, Endpoint, OutputFile, Source, is_copy_from_stdin};
use crate::demo::{self, DemoRequest};
use crate::help;
use crate::input::{Script, check_encoding};
use crate::meta::{self, MetaCommand};
use crate::render::{self, Column};
use crate::session::{EarlyExit, Outcome, Session};
use crate::split::Splitter;
use crate::target::{Target, parse_address};
use crate::wire::TransactionState;

/// The maximum nesting depth of included files.
const INCLUDE_DEPTH_MAX: usize = 16;

/// Whether the shell continues after a line of input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    /// Read the next line.
    Continue,
    /// Exit, as the user asked.
    Quit,
    /// Exit, because of an error under `errexit`.
    Failed,
    /// End the scripts, because their session is lost. An interactive shell returns to its prompt.
    SessionLost,
}

/// A session and the statement being entered.
pub(crate) struct Shell {
    pub(crate) session: Session,
    /// The incomplete statement entered so far.
    pub(crate) buffer: Splitter,
    /// Whether anything failed so far.
    pub(crate) failed: bool,
    /// Standard input, or the terminal.
    pub(crate) stdin: Script,
    /// The stack of included files and command outputs that are being run, innermost last.
    scripts: Vec<Script>,
    /// The key of `\restrict`, while it is in force.
    restriction: Option<String>,
    /// The demo that runs this shell, if any.
    demo: Option<Sender<DemoRequest>>,
}

impl Shell {
    pub(crate) fn new(session: Session, stdin: Script, demo: Option<Sender<DemoRequest>>) -> Self {
        let (buffer, scripts) = (Splitter::default(), Vec::new());
        Self { session, buffer, failed: false, stdin, scripts, restriction: None, demo }
    }

    /// Whether the next line continues a statement.
    pub(crate) fn is_mid_statement(&self) -> bool {
        !self.buffer.text().is_empty()
    }

    /// Processes one line, including its line end: runs it as a meta-command, or runs the
    /// statements that it completes.
    pub(crate) async fn line(&mut self, line: &str) -> Result<Flow, EarlyExit> {
        // Concatenated files may have a byte order mark at the start of any statement.
        let is_idle = self.buffer.open().is_none() && !self.buffer.is_statement();
        let line = line.strip_prefix('\u{feff}').filter(|_| is_idle).unwrap_or(line);
        // Inside a quote a backslash is text, and inside a statement a word such as `exit` is SQL.
        let may_be_command = self.buffer.open().is_none()
            && (!self.buffer.is_statement() || line.trim_start().starts_with('\\'));
        if may_be_command && let Some(parsed) = meta::parse(line) {
            return match parsed {
                Ok(meta) => Box::pin(self.command(meta)).await,
                Err(error) => {
                    self.session.print_message(&format!("ERROR: {error}"))?;
                    Ok(self.record_outcome(Outcome::Failed))
                }
            };
        }
        let statements = self.buffer.push(line);
        if !self.buffer.is_statement() && self.buffer.open().is_none() {
            self.buffer.clear();
        }
        let mut statements = statements.into_iter();
        while let Some(statement) = statements.next() {
            if self.execute(&statement).await? == Outcome::Failed {
                // Skip the rest of the line, which may depend on the failed statement.
                if statements.len() > 0 && !self.session.settings.errexit {
                    self.session.print_message("warning: the rest of the line is not run")?;
                    for _ in statements.filter(|it| is_copy_from_stdin(it)) {
                        let script = self.scripts.last_mut().unwrap_or(&mut self.stdin);
                        skip_rows(&mut self.session, Source::inline(script)).await?;
                    }
                }
                return Ok(self.record_outcome(Outcome::Failed));
            }
        }
        Ok(Flow::Continue)
    }

    /// Runs a final statement that lacks its semicolon, at the end of an input.
    pub(crate) async fn end_of_input(&mut self) -> Result<Flow, EarlyExit> {
        let buffer = std::mem::take(&mut self.buffer);
        if buffer.open().is_some() {
            self.session.print_message("ERROR: the input has an unterminated quote or comment")?;
            return Ok(self.record_outcome(Outcome::Failed));
        }
        if !buffer.is_statement() {
            return Ok(Flow::Continue);
        }
        let outcome = self.execute(buffer.text().trim()).await?;
        Ok(self.record_outcome(outcome))
    }

    /// Runs the text of an `-e`.
    pub(crate) async fn text(&mut self, text: &str) -> Result<Flow, EarlyExit> {
        for line in crdb_text::split_lines(text) {
            let flow = self.line(line).await?;
            if flow != Flow::Continue {
                return Ok(flow);
            }
        }
        self.end_of_input().await
    }

    /// Runs the file of `-f`, which may include others.
    pub(crate) async fn file(&mut self, path: &Path) -> Result<Flow, EarlyExit> {
        let mut script = Script::file(path);
        script.is_outermost = true;
        self.run_nested(script).await
    }

    /// Runs a nested script with a fresh buffer, and restores the incomplete outer statement
    /// afterwards.
    async fn run_nested(&mut self, script: Script) -> Result<Flow, EarlyExit> {
        if self.scripts.len() >= INCLUDE_DEPTH_MAX {
            return self.fail(&format!("includes are nested more than {INCLUDE_DEPTH_MAX} deep"));
        }
        let outer = std::mem::take(&mut self.buffer);
        self.scripts.push(script);
        let flow = self.run_script().await;
        self.buffer = outer;
        if let (Some(script), Ok(Flow::SessionLost)) = (self.scripts.pop(), &flow) {
            self.session.print_message(&format!("the rest of {} is not run", script.name))?;
        }
        flow
    }

    /// Runs the innermost script, or else standard input, line by line as it arrives.
    pub(crate) async fn run_script(&mut self) -> Result<Flow, EarlyExit> {
        let interrupt = self.session.interrupt();
        loop {
            let script = self.scripts.last_mut().unwrap_or(&mut self.stdin);
            let line = tokio::select! {
                biased;
                line = script.next_line() => line,
                () = interrupt.wait() => return Err(EarlyExit::Interrupted),
            };
            let flow = match line {
                Ok(Some(line)) => self.line(&line).await?,
                Ok(None) => return self.end_of_input().await,
                Err(error) => {
                    let message = format!("cannot read {}: {error}", script.name);
                    return self.fail(&message);
                }
            };
            if flow != Flow::Continue {
                return Ok(flow);
            }
        }
    }

    /// Runs a statement. The rows of a `COPY ... FROM STDIN` follow it in its script.
    async fn execute(&mut self, statement: &str) -> Result<Outcome, EarlyExit> {
        if !is_copy_from_stdin(statement) {
            return self.session.execute(statement, CopyIo::None).await;
        }
        let copy = CopyCommand { statement: statement.to_owned(), endpoint: Endpoint::FromScript };
        self.copy(&copy).await
    }

    async fn copy(&mut self, copy: &CopyCommand) -> Result<Outcome, EarlyExit> {
        let Self { session, scripts, stdin, .. } = self;
        let mut source = match &copy.endpoint {
            Endpoint::ToStdout => return session.execute(&copy.statement, CopyIo::ToStdout).await,
            Endpoint::ToFile(path) => return self.copy_to_file(&copy.statement, path).await,
            Endpoint::FromFile(path) => Source::file(path),
            Endpoint::FromScript => Source::inline(scripts.last_mut().unwrap_or(stdin)),
            Endpoint::FromStdin => Source::inline(stdin),
        };
        let outcome = session.execute(&copy.statement, CopyIo::From(&mut source)).await?;
        if outcome == Outcome::Failed && !session.settings.errexit {
            skip_rows(session, source).await?;
        }
        Ok(outcome)
    }

    async fn copy_to_file(&mut self, statement: &str, path: &Path) -> Result<Outcome, EarlyExit> {
        let mut file = match OutputFile::open(path) {
            Ok(file) => file,
            Err(error) => {
                self.session.print_message(&format!("ERROR: {error}"))?;
                return Ok(Outcome::Failed);
            }
        };
        let outcome = self.session.execute(statement, CopyIo::ToFile(&mut file)).await;
        if !matches!(outcome, Ok(Outcome::Ok))
            && let Some(warning) = file.partial_file_warning()
        {
            self.session.print_message(&warning)?;
        }
        outcome
    }

    /// Prints an error of the shell itself.
    pub(crate) fn fail(&mut self, message: &str) -> Result<Flow, EarlyExit> {
        self.session.print_message(&format!("ERROR: {message}"))?;
        Ok(self.record_outcome(Outcome::Failed))
    }

    fn record_outcome(&mut self, outcome: Outcome) -> Flow {
        match outcome {
            Outcome::Ok => Flow::Continue,
            Outcome::Failed if self.session.settings.errexit || self.is_session_lost() => {
                self.end_scripts()
            }
            Outcome::Failed => {
                self.failed = true;
                Flow::Continue
            }
        }
    }

    /// Records a failure after which no script may continue.
    fn end_scripts(&mut self) -> Flow {
        self.failed = true;
        if self.session.settings.errexit { Flow::Failed } else { Flow::SessionLost }
    }

    /// Whether the scripts must not continue on a new connection. Without a terminal, the user has
    /// asked to continue after errors, which is safe unless the old connection had state.
    fn is_session_lost(&self) -> bool {
        self.session.connection.is_broken()
            && (self.stdin.is_terminal() || self.session.has_state())
    }

    async fn command(&mut self, command: MetaCommand) -> Result<Flow, EarlyExit> {
        self.session.stop_if_interrupted().await?;
        let result = match command {
            MetaCommand::Unrestrict(key) => match self.restriction.take_if(|it| *it == key) {
                Some(_) => Ok(()),
                None => Err("\\unrestrict needs the key of a \\restrict".to_owned()),
            },
            _ if self.restriction.is_some() => {
                Err("backslash commands are restricted; only \\unrestrict is allowed".to_owned())
            }
            MetaCommand::Restrict(key) => {
                self.restriction = Some(key);
                Ok(())
            }
            MetaCommand::Quit => return self.quit().await,
            MetaCommand::Statement(sql) => {
                let outcome = self.execute(&sql).await?;
                return Ok(self.record_outcome(outcome));
            }
            MetaCommand::Include { path, relative } => {
                let path = self.resolve(&path, relative);
                return self.run_nested(Script::file(&path)).await;
            }
            MetaCommand::RunOutput(command) => return self.run_output(&command).await,
            MetaCommand::Connect(arguments) => {
                return Ok(match self.connect(&arguments).await? {
                    Outcome::Ok => Flow::Continue,
                    // The rest of a script is meant for another database or user.
                    Outcome::Failed => self.end_scripts(),
                });
            }
            MetaCommand::Copy(copy) => {
                let outcome = self.copy(&copy).await?;
                return Ok(self.record_outcome(outcome));
            }
            MetaCommand::Run(command) => self.run(command).await?,
            MetaCommand::Demo(words) => return self.demo(words).await,
            MetaCommand::Help => {
                let demo = if self.demo.is_some() { demo::HELP } else { "" };
                self.session.print(&[help::COMMANDS, demo].concat()).map(Ok)?
            }
            MetaCommand::SqlHelp(words) => {
                self.session.print(&help::statement_help(&words)).map(Ok)?
            }
            MetaCommand::Echo(text) => self.session.print(&format!("{text}\n")).map(Ok)?,
            MetaCommand::Print => {
                let text = self.buffer.text().to_owned();
                self.session.print(&text).map(Ok)?
            }
            MetaCommand::Reset => {
                self.buffer.clear();
                Ok(())
            }
            MetaCommand::Expanded(on) => {
                self.set_expanded(on);
                Ok(())
            }
            MetaCommand::Set(None) => self.list_settings().map(Ok)?,
            MetaCommand::Set(Some((name, value))) => {
                self.session.settings.set(&name, value.as_deref())
            }
            MetaCommand::Unset(name) => self.session.settings.unset(&name),
        };
        self.session.streams.out.flush()?;
        match result {
            Ok(()) => Ok(Flow::Continue),
            Err(error) => {
                self.session.print_message(&format!("ERROR: {error}"))?;
                Ok(self.record_outcome(Outcome::Failed))
            }
        }
    }

    /// Runs `\q`. As at the end of a script, its last statement needs no semicolon.
    async fn quit(&mut self) -> Result<Flow, EarlyExit> {
        let is_prompt = self.stdin.is_terminal() && self.scripts.is_empty();
        let flow = if is_prompt { Flow::Continue } else { self.end_of_input().await? };
        if flow != Flow::Continue {
            return Ok(flow);
        }
        // In psql, only the included script would end.
        if let Some(script) = self.scripts.last().filter(|script| !script.is_outermost) {
            let name = &script.name;
            let warning =
                format!("warning: \\q in {name} ends the shell, and nothing after it runs");
            self.session.print_message(&warning)?;
            if self.session.connection.transaction() != TransactionState::Idle {
                self.session.print_message("warning: the open transaction is rolled back")?;
            }
        }
        Ok(Flow::Quit)
    }

    /// Runs a `\demo` command, and moves to another node if it has stopped the shell's own.
    async fn demo(&mut self, words: Vec<String>) -> Result<Flow, EarlyExit> {
        let reply = match demo::call(self.demo.as_ref(), words).await {
            Ok(reply) => reply,
            Err(error) => return self.fail(&error),
        };
        self.session.print(&reply.text)?;
        self.session.streams.out.flush()?;
        // After `\c`, the shell may be connected to a server outside the demo.
        let Target { host, port, .. } = &self.session.target;
        let is_local = matches!(host.as_str(), "127.0.0.1" | "localhost");
        let is_stopped = is_local && reply.stopped_ports.contains(port);
        let Some(port) = reply.running_port.filter(|_| is_stopped) else {
            return Ok(Flow::Continue);
        };
        self.session.print_message(&format!("the shell moves to the node on port {port}"))?;
        // If that node has no quorum, the next statement tries it again.
        self.session.target.port = port;
        let lost = if self.session.connection.transaction() != TransactionState::Idle {
            Some("the open transaction is rolled back, because its node has stopped")
        } else {
            self.session.has_state().then_some("the session's settings are lost with its node")
        };
        self.session.connection.mark_broken();
        let Some(lost) = lost else { return Ok(Flow::Continue) };
        // A script must not commit the rest of its transaction, or go on as another role.
        self.session.print_message(&format!("ERROR: {lost}"))?;
        Ok(self.end_scripts())
    }

    fn set_expanded(&mut self, on: Option<bool>) {
        let format = &mut self.session.settings.display_format;
        let on = on.unwrap_or(*format != render::Format::Records);
        *format = if on { render::Format::Records } else { render::Format::Table };
    }

    fn list_settings(&mut self) -> Result<(), EarlyExit> {
        let columns = ["option", "value", "description"].map(Column::text).to_vec();
        let list = self.session.settings.list();
        let rows = list.into_iter().map(|row| row.map(Some).to_vec()).collect();
        let text = render::render(self.session.settings.display_format, columns, rows);
        self.session.print(&text)
    }

    fn resolve(&self, path: &str, relative: bool) -> PathBuf {
        let path = Path::new(path);
        match self.scripts.iter().rev().find_map(|script| script.path.as_deref()?.parent()) {
            Some(folder) if relative && path.is_relative() => folder.join(path),
            _ => path.to_owned(),
        }
    }

    async fn connect(&mut self, arguments: &[String]) -> Result<Outcome, EarlyExit> {
        if arguments.is_empty() {
            let target =
                Target { database: self.session.database.clone(), ..self.session.target.clone() };
            let text = format!(
                "Connection string: {}\nYou are connected to database \"{}\" as user \"{}\".\n",
                target.url(),
                target.database,
                target.user
            );
            self.session.print(&text)?;
            self.session.streams.out.flush()?;
            return Ok(Outcome::Ok);
        }
        match new_target(&self.session.target, &self.session.database, arguments) {
            Ok(target) => self.session.connect(target).await,
            Err(error) => {
                self.session.print_message(&format!("ERROR: {error}"))?;
                Ok(Outcome::Failed)
            }
        }
    }

    /// Runs a program, which may use the terminal.
    async fn run_program<T: Send + 'static>(
        &mut self,
        program: impl FnOnce() -> std::io::Result<T> + Send + 'static,
    ) -> std::io::Result<T> {
        match self.stdin.editor() {
            Some(editor) => editor.lend_terminal(run_blocking(program)).await,
            None => run_blocking(program).await,
        }
    }

    /// Runs a shell command on the user's terminal.
    async fn run(&mut self, command: String) -> Result<Result<(), String>, EarlyExit> {
        self.session.streams.out.flush()?;
        let command = if command.is_empty() {
            std::env::var("SHELL").unwrap_or_else(|_| "sh".to_owned())
        } else {
            command
        };
        let program = move || Command::new("sh").arg("-c").arg(&command).status();
        Ok(match self.run_program(program).await {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("the command failed with {status}")),
            Err(error) => Err(format!("cannot run the command: {error}")),
        })
    }

    async fn run_output(&mut self, command: &str) -> Result<Flow, EarlyExit> {
        self.session.streams.out.flush()?;
        let owned = command.to_owned();
        let program =
            move || Command::new("sh").arg("-c").arg(&owned).stderr(Stdio::inherit()).output();
        let output = self.run_program(program).await;
        let error = match output {
            Ok(output) if output.status.success() => match check_encoding(output.stdout.as_slice())
            {
                Ok(()) => {
                    let text = std::io::Cursor::new(output.stdout);
                    return self.run_nested(Script::stream("the command's output", text)).await;
                }
                Err(error) => format!("the output of the command is not valid text: {error}"),
            },
            // A command that failed may have printed only some of its statements.
            Ok(output) => format!("the command failed with {}; nothing was run", output.status),
            Err(error) => format!("cannot run the command: {error}"),
        };
        self.session.print_message(&format!("ERROR: {error}"))?;
        Ok(self.record_outcome(Outcome::Failed))
    }
}

/// Skips the rows of a COPY that did not take them, so that they are not run as statements.
async fn skip_rows(session: &mut Session, mut source: Source<'_>) -> Result<(), EarlyExit> {
    session.stop_if_interrupted().await?;
    let interrupt = session.interrupt();
    tokio::select! {
        biased;
        skipped = source.skip_rest() => match skipped {
            Ok(()) => Ok(()),
            Err(error) => session.print_message(&format!("ERROR: {error}")),
        },
        () = interrupt.wait() => Err(EarlyExit::Interrupted),
    }
}

/// Runs a blocking action off the runtime's worker threads.
async fn run_blocking<T: Send + 'static>(
    action: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> std::io::Result<T> {
    tokio::task::spawn_blocking(action).await.unwrap_or_else(|error| Err(error.into()))
}

/// Builds the connection target from the arguments of `\c`. The TLS settings carry over, and the
/// password does if the user and the server stay the same.
fn new_target(current: &Target, database: &str, arguments: &[String]) -> Result<Target, String> {
    let mut target = Target { database: database.to_owned(), ..current.clone() };
    target.security.password = None;
    match arguments {
        [url] if url.contains("://") => target.apply_url(url).map_err(|error| error.to_string())?,
        _ => apply_arguments(&mut target, arguments)?,
    }
    if target.address() != current.address() {
        target.security.server_name = None;
    } else if target.user == current.user && target.security.password.is_none() {
        target.security.password.clone_from(&current.security.password);
    }
    Ok(target)
}

/// Overrides a target with the database, user, host and port of `\c`.
fn apply_arguments(target: &mut Target, arguments: &[String]) -> Result<(), String> {
    if arguments.len() > 4 {
        return Err("\\c takes at most a database, a user, a host and a port".to_owned());
    }
    let argument = |index: usize| {
        arguments.get(index).map(String::as_str).filter(|word| !word.is_empty() && *word != "-")
    };
    if let Some(database) = argument(0) {
        database.clone_into(&mut target.database);
    }
    if let Some(user) = argument(1) {
        user.clone_into(&mut target.user);
    }
    if let Some(host) = argument(2) {
        (target.host, target.port) =
            parse_address(host, target.port).map_err(|error| error.to_string())?;
    }
    if let Some(port) = argument(3) {
        target.port = port.parse().map_err(|_| format!("{port:?} is not a port number"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::{Password, Security, SslMode};

    fn change(words: &str) -> Result<Target, String> {
        let current = Target {
            host: "localhost".to_owned(),
            port: 26257,
            user: "root".to_owned(),
            database: "defaultdb".to_owned(),
            application_name: "x".to_owned(),
            options: None,
            connect_timeout: crate::DEFAULT_CONNECT_TIMEOUT,
            security: Security {
                ssl_mode: SslMode::VerifyFull,
                password: Some(Password(b"old".to_vec())),
                ..Security::default()
            },
        };
        let words: Vec<String> = words.split(' ').map(ToOwned::to_owned).collect();
        new_target(&current, "shop", &words)
    }

    #[test]
    fn a_password_is_not_offered_to_another_server_or_for_another_user() {
        for (words, password) in [
            ("bank", Some("old")),
            ("postgresql://localhost/bank", Some("old")),
            ("postgresql://root:new@localhost", Some("new")),
            ("- ann", None),
            ("- - other", None),
            ("postgresql://localhost:1", None),
        ] {
            let security = change(words).unwrap().security;
            assert_eq!(security.password.map(|it| it.0), password.map(Vec::from), "{words}");
            assert_eq!(security.ssl_mode, SslMode::VerifyFull, "{words}");
        }
    }

    #[test]
    fn a_new_target_keeps_what_is_not_named() {
        let ask =
            |words| change(words).map(|t| format!("{}@{}/{}", t.user, t.address(), t.database));
        assert_eq!(ask("bank").unwrap(), "root@localhost:26257/bank");
        assert_eq!(ask("- ann").unwrap(), "ann@localhost:26257/shop");
        assert_eq!(ask("- - db 5").unwrap(), "root@db:5/shop");
        assert_eq!(ask("postgresql://eve@h:1/d").unwrap(), "eve@h:1/d");
        assert_eq!(ask("postgresql://h:1").unwrap(), "root@h:1/shop");
        assert!(ask("a b c x").unwrap_err().contains("not a port number"));
        assert!(ask("a b c 1 2").unwrap_err().contains("at most"));
        assert!(ask("postgresql://h?sslmode=maybe").is_err());
    }
}
