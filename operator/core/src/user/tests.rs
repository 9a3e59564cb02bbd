//! Runs the golden scripts of CrdbUsers. A script starts with a CrdbUser `app` of an initialized,
//! available cluster `prod` with TLS.
//!
//! - `user POINTER JSON` and `cluster POINTER JSON` set a field; `null` removes it.
//! - `no-cluster`, `ca [NAME...] [key=no] [until=SECONDS]` (the first one signs), `rival NAME
//!   [created=SECONDS] [managed=yes]`, `source JSON [for=NAMES]` (the password Secret), `stored
//!   missing|foreign` (the user's Secret), `recent yes|no` and `wait SECONDS` set up observations.
//! - `edit ENTRY TEXT` changes the user's Secret, as `kubectl patch` would.
//! - `reconcile [exists|failed|rejected|grants-rejected|unwritable] [missing=TEXT]` prints the
//!   writes, events and changed conditions of a reconcile with that outcome.
//! - `secret [ENTRY...]` and `status` print what was written.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;

use crdb_api::v1alpha1::{CrdbUser, CrdbUserStatus};
use goldenscript::Command;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use test_each_file::test_each_path;

use super::{
    Access, Applied, Change, ClusterAccess, Credential, Login, Observed, Outcome, Plan,
    SourceSecret, StoredSecret, Update, events, plan, record, requeue_after, secret, status,
    waiting,
};
use crate::Limits;
use crate::observed::{Authorities, Certificate, KeyPair, PrivateKey, Trust, Validity};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

test_each_path! { in "operator/core/src/user/testscripts" as scripts => run_script }

fn run_script(path: &Path) {
    let condition = |type_| {
        let since = "1970-01-01T00:00:00Z";
        json!({"type": type_, "status": "True", "reason": "", "message": "", "lastTransitionTime": since})
    };
    let mut scenario = Scenario {
        user: json!({
            "metadata": {
                "name": "app", "namespace": "db", "uid": "uid-1", "generation": 1,
                "creationTimestamp": time(100),
            },
            "spec": {"cluster": "prod"},
        }),
        cluster: json!({
            "metadata": {"name": "prod"},
            "spec": {"version": "v0.1.0", "tls": {"mode": "OperatorCA"}, "pools": []},
            "status": {
                "clusterID": "first",
                "conditions": [condition("Initialized"), condition("Available")],
                "tls": {"mode": "OperatorCA", "peers": "TLS", "plaintextClients": "Refuse"},
            },
        }),
        observed: Observed { now: 1000, applied_recently: true, ..Observed::default() },
        ..Scenario::default()
    };
    scenario.set_authorities(&["A"], &BTreeMap::new()).unwrap();
    goldenscript::run(&mut scenario, path).expect("the script runs");
}

#[derive(Default)]
struct Scenario {
    user: Value,
    cluster: Value,
    trust: Option<Trust>,
    status: CrdbUserStatus,
    observed: Observed,
    reconciles: u32,
}

fn time(second: i64) -> Time {
    Time(Timestamp::from_second(second).unwrap())
}

fn set(object: &mut Value, pointer: &str, value: Value) -> Result<()> {
    let (parent, key) = pointer.rsplit_once('/').ok_or("not a pointer")?;
    let parent = object.pointer_mut(parent).and_then(Value::as_object_mut).ok_or("no object")?;
    match value {
        Value::Null => parent.remove(key),
        value => parent.insert(key.to_owned(), value),
    };
    Ok(())
}

