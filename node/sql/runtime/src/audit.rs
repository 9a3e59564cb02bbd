//! Audit events.
//!
//! Every event is a record of the audit log. A change of roles, privileges, owners, zone
//! configurations or settings is also written to `system.eventlog`, in the batch of the change.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_proto::kv::Event;
use crdb_sql_catalog::{CatalogData, Descriptor, Draft};
use crdb_value::names::quote_ident;
use crdb_value::{Json, Result, SqlState};
use prost::Message as _;

use crate::audit_log::AuditStream;
use crate::kv::{Batch, sql};
use crate::node::NodeRuntime;

/// The author of a change.
#[derive(Clone, Debug, Default)]
pub struct Actor {
    /// The user name.
    pub user: String,
    /// The address of the client, host:port.
    pub address: String,
}

/// An audited action. No field may contain a password or a verifier.
#[derive(Clone)]
pub struct AuditEvent {
    kind: &'static str,
    actor: Actor,
    details: BTreeMap<&'static str, Json>,
}

impl AuditEvent {
    pub fn new(kind: &'static str, actor: Actor) -> Self {
        Self { kind, actor, details: BTreeMap::new() }
    }

    pub fn with(mut self, field: &'static str, value: impl Into<String>) -> Self {
        self.details.insert(field, Json::String(value.into()));
        self
    }

    /// Adds a field with a list, unless that is empty. Unlike a statement, it is never truncated.
    pub fn with_list(
        mut self,
        field: &'static str,
        values: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let values = BTreeSet::<String>::from_iter(values.into_iter().map(Into::into));
        if !values.is_empty() {
            self.details.insert(field, Json::Array(values.into_iter().map(Json::String).collect()));
        }
        self
    }

    pub fn with_code(self, code: SqlState) -> Self {
        self.with("SQLSTATE", code.as_str())
    }

    /// Turns the event of a change into that of its rollback.
    pub(crate) fn uncommitted(mut self) -> Self {
        let kind = std::mem::replace(&mut self.kind, "uncommitted_change");
        self.with("ChangeType", kind)
    }

    fn fields(&self, nanos: u64) -> BTreeMap<String, Json> {
        let Actor { user, address } = &self.actor;
        let own = [("EventType", self.kind), ("User", user), ("ClientAddress", address)];
        let own = own.map(|(field, value)| (field, Json::String(value.to_owned())));
        let time = ("Timestamp", Json::Number(i128::from(nanos).into()));
        let all = own.into_iter().chain(self.details.clone()).chain([time]);
        all.map(|(field, value)| (field.to_owned(), value)).collect()
    }

    /// Returns the key and value of its row in the event log.
    pub fn row(&self, node: &NodeRuntime) -> (Key, Bytes) {
        let (now, id) = (node.clock.now(), node.env.random_u64());
        let event = Event {
            at: Some(now.into()),
            r#type: self.kind.to_owned(),
            reporting_node: node.node_id.get(),
            info: Json::Object(self.fields(now.wall_nanos)).to_string(),
            id: id.to_be_bytes().to_vec().into(),
        };
        (layout::event_key(now.wall_nanos, id), event.encode_to_vec().into())
    }

    /// Adds the event to the audit log.
    pub fn log(&self, node: &NodeRuntime) {
        let record = Json::Object(self.fields(node.clock.wall_nanos())).to_string();
        node.audit_log.push(AuditStream::Trail, &record);
    }

    /// Like [`Self::log`], for a change that the node's log mentions too. `Debug` escapes the
    /// users' text there, so that it cannot forge a line.
    pub fn log_change(&self, node: &NodeRuntime) {
        let Self { kind, actor: Actor { user, address }, details } = self;
        let texts = details.iter().filter_map(|(field, value)| match value {
            Json::String(text) => Some((field, text)),
            _ => None,
        });
        let details = BTreeMap::from_iter(texts);
        tracing::info!(target: "audit", event = *kind, ?user, ?address, ?details, "change applied");
        self.log(node);
    }
}

/// The full names of the objects and the roles that a change of the catalog writes or removes.
#[derive(Default)]
pub struct ChangedNames {
    pub objects: BTreeSet<String>,
    pub roles: BTreeSet<String>,
}

impl ChangedNames {
    /// Lists the names before and after `writes`.
    pub fn of(catalog: &CatalogData, writes: &[(Key, Option<Bytes>)]) -> Result<Self> {
        let ids = writes.iter().filter_map(|(key, _)| layout::parse_descriptor_key(key));
        let (old, new) = (ids.filter_map(|id| catalog.descriptor(id)), Draft::of(writes)?);
        let mut names = Self::default();
        for descriptor in old.chain(new.written().cloned()) {
            let name = |schema, name: &str| catalog.full_name(schema, name).to_string();
            names.objects.insert(match descriptor {
                Descriptor::Table(it) => name(it.schema, &it.name),
                Descriptor::Sequence(it) => name(it.schema(), &it.name),
                Descriptor::Type(it) => name(it.schema, &it.name),
                Descriptor::Database(it) => quote_ident(&it.name),
                Descriptor::Schema(it) => catalog.full_schema_name(it.database, &it.name),
                Descriptor::Role(it) => {
                    names.roles.insert(it.name.clone());
                    continue;
                }
                Descriptor::Lock(_) | Descriptor::Reservation(_) => continue,
            });
        }
        Ok(names)
    }
}

impl NodeRuntime {
    /// Sends writes to the system range together with their event, if they have one.
    pub async fn send_audited(&self, mut batch: Batch, event: Option<&AuditEvent>) -> Result<()> {
        if let Some((key, value)) = event.map(|event| event.row(self)) {
            batch.put(key, value);
        }
        sql(self.kv.send(batch, None, None).await)?;
        event.into_iter().for_each(|it| it.log_change(self));
        Ok(())
    }
}
