//! The plans of whole statements.

use super::merge::MergePlan;
use super::query::{QueryPlan, SlotPlan};
use super::write::{DeletePlan, InsertPlan, UpdatePlan, WriteRules};

/// The plan of a statement.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most plans are queries")]
pub enum StatementPlan {
    Query(QueryPlan),
    Insert(Box<InsertPlan>),
    Update(Box<UpdatePlan>),
    Delete(Box<DeletePlan>),
    Merge(Box<MergePlan>),
    /// A statement whose writes are staged until all its reads are done.
    Staged(Box<StagedPlan>),
    /// EXPLAIN, which describes the plan without running it.
    Explain(Box<Explain>),
    /// EXPLAIN ANALYZE, which runs the statement.
    ExplainAnalyze(Box<Explain>),
    /// A statement that the session executes directly from its syntax tree.
    Utility,
}

/// A statement under EXPLAIN.
#[derive(Clone, Debug)]
pub struct Explain {
    pub plan: StatementPlan,
    pub format: ExplainFormat,
    /// The lines that the option REWRITES shows instead of the plan.
    pub rewrites: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplainFormat {
    Text,
    Json,
    /// The same as a value of the type `json`.
    JsonText,
}

/// A statement that must not see its own writes, such as one with writes in WITH.
#[derive(Clone, Debug)]
pub struct StagedPlan {
    /// The writes of the WITH clause in their order, and then the main statement.
    pub parts: Vec<StagedPart>,
}

/// A query or a write within a [`StagedPlan`].
#[derive(Clone, Debug)]
pub struct StagedPart {
    /// The uncorrelated subqueries to run first. Later parts may read them too.
    pub slots: Vec<SlotPlan>,
    pub plan: StatementPlan,
    /// The number of the `Plan::Shared` that reads its rows, or `None` for the main statement.
    pub number: Option<usize>,
}

impl StatementPlan {
    /// Returns the plan that runs: this one, or the one under EXPLAIN ANALYZE.
    pub(crate) fn executed(&self) -> &Self {
        if let Self::ExplainAnalyze(it) = self { &it.plan } else { self }
    }

    /// Returns the main statement of the plan that runs.
    pub fn main(&self) -> &Self {
        match self.executed() {
            plan @ Self::Staged(staged) => staged.parts.last().map_or(plan, |part| &part.plan),
            plan => plan,
        }
    }

    /// Lists the rules of each INSERT, UPDATE, DELETE and MERGE that the statement runs.
    pub fn writes(&self) -> impl Iterator<Item = &WriteRules> {
        let plan = self.executed();
        let parts = if let Self::Staged(staged) = plan { staged.parts.as_slice() } else { &[] };
        parts.iter().map(|part| &part.plan).chain([plan]).filter_map(|plan| match plan {
            Self::Insert(plan) => Some(&plan.rules),
            Self::Update(plan) => Some(&plan.rules),
            Self::Delete(plan) => Some(&plan.rules),
            Self::Merge(plan) => Some(&plan.rules),
            _ => None,
        })
    }
}
