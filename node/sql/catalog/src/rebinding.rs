//! The changes that give a name another meaning in one step, and the data behind the old meaning.

use std::collections::BTreeSet;

use super::draft::table_lock;
use super::{CatalogData, DescState, Descriptor, LockMode, TableDesc};

/// Whether a statement that names `old` or its columns may mean something else in `new`.
fn is_rebound(old: &TableDesc, new: &TableDesc) -> bool {
    let is_renamed = |column: &super::ColumnDesc| {
        new.columns.iter().any(|it| it.id == column.id && it.name != column.name)
    };
    (&old.name, old.schema, old.database) != (&new.name, new.schema, new.database)
        || old.view != new.view
        || old.columns.iter().any(is_renamed)
        // A change in several steps waits for the users of its table anyway.
        || new.state == DescState::Public
            && new.elements.job.is_none()
            && table_lock(old, new) != LockMode::Changes
}

impl CatalogData {
    /// Lists the relations that statements reach through names which a change of `old` to `new`
    /// takes away. DROP TABLE is left out, because it waits for its users anyway.
    fn rebound_by(&self, old: &Descriptor, new: Option<&Descriptor>) -> Vec<u64> {
        use Descriptor as D;
        let tables = || self.tables.values();
        let all_in = |is_in: &dyn Fn(u64, u64) -> bool| {
            let tables = tables().map(|it| (it.id, it.database, it.schema));
            let sequences = self.sequences.values().map(|it| (it.id, it.database, it.schema()));
            tables.chain(sequences).filter(|it| is_in(it.1, it.2)).map(|it| it.0).collect()
        };
        match (old, new) {
            (D::Table(old), Some(D::Table(new))) if !is_rebound(old, new) => Vec::new(),
            (D::Table(old), new) => match &old.view {
                Some(view) => view.read_relations().collect(),
                None => Vec::from_iter(new.map(|_| old.id)),
            },
            (D::Sequence(old), None) => vec![old.id],
            (D::Sequence(old), Some(D::Sequence(new)))
                if (&old.name, old.schema()) != (&new.name, new.schema()) =>
            {
                vec![old.id]
            }
            (D::Schema(old), Some(D::Schema(new))) if old.name != new.name => {
                all_in(&|_, schema| schema == old.id)
            }
            (D::Database(old), Some(D::Database(new))) if old.name != new.name => {
                all_in(&|database, _| database == old.id)
            }
            (D::Type(old), Some(D::Type(new)))
                if new.values.len() >= old.values.len()
                    && old.values.iter().any(|it| !new.values.contains(it)) =>
            {
                let uses = |it: &TableDesc| it.columns.iter().any(|it| old.is_used_by(it.spec.ty));
                tables().filter(|it| uses(it)).map(|it| it.id).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the tables and sequences behind the names that `changes` take away, with views
    /// replaced by what they read.
    pub(super) fn rebound_data<'a>(
        &self,
        changes: impl Iterator<Item = (Descriptor, Option<&'a Descriptor>)>,
    ) -> BTreeSet<u64> {
        let mut open = Vec::from_iter(changes.flat_map(|(old, new)| self.rebound_by(&old, new)));
        let (mut seen, mut found) = (BTreeSet::new(), BTreeSet::new());
        while let Some(id) = open.pop() {
            match self.tables.get(&id).and_then(|it| it.view.as_ref()) {
                Some(view) if seen.insert(id) => open.extend(view.read_relations()),
                Some(_) => {}
                None => drop(found.insert(id)),
            }
        }
        found
    }
}
