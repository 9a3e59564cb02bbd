//! The privileges that a plan needs, each with the role that must hold it.
//!
//! Sessions share plans, so each execution checks them against the current catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_value::{Result, SqlError};

use super::acl::{Mask, SELECT, USAGE};
use super::policy::Policy;
use super::rights::{Need, Object, Rights, denied};
use super::role::RoleId;
use super::{CatalogData, TableDesc};

/// The role whose rights an expression or query runs with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RunAs {
    /// The current user, for the text of its statement.
    #[default]
    User,
    /// The current user, for stored text. That names objects by id, so it needs no USAGE on their
    /// schemas.
    Invoker,
    /// The owner of the view that stores the text. `role` owned it when the plan was made.
    Owner { view: u64, role: RoleId },
}

/// The ids of the columns that need a privilege. If there are none, any one column will do.
type Columns = BTreeSet<u32>;

/// The OIDs of the policies of a table that apply to a role, or `None` if it sees all rows.
pub(crate) type AppliedPolicies = Option<Vec<u32>>;

/// The rights by which a plan's virtual tables choose their rows. Each includes the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum VirtualVisibility {
    /// The plan has no virtual table.
    #[default]
    None,
    /// Roles and system privileges, as for sessions and jobs.
    ByRoles,
    /// The privileges on relations, as for the keys of ranges and locks.
    ByTables,
}

/// All conditions for running a plan.
#[derive(Clone, Debug, Default)]
pub struct PlanNeeds {
    of_user: BTreeSet<Need>,
    /// The needs that the owners of views must meet too.
    of_owners: BTreeSet<(RunAs, Need)>,
    relations: BTreeMap<(RunAs, u64, Mask), Columns>,
    /// The policies that the plan enforces, for each table with row-level security.
    policies: BTreeMap<(RunAs, u64), AppliedPolicies>,
    /// The columns whose order an index hint shows to a statement that reads their table.
    hinted: BTreeMap<(RunAs, u64), Columns>,
    visibility: VirtualVisibility,
}

impl PlanNeeds {
    /// Returns the needs for reading all columns of tables.
    pub fn of_reads(tables: &[Arc<TableDesc>]) -> Self {
        let mut needs = Self::default();
        for table in tables {
            let columns = table.columns.iter().filter(|it| it.is_public()).map(|it| it.id);
            needs.add_relation((RunAs::User, table.id, SELECT), columns);
        }
        needs
    }

    /// Adds needs of the current user.
    pub fn extend(&mut self, needs: impl IntoIterator<Item = Need>) {
        self.of_user.extend(needs);
    }

    /// Adds a need of both the current user and the role that runs the text.
    pub fn add_shared(&mut self, run_as: RunAs, need: Need) {
        self.of_user.insert(need);
        if matches!(run_as, RunAs::Owner { .. }) {
            self.of_owners.insert((run_as, need));
        }
    }

    /// Adds the need for a privilege on a relation, or on each of its `columns`.
    pub fn add_relation(
        &mut self,
        (run_as, relation, privilege): (RunAs, u64, Mask),
        columns: impl IntoIterator<Item = u32>,
    ) {
        self.relations.entry((run_as, relation, privilege)).or_default().extend(columns);
    }

    /// Adds the columns of the index that a hint names. Those of an expression count as all.
    pub fn add_hint(&mut self, run_as: RunAs, table: &TableDesc, index: &str) {
        let Some(index) = table.elements.public_indexes().find(|it| it.name == index) else {
            return;
        };
        let is_plain =
            index.predicate.is_none() && index.key.iter().all(|it| it.expression.is_none());
        let all = table.columns.iter().filter(|it| it.is_public()).map(|it| it.id);
        let used = all.filter(|id| !is_plain || index.key.iter().any(|it| it.column == *id));
        self.hinted.entry((run_as, table.id)).or_default().extend(used);
    }

    pub fn add_virtual_table(&mut self, visibility: VirtualVisibility) {
        self.visibility = self.visibility.max(visibility);
    }

    pub fn add_policies(&mut self, run_as: RunAs, table: u64, applied: AppliedPolicies) {
        self.policies.insert((run_as, table), applied);
    }

