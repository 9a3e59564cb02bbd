//! The effect of drops and changes on the views and policies that depend on an object.

use std::collections::BTreeSet;

use crdb_sql_catalog::policy::Policy;
use crdb_sql_catalog::{ColumnDesc, TableDesc, dependents_error};
use crdb_value::{Result, SqlError, SqlState};

use super::table_edits::TableEdits;

impl<'a> TableEdits<'a> {
    /// Lists the remaining views that use a relation or type, oldest first.
    fn views_using(&self, id: u64) -> Vec<&'a TableDesc> {
        let views = self.snapshot.views_using(id).map(|it| &**it);
        views.filter(|it| !self.is_dropped(it)).collect()
    }

    /// Lists the remaining views that read a column.
    fn views_reading(&self, table: &TableDesc, column: u32) -> Vec<&'a TableDesc> {
        let mut views = self.views_using(table.id);
        views.retain(|it| {
            it.query().into_iter().flat_map(|it| it.read_columns(table.id)).any(|id| id == column)
        });
        views
    }

    fn policies_reading(&self, table: &TableDesc, column: u32) -> Vec<(&'a TableDesc, &'a Policy)> {
        self.policies_using(table.id, |it| it.read_columns(table.id).any(|id| id == column))
    }

    /// Makes the change wait for the jobs on `objects` that may drop or convert a column. Those
    /// have already looked for what depends on it.
    pub(super) fn await_changes_of(&mut self, objects: impl Iterator<Item = u64>) {
        let is_changing = |id: &u64| {
            let elements = self.snapshot.table_by_id(*id).map(|it| &it.elements);
            elements.is_some_and(|it| it.rewrite.is_some() || it.pending_alteration().is_some())
        };
        self.awaited.extend(objects.filter(is_changing));
    }

    /// Drops the views and policies that use the relation or type `id`, which messages call
    /// `object`. Without `cascade`, fails if there is one.
    pub(super) fn drop_views_of(&mut self, id: u64, object: &str, cascade: bool) -> Result<()> {
        let mut policies = self.policies_using(id, |_| true);
        policies.retain(|(table, _)| table.id != id);
        self.drop_policies(policies, object, cascade)?;
        self.drop_dependent_views(self.views_using(id), object, cascade)
    }

    /// Like [`Self::drop_views_of`], for a column.
    pub(super) fn drop_views_of_column(
        &mut self,
        table: &TableDesc,
        column: &ColumnDesc,
        cascade: bool,
    ) -> Result<()> {
        let object = format!("column {} of {}", column.name, table.described());
        self.drop_policies(self.policies_reading(table, column.id), &object, cascade)?;
        self.drop_dependent_views(self.views_reading(table, column.id), &object, cascade)
    }

    /// Like [`Self::drop_views_of`], for the primary key of a table.
    pub(super) fn drop_views_of_key(&mut self, table: &TableDesc, cascade: bool) -> Result<()> {
        let mut views = self.views_using(table.id);
        views.retain(|it| it.query().is_some_and(|it| it.grouping_keys.contains(&table.id)));
        let object = format!("constraint {} on {}", table.primary.name, table.described());
        let policies = self.policies_using(table.id, |it| it.grouping_keys.contains(&table.id));
        self.drop_policies(policies, &object, cascade)?;
        self.drop_dependent_views(views, &object, cascade)
    }

    fn drop_dependent_views(
        &mut self,
        views: Vec<&'a TableDesc>,
        object: &str,
        cascade: bool,
    ) -> Result<()> {
        let mut open: Vec<_> = views.into_iter().rev().map(|it| (it, object.to_owned())).collect();
        let (mut seen, mut lines) = (BTreeSet::new(), Vec::new());
        while let Some((view, required)) = open.pop() {
            if !seen.insert(view.id) {
                continue;
            }
            let own = view.described();
            open.extend(self.views_using(view.id).into_iter().rev().map(|it| (it, own.clone())));
            if cascade {
                self.notices.push(format!("drop cascades to {own}"));
                self.remove_view(view);
                self.drop_policies(self.policies_using(view.id, |_| true), &own, true)?;
            } else {
                lines.push(format!("{own} depends on {required}"));
            }
        }
        if lines.is_empty() { Ok(()) } else { Err(dependents_error(object, &lines)) }
    }

    /// Fails if a view reads a column whose type is about to change.
    pub(super) fn check_unread(&self, table: &TableDesc, column: &ColumnDesc) -> Result<()> {
        if let Some((owner, policy)) = self.policies_reading(table, column.id).first() {
            let message = "cannot alter type of a column used in a policy definition";
            let detail =
                format!("{} depends on column \"{}\"", policy.described(owner), column.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        }
        let Some(view) = self.views_reading(table, column.id).into_iter().next() else {
            return Ok(());
        };
        let message = "cannot alter type of a column used by a view or rule";
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(format!(
            "rule _RETURN on {} depends on column \"{}\"",
            view.described(),
            column.name
        )))
    }
}
