//! The privileges of admin calls and the HTTP logins of a secure node.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{CertificatesRequest, SetSettingRequest};
use crdb_server::{Dialer, HttpRoutes, Node, NodeConfig, SecurityConfig, StartMode, StoreDir};
use crdb_testkit::Timeout;
use crdb_tls::{Authority, Client, Protocol, Subject, Validity, Verification};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::{NoTls, SimpleQueryMessage};
use tokio_util::task::TaskTracker;
use tonic::Code;
use tonic::transport::Channel;

use crate::nodes::{config, with_timeout};
use crate::sources::grpc_calls;

pub(crate) const HOST: &str = "127.0.0.1";
const ADMIN: &str = "/crdb.admin.v1.Admin/";
const PEER: &str = "/crdb.peer.v1.Peer/";

/// The calls that need a node's certificate.
const PEER_CALLS: &str = "Snapshot Join Promise Gossip ListSqlSessions CancelSql AdoptCatalog \
                          ListCatalogUsers ListReplicas RunJobTask CheckRange CollectChecksum \
                          Inspect";

/// Each system privilege with the admin calls that it allows. `admin` lists those that none allows.
const ALLOWED: &[(&str, &str)] = &[
    (
        "viewclustermetadata",
        "ClusterStatus DecommissionPreflight DecommissionProgress Certificates ZoneConfigs \
         Conformance RecordedResidency WhatIf Distribution RangeDetails Moves History",
    ),
    (
        "repaircluster",
        "ClusterStatus DecommissionPreflight DecommissionProgress Certificates Decommission Drain \
         Undrain Enqueue WhatIf Distribution RangeDetails Moves History",
    ),
    ("viewclustersetting", "Settings"),
    ("modifyclustersetting", "Settings SetSetting"),
    (
        "modifyzoneconfig",
        "ZoneConfigs Conformance RecordedResidency SetZoneConfig DeleteZoneConfig",
    ),
    ("viewjob", "Jobs"),
    ("controljob", "Jobs PauseJob ResumeJob CancelJob"),
    (
        "admin",
        "Init Ranges ApplyUser DropUser ApplyDatabase FinalizeUpgrade CheckConsistency Backup \
         Restore Backups PruneBackups PruneBackupSeries BackupTimes Probe SiteRecords \
         UpdateSiteRecord",
    ),
];

pub(crate) struct SecureNode {
    pub(crate) node: Node,
    ca: Authority,
    pub(crate) sql: tokio_postgres::Client,
    dir: TempDir,
}

fn validity() -> Validity {
    Validity { not_before: UNIX_EPOCH, not_after: UNIX_EPOCH + Duration::from_secs(1 << 33) }
}

impl SecureNode {
    /// Starts a node whose metrics need a login. Its SQL port needs none, to set up the users.
    pub(crate) async fn start() -> Self {
        let (dir, ca) =
            (tempfile::tempdir().unwrap(), Authority::generate("CA", validity()).unwrap());
        let own = ca.issue(&Subject::Node { hosts: vec![HOST.to_owned()] }, validity()).unwrap();
        let files = [
            ("ca.crt", ca.certificate_pem()),
            ("node.crt", &own.certificate_pem),
            ("node.key", &own.key_pem),
        ];
        for (name, text) in files {
            fs::write(dir.path().join(name), text).unwrap();
            fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(0o600)).unwrap();
        }
        let security = Some(SecurityConfig {
            accept_insecure_sql: true,
            http_public: HttpRoutes { health: true, metrics: false },
            ..SecurityConfig::new(dir.path().to_owned())
        });
        let store = dir.path().join("store");
        let config = NodeConfig { security, ..config(&store, StartMode::SingleNode) };
        let node = Node::start(config, StoreDir::open(&store).unwrap()).unwrap();
        with_timeout(node.serving()).await.unwrap();
        let (sql, connection) = tokio_postgres::connect(&node.sql_url(), NoTls).await.unwrap();
        TaskTracker::new().spawn(connection);
        Self { node, ca, sql, dir }
    }

    pub(crate) fn client(&self, user: Option<&str>, protocol: Protocol) -> Client {
        let subject = |user: &str| match user {
            "node" => Subject::Node { hosts: vec![HOST.to_owned()] },
            _ => Subject::Client { user: user.to_owned() },
        };
        let identity = user.map(|user| self.ca.issue(&subject(user), validity()).unwrap());
        Client::new(Verification::Full(self.ca.certificate_pem()), identity.as_ref(), protocol)
            .unwrap()
    }

    async fn channel(&self, user: &str) -> Channel {
        let dialer = Dialer::for_client(Timeout::Short.duration(), Timeout::Short.duration());
        let dialer = dialer.with_tls(self.client(Some(user), Protocol::Grpc));
        dialer.channel(&self.node.rpc_address().to_string()).await.unwrap()
    }

    async fn https(&self, certificate: Option<&str>, path: &str, login: &str) -> String {
        let socket = TcpStream::connect(self.node.http_address().to_string()).await.unwrap();
        let stream = self.client(certificate, Protocol::Http).connect(HOST, socket).await.unwrap();
        status_of(stream, path, login).await
    }

    /// Replaces a file of the node's certificates atomically.
    fn replace(&self, name: &str, text: &str) {
        let new = self.dir.path().join("new");
        fs::write(&new, text).unwrap();
        fs::set_permissions(&new, fs::Permissions::from_mode(0o600)).unwrap();
        fs::rename(new, self.dir.path().join(name)).unwrap();
    }

    /// Waits until the event log has an event whose `info` contains all of `parts`.
    async fn wait_for_event(&self, parts: &[&str]) {
        let is_match = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => parts.iter().all(|it| row.get(0).unwrap().contains(it)),
            _ => false,
        };
        let query = "SELECT info FROM system.eventlog";
        let check = async || {
            let rows = self.sql.simple_query(query).await.unwrap();
            rows.iter().any(is_match).then_some(()).ok_or("there is none")
        };
        Timeout::Short.poll(format!("an event has {parts:?}")).until_async(check).await.unwrap();
    }
}

