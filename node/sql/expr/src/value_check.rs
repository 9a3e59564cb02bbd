//! The constraints of domains, also those of the elements and fields inside a value.

use std::any::Any;
use std::sync::Arc;

use crdb_value::{Datum, Result, SqlError, SqlState};

use super::context::Constraint;
use super::{EvalCtx, Expr};

/// The constraints that the values of one declared type have to satisfy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ValueCheck {
    /// The name of the domain, for messages.
    pub domain: String,
    pub not_null: bool,
    /// The CHECK constraints with their names, over a row that consists of the value.
    pub conditions: Vec<(String, Expr)>,
    /// The check of each element of an array.
    pub elements: Option<Arc<Self>>,
    /// The checks of the fields of a composite value, by position.
    pub fields: Vec<(usize, Arc<Self>)>,
    /// Whether any condition depends on more than the value.
    pub is_mutable: bool,
}

// Expressions compare floats by their bits, so each is equal to itself.
impl Eq for ValueCheck {}

impl ValueCheck {
    /// Whether every value passes.
    pub fn is_empty(&self) -> bool {
        !self.not_null
            && self.conditions.is_empty()
            && self.elements.is_none()
            && self.fields.is_empty()
    }
}

impl Constraint for ValueCheck {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref::<Self>().is_some_and(|other| self == other)
    }

    fn verify(&self, ctx: &EvalCtx<'_>, value: &Datum) -> Result<()> {
        let domain = &self.domain;
        match (value, &self.elements) {
            (Datum::Null, _) if self.not_null => {
                let message = format!("domain {domain} does not allow null values");
                return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message));
            }
            (Datum::Array(array), Some(check)) => {
                array.items.iter().try_for_each(|it| check.verify(ctx, it))?;
            }
            (Datum::Record(record), _) => {
                for (at, check) in &self.fields {
                    check.verify(ctx, record.values.get(*at).unwrap_or(&Datum::Null))?;
                }
            }
            _ => {}
        }
        for (name, condition) in &self.conditions {
            if condition.eval(ctx, std::slice::from_ref(value))?.as_bool() == Some(false) {
                let message =
                    format!("value for domain {domain} violates check constraint \"{name}\"");
                return Err(SqlError::new(SqlState::CHECK_VIOLATION, message).with_constraint(name));
            }
        }
        Ok(())
    }
}
