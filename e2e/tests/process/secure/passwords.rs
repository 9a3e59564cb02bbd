//! Passwords on which the variants of SASLprep disagree, and the empty password.

use anyhow::Result;
use crdb_workload::security::TestCa;

use super::{crdb, expect_error, single_node};
use crate::cluster::rows;

/// The verifier that earlier releases stored for `x`, U+2150, `y`.
const EARLIER: &str = "SCRAM-SHA-256$4096:AQEBAQEBAQEBAQEBAQEBAQ==$\
                       Kp1zMC2S3gsGO0joBKCsix31UNttCEqyjK3BRN1MgDY=:\
                       FahRPwkeGmzecEydrHZ1E3Fs2MidK+TjQMV/YAD3Luc=";
/// The verifier of the empty password.
const EMPTY: &str = "SCRAM-SHA-256$4096:AQEBAQEBAQEBAQEBAQEBAQ==$\
                     yM6LhVAiyZ0C2wHSn8jrYEYagUqPQXH7kS/nJXdO6pk=:\
                     e0vyMjkLUWfNwG54pTo46u63R1yNXhzpUolY3YUNWk8=";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_and_earlier_verifiers_log_in_but_the_empty_password_does_not() -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let node = single_node(dir.path(), "node", &ca, &[]).await?;
    let root = node.connect().await?;
    for (user, password) in
        [("ann", "x\u{2150}y"), ("bob", EARLIER), ("cat", "\u{ad}"), ("dan", EMPTY)]
    {
        rows(&root, &format!("CREATE USER {user} PASSWORD '{password}'")).await?;
    }
    let shell = async |user: &str, password: &str| {
        let url = format!("--url=postgres://{user}:{password}@127.0.0.1:{}", node.port);
        let line = format!("sql --certs-dir=node.certs {url}");
        crdb(dir.path(), &line, &["-e", "SELECT current_user"]).await
    };
    for (user, password) in [("ann", "x%E2%85%90y"), ("bob", "x%E2%85%90y"), ("cat", "%C2%AD")] {
        shell(user, password).await?.succeeds_with(&format!("\n{user}\n"))?;
    }
    for (user, password) in [("ann", "x%E2%85%91y"), ("dan", "%C2%AD")] {
        shell(user, password).await?.fails_with("SQLSTATE: 28P01")?;
    }
    for user in ["cat", "dan"] {
        let empty = node.root()?.with_password(user, "");
        expect_error(empty.connect(node.port).await, "28P01")?;
    }
    Ok(())
}