/// Sends a GET request, and returns the status code of the response.
async fn status_of(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
    login: &str,
) -> String {
    let encoded = base64::engine::general_purpose::STANDARD.encode(login);
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: x\r\nAuthorization: Basic {encoded}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut start = [0; 12];
    with_timeout(stream.read_exact(&mut start)).await.unwrap();
    String::from_utf8_lossy(&start[9..]).into_owned()
}

/// Returns the paths of the calls in `names`, which spaces separate.
fn paths(service: &str, names: &str) -> BTreeSet<String> {
    names.split(' ').map(|name| format!("{service}{name}")).collect()
}

/// Makes a call, and returns the code in the headers of its response. The call has no message, so
/// if it passes authorization it fails without any effect.
async fn call(channel: &Channel, path: &str) -> Result<Option<Code>, tonic::transport::Error> {
    use tower::ServiceExt as _;
    let request = http::Request::post(path).header("content-type", "application/grpc");
    let response = channel.clone().oneshot(request.body(tonic::body::Body::empty()).unwrap());
    Ok(tonic::Status::from_header_map(response.await?.headers()).map(|status| status.code()))
}

/// Whether a call passes authorization.
async fn is_allowed(channel: &Channel, path: &str) -> bool {
    match call(channel, path).await.unwrap() {
        Some(Code::PermissionDenied) => false,
        Some(code @ (Code::Unimplemented | Code::Unavailable)) => panic!("{path}: {code}"),
        _ => true,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_is_served_without_a_certificate() {
    let secure = SecureNode::start().await;
    let (address, root) = (secure.node.rpc_address().to_string(), secure.channel("root").await);
    let plain = Dialer::for_client(Timeout::Short.duration(), Timeout::Short.duration());
    let anonymous = plain.clone().with_tls(secure.client(None, Protocol::Grpc));
    for path in grpc_calls() {
        for (name, dialer) in [("plain text", &plain), ("TLS", &anonymous)] {
            // The node ends the connection, which the client notices before or during its call.
            if let Ok(channel) = dialer.channel(&address).await {
                let outcome = call(&channel, &path).await;
                assert!(outcome.is_err(), "{path} in {name}: {outcome:?}");
            }
        }
        // The refusals above are not those of a node that is down.
        assert_eq!(is_allowed(&root, &path).await, path.starts_with(ADMIN), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_admin_call_needs_its_privilege_and_each_peer_call_a_node() {
    let admin: BTreeSet<String> = ALLOWED.iter().flat_map(|row| paths(ADMIN, row.1)).collect();
    let calls = &admin | &paths(PEER, PEER_CALLS);
    assert_eq!(grpc_calls(), calls, "each call is in ALLOWED or PEER_CALLS");
    let secure = SecureNode::start().await;
    let mut users = vec![("root".to_owned(), admin.clone()), ("node".to_owned(), calls.clone())];
    for (privilege, names) in ALLOWED {
        let (user, is_admin) = (format!("has_{privilege}"), *privilege == "admin");
        let kind = if is_admin { "" } else { "SYSTEM" };
        secure.sql.batch_execute(&format!("CREATE USER {user}")).await.unwrap();
        secure.sql.batch_execute(&format!("GRANT {kind} {privilege} TO {user}")).await.unwrap();
        users.push((user, if is_admin { admin.clone() } else { paths(ADMIN, names) }));
    }
    for statement in ["CREATE USER nothing", "CREATE ROLE locked", "GRANT admin TO locked"] {
        secure.sql.batch_execute(statement).await.unwrap();
    }
    users.extend(["nothing", "locked", "unknown"].map(|user| (user.to_owned(), BTreeSet::new())));
    for (user, allowed) in &users {
        let channel = secure.channel(user).await;
        for path in &calls {
            let expected = allowed.contains(path);
            assert_eq!(is_allowed(&channel, path).await, expected, "{user} calls {path}");
        }
    }
    println!("{} cells", users.len() * calls.len());

    let mut client = AdminClient::new(secure.channel("has_modifyclustersetting").await);
    let set = |name: &str, value: &str| SetSettingRequest {
        name: name.into(),
        value: Some(value.into()),
    };
    let rules = set("server.host_based_authentication.configuration", "host all all all trust");
    assert_eq!(client.set_setting(rules).await.unwrap_err().code(), Code::PermissionDenied);
    client.set_setting(set("server.time_until_store_dead", "7m")).await.unwrap();
    secure.wait_for_event(&["\"admin_call\"", "has_modifyclustersetting", "7m", HOST]).await;
    secure.wait_for_event(&["admin_call_denied", "has_viewclustermetadata", "Decommission"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_whose_body_ends_after_a_revocation_is_refused() {
    use tower::{Service as _, ServiceExt as _};
    let secure = SecureNode::start().await;
    secure.sql.batch_execute("CREATE USER ann IN ROLE admin").await.unwrap();
    let (mut channel, path) = (secure.channel("ann").await, format!("{ADMIN}Settings"));
    let (mut sender, frames) = futures::channel::mpsc::channel::<std::io::Result<Vec<u8>>>(1);
    // The frame of an empty message.
    sender.try_send(Ok(vec![0; 5])).unwrap();
    let body = tonic::body::Body::new(axum::body::Body::from_stream(frames));
    let request = http::Request::post(&path).header("content-type", "application/grpc");
    let response = channel.ready().await.unwrap().call(request.body(body).unwrap());
    // This call follows the other's headers on the same connection.
    assert!(is_allowed(&channel, &path).await);
    secure.sql.batch_execute("DROP USER ann").await.unwrap();
    drop(sender);
    let status = tonic::Status::from_header_map(with_timeout(response).await.unwrap().headers());
    assert_eq!(status.map(|it| it.code()), Some(Code::PermissionDenied));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_routes_need_tls_and_a_login_unless_a_flag_opens_them() {
    let secure = SecureNode::start().await;
    for statement in [
        "CREATE USER viewer PASSWORD 'se:cret'",
        "CREATE USER other PASSWORD 'secret'",
        "CREATE USER expired PASSWORD 'secret' VALID UNTIL '2001-01-01'",
        "GRANT SYSTEM VIEWCLUSTERMETADATA TO viewer, expired",
    ] {
        secure.sql.batch_execute(statement).await.unwrap();
    }
    for (path, expected) in [
        ("/health", "200"),
        ("/metrics", "403"),
        ("/other", "403"),
        ("/", "403"),
        ("/console/api/session", "403"),
    ] {
        let socket = TcpStream::connect(secure.node.http_address().to_string()).await.unwrap();
        assert_eq!(status_of(socket, path, "viewer:se:cret").await, expected, "{path}");
    }
    for (certificate, path, login, expected) in [
        (None, "/health", "", "200"),
        // The console's page shows the login form, and its views need the token from that.
        (None, "/", "", "200"),
        (Some("root"), "/console/api/overview", "", "401"),
        (None, "/metrics", "", "401"),
        (None, "/other", "", "401"),
        (None, "/other", "viewer:se:cret", "404"),
        (None, "/_status/vars", "viewer:se:cret", "200"),
        (None, "/metrics", "viewer:wrong", "401"),
        (None, "/metrics", "unknown:secret", "401"),
        (None, "/metrics", "expired:secret", "401"),
        (None, "/metrics", "root:", "401"),
        (None, "/metrics", "other:secret", "403"),
        (Some("viewer"), "/metrics", "", "200"),
        (Some("other"), "/metrics", "", "403"),
        (Some("other"), "/metrics", "viewer:", "401"),
        (Some("node"), "/metrics", "", "200"),
    ] {
        let status = secure.https(certificate, path, login).await;
        assert_eq!(status, expected, "{certificate:?} {path} {login}");
    }
    let guess = async || match secure.https(None, "/metrics", "other:x").await {
        status if status == "429" => Ok(()),
        status => Err(status),
    };
    Timeout::Short.poll("guesses are throttled").until_async(guess).await.unwrap();
    assert_eq!(secure.https(None, "/metrics", "viewer:se:cret").await, "200");
    secure.wait_for_event(&["client_authentication_failed", "the password has expired"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_its_binding_and_the_users_whose_certificates_name_no_cluster() {
    let secure = SecureNode::start().await;
    let lines = "crdb-cluster: crdb://test/a\ncrdb-unnamed: all\n";
    secure.replace("ca.crt", &format!("{lines}{}", secure.ca.certificate_pem()));
    assert_eq!(secure.https(Some("app"), "/health", "").await, "200");
    let channel = secure.channel("root").await;
    let report = async || {
        let report = AdminClient::new(channel.clone()).certificates(CertificatesRequest {}).await;
        let binding = report.unwrap().into_inner().binding.unwrap();
        if binding.clusters.is_empty() { Err("no name is listed") } else { Ok(binding) }
    };
    let binding = Timeout::Short.poll("the bundle is loaded").until_async(report).await.unwrap();
    assert_eq!(binding.clusters, ["crdb://test/a"]);
    assert!(binding.accepts_unnamed_root && binding.accepts_unnamed_users);
    assert_eq!(binding.last_unnamed_user, "app");
}

/// Sends a request for the console's session, and returns the body of the response.
async fn console_session(secure: &SecureNode, client: &Client, method: &str, rest: &str) -> String {
    let socket = TcpStream::connect(secure.node.http_address().to_string()).await.unwrap();
    let mut stream = client.connect(HOST, socket).await.unwrap();
    let start = format!("{method} /console/api/session HTTP/1.1\r\nHost: x\r\nConnection: close");
    stream.write_all(format!("{start}\r\n{rest}").as_bytes()).await.unwrap();
    let mut response = Vec::new();
    // The node may close without notice.
    drop(with_timeout(stream.read_to_end(&mut response)).await);
    String::from_utf8(response).unwrap().split_once("\r\n\r\n").unwrap().1.to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_console_session_ends_when_the_ca_of_its_certificate_is_removed() {
    let secure = SecureNode::start().await;
    let (ours, old) =
        (secure.ca.certificate_pem(), Authority::generate("old", validity()).unwrap());
    secure.replace("ca.crt", &format!("{ours}{}", old.certificate_pem()));
    let channel = secure.channel("root").await;
    let trusts_both = async || {
        let report = AdminClient::new(channel.clone()).certificates(CertificatesRequest {}).await;
        (report.unwrap().into_inner().authorities.len() == 2).then_some(()).ok_or("one CA")
    };
    Timeout::Short.poll("the node trusts both CAs").until_async(trusts_both).await.unwrap();

    let mut headers = Vec::new();
    for ca in [&old, &secure.ca] {
        let root = ca.issue(&Subject::Client { user: "root".to_owned() }, validity()).unwrap();
        let client = Client::new(Verification::Full(ours), Some(&root), Protocol::Http).unwrap();
        let login = "Content-Type: application/json\r\nContent-Length: 4\r\n\r\nnull";
        let body = console_session(&secure, &client, "POST", login).await;
        let token = body.split('"').nth(3).unwrap();
        headers.push(format!("Authorization: Bearer {token}\r\n\r\n"));
    }
    let anonymous = secure.client(None, Protocol::Http);
    let is_open = async |index: usize| {
        let body = console_session(&secure, &anonymous, "GET", &headers[index]).await;
        body.contains(r#""user":"root""#)
    };
    assert!(is_open(0).await && is_open(1).await);
    secure.replace("ca.crt", ours);
    let has_ended = async || if is_open(0).await { Err("it is open") } else { Ok(()) };
    Timeout::Short.poll("the session ends").until_async(has_ended).await.unwrap();
    assert!(is_open(1).await);
}
