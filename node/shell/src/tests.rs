//! Tests of the shell against a scripted server.
//!
//! The server speaks the wire protocol on a free loopback port. `reply` defines its response to
//! each statement.

mod files;
mod stopping;

use std::io::{Cursor, Read as _, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use expect_test::{Expect, expect};
use tokio::sync::Notify;

use crate::input::Script;
use crate::interrupt::Interrupt;
use crate::render::Format;
use crate::run::{ShellArgs, ShellExit, run_with};
use crate::session::{EarlyExit, Streams};
use crate::settings::Settings;
use crate::target::Target;

/// Encodes a message: tag, length, body.
fn message(tag: u8, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len() + 4).unwrap();
    [&[tag], length.to_be_bytes().as_slice(), body].concat()
}

fn ready(state: u8) -> Vec<u8> {
    message(b'Z', &[state])
}

fn complete(tag: &str) -> Vec<u8> {
    message(b'C', format!("{tag}\0").as_bytes())
}

fn error_or_notice(kind: u8, severity: &str, code: &str, text: &str, hint: &str) -> Vec<u8> {
    let body = format!("S{severity}\0V{severity}\0C{code}\0M{text}\0H{hint}\0\0");
    message(kind, body.as_bytes())
}

fn columns(list: &[(&str, u32)]) -> Vec<u8> {
    let mut body = u16::try_from(list.len()).unwrap().to_be_bytes().to_vec();
    for (name, oid) in list {
        body.extend(name.as_bytes());
        body.extend([0, 0, 0, 0, 0, 0, 0]);
        body.extend(oid.to_be_bytes());
        body.extend([0, 8, 255, 255, 255, 255, 0, 0]);
    }
    message(b'T', &body)
}

fn row(cells: &[Option<&str>]) -> Vec<u8> {
    let mut body = u16::try_from(cells.len()).unwrap().to_be_bytes().to_vec();
    for cell in cells {
        let length = cell.map_or(-1, |text| i32::try_from(text.len()).unwrap());
        body.extend(length.to_be_bytes());
        body.extend(cell.unwrap_or_default().as_bytes());
    }
    message(b'D', &body)
}

fn greeting() -> Vec<u8> {
    let key = [0_u32.to_be_bytes(), 0_u32.to_be_bytes(), 7_u32.to_be_bytes()].concat();
    [message(b'R', &key[..4]), message(b'K', &key[4..]), ready(b'I')].concat()
}

/// The server's reaction to a statement.
enum Reply {
    /// Sends these bytes.
    Bytes(Vec<u8>),
    /// Sends these bytes, and closes the connection.
    Close(Vec<u8>),
    /// Interrupts the shell, waits for its cancel request, then sends these bytes.
    AwaitCancel(Vec<u8>),
}

