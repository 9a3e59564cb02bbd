//! The temporary schemas of sessions: their creation, and their removal with all their objects.
//!
//! A session removes its own when it ends. If it could not, its node does so in the background,
//! also after a restart. Those of a node that stays dead are removed by the others.

use std::collections::BTreeSet;

use crdb_keys::NodeId;
use crdb_settings::Version;
use crdb_sql_catalog::acl::TEMPORARY;
use crdb_sql_catalog::{Access, Acl, OnCommit, SchemaDesc};
use crdb_sql_plan::analyze::resolve_database;
use crdb_sql_runtime::activity::node_of;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::Result;

use super::SchemaChanger;
use super::table_edits::TableEdits;

impl TableEdits<'_> {
    /// Drops the temporary schemas of a session in all databases, without notices.
    fn drop_temporary(&mut self, session: u128) -> Result<()> {
        let own = self.snapshot.temporary_schemas().filter(|(id, _)| *id == session);
        self.drop_schemas(&Vec::from_iter(own.map(|(_, schema)| schema)))?;
        self.notices.clear();
        Ok(())
    }
}

impl SchemaChanger {
    /// Creates the temporary schema of a session in its current database, unless it exists.
    pub async fn create_temporary_schema(&self, info: &SessionInfo, session: u128) -> Result<()> {
        self.node.require_version(Version::MIGRATIONS, "temporary tables").await?;
        let (database, name) = (&info.env.database, SchemaDesc::temporary_name(session));
        self.edit_schema(info, &|edits, rights| {
            let found = resolve_database(edits.snapshot, database)?;
            let found = found.check(rights, Access::Privilege(TEMPORARY))?;
            if edits.snapshot.schema(found.id, &name).is_none() {
                edits.create_schema(found.id, &name, Acl::default());
            }
            Ok(())
        })
        .await
        .map(drop)
    }

    /// Runs DISCARD TEMP.
    pub async fn discard_temporary(
        &self,
        info: &SessionInfo,
        session: u128,
    ) -> Result<Vec<String>> {
        self.edit_schema(info, &|edits, _| edits.drop_temporary(session)).await
    }

    /// Drops the tables of a session that were created with ON COMMIT DROP, with their dependents.
    pub async fn drop_at_commit(&self, info: &SessionInfo, session: u128) -> Result<()> {
        self.edit_schema(info, &|edits, _| {
            let tables = Vec::from_iter(edits.snapshot.temporary_tables(session, OnCommit::Drop));
            let owned = tables.iter().flat_map(|it| edits.snapshot.owned_sequences(it));
            let sequences = Vec::from_iter(owned.map(|it| &**it));
            edits.drop_relations(&tables, &sequences)
        })
        .await
        .map(drop)
    }

    /// Drops the temporary schemas of a session that has ended.
    pub async fn drop_temporary_schemas(&self, session: u128) -> Result<()> {
        let ((tables, _), _) = self
            .change_catalog(|snapshot, now| {
                let mut edits = TableEdits::new(snapshot, now);
                edits.drop_temporary(session)?;
                let tables = edits.dropped_tables();
                Ok(edits.decide(tables))
            })
            .await?;
        if tables.is_empty() { Ok(()) } else { self.finish_tables(&tables).await }
    }

    /// Drops the temporary schemas that their sessions have left behind.
    pub(super) async fn collect_temporary_schemas(&self) -> Result<()> {
        let catalog = self.node.catalog().pin().await?.data();
        let sessions: BTreeSet<u128> = catalog.temporary_schemas().map(|(id, _)| id).collect();
        let is_own = |session: &u128| node_of(*session) == self.node.node_id;
        let alive = if sessions.iter().all(is_own) {
            BTreeSet::new()
        } else {
            self.recently_alive().await?
        };
        for session in sessions {
            let is_running = match is_own(&session) {
                true => self.node.activity.has_session(session),
                false => alive.contains(&node_of(session)),
            };
            if !is_running {
                self.drop_temporary_schemas(session).await?;
            }
        }
        Ok(())
    }

    /// Lists the nodes whose liveness records have not been expired for `temporary_schema_grace`.
    async fn recently_alive(&self) -> Result<BTreeSet<NodeId>> {
        let records = crate::wait::liveness_records(&self.node).await?;
        let (now, grace) =
            (self.node.clock.now(), crdb_keys::nanos(self.node.limits.temporary_schema_grace));
        let alive = records.iter().filter(|it| now <= it.serves_until().add_nanos(grace));
        Ok(alive.map(|it| it.node).collect())
    }
}
