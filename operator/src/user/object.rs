//! Reads and writes the CrdbUser object during a reconcile.
//!
//! Every write is conditional on the resourceVersion last read or written.

use crdb_api::keys;
use crdb_api::v1alpha1::{CrdbUser, CrdbUserStatus};
use crdb_operator_core::user::{events, has_finalizer};
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::events::{Event, EventType};
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;

use crate::cluster::{Context, Error};

/// The maximum length of an event's note in bytes, which the API server enforces.
const NOTE_BYTES_MAX: usize = 1024;

/// A CrdbUser as this reconcile last read or wrote it.
pub(super) struct UserObject<'a> {
    ctx: &'a Context,
    api: Api<CrdbUser>,
    pub(super) user: CrdbUser,
}

impl<'a> UserObject<'a> {
    /// Reads the object again, because the cache may lack the latest record of grants.
    pub(super) async fn read(
        ctx: &'a Context,
        cached: &CrdbUser,
    ) -> Result<Option<UserObject<'a>>, Error> {
        let api = Api::namespaced(ctx.client.clone(), &cached.namespace().unwrap_or_default());
        let user: Option<CrdbUser> = api.get_opt(cached.resource_name()).await?;
        Ok(user.filter(|it| it.uid() == cached.uid()).map(|user| UserObject { ctx, api, user }))
    }

    /// Adds or removes the finalizer, if necessary.
    pub(super) async fn set_finalizer(&mut self, wanted: bool) -> Result<(), Error> {
        if wanted == has_finalizer(&self.user) {
            return Ok(());
        }
        let others = self.user.finalizers().iter().map(String::as_str);
        let mut names: Vec<&str> = others.filter(|name| *name != keys::FINALIZER_USER).collect();
        names.extend(wanted.then_some(keys::FINALIZER_USER));
        let version = self.user.resource_version();
        let patch = json!({"metadata": {"resourceVersion": version, "finalizers": names}});
        let params =
            PatchParams { field_manager: Some(keys::MANAGER.to_owned()), ..PatchParams::default() };
        self.user =
            self.api.patch(self.user.resource_name(), &params, &Patch::Merge(patch)).await?;
        Ok(())
    }

    /// Writes the status if it has changed, and publishes the events for the change.
    pub(super) async fn report(&mut self, new: &CrdbUserStatus) -> Result<(), Error> {
        let old = self.user.status.clone().unwrap_or_default();
        if old == *new {
            return Ok(());
        }
        let name = self.user.name_any();
        let object = json!({
            "apiVersion": CrdbUser::api_version(&()),
            "kind": CrdbUser::kind(&()),
            "metadata": {"name": name, "resourceVersion": self.user.resource_version()},
            "status": new,
        });
        let params = PatchParams::apply(keys::STATUS_MANAGER).force();
        self.user = self.api.patch_status(&name, &params, &Patch::Apply(&object)).await?;
        for event in events(&old, new) {
            self.publish(event.warning, &event.reason, &event.note).await;
        }
        Ok(())
    }

    /// Publishes an event about this user.
    pub(super) async fn publish(&self, warning: bool, reason: &str, note: &str) {
        let fitting = note.char_indices().take_while(|(at, c)| at + c.len_utf8() <= NOTE_BYTES_MAX);
        let event = Event {
            type_: if warning { EventType::Warning } else { EventType::Normal },
            reason: reason.to_owned(),
            note: Some(fitting.map(|(_, c)| c).collect()),
            action: "Reconcile".to_owned(),
            secondary: None,
        };
        self.ctx.publish(&event, &self.user.object_ref(&())).await;
    }
}
