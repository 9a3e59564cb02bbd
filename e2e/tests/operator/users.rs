//! CrdbUsers, and the databases that a cluster creates.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus, CrdbUser, CrdbUserStatus};
use crdb_auth::Verifier;
use crdb_tls::{CertificateInfo, KeyPair};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::api::events::v1::Event;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use crate::accounts::{Account, UNKNOWN_PRIVILEGE};
use crate::control_plane;
use crate::fixture::{Fixture, spec};

const POLL: Duration = Duration::from_millis(300);

/// Starts an operator, and declares the cluster `c` with `fields` added to its spec.
async fn start(name: &str, fields: Value) -> Result<Fixture> {
    let mut fixture = Fixture::new(name).await?;
    fixture.limits.insert("user_poll_interval", POLL);
    fixture.run(&[])?;
    let mut declared = spec(&[("a", 1)]);
    k8s_openapi::DeepMerge::merge_from(&mut declared, fields);
    fixture.create("c", declared).await?;
    Ok(fixture)
}

impl Fixture {
    /// Creates or replaces a CrdbUser of the cluster `c`.
    async fn declare_user(&self, name: &str, mut spec: Value) -> Result<()> {
        spec["cluster"] = json!("c");
        let metadata = json!({"name": name, "namespace": self.namespace});
        let user = json!({"apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbUser", "metadata": metadata, "spec": spec});
        control_plane::apply(&self.client, &serde_json::from_value(user)?).await
    }

    /// Waits until the condition Ready of a CrdbUser's current spec has `reason`.
    pub(crate) async fn user_is(&self, name: &str, reason: &str) -> Result<CrdbUserStatus> {
        self.until(&format!("{name} is {reason}"), async || {
            let user = self.api::<CrdbUser>().get(name).await?;
            let status = user.status.unwrap_or_default();
            let ready = conditions::find(&status.conditions, conditions::READY);
            let current = status.observed_generation == user.metadata.generation;
            ensure!(current && ready.is_some_and(|it| it.reason == reason), "{status:?}");
            Ok(status)
        })
        .await
    }

    async fn user_is_gone(&self, name: &str) -> Result<()> {
        self.until(&format!("{name} is gone"), async || {
            let user = self.api::<CrdbUser>().get_opt(name).await?;
            ensure!(user.is_none(), "{user:?}");
            Ok(())
        })
        .await
    }

    async fn delete_user(&self, name: &str) -> Result<()> {
        self.api::<CrdbUser>().delete(name, &DeleteParams::default()).await?;
        Ok(())
    }

    fn account(&self, name: &str) -> Option<Account> {
        self.database.state().accounts.users.get(name).cloned()
    }

    fn rights(&self, name: &str) -> Vec<String> {
        self.account(name).unwrap_or_default().rights.into_iter().collect()
    }

    async fn entries(&self, secret: &str) -> Result<BTreeMap<String, String>> {
        let data = self.api::<Secret>().get(secret).await?.data.unwrap_or_default().into_iter();
        Ok(data.map(|(key, it)| (key, String::from_utf8_lossy(&it.0).into_owned())).collect())
    }

    async fn put_secret(&self, name: &str, password: &str, annotations: Value) -> Result<()> {
        let metadata =
            json!({"name": name, "namespace": self.namespace, "annotations": annotations});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"password": password}});
        control_plane::apply(&self.client, &serde_json::from_value(secret)?).await
    }

    /// Waits until the Secret of `app` has a password that satisfies `holds`, and checks that the
    /// database accepts it.
    async fn password(&self, user: &str, holds: impl Fn(&str) -> bool) -> Result<String> {
        let found = self.until("the Secret has the password", async || {
            let password = self.entries("app-credentials").await?.remove("password");
            password.filter(|it| holds(it)).context("it has another one")
        });
        let password = found.await?;
        let verifier = Verifier::parse(&self.account(user).context("no such user")?.verifier)?;
        ensure!(verifier.matches(&password), "the database has another password");
        Ok(password)
    }

    pub(crate) async fn wait_for_event(&self, reason: &str) -> Result<()> {
        self.until(&format!("the event {reason} is published"), async || {
            let events = self.api::<Event>().list(&ListParams::default()).await?;
            ensure!(events.iter().any(|it| it.reason.as_deref() == Some(reason)), "it is not");
            Ok(())
        })
        .await
    }
}

