//! The interruption of planning, which is synchronous and can take long for a large statement.

use std::fmt;
use std::sync::{Arc, OnceLock};

use crdb_value::{Result, SqlError};

/// The check by which planning learns that it must stop. Once it has failed, it fails for good, so
/// a step that cannot fail may skip its work and leave the error to the next check.
#[derive(Clone)]
pub struct Interrupt(Option<Arc<State<Check>>>);

type Check = dyn Fn() -> Result<()> + Send + Sync;

struct State<F: ?Sized> {
    error: OnceLock<SqlError>,
    check: F,
}

impl Interrupt {
    /// Creates an interrupt that is raised when `check` first fails.
    pub fn new(check: impl Fn() -> Result<()> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(State { error: OnceLock::new(), check })))
    }

    /// Returns an interrupt that is never raised.
    pub fn never() -> &'static Self {
        static NEVER: Interrupt = Interrupt(None);
        &NEVER
    }

    /// Whether an earlier check has failed.
    pub fn was_raised(&self) -> bool {
        self.0.as_ref().is_some_and(|it| it.error.get().is_some())
    }

    pub(crate) fn check(&self) -> Result<()> {
        let Some(state) = &self.0 else { return Ok(()) };
        match state.error.get() {
            Some(error) => Err(error.clone()),
            None => (state.check)().map_err(|error| state.error.get_or_init(|| error).clone()),
        }
    }

    /// Whether the check fails.
    pub(crate) fn is_raised(&self) -> bool {
        self.was_raised() || self.check().is_err()
    }
}

impl fmt::Debug for Interrupt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Interrupt").field(&self.was_raised()).finish()
    }
}
