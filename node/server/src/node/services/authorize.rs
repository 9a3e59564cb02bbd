//! The authorization of every gRPC call, before its body is read and again when it has arrived.
//!
//! A node may make all calls. A user may make only the admin calls in [`ADMIN_CALLS`], so a new
//! call is closed to users until it is listed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use crdb_sql::SystemPrivilege::{
    self, ControlJob, ModifyClusterSetting, ModifyZoneConfig, RepairCluster, ViewClusterMetadata,
    ViewClusterSetting, ViewJob,
};
use futures::future::{Either, Ready, ready};
use hyper::body::Frame;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use crate::net::caller::{Caller, Principal};
use crate::net::evictable::CallOrigin;
use crate::node::audit::{Audit, AuditKind};
use crate::node::member::MemberSlot;

const ADMIN_SERVICE: &str = "/crdb.admin.v1.Admin/";
/// The privileges that allow reading the state of the cluster.
const VIEW: &[SystemPrivilege] = &[ViewClusterMetadata, RepairCluster];
const VIEW_ZONES: &[SystemPrivilege] = &[ViewClusterMetadata, ModifyZoneConfig];
/// No privilege suffices.
const ADMIN_ONLY: &[SystemPrivilege] = &[];

/// Each admin call, with the privileges of which a user who is not an admin needs one.
const ADMIN_CALLS: &[(&str, &[SystemPrivilege])] = &[
    ("Init", ADMIN_ONLY),
    ("ClusterStatus", VIEW),
    ("DecommissionPreflight", VIEW),
    ("Decommission", &[RepairCluster]),
    ("DecommissionProgress", VIEW),
    ("Drain", &[RepairCluster]),
    ("Undrain", &[RepairCluster]),
    // The bounds of ranges contain the values of rows.
    ("Ranges", ADMIN_ONLY),
    ("CheckConsistency", ADMIN_ONLY),
    // These hide the tables and keys that the caller may not see.
    ("WhatIf", VIEW),
    ("Distribution", VIEW),
    ("RangeDetails", VIEW),
    ("Moves", VIEW),
    ("History", VIEW),
    ("Enqueue", &[RepairCluster]),
    ("Settings", &[ViewClusterSetting, ModifyClusterSetting]),
    ("SetSetting", &[ModifyClusterSetting]),
    ("ZoneConfigs", VIEW_ZONES),
    ("SetZoneConfig", &[ModifyZoneConfig]),
    ("DeleteZoneConfig", &[ModifyZoneConfig]),
    ("Conformance", VIEW_ZONES),
    ("RecordedResidency", VIEW_ZONES),
    ("Jobs", &[ViewJob, ControlJob]),
    ("PauseJob", &[ControlJob]),
    ("ResumeJob", &[ControlJob]),
    ("CancelJob", &[ControlJob]),
    ("Certificates", VIEW),
    ("ApplyUser", ADMIN_ONLY),
    ("DropUser", ADMIN_ONLY),
    ("ApplyDatabase", ADMIN_ONLY),
    // It cannot be undone.
    ("FinalizeUpgrade", ADMIN_ONLY),
    // They reach destinations with the node's identity.
    ("Backup", ADMIN_ONLY),
    ("Restore", ADMIN_ONLY),
    ("Backups", ADMIN_ONLY),
    ("PruneBackups", ADMIN_ONLY),
    ("PruneBackupSeries", ADMIN_ONLY),
    ("BackupTimes", ADMIN_ONLY),
    ("Probe", ADMIN_ONLY),
    // The records decide which CAs the nodes trust.
    ("SiteRecords", ADMIN_ONLY),
    ("UpdateSiteRecord", ADMIN_ONLY),
];

/// The calls that the console may make. None of them changes the cluster.
const CONSOLE_CALLS: &[&str] = &[
    "Certificates",
    "ClusterStatus",
    "Distribution",
    "History",
    "Moves",
    "RangeDetails",
    "RecordedResidency",
    "WhatIf",
];

/// The check of a caller's rights.
pub(super) struct CallGate {
    pub(super) audit: Arc<Audit>,
    pub(super) slot: Arc<MemberSlot>,
}

