//! Analysis of MERGE.
//!
//! The query joins the source to the target, chooses each row's action, and locks the target rows
//! that have one. The executor then evaluates only the values of the chosen action.
//!
//! ```text
//! source [LEFT] JOIN target ─▶ CASE of the WHEN conditions ─▶ filter ─▶ lock
//! ```

use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::acl::{DELETE, INSERT, SELECT, UPDATE};
use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::effects::defer_subqueries;
use super::join::check_aliases;
use super::raw::{Raw, Typed, lower, read_columns};
use super::row_security::PolicyUse;
use super::rules::Changes;
use super::scope::{Clause, Place, Scope, rename_scope, table_scope};
use super::sequence_calls::Calls;
use super::write::{Output, check_width, column_ids, identity_overrides, insert_targets};
use crate::logical::{ColumnId, Join, Locking, Node, Op, Subplan};
use crate::optimize::bind_to;
use crate::physical::{
    JoinKind, MergeAction, MergeChecks, MergePlan, MergeValues, RowLock, StatementPlan,
};

/// An action whose values are analyzed, each with the position of its column.
enum Action {
    Insert(Vec<(usize, Raw)>),
    Update(Vec<(usize, Raw)>),
    Delete,
}

impl Action {
    fn values(&self) -> &[(usize, Raw)] {
        match self {
            Self::Insert(values) | Self::Update(values) => values,
            Self::Delete => &[],
        }
    }
}

/// The WHEN MATCHED or the WHEN NOT MATCHED clauses, as an expression for an action's number.
#[derive(Default)]
struct Choice {
    /// The condition of each clause with its action, which is `None` for DO NOTHING.
    conditional: Vec<(Raw, Option<i64>)>,
    otherwise: Option<i64>,
}

impl Choice {
    fn actions(&self) -> impl Iterator<Item = Option<i64>> {
        self.conditional.iter().map(|(_, action)| *action).chain([self.otherwise])
    }

    fn into_expr(self) -> Raw {
        let number = |action: Option<i64>| Raw::Const(action.map_or(Datum::Null, Datum::Int));
        if self.conditional.is_empty() {
            return number(self.otherwise);
        }
        let branches = self.conditional.into_iter().map(|(when, action)| (when, number(action)));
        Raw::Case { branches: branches.collect(), otherwise: Box::new(number(self.otherwise)) }
    }
}

/// The analyzed WHEN clauses.
#[derive(Default)]
struct Clauses {
    matched: Choice,
    unmatched: Choice,
    actions: Vec<Action>,
    /// The calls of the values of the actions.
    calls: Calls,
}

/// Fails if the source is a table with the target's name, even in another schema.
fn check_source_name(merge: &ast::Merge) -> Result<()> {
    fn name(table: &ast::TableRef) -> &str {
        table.alias.as_ref().map_or(table.name.last(), |it| &it.name).as_str()
    }
    match &merge.source {
        ast::TableExpr::Table(source) if name(source) == name(&merge.table) => {
            let message = format!("table name \"{}\" specified more than once", name(source));
            Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message).with_hint("Give one an alias."))
        }
        _ => Ok(()),
    }
}

fn changes(table: &TableDesc, actions: &[Action]) -> Changes {
    let updates = actions.iter().filter(|it| matches!(it, Action::Update(_)));
    Changes {
        inserts: actions.iter().any(|it| matches!(it, Action::Insert(_))),
        deletes: actions.iter().any(|it| matches!(it, Action::Delete)),
        ..Changes::update(table, updates.flat_map(Action::values).map(|(at, _)| *at))
    }
}

