//! The session's part in a dump: the dialect of PostgreSQL's tools, and their snapshots.

use crdb_kv::AsOf;
use crdb_proto::kv::Isolation;
use crdb_settings::Dialect;
use crdb_value::{Result, SqlError};

use super::Session;
use super::txn::Modes;

/// The application names of the tools that write and load dumps.
const DUMP_TOOLS: [&str; 3] = ["pg_dump", "pg_dumpall", "pg_restore"];

impl Session {
    /// Selects the `postgresql` dialect for a dump tool, unless its connection names a dialect or
    /// the default is one of PostgreSQL's. In CockroachDB's, a dump would have hidden columns, and
    /// a restore would widen integers.
    pub(super) fn choose_dump_dialect(&mut self) -> Result<()> {
        let is_tool = DUMP_TOOLS.contains(&self.info.env.vars.get("application_name")?);
        let is_named = self.client_variables.iter().any(|name| name == "dialect");
        if is_tool && !is_named && !self.info.env.dialect.rules().has_postgres_catalogs {
            self.set_variable("dialect", Dialect::PostgreSql.name())?;
        }
        Ok(())
    }

    /// Gives a new SERIALIZABLE READ ONLY transaction a fixed snapshot of rows and schema, if it is
    /// DEFERRABLE or a dump. It then never fails with 40001, which a dump could not retry.
    pub(super) async fn with_safe_snapshot(&self, modes: Modes, deferrable: bool) -> Result<Modes> {
        let is_dump = self.info.env.vars.get("application_name")? == "pg_dump";
        let is_eligible = modes.read_only && modes.isolation == Isolation::Serializable;
        if !(is_eligible && (deferrable || is_dump)) || modes.as_of.is_some() {
            return Ok(modes);
        }
        // A historical read has no uncertainty interval, so the clock must first pass the timestamp
        // of every write that has been acknowledged.
        let node = &self.info.node;
        node.timer.sleep(node.clock.max_offset()).await;
        Ok(Modes { as_of: Some(AsOf { timestamp: node.clock.now(), nearest: false }), ..modes })
    }

    /// Makes the transaction read at the timestamp that `pg_export_snapshot` has returned, as those
    /// do that import it. Any other transaction could move to a later timestamp.
    pub(super) async fn fix_exported_snapshot(&mut self) -> Result<()> {
        let timestamp = self.info.env.transaction_identity().timestamp;
        let Some(open) = self.txn.as_mut().filter(|it| it.explicit && it.modes.as_of.is_none())
        else {
            return Ok(());
        };
        let has_read = open.kv.as_ref().is_some_and(crdb_kv::Txn::has_read);
        if !open.modes.read_only || has_read || !open.savepoints.is_empty() {
            let feature = "pg_export_snapshot() in a transaction that can write, has read or has \
                           savepoints";
            return Err(
                SqlError::unsupported(feature).with_hint("Call it right after BEGIN READ ONLY.")
            );
        }
        open.modes.as_of = Some(AsOf { timestamp, nearest: false });
        if let Some(mut kv) = open.kv.take() {
            kv.rollback().await;
        }
        self.publish_txn_state();
        Ok(())
    }
}
