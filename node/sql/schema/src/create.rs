//! CREATE DATABASE, CREATE TABLE and ALTER DATABASE. None of them waits for a transaction.
//!
//! A transaction that wrote a table before a new foreign key referenced it does not know that key.
//! A new table with such a key therefore starts in the state `Creating`. Until those transactions
//! have ended, statements that write the new table wait.

use std::collections::BTreeMap;

use crdb_kv::Txn;
use crdb_proto::kv::TxnMeta;
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::acl::{CREATE, ObjectKind};
use crdb_sql_catalog::collation::Locale;
use crdb_sql_catalog::regions::Regions;
use crdb_sql_catalog::role::{ADMIN_ROLE, ROOT_ROLE, RoleId};
use crdb_sql_catalog::{
    Access, Acl, CatalogData, DatabaseAccess, DatabaseDesc, DescState, InitialSchema, Need,
    NewTable, Object, ROOT, TableDesc, dropped_schema, duplicate_relation,
};
use crdb_sql_plan::analyze::resolve_database;
use crdb_sql_runtime::activity::format_id;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::txn_error;
use crdb_value::{Result, SqlError, SqlState, SqlType};

use super::SchemaChanger;
use super::change::{Change, Decision, mark_table};
use super::deadlock::DeadlockCheck;
use super::publish::Applied;
use super::rekey::implicit_notice;
use super::table_edits::TableEdits;
use super::wait::{CatalogWait, waiting_error};

/// A function that returns the owner and the regions of a new database.
type DatabasePlan<'a> = &'a (dyn Fn(&Snapshot) -> Result<(RoleId, Option<Regions>)> + Sync);

impl Change {
    /// Gives a new table and its sequences their ids, and stores the sequences.
    fn number_table(&mut self, new: NewTable, snapshot: &Snapshot, now: u64) -> TableDesc {
        let state = if new.desc.parents().next().is_some() {
            DescState::Creating
        } else {
            DescState::Public
        };
        let mut desc =
            TableDesc { id: self.take_id(), ..mark_table(&new.desc, state, snapshot, now) };
        for key in
            desc.elements.foreign_keys.iter_mut().filter(|key| key.parent == NewTable::OWN_ID)
        {
            key.parent = desc.id;
        }
        for mut sequence in new.sequences {
            sequence.id = self.take_id();
            if let Some(owner) = &mut sequence.owner {
                owner.table = desc.id;
                desc.columns
                    .iter_mut()
                    .filter(|it| it.id == owner.column)
                    .for_each(|it| it.sequences.push(sequence.id));
            }
            self.put_sequence(snapshot, sequence);
        }
        self.assign_oids(&mut desc);
        new.comments.into_iter().for_each(|comment| desc.set_named_comment(comment));
        self.set_name(desc.schema, &desc.name, Some(desc.id));
        desc
    }
}

impl SchemaChanger {
    /// Returns the owner to store for a new object of `role`. The only roles before
    /// `Version::ACCESS_CONTROL` are the built-in ones, and no owner is stored for root.
    fn stored_owner(&self, role: RoleId) -> RoleId {
        let is_storable = self.node.settings.get(CLUSTER_VERSION) >= Version::ACCESS_CONTROL;
        if role == ADMIN_ROLE && !is_storable { ROOT_ROLE } else { role }
    }

    /// Returns the owner and privileges of a new table or sequence.
    pub(super) fn new_acl(
        &self,
        catalog: &CatalogData,
        schema: u64,
        kind: ObjectKind,
        creator: RoleId,
    ) -> Result<Acl> {
        let dropped =
            || SqlError::new(SqlState::INVALID_CATALOG_NAME, "the database was dropped meanwhile");
        let schema = catalog.schema_by_id(schema).ok_or_else(dropped_schema)?;
        let database = catalog.database_by_id(schema.database).ok_or_else(dropped)?;
        Ok(database.access.new_acl((database.id, schema.id), kind, self.stored_owner(creator)))
    }