#[tokio::test]
async fn hostile_names_and_rotated_passwords_reach_the_database_as_data() -> Result<()> {
    let fixture = start("user-password", json!({})).await?;
    let (name, table) = ("o\"; DROP USER root; --@é", "t'); DROP TABLE t; --");
    let (first, second) = ("p@ss:w/rd?&=+% #'\"ü\n", "SCRAM-SHA-256$1:a$b:c");
    fixture.database.state().accounts.tables.insert(table.to_owned());
    let grant =
        json!({"target": "Table", "database": "d.e", "name": table, "privileges": ["SELECT"]});
    let declared = json!({"username": name, "passwordSecret": {"name": "mine"}, "grants": [grant]});
    fixture.declare_user("app", declared).await?;
    fixture.user_is("app", "PasswordNotFound").await?;
    fixture.put_secret("mine", first, json!({})).await?;
    fixture.user_is("app", "PasswordNotAllowed").await?;
    assert_eq!(fixture.names::<Secret>().await?, ["mine"]);

    let allowed = json!({"crdb.dev/password-for": "app"});
    fixture.put_secret("mine", first, allowed.clone()).await?;
    fixture.user_is("app", "Insecure").await?;
    fixture.password(name, |it| it == first).await?;
    assert_eq!(fixture.rights(name), [format!("SELECT d.e/{table}")]);
    let url: tokio_postgres::Config = fixture.entries("app-credentials").await?["uri"].parse()?;
    assert_eq!((url.get_user(), url.get_password()), (Some(name), Some(first.as_bytes())));
    assert_eq!((url.get_dbname(), url.get_ports()), (Some("defaultdb"), &[26257][..]));

    fixture.put_secret("mine", second, allowed).await?;
    fixture.password(name, |it| it == second).await?;
    let requests = format!("{:?}", fixture.database.state().accounts.requests);
    let objects = format!("{:?}", fixture.api::<CrdbUser>().get("app").await?);
    for text in [requests, objects, std::fs::read_to_string(fixture.log())?] {
        assert!(!text.contains("p@ss") && !text.contains(second), "{text}");
    }
    Ok(())
}

#[tokio::test]
async fn a_generated_password_lasts_until_its_secret_is_deleted() -> Result<()> {
    let mut fixture = start("user-generated", json!({})).await?;
    fixture.declare_user("app", json!({})).await?;
    fixture.user_is("app", "Insecure").await?;
    let first = fixture.password("app", |it| it.len() == 32).await?;
    let (account, versions) = (fixture.account("app"), fixture.versions_of::<Secret>().await?);

    // A new operator applies the user again, with the same verifier, and writes no Secret.
    fixture.limits.insert("reapply_interval", POLL);
    fixture.run(&[])?;
    let calls = || fixture.database.state().accounts.requests.len();
    let before = calls();
    // Each application takes two calls.
    let is_applied_twice = async || {
        ensure!(calls() >= before + 4);
        Ok(())
    };
    fixture.until("the user is applied twice", is_applied_twice).await?;
    assert_eq!(
        (fixture.account("app"), fixture.versions_of::<Secret>().await?),
        (account, versions)
    );

    fixture.api::<Secret>().delete("app-credentials", &DeleteParams::default()).await?;
    fixture.password("app", |it| it != first).await?;

    // By default the user stays, and its Secret goes.
    fixture.delete_user("app").await?;
    fixture.wait_for_exactly::<Secret>(&[]).await?;
    assert!(fixture.account("app").is_some());
    Ok(())
}

