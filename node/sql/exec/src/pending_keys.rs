//! The foreign key work that writes have caused and that is still to be done.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_sql_catalog::elements::KeyAction;
use crdb_sql_catalog::limits::Limits;
use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{ForeignKeyPlan, Reference, WriteRules};
use crdb_sql_runtime::memory::out_of_memory;
use crdb_value::{Result, Row, RowSet};

/// The event after which a key value has to be checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyEvent {
    /// A referenced row with the value was deleted or changed, under RESTRICT.
    Restricted,
    /// A referenced row with the value was deleted or changed.
    Removed,
    /// A referencing row with the value was written.
    Referenced,
}

/// Values of one foreign key that have to be checked, in the order of their events.
pub(super) struct KeyChecks {
    pub(super) key: Arc<ForeignKeyPlan>,
    pub(super) event: KeyEvent,
    pub(super) values: Vec<Row>,
}

/// Changes of referenced rows for which a referential action has to run.
pub(super) struct KeyActions {
    pub(super) reference: Arc<Reference>,
    /// The old key of each row and, unless the row was deleted, its new key.
    pub(super) changes: Vec<(Row, Option<Row>)>,
}

/// The work of one foreign key for one write of its referenced table.
pub(super) enum KeyStep {
    Restrict(KeyChecks),
    /// ON DELETE CASCADE.
    Delete(KeyActions),
    /// ON DELETE SET NULL or SET DEFAULT.
    Detach(KeyActions),
    /// Any action of ON UPDATE.
    Update(KeyActions),
}

impl KeyStep {
    fn key(&self) -> &ForeignKeyPlan {
        match self {
            Self::Restrict(checks) => &checks.key,
            Self::Delete(actions) | Self::Detach(actions) | Self::Update(actions) => {
                &actions.reference.key
            }
        }
    }

    pub(super) fn child_table(&self) -> u64 {
        self.key().child.scan.table.id
    }

    /// The step's share of [`PendingKeys::bytes`].
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Restrict(checks) => checks.bytes(),
            Self::Delete(actions) | Self::Detach(actions) | Self::Update(actions) => {
                actions.changes.iter().map(change_bytes).sum()
            }
        }
    }
}

fn change_bytes((old, new): &(Row, Option<Row>)) -> usize {
    row_memory(old) + new.as_deref().map_or(0, row_memory)
}

impl KeyChecks {
    pub(super) fn bytes(&self) -> usize {
        self.values.iter().map(|value| row_memory(value)).sum()
    }
}

/// The foreign key work of a statement.
#[derive(Default)]
pub(super) struct PendingKeys {
    /// The checks, by event and by the OID of the constraint.
    pub(super) checks: BTreeMap<(KeyEvent, u32), KeyChecks>,
    /// The checks that failed before the statement's end, and are repeated then.
    pub(super) failed: Vec<KeyChecks>,
    /// The actions, by the OID of the constraint and by whether the rows were deleted.
    pub(super) actions: BTreeMap<(u32, bool), KeyActions>,
    /// The number of values that were added since the last early checks.
    pub(super) added: usize,
    /// The memory of all values.
    pub(super) bytes: usize,
}

impl PendingKeys {
    pub(super) fn is_empty(&self) -> bool {
        self.checks.is_empty() && self.failed.is_empty() && self.actions.is_empty()
    }

    pub(super) fn add_check(&mut self, key: &Arc<ForeignKeyPlan>, event: KeyEvent, value: Row) {
        let new = || KeyChecks { key: Arc::clone(key), event, values: Vec::new() };
        let values = &mut self.checks.entry((event, key.desc.oid)).or_insert_with(new).values;
        if values.last() != Some(&value) {
            self.bytes += row_memory(&value);
            self.added += 1;
            values.push(value);
        }
    }

    pub(super) fn add_action(&mut self, reference: &Arc<Reference>, old: Row, new: Option<Row>) {
        let (is_delete, change) = (new.is_none(), (old, new));
        self.bytes += change_bytes(&change);
        self.added += 1;
        let empty = || KeyActions { reference: Arc::clone(reference), changes: Vec::new() };
        let actions = self.actions.entry((reference.key.desc.oid, is_delete)).or_insert_with(empty);
        actions.changes.push(change);
    }

    /// Whether the work should no longer be put off, because of its memory.
    pub(super) fn is_large(&self, limits: &Limits) -> bool {
        self.bytes > limits.memory_bytes / 4
    }

