//! Runs the golden scripts in `testscripts/transactions/`, which interleave several sessions, one
//! statement per line. The `.out` file has the results, and `UPDATE_EXPECT=1` rewrites it.
//!
//! ```text
//! a> UPDATE t SET v = 1 WHERE k = 1      runs to completion
//! b& UPDATE t SET v = 2 WHERE k = 1      starts, and must block
//! b.                                     waits for the started statement to finish
//! advance 100                            advances the clock by milliseconds
//! watch 600                              polls the blocked statements for milliseconds of real time
//! down 0, up 0                           disconnects and reconnects a gateway
//! ```
//!
//! Each letter is a separate session on its own gateway.

#![expect(clippy::disallowed_methods, reason = "a test that hangs should fail after some time")]
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use crdb_sql::Session;
use crdb_testkit::Timeout;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::harness::{Cluster, run, show};

/// The time for which a statement must stay blocked to count as blocked.
const BLOCKED_THRESHOLD: Duration = Duration::from_millis(30);
/// The number of polls that every wait includes. They take a statement to the point at which it
/// blocks, also if a busy machine gives the thread no time within the wait.
const POLLS_MIN: usize = 200;
/// The advance of the cluster's clock at which a wait for blocked statements ends. Their sleeps
/// advance it, so a fast machine would otherwise reach their timeouts.
const BLOCKED_ADVANCE: Duration = Duration::from_secs(5);

/// A session that is idle, running a statement, or holding its result.
enum SessionState {
    Free(Box<Session>),
    Running(BoxFuture<'static, (Box<Session>, String)>),
    /// The statement finished while the script waited for another one.
    Done(Box<Session>, String),
}

struct Sessions {
    states: BTreeMap<String, SessionState>,
}

async fn answer(mut session: Box<Session>, statement: String) -> (Box<Session>, String) {
    let result = run(&mut session, &statement).await;
    let mut text = String::new();
    if result.is_err() {
        let notices = session.take_notices();
        text.extend(notices.iter().map(|notice| format!("NOTICE: {}\n", notice.message)));
    }
    text.push_str(&show(&session, &result));
    (session, text)
}

impl Sessions {
    /// Polls every running statement once.
    fn poll(&mut self) {
        let mut cx = Context::from_waker(Waker::noop());
        for state in self.states.values_mut() {
            if let SessionState::Running(future) = state
                && let Poll::Ready((session, text)) = future.as_mut().poll(&mut cx)
            {
                *state = SessionState::Done(session, text);
            }
        }
    }

    /// Polls until `is_done` holds, or until `limit` has passed after [`POLLS_MIN`] polls.
    fn poll_until(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) {
        let (started, mut polls) = (Instant::now(), 0);
        while !is_done(self) && (polls < POLLS_MIN || started.elapsed() < limit) {
            self.poll();
            polls += 1;
            if polls > POLLS_MIN {
                std::thread::yield_now();
            }
        }
    }

    fn start(&mut self, cluster: &Cluster, name: &str, statement: &str) {
        let session = match self.states.remove(name) {
            None => Box::new(cluster.session(self.states.len() % cluster.nodes.len())),
            Some(SessionState::Free(session)) => session,
            Some(_) => panic!("{name} still runs a statement when it gets {statement}"),
        };
        let running = answer(session, statement.trim_end_matches(';').to_owned()).boxed();
        self.states.insert(name.to_owned(), SessionState::Running(running));
    }

    /// Polls statements that are expected to stay blocked.
    fn watch(&mut self, cluster: &Cluster, limit: Duration) {
        let end = cluster.elapsed() + BLOCKED_ADVANCE;
        self.poll_until(limit, |_| cluster.elapsed() >= end);
    }

    /// Waits for a session's statement and returns its output, or `None` after the timeout.
    fn wait(&mut self, name: &str) -> Option<String> {
        let is_done = |it: &Self| matches!(it.states.get(name), Some(SessionState::Done(..)));
        self.poll_until(Timeout::Short.duration(), is_done);
        self.take_output(name)
    }

    /// Returns the output of a session's statement, if it has finished.
    fn take_output(&mut self, name: &str) -> Option<String> {
        let (name, state) = self.states.remove_entry(name)?;
        let (state, text) = match state {
            SessionState::Done(session, text) => (SessionState::Free(session), Some(text)),
            other => (other, None),
        };
        self.states.insert(name, state);
        text
    }
}

fn script(name: &str) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts/transactions");
    let input = std::fs::read_to_string(dir.join(format!("{name}.sql"))).expect("the script");
    let cluster = Cluster::new(3);
    let cluster = if name.starts_with("ddl") || name.ends_with("_locks") || name == "snapshots" {
        cluster.upgraded()
    } else {
        cluster
    };
    let mut sessions = Sessions { states: BTreeMap::new() };
    let mut out = String::new();
    for line in input.lines() {
        out.push_str(&format!("{line}\n"));
        if line.trim().is_empty() || line.starts_with("--") {
            continue;
        }
        if let Some((name, statement)) = line.split_once("> ") {
            sessions.start(&cluster, name, statement);
            let text = sessions.wait(name);
            out.push_str(&text.unwrap_or_else(|| panic!("{line}: it never ends\n{out}")));
        } else if let Some((name, statement)) = line.split_once("& ") {
            sessions.start(&cluster, name, statement);
            sessions.watch(&cluster, BLOCKED_THRESHOLD);
            if let Some(text) = sessions.take_output(name) {
                panic!("{line}: it did not wait\n{out}{text}");
            }
        } else if let Some(name) = line.strip_suffix('.') {
            let text = sessions.wait(name);
            out.push_str(&text.unwrap_or_else(|| panic!("{line}: it never ends\n{out}")));
        } else if let Some((to, gateway)) = line.split_once(' ')
            && let "down" | "up" = to
        {
            let gateway: usize = gateway.parse().expect("the number of a gateway");
            cluster.down[gateway].store(to == "down", Ordering::Relaxed);
            crate::harness::block_on(cluster.heartbeat());
        } else if let Some(millis) = line.strip_prefix("watch ") {
            sessions.watch(&cluster, Duration::from_millis(millis.parse().expect("millis")));
        } else if let Some(millis) = line.strip_prefix("advance ") {
            cluster.advance(Duration::from_millis(millis.parse().expect("milliseconds")));
            crate::harness::block_on(cluster.heartbeat());
        } else {
            panic!("not a step: {line}");
        }
    }
    expect_test::expect_file![dir.join(format!("{name}.out"))].assert_eq(&out);
}

macro_rules! scripts {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            script(stringify!($name));
        })*
    };
}

scripts! { catalog states conflicts locking savepoints read_committed snapshots modes as_of implicit activity advisory queue deferred_locks savepoint_locks key_share_locks moved_row_locks ddl ddl_alter ddl_locks ddl_schemas }
