//! The console's access to this node: logins, the admin API and SQL, all as the console's user.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use crdb_console::{Account, AdminChannel, Backend, LoginError, Password, Row};
use crdb_proto::admin::admin_server::AdminServer;
use crdb_sql::{Column, Datum, FormatSettings, Login, Session, SessionArgs, SqlError, SqlState};
use crdb_tls::rustls::pki_types::CertificateDer;
use futures::future::BoxFuture;
use http::StatusCode;
use http::request::Parts;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tonic::Status;
use tower::ServiceExt as _;

use super::authorize::CallGate;
use crate::clock::system_time;
use crate::http::{BasicCredentials, HttpRefusal};
use crate::net::caller::{Caller, Principal};
use crate::node::admin::service::AdminService;
use crate::node::member::MemberSlot;
use crate::node::process::Process;
use crate::node::tasks::Tasks;

/// Returns the console's routes.
pub(super) fn router(
    process: &Arc<Process>,
    slot: &Arc<MemberSlot>,
    admin: AdminServer<AdminService>,
    gate: Arc<CallGate>,
) -> Router {
    let backend = NodeBackend { process: Arc::clone(process), slot: Arc::clone(slot), admin, gate };
    crdb_console::router(Arc::new(backend), process.config.limits.console)
        .route_layer(from_fn_with_state(process.tasks.clone(), run_on_main))
}

/// Moves a request off the I/O runtime, where queries and charts would delay heartbeats.
async fn run_on_main(State(tasks): State<Tasks>, request: Request, next: Next) -> Response {
    let response = tasks.run_on_main(next.run(request)).await;
    response.unwrap_or_else(|| StatusCode::SERVICE_UNAVAILABLE.into_response())
}

/// The [`Backend`] of a real node.
struct NodeBackend {
    process: Arc<Process>,
    slot: Arc<MemberSlot>,
    admin: AdminServer<AdminService>,
    gate: Arc<CallGate>,
}

fn caller(request: &Parts) -> Option<&Caller> {
    request.extensions.get().map(|ConnectInfo(caller): &ConnectInfo<Caller>| caller)
}

/// Returns a digest that changes when a user is recreated, or its password changes or expires.
fn credential(login: &Login) -> [u8; 32] {
    let is_valid = login.valid_until.is_none_or(|end| end >= system_time());
    let verifier = login.verifier.as_ref().filter(|_| is_valid);
    let verifier = verifier.map(|it| it.to_text()).unwrap_or_default();
    Sha256::digest(format!("{} {verifier}", login.role_id)).into()
}

impl Backend for NodeBackend {
    fn is_secure(&self) -> bool {
        self.process.credentials.is_some()
    }

    fn certificate_user(&self, request: &Parts) -> Option<String> {
        match &caller(request)?.principal {
            Principal::User(user) => Some(user.clone()),
            Principal::Plaintext | Principal::Anonymous | Principal::Node => None,
        }
    }