    /// Runs CREATE DATABASE. Returns false if IF NOT EXISTS skipped it. `plan` authorizes it at a
    /// catalog version, and returns the owner and the regions.
    pub async fn create_database(
        &self,
        name: &str,
        if_not_exists: bool,
        locale: &Locale,
        plan: DatabasePlan<'_>,
    ) -> Result<bool> {
        let (created, version) = self
            .change_catalog(|snapshot, now| {
                let (owner, regions) = plan(snapshot)?;
                let owner = self.stored_owner(owner);
                if let Some(found) = snapshot.database_in_any_state(name) {
                    return match (found.state, if_not_exists) {
                        (DescState::Public, true) => Ok(Decision::Done(false)),
                        (DescState::Public, false) => Err(SqlError::new(
                            SqlState::DUPLICATE_DATABASE,
                            format!("database \"{name}\" already exists"),
                        )),
                        _ => Ok(Decision::Wait),
                    };
                }
                let mut change = Change::new(snapshot);
                let desc = DatabaseDesc {
                    id: change.take_id(),
                    name: name.to_owned(),
                    defaults: BTreeMap::new(),
                    comments: Default::default(),
                    extensions: None,
                    regions,
                    locale: locale.clone(),
                    access: DatabaseAccess::owned_by(owner),
                    initial_schema: InitialSchema::Public,
                    state: DescState::Public,
                    modified: snapshot.version() + 1,
                    modified_nanos: now,
                };
                change.create_region_type(&desc)?;
                change.set_name(ROOT, name, Some(desc.id));
                change.put_database(&desc);
                Ok(Decision::Publish(change, true))
            })
            .await?;
        CatalogWait::new(version).run(&self.node).await?;
        Ok(created)
    }

    /// Edits the defaults of session variables in a database.
    pub async fn alter_database_defaults(
        &self,
        info: &SessionInfo,
        name: &str,
        edit: impl Fn(&mut BTreeMap<String, String>),
    ) -> Result<()> {
        self.node.require_version(Version::INDEXES, "defaults of a database").await?;
        let ((), applied) = self
            .apply_change(info, |snapshot, now| {
                let database = resolve_database(snapshot, name)?;
                let mut database =
                    database.check(&info.rights_at(snapshot), Access::Owner)?.clone();
                edit(&mut database.defaults);
                let mut change = Change::new(snapshot);
                change.put_database(&DatabaseDesc {
                    modified: snapshot.version() + 1,
                    modified_nanos: now,
                    ..database
                });
                Ok(Decision::Publish(change, ()))
            })
            .await?;
        applied.wait_for_nodes(&self.node).await
    }

    /// Fails if a new table needs a cluster version before 0.2 that the cluster lacks.
    async fn check_new_table_version(&self, draft: &NewTable) -> Result<()> {
        if draft.desc.needs_indexes_version() || !draft.sequences.is_empty() {
            self.node
                .require_version(Version::INDEXES, "indexes, constraints and sequences")
                .await?;
        }
        if draft.desc.columns.iter().any(|column| column.collation.is_some()) {
            self.node.require_version(Version::MIGRATIONS, "collations of columns").await?;
        }
        if draft.desc.columns.iter().any(|it| it.spec.ty == SqlType::Array(&SqlType::Regprocedure))
        {
            self.node
                .require_version(Version::MIGRATIONS, "columns of type regprocedure[]")
                .await?;
        }
        Ok(())
    }

    /// Runs CREATE TABLE, and returns the notices. `analyze` builds the table for a catalog
    /// version.
    pub async fn create_table(
        &self,
        info: &SessionInfo,
        analyze: &(dyn Fn(&CatalogData) -> Result<NewTable> + Sync),
        if_not_exists: bool,
    ) -> Result<Vec<String>> {
        let draft = analyze(&*info.pin_catalog().await?)?;
        self.check_new_table_version(&draft).await?;
        let TableDesc { schema, name, primary, .. } = &draft.desc;
        let partitioned = !primary.partitioning.partitions.is_empty();
        let is_regional = draft.desc.is_regional_by_row();
        let placement =
            if partitioned && !is_regional { Some(self.placement().await?) } else { None };
        let ((mut notices, creating), applied) = self
            .apply_change(info, |snapshot, now| {
                let rights = info.rights_at(snapshot);
                let owner = rights.role()?;
                // The right may have been revoked while the statement waited.
                rights.check(&[Need::Privilege(Object::Schema(*schema), CREATE)])?;
                if let Some(old) =
                    snapshot.relation_id(*schema, name).and_then(|id| snapshot.table_by_id(id))
                    && old.state == DescState::Dropping
                {
                    return Ok(Decision::WaitFor(vec![old.id]));
                }
                if snapshot.has_relation(*schema, name) {
                    let skipped =
                        (vec![format!("relation \"{name}\" already exists, skipping")], None);
                    return if if_not_exists {
                        Ok(Decision::Done(skipped))
                    } else {
                        Err(duplicate_relation(name))
                    };
                }
                snapshot.check_no_type(*schema, name)?;
                let mut new = analyze(snapshot)?;
                let acl = |kind| self.new_acl(snapshot, new.desc.schema, kind, owner);
                let (table, sequence) = (acl(ObjectKind::Table)?, acl(ObjectKind::Sequence)?);
                new.desc.acl = table;
                new.sequences =
                    new.sequences.into_iter().map(|it| it.with_acl(&sequence)).collect();
                if let Some(parent) = new.desc.offline_parent(snapshot) {
                    return Ok(Decision::WaitFor(vec![parent]));
                }
                let mut sources = TableEdits::new(snapshot, now);
                sources.await_changes_of(new.desc.used_objects());
                if !sources.awaited.is_empty() {
                    return Ok(Decision::WaitFor(Vec::from_iter(sources.awaited)));
                }
                let mut change = Change::new(snapshot);
                let mut desc = change.number_table(new, snapshot, now);
                let mut notices = Vec::from_iter(implicit_notice(&desc).filter(|_| !is_regional));
                if let Some(placement) = &placement {
                    notices.extend(placement.apply(snapshot, &mut desc, &mut change));
                }
                if snapshot.regions(desc.database).is_some_and(|it| it.confines(&desc)) {
                    desc.state = DescState::Creating;
                }
                change.put_table(&desc);
                Ok(Decision::Publish(
                    change,
                    (notices, (desc.state == DescState::Creating).then_some(desc.id)),
                ))
            })
            .await?;
        let Applied::Published(version) = applied else { return Ok(notices) };
        if partitioned || draft.desc.elements.home.is_some() {
            self.announce_zones(version).await;
        }
        CatalogWait::new(version).run(&self.node).await?;
        if let Some(table) = creating {
            notices.extend(Box::pin(self.place_new_table(table)).await?);
            self.try_finish_creation(table).await?;
        }
        Ok(notices)
    }