impl Analyzer<'_> {
    pub(super) fn merge(&mut self, merge: &ast::Merge) -> Result<Output> {
        let scoped = self.with(merge.with.as_ref())?;
        let plan = self.merge_plan(merge);
        if scoped {
            self.ctes.pop();
        }
        Ok((StatementPlan::Merge(Box::new(plan?)), None))
    }

    /// Resolves the target table. The privileges on it are those of the actions.
    fn merge_target(&mut self, name: &ast::ObjectName) -> Result<(Arc<TableDesc>, Place)> {
        let (table, place) = self.writable_table(name, false).map_err(|error| {
            if error.code != SqlState::WRONG_OBJECT_TYPE {
                return error;
            }
            let message = format!("cannot execute MERGE on relation \"{}\"", name.last().value);
            SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        })?;
        let table = table.require(&mut self.needs, self.run_as, 0);
        if table.is_partitioned_table() {
            return Err(SqlError::unsupported("MERGE into a partitioned table")
                .with_hint("Merge into its partitions, or use INSERT ... ON CONFLICT."));
        }
        Ok((Arc::clone(table), place))
    }

    fn merge_plan(&mut self, merge: &ast::Merge) -> Result<MergePlan> {
        let (table, place) = self.merge_target(&merge.table.name)?;
        let mut scan = self.scan_of(&table, &merge.table)?;
        let mut scope = table_scope(&table, &place, scan.columns());
        rename_scope(&mut scope, merge.table.alias.as_ref().map(|it| &it.name));
        let (source, mut source_scope) = self.from(std::slice::from_ref(&merge.source))?;
        check_aliases(&scope, &source_scope)?;
        if self.dialect.rules().has_postgres_restrictions {
            check_source_name(merge)?;
        }
        scope.columns.extend(source_scope.columns.iter().cloned());

        let on = self.join_condition(&mut scope, &merge.condition)?;
        let Clauses { matched, unmatched, actions, calls } =
            self.merge_clauses(&table, &merge.clauses, (&mut scope, &mut source_scope))?;
        self.need_reads(&source_scope.columns);
        let does_nothing = |it: &ast::MergeClause| matches!(it.action, ast::MergeAction::Nothing);
        let reads = self.reads_target(&table, &scope) || merge.clauses.iter().any(does_nothing);

        let changes_matches = matched.actions().any(|it| it.is_some());
        let skips_matches = matched.actions().any(|it| it.is_none());
        scan.source.lock = changes_matches.then_some(RowLock::WRITE);
        let (first, target_columns) = (scan.first, scan.columns());
        let target = self.secure_scan(scan, if reads { &[PolicyUse::SELECT] } else { &[] })?;
        let mut choice = matched.into_expr();
        let mut kind = JoinKind::Inner;
        if merge.clauses.iter().any(|it| !it.is_matched) {
            let key = table.primary.key.first();
            let key = key.ok_or_else(|| SqlError::internal("a table has no primary key"))?;
            let is_unmatched = Raw::IsNull(Box::new(Raw::Column(first + key.column)), false);
            let branches = vec![(is_unmatched, unmatched.into_expr())];
            (kind, choice) = (JoinKind::Left, Raw::Case { branches, otherwise: Box::new(choice) });
        }
        let joined = self.join_on(Join::new(kind, source, target, Vec::new()), on)?;
        let (mut node, action) = self.choose_action(joined, choice)?;

        let (mut layout, mut read) =
            (Vec::new(), read_columns(actions.iter().flat_map(Action::values).map(|(_, e)| e)));
        if changes_matches {
            if skips_matches {
                let has_action = Expr::IsNull(Box::new(Expr::Column(action)), true);
                node = node.then(Op::Filter(vec![has_action]));
            }
            let scans = vec![Expr::Column(first)];
            node = node.then(Op::Lock(Locking { scans, has_limit: false, must_spill: true }));
            read.retain(|id| !target_columns.contains(id));
            layout.extend(target_columns);
        }
        let action_column = layout.len();
        layout.extend([action].into_iter().chain(read));

        let changes = changes(&table, &actions);
        let checks = self.merge_checks(&table, &changes, reads)?;
        let (mark, first_slot) = (self.calls.len(), self.slots.len());
        let actions = actions.into_iter().map(|it| self.plan_action(&table, it, &layout));
        let actions = actions.collect::<Result<_>>()?;
        self.check_merge_calls(&node, &calls.with(&self.calls_since(mark)), first_slot)?;
        let rules = self.write_rules(&table, changes)?;
        // Last, because the actions and checks may add subqueries.
        let query = self.finish(Subplan { node, columns: layout })?;
        Ok(MergePlan { table, rules, query, action_column, actions, checks })
    }

    /// Adds the column with the number of each row's action. Behind the barrier, a condition that
    /// can fail sees only the rows that the join returns.
    fn choose_action(&mut self, joined: Node, mut choice: Raw) -> Result<(Node, ColumnId)> {
        let node = self.plan_subqueries(joined.then(Op::Barrier), [&mut choice])?;
        let action = self.ids.add();
        Ok((node.then(Op::Compute(vec![(action, lower(choice)?)])), action))
    }

    /// Analyzes the WHEN clauses, and records their privileges. Those for unmatched rows see only
    /// the scope of the source.
    fn merge_clauses(
        &mut self,
        table: &TableDesc,
        written: &[ast::MergeClause],
        (both, source): (&mut Scope, &mut Scope),
    ) -> Result<Clauses> {
        let (mut clauses, mut count) = (Clauses::default(), 0);
        for ast::MergeClause { is_matched, condition, action } in written {
            let (scope, choice) = match is_matched {
                true => (&mut *both, &mut clauses.matched),
                false => (&mut *source, &mut clauses.unmatched),
            };
            let clause = Clause::Plain("MERGE WHEN conditions");
            let condition = condition.as_ref().map(|e| self.condition(scope, e, clause, "WHEN"));
            let condition = condition.transpose()?;
            let mark = self.calls.len();
            let (privilege, columns, action) = match action {
                ast::MergeAction::Insert(insert) => {
                    let (columns, action) = self.merge_insert(table, scope, insert)?;
                    (INSERT, columns, Some(action))
                }
                ast::MergeAction::Update(assignments) => {
                    let sets = self.assignments(table, scope, assignments)?;
                    (UPDATE, sets.iter().map(|(at, _)| *at).collect(), Some(Action::Update(sets)))
                }
                ast::MergeAction::Delete => (DELETE, Vec::new(), Some(Action::Delete)),
                ast::MergeAction::Nothing => (SELECT, Vec::new(), None),
            };
            clauses.calls = clauses.calls.with(&self.calls_since(mark));
            let need = (self.run_as, table.id, privilege);
            self.needs.add_relation(need, column_ids(table, &columns));
            let number = action.is_some().then_some(count);
            count += i64::from(action.is_some());
            clauses.actions.extend(action);
            match condition {
                Some(condition) => choice.conditional.push((condition, number)),
                None => choice.otherwise = number,
            }
        }
        Ok(clauses)
    }

    /// Analyzes an INSERT action. Also returns the columns that it lists, including with DEFAULT.
    fn merge_insert(
        &mut self,
        table: &TableDesc,
        scope: &mut Scope,
        insert: &ast::MergeInsert,
    ) -> Result<(Vec<usize>, Action)> {
        let (mut targets, mark) = (insert_targets(&insert.columns, table)?, self.calls.len());
        let mut values: Vec<Option<(Typed, ast::Pos)>> = Vec::new();
        for e in &insert.values {
            if matches!(e, ast::Expr::Default(_)) {
                values.push(None);
                continue;
            }
            let column = targets.get(values.len()).and_then(|at| table.columns.get(*at));
            let wanted =
                (column.map_or(SqlType::Unknown, |it| it.spec.ty), CastContext::Assignment);
            let value = self.expr_for(scope, e, wanted, Clause::Plain("VALUES"))?;
            if matches!(e, ast::Expr::Field { field, .. } if field.value == ast::ALL_FIELDS) {
                values.extend(self.fields(value)?.into_iter().map(|(_, it)| Some((it, e.pos()))));
            } else {
                values.push(Some((value, e.pos())));
            }
        }
        check_width(values.len(), &mut targets, !insert.columns.is_empty())?;
        let is_default = |nth: usize| values.get(nth).is_none_or(Option::is_none);
        let ignored = identity_overrides(insert.overriding, table, &targets, is_default)?;
        let mut sets = Vec::new();
        for (at, value) in targets.iter().zip(values) {
            let Some((column, (value, pos))) = table.columns.get(*at).zip(value) else { continue };
            let value = self.assign(value, column).map_err(|error| {
                if error.fields().position.is_some() { error } else { error.with_position(pos.0) }
            })?;
            sets.extend((!ignored.contains(at)).then_some((*at, value)));
        }
        if self.has_postgres_overloads() && !self.calls_since(mark).is_empty() {
            // The calls of the defaults take their turns among those of the values.
            let given = Vec::from_iter(sets.iter().map(|(at, _)| *at));
            sets.extend(self.sequence_defaults(table, &given)?.0);
        }
        Ok((targets, Action::Insert(sets)))
    }

    /// Plans an action for query rows with this layout.
    fn plan_action(
        &mut self,
        table: &TableDesc,
        action: Action,
        layout: &[ColumnId],
    ) -> Result<MergeAction> {
        Ok(match action {
            Action::Insert(sets) => {
                let (values, mut defaults) = (self.plan_values(sets, layout)?, Vec::new());
                for (at, column) in table.columns.iter().enumerate() {
                    defaults.push(match values.has_column(at) {
                        true => None,
                        false => self.column_default(table, column)?,
                    });
                }
                MergeAction::Insert(values, defaults)
            }
            Action::Update(sets) => MergeAction::Update(self.plan_values(sets, layout)?),
            Action::Delete => MergeAction::Delete,
        })
    }

    fn plan_values(
        &mut self,
        mut sets: Vec<(usize, Raw)>,
        layout: &[ColumnId],
    ) -> Result<MergeValues> {
        // PostgreSQL evaluates them in the order of the table's columns.
        sets.sort_by_key(|(at, _)| *at);
        if self.has_postgres_overloads() {
            defer_subqueries(sets.iter_mut().map(|(_, e)| e))?;
        }
        let mut layout = layout.to_vec();
        let subqueries = self.row_items(sets.iter_mut().map(|(_, e)| e), &mut layout)?;
        let sets = sets.into_iter().map(|(at, e)| Ok((at, bind_to(lower(e)?, &layout)?)));
        Ok(MergeValues { subqueries, sets: sets.collect::<Result<_>>()? })
    }

    /// Plans the policies of the actions. Only those for SELECT hide rows; the others fail the
    /// statement.
    fn merge_checks(
        &mut self,
        table: &Arc<TableDesc>,
        changes: &Changes,
        reads: bool,
    ) -> Result<MergeChecks> {
        let (is_staged, updates) = (self.staged.is_some(), !changes.columns.is_empty());
        let mut plan = |applies: bool, uses: &[PolicyUse]| match applies {
            true => self.policy_checks(table, uses),
            false => Ok(Vec::new()),
        };
        let checks = MergeChecks {
            inserted: plan(changes.inserts, &[PolicyUse::INSERTED])?,
            before_update: plan(updates, &[PolicyUse::UPDATE])?,
            after_update: plan(updates, &PolicyUse::UPDATED.with_reads(reads))?,
            deleted: plan(changes.deletes, &[PolicyUse::DELETE])?,
        };
        // All checks run before the first write, so they need no staging.
        self.staged.take_if(|_| !is_staged);
        Ok(checks)
    }
}
