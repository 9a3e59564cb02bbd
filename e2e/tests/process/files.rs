//! Files in unusual encodings, loaded through the real shell into a real node.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use crdb_testkit::Timeout;
use tokio::process::Command;

use crate::cluster::{Node, binary};

/// Runs a client command in `dir`. Returns whether it succeeded, and its combined output.
async fn crdb(node: &Node, dir: &Path, args: &[&str]) -> Result<(bool, String)> {
    let mut command = Command::new(binary()?);
    command.args(args).args(["--insecure", &format!("--host={}", node.address())]);
    let output = command.current_dir(dir).kill_on_drop(true).output();
    let output = tokio::time::timeout(Timeout::Medium.duration(), output).await??;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

/// Encodes `text` as UTF-16 with a byte order mark and CR line ends.
fn utf16_with_cr(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_rows_and_zones_load_from_utf16_with_cr() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let mut node = Node::new(dir, "node", "start-single-node", &[])?;
    node.start()?;
    node.execute_retrying("CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, name STRING)").await?;

    let rows = "id,name\n1,Zoë\n2,\"a,b\"\n";
    let script = "-- Import, then export.\n\\copy t FROM rows.csv CSV HEADER\n\
                  COPY t FROM STDIN;\n3\t\\N\n\\.\n\\copy (TABLE t) TO out.csv CSV HEADER";
    fs::write(dir.join("rows.csv"), utf16_with_cr(rows))?;
    fs::write(dir.join("script.sql"), utf16_with_cr(script))?;
    let (ok, text) = crdb(&node, dir, &["sql", "-f", "script.sql"]).await?;
    ensure!(ok && text == "COPY 2\nCOPY 1\nCOPY 3\n", "{text}");
    ensure!(fs::read_to_string(dir.join("out.csv"))? == format!("{rows}3,\n"));

    // The server fails while the shell is still sending. The session survives, and no row is added.
    let bad = [b"4,ok\n5,caf\xe9\n".as_slice(), &b"6,more\n".repeat(500_000)].concat();
    fs::write(dir.join("bad.csv"), bad)?;
    let (load, count) = ("\\copy t FROM bad.csv CSV", "SELECT count(*) FROM t");
    let args = ["sql", "--set=errexit=false", "-e", load, "-e", count];
    let (ok, text) = crdb(&node, dir, &args).await?;
    ensure!(!ok && text.starts_with("count\n3\n"), "{text}");
    ensure!(text.contains("Save the file as UTF-8") && text.contains("COPY t, line 2"), "{text}");

    fs::write(dir.join("swapped.csv"), "name,id\n8,9\n")?;
    let (ok, text) =
        crdb(&node, dir, &["sql", "-e", "\\copy t FROM swapped.csv CSV HEADER"]).await?;
    ensure!(ok && text.contains("WARNING: the header") && text.contains("(name, id)"), "{text}");

    fs::write(dir.join("ended.csv"), "10,a\n\\.\n11,b\n")?;
    let (ok, text) = crdb(&node, dir, &["sql", "-e", "\\copy t FROM ended.csv CSV"]).await?;
    ensure!(ok && text.starts_with("COPY 1\n") && text.contains("line 2 was not loaded"), "{text}");

    fs::write(dir.join("quoted.csv"), utf16_with_cr("id,name\n12,\"\"\n"))?;
    let load = "\\copy t FROM quoted.csv (FORMAT csv, HEADER MATCH, FORCE_NULL (name))";
    let save = "\\copy (SELECT * FROM t WHERE id = 12) TO stdout CSV FORCE QUOTE *";
    let (ok, text) = crdb(&node, dir, &["sql", "-e", load, "-e", save]).await?;
    ensure!(ok && text == "COPY 1\n\"12\",\n", "{text}");

    fs::write(dir.join("zone.yaml"), utf16_with_cr("num_replicas: 1\ngc:\n  ttlseconds: 700"))?;
    let (ok, text) = crdb(&node, dir, &["zone", "set", "defaultdb.t", "-f", "zone.yaml"]).await?;
    ensure!(ok && text.contains("ttlseconds: 700\n"), "{text}");
    Ok(())
}
