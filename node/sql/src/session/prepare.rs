//! Statements on their way to a plan: analyzed against a version of the catalog, and kept for
//! a session that sends the same text while that version holds.

use std::sync::Arc;

use crdb_sqlfront::ast::Statement;
use crdb_sqlfront::{Parsed, Template};
use crdb_value::{Datum, Result, Retry, SqlError, SqlState, SqlType};
use parking_lot::Mutex;

use super::{CancelFlag, Session, TransactionStatus, control, ranges, text_of};
use crate::activity::Text;
use crate::analyze;
use crate::analyze::Analyzed;
use crate::catalog::Snapshot;
use crate::plan::{CachedPlan, Column, Prepared, StatementPlan};
use crate::tables::show::show_columns;

/// Version of a plan that the catalog has nothing to do with.
const ANY_VERSION: u64 = 0;

impl Session {
    /// Analyzes a statement. `param_oids` are the types the client gave for `$1`, `$2`, ...; 0 asks
    /// to infer.
    pub async fn prepare(&mut self, parsed: &Arc<Parsed>, param_oids: &[u32]) -> Result<Prepared> {
        let _listed = self.listed(Text::Parsed(Arc::clone(parsed)), true);
        let prepared = self.try_prepare(parsed, param_oids).await;
        if prepared.is_err() {
            self.fail().await;
        }
        prepared
    }

