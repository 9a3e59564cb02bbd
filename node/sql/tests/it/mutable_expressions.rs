//! Tables with mutable expressions that only an earlier release could create.

use std::sync::Arc;

use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender};
use crdb_proto::kv;
use futures::future::BoxFuture;
use prost::Message as _;

use crate::harness::{Cluster, block_on, rows, run};

/// Makes stored expressions read the column `enums` in place of `texts`.
struct ExpressionRewriter(Arc<LocalSender>);

impl Sender for ExpressionRewriter {
    fn send(&self, batch: kv::BatchRequest) -> BoxFuture<'_, Result<kv::BatchResponse, SendError>> {
        let (mut bytes, old) = (batch.encode_to_vec(), b"(texts");
        while let Some(at) = bytes.windows(old.len()).position(|it| it == old) {
            bytes.splice(at..at + old.len(), *b"(enums");
        }
        self.0.send(kv::BatchRequest::decode(bytes.as_slice()).unwrap())
    }
}

const TABLES: &str = "CREATE DATABASE d; SET database = d; CREATE TYPE e AS ENUM ('a');
    CREATE TABLE p (k CHAR(4) PRIMARY KEY);
    CREATE TABLE t (i INT PRIMARY KEY, texts TEXT[], enums e[], k TEXT REFERENCES p,
        b BYTEA CONSTRAINT short CHECK (length(b::text) = 1),
        g TEXT AS (array_to_string(texts, '')) STORED,
        INDEX joined ((array_to_string(texts, ''))),
        INDEX part (i) WHERE array_to_string(texts, '') = 'z')";

#[test]
fn an_old_table_is_written_read_and_restored() {
    let cluster = Cluster::with_sender(2, |local| Arc::new(ExpressionRewriter(local))).upgraded();
    block_on(rows(&mut cluster.session(0), TABLES));
    let mut session = cluster.session(1);
    block_on(async {
        let writes = "SET database = d; SET bytea_output = escape; INSERT INTO p VALUES ('a');
            INSERT INTO t (i, enums, k, b) VALUES (1, '{a}', 'a ', 'a'), (2, '{a}', 'a', 'b')";
        rows(&mut session, writes).await;
        rows(&mut session, "ALTER TYPE e RENAME VALUE 'a' TO 'z'").await;
        rows(&mut session, "DELETE FROM t WHERE i = 2; UPDATE t SET i = 3").await;
        assert_eq!(rows(&mut session, "SELECT g FROM t").await, ["a"]);
        run(&mut session, "BACKUP DATABASE d INTO 'memory://mutable'").await.unwrap();
        let restore =
            "RESTORE DATABASE d FROM LATEST IN 'memory://mutable' WITH verify, new_db_name = 'r'";
        let notices = run(&mut session, restore).await.unwrap().notices;
        assert!(notices.iter().any(|it| it.message.starts_with("check constraint short")));
        for table in ["t", "t@joined", "t@part", "r.public.t"] {
            let query = format!("SELECT i FROM {table} WHERE array_to_string(enums, '') = 'z'");
            assert_eq!(rows(&mut session, &query).await, ["3"], "{table}");
        }
    });
}
