//! Background work on snapshot files: ingesting and deleting them.

use std::ops::ControlFlow;

use crdb_keys::RangeId;
use crdb_storage::{Engine, Family};

use crate::input::Input;
use crate::snapshot::DATA_FAMILIES;

/// The ingestion or deletion of a snapshot's files. It would block the scheduler for too long, so a
/// worker runs it in parts.
#[derive(Debug)]
pub struct SnapshotWork<E: Engine> {
    engine: EngineOf<E>,
    files: u64,
    /// The range and the column families that remain to be ingested, in reverse order. If `None`,
    /// the files are deleted.
    ingestion: Option<(RangeId, Vec<Family>)>,
}

struct EngineOf<E>(E);

impl<E> std::fmt::Debug for EngineOf<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("engine")
    }
}

impl<E: Engine> SnapshotWork<E> {
    /// Returns the work that ingests the data of `range`. With `forgets`, a planted bug, it ingests
    /// nothing.
    pub(crate) fn ingest(engine: &E, range: RangeId, files: u64, forgets: bool) -> Self {
        let families = DATA_FAMILIES.into_iter().filter(|_| !forgets).rev().collect();
        Self { engine: EngineOf(engine.clone()), files, ingestion: Some((range, families)) }
    }

    pub(crate) fn remove(engine: &E, files: u64) -> Self {
        Self { engine: EngineOf(engine.clone()), files, ingestion: None }
    }

    /// Does the next part. Breaks at the end, with the input to pass to the store, if any.
    pub fn advance(&mut self) -> ControlFlow<Option<Input>> {
        let Some((range_id, families)) = &mut self.ingestion else {
            if let Err(error) = self.engine.0.remove_files(self.files) {
                tracing::warn!(%error, "cannot delete snapshot files before the next start");
            }
            return ControlFlow::Break(None);
        };
        let Some(family) = families.pop() else {
            let (range_id, files) = (*range_id, self.files);
            let done = Input::SnapshotIngested { range_id, files, result: Ok(()) };
            return ControlFlow::Break(Some(done));
        };
        match self.engine.0.ingest(self.files, family) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                let (range_id, files) = (*range_id, self.files);
                let failed = Input::SnapshotIngested { range_id, files, result: Err(error) };
                ControlFlow::Break(Some(failed))
            }
        }
    }
}