    /// Takes the actions, and the RESTRICT checks whose outcome an action could change, with the
    /// oldest key first. The caller must not let those of deletes and of updates mix.
    pub(super) fn take_group(&mut self, rules: &WriteRules) -> Option<Vec<KeyStep>> {
        let is_due = |it: &KeyChecks| {
            it.event == KeyEvent::Restricted
                && rules.of(it.key.parent.scan.table.id).is_some()
                && rules.has_action_on(it.key.child.scan.table.id)
        };
        let (due, later): (BTreeMap<_, _>, _) =
            std::mem::take(&mut self.checks).into_iter().partition(|(_, it)| is_due(it));
        self.checks = later;
        let checks = self.failed.extract_if(.., |it| is_due(it)).chain(due.into_values());
        let mut steps: Vec<_> = checks.map(KeyStep::Restrict).collect();
        for ((_, is_delete), actions) in std::mem::take(&mut self.actions) {
            steps.push(match (is_delete, actions.reference.on_delete) {
                (true, KeyAction::Cascade) => KeyStep::Delete(actions),
                (true, _) => KeyStep::Detach(actions),
                (false, _) => KeyStep::Update(actions),
            });
        }
        steps.sort_by_key(|step| step.key().desc.oid);
        Some(steps).filter(|it| !it.is_empty())
    }
}

/// The deferred foreign key checks of a transaction.
///
/// It holds only values that violated their constraint at the end of a statement. They stay until
/// the commit even if they pass earlier, because a rollback to a savepoint can restore the
/// violation.
#[derive(Default)]
pub struct DeferredChecks {
    pub(super) checks: Vec<(KeyChecks, RowSet)>,
    bytes: usize,
    /// The mode from SET CONSTRAINTS ALL, true for DEFERRED.
    all: Option<bool>,
    /// The modes that were set for single constraints since, by OID.
    named: BTreeMap<u32, bool>,
    /// Whether a batch of a COPY is running, whose later batches may have the referenced rows.
    pub is_copying: bool,
}

impl DeferredChecks {
    pub fn is_empty(&self) -> bool {
        self.checks.is_empty()
    }

    /// Lists both tables of each pending foreign key that has this name.
    pub fn tables_of(&self, constraint: Option<&str>) -> Vec<u64> {
        let keys = self.checks.iter().map(|(it, _)| &it.key);
        let named = keys.filter(|it| Some(it.desc.name.as_str()) == constraint);
        named.flat_map(|it| [it.parent.scan.table.id, it.child.scan.table.id]).collect()
    }

    /// Forgets the checks, but not the modes.
    pub fn clear(&mut self) {
        self.checks.clear();
        self.bytes = 0;
    }

    /// Returns an empty list with the same modes.
    pub fn fork(&self) -> Self {
        Self { checks: Vec::new(), bytes: 0, named: self.named.clone(), ..*self }
    }

    /// Adds the checks of a fork. Fails if all of them together exceed `max_bytes`.
    pub fn merge(&mut self, fork: Self, max_bytes: usize) -> Result<()> {
        fork.checks.into_iter().try_for_each(|(checks, _)| self.add(checks, max_bytes))
    }

    /// Returns a copy for a catalog that the transaction has changed. `current` finds the plan of a
    /// constraint there. The values of one that was dropped, or validated for other types, are left
    /// out.
    pub fn replanned(
        &self,
        current: impl Fn(&ForeignKeyPlan) -> Result<Option<Arc<ForeignKeyPlan>>>,
    ) -> Result<Self> {
        let mut copy = Self { checks: Vec::new(), named: self.named.clone(), ..*self };
        for (KeyChecks { key: old, event, values }, _) in &self.checks {
            if let Some(key) = current(old)?.filter(|key| key.takes_values_of(old)) {
                let checks = KeyChecks { key, event: *event, values: values.clone() };
                copy.checks.push((checks, RowSet::default()));
            }
        }
        Ok(copy)
    }

    /// Sets the mode of the constraints with these OIDs, or of all if there are none.
    pub fn set_mode(&mut self, constraints: &[u32], deferred: bool) {
        if constraints.is_empty() {
            self.all = Some(deferred);
            self.named.clear();
        }
        self.named.extend(constraints.iter().map(|oid| (*oid, deferred)));
    }

    pub(super) fn defers(&self, checks: &KeyChecks) -> bool {
        let key = &checks.key.desc;
        let mode = self.named.get(&key.oid).copied().or(self.all);
        self.is_copying
            || key.deferrable
                && checks.event != KeyEvent::Restricted
                && mode.unwrap_or(key.initially_deferred)
    }

    /// Adds checks. Fails if all of them together exceed `max_bytes`.
    pub(super) fn add(&mut self, checks: KeyChecks, max_bytes: usize) -> Result<()> {
        let KeyChecks { key, event, values } = checks;
        let is_same =
            |(it, _): &(KeyChecks, RowSet)| it.key.takes_values_of(&key) && it.event == event;
        if !values.is_empty() && !self.checks.iter().any(is_same) {
            self.checks.push((
                KeyChecks { key: Arc::clone(&key), event, values: Vec::new() },
                RowSet::default(),
            ));
        }
        let Some((kept, seen)) = self.checks.iter_mut().find(|it| is_same(it)) else {
            return Ok(());
        };
        for value in values {
            if seen.insert(value.clone()) {
                self.bytes += 2 * row_memory(&value);
                kept.values.push(value);
            }
        }
        if self.bytes > max_bytes { Err(out_of_memory(max_bytes)) } else { Ok(()) }
    }
}