#[tokio::test]
async fn only_what_the_resource_granted_is_revoked() -> Result<()> {
    let fixture = start("user-grants", json!({})).await?;
    let declare = async |roles: &[&str], privileges: &[&str]| {
        let grant =
            json!({"target": "Table", "database": "d", "name": "t", "privileges": privileges});
        fixture.declare_user("app", json!({"roles": roles, "grants": [grant]})).await
    };
    declare(&["readers"], &["SELECT", "INSERT"]).await?;
    let status = fixture.user_is("app", "ObjectMissing").await?;
    assert!(conditions::is_true(&status.conditions, conditions::LOGIN_READY), "{status:?}");
    fixture.database.state().accounts.tables.insert("t".to_owned());
    fixture.user_is("app", "Insecure").await?;
    assert_eq!(fixture.rights("app"), ["INSERT d/t", "SELECT d/t", "role readers"]);

    let by_sql = |user: &mut Account| user.rights.insert("DELETE d/t".to_owned());
    fixture.database.state().accounts.users.get_mut("app").map(by_sql);
    declare(&[], &["SELECT", UNKNOWN_PRIVILEGE]).await?;
    fixture.user_is("app", "Rejected").await?;
    // A refused grant holds up neither a revocation nor a new password.
    assert_eq!(fixture.rights("app"), ["DELETE d/t", "SELECT d/t"]);
    let old = fixture.password("app", |_| true).await?;
    fixture.api::<Secret>().delete("app-credentials", &DeleteParams::default()).await?;
    fixture.password("app", |it| it != old).await?;
    declare(&[], &["SELECT"]).await?;
    fixture.user_is("app", "Insecure").await?;
    assert_eq!(fixture.rights("app"), ["DELETE d/t", "SELECT d/t"]);
    Ok(())
}

#[tokio::test]
async fn grants_are_revoked_after_a_restore_a_recreation_and_a_takeover() -> Result<()> {
    let fixture = start("user-record", json!({})).await?;
    let declare = async |name: &str, role: &str| {
        let declared = json!({"username": "app", "roles": [role], "takeOver": name != "app"});
        fixture.declare_user(name, declared).await?;
        fixture.user_is(name, "Insecure").await?;
        assert_eq!(fixture.rights("app"), [format!("role {role}")]);
        anyhow::Ok(())
    };
    declare("app", "admin").await?;
    let mut backed_up = fixture.account("app").context("no such user")?;
    declare("app", "demoted").await?;
    // The restored user also has the marker of an older operator.
    let uid = fixture.api::<CrdbUser>().get("app").await?.metadata.uid.context("no UID")?;
    backed_up.managed_by = format!("crdb-operator/{uid}");
    fixture.database.state().accounts.users.insert("app".to_owned(), backed_up);
    declare("app", "restored").await?;
    for (name, role) in [("app", "recreated"), ("heir", "taken")] {
        fixture.delete_user("app").await?;
        fixture.wait_for_exactly::<Secret>(&[]).await?;
        declare(name, role).await?;
    }
    Ok(())
}