    /// Lists each relation with a privilege that is needed on it.
    pub fn relations(&self) -> impl Iterator<Item = (u64, Mask)> {
        self.relations.keys().map(|(_, relation, privilege)| (*relation, *privilege))
    }

    /// Finds a table whose rows the plan filters by policies.
    pub fn filtered_table(&self) -> Option<u64> {
        self.policies.iter().find(|(_, it)| it.is_some()).map(|((_, table), _)| *table)
    }

    /// Whether the plan enforces the policies that apply to `rights`.
    pub fn has_policies_of(&self, rights: &Rights) -> bool {
        let mut all = self.policies.iter();
        all.all(|((run_as, table), it)| rights.running_as(*run_as).policies(*table) == *it)
    }

    /// Fails with 42501 unless all needs are met.
    pub fn check(&self, rights: &Rights) -> Result<()> {
        self.check_relations(rights, |_| true)
    }

    /// Like [`Self::check`], for a query that is only described. It has to reach the relations that
    /// it names, but needs no privilege on them.
    pub fn check_described(&self, rights: &Rights) -> Result<()> {
        self.check_relations(rights, |_| false)?;
        for &(run_as, relation, _) in self.relations.keys() {
            if run_as == RunAs::User && !rights.is_admin() {
                rights.check(&[Need::Reachable(relation)])?;
            }
        }
        Ok(())
    }

    /// Like [`Self::check`], for a query that has begun with the rights `before`. A view may have
    /// been dropped since.
    pub fn check_running(&self, rights: &Rights, before: &Rights) -> Result<()> {
        let Some(catalog) = rights.catalog() else { return rights.check(&[]) };
        let exists = |id| catalog.object(Object::Relation(id)).is_some();
        self.check_relations(rights, exists)?;
        if self.shows_less(rights, before) {
            return Err(denied(
                "permission denied: the user has lost a role or a privilege since the query began",
            ));
        }
        for (run_as, table, _) in self.relations.keys().filter(|(_, id, _)| exists(*id)) {
            let enforced = self.policies.get(&(*run_as, *table)).and_then(Option::as_ref);
            let applied = rights.running_as(*run_as).policies(*table);
            let is_altered =
                |old: &Arc<CatalogData>| policies(old, *table) != policies(catalog, *table);
            if applied.is_some()
                && (applied.as_ref() != enforced || before.catalog().is_some_and(is_altered))
            {
                return Err(changed_error(catalog, *table, "policies", "the query began"));
            }
            // A condition that calls `pg_has_role` sees the memberships of the query's start.
            let view = catalog.table_by_id(*table).and_then(|it| it.view.as_ref());
            let hides_rows = applied.is_some() || view.is_some_and(|it| it.is_barrier);
            if hides_rows && rights.lacks_role_of(before) {
                return Err(denied(
                    "permission denied: the user has lost a role since the query began",
                ));
            }
        }
        Ok(())
    }

    /// Whether its virtual tables, which read with the rights `before`, may show less to `rights`.
    fn shows_less(&self, rights: &Rights, before: &Rights) -> bool {
        let is_lost = |need: Need| before.allows(need) && !rights.allows(need);
        let has_lost_relation = |catalog: &Arc<CatalogData>| {
            catalog.tables.keys().any(|id| is_lost(Need::AllRows(*id)))
                || catalog.sequences.keys().any(|id| is_lost(Need::relation(*id, SELECT | USAGE)))
        };
        self.visibility != VirtualVisibility::None
            && (rights.lacks_role_of(before)
                || before.system().privileges & !rights.system().privileges != 0
                || self.visibility == VirtualVisibility::ByTables
                    && rights.catalog().is_some_and(has_lost_relation))
    }

    fn check_owners(&self, rights: &Rights) -> Result<()> {
        self.of_owners
            .iter()
            .try_for_each(|(run_as, need)| rights.running_as(*run_as).check(&[*need]))
    }

