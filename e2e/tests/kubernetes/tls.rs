//! Certificates are turned on, renewed and rotated under load. No statement and no connection may
//! fail, except with 57P01.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crdb_api::v1alpha1::{CertificateRole, CrdbClusterStatus, RotationPhase};
use crdb_api::{conditions, keys, names};
use crdb_testkit::Timeout;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::balancer::{declare, switch};
use crate::fixture::{
    InNamespace as _, Namespace, ProgressTimeout as _, apply, cluster, eventually, get,
    is_replicated, kubectl, note, plugin, runtime, settled, step, until, with_diagnostics,
};
use crate::schedule::Access;
use crate::sql::{ADMIN_SHUTDOWN, Address, kind};
use crate::{installation, scaling, zones};

/// The number of clients with long-lived sessions. One more client reconnects for each statement.
const SESSIONS: usize = 4;
const STATEMENT_INTERVAL: Duration = Duration::from_millis(100);
const LIFETIME_SECONDS: u32 = 120;

/// Clients that insert rows, reconnect after 57P01 and fail on any other error.
struct Load {
    tasks: JoinSet<Result<()>>,
    rows: Arc<AtomicU64>,
}

impl Load {
    /// Starts clients that log in as root of the cluster in `secure`, or else use plain text.
    fn start(address: &Address, secure: Option<&'static str>) -> Result<Load> {
        let (mut tasks, rows) = (JoinSet::new(), Arc::default());
        for per_session in [u64::MAX; SESSIONS].into_iter().chain([1]) {
            let client = insert(address.clone(), secure, per_session, Arc::clone(&rows));
            tasks.spawn_on(client, runtime()?.handle());
        }
        Ok(Load { tasks, rows })
    }

    /// Waits for more rows, and checks that nothing has failed. Returns the number of rows.
    fn check(&mut self) -> Result<u64> {
        let rows = || self.rows.load(Ordering::Relaxed);
        let goal = rows() + 20;
        let ended = eventually("statements succeed", || {
            let ended = self.tasks.try_join_next();
            ensure!(ended.is_some() || rows() >= goal, "{} of {goal}", rows());
            Ok(ended)
        })?;
        if let Some(end) = ended {
            bail!("a client failed: {end:?}");
        }
        note(&format!("{} rows without a failure", rows()));
        Ok(rows())
    }
}

async fn insert(
    address: Address,
    secure: Option<&'static str>,
    per_session: u64,
    rows: Arc<AtomicU64>,
) -> Result<()> {
    loop {
        let connected = match secure {
            Some(namespace) => address.connect_tls(namespace, "prod").await,
            None => address.connect().await,
        };
        let mut session = match connected {
            Err(error) if kind(&error) == ADMIN_SHUTDOWN => continue,
            connected => connected.context("connect")?,
        };
        for _ in 0..per_session {
            if let Err(error) = session.execute("INSERT INTO written VALUES (1)").await {
                ensure!(kind(&error) == ADMIN_SHUTDOWN, "{error:#}");
                break;
            }
            rows.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(STATEMENT_INTERVAL).await;
        }
    }
}

fn change_tls(namespace: &str, tls: &Value) -> Result<()> {
    let patch = json!({"spec": {"tls": tls}});
    kubectl("patch crdbcluster prod --type=merge --patch")?.arg(patch).within(namespace).run()
}

/// Waits until CertificatesValid has the reason, all nodes have loaded the Secret, and no restart
/// is left. That may take two rolling restarts.
fn wait_for_reason(namespace: &str, reason: &str) -> Result<CrdbClusterStatus> {
    Timeout::Long.poll(format!("CertificatesValid is {reason}")).until(|| {
        let cluster = cluster(namespace, "prod")?;
        let status = cluster.status.unwrap_or_default();
        let found = conditions::find(&status.conditions, conditions::CERTIFICATES_VALID);
        let is_current = status.observed_generation == cluster.metadata.generation;
        let is_loaded = status.tls.as_ref().is_some_and(|tls| tls.pending_slots.is_empty());
        ensure!(
            is_current && is_loaded && found.is_some_and(|it| it.reason == reason),
            "{found:?}"
        );
        Ok(())
    })?;
    settled(namespace, "prod")
}

pub(crate) fn fingerprint(status: &CrdbClusterStatus, role: CertificateRole) -> Option<&str> {
    let mut all = status.tls.iter().flat_map(|tls| &tls.certificates);
    all.find(|it| it.role == role).map(|it| it.fingerprint.as_str())
}

/// Runs a statement with the plugin, and returns the last line of its output.
fn sql(namespace: &str, statement: &str) -> Result<String> {
    let output = plugin(namespace)?.words("sql --format csv -e").arg(statement).output()?;
    Ok(output.lines().last().unwrap_or_default().to_owned())
}

fn create_table(namespace: &str) -> Result<()> {
    let create = || sql(namespace, "CREATE TABLE IF NOT EXISTS written (n INT)");
    eventually("the table is created", create).map(drop)
}

fn check_rows(namespace: &str, acknowledged: u64) -> Result<()> {
    let stored: u64 = sql(namespace, "SELECT count(*) FROM written")?.parse()?;
    ensure!(stored >= acknowledged, "{stored} rows are stored, {acknowledged} were acknowledged");
    Ok(())
}

