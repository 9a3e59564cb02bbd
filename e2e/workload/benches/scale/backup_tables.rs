//! A backup of a cluster with many tables, and its restore into a new cluster.

use anyhow::{Result, ensure};
use tokio::time::Instant;
use tokio_postgres::Client;

use crate::backup::start_cluster;

const DATABASES: i64 = 40;
const TABLES_PER_DATABASE: i64 = 500;

pub(crate) async fn run() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut source = start_cluster(directory.path()).await?;
    let client = source.node(1)?.connect().await?;
    create_tables(&client).await?;
    timed(&client, "BACKUP INTO 'file:///b'").await?;
    for database in 0..DATABASES {
        client.batch_execute(&format!("UPDATE d{database}.t0 SET k = {database}")).await?;
    }
    timed(&client, "BACKUP INTO LATEST IN 'file:///b'").await?;
    drop(source);

    let mut target = start_cluster(directory.path()).await?;
    let client = target.node(1)?.connect().await?;
    timed(&client, "RESTORE FROM LATEST IN 'file:///b' WITH verify").await?;
    let peaks = target.nodes.iter().map(|node| node.take_peak_mib());
    println!("peak memory: {:?} MiB", peaks.collect::<Result<Vec<_>>>()?);
    let client = target.node(2)?.connect().await?;
    for database in 0..DATABASES {
        for table in 0..TABLES_PER_DATABASE {
            let select = format!("SELECT k FROM d{database}.t{table} WHERE v = 'v{table}'");
            let key: i64 = client.query_one(&select, &[]).await?.try_get(0)?;
            ensure!(key == if table == 0 { database } else { table }, "{select} gives {key}");
        }
    }
    println!("all {} tables have their rows", DATABASES * TABLES_PER_DATABASE);
    Ok(())
}

/// Fills one database, and makes the others by restoring it, which is much faster.
async fn create_tables(client: &Client) -> Result<()> {
    client.batch_execute("CREATE DATABASE d0").await?;
    for table in 0..TABLES_PER_DATABASE {
        let columns = "k INT8 PRIMARY KEY, v TEXT UNIQUE CHECK (v <> ''), at DATE DEFAULT now()";
        client.batch_execute(&format!("CREATE TABLE d0.t{table} ({columns})")).await?;
        client
            .batch_execute(&format!("INSERT INTO d0.t{table} VALUES ({table}, 'v{table}')"))
            .await?;
    }
    client.batch_execute("BACKUP DATABASE d0 INTO 'file:///d0'").await?;
    for database in 1..DATABASES {
        let restore = "RESTORE DATABASE d0 FROM LATEST IN 'file:///d0'";
        client.batch_execute(&format!("{restore} WITH new_db_name = 'd{database}'")).await?;
    }
    Ok(())
}

async fn timed(client: &Client, statement: &str) -> Result<()> {
    let began = Instant::now();
    client.batch_execute(statement).await?;
    println!("{statement}: {:.1?}", began.elapsed());
    Ok(())
}
