//! The operations of the workload.

use serde::Serialize;

use super::audit::Observation;
use super::model::Cascade;
use super::schema::Object;
use super::writes::Write;

/// An operation of the constraints workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Op {
    /// Runs a write as an implicit transaction.
    Statement(Write),
    /// Runs writes in a transaction at the run's isolation level.
    Transaction(Vec<Write>),
    /// Tries a cascade, and records how its effect differs from the model's.
    Cascade(Cascade, Option<String>),
    /// Adds an index or a constraint.
    Add {
        /// The index or constraint.
        object: Object,
        /// Whether violating rows are corrected first.
        repair: bool,
    },
    /// Adds a constraint as NOT VALID.
    AddNotValid(Object),
    /// Validates a constraint.
    Validate {
        /// The constraint.
        object: Object,
        /// Whether violating rows are corrected first.
        repair: bool,
    },
    /// Drops an index or a constraint if it exists.
    Drop(Object),
    /// Reads all tables and indexes at one timestamp.
    Audit {
        /// The objects to examine.
        objects: Vec<Object>,
        /// The state of each.
        seen: Vec<Observation>,
    },
}

impl Op {
    pub(super) fn audit(objects: impl Iterator<Item = Object>) -> Op {
        Op::Audit { objects: Object::permanent().chain(objects).collect(), seen: Vec::new() }
    }

    /// Returns the object of a schema change.
    pub(super) fn object(&self) -> Option<Object> {
        match *self {
            Op::Add { object, .. }
            | Op::AddNotValid(object)
            | Op::Validate { object, .. }
            | Op::Drop(object) => Some(object),
            Op::Statement(_) | Op::Transaction(_) | Op::Cascade(..) | Op::Audit { .. } => None,
        }
    }
}
