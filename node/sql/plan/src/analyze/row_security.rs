//! The enforcement of policies: as conditions on the rows that a statement reads, and as checks of
//! those that it writes.
//!
//! Invariant: no expression of the statement is evaluated on a hidden row, unless it can neither
//! fail nor have an effect. A scan tests its policy first, and a security barrier keeps other
//! conditions above a policy that needs operators of its own.

use std::sync::Arc;

use crdb_sql_catalog::policy::{Policy, PolicyCommand};
use crdb_sql_catalog::{POLICY_ROW, RunAs, TableDesc, ViewDesc};
use crdb_sqlfront::ast::{self, Visitor};
use crdb_value::{Datum, Result, SqlError, SqlState};

use super::Analyzer;
use super::raw::{Raw, lower, needs_apply};
use super::scope::{Clause, Place, Scope, rename_scope, table_scope};
use crate::logical::{ColumnId, Node, Op, TableScan};
use crate::optimize::bind_to;
use crate::physical::PolicyCheck;

/// The condition of a policy that counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Using,
    /// WITH CHECK, or USING if there is none.
    Check,
}

/// A use of a table's policies for one command.
#[derive(Clone, Copy)]
pub(super) struct PolicyUse(PolicyCommand, Side);

impl PolicyUse {
    pub(super) const SELECT: Self = Self(PolicyCommand::Select, Side::Using);
    pub(super) const UPDATE: Self = Self(PolicyCommand::Update, Side::Using);
    pub(super) const DELETE: Self = Self(PolicyCommand::Delete, Side::Using);
    pub(super) const INSERTED: Self = Self(PolicyCommand::Insert, Side::Check);
    pub(super) const UPDATED: Self = Self(PolicyCommand::Update, Side::Check);

    /// Lists this use, and that of the SELECT policies if the statement `reads` the rows too.
    pub(super) fn with_reads(self, reads: bool) -> Vec<Self> {
        [self].into_iter().chain(reads.then_some(Self::SELECT)).collect()
    }

    fn condition(self, policy: &Policy) -> Option<&ViewDesc> {
        let Self(command, side) = self;
        let check = policy.check.as_ref().filter(|_| side == Side::Check);
        let applies = [PolicyCommand::All, command].contains(&policy.command());
        check.or(policy.using.as_ref()).filter(|_| applies)
    }
}

/// Finds out whether an expression has a subquery.
struct Subqueries(bool);

impl Visitor for Subqueries {
    fn query(&mut self, _: &mut ast::Query) {
        self.0 = true;
    }
}

/// The row that a policy tests: its table, and the id of its first column.
type PolicyRow<'a> = (&'a Arc<TableDesc>, ColumnId);

/// Returns the scope in which the conditions of a table's policies are analyzed.
fn policy_scope((table, first): PolicyRow<'_>) -> Scope {
    let mut scope = table_scope(table, &Place::default(), first..);
    rename_scope(&mut scope, Some(&ast::Ident::synthetic(POLICY_ROW)));
    // The stored references have a qualifier, and a new column must not capture another name.
    scope.columns.iter_mut().for_each(|it| it.merged = true);
    scope
}