fn reply(statement: &str) -> Reply {
    Reply::Bytes(match statement {
        "two rows" => [
            columns(&[("id", 20), ("name", 25)]),
            row(&[Some("1"), Some("x")]),
            row(&[Some("22"), None]),
            complete("SELECT 2"),
            ready(b'I'),
        ]
        .concat(),
        "no rows" => [columns(&[("id", 20)]), complete("SELECT 0"), ready(b'I')].concat(),
        "create" | "say 'a\r\nb'" => [complete("CREATE TABLE"), ready(b'I')].concat(),
        "BEGIN" => [complete("BEGIN"), ready(b'T')].concat(),
        "SET ROLE ann" => [complete("SET"), ready(b'I')].concat(),
        "notice" => [
            error_or_notice(b'N', "NOTICE", "00000", "mind the gap", "step over"),
            complete("DO"),
            ready(b'I'),
        ]
        .concat(),
        "fail" => [
            error_or_notice(b'E', "ERROR", "42P01", "relation \"x\" does not exist", "make it"),
            ready(b'I'),
        ]
        .concat(),
        "SHOW LAST QUERY STATISTICS RETURNING service_latency" => [
            columns(&[("service_latency", 25)]),
            row(&[Some("00:00:00")]),
            complete("SHOW"),
            ready(b'I'),
        ]
        .concat(),
        "copy in" | "COPY t FROM STDIN" => message(b'G', &[0, 0, 0]),
        "COPY missing FROM STDIN" | "COPY missing TO STDOUT" => return reply("fail"),
        "COPY strict FROM STDIN" => {
            let failed = message(b'E', b"SERROR\0C22P04\0Mbad row\0WCOPY strict, line 1\0\0");
            [message(b'G', &[0, 0, 0]), failed, ready(b'I')].concat()
        }
        "COPY t TO STDOUT" | "COPY broken TO STDOUT" => {
            let rows = [message(b'H', &[0, 0, 0]), message(b'd', b"1\n"), message(b'd', b"2\n")];
            let end = match statement.contains("broken") {
                true => error_or_notice(b'E', "ERROR", "22012", "division by zero", "-"),
                false => [message(b'c', b""), complete("COPY 2")].concat(),
            };
            [rows.concat(), end, ready(b'I')].concat()
        }
        "garbage" => vec![b'T', 0, 0, 0, 1],
        "huge" => vec![b'D', 0x7f, 255, 255, 255],
        "close" => return Reply::Close(Vec::new()),
        "BEGIN and close" => return Reply::Close([complete("BEGIN"), ready(b'T')].concat()),
        "wait" => {
            let failed = error_or_notice(b'E', "ERROR", "57014", "canceled", "-");
            return Reply::AwaitCancel([failed, ready(b'I')].concat());
        }
        "outrun the cancel" => return Reply::AwaitCancel([complete("DO"), ready(b'I')].concat()),
        other => panic!("the script does not know {other:?}"),
    })
}

/// A server for one session.
struct Server {
    port: u16,
    thread: JoinHandle<Vec<String>>,
    interrupt: Interrupt,
}

impl Server {
    /// Starts a server that accepts one connection for each greeting, in turn.
    fn start(greetings: Vec<Vec<u8>>) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let ctrl_c = Arc::new(Notify::new());
        let interrupt = Interrupt::Notify(Arc::clone(&ctrl_c));
        let thread = std::thread::spawn(move || {
            let mut received = Vec::new();
            for greeting in greetings {
                let (mut stream, _) = listener.accept().unwrap();
                read_startup(&mut stream);
                stream.write_all(&greeting).unwrap();
                serve(&mut stream, &listener, &ctrl_c, &mut received);
            }
            received
        });
        Self { port, thread, interrupt }
    }
}

fn read_startup(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut body = vec![0; usize::try_from(u32::from_be_bytes(length)).unwrap() - 4];
    stream.read_exact(&mut body).unwrap();
    body
}

fn serve(
    stream: &mut TcpStream,
    listener: &TcpListener,
    ctrl_c: &Notify,
    received: &mut Vec<String>,
) {
    // The data received for the current COPY.
    let mut copied: Option<Vec<u8>> = None;
    loop {
        let mut tag = [0];
        // A client whose login was refused just disconnects.
        if stream.read_exact(&mut tag).is_err() || tag == *b"X" {
            return;
        }
        let body = read_startup(stream);
        let text = String::from_utf8_lossy(&body).trim_end_matches('\0').to_owned();
        match (&tag, &mut copied) {
            (b"d" | b"c" | b"f", None) => continue,
            (b"d", Some(data)) => {
                data.extend(body);
                continue;
            }
            (b"c", Some(data)) => {
                received.push(format!("data {:?}", String::from_utf8_lossy(data)));
                stream.write_all(&[complete("COPY"), ready(b'I')].concat()).unwrap();
                copied = None;
                continue;
            }
            _ => copied = matches!(text.as_str(), "copy in" | "COPY t FROM STDIN").then(Vec::new),
        }
        if tag == *b"f" {
            received.push(format!("copy refused: {text}"));
            let failed = error_or_notice(b'E', "ERROR", "57014", "COPY failed", "no");
            stream.write_all(&[failed, ready(b'I')].concat()).unwrap();
            continue;
        }
        received.push(text.clone());
        match reply(&text) {
            Reply::Bytes(bytes) => stream.write_all(&bytes).unwrap(),
            Reply::Close(bytes) => return stream.write_all(&bytes).unwrap(),
            Reply::AwaitCancel(bytes) => {
                ctrl_c.notify_one();
                let (mut cancel, _) = listener.accept().unwrap();
                let body = read_startup(&mut cancel);
                received.push(format!("cancel with key {}", body[11]));
                drop(cancel);
                stream.write_all(&bytes).unwrap();
            }
        }
    }
}

