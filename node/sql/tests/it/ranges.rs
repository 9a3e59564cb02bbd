//! Statements that list and change ranges, run against fake ranges that keep only descriptors and
//! leases.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{NodeId, layout};
use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender};
use crdb_proto::kv::{self, RangeDescriptor, ReplicaDescriptor, request, response};
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use prost::Message as _;

use crate::access::must;
use crate::harness::{Cluster, block_on, run, run_params, show};

/// Fake ranges by start key, each with its descriptor and leaseholder.
struct FakeRanges {
    local: Arc<LocalSender>,
    ranges: Mutex<BTreeMap<Bytes, (RangeDescriptor, u32)>>,
    /// A range that is unavailable, and the number of requests that it received.
    silent: Mutex<Option<(u64, u32)>>,
}

impl FakeRanges {
    fn new(local: Arc<LocalSender>) -> Self {
        let replica = |node| ReplicaDescriptor {
            node_id: node,
            store_id: node,
            replica_id: node.into(),
            ..ReplicaDescriptor::default()
        };
        let ranges = layout::bootstrap_ranges().map(|(id, span)| {
            let descriptor = RangeDescriptor {
                range_id: id.get(),
                start_key: span.start.clone(),
                end_key: span.end,
                replicas: [3, 1, 2].map(replica).into(),
                ..RangeDescriptor::default()
            };
            (span.start, (descriptor, 1))
        });
        Self { local, ranges: Mutex::new(ranges.into()), silent: Mutex::default() }
    }

    fn at<'r>(
        ranges: &'r mut BTreeMap<Bytes, (RangeDescriptor, u32)>,
        key: &Bytes,
    ) -> Result<&'r mut (RangeDescriptor, u32), SendError> {
        let found = ranges.range_mut(..=key.clone()).next_back().map(|(_, range)| range);
        found.ok_or_else(|| SendError::Invalid { message: "no range".to_owned() })
    }

    fn answer(&self, kind: &request::Kind) -> Result<Option<response::Kind>, SendError> {
        let mut ranges = self.ranges.lock();
        Ok(Some(match kind {
            request::Kind::Split(split) => {
                let left = Self::at(&mut ranges, &split.key)?;
                if left.0.start_key < split.key {
                    let mut right = left.clone();
                    left.0.end_key = split.key.clone();
                    right.0.start_key = split.key.clone();
                    right.0.range_id = split.new_range_id;
                    ranges.insert(split.key.clone(), right);
                }
                let (right, _) = Self::at(&mut ranges, &split.key)?;
                right.sticky_until = split.sticky_until;
                response::Kind::Split(kv::SplitResponse { right: Some(right.clone()) })
            }
            request::Kind::Unsplit(unsplit) => {
                Self::at(&mut ranges, &unsplit.key)?.0.sticky_until = None;
                response::Kind::Unsplit(kv::UnsplitResponse {})
            }
            request::Kind::TransferLease(transfer) => {
                if transfer.to_node > 3 {
                    let message = format!("n{} holds no replica", transfer.to_node);
                    return Err(SendError::Invalid { message });
                }
                Self::at(&mut ranges, &transfer.key)?.1 = transfer.to_node;
                response::Kind::TransferLease(kv::TransferLeaseResponse {})
            }
            request::Kind::Enqueue(enqueue) => {
                let (range, lease) = Self::at(&mut ranges, &enqueue.key)?;
                if let Some(kv::ReplicaMove { from_node, to_node }) = enqueue.r#move {
                    if to_node > 4 {
                        let message = format!("n{to_node} is not known here");
                        return Err(SendError::Invalid { message });
                    }
                    for replica in &mut range.replicas {
                        if replica.node_id == from_node {
                            (replica.node_id, replica.store_id) = (to_node, to_node);
                        }
                    }
                } else if enqueue.level && *lease == 1 {
                    *lease = 2;
                }
                response::Kind::Enqueue(kv::EnqueueResponse {})
            }
            request::Kind::RangeStatus(status) => {
                let (descriptor, lease) = Self::at(&mut ranges, &status.key)?.clone();
                if let Some((silent, asked)) = &mut *self.silent.lock()
                    && *silent == descriptor.range_id
                {
                    *asked += 1;
                    return Err(SendError::Unavailable { message: "no quorum".to_owned() });
                }
                let holder = descriptor.replicas.iter().find(|r| r.node_id == lease).copied();
                let stats = kv::RangeStats { key_bytes: 1_200_000, ..kv::RangeStats::default() };
                response::Kind::RangeStatus(kv::RangeStatusResponse {
                    descriptor: Some(descriptor),
                    leaseholder: holder,
                    approximate_bytes: 77,
                    stats: status.with_stats.then_some(stats),
                    ..kv::RangeStatusResponse::default()
                })
            }
            request::Kind::Scan(scan) if layout::meta_span().contains_key(&scan.start) => {
                let rows = ranges.values().map(|(descriptor, _)| kv::KeyValue {
                    key: layout::meta_key(&descriptor.end_key),
                    value: descriptor.encode_to_vec().into(),
                });
                let rows = rows.filter(|row| scan.start <= row.key && row.key < scan.end).collect();
                response::Kind::Scan(kv::ScanResponse { rows, ..kv::ScanResponse::default() })
            }
            _ => return Ok(None),
        }))
    }
}