    pub(super) async fn try_prepare(
        &mut self,
        parsed: &Arc<Parsed>,
        param_oids: &[u32],
    ) -> Result<Prepared> {
        self.check_usable(&parsed.statement)?;
        // A transaction can be ended also when the catalog cannot be read.
        if control::is_control(&parsed.statement) {
            let plan = CachedPlan {
                version: ANY_VERSION,
                settings: Arc::clone(&self.plan_settings),
                statement: StatementPlan::Utility,
            };
            return Ok(Prepared {
                parsed: Arc::clone(parsed),
                param_types: Vec::new(),
                columns: None,
                plan: Mutex::new(Arc::new(plan)),
                sent: None,
            });
        }
        let mut given = Vec::with_capacity(param_oids.len());
        for oid in param_oids {
            given.push(match oid {
                0 | 705 => None,
                oid => Some(SqlType::from_oid(*oid).ok_or_else(|| {
                    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unknown oid type: {oid}"))
                        .with_hint("Send the parameter as text with type 0.")
                })?),
            });
        }
        self.set_transaction_time(self.txn.as_ref().map(|open| open.micros));
        let as_of = self.prepared_as_of(&parsed.statement).await?;
        loop {
            let snapshot = self.begin_statement_at(as_of).await?;
            match self.analyze(&snapshot, parsed, &given) {
                Ok(prepared) => return Ok(prepared),
                Err(error) if error.retry == Some(Retry::Offline) => {
                    drop(snapshot);
                    self.wait_offline().await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) fn analyze(
        &self,
        snapshot: &Snapshot,
        parsed: &Arc<Parsed>,
        given: &[Option<SqlType>],
    ) -> Result<Prepared> {
        let placeholders = usize::from(parsed.placeholders);
        let Analyzed { plan, columns, params } =
            analyze::analyze(&self.info, snapshot, &parsed.statement, placeholders, given)?;
        let columns = match (&parsed.statement, columns) {
            (Statement::Show(show), _) => Some(show_columns(show)?),
            (other, None) => ranges::columns(other),
            (_, columns) => columns,
        };
        let most = self.info.node.limits.result_columns;
        if columns.as_ref().is_some_and(|columns| columns.len() > most) {
            let message = format!("results can have at most {most} columns");
            return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        let plan = CachedPlan {
            version: snapshot.version(),
            settings: Arc::clone(&self.plan_settings),
            statement: plan,
        };
        Ok(Prepared {
            parsed: Arc::clone(parsed),
            param_types: params,
            columns: columns.map(Arc::from),
            plan: Mutex::new(Arc::new(plan)),
            sent: None,
        })
    }

    /// Whether a plan still holds at a version of the catalog.
    pub(super) fn is_current(&self, version: u64, plan: &CachedPlan) -> bool {
        plan.version == version
            && (Arc::ptr_eq(&plan.settings, &self.plan_settings)
                || plan.settings == self.plan_settings)
    }

    /// The statement that a text was prepared as before, by whichever session of this node, if
    /// nothing it depends on has changed since. Saves parsing and analyzing it again.
    #[must_use]
    pub fn recall(&self, text: &str, param_oids: &[u32]) -> Option<Arc<Prepared>> {
        let node = &self.info.node;
        let found = node.plans.get(text, param_oids, &self.plan_settings)?;
        self.holds(&found.plan()).then_some(found)
    }

    /// The same for a text that differs from an earlier one only in the numbers of its conditions;
    /// returns those as the parameters.
    #[must_use]
    pub fn recall_template(&self, text: &str) -> Option<(Arc<Prepared>, Vec<Datum>)> {
        let (template, oids) = self.template(text)?;
        let found = self.recall(&template.text, &oids)?;
        let prepared = Prepared {
            parsed: Arc::clone(&found.parsed),
            param_types: found.param_types.clone(),
            columns: found.columns.clone(),
            plan: Mutex::new(found.plan()),
            sent: Some(text.trim().trim_end_matches(';').trim_end().into()),
        };
        Some((Arc::new(prepared), template.numbers.into_iter().map(Datum::Int).collect()))
    }

    /// Keeps the template of a text that was prepared just now. One that cannot be prepared is not
    /// kept, so that every error of analysis comes from a text as its client sent it.
    pub async fn keep_template(&mut self, text: &str) {
        let Some((template, oids)) = self.template(text) else { return };
        let parsed = crdb_sqlfront::parse(&template.text).ok().and_then(|mut all| all.pop());
        let Some(parsed) = parsed.filter(|parsed| !has_own_time(&parsed.statement)) else { return };
        if let Ok(prepared) = self.try_prepare(&Arc::new(parsed), &oids).await {
            self.keep(&template.text, &oids, &Arc::new(prepared));
        }
    }

    /// The template of a text that is short enough to be kept, and the types of its parameters.
    fn template(&self, text: &str) -> Option<(Template, Vec<u32>)> {
        let is_short = text.len() <= self.info.node.limits.plan_text_bytes;
        let template = is_short.then(|| Template::of(text))??;
        let oids = vec![SqlType::Int8.oid(); template.numbers.len()];
        Some((template, oids))
    }

    /// Whether a plan could run now.
    fn holds(&self, plan: &CachedPlan) -> bool {
        let catalog = self.info.node.catalog();
        let version = match self.txn_as_of().or_else(|| self.follower_read()) {
            _ if plan.version == ANY_VERSION => return true,
            None => Some(catalog.version()),
            Some(as_of) => catalog.version_at(as_of.timestamp),
        };
        version.is_some_and(|version| self.is_current(version, plan))
    }

    /// Whether a statement surely still is what its client was told when it was prepared; otherwise
    /// [`Self::revalidate`] tells.
    #[must_use]
    pub fn is_valid(&self, prepared: &Prepared) -> bool {
        let plan = prepared.plan();
        // What it reads at a time of its own is looked at when it runs.
        let own_time = has_own_time(&prepared.parsed.statement);
        matches!(plan.statement, StatementPlan::Utility)
            || own_time
            || self.status() == TransactionStatus::Failed
            || self.holds(&plan)
    }

    /// Plans a statement again after the catalog has changed. Fails if it no longer has the columns
    /// that its client was told.
    pub async fn revalidate(&mut self, prepared: &Prepared, cancel: &CancelFlag) -> Result<()> {
        let _listed = self.listed(text_of(prepared), true);
        self.set_transaction_time(self.txn.as_ref().map(|open| open.micros));
        self.plan_of(prepared, cancel, self.txn_as_of()).await.map(drop)
    }

    /// Keeps a statement for a session that sends the same text: one that is prepared now and is
    /// all there is in the text.
    pub fn keep(&self, text: &str, param_oids: &[u32], prepared: &Arc<Prepared>) {
        // The time that it reads at is another one at each execution, and so may be the catalog.
        if has_own_time(&prepared.parsed.statement) {
            return;
        }
        let plan = prepared.plan();
        // What else runs from the syntax tree is rare or quick to parse.
        if !matches!(plan.statement, StatementPlan::Utility) || plan.version == ANY_VERSION {
            self.info.node.plans.insert(text, param_oids, &plan.settings, prepared);
        }
    }
}

/// Whether a statement says AS OF SYSTEM TIME.
fn has_own_time(statement: &Statement) -> bool {
    matches!(statement, Statement::Query(query) if query.as_of.is_some())
}

/// Whether two results look the same to a client.
pub(super) fn same_shape(a: Option<&[Column]>, b: Option<&[Column]>) -> bool {
    match (a, b) {
        (None, None) => true,
        (Some(a), Some(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.ty == b.ty && a.name == b.name)
        }
        _ => false,
    }
}