/// An output stream that a test can inspect.
#[derive(Clone, Default)]
struct Captured(Arc<Mutex<Vec<u8>>>);

impl Write for Captured {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Captured {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

fn target(port: u16) -> Target {
    Target {
        host: "127.0.0.1".to_owned(),
        port,
        user: "root".to_owned(),
        database: "defaultdb".to_owned(),
        application_name: "test".to_owned(),
        options: None,
        connect_timeout: crate::DEFAULT_CONNECT_TIMEOUT,
        security: crate::Security::default(),
    }
}

async fn shell(
    args: ShellArgs,
    stdin: impl AsRef<[u8]>,
    port: u16,
    interrupt: Interrupt,
) -> String {
    let (out, err) = (Captured::default(), Captured::default());
    let streams = Streams { out: Box::new(out.clone()), err: Box::new(err.clone()) };
    let input = Script::stream("the input", Cursor::new(stdin.as_ref().to_vec()));
    let settings = Settings::new(false, false);
    let exit = run_with(&args, target(port), settings, streams, interrupt, input, None).await;
    let exit = match exit {
        Ok(exit) => exit,
        Err(EarlyExit::Interrupted) => ShellExit::Interrupted,
        Err(stop) => panic!("{stop}"),
    };
    let text = format!("{}--\n{}-- {exit:?}\n", out.text(), err.text());
    text.replace(&port.to_string(), "PORT")
}

/// Runs the shell against a scripted server. Returns its output and the statements that the server
/// received.
async fn run(args: ShellArgs, stdin: impl AsRef<[u8]>, greetings: Vec<Vec<u8>>) -> String {
    let server = Server::start(greetings);
    let printed = shell(args, stdin, server.port, server.interrupt).await;
    let received = server.thread.join().unwrap();
    // Make tabs visible in the expected text.
    format!("{printed}-- saw [{}]\n", received.join(" | ")).replace('\t', "<tab>")
}

async fn check(args: ShellArgs, stdin: &str, expected: &Expect) {
    expected.assert_eq(&run(args, stdin, vec![greeting()]).await);
}

fn execute(statements: &[&str]) -> ShellArgs {
    let execute = statements.iter().map(|text| (*text).to_owned()).collect();
    ShellArgs { execute, ..ShellArgs::default() }
}

#[tokio::test]
async fn statements_of_flags_run_in_order_until_one_fails() {
    let args = execute(&["create; two rows", "notice", "fail; create", "create"]);
    check(
        args,
        "",
        &expect![[r#"
        CREATE TABLE
        id<tab>name
        1<tab>x
        22<tab>NULL
        DO
        --
        NOTICE: mind the gap
        HINT: step over
        ERROR: relation "x" does not exist
        SQLSTATE: 42P01
        HINT: make it
        -- Failure
        -- saw [create | two rows | notice | fail]
    "#]],
    )
    .await;
}

#[tokio::test]
async fn times_are_shown_only_after_successful_statements() {
    let set = vec!["show_times=true".to_owned()];
    let args = ShellArgs { set, ..execute(&["create", "fail"]) };
    let text = run(args, "", vec![greeting()]).await;
    assert!(text.starts_with("CREATE TABLE\n\nTime: "), "{text}");
    assert!(text.contains(" total (execution 0µs / network "), "{text}");
    assert_eq!(text.matches("Time: ").count(), 1, "{text}");
    assert!(
        text.ends_with(
            "-- saw [create | SHOW LAST QUERY STATISTICS RETURNING service_latency | fail]\n"
        ),
        "{text}"
    );
}

#[tokio::test]
async fn without_errexit_the_rest_runs_and_the_failure_counts() {
    let set = vec!["errexit=false".to_owned()];
    let args = ShellArgs { set, format: Some(Format::Table), ..execute(&["fail", "no rows"]) };
    check(
        args,
        "",
        &expect![[r#"
          id
        ------
        (0 rows)
        --
        ERROR: relation "x" does not exist
        SQLSTATE: 42P01
        HINT: make it
        -- Failure
        -- saw [fail | no rows]
    "#]],
    )
    .await;
}

#[tokio::test]
async fn standard_input_holds_statements_and_commands() {
    let text = "two rows;\n".to_owned()
        + "\\x on\n-- a remark\ntwo rows;\n\\echo done\n\\set colour red\ncreate";
    let set = vec!["errexit=false".to_owned()];
    check(
        ShellArgs { set, ..ShellArgs::default() },
        &text,
        &expect![[r#"
        id<tab>name
        1<tab>x
        22<tab>NULL
        -[ RECORD 1 ]
        id   | 1
        name | x
        -[ RECORD 2 ]
        id   | 22
        name | NULL
        done
        CREATE TABLE
        --
        ERROR: unknown option "colour"; run \set to list the options
        -- Failure
        -- saw [two rows | two rows | create]
    "#]],
    )
    .await;
}

#[tokio::test]
async fn input_that_ends_within_a_quote_is_not_run() {
    check(
        ShellArgs::default(),
        "create;\ndelete 'x",
        &expect![[r#"
        CREATE TABLE
        --
        ERROR: the input has an unterminated quote or comment
        -- Failure
        -- saw [create]
    "#]],
    )
    .await;
}

#[tokio::test]
async fn a_lost_connection_reports_an_unknown_outcome_and_does_not_retry() {
    let set = vec!["errexit=false".to_owned()];
    let args = ShellArgs { set, ..execute(&["close", "create"]) };
    let text = run(args, "", vec![greeting(), greeting()]).await;
    expect![[r#"
        CREATE TABLE
        --
        ERROR: connection to 127.0.0.1:PORT lost: the server closed the connection
        HINT: the statement may or may not have taken effect; check before retrying it.
        warning: connection lost; reconnecting
        -- Failure
        -- saw [close | create]
    "#]]
    .assert_eq(&text);
}

#[tokio::test]
async fn a_protocol_violation_closes_the_connection() {
    check(
        execute(&["garbage"]),
        "",
        &expect![[r#"
        --
        ERROR: connection to 127.0.0.1:PORT lost: invalid message length: header length < 4
        HINT: the statement may or may not have taken effect; check before retrying it.
        -- Failure
        -- saw [garbage]
    "#]],
    )
    .await;
    check(
        execute(&["huge"]),
        "",
        &expect![[r#"
        --
        ERROR: connection to 127.0.0.1:PORT lost: message too large: 2147483647 bytes
        HINT: the statement may or may not have taken effect; check before retrying it.
        -- Failure
        -- saw [huge]
    "#]],
    )
    .await;
}

#[tokio::test]
async fn a_copy_that_the_shell_did_not_expect_is_refused() {
    check(
        execute(&["copy in"]),
        "",
        &expect![[r#"
        --
        ERROR: COPY failed
        SQLSTATE: 57014
        HINT: no
        -- Failure
        -- saw [copy in | copy refused: the shell has no data for this statement]
    "#]],
    )
    .await;
}

#[tokio::test]
async fn refusals_say_why() {
    let fatal = |code, text| error_or_notice(b'E', "FATAL", code, text, "try another");
    let text = run(execute(&["create"]), "", vec![fatal("28000", "no such user")]).await;
    expect![[r#"
        --
        FATAL: no such user
        SQLSTATE: 28000
        HINT: try another
        -- Failure
        -- saw []
    "#]]
    .assert_eq(&text);
    let text = run(execute(&["create"]), "", vec![message(b'R', &[0, 0, 0, 3])]).await;
    expect![[r#"
        --
        ERROR: the server at 127.0.0.1:PORT asks for a password in clear text on a connection without TLS
        -- Failure
        -- saw []
    "#]].assert_eq(&text);
    let text = run(execute(&["create"]), "", vec![b"HTTP/1.1 400 Bad Request\r\n".to_vec()]).await;
    expect![[r#"
        --
        ERROR: the server at 127.0.0.1:PORT does not speak the PostgreSQL protocol: message too large: 1414811695 bytes
        HINT: check that --host and --port (or --url) name the SQL address of a node.
        -- Failure
        -- saw []
    "#]].assert_eq(&text);
}

#[tokio::test]
async fn connecting_is_retried_while_the_node_is_not_ready() {
    let wait = error_or_notice(b'E', "FATAL", "57P03", "node is not initialized", "run crdb init");
    let text = run(execute(&["create"]), "", vec![wait, greeting()]).await;
    expect![[r#"
        CREATE TABLE
        --
        FATAL: node is not initialized
        SQLSTATE: 57P03
        HINT: run crdb init
        retrying for 30 s
        -- Success
        -- saw [create]
    "#]]
    .assert_eq(&text);
}

#[tokio::test]
async fn a_refused_connection_is_reported() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    drop(listener);
    let interrupt = Interrupt::Notify(Arc::new(Notify::new()));
    let text = shell(execute(&["create"]), "", port, interrupt).await;
    expect![[r#"
        --
        ERROR: cannot connect to 127.0.0.1:PORT: connection refused
        HINT: is a node running there? Check --host and --port, or --url.
        -- Failure
    "#]]
    .assert_eq(&text);
}

#[tokio::test]
async fn includes_are_relative_to_the_including_file() {
    let folder = tempfile::tempdir().unwrap();
    let outer = folder.path().join("outer.sql");
    std::fs::write(&outer, "create;\n\\ir inner.sql\n\\ir missing.sql\n").unwrap();
    std::fs::write(folder.path().join("inner.sql"), "two rows").unwrap();
    let args = ShellArgs { file: Some(outer), ..ShellArgs::default() };
    let text = run(args, "", vec![greeting()]).await;
    let text = text.replace(&folder.path().display().to_string(), "FOLDER");
    expect![[r#"
        CREATE TABLE
        id<tab>name
        1<tab>x
        22<tab>NULL
        --
        ERROR: cannot read FOLDER/missing.sql: No such file or directory (os error 2)
        -- Failure
        -- saw [create | two rows]
    "#]]
    .assert_eq(&text);
}

#[tokio::test]
async fn a_byte_order_mark_is_dropped_and_crlf_in_strings_is_kept() {
    let input = "\u{feff}create;\r\n\\echo hello\r\nsay 'a\r\nb';\r\n";
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("input.sql");
    std::fs::write(&file, input).unwrap();
    for file in [None, Some(file)] {
        let text = run(ShellArgs { file, ..ShellArgs::default() }, input, vec![greeting()]).await;
        assert!(text.contains("hello\n") && text.contains("[create | say 'a\r\nb']"), "{text:?}");
    }
}

#[test]
fn a_statement_of_a_flag_may_begin_with_a_comment() {
    let command = <ShellArgs as clap::Args>::augment_args(clap::Command::new("sql"));
    command.try_get_matches_from(["sql", "-e", "-- note"]).unwrap();
}
