//! Tests of the routes, on a secure node whose only user is ann.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use axum::body::Body;
use futures::future::BoxFuture;
use serde_json::Value;
use tonic::Status;
use tower::ServiceExt as _;

use super::*;
use crate::backend::{Account, AdminChannel, LoginError, Row};

#[derive(Default)]
struct FakeNode {
    credential: AtomicU8,
    tokens: AtomicU8,
}

impl Backend for FakeNode {
    fn is_secure(&self) -> bool {
        true
    }

    fn certificate_user(&self, _: &Parts) -> Option<String> {
        None
    }

    fn log_in<'a>(
        &'a self,
        _: &'a Parts,
        password: Option<Password>,
    ) -> BoxFuture<'a, Result<Account, LoginError>> {
        let credential = [self.credential.load(Ordering::Relaxed); 32];
        let user = password.filter(|it| it.password == "right").map(|it| it.user);
        let account = user.map(|user| Account { user, credential, certificates: Vec::new() });
        Box::pin(async move { account.ok_or(LoginError::Refused) })
    }

    fn is_current(&self, account: &Account) -> bool {
        account.credential[0] == self.credential.load(Ordering::Relaxed)
    }

    fn admin(&self, _: &str) -> AdminChannel {
        let deny = async |_| Ok(Status::permission_denied("no privilege").into_http());
        AdminChannel::new(tower::service_fn(deny))
    }

    fn query<'a>(&'a self, user: &'a str, _: &'a str) -> BoxFuture<'a, Result<Vec<Row>, Status>> {
        Box::pin(async move { Ok(vec![Row::from_iter([("as".to_owned(), user.into())])]) })
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn random_token(&self) -> [u8; 32] {
        [self.tokens.fetch_add(1, Ordering::Relaxed); 32]
    }
}

async fn send(routes: &Router, method: &str, view: &str, token: &str, body: &str) -> (u16, Value) {
    let request = Request::builder().method(method).uri(format!("/console/api/{view}"));
    let request = request.header("authorization", format!("Bearer {token}"));
    let request = request.header("content-type", "application/json");
    let request = request.body(Body::from(body.to_owned())).unwrap();
    let response = routes.clone().oneshot(request).await.unwrap();
    assert!(response.headers().contains_key("content-security-policy"));
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, serde_json::from_slice(&body).unwrap())
}

async fn open_session(routes: &Router) -> String {
    let login = r#"{"user": "ann", "password": "right"}"#;
    send(routes, "POST", "session", "", login).await.1["token"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_session_ends_with_a_logout_or_a_new_password() {
    let node = Arc::new(FakeNode::default());
    let routes = router(Arc::<FakeNode>::clone(&node), Limits::default());
    let jobs = async |token: &str| send(&routes, "GET", "jobs", token, "").await;
    assert_eq!(jobs(&"00".repeat(32)).await.0, 401);
    let (first, second) = (open_session(&routes).await, open_session(&routes).await);
    assert_eq!(jobs(&first).await.1["rows"], json!([{"as": "ann"}]));
    send(&routes, "DELETE", "session", &first, "").await;
    assert_eq!((jobs(&first).await.0, jobs(&second).await.0), (401, 200));
    node.credential.store(1, Ordering::Relaxed);
    assert_eq!(jobs(&second).await.0, 401);
    node.credential.store(0, Ordering::Relaxed);
    assert_eq!(jobs(&second).await.0, 401);
}

#[tokio::test]
async fn bad_requests_get_an_error_that_the_page_can_show() {
    let routes = router(Arc::new(FakeNode::default()), Limits::default());
    let long = format!(r#"{{"user": "ann", "password": "{}"}}"#, "x".repeat(1 << 20));
    let wrong = r#"{"user": "ann", "password": "wrong"}"#;
    for (body, status) in [("null", 401), (wrong, 401), ("", 400), ("[\"x\"]", 400), (&long, 400)] {
        let (found, body) = send(&routes, "POST", "session", "", body).await;
        assert!(found == status && body["error"].is_string(), "{found}: {body}");
    }
    let token = open_session(&routes).await;
    for (view, status) in
        [("overview", 403), ("other", 404), ("data?table=x", 400), ("what-if?nodes=1,-2", 400)]
    {
        let (found, body) = send(&routes, "GET", view, &token, "").await;
        assert!(found == status && body["error"].is_string(), "{view}: {found}: {body}");
    }
}

#[test]
fn every_imported_file_is_served() {
    let mut wanted = vec!["app.js".to_owned()];
    let mut served = Vec::new();
    while let Some(path) = wanted.pop() {
        let (_, text) = assets::find(&path).unwrap_or_else(|| panic!("{path} is not listed"));
        served.push(path);
        let imports = text.split(" from \".").skip(1).filter_map(|rest| rest.split('"').next());
        let imports = imports.map(|it| it.trim_start_matches(['.', '/']).to_owned());
        wanted.extend(imports.filter(|it| !served.contains(it)));
    }
    assert!(served.iter().any(|path| path == "pages/jobs.js"), "{served:?}");
}
