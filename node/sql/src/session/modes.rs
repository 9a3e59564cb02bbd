//! Transaction modes (isolation, priority, read-only, AS OF SYSTEM TIME) and their session
//! variables.

use crdb_proto::kv::{Isolation, TxnPriority};
use crdb_settings::READ_COMMITTED_ENABLED;
use crdb_sql_expr::{TxnVariables, Vars};
use crdb_sqlfront::ast::{BeginMode, IsolationLevel, TransactionModes};
use crdb_value::{Result, SqlError, SqlState};

use super::Session;
use super::txn::{Modes, TransactionStatus};

/// Returns the isolation level that is provided for a requested one, as session variables spell it.
fn level_name(level: IsolationLevel) -> &'static str {
    match level {
        IsolationLevel::ReadUncommitted | IsolationLevel::ReadCommitted => "read committed",
        IsolationLevel::RepeatableRead
        | IsolationLevel::Snapshot
        | IsolationLevel::Serializable => "serializable",
    }
}

fn isolation(name: &str) -> Isolation {
    match name {
        "read committed" => Isolation::ReadCommitted,
        _ => Isolation::Serializable,
    }
}

fn priority(name: &str) -> TxnPriority {
    match name {
        "low" => TxnPriority::PriorityLow,
        "high" => TxnPriority::PriorityHigh,
        _ => TxnPriority::PriorityNormal,
    }
}

fn set_after_query_error(what: &str) -> SqlError {
    SqlError::new(
        SqlState::ACTIVE_TRANSACTION,
        format!("{what} must be set before any query of the transaction"),
    )
}

impl Modes {
    /// Reads the default transaction modes from the session variables.
    pub(super) fn defaults(vars: &Vars) -> Result<Self> {
        Ok(Self {
            isolation: isolation(vars.get("default_transaction_isolation")?),
            priority: priority(vars.get("default_transaction_priority")?),
            read_only: vars.get("default_transaction_read_only")? == "on",
            as_of: None,
        })
    }
}

impl Session {
    /// Returns the modes of a transaction that begins now. In PostgreSQL it has begun with its
    /// batch, so a SET of the defaults in that batch comes too late.
    pub(super) fn default_modes(&self) -> Modes {
        let is_postgres = |vars: &Vars| vars.dialect().rules().has_postgres_restrictions;
        match &self.vars_before_batch {
            Some(before) if is_postgres(before) && is_postgres(&self.info.env.vars) => {
                Modes::defaults(before).unwrap_or(self.defaults)
            }
            _ => self.defaults,
        }
    }

    /// Publishes the current transaction state to the `transaction_*` variables and the registry.
    pub(super) fn publish_txn_state(&mut self) {
        let modes = self
            .txn
            .as_ref()
            .map_or_else(|| self.effective_isolation(self.default_modes()), |open| open.modes);
        let status = match &self.txn {
            Some(open) if open.released => "CommitWait",
            _ => match self.status() {
                TransactionStatus::Idle => "NoTxn",
                TransactionStatus::Open => "Open",
                TransactionStatus::Failed => "Aborted",
            },
        };
        self.info.env.txn = TxnVariables {
            isolation: modes.isolation_name(),
            priority: modes.priority_name(),
            read_only: modes.read_only,
            status,
            // A historical transaction has its timestamp before its first read.
            read_timestamp: modes.as_of.map(|as_of| as_of.timestamp).or_else(|| {
                let kv = self.txn.as_ref().and_then(|open| open.kv.as_ref());
                kv.and_then(crdb_kv::Txn::read_timestamp)
            }),
        };
        self.registration.set_open_txn(self.txn.as_ref().map(super::txn::OpenTxn::info));
    }