impl goldenscript::Runner for Scenario {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &goldenscript::Context) -> Result<String> {
        let mut args = command.consume_args();
        let mut keys = BTreeMap::new();
        while let Some((key, value)) = args.next_key() {
            keys.insert(key.to_owned(), value.to_owned());
        }
        let mut words = Vec::new();
        while let Some(word) = args.next_pos() {
            words.push(word.to_owned());
        }
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match (command.name.as_str(), words.as_slice()) {
            ("user", [pointer, value]) => {
                set(&mut self.user, pointer, serde_json::from_str(value)?)?;
                let generation = &mut self.user["metadata"]["generation"];
                *generation = json!(generation.as_i64().unwrap() + 1);
            }
            ("cluster", [pointer, it]) => {
                set(&mut self.cluster, pointer, serde_json::from_str(it)?)?
            }
            ("no-cluster", []) => self.cluster = Value::Null,
            ("ca", names) => self.set_authorities(names, &keys)?,
            ("rival", [name]) => self.rival(name, &keys)?,
            ("source", [data]) => self.source(data, &keys)?,
            ("stored", [state]) => {
                let is_foreign = *state == "foreign";
                self.observed.stored =
                    if is_foreign { StoredSecret::Foreign } else { StoredSecret::Missing };
                self.observed.certificate = None;
            }
            ("edit", [entry, text]) => {
                let mut edited = self.observed.stored.own().ok_or("no Secret")?.clone();
                let value = ByteString(text.as_bytes().to_vec());
                edited.data.get_or_insert_default().insert((*entry).to_owned(), value);
                self.observed.stored = StoredSecret::Own(Box::new(edited));
            }
            ("recent", [recent]) => self.observed.applied_recently = *recent == "yes",
            ("wait", [seconds]) => self.observed.now += seconds.parse::<i64>()?,
            ("reconcile", words) => return self.reconcile(words.first().copied(), &keys),
            ("secret", entries) => return self.show_secret(entries),
            ("status", []) => {
                let status = CrdbUserStatus { conditions: Vec::new(), ..self.status.clone() };
                return Ok(serde_yaml::to_string(&status)?);
            }
            (name, words) => return Err(format!("unknown: {name} {words:?}").into()),
        }
        Ok(String::new())
    }
}

impl Scenario {
    fn user(&self) -> Result<CrdbUser> {
        Ok(CrdbUser {
            status: Some(self.status.clone()),
            ..serde_json::from_value(self.user.clone())?
        })
    }

    fn set_authorities(&mut self, names: &[&str], keys: &BTreeMap<String, String>) -> Result<()> {
        let not_after = keys.get("until").map_or(Ok(1 << 30), |text| text.parse())?;
        let mut all = names.iter().map(|name| Certificate {
            pem: format!("<CA {name}>"),
            fingerprint: (*name).to_owned(),
            validity: Validity { not_before: 0, not_after },
            ..Certificate::default()
        });
        let key = (!keys.contains_key("key")).then(PrivateKey::default);
        let current = all.next().map(|first| Authorities { certificates: vec![first], key });
        let previous = all.collect();
        self.trust = current.map(|current| Trust { current, previous, ..Trust::default() });
        Ok(())
    }

    fn rival(&mut self, name: &str, keys: &BTreeMap<String, String>) -> Result<()> {
        let mut rival = self.user()?;
        rival.spec.username = Some(rival.username().to_owned());
        rival.metadata.name = Some(name.to_owned());
        let created = keys.get("created").map_or(Ok(100), |text| text.parse())?;
        rival.metadata.creation_timestamp = Some(time(created));
        let (managed, cluster_id) = (keys.contains_key("managed"), Some("first".to_owned()));
        rival.status = Some(CrdbUserStatus { managed, cluster_id, ..CrdbUserStatus::default() });
        self.observed.users = vec![self.user()?, rival];
        Ok(())
    }

    fn source(&mut self, data: &str, keys: &BTreeMap<String, String>) -> Result<()> {
        let Some(data) = serde_json::from_str::<Option<BTreeMap<String, String>>>(data)? else {
            self.observed.source = SourceSecret::Missing;
            return Ok(());
        };
        let data = data.into_iter().map(|(key, text)| (key, ByteString(text.into_bytes())));
        let key = crdb_api::keys::ANNOTATION_PASSWORD_FOR;
        let annotations = keys.get("for").map(|names| [(key.to_owned(), names.clone())].into());
        let metadata = ObjectMeta { annotations, ..ObjectMeta::default() };
        let found = Secret { metadata, data: Some(data.collect()), ..Secret::default() };
        self.observed.source = match secret::allows(&self.user()?, &found.metadata) {
            true => SourceSecret::Allowed(Box::new(found)),
            false => SourceSecret::NotAllowed,
        };
        Ok(())
    }