impl Sender for FakeRanges {
    fn send(&self, batch: kv::BatchRequest) -> BoxFuture<'_, Result<kv::BatchResponse, SendError>> {
        let only = match batch.requests.as_slice() {
            [kv::Request { kind: Some(kind) }] => self.answer(kind),
            _ => Ok(None),
        };
        let response = match only {
            Ok(Some(kind)) => Ok(kv::BatchResponse {
                responses: vec![kv::Response { kind: Some(kind) }],
                ..kv::BatchResponse::default()
            }),
            Ok(None) => return self.local.send(batch),
            Err(error) => Err(error),
        };
        ready(response).boxed()
    }
}

fn describe_nodes(local: &LocalSender) {
    for node in 1..=3 {
        let tier = kv::Tier { key: "region".to_owned(), value: format!("r{node}") };
        let descriptor = kv::NodeDescriptor {
            node_id: node,
            locality: vec![tier],
            ..kv::NodeDescriptor::default()
        };
        let key = layout::node_descriptor_key(NodeId(node));
        let put = kv::PutRequest { key, value: descriptor.encode_to_vec().into() };
        let request = kv::Request { kind: Some(request::Kind::Put(put)) };
        let batch = kv::BatchRequest { header: None, requests: vec![request] };
        local.execute(&batch).expect("a put into memory");
    }
    let counter = kv::IncrementRequest { key: layout::range_id_counter(), delta: 4 };
    let request = kv::Request { kind: Some(request::Kind::Increment(counter)) };
    let batch = kv::BatchRequest { header: None, requests: vec![request] };
    local.execute(&batch).expect("an increment in memory");
}

#[test]
fn ranges_are_listed_split_and_moved() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts");
    let input = std::fs::read_to_string(dir.join("ranges.sql")).expect("the script");
    let ranges: Mutex<Option<Arc<FakeRanges>>> = Mutex::new(None);
    let cluster = Cluster::with_sender(1, |local| {
        describe_nodes(&local);
        let kept = Arc::new(FakeRanges::new(local));
        *ranges.lock() = Some(Arc::clone(&kept));
        kept
    });
    let ranges = ranges.lock().clone().expect("one gateway");
    let mut session = cluster.session(0);
    let mut out = String::new();
    for statement in input.split("\n\n").map(str::trim).filter(|s| !s.is_empty()) {
        if let Some(range) = statement.strip_prefix("-- silent ") {
            *ranges.silent.lock() = range.parse().ok().map(|range| (range, 0));
            out.push_str(&format!("{statement}\n\n"));
            continue;
        }
        let result = block_on(run(&mut session, statement));
        out.push_str(&format!("{statement}\n----\n{}", show(&session, &result)));
        if let Some((silent, asked)) = &mut *ranges.silent.lock() {
            out.push_str(&format!("r{silent} was asked {asked} times\n"));
            *asked = 0;
        }
        out.push('\n');
    }
    expect_test::expect_file![dir.join("ranges.out")].assert_eq(&out);
}