#[test]
fn a_secure_cluster_in_use_rotates_its_ca() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabase)?;
    let namespace = Namespace::new("e2e-tls")?;
    let namespace = namespace.name();
    with_diagnostics(namespace, || {
        let mut manifest = scaling::declared(&[("a", 2)])?;
        let tls = json!({"mode": "OperatorCA", "certificateLifetimeSeconds": LIFETIME_SECONDS});
        *manifest.pointer_mut("/spec/tls").context("a spec")? = tls;
        apply(namespace, &manifest)?.run()?;
        let before =
            step("two secure nodes are available", || wait_for_reason(namespace, "Valid"))?;
        create_table(namespace)?;
        let address = zones::sql_of(namespace, "prod")?;
        let connect = || runtime()?.block_on(address.connect_tls(namespace, "prod")).map(drop);
        eventually("the Service leads to a node", connect)?;
        let mut load = Load::start(&address, Some(namespace))?;
        step("the CA is rotated", || {
            plugin(namespace)?.words("cert rotate-ca --overlap 2 -y").with_progress_timeout().run()
        })?;
        let after = wait_for_reason(namespace, "Valid")?;
        for role in [CertificateRole::CA, CertificateRole::Node] {
            ensure!(fingerprint(&before, role) != fingerprint(&after, role), "the same {role:?}");
        }
        check_rows(namespace, load.check()?)?;
        ensure!(address.once("SELECT 1").is_err(), "a client without TLS was let in");
        sql(namespace, "CREATE USER ann")?;
        let as_ann = plugin(namespace)?.words("sql --user ann -e").arg("SELECT current_user");
        ensure!(as_ann.output()?.contains("ann"), "the plugin did not log in as ann");
        ensure!(crate::console::overview(namespace)?.pointer("/nodes/1").is_some());
        plugin(namespace)?.arg("ranges").run()
    })
}

/// Waits until the Secret of the CA is in `phase`, and kills the operator that leads.
fn kill_operator_in(namespace: &str, phase: RotationPhase) -> Result<()> {
    let kill = kubectl("delete pod --grace-period=0 --force")?.within(installation::NAMESPACE);
    let kill = kill.arg(installation::leader()?.name_any());
    if phase == RotationPhase::TrustBoth {
        plugin(namespace)?.words("cert rotate-ca --overlap 30 -y --wait=false").run()?;
    }
    eventually(&format!("the phase is {phase:?}"), || {
        let secret: Secret = get(namespace, &names::ca_secret("prod"))?.context("no Secret")?;
        let found = secret.annotations().get(keys::ANNOTATION_ROTATION_PHASE);
        ensure!(found.is_some_and(|found| found == phase.as_str()), "it is {found:?}");
        Ok(())
    })?;
    kill.run()
}

/// Waits for a renewal, and then until the replaced certificate has expired.
fn outlive_a_certificate(namespace: &str) -> Result<()> {
    let before = wait_for_reason(namespace, "Valid")?;
    let old =
        before.tls.iter().flat_map(|tls| &tls.certificates).next().context("a certificate")?;
    until(namespace, "prod", "past its old certificate", |status| {
        fingerprint(status, old.role) != Some(&old.fingerprint)
            && k8s_openapi::jiff::Timestamp::now() > old.not_after.0
    })?;
    wait_for_reason(namespace, "Valid").map(drop)
}

#[test]
#[ignore = "takes about seven minutes: cargo xtask soak tls"]
fn a_cluster_in_use_turns_tls_on_renews_and_rotates() -> Result<()> {
    let _turn = installation::acquire(Access::Exclusive)?;
    let namespace = Namespace::new("e2e-tls-soak")?;
    let namespace = namespace.name();
    with_diagnostics(namespace, || {
        apply(namespace, &scaling::declared(&[("a", 1), ("b", 1), ("c", 1)])?)?.run()?;
        step("three insecure nodes are available", || settled(namespace, "prod"))?;
        until(namespace, "prod", "replicated", is_replicated)?;
        let address = zones::sql_of(namespace, "prod")?;
        create_table(namespace)?;
        address.retry("SELECT 1")?;
        let mut plain = Load::start(&address, None)?;
        step("from Disabled to OperatorCA", || {
            let tls = json!({"mode": "OperatorCA", "certificateLifetimeSeconds": LIFETIME_SECONDS});
            change_tls(namespace, &tls)?;
            wait_for_reason(namespace, "PlaintextClients")?;
            until(namespace, "prod", "counting plain-text sessions", |status| {
                status.tls.as_ref().and_then(|tls| tls.plaintext_sessions) > Some(0)
            })
        })?;
        let mut load = Load::start(&address, Some(namespace))?;
        let plain_rows = plain.check()?;
        drop(plain);
        step("plain-text clients are switched off", || {
            change_tls(namespace, &json!({"plaintextClients": "Refuse"}))?;
            wait_for_reason(namespace, "Valid")?;
            ensure!(address.once("SELECT 1").is_err(), "a client without TLS was let in");
            load.check()
        })?;
        step("a certificate expires after its renewal", || outlive_a_certificate(namespace))?;
        load.check()?;
        let before = wait_for_reason(namespace, "Valid")?;
        for phase in RotationPhase::ALL {
            step(&format!("the operator dies in {phase:?}"), || {
                kill_operator_in(namespace, phase)
            })?;
        }
        let (after, ca) = (wait_for_reason(namespace, "Valid")?, CertificateRole::CA);
        ensure!(fingerprint(&before, ca) != fingerprint(&after, ca), "the CA is the same");
        load.check()?;
        step("TLS passes through every load balancer", || {
            let envoy = json!({"type": "Envoy", "envoy": {"replicas": 1, "drainSeconds": 5}});
            declare(namespace, &envoy, "Ready")?;
            for (from, to) in [("envoy", "haproxy"), ("haproxy", "service")] {
                load.check()?;
                sql(namespace, "SELECT 1")?;
                switch(namespace, from, to)?;
            }
            Ok(())
        })?;
        check_rows(namespace, plain_rows + load.check()?)
    })
}
