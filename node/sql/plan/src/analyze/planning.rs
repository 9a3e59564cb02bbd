//! The hand-over of logical plans to the optimizer.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crdb_value::Result;

use super::raw::Raw;
use super::{AnalysisContext, Analyzer};
use crate::logical::{
    ColumnId, Item, ItemKind, Node, Op, Query, SharedQuery, Slot, Source, Subplan,
};
use crate::optimize::{PlannedQuery, Settings, plan_items, plan_query};
use crate::physical::{ApplyItem, QueryPlan};

impl<'a> Analyzer<'a> {
    fn optimizer_settings(&self) -> Settings<'a> {
        let is_enabled = self.info.env.vars.get("enable_optimizer") != Ok("off");
        let AnalysisContext { env, limits, interrupt, .. } = self.info;
        Settings { env, limits, interrupt, is_enabled, values: self.values }
    }

    /// Returns the shared queries that `trees` read, also through each other. A statement with many
    /// parts must not plan all of them again for each.
    fn shared_for<'t>(&'t self, mut trees: Vec<&'t Subplan>) -> BTreeMap<usize, SharedQuery> {
        let mut found = BTreeMap::new();
        while let Some(tree) = trees.pop().filter(|_| !self.shared_queries.is_empty()) {
            tree.node.each_node(&mut |node| {
                let numbers = match node {
                    Node::Source { source: Source::Shared { number, .. }, .. } => {
                        std::slice::from_ref(number)
                    }
                    Node::Unary(Op::Scope(numbers), _) => numbers,
                    _ => &[],
                };
                for number in numbers {
                    if let (Some(query), Entry::Vacant(entry)) =
                        (self.shared_queries.get(number), found.entry(*number))
                    {
                        entry.insert(query.clone());
                        trees.push(&query.plan);
                    }
                }
            });
        }
        found
    }

    /// `items` are planned beside the query, and may read its shared queries.
    fn query_of(
        &self,
        root: Subplan,
        first_slot: usize,
        slots: Vec<Slot>,
        items: &[Item],
    ) -> Query {
        let of_items = items.iter().filter_map(|it| match &it.kind {
            ItemKind::Subquery(_, plan) => Some(plan),
            _ => None,
        });
        let of_slots = slots.iter().filter_map(|it| it.plan.as_ref());
        let shared = self.shared_for([&root].into_iter().chain(of_slots).chain(of_items).collect());
        let (has_other_readers, interrupt) = (self.has_separate_parts, self.info.interrupt.clone());
        Query { root, first_slot, slots, shared, has_other_readers, interrupt }
    }

    /// Plans a query together with the uncorrelated subqueries that were collected so far.
    pub(super) fn finish(&mut self, root: Subplan) -> Result<QueryPlan> {
        let (first_slot, slots) = (self.taken_slots, std::mem::take(&mut self.slots));
        self.taken_slots += slots.len();
        let query = self.query_of(root, first_slot, slots, &[]);
        let PlannedQuery { root, slots, rows, parameters } =
            plan_query(self.optimizer_settings(), query, &mut self.ids, self.trace.as_mut())?;
        self.parameters = self.parameters.max(parameters);
        Ok(QueryPlan { slots, root, rows, locks: self.locks, locks_rows: self.locks_rows })
    }

    /// Plans the subqueries and calls of expressions that a write evaluates for each row. Their
    /// columns are appended to the row's `layout`.
    pub(super) fn row_items<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e mut Raw>,
        layout: &mut Vec<ColumnId>,
    ) -> Result<Vec<ApplyItem>> {
        let items = self.extract_items(exprs)?;
        if items.is_empty() {
            return Ok(Vec::new());
        }
        self.has_separate_parts |= items.iter().any(|it| matches!(it.kind, ItemKind::Subquery(..)));
        let root = Subplan { node: Node::default(), columns: Vec::new() };
        let query = self.query_of(root, self.taken_slots + self.slots.len(), Vec::new(), &items);
        plan_items(self.optimizer_settings(), (items, layout), query, &mut self.ids)
    }
}