#[tokio::test]
async fn what_belongs_to_somebody_else_is_left_alone() -> Result<()> {
    let fixture = start("user-conflicts", json!({})).await?;
    let theirs = Account { verifier: "theirs".to_owned(), ..Account::default() };
    fixture.database.state().accounts.users.insert("app".to_owned(), theirs.clone());
    fixture.put_secret("taken", "theirs", json!({})).await?;
    fixture.declare_user("app", json!({})).await?;
    fixture.declare_user("writer", json!({"secretName": "taken"})).await?;
    fixture.declare_user("upper", json!({"username": "ROOT"})).await?;
    fixture.declare_user("signed", json!({"authentication": "Certificate"})).await?;
    fixture.user_is("app", "UserExists").await?;
    fixture.user_is("writer", "NameConflict").await?;
    fixture.user_is("upper", "ReservedName").await?;
    fixture.user_is("signed", "CannotIssue").await?;
    let refused = fixture.declare_user("root", json!({})).await.expect_err("a reserved name");
    assert!(format!("{refused:#}").contains("are reserved"), "{refused:#}");
    assert_eq!(fixture.database.state().accounts.users, [("app".to_owned(), theirs)].into());
    assert_eq!(fixture.names::<Secret>().await?, ["taken"]);
    assert_eq!(fixture.entries("taken").await?["password"], "theirs");

    fixture.declare_user("app", json!({"takeOver": true})).await?;
    let password = fixture.password("app", |_| true).await?;
    fixture.wait_for_event("UserTakenOver").await?;
    let rival = json!({"username": "app", "takeOver": true, "deletionPolicy": "Drop"});
    fixture.declare_user("rival", rival).await?;
    fixture.user_is("rival", "DuplicateUser").await?;
    fixture.delete_user("rival").await?;
    fixture.user_is_gone("rival").await?;
    fixture.password("app", |it| it == password).await.map(drop)
}

#[tokio::test]
async fn a_database_and_its_owner_wait_for_each_other_and_neither_is_dropped() -> Result<()> {
    let name = "shop\"; DROP DATABASE system; --";
    let shop = json!({"name": name, "create": true, "owner": "app", "dialect": "postgresql"});
    let fields = json!({"databases": [shop, {"name": "placed"}], "deletionProtection": false});
    let fixture = start("user-databases", fields).await?;
    let databases = || fixture.database.state().accounts.databases.clone();
    let owned_by = |owner: &str| [(name.to_owned(), (owner.to_owned(), "postgresql".to_owned()))];
    fixture.wait_for_reason("c", conditions::DATABASES_READY, "OwnerMissing").await?;
    assert_eq!(databases(), owned_by("root").into());
    let grant = json!({"target": "AllTables", "database": name, "privileges": ["ALL"]});
    fixture.declare_user("app", json!({"grants": [grant], "deletionPolicy": "Drop"})).await?;
    fixture.declare_user("plain", json!({"deletionPolicy": "Drop"})).await?;
    fixture.user_is("app", "Insecure").await?;
    fixture.user_is("plain", "Insecure").await?;
    fixture.wait_for_reason("c", conditions::DATABASES_READY, "AsExpected").await?;

    fixture.change("c", json!({"spec": {"databases": null}})).await?;
    fixture.wait("c", "without databases", |status| status.databases.is_empty()).await?;
    fixture.delete_user("plain").await?;
    fixture.user_is_gone("plain").await?;
    fixture.delete_user("app").await?;
    fixture.user_is("app", "DropRefused").await?;
    assert_eq!(databases(), owned_by("app").into());
    assert!(fixture.account("plain").is_none() && fixture.account("app").is_some());

    // Nothing waits for a cluster that is gone.
    fixture.api::<CrdbCluster>().delete("c", &DeleteParams::default()).await?;
    fixture.user_is_gone("app").await?;
    fixture.declare_user("late", json!({})).await?;
    fixture.user_is("late", "ClusterNotFound").await.map(drop)
}

#[tokio::test]
async fn a_database_gets_the_dialect_that_it_names() -> Result<()> {
    let shop = json!({"name": "shop", "create": true, "sqlDialect": "postgresql15"});
    let fixture = start("named-dialect", json!({"databases": [shop]})).await?;
    fixture.wait_for_reason("c", conditions::DATABASES_READY, "AsExpected").await?;
    let shop = ("shop".to_owned(), ("root".to_owned(), "postgresql15".to_owned()));
    assert_eq!(fixture.database.state().accounts.databases, [shop].into());
    Ok(())
}

