//! What functions and operators may know of their session and their node.
//!
//! Evaluation is synchronous: nothing here leads to ranges, peers or other sessions.

use std::sync::{Arc, OnceLock};

use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_value::{FormatSettings, Result};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::Vars;
use crate::catalog::CatalogData;
use crate::limits::Limits;

/// The environment of the expressions of one session.
#[derive(Clone)]
pub(crate) struct Env {
    pub(crate) node: Arc<NodeEnv>,
    pub(crate) user: String,
    pub(crate) database: String,
    pub(crate) session_id: u64,
    pub(crate) vars: Vars,
    pub(crate) format: FormatSettings,
    /// The catalog of the running statement; none before the first.
    pub(crate) catalog: Option<Arc<CatalogData>>,
    /// When the statement began, in microseconds since 1970; `format` has when its transaction did.
    pub(crate) statement_micros: i64,
    /// The transaction, for the variables that show it.
    pub(crate) txn: TxnVariables,
    /// Drawn when the transaction first asks for it.
    identity: Arc<OnceLock<TxnIdentity>>,
    /// What the statement sets by `set_config`; the session takes it over once the statement is
    /// done.
    pub(crate) changes: Arc<Mutex<Vec<VarChange>>>,
}

/// A call of `set_config`.
#[derive(Clone, Debug)]
pub(crate) struct VarChange {
    pub(crate) name: String,
    /// None to set it back.
    pub(crate) value: Option<String>,
    /// For the transaction only.
    pub(crate) local: bool,
}

/// What variables show of the transaction.
#[derive(Clone, Copy)]
pub(crate) struct TxnVariables {
    pub(crate) isolation: &'static str,
    pub(crate) priority: &'static str,
    pub(crate) read_only: bool,
    pub(crate) status: &'static str,
    /// The timestamp of its reads, for `cluster_logical_timestamp()`; none until they have one.
    pub(crate) read_timestamp: Option<crdb_keys::Timestamp>,
}

/// What `txid_current()` and `cluster_logical_timestamp()` say, the same throughout a transaction.
#[derive(Clone, Copy)]
pub(crate) struct TxnIdentity {
    pub(crate) id: i64,
    pub(crate) timestamp: crdb_keys::Timestamp,
}

impl TxnVariables {
    /// What variables show outside of transactions, before the session's defaults are known.
    pub(crate) fn none() -> Self {
        Self {
            isolation: "serializable",
            priority: "normal",
            read_only: false,
            status: "NoTxn",
            read_timestamp: None,
        }
    }
}

impl Env {
    /// The environment of a session that has run no statement yet.
    pub(crate) fn new(node: Arc<NodeEnv>, user: String, session_id: u64, vars: Vars) -> Self {
        Self {
            node,
            user,
            database: String::new(),
            session_id,
            vars,
            format: FormatSettings::default(),
            catalog: None,
            statement_micros: 0,
            txn: TxnVariables::none(),
            identity: Arc::default(),
            changes: Arc::default(),
        }
    }

    /// The value of a variable.
    pub(crate) fn variable(&self, name: &str) -> Result<&str> {
        let on = |on| if on { "on" } else { "off" };
        Ok(match name {
            "database" => &self.database,
            "transaction_isolation" => self.txn.isolation,
            "transaction_priority" => self.txn.priority,
            "transaction_read_only" => on(self.txn.read_only),
            "transaction_status" => self.txn.status,
            name => return self.vars.get(name),
        })
    }

    pub(crate) fn transaction_identity(&self) -> TxnIdentity {
        *self.identity.get_or_init(|| TxnIdentity {
            id: self.node.unique_row_id(),
            timestamp: self.txn.read_timestamp.unwrap_or_else(|| self.node.clock.now()),
        })
    }

    /// Forgets the identity of the transaction before.
    pub(crate) fn begin_transaction(&mut self) {
        if self.identity.get().is_some() {
            self.identity = Arc::default();
        }
    }

    /// The schemas that unqualified names are looked up in.
    pub(crate) fn search_path(&self) -> impl Iterator<Item = &str> {
        let path = self.vars.get("search_path").unwrap_or("public");
        path.split(',').map(|part| part.trim().trim_matches('"'))
    }
}

/// What `pg_backend_pid()` says in the session of a number.
pub(crate) fn backend_pid(session: u64) -> u32 {
    u32::try_from(session & 0x7fff_ffff).unwrap_or(0)
}

/// The part of the environment that all sessions of a node share.
pub(crate) struct NodeEnv {
    pub(crate) node_id: NodeId,
    pub(crate) cluster_id: String,
    pub(crate) clock: Clock,
    pub(crate) build_tag: String,
    pub(crate) limits: Limits,
    pub(crate) random: Mutex<RandomState>,
}

pub(crate) struct RandomState {
    rng: StdRng,
    /// The last time part of a row id, so that ids of one node rise and never repeat.
    last_row_id_time: u64,
}

impl RandomState {
    pub(crate) fn new(seed: u64) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), last_row_id_time: 0 }
    }
}

impl NodeEnv {
    /// A number that no other call of any node returns: bit 63 zero, 48 bits of time in units of
    /// ten microseconds, 15 bits of the node.
    pub(crate) fn unique_row_id(&self) -> i64 {
        let now = self.clock.wall_nanos() / 10_000;
        let mut random = self.random.lock();
        random.last_row_id_time = now.max(random.last_row_id_time + 1);
        let id = (random.last_row_id_time << 15 | u64::from(self.node_id.get() & 0x7fff))
            & (u64::MAX >> 1);
        id.cast_signed()
    }

    pub(crate) fn random_u64(&self) -> u64 {
        self.random.lock().rng.random()
    }

    pub(crate) fn random_f64(&self) -> f64 {
        self.random.lock().rng.random()
    }

    pub(crate) fn random_uuid(&self) -> [u8; 16] {
        let bytes: [u8; 16] = self.random.lock().rng.random();
        *uuid::Builder::from_random_bytes(bytes).as_uuid().as_bytes()
    }
}
