//! The audit trail of logins and admin calls.
//!
//! Each occurrence is one record of the audit log. It also goes to the cluster's event log, but
//! through a queue, so that no login waits for a write to another region.
//!
//! A client can cause any number of logins and refusals. So the first of each kind, user and host
//! is queued at once, and its repetitions become one event with a count at the end of the window.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crdb_sql::{AuditLog, AuditStream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tracing::info;

use crate::clock::{elapsed, system_time};
use crate::limits::Limits;
use crate::log_limit::may_log_refusal;

/// The characters of a client's text that are recorded.
const TEXT_CHARS_MAX: usize = 1024;
/// The same for the arguments of an authorized admin call, except in the event log.
const ARGUMENT_CHARS_MAX: usize = 16 * 1024;
/// The same for a user name. No role has a longer one.
const NAME_CHARS_MAX: usize = 63;

/// The type of an audit event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AuditKind {
    Login,
    LoginFailed,
    /// An admin call that changes something. Each one is an event, to preserve their order.
    AdminCall,
    /// An admin call that clients repeat for as long as it shall hold.
    RenewedAdminCall,
    AdminCallDenied,
}

impl AuditKind {
    fn event_type(self) -> &'static str {
        match self {
            Self::Login => "client_authentication_ok",
            Self::LoginFailed => "client_authentication_failed",
            Self::AdminCall | Self::RenewedAdminCall => "admin_call",
            Self::AdminCallDenied => "admin_call_denied",
        }
    }
}

/// An event that waits to be written to the event log.
#[derive(Debug, PartialEq)]
pub(crate) struct QueuedEvent {
    pub(crate) event_type: &'static str,
    pub(crate) wall_nanos: u64,
    pub(crate) info: Value,
}

/// The audit trail of a node.
pub(crate) struct Audit {
    log: AuditLog,
    queue: Mutex<Queue>,
}

impl Audit {
    pub(crate) fn new(log: AuditLog, limits: &Limits) -> Self {
        let queue = Queue::new(limits.audit_events_max, limits.audit_window, elapsed());
        Self { log, queue: Mutex::new(queue) }
    }

    /// Records an occurrence. `user` and `detail` may be any text from a client.
    pub(crate) fn record(&self, kind: AuditKind, user: &str, address: SocketAddr, detail: &str) {
        let most = if kind == AuditKind::AdminCall { ARGUMENT_CHARS_MAX } else { TEXT_CHARS_MAX };
        let [user, detail] = [(user, NAME_CHARS_MAX), (detail, most)]
            .map(|(text, most)| text.chars().take(most).collect::<String>());
        let stream = match kind {
            AuditKind::LoginFailed | AuditKind::AdminCallDenied => AuditStream::Refusals,
            _ => AuditStream::Trail,
        };
        if stream == AuditStream::Trail || may_log_refusal() {
            info!(target: "audit", event = kind.event_type(), ?user, %address, ?detail);
        }
        let (key, now) =
            (Key { kind, user, host: address.ip().to_canonical(), detail }, wall_nanos());
        self.log.push(stream, &key.event(&address.to_string(), 1, now).info.to_string());
        // All queued events must fit one batch.
        let detail = key.detail.chars().take(TEXT_CHARS_MAX).collect();
        self.queue.lock().push(Key { detail, ..key }, address, now);
    }

    /// Takes the events that are due.
    pub(crate) fn take(&self) -> Vec<QueuedEvent> {
        self.queue.lock().take(elapsed(), wall_nanos())
    }
}

fn wall_nanos() -> u64 {
    let since = system_time().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// The fields in which repetitions are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    kind: AuditKind,
    user: String,
    host: IpAddr,
    detail: String,
}

impl Key {
    fn event(&self, address: &str, count: u64, wall_nanos: u64) -> QueuedEvent {
        let event_type = self.kind.event_type();
        let info = json!({
            "EventType": event_type,
            "Timestamp": wall_nanos,
            "User": self.user,
            "ClientAddress": address,
            "Detail": self.detail,
            "Count": count,
        });
        QueuedEvent { event_type, wall_nanos, info }
    }
}