    fn log_in<'a>(
        &'a self,
        request: &'a Parts,
        password: Option<Password>,
    ) -> BoxFuture<'a, Result<Account, LoginError>> {
        Box::pin(async move {
            let member = self.slot.member().ok_or(LoginError::Unavailable)?;
            let authenticator = member.authenticator.as_ref().ok_or(LoginError::Unavailable)?;
            let caller = caller(request).ok_or(LoginError::Refused)?;
            let name = password.as_ref().map_or(caller.principal.name(), |it| &it.user);
            // Read before the check, so that a change during the check ends the session.
            let credential =
                member.sql.schema.login(name).as_ref().map(credential).unwrap_or_default();
            let basic =
                password.map(|it| BasicCredentials { user: it.user, password: it.password });
            // Also with a password, which the host-based rules may leave unchecked.
            let certificates = caller.chain.iter().map(|der| der.to_vec()).collect();
            match authenticator.identify_http(caller, basic).await {
                Ok(user) => Ok(Account { user, credential, certificates }),
                Err(HttpRefusal::Throttled(wait)) => Err(LoginError::Throttled(wait)),
                Err(HttpRefusal::Unavailable) => Err(LoginError::Unavailable),
                Err(_) => Err(LoginError::Refused),
            }
        })
    }

    fn is_current(&self, account: &Account) -> bool {
        let login = self.slot.member().and_then(|member| member.sql.schema.login(&account.user));
        let chain = account.certificates.iter().map(|der| CertificateDer::from(der.as_slice()));
        let (chain, own) = (Vec::from_iter(chain), self.process.credentials.as_ref());
        login.is_some_and(|login| login.can_login && credential(&login) == account.credential)
            && (chain.is_empty()
                || own.is_some_and(|own| own.current().trusts(&chain, system_time())))
    }

    fn admin(&self, user: &str) -> AdminChannel {
        let principal = Principal::User(user.to_owned());
        let caller = Caller { principal, address: ([0, 0, 0, 0], 0).into(), chain: Arc::default() };
        let (admin, gate) = (self.admin.clone(), Arc::clone(&self.gate));
        AdminChannel::new(tower::service_fn(move |mut call: http::Request<tonic::body::Body>| {
            let (checked, admin) =
                (gate.check_console(&caller.principal, call.uri().path()), admin.clone());
            call.extensions_mut().insert(caller.clone());
            async move {
                match checked {
                    Ok(()) => admin.oneshot(call).await,
                    Err(status) => Ok::<_, Infallible>(status.into_http()),
                }
            }
        }))
    }

    fn query<'a>(&'a self, user: &'a str, sql: &'a str) -> BoxFuture<'a, Result<Vec<Row>, Status>> {
        Box::pin(async move {
            let member = self.slot.member().filter(|_| self.process.lifecycle.is_serving());
            let member = member.ok_or_else(|| Status::unavailable("this node is starting"))?;
            if !member.liveness.is_live(&self.process.clock) {
                return Err(Status::unavailable("this node has no quorum, so it cannot run SQL"));
            }
            let settings = [
                ("application_name", "$ internal console".to_owned()),
                ("default_transaction_read_only", "on".to_owned()),
            ];
            let args = SessionArgs {
                user: user.to_owned(),
                authenticated: true,
                internal: true,
                // The only database that cannot be dropped.
                database: "system".to_owned(),
                settings: settings.map(|(name, value)| (name.to_owned(), value)).into(),
                ..SessionArgs::default()
            };
            let session = Session::new(Arc::clone(&member.sql), args).map_err(to_status)?;
            Box::pin(run_query(session, sql)).await.map_err(to_status)
        })
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.process.clock.wall_nanos())
    }

    fn random_token(&self) -> [u8; 32] {
        rand::random()
    }
}

/// Runs one autocommit query, which leaves nothing for the session to close.
async fn run_query(mut session: Session, sql: &str) -> Result<Vec<Row>, SqlError> {
    let parsed =
        crdb_sqlfront::parse(sql).map_err(|error| SqlError::internal(error.to_string()))?.pop();
    let parsed = Arc::new(parsed.ok_or_else(|| SqlError::internal("the query is empty"))?);
    let prepared = Arc::new(session.prepare(&parsed, &[]).await?);
    let cancel = session.cancel_flag();
    let result = session.execute(&prepared, &[], &cancel, true).await?;
    let (columns, format) = (result.columns.unwrap_or_default(), session.format_settings());
    let cell =
        |(column, value): (&Column, &Datum)| (column.name.clone(), json(value, column, format));
    Ok(result.rows.iter().map(|row| columns.iter().zip(row).map(cell).collect()).collect())
}

fn json(value: &Datum, column: &Column, format: &FormatSettings) -> Value {
    match value {
        Datum::Null => Value::Null,
        Datum::Int(number) => (*number).into(),
        Datum::Float(number) => (*number).into(),
        Datum::Timestamp(time) | Datum::TimestampTz(time) => {
            (time.to_i64().unwrap_or(i64::MAX) / 1000).into()
        }
        Datum::Interval(it) => (f64::from(it.days) * 86_400.0 + it.micros as f64 / 1e6).into(),
        other => other.to_text(column.ty, format).into(),
    }
}

fn to_status(error: SqlError) -> Status {
    match error.code == SqlState::INSUFFICIENT_PRIVILEGE {
        true => Status::permission_denied(error.message.clone()),
        false => Status::unavailable(error.message.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_user_without_a_password_has_another_credential() {
        let login = |role_id| Login {
            role_id,
            verifier: None,
            can_login: true,
            valid_until: None,
            is_admin: false,
        };
        assert_ne!(credential(&login(100)), credential(&login(101)));
    }
}