    fn reconcile(
        &mut self,
        result: Option<&str>,
        keys: &BTreeMap<String, String>,
    ) -> Result<String> {
        let object = serde_json::from_value::<Option<_>>(self.cluster.clone())?;
        self.observed.cluster =
            object.map(|object| ClusterAccess { object, trust: self.trust.clone() });
        self.reconciles += 1;
        let (user, limits, now) = (self.user()?, Limits::default(), time(self.observed.now));
        let (before, mut text) = (self.status.clone(), String::new());
        match plan(&user, &self.observed, &format!("fresh{}", self.reconciles), &limits) {
            Plan::Wait(problem) => self.status = waiting(&user, &problem, &now, &limits),
            Plan::Update(update) => {
                let outcome = self.act(&update, result, keys, &mut text)?;
                self.observed.applied_password =
                    update.password_after(outcome.applied.as_ref(), &self.observed);
                self.status =
                    status(&self.user()?, &self.observed, &update, &outcome, &now, &limits);
            }
            other => return Ok(format!("{other:?}\n")),
        }
        for event in events(&before, &self.status) {
            writeln!(
                text,
                "{} event {}",
                if event.warning { "warning" } else { "normal" },
                event.reason
            )?;
        }
        let ready = self.status.conditions[0].clone();
        for new in &self.status.conditions {
            let is_same = before.conditions.iter().any(|old| {
                (&old.type_, &old.status, &old.message) == (&new.type_, &new.status, &new.message)
            });
            let repeats = new.type_ != ready.type_ && new.message == ready.message;
            let message = if repeats { "" } else { &new.message };
            let line = format!("{}={} {} {message}", new.type_, new.status, new.reason);
            text.extend((!is_same).then(|| format!("{}\n", line.trim_end())));
        }
        writeln!(text, "requeue after {:?}", requeue_after(&self.status, &self.observed, &limits))?;
        Ok(text)
    }

    fn act(
        &mut self,
        update: &Update,
        result: Option<&str>,
        keys: &BTreeMap<String, String>,
        text: &mut String,
    ) -> Result<Outcome> {
        let (user, mut outcome) = (self.user()?, Outcome::default());
        if let Some(change) = &update.change {
            if let Some(recorded) = record(&user, update) {
                writeln!(text, "record {}", show(&Access::new(&recorded.roles, &recorded.grants)))?;
                self.status = recorded;
            }
            let password = match &update.login {
                Ok(Login::Known(Credential::Password(password))) => format!("{:?}", password.text),
                Ok(_) => "none".to_owned(),
                Err(_) => "unchanged".to_owned(),
            };
            let (grant, revoke) = (show(&change.grant), show(&change.revoke));
            writeln!(text, "apply password {password}, grant {grant}, revoke {revoke}")?;
            outcome.applied = Some(match result {
                None | Some("unwritable") => {
                    Applied::Done(keys.get("missing").cloned().into_iter().collect())
                }
                Some("exists") => Applied::Exists,
                Some("failed") => Applied::Failed("timeout".to_owned()),
                Some("rejected") => Applied::Rejected("invalid name".to_owned()),
                Some("grants-rejected") => Applied::GrantsRejected("no such privilege".to_owned()),
                Some(other) => return Err(format!("unknown outcome: {other}").into()),
            });
        }
        let credential = match update.login_after(outcome.applied.as_ref()) {
            None => return Ok(outcome),
            Some(Login::Known(credential)) => credential,
            Some(Login::Issue(validity)) => Credential::Certificate(self.issue(validity, text)?),
        };
        let (cluster, stored) =
            (self.observed.cluster.as_ref().unwrap(), self.observed.stored.own());
        let new = secret::build(&user, cluster, &credential, stored);
        assert!(secret::is_own(&user, &new.metadata));
        if result == Some("unwritable") {
            outcome.secret_error = Some("exceeded quota".to_owned());
            return Ok(outcome);
        }
        if stored != Some(&new) {
            writeln!(text, "write the Secret")?;
        }
        self.observed.stored = StoredSecret::Own(Box::new(new));
        self.observed.certificate = match &credential {
            Credential::Certificate(pair) => Some(pair.clone()),
            Credential::Password(_) => None,
        };
        Ok(Outcome { written: Some(credential), ..outcome })
    }