/// Statements with their parameters, and the types that are inferred for those.
const PARAMETERIZED: &[(&str, &[&str], &str)] = &[
    ("ALTER TABLE t SPLIT AT VALUES ($1, $2), ($3, 'z')", &["1", "a", "5"], "bigint text bigint"),
    (
        "ALTER TABLE t SPLIT AT SELECT $1 WITH EXPIRATION $2",
        &["9", "2100-01-01"],
        "bigint timestamp with time zone",
    ),
    ("ALTER INDEX t@t_pkey SPLIT AT SELECT $1 + 1", &["20"], "bigint"),
    ("SHOW RANGE FROM TABLE t FOR ROW ($1, $2)", &["6", "a"], "bigint text"),
    (
        "SELECT $2, range_id FROM [SHOW RANGE FROM TABLE t FOR ROW ($1, 'a')]",
        &["9", "x"],
        "bigint text",
    ),
    ("SHOW RANGE FROM TABLE t FOR ROW ($1, $2, $3)", &["6", "a", "b"], "bigint text text"),
    ("ALTER RANGE $1 RELOCATE LEASE TO $2", &["5", "2"], "bigint bigint"),
    ("ALTER RANGE RELOCATE LEASE TO $1 FOR SELECT $2", &["3", "6"], "bigint bigint"),
    ("ALTER RANGE 5 RELOCATE FROM $1 TO $2", &["3", "2"], "bigint bigint"),
    ("ALTER TABLE t SCATTER FROM ($1) TO ($2)", &["5", "9"], "bigint bigint"),
    ("ALTER TABLE t UNSPLIT AT VALUES ($1)", &["9"], "bigint"),
    (
        "ALTER TABLE t CONFIGURE ZONE USING gc.ttlseconds = $1, constraints = $2",
        &["700", "[]"],
        "bigint text",
    ),
    ("ALTER TABLE t CONFIGURE ZONE = $1", &["num_replicas: 5"], "text"),
    ("SHOW ZONE CONFIGURATION FROM TABLE t", &[], ""),
    ("CANCEL QUERY IF EXISTS $1", &["a0000000000000000000000000000001"], "text"),
    ("CANCEL SESSIONS IF EXISTS VALUES ($1)", &["a0000000000000000000000000000001"], "text"),
    ("SET application_name = $1", &["billing"], "text"),
    ("SHOW application_name", &[], ""),
    ("SET CLUSTER SETTING server.time_until_store_dead = $1", &["2m"], "text"),
    ("SHOW CLUSTER SETTING server.time_until_store_dead", &[], ""),
];

#[test]
fn parameters_of_utility_statements_act_as_literals() {
    let clusters = [(); 2].map(|()| {
        Cluster::with_sender(1, |local| {
            describe_nodes(&local);
            Arc::new(FakeRanges::new(local))
        })
    });
    let [mut bound, mut literal] = clusters.each_ref().map(|cluster| cluster.session(0));
    block_on(async {
        for session in [&mut bound, &mut literal] {
            let create = "CREATE TABLE t (a INT, b STRING, PRIMARY KEY (a, b))";
            run(session, create).await.expect(create);
        }
        for (sql, values, types) in PARAMETERIZED {
            let parsed = Arc::new(crdb_sqlfront::parse(sql).expect(sql).remove(0));
            let prepared = bound.prepare(&parsed, &[]).await.expect(sql);
            let inferred: Vec<_> = prepared.param_types.iter().map(ToString::to_string).collect();
            assert_eq!(inferred.join(" "), *types, "{sql}");

            let mut text = (*sql).to_owned();
            for (at, value) in values.iter().enumerate() {
                let quote = if value.parse::<i64>().is_ok() { "" } else { "'" };
                text = text.replace(&format!("${}", at + 1), &format!("{quote}{value}{quote}"));
            }
            let expected = run(&mut literal, &text).await;
            assert_eq!(expected.is_err(), sql.contains("$2, $3"), "{text}: {expected:?}");
            let values: Vec<_> = values.iter().copied().map(Some).collect();
            let found = run_params(&mut bound, sql, &values).await;
            assert_eq!(show(&bound, &found), show(&literal, &expected), "{sql}");
        }
        for (sql, code) in [
            ("SET application_name = $1", "22004"),
            ("ALTER RANGE $1 RELOCATE LEASE TO 1", "22004"),
            ("CREATE TABLE u (a INT DEFAULT $1)", "42P02"),
            ("SHOW RANGE FROM TABLE missing FOR ROW ($1)", "42P01"),
        ] {
            let error = run_params(&mut bound, sql, &[None]).await.expect_err(sql);
            assert_eq!(error.code.0, code, "{sql}");
        }
    });
}

#[test]
fn the_split_keys_of_a_dropped_index_show_no_values() {
    let cluster = Cluster::with_sender(1, |local| {
        describe_nodes(&local);
        Arc::new(FakeRanges::new(local))
    });
    let cluster = cluster.upgraded();
    let mut root = cluster.session(0);
    must(&mut root, "CREATE TABLE t (s TEXT PRIMARY KEY, k INT NOT NULL)");
    must(&mut root, "CREATE USER alice; GRANT SELECT ON t TO alice");
    must(&mut root, "ALTER TABLE t SPLIT AT VALUES ('secret')");
    let shown = || must(&mut cluster.login(0, "alice", ""), "SHOW RANGES FROM TABLE t").concat();
    assert!(shown().contains("secret"), "{}", shown());
    must(
        &mut root,
        "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (k); ALTER TABLE t DROP s",
    );
    assert!(!shown().contains("secret"), "{}", shown());
}
