//! The workload `tpcc`, with 333 items and 10 customers per district.

use anyhow::{Result, ensure};
use crdb_workload::postgres::Postgres;

use super::{Workload, connect, single_node, url};
use crate::cluster::{TestCluster, rows};

const INIT: &str = "init tpcc --warehouses=2 --scale-down=300";

/// Runs the mix at both isolation levels, and checks the result. Returns the number of payments.
async fn run_and_check(workload: &Workload) -> Result<u64> {
    workload.exits(0, INIT).await?;
    let mut payments = 0;
    for level in ["serializable", "read-committed"] {
        let line = format!("tpcc --wait=false --concurrency=3 --isolation-level={level}");
        payments += workload.run(&line, 50).await?.count("payment")?;
    }
    let verdicts = workload.exits(0, "check tpcc").await?.stdout;
    ensure!(verdicts.lines().filter(|line| line.starts_with("ok")).count() == 12, "{verdicts}");
    Ok(payments)
}

#[tokio::test]
async fn runs_on_three_nodes() -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    let workload = Workload::new(cluster.nodes.iter().map(url).collect())?;
    let payments = run_and_check(&workload).await?;
    let client = connect(cluster.node(2)?, "tpcc").await?;
    let history = rows(&client, "SELECT count(*) - 200 FROM history").await?;
    ensure!(history == [payments.to_string()], "{history:?} rows for {payments} payments");
    // The specification has no condition on the stock.
    let taken = "SELECT sum(s_ytd), sum(s_order_cnt), sum(s_remote_cnt) FROM stock";
    let ordered =
        "SELECT sum(ol_quantity), count(*), count(*) FILTER (WHERE ol_supply_w_id <> ol_w_id)
        FROM order_line WHERE ol_o_id > 10";
    let (taken, ordered) = (rows(&client, taken).await?, rows(&client, ordered).await?);
    ensure!(taken == ordered, "{taken:?} is taken from the stock, but {ordered:?} is ordered");
    // Every terminal is still keying its first input.
    let paced = workload.exits(0, "run tpcc --duration=10ms").await?;
    ensure!(
        paced.stdout.contains(" tpmC\n") && paced.stderr.contains("--concurrency=8"),
        "{paced:?}"
    );
    workload.fails(1, "run tpcc --warehouses=3", "--warehouses is 3, but 2 are loaded").await
}

#[tokio::test]
#[ignore = "needs a PostgreSQL server: cargo xtask soak nodes"]
async fn runs_on_postgresql_with_the_other_workloads() -> Result<()> {
    let postgres = Postgres::start(0).await?;
    let workload =
        Workload::new(format!("--insecure --user=postgres --host=127.0.0.1:{}", postgres.port()))?;
    run_and_check(&workload).await?;
    for (name, flags) in [("bank", ""), ("kv", "--read-percent=50 --batch=2")] {
        workload.exits(0, &format!("init {name}")).await?;
        workload.run(&format!("{name} {flags}"), 30).await?;
        workload.exits(0, &format!("check {name}")).await?;
    }
    workload.fails(1, "init kv --drop --splits=1", "the server is not crdb").await
}

#[tokio::test]
async fn check_names_each_violated_condition() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let node = single_node(dir.path()).await?;
    let workload = Workload::new(url(&node))?;
    workload.exits(0, INIT).await?;
    let client = connect(&node, "tpcc").await?;
    // Each change is in the last district. Its orders 1 to 7 are delivered, and 8 to 10 are new.
    let add = |table: &str, column: &str, row: &str| {
        ["+", "-"]
            .map(|sign| format!("UPDATE {table} SET {column} = {column} {sign} 1 WHERE {row}"))
    };
    let (district, order) = ("d_w_id = 2 AND d_id = 10", "o_w_id = 2 AND o_d_id = 10 AND o_id = 9");
    let customer = "c_w_id = 2 AND c_d_id = 10 AND c_id = 5";
    let payment = "h_c_w_id = 2 AND h_c_d_id = 10 AND h_c_id = 5";
    let lose_new_order = [
        "DELETE FROM new_order WHERE no_w_id = 2 AND no_d_id = 10 AND no_o_id = 9".to_owned(),
        "INSERT INTO new_order VALUES (2, 10, 9)".to_owned(),
    ];
    let lose_date = ["NULL", "localtimestamp"].map(|date| {
        let line = "ol_w_id = 2 AND ol_d_id = 10 AND ol_o_id = 1 AND ol_number = 1";
        format!("UPDATE order_line SET ol_delivery_d = {date} WHERE {line}")
    });
    for ([plant, undo], conditions) in [
        (add("district", "d_ytd", district), &[1, 9][..]),
        (add("district", "d_next_o_id", district), &[2]),
        (lose_new_order, &[3, 5, 11]),
        (add("orders", "o_ol_cnt", order), &[4, 6]),
        (lose_date, &[7]),
        (add("history", "h_amount", payment), &[8, 9, 10]),
        (add("customer", "c_ytd_payment", customer), &[12]),
    ] {
        let names: Vec<String> = conditions.iter().map(|it| format!("3.3.2.{it}")).collect();
        workload.detects("tpcc", &client, [&plant, &undo], &names.join(", ")).await?;
    }
    client.batch_execute("DELETE FROM warehouse WHERE true").await?;
    workload.fails(1, "run tpcc", "the table warehouse is empty").await
}