    fn issue(&self, validity: Validity, text: &mut String) -> Result<KeyPair> {
        let signer = &self.trust.as_ref().unwrap().current.certificates[0].fingerprint;
        writeln!(text, "issue a certificate of CA {signer} until {}", validity.not_after)?;
        let name = self.cluster.pointer("/status/tls/clusterName").and_then(Value::as_str);
        let certificate = Certificate {
            pem: format!("<certificate {}>", self.reconciles),
            fingerprint: self.reconciles.to_string(),
            issuers: [signer.clone()].into(),
            common_name: self.user()?.username().to_owned(),
            clusters: name.map(str::to_owned).into_iter().collect(),
            validity,
            ..Certificate::default()
        };
        let key = pem::encode(&pem::Pem::new("TEST", *b"key"));
        Ok(KeyPair { certificate, key: PrivateKey(key) })
    }

    fn show_secret(&self, entries: &[&str]) -> Result<String> {
        let Some(secret) = self.observed.stored.own() else { return Ok("no Secret\n".to_owned()) };
        let mut text = String::new();
        for (key, value) in secret.data.iter().flatten() {
            if entries.is_empty() || entries.contains(&key.as_str()) {
                writeln!(text, "{key}: {:?}", String::from_utf8_lossy(&value.0))?;
            }
        }
        Ok(text)
    }
}

fn show(access: &Access) -> String {
    let roles = access.roles().into_iter().map(|role| format!("role {role:?}"));
    let all: Vec<String> = roles.chain(access.grants().iter().map(ToString::to_string)).collect();
    format!("[{}]", all.join("; "))
}

#[test]
fn only_secrets_that_were_written_for_the_name_are_own() {
    let user = CrdbUser::new("app", serde_json::from_value(json!({"cluster": "prod"})).unwrap());
    let is_own =
        |metadata: Value| secret::is_own(&user, &serde_json::from_value(metadata).unwrap());
    let labels = json!({"crdb.dev/user": "app", "app.kubernetes.io/managed-by": "crdb-operator"});
    let owned = |kind: &str, name: &str| {
        let owner =
            json!({"apiVersion": "", "kind": kind, "name": name, "uid": "", "controller": true});
        json!({"labels": labels, "ownerReferences": [owner]})
    };
    assert!(is_own(json!({"labels": labels})) && is_own(owned("CrdbUser", "app")));
    assert!(!is_own(json!({})) && !is_own(json!({"labels": {"crdb.dev/user": "app"}})));
    assert!(!is_own(owned("CrdbUser", "other")) && !is_own(owned("SealedSecret", "app")));
}

#[test]
fn what_only_the_database_has_recorded_is_revoked_too() {
    let stored = r#"[["admin","kept"],[{"privileges":["VIEWJOB"],"target":"System"}]]"#;
    assert_eq!(Access::from_record(stored).unwrap().to_record(), stored);
    let roles = |names: &str| Access::new(&Vec::from_iter(names.split(' ').map(String::from)), &[]);
    let change = Change { grant: roles("kept new"), revoke: roles("old") };
    let [whole, fallback] = change.calls(stored).unwrap();
    assert_eq!(whole.change.revoke.roles(), ["admin", "old"]);
    assert_eq!(whole.change.revoke.grants()[0].privileges, ["VIEWJOB"]);
    assert_eq!(whole.record, r#"[["kept","new"],[]]"#);
    assert_eq!(fallback.change, Change { grant: Access::default(), ..whole.change });
    assert_eq!(fallback.record, r#"[["kept"],[]]"#);
    assert_eq!(change.calls("").unwrap()[0].change, change);
    change.calls("{").unwrap_err();
}
