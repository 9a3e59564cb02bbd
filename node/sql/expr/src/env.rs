//! The session and node state that functions and operators can read.
//!
//! Evaluation is synchronous, so nothing here gives access to ranges, peers or other sessions.

use std::sync::{Arc, OnceLock};

use crdb_jsonpath::JsonPath;
use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_settings::Dialect;
use crdb_sql_catalog::limits::Limits;
use crdb_sql_catalog::role::{ROOT_ROLE, RoleId, undefined_role};
use crdb_sql_catalog::{CatalogData, Identity, NO_ROLE, Need, Rights, SearchPath, denied};
use crdb_value::{FormatSettings, Result, Semantics, SqlError, SqlState};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::Vars;

const NODE_USER: &str = "node";

/// Returns the text that a value of type `jsonpath` holds.
fn canonical_path(text: &str) -> Result<String> {
    Ok(JsonPath::parse(text)?.to_string())
}

/// The evaluation environment of one session.
#[derive(Clone)]
pub struct Env {
    pub node: Arc<NodeEnv>,
    /// The name of the session's user.
    pub user: String,
    pub identity: Identity,
    /// The rights of the current user, as of the start of the running statement.
    pub rights: Rights,
    pub database: String,
    pub session_id: u64,
    /// Whether the node evaluates for itself, as in a job, and so has no client's variables.
    pub is_detached: bool,
    pub vars: Vars,
    pub dialect: Dialect,
    pub format: FormatSettings,
    /// The catalog snapshot of the running statement, or `None` before the first statement.
    pub catalog: Option<Arc<CatalogData>>,
    /// The search path, as resolved in `catalog`.
    pub path: Arc<SearchPath>,
    /// The statement's start in microseconds since 1970. The transaction's start is in `format`.
    pub statement_micros: i64,
    pub txn: TxnVariables,
    /// Generated on first use in each transaction.
    txn_identity: Arc<OnceLock<TxnIdentity>>,
    /// The pending `set_config` calls, which the session applies when the statement ends.
    pub changes: Arc<Mutex<Vec<VarChange>>>,
    /// The generator of `random()`, once the session has called `setseed`.
    pub(crate) seeded: Arc<Mutex<Option<StdRng>>>,
}

/// A call of `set_config`.
#[derive(Clone, Debug)]
pub struct VarChange {
    pub name: String,
    /// The new value, or `None` to reset the variable.
    pub value: Option<String>,
    /// Whether the change lasts only until the end of the transaction.
    pub local: bool,
}

impl VarChange {
    /// The name of the change by which `pg_export_snapshot` fixes its transaction's timestamp.
    pub const SNAPSHOT: &str = "transaction_snapshot";
}

/// The transaction state that session variables and functions expose.
#[derive(Clone, Copy)]
pub struct TxnVariables {
    pub isolation: &'static str,
    pub priority: &'static str,
    pub read_only: bool,
    pub status: &'static str,
    /// The read timestamp, once it is fixed, for `cluster_logical_timestamp()`.
    pub read_timestamp: Option<crdb_keys::Timestamp>,
}

/// The results of `txid_current()` and `cluster_logical_timestamp()`, fixed for a transaction.
#[derive(Clone, Copy)]
pub struct TxnIdentity {
    pub id: i64,
    pub timestamp: crdb_keys::Timestamp,
}

impl TxnVariables {
    /// Returns the values outside a transaction, before the session's defaults are applied.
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
    /// Creates the environment of the node itself, which a session then gives its own identity.
    pub fn new(node: Arc<NodeEnv>, user: String, session_id: u64, vars: Vars) -> Self {
        Self {
            node,
            user,
            identity: Identity::Role(ROOT_ROLE),
            rights: Rights::of_node(),
            database: String::new(),
            session_id,
            is_detached: false,
            vars,
            dialect: Dialect::default(),
            format: FormatSettings { jsonpath_input: Some(canonical_path), ..Default::default() },
            catalog: None,
            path: Arc::default(),
            statement_micros: 0,
            txn: TxnVariables::none(),
            txn_identity: Arc::default(),
            changes: Arc::default(),
            seeded: Arc::default(),
        }
    }

    /// Creates the environment for work without a session.
    pub fn detached(node: Arc<NodeEnv>) -> Self {
        Self { is_detached: true, ..Self::new(node, NODE_USER.to_owned(), 0, Vars::default()) }
    }

    /// Sets the dialect, and with it the semantics of the values that clients send and get.
    pub fn set_dialect(&mut self, dialect: Dialect) {
        (self.dialect, self.format.semantics) = (dialect, semantics_of(dialect));
    }

    /// Whether it is that of a session, or of a job that has stored its statement's user.
    pub(crate) fn has_user(&self) -> bool {
        !self.is_detached || self.user != NODE_USER
    }

    /// Returns the value of the variable `role`.
    pub fn role(&self) -> &str {
        self.vars.get("role").unwrap_or(NO_ROLE)
    }

    /// Returns the name of the role whose privileges count.
    pub fn current_user(&self) -> &str {
        Some(self.role()).filter(|role| *role != NO_ROLE).unwrap_or(&self.user)
    }

    /// Returns the rights of the current user at a catalog version.
    pub fn rights_at(&self, catalog: &Arc<CatalogData>) -> Rights {
        self.identity.at(catalog, &self.user).rights(catalog, self.role())
    }