    /// Makes a table in the state `Creating` public if nothing prevents that, and otherwise
    /// describes what does: transactions, or the placement of a confined table.
    pub(super) async fn try_finish_creation(&self, id: u64) -> Result<Vec<String>> {
        let catalog = self.node.catalog().pin().await?.data();
        let Some(table) = catalog.table_by_id(id).filter(|it| it.state == DescState::Creating)
        else {
            return Ok(Vec::new());
        };
        let mut blockers = CatalogWait::new(table.modified)
            .writers_of(table.parents())
            .blockers(&self.node)
            .await?;
        if let Some(mut wait) = self.first_placement(&catalog, table)
            && !Box::pin(wait.is_done(&self.node)).await?
        {
            blockers.push(format!("the ranges of table \"{}\" to reach their regions", table.name));
        }
        if blockers.is_empty() {
            self.change_catalog(|snapshot, _| {
                let Some(table) =
                    snapshot.table_by_id(id).filter(|it| it.state == DescState::Creating)
                else {
                    return Ok(Decision::Done(()));
                };
                let mut change = Change::new(snapshot);
                change
                    .put_table(&TableDesc { state: DescState::Public, ..TableDesc::clone(table) });
                Ok(Decision::Publish(change, ()))
            })
            .await?;
        }
        Ok(blockers)
    }

    /// Fences the parents of a table that is still `Creating` after [`Self::wait_for_creation`],
    /// because `kv` itself has written one of them.
    pub async fn fence_parents(&self, id: u64, kv: &mut Txn) -> Result<()> {
        let catalog = self.node.catalog().pin().await?.data();
        let Some(table) = catalog.table_by_id(id).filter(|it| it.state == DescState::Creating)
        else {
            return Ok(());
        };
        if kv.has_writes() {
            kv.flush().await.map_err(txn_error)?;
        }
        let wait = CatalogWait::new(table.modified).writers_of(table.parents());
        wait.fence_others(&self.node, kv).await
    }

    /// Waits until `session` may write a table in the state `Creating`. Its own transaction does
    /// not count, because its checks see its own writes.
    pub async fn wait_for_creation(
        &self,
        table: u64,
        session: u128,
        txn: Option<TxnMeta>,
    ) -> Result<()> {
        let (started, own) = (self.node.clock.wall_nanos(), format_id(session));
        let mut check = DeadlockCheck::ignoring_own_use();
        loop {
            let mut blockers = self.try_finish_creation(table).await?;
            blockers.retain(|blocker| !blocker.contains(&own));
            if blockers.is_empty() {
                return Ok(());
            }
            if self.node.catalog().elapsed_since(started) > self.node.limits.schema_change_wait {
                return Err(waiting_error(&blockers).with_detail(
                    "A new table waits for the earlier writers of its parents, and for its placement.",
                ));
            }
            if let Some(txn) = &txn {
                check.check_changes(&self.node, session, txn, vec![table]).await?;
            }
            self.node.catalog().pause(started).await;
        }
    }
}