impl CallGate {
    fn check(&self, caller: &Caller, path: &str) -> Result<(), Status> {
        let Err(status) = self.decide(&caller.principal, path, true) else { return Ok(()) };
        self.audit.record(
            AuditKind::AdminCallDenied,
            caller.principal.name(),
            caller.address,
            path,
        );
        Err(status)
    }

    /// Checks a call of the console. It is not audited, because the console polls. A node that is
    /// not live decides by its cached catalog, so that an open console can show the outage.
    pub(super) fn check_console(&self, principal: &Principal, path: &str) -> Result<(), Status> {
        if !path.strip_prefix(ADMIN_SERVICE).is_some_and(|call| CONSOLE_CALLS.contains(&call)) {
            return Err(Status::permission_denied("the console may only read"));
        }
        self.decide(principal, path, false)
    }

    fn decide(&self, principal: &Principal, path: &str, needs_live: bool) -> Result<(), Status> {
        let user = match principal {
            Principal::Plaintext | Principal::Node => return Ok(()),
            Principal::Anonymous => return Err(Status::unauthenticated("no client certificate")),
            Principal::User(user) => user,
        };
        let name = path.strip_prefix(ADMIN_SERVICE);
        let Some((call, privileges)) = ADMIN_CALLS.iter().find(|row| Some(row.0) == name) else {
            return Err(match name {
                Some(_) => Status::unimplemented("this node does not have that admin call"),
                None => Status::permission_denied("this call requires a node certificate"),
            });
        };
        // Root needs no catalog, so it can initialize a cluster and inspect one without a quorum.
        if user == "root" {
            return Ok(());
        }
        let member = self.slot.member().filter(|member| member.sql.runtime.catalog().version() > 0);
        let member = member.ok_or_else(|| {
            Status::unavailable("this node is starting, and accepts only root until it serves")
        })?;
        // A node that is cut off may not have heard of a REVOKE.
        if needs_live && !member.liveness.is_live(&member.process.clock) {
            return Err(Status::unavailable("this node is not live, and accepts only root"));
        }
        let login = member.sql.schema.login(user).filter(|login| login.can_login);
        let has =
            |privilege: &SystemPrivilege| member.sql.schema.has_system_privilege(user, *privilege);
        if login.is_some_and(|login| login.is_admin || privileges.iter().any(has)) {
            return Ok(());
        }
        let needed = match privileges.first() {
            Some(privilege) => format!("the system privilege {}", privilege.name()),
            None => "the role admin".to_owned(),
        };
        Err(Status::permission_denied(format!("user {user:?} needs {needed} to call {call}")))
    }
}

/// Middleware that passes on only the calls that its gate allows.
#[derive(Clone)]
pub(super) struct Authorize<S> {
    pub(super) inner: S,
    pub(super) gate: Arc<CallGate>,
}

impl<S, R> Service<http::Request<Body>> for Authorize<S>
where
    S: Service<http::Request<Body>, Response = http::Response<R>>,
    R: Default,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let refuse = |status: Status| Either::Right(ready(Ok(status.into_http())));
        let Some(CallOrigin { caller, .. }) = request.extensions().get::<CallOrigin>() else {
            return refuse(Status::internal("the call has no connection"));
        };
        if let Err(status) = self.gate.check(caller, request.uri().path()) {
            return refuse(status);
        }
        if !matches!(caller.principal, Principal::User(_)) {
            return Either::Left(self.inner.call(request));
        }
        let (gate, caller, uri) = (Arc::clone(&self.gate), caller.clone(), request.uri().clone());
        let request = request.map(|body| Body::new(AuthorizedBody { body, gate, caller, uri }));
        Either::Left(self.inner.call(request))
    }
}

/// The body of a user's call, which fails once the user has lost the right to it. A handler starts
/// at the end of the body, and a client can delay that for any time.
struct AuthorizedBody {
    body: Body,
    gate: Arc<CallGate>,
    caller: Caller,
    uri: http::Uri,
}

impl hyper::body::Body for AuthorizedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = std::task::ready!(Pin::new(&mut self.body).poll_frame(cx));
        Poll::Ready(match self.gate.check(&self.caller, self.uri.path()) {
            Ok(()) => frame,
            Err(status) => Some(Err(status)),
        })
    }
}