impl Analyzer<'_> {
    /// Lists the policies of a table that apply to the role which the text runs as. Returns `None`
    /// if that sees all rows.
    fn applied_policies<'t>(&mut self, table: &'t TableDesc) -> Option<Vec<&'t Policy>> {
        if !table.has_row_security() || self.views.is_definition {
            return None;
        }
        let applied = self.info.env.rights.running_as(self.run_as).policies(table.id);
        self.needs.add_policies(self.run_as, table.id, applied.clone());
        let oids = applied?;
        Some(table.policies().iter().filter(|it| oids.contains(&it.oid)).collect())
    }

    /// Analyzes the condition of a policy over the row of its table.
    fn policy_condition(&mut self, row: PolicyRow<'_>, stored: &ViewDesc) -> Result<Raw> {
        let (table, _) = row;
        let mut e = self.snapshot.policy_expr(table, stored)?;
        let mut subqueries = Subqueries(false);
        e.visit(&mut subqueries);
        if subqueries.0 && self.views.open.contains(&table.id) {
            let message =
                format!("infinite recursion detected in policy for relation \"{}\"", table.name);
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        let run_as = if self.run_as == RunAs::User { RunAs::Invoker } else { self.run_as };
        self.expand(table.id, stored, run_as, |inner| {
            inner.condition(&mut policy_scope(row), &e, Clause::Plain("policies"), "POLICY")
        })
    }

    /// Analyzes the conditions that a row must all satisfy: that of any permissive policy, and
    /// that of each restrictive one, which comes with its name.
    fn policy_conditions(
        &mut self,
        row: PolicyRow<'_>,
        policies: &[&Policy],
        used: PolicyUse,
    ) -> Result<Vec<(Option<String>, Raw)>> {
        let of_kind = |is_restrictive| {
            let policies = policies.iter().filter(move |it| it.is_restrictive == is_restrictive);
            policies.filter_map(move |it| Some((&it.name, used.condition(it)?)))
        };
        let mut any = None;
        for (_, stored) in of_kind(false) {
            let condition = self.policy_condition(row, stored)?;
            any = Some(match any {
                Some(earlier) => Raw::Or(Box::new(earlier), Box::new(condition)),
                None => condition,
            });
        }
        let Some(any) = any else { return Ok(vec![(None, Raw::Const(Datum::Bool(false)))]) };
        let mut conditions = vec![(None, any)];
        for (name, stored) in of_kind(true) {
            conditions.push((Some(name.clone()), self.policy_condition(row, stored)?));
        }
        Ok(conditions)
    }

    /// Restricts a new scan to the rows that the policies allow for all of `uses`.
    pub(super) fn secure_scan(&mut self, mut scan: TableScan, uses: &[PolicyUse]) -> Result<Node> {
        let table = Arc::clone(&scan.source.table);
        let policies = if uses.is_empty() { None } else { self.applied_policies(&table) };
        let Some(policies) = policies else { return Ok(Node::Scan(Box::new(scan))) };
        let mut parts = Vec::new();
        for used in uses {
            let conditions = self.policy_conditions((&table, scan.first), &policies, *used)?;
            conditions.into_iter().for_each(|(_, condition)| condition.conjuncts(&mut parts));
        }
        let (late, early): (Vec<Raw>, Vec<Raw>) = parts.into_iter().partition(needs_apply);
        scan.policy = Some(self.lower_all_uncorrelated(early, "policies")?);
        let plan = Node::Scan(Box::new(scan));
        match Raw::all_of(late) {
            Some(late) => Ok(self.filter(plan, late)?.then(Op::Barrier)),
            None => Ok(plan),
        }
    }

    /// Plans the checks of a row that a statement writes, or that it finds in conflict.
    pub(super) fn policy_checks(
        &mut self,
        table: &Arc<TableDesc>,
        uses: &[PolicyUse],
    ) -> Result<Vec<PolicyCheck>> {
        let Some(policies) = self.applied_policies(table) else { return Ok(Vec::new()) };
        let mut checks = Vec::new();
        let ids = self.ids.add_range(table.columns.len());
        for used in uses {
            for (name, mut condition) in
                self.policy_conditions((table, ids.start), &policies, *used)?
            {
                let mut layout = ids.clone().collect();
                let subqueries = self.row_items([&mut condition], &mut layout)?;
                checks.push(PolicyCheck {
                    name,
                    subqueries,
                    condition: bind_to(lower(condition)?, &layout)?,
                });
            }
        }
        // A subquery that runs for each row must not see the rows before it.
        let conditions = policies.iter().flat_map(|it| it.conditions());
        let mut read = conditions.flat_map(ViewDesc::read_relations);
        let may_reach_table = |id| {
            let other = self.snapshot.table_by_id(id);
            id == table.id || other.is_some_and(|it| it.is_view() || it.has_row_security())
        };
        if checks.iter().any(|it| !it.subqueries.is_empty()) && read.any(may_reach_table) {
            self.staged.get_or_insert_default();
        }
        Ok(checks)
    }

    /// Fails unless the stored form of a new condition can be analyzed.
    pub(super) fn check_stored_condition(
        &mut self,
        table: &Arc<TableDesc>,
        stored: &ViewDesc,
    ) -> Result<()> {
        let first = self.ids.add_range(table.columns.len()).start;
        let mut condition = self.policy_condition((table, first), stored)?;
        self.extract_items([&mut condition])?;
        lower(condition).map(drop)
    }
}