struct Queue {
    events_max: usize,
    window: Duration,
    window_end: Duration,
    due: Vec<QueuedEvent>,
    /// The repetitions of each event of this window.
    repeated: BTreeMap<Key, u64>,
    /// The events of each kind that count against the limit. Kinds have a limit each, so that
    /// failed logins cannot displace admin calls.
    counted: BTreeMap<AuditKind, usize>,
    omitted: u64,
}

impl Queue {
    fn new(events_max: usize, window: Duration, now: Duration) -> Self {
        let (due, repeated, counted) = Default::default();
        Self { events_max, window, window_end: now + window, due, repeated, counted, omitted: 0 }
    }

    fn push(&mut self, key: Key, address: SocketAddr, wall_nanos: u64) {
        if let Some(repetitions) = self.repeated.get_mut(&key) {
            *repetitions += 1;
            return;
        }
        let counted = self.counted.entry(key.kind).or_default();
        if *counted >= self.events_max {
            self.omitted += 1;
            return;
        }
        *counted += 1;
        self.due.push(key.event(&address.to_string(), 1, wall_nanos));
        if key.kind != AuditKind::AdminCall {
            self.repeated.insert(key, 0);
        }
    }

    fn take(&mut self, now: Duration, wall_nanos: u64) -> Vec<QueuedEvent> {
        let mut events = std::mem::take(&mut self.due);
        self.counted.remove(&AuditKind::AdminCall);
        if now < self.window_end {
            return events;
        }
        let ended = std::mem::replace(self, Self::new(self.events_max, self.window, now));
        for (key, count) in ended.repeated.into_iter().filter(|(_, count)| *count > 0) {
            events.push(key.event(&key.host.to_string(), count, wall_nanos));
        }
        if ended.omitted > 0 {
            let (event_type, count) = ("audit_events_omitted", ended.omitted);
            let info = json!({ "EventType": event_type, "Timestamp": wall_nanos, "Count": count });
            events.push(QueuedEvent { event_type, wall_nanos, info });
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_and_displaces_no_other_kind() {
        let window = Duration::from_secs(60);
        let mut queue = Queue::new(2, window, Duration::ZERO);
        let push = |queue: &mut Queue, kind, user: &str, port| {
            let address = SocketAddr::from(([10, 0, 0, 1], port));
            let key =
                Key { kind, user: user.to_owned(), host: address.ip(), detail: String::new() };
            queue.push(key, address, 1);
        };
        let summary = |events: Vec<QueuedEvent>| {
            let line = |event: &QueuedEvent| {
                format!("{} {} {}", event.event_type, event.info["User"], event.info["Count"])
            };
            events.iter().map(line).collect::<Vec<_>>()
        };
        for port in 0..100 {
            push(&mut queue, AuditKind::Login, "app", port);
            push(&mut queue, AuditKind::LoginFailed, &format!("u\n{port}"), port);
        }
        push(&mut queue, AuditKind::AdminCall, "root", 1);
        push(&mut queue, AuditKind::AdminCall, "root", 1);
        let first = [
            r#"client_authentication_ok "app" 1"#,
            r#"client_authentication_failed "u\n0" 1"#,
            r#"client_authentication_failed "u\n1" 1"#,
            r#"admin_call "root" 1"#,
            r#"admin_call "root" 1"#,
        ];
        assert_eq!(summary(queue.take(window / 2, 2)), first);
        push(&mut queue, AuditKind::AdminCall, "root", 1);
        let last = [
            r#"admin_call "root" 1"#,
            r#"client_authentication_ok "app" 99"#,
            "audit_events_omitted null 98",
        ];
        assert_eq!(summary(queue.take(window, 3)), last);
        assert_eq!(queue.take(window * 2, 4), []);
    }
}