    /// Applies the modes of a BEGIN or SET TRANSACTION. `used` is whether the transaction has
    /// already read or written.
    pub(super) async fn with_modes(
        &mut self,
        mut modes: Modes,
        requested: &TransactionModes,
        used: bool,
    ) -> Result<Modes> {
        let mut deferrable = false;
        for mode in &requested.modes {
            match mode {
                BeginMode::Isolation(level) => {
                    let wanted = isolation(level_name(*level));
                    if used && wanted != modes.isolation {
                        return Err(set_after_query_error("the isolation level"));
                    }
                    modes.isolation = wanted;
                }
                BeginMode::Priority(level) => {
                    let wanted = priority(level);
                    if used && wanted != modes.priority {
                        return Err(set_after_query_error("the priority"));
                    }
                    modes.priority = wanted;
                }
                BeginMode::ReadOnly(wanted) => {
                    if used && modes.read_only && !wanted {
                        return Err(set_after_query_error("read-write mode"));
                    }
                    modes.read_only = *wanted;
                }
                BeginMode::AsOf(e) => {
                    let as_of = self.as_of(e).await?;
                    if used {
                        return Err(set_after_query_error("AS OF SYSTEM TIME"));
                    }
                    modes.as_of = Some(as_of);
                }
                BeginMode::Deferrable(wanted) => deferrable = *wanted,
            }
        }
        if modes.as_of.is_some() {
            if requested.modes.iter().any(|m| matches!(m, BeginMode::ReadOnly(false))) {
                return Err(SqlError::syntax("AS OF SYSTEM TIME specified with READ WRITE mode"));
            }
            modes.read_only = true;
        }
        let modes = self.effective_isolation(modes);
        if used { Ok(modes) } else { self.with_safe_snapshot(modes, deferrable).await }
    }

    /// Upgrades READ COMMITTED to SERIALIZABLE if a cluster setting disables it.
    pub(super) fn effective_isolation(&self, mut modes: Modes) -> Modes {
        if modes.isolation == Isolation::ReadCommitted
            && !self.info.node.settings.get(READ_COMMITTED_ENABLED)
        {
            modes.isolation = Isolation::Serializable;
        }
        modes
    }

    /// Runs SET SESSION CHARACTERISTICS, which changes the default modes.
    pub(super) fn set_characteristics(&mut self, requested: &TransactionModes) -> Result<()> {
        for mode in &requested.modes {
            let (name, value) = match mode {
                BeginMode::Isolation(level) => {
                    ("default_transaction_isolation", level_name(*level))
                }
                BeginMode::Priority(level) => ("default_transaction_priority", level.as_str()),
                BeginMode::ReadOnly(on) => {
                    ("default_transaction_read_only", if *on { "on" } else { "off" })
                }
                BeginMode::Deferrable(_) => continue,
                BeginMode::AsOf(e) => {
                    return Err(SqlError::unsupported(
                        "AS OF SYSTEM TIME in SET SESSION CHARACTERISTICS",
                    )
                    .with_position(e.pos().0));
                }
            };
            self.set_variable(name, value)?;
        }
        Ok(())
    }

    /// Sets a `transaction_*` variable of the open transaction. Returns false for any other
    /// variable.
    pub(super) fn set_mode(&mut self, name: &str, value: &str) -> Result<bool> {
        let wanted = value.trim().to_ascii_lowercase();
        let Some(open) = self.txn.as_mut().filter(|_| name.starts_with("transaction_")) else {
            return Ok(false);
        };
        let used = open.used;
        match name {
            "transaction_isolation" => {
                let name = match wanted.as_str() {
                    "read uncommitted" | "read committed" => "read committed",
                    "repeatable read" | "snapshot" | "serializable" => "serializable",
                    _ => return Err(invalid(name, value)),
                };
                if used && isolation(name) != open.modes.isolation {
                    return Err(set_after_query_error("the isolation level"));
                }
                open.modes.isolation = isolation(name);
                let modes = open.modes;
                let modes = self.effective_isolation(modes);
                self.open_transaction()?.modes = modes;
            }
            "transaction_priority" => {
                if !matches!(wanted.as_str(), "low" | "normal" | "high") {
                    return Err(invalid(name, value));
                }
                if used && priority(&wanted) != open.modes.priority {
                    return Err(set_after_query_error("the priority"));
                }
                open.modes.priority = priority(&wanted);
            }
            "transaction_read_only" => {
                let on = crdb_value::parse_bool(&wanted).ok_or_else(|| invalid(name, value))?;
                if open.modes.read_only && !on && (used || open.modes.as_of.is_some()) {
                    return Err(set_after_query_error("read-write mode"));
                }
                open.modes.read_only = on;
            }
            _ => return Ok(false),
        }
        self.publish_txn_state();
        Ok(true)
    }
}

fn invalid(name: &str, value: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("invalid value for parameter \"{name}\": \"{value}\""),
    )
}