    /// Fails unless the session's user may take on a role.
    pub fn check_role(&self, catalog: &Arc<CatalogData>, role: &str) -> Result<()> {
        let identity = self.identity.at(catalog, &self.user);
        if role == NO_ROLE || identity.rights(catalog, role).role().is_ok() {
            return Ok(());
        }
        if catalog.roles.find(role).is_none() {
            let message = undefined_role(role).message.clone();
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        Err(denied(format!("permission denied to set role \"{role}\"")))
    }

    /// Fails unless the session's user may give a variable this value. A call of `set_config` must
    /// check at once, because the rest of its statement reads the value.
    pub(crate) fn check_assignment(&self, name: &str, value: &str) -> Result<()> {
        let Some(catalog) = self.rights.catalog() else { return Ok(()) };
        match name {
            "role" => self.check_role(catalog, value),
            "database" => {
                let missing = || {
                    let message = format!("database \"{value}\" does not exist");
                    SqlError::new(SqlState::INVALID_CATALOG_NAME, message)
                };
                self.rights.check(&[Need::connect(catalog.database(value).ok_or_else(missing)?.id)])
            }
            _ => Ok(()),
        }
    }

    /// Returns the environment for an expression that runs as the owner of its table. Its calls of
    /// `set_config` do not reach the session.
    pub fn of_owner(&self, owner: RoleId) -> Self {
        let catalog = self.rights.catalog().or(self.catalog.as_ref());
        let rights = catalog.map(|it| Rights::of(it, owner)).unwrap_or_default();
        let mut env = Self { rights, changes: Arc::default(), ..self.clone() };
        env.vars.set_fixed("role", catalog.map(|it| it.roles.name(owner)).unwrap_or_default());
        env
    }

    /// Returns the value of a session variable.
    pub fn variable(&self, name: &str) -> Result<&str> {
        let (on, rules) = (|on| if on { "on" } else { "off" }, self.dialect.rules());
        Ok(match name {
            "database" => &self.database,
            "default_int_size" if rules.has_four_byte_int => "4",
            "null_ordered_last" if rules.sorts_null_last => "on",
            "serial_normalization" if rules.has_serial_sequences => "sql_sequence",
            "transaction_isolation" => self.txn.isolation,
            "transaction_priority" => self.txn.priority,
            "transaction_read_only" => on(self.txn.read_only),
            "transaction_status" => self.txn.status,
            name => return self.vars.get(name),
        })
    }

    pub fn transaction_identity(&self) -> TxnIdentity {
        *self.txn_identity.get_or_init(|| TxnIdentity {
            id: self.node.unique_row_id(),
            timestamp: self.txn.read_timestamp.unwrap_or_else(|| self.node.clock.now()),
        })
    }

    /// Clears the identity of the previous transaction.
    pub fn begin_transaction(&mut self) {
        if self.txn_identity.get().is_some() {
            self.txn_identity = Arc::default();
        }
    }
}

/// Returns the semantics of a dialect's values.
pub fn semantics_of(dialect: Dialect) -> Semantics {
    if dialect.rules().has_postgres_values { Semantics::Postgres } else { Semantics::Cockroach }
}

/// Returns the `pg_backend_pid()` of a session id.
pub fn backend_pid(session: u64) -> u32 {
    u32::try_from(session & 0x7fff_ffff).unwrap_or(0)
}

/// The part of the environment that all sessions of a node share.
pub struct NodeEnv {
    pub node_id: NodeId,
    /// The value of the node's locality tier `region`.
    pub region: Option<String>,
    pub cluster_id: String,
    pub clock: Clock,
    pub build_tag: String,
    pub limits: Limits,
    pub random: Mutex<RandomState>,
}

pub struct RandomState {
    rng: StdRng,
    secret_rng: StdRng,
    /// The timestamp part of the last row id, which keeps a node's ids strictly increasing.
    last_row_id_time: u64,
}

impl RandomState {
    pub fn new(seed: u64, secret_seed: [u8; 32]) -> Self {
        let secret_rng = StdRng::from_seed(secret_seed);
        Self { rng: StdRng::seed_from_u64(seed), secret_rng, last_row_id_time: 0 }
    }
}

impl NodeEnv {
    /// Returns a cluster-wide unique id: a zero bit, 48 bits of time in units of 10 µs, and 15 bits
    /// of the node id.
    pub fn unique_row_id(&self) -> i64 {
        let now = self.clock.wall_nanos() / 10_000;
        let mut random = self.random.lock();
        random.last_row_id_time = now.max(random.last_row_id_time + 1);
        let id = (random.last_row_id_time << 15 | u64::from(self.node_id.get() & 0x7fff))
            & (u64::MAX >> 1);
        id.cast_signed()
    }

    pub fn random_u64(&self) -> u64 {
        self.random.lock().rng.random()
    }

    pub(crate) fn random_f64(&self) -> f64 {
        self.random.lock().rng.random()
    }

    /// Fills `bytes` from a cryptographically secure generator.
    pub(crate) fn fill_secret(&self, bytes: &mut [u8]) {
        self.random.lock().secret_rng.fill(bytes);
    }

    pub(crate) fn random_uuid(&self) -> [u8; 16] {
        let bytes: [u8; 16] = self.random.lock().rng.random();
        *uuid::Builder::from_random_bytes(bytes).as_uuid().as_bytes()
    }
}
