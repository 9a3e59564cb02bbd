//! Every kind of statement against four users: one without privileges, one with just those that it
//! needs, the owner of the objects, and an admin. The rows are in `testscripts/privilege_table`.

use std::collections::BTreeSet;

use crdb_sql::{CancelFlag, Session, SqlError, TransactionStatus};
use crdb_sqlfront::ast::{Show, Statement};

use crate::harness::{Cluster, block_on, rows, run};

const USERS: [&str; 4] = ["nobody", "needed", "owner", "boss"];
const ROLES: &str = "CREATE USER nobody; CREATE USER needed; CREATE USER owner; CREATE USER other;
    CREATE ROLE team; CREATE ROLE spare; CREATE USER boss IN ROLE admin;
    CREATE DATABASE d OWNER owner; CREATE DATABASE empty OWNER owner";
const OBJECTS: &str = "CREATE TABLE t (k INT PRIMARY KEY, v INT); CREATE INDEX by_v ON t (v);
    CREATE TABLE keyless (k INT NOT NULL); CREATE SEQUENCE s; INSERT INTO t VALUES (1, 1)";

/// Lists the variants of an enum in a source file, each after `prefix`.
fn variants(source: &str, name: &str, prefix: &str) -> Vec<String> {
    let body = source.split_once(&format!("pub enum {name} {{\n")).unwrap().1;
    let lines = body.split_once("\n}\n").unwrap().0.lines();
    let own = lines.filter_map(|line| line.strip_prefix("    "));
    let variants = own.filter(|line| line.starts_with(|c: char| c.is_ascii_uppercase()));
    variants.map(|line| format!("{prefix}{}", first_word(line))).collect()
}

fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric()).next().unwrap()
}

fn all_kinds() -> BTreeSet<String> {
    let kinds = [
        variants(include_str!("../../front/src/ast/statement.rs"), "Statement", ""),
        variants(include_str!("../../front/src/ast/access.rs"), "AccessStatement", "Access "),
        variants(include_str!("../../front/src/ast/backup.rs"), "BackupStatement", "Backup "),
        variants(
            include_str!("../../front/src/ast/backup_argument.rs"),
            "ShowBackup",
            "Show Backup ",
        ),
        variants(include_str!("../../front/src/ast/show.rs"), "ShowStatement<E>", "Show "),
    ];
    let groups = ["Access", "Backup", "Show", "Show Backup"];
    kinds.into_iter().flatten().filter(|kind| !groups.contains(&kind.as_str())).collect()
}

fn parse(sql: &str) -> Statement {
    crdb_sqlfront::parse(sql).unwrap().pop().unwrap().statement
}

fn kind(statement: &Statement) -> String {
    match statement {
        Statement::Access(inner) => format!("Access {}", first_word(&format!("{inner:?}"))),
        Statement::Backup(inner) => format!("Backup {}", first_word(&format!("{inner:?}"))),
        Statement::Show(Show::Backup(inner)) => {
            format!("Show Backup {}", first_word(&format!("{inner:?}")))
        }
        Statement::Show(inner) => format!("Show {}", first_word(&format!("{inner:?}"))),
        other => first_word(&format!("{other:?}")).to_owned(),
    }
}

async fn attempt(session: &mut Session, script: &str) -> Result<(), SqlError> {
    for sql in script.split(';') {
        match parse(sql) {
            Statement::Copy(copy) if copy.from => drop(session.copy_in(&copy).await?),
            Statement::Copy(copy) => drop(session.copy_out(&copy, &CancelFlag::new(), true).await?),
            _ => drop(run(session, sql).await?),
        }
    }
    Ok(())
}

/// Whether a refused statement commits the open transaction. Those on privileges may, and those
/// that are refused for a query, a default or a role in them.
async fn refusal_commits(session: &mut Session, sql: &str) -> bool {
    let is_checked_late =
        [" AS ", " DEFAULT nextval", " AUTHORIZATION "].iter().any(|it| sql.contains(it));
    if sql.contains(';') || is_checked_late || matches!(parse(sql), Statement::Access(_)) {
        return false;
    }
    drop(attempt(session, &format!("BEGIN; {sql}")).await);
    session.status() == TransactionStatus::Idle
}

/// Runs a script as `user` in a new cluster, and returns `ok`, `-` for 42501, or another code.
fn cell(user: &str, grants: &str, script: &str) -> String {
    let cluster = Cluster::new(1).upgraded();
    block_on(async {
        rows(&mut cluster.session(0), ROLES).await;
        let (mut root, mut owner) = (cluster.login(0, "root", "d"), cluster.login(0, "owner", "d"));
        rows(&mut owner, OBJECTS).await;
        if !grants.is_empty() {
            rows(&mut root, grants).await;
        }
        let script = script
            .replace("$session", &rows(&mut owner, "SHOW session_id").await.concat())
            .replace(
                "$job",
                &rows(&mut owner, "SELECT min(job_id) FROM [SHOW JOBS]").await.concat(),
            );
        let mut session = cluster.login(0, user, "d");
        match attempt(&mut session, &script).await {
            Ok(()) => "ok".to_owned(),
            Err(error) if error.code.0 == "42501" => {
                if refusal_commits(&mut session, &script).await { "commits" } else { "-" }
                    .to_owned()
            }
            Err(error) => error.code.to_string(),
        }
    })
}

#[test]
fn every_kind_of_statement_is_checked() {
    let (mut kinds, mut wrong, mut cells) = (BTreeSet::new(), Vec::new(), 0);
    let lines = include_str!("../../testscripts/privilege_table").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let [expected, script, grants] = line.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            panic!("a row has three columns: {line}");
        };
        kinds.insert(kind(&parse(&script.replace("$job", "1").replace("$session", ""))));
        let found = USERS.map(|user| cell(user, grants, script));
        cells += found.len();
        if !expected.split_whitespace().eq(found.iter().map(String::as_str)) {
            wrong.push(format!("{} instead of: {line}", found.join(" ")));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
    let missing: Vec<String> = all_kinds().difference(&kinds).cloned().collect();
    assert!(missing.is_empty(), "testscripts/privilege_table has no row for {missing:?}");
    assert_eq!(kinds, all_kinds(), "the list of kinds is incomplete");
    println!("{cells} cells for {} kinds of statement", kinds.len());
}
