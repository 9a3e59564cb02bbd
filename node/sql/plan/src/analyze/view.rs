//! The expansion of a view in FROM into the plan of its query.

use crdb_sql_catalog::{RunAs, TableDesc, ViewDesc};
use crdb_value::cast::CastContext;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::context::AnalysisContext;
use super::raw::{Raw, Typed};
use super::scope::Relation;
use crate::logical::{ColumnId, Op, Subplan};
use crate::physical::Column;

/// The state of the expansion of a statement's views.
#[derive(Clone, Default)]
pub(super) struct Expansion {
    /// The views, and the tables with policies, whose texts are being analyzed, outermost first.
    pub(super) open: Vec<u64>,
    /// Whether the text is only being defined, so that no policy applies.
    pub(super) is_definition: bool,
    /// The size of the queries so far.
    bytes: usize,
    /// The number of USING columns so far whose type is wider than that of their left side.
    pub(super) widened_columns: usize,
}

impl Analyzer<'_> {
    /// Plans the rows of a view. Also returns their types, if these replace the declared ones.
    pub(super) fn view_plan(
        &mut self,
        table: &TableDesc,
        view: &ViewDesc,
    ) -> Result<(Subplan, Vec<SqlType>)> {
        if self.views.open.contains(&table.id) {
            let message =
                format!("infinite recursion detected in rules for relation \"{}\"", table.name);
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        let run_as = match view.runs_as_invoker {
            true => RunAs::Invoker,
            false => RunAs::Owner { view: table.id, role: table.acl.owner() },
        };
        let widened_columns = self.views.widened_columns;
        let Relation { mut plan, columns } =
            self.view_relation((table.id, table.database), view, run_as)?;
        if view.is_barrier {
            plan.node = plan.node.then(Op::Barrier);
        }
        let pairs = || columns.iter().zip(&table.columns);
        if columns.len() != table.columns.len() {
            return Err(SqlError::internal(format!("view \"{}\" has other columns", table.name)));
        }
        if pairs().all(|(found, declared)| found.ty == declared.spec.ty) {
            return Ok((plan, Vec::new()));
        }
        // 0.1 declared the left type for a USING column, but returned the right side's values as
        // they were. A cast would round them.
        if self.views.widened_columns > widened_columns {
            return Ok((plan, columns.iter().map(|it| it.ty).collect()));
        }
        // A later release may give an expression another type.
        let cast = |(id, (found, declared)): (ColumnId, (&Column, SqlType))| {
            let value = Typed::new(Raw::Column(id), found.ty);
            self.coerce(value, TypeSpec::plain(declared), CastContext::Assignment)
        };
        let pairs = pairs().map(|(found, declared)| (found, declared.spec.ty));
        let exprs = plan.columns.into_iter().zip(pairs).map(cast).collect::<Result<_>>()?;
        Ok((self.computed(plan.node, exprs)?, Vec::new()))
    }

    fn check_expansion(&mut self, text: &ViewDesc) -> Result<()> {
        let limits = self.info.limits;
        self.views.bytes += text.query.len();
        let message = if self.views.open.len() >= limits.view_depth {
            format!("views can be nested at most {} deep", limits.view_depth)
        } else if self.views.bytes > limits.view_bytes {
            format!("the views of a statement can expand to at most {} bytes", limits.view_bytes)
        } else {
            return Ok(());
        };
        Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message))
    }

    /// Analyzes the query of a view, given with the ids of the view and its database.
    pub(super) fn view_relation(
        &mut self,
        (id, database): (u64, u64),
        view: &ViewDesc,
        run_as: RunAs,
    ) -> Result<Relation> {
        let catalog = self.snapshot;
        let query = catalog
            .view_query(view, catalog.database_by_id(database).map(|it| it.name.as_str()))?;
        let locked = self.locked.clone();
        self.expand(id, view, run_as, |inner| {
            inner.locked = locked;
            inner.top_query(&query)
        })
    }

    /// Analyzes a text that the relation `id` stores: in its own dialect, with the rights of
    /// `run_as`, and apart from the statement's names.
    pub(super) fn expand<T>(
        &mut self,
        id: u64,
        text: &ViewDesc,
        run_as: RunAs,
        analyze: impl FnOnce(&mut Analyzer<'_>) -> Result<T>,
    ) -> Result<T> {
        self.check_expansion(text)?;
        let mut env = self.info.env.clone();
        env.set_dialect(text.dialect());
        let mut inner = Analyzer {
            run_as,
            ..Analyzer::new(AnalysisContext { env: &env, ..self.info }, self.snapshot, Vec::new())
        };
        self.views.open.push(id);
        inner.swap_statement_state(self);
        let analyzed = analyze(&mut inner);
        inner.swap_statement_state(self);
        self.views.open.pop();
        self.volatile |= inner.volatile;
        self.effects += inner.effects;
        self.locks |= inner.locks;
        self.locks_rows |= inner.locks_rows;
        // The positions are those of a text that the client has not seen.
        analyzed.map_err(SqlError::without_position)
    }

    /// Exchanges the state that all parts of a statement share.
    fn swap_statement_state(&mut self, other: &mut Analyzer<'_>) {
        use std::mem::swap;
        swap(&mut self.views, &mut other.views);
        swap(&mut self.slots, &mut other.slots);
        swap(&mut self.taken_slots, &mut other.taken_slots);
        swap(&mut self.ids, &mut other.ids);
        swap(&mut self.shared, &mut other.shared);
        swap(&mut self.shared_queries, &mut other.shared_queries);
        swap(&mut self.records, &mut other.records);
        swap(&mut self.needs, &mut other.needs);
        swap(&mut self.uses, &mut other.uses);
        swap(&mut self.folded_bytes, &mut other.folded_bytes);
        swap(&mut self.terms, &mut other.terms);
        swap(&mut self.window_terms, &mut other.window_terms);
    }
}

/// Returns the error for a statement that would write the rows of a view.
pub(super) fn view_write_error(view: &str) -> SqlError {
    SqlError::unsupported(format!("writing to the view \"{view}\""))
        .with_hint("Write to its tables.")
}