#[tokio::test]
async fn a_client_certificate_follows_a_rotation_of_the_ca() -> Result<()> {
    let tls = json!({"tls": {"mode": "OperatorCA", "caOverlapSeconds": 0}});
    let fixture = start("user-certificate", tls).await?;
    fixture.declare_user("app", json!({"authentication": "Certificate"})).await?;
    let status = fixture.user_is("app", "Applied").await?;
    assert!(status.certificate_not_after.is_some(), "{status:?}");
    assert_eq!(fixture.account("app").context("no such user")?.verifier, "");
    // Returns the only CA of the Secret, which must be the cluster's and the certificate's.
    let authority = async || {
        let mut entries = fixture.entries("app-credentials").await?;
        ensure!(entries.contains_key("tls.pk8") && !entries.contains_key("password"));
        ensure!(entries["uri"].contains("sslmode=verify-full"), "{}", entries["uri"]);
        ensure!(entries["ca.crt"] == fixture.entries("c-tls-bundle").await?["ca.crt"]);
        let mut take = |key: &str| entries.remove(key).unwrap_or_default();
        let pair = KeyPair { certificate_pem: take("tls.crt"), key_pem: take("tls.key") };
        pair.check()?;
        let own = CertificateInfo::parse_first(&pair.certificate_pem)?;
        let bundle = CertificateInfo::parse_all(&take("ca.crt"))?;
        ensure!(own.common_name == "app" && bundle.len() == 1 && own.is_signed_by(&bundle[0]));
        Ok(bundle[0].fingerprint.clone())
    };
    let first = authority().await?;
    fixture.change("c", json!({"spec": {"tls": {"caRotationRequest": "1"}}})).await?;
    let is_new = async || {
        ensure!(authority().await? != first);
        Ok(())
    };
    fixture.until("the CA is new", is_new).await?;

    let damage = Patch::Merge(json!({"stringData": {"tls.key": "damaged"}}));
    fixture.api::<Secret>().patch("app-credentials", &PatchParams::default(), &damage).await?;
    fixture.until("the key is replaced", authority).await.map(drop)
}

#[tokio::test]
async fn a_rotation_waits_for_the_secrets_of_users() -> Result<()> {
    let mut fixture = start("user-rotation", json!({"tls": {"mode": "OperatorCA"}})).await?;
    fixture.declare_user("app", json!({})).await?;
    fixture.user_is("app", "Applied").await?;
    // After one more reconcile, this operator leaves the user alone.
    fixture.limits.insert("user_poll_interval", Duration::from_secs(3600));
    fixture.run(&[])?;
    fixture.declare_user("app", json!({"database": "other"})).await?;
    fixture.user_is("app", "Applied").await?;
    fixture.change("c", json!({"spec": {"tls": {"caRotationRequest": "1,overlap=0"}}})).await?;
    let rotation = |status: &CrdbClusterStatus| status.tls.clone()?.rotation;
    let waits = |status: &CrdbClusterStatus| {
        rotation(status).is_some_and(|it| it.message.contains("CrdbUser app"))
    };
    fixture.wait("c", "waiting for the user", waits).await?;
    fixture.declare_user("app", json!({})).await?;
    fixture.wait("c", "rotated", |status| rotation(status).is_none()).await.map(drop)
}

#[tokio::test]
async fn clusters_run_without_the_definition_of_users() -> Result<()> {
    let mut fixture = Fixture::new("user-no-crd").await?;
    fixture.database.points.hide_users(true);
    fixture.enable_crash_points().await?;
    fixture.run(&[])?;
    let user = CrdbUser::new("app", serde_json::from_value(json!({"cluster": "c"}))?);
    fixture.api::<CrdbUser>().create(&PostParams::default(), &user).await?;
    fixture.create("c", spec(&[("a", 1)])).await?;
    fixture.settled("c").await?;
    let unobserved = CrdbUserStatus { observed_generation: Some(-1), ..CrdbUserStatus::default() };
    assert_eq!(fixture.api::<CrdbUser>().get("app").await?.status, Some(unobserved));
    fixture.database.points.hide_users(false);
    fixture.user_is("app", "Insecure").await.map(drop)
}