    fn check_relations(&self, rights: &Rights, is_checked: impl Fn(u64) -> bool) -> Result<()> {
        if !rights.is_admin() {
            rights.check(&[])?;
            self.of_user.iter().try_for_each(|need| rights.check(&[*need]))?;
        }
        self.check_owners(rights)?;
        for (&(run_as, relation, privilege), columns) in &self.relations {
            if is_checked(relation) {
                let hinted = self.hinted.get(&(run_as, relation)).filter(|_| privilege == SELECT);
                for columns in [columns].into_iter().chain(hinted) {
                    check_relation(
                        &rights.running_as(run_as),
                        (run_as, relation, privilege),
                        columns,
                    )?;
                }
            }
        }
        Ok(())
    }

    /// Checks a plan that reads at the time of the catalog `past`.
    ///
    /// Today's rights decide. But they were granted on today's definitions, which may hide what an
    /// old one shows. Such a relation also needs the rights of that time.
    pub fn check_historical(&self, rights: &Rights, past: &Arc<CatalogData>) -> Result<()> {
        let Some(now) = rights.catalog().filter(|it| it.version() != past.version()) else {
            return self.check(rights);
        };
        if !rights.is_admin() {
            self.check(rights)?;
        }
        let then =
            if rights.is_admin() { rights.clone() } else { Rights::of(past, rights.role()?) };
        self.check_owners(rights)?;
        let has_changed = |id| showed_more(past, now, id);
        for (&key @ (run_as, relation, _), columns) in &self.relations {
            let (mut is_old, mut reader) = (has_changed(relation), then.clone());
            if let RunAs::Owner { view, role } = run_as {
                (is_old, reader) = (is_old || has_changed(view), Rights::of(past, role));
                let owner = now.table_by_id(view).map(|it| it.acl.owner());
                if !rights.is_admin() && has_changed(view) && owner != Some(role) {
                    return Err(changed_error(now, view, "query and owner", "that time"));
                }
            }
            if is_old || rights.is_admin() {
                check_relation(&reader, key, columns).map_err(|error| {
                    error.with_detail("AS OF SYSTEM TIME needs the privileges of that time too.")
                })?;
            }
            // The plan has the policies of that time, chosen by today's memberships.
            let applied = rights.running_as(run_as).policies(relation);
            let applied_then = is_old.then(|| reader.policies(relation)).flatten();
            if applied.is_some() && policies(past, relation) != policies(now, relation)
                || applied_then.is_some() && applied_then != applied && !rights.is_admin()
            {
                return Err(changed_error(now, relation, "policies", "that time"));
            }
        }
        Ok(())
    }
}

fn policies(catalog: &CatalogData, table: u64) -> Option<(bool, &[Policy])> {
    catalog.table_by_id(table).map(|it| (it.has_row_security(), it.policies()))
}

/// Whether a relation, or one that its query or policies read, may have shown values in the `past`
/// that it now hides.
fn showed_more(past: &CatalogData, now: &CatalogData, relation: u64) -> bool {
    let (mut left, mut seen) = (vec![relation], BTreeSet::new());
    while let Some(id) = left.pop() {
        let Some(old) = past.table_by_id(id).filter(|_| seen.insert(id)) else { continue };
        if now.table_by_id(id).is_none_or(|new| shows_more(old, new)) {
            return true;
        }
        left.extend(old.used_objects());
    }
    false
}

/// Whether the `old` definition of a relation may show values that the `new` one does not.
fn shows_more(old: &TableDesc, new: &TableDesc) -> bool {
    let is_kept = |id| new.column_with_id(id).is_some_and(|it| it.is_public());
    let mut columns = old.columns.iter().filter(|it| it.is_public());
    // A conversion of a column and a TRUNCATE both replace the primary index.
    old.view != new.view || old.primary.id != new.primary.id || !columns.all(|it| is_kept(it.id))
}

fn check_relation(
    rights: &Rights,
    (run_as, relation, privilege): (RunAs, u64, Mask),
    columns: &Columns,
) -> Result<()> {
    if rights.is_admin() {
        return Ok(());
    }
    if run_as == RunAs::User {
        rights.check(&[Need::Reachable(relation)])?;
    }
    rights.check_columns(relation, privilege, columns)
}

fn changed_error(catalog: &CatalogData, relation: u64, what: &str, since: &str) -> SqlError {
    let name = catalog.table_by_id(relation).map(|it| it.described()).unwrap_or_default();
    denied(format!("permission denied for {name}: its {what} have changed since {since}"))
}
