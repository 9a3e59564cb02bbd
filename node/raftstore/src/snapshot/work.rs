//! What takes a step of the store too long.

use std::ops::ControlFlow;

use crdb_keys::RangeId;
use crdb_storage::{Engine, Family};

use super::DATA_FAMILIES;
use crate::io::Input;

/// Work on the files of a snapshot, which would take a step of the store too long: a worker does
/// it, part by part.
#[derive(Debug)]
pub struct SnapshotWork<E: Engine> {
    engine: EngineOf<E>,
    files: u64,
    /// The range whose data comes in, and the families that are not in yet, from the last to the
    /// next; without it the files are only removed.
    ingestion: Option<(RangeId, Vec<Family>)>,
}

struct EngineOf<E>(E);

impl<E> std::fmt::Debug for EngineOf<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("engine")
    }
}

impl<E: Engine> SnapshotWork<E> {
    /// Has the data of `range` taken in; the planted bug takes it for taken in.
    pub(crate) fn ingest(engine: &E, range: RangeId, files: u64, forgets: bool) -> Self {
        let families = DATA_FAMILIES.into_iter().filter(|_| !forgets).rev().collect();
        Self { engine: EngineOf(engine.clone()), files, ingestion: Some((range, families)) }
    }

    pub(crate) fn remove(engine: &E, files: u64) -> Self {
        Self { engine: EngineOf(engine.clone()), files, ingestion: None }
    }

    /// Does the next part. Breaks at the end, with what the store has to be told.
    pub fn advance(&mut self) -> ControlFlow<Option<Input>> {
        let Some((range_id, families)) = &mut self.ingestion else {
            if let Err(error) = self.engine.0.remove_files(self.files) {
                tracing::warn!(%error, "files of a snapshot are left until the next start");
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
