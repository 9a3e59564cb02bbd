//! An in-memory engine for tests and the simulator.
//!
//! It keeps the current state, the durable state, and the unsynced batches between the two.
//! [`MemoryEngine::crash`] drops those batches or keeps a prefix of them, as recovery from a
//! write-ahead log does.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::batch::Op;
use crate::engine::Visitor;
use crate::{Durability, Engine, Error, Family, FamilySpan, Reader, SpanFiles, WriteBatch};

type Map = BTreeMap<Bytes, Bytes>;

/// One copy-on-write map for each family, shared with snapshots.
#[derive(Clone, Debug, Default)]
struct Maps([Arc<Map>; Family::ALL.len()]);

/// A store in memory. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct MemoryEngine {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    current: Maps,
    durable: Maps,
    /// The batches applied to `current` but not yet to `durable`, each with whether a crash loses
    /// it. An ingestion is never lost, but keeps its position among the writes.
    unsynced: VecDeque<(WriteBatch, bool)>,
    /// The number of batches applied to `durable`.
    synced: usize,
    /// The file sets for ingestion, by id; `None` while one is being written.
    files: BTreeMap<u64, Option<Vec<(Family, WriteBatch)>>>,
    crashes: u64,
    poisoned: Option<String>,
    fail_next_write: Option<String>,
}

/// A snapshot of a [`MemoryEngine`].
#[derive(Clone, Debug)]
pub struct MemorySnapshot(Maps);

impl MemoryEngine {
    /// An empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of batches written since the last sync.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.state.lock().unsynced.len()
    }

    /// The number of batches written so far, for [`Self::sync_up_to`].
    #[must_use]
    pub fn position(&self) -> usize {
        let state = self.state.lock();
        state.synced + state.unsynced.len()
    }

    /// Simulates the end of a sync that began at `position`. Later batches stay unsynced.
    pub fn sync_up_to(&self, position: usize) {
        self.state.lock().sync_up_to(position);
    }

    /// Simulates a machine crash: drops the unsynced batches except for the first `keep`, and
    /// clears any write failure.
    pub fn crash(&self, keep: usize) {
        let state = &mut *self.state.lock();
        let mut at = 0;
        state.unsynced.retain(|(_, is_lost)| {
            at += 1;
            at <= keep || !is_lost
        });
        state.crashes += 1;
        state.sync();
        state.current = state.durable.deep_clone();
        state.poisoned = None;
        state.fail_next_write = None;
    }

    /// Makes the next write fail with `message`, as a full or broken disk does.
    pub fn fail_next_write(&self, message: impl Into<String>) {
        self.state.lock().fail_next_write = Some(message.into());
    }
}

impl State {
    fn sync(&mut self) {
        self.sync_up_to(usize::MAX);
    }

    fn sync_up_to(&mut self, position: usize) {
        while self.synced < position
            && let Some((batch, _)) = self.unsynced.pop_front()
        {
            self.synced += 1;
            self.durable.apply(&batch);
        }
    }
}

/// A file set of a [`MemoryEngine`] that is being written.
#[derive(Debug)]
pub struct MemoryFiles {
    engine: MemoryEngine,
    id: u64,
    /// The engine's crash count at creation. After another crash, this writer has no effect.
    crashes: u64,
    families: Vec<(Family, WriteBatch)>,
}

impl SpanFiles for MemoryFiles {
    fn begin(&mut self, span: &FamilySpan) -> Result<(), Error> {
        let mut batch = WriteBatch::new();
        batch.delete_range(span.family, span.start.clone(), span.end.clone());
        self.families.push((span.family, batch));
        Ok(())
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if let Some((family, batch)) = self.families.last_mut() {
            batch.put(*family, Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        Ok(())
    }

    fn end(&mut self, _: &FamilySpan) -> Result<(), Error> {
        Ok(())
    }

    fn finish(mut self) -> Result<(), Error> {
        let state = &mut *self.engine.state.lock();
        if state.crashes == self.crashes {
            state.files.insert(self.id, Some(std::mem::take(&mut self.families)));
        }
        Ok(())
    }
}

impl Drop for MemoryFiles {
    fn drop(&mut self) {
        let state = &mut *self.engine.state.lock();
        // A crashed process cannot clean up its files.
        if state.crashes == self.crashes && state.files.get(&self.id) == Some(&None) {
            state.files.remove(&self.id);
        }
    }
}

impl Engine for MemoryEngine {
    type Snapshot = MemorySnapshot;
    type Files = MemoryFiles;

    fn snapshot(&self) -> MemorySnapshot {
        MemorySnapshot(self.state.lock().current.clone())
    }

    fn write(&self, batch: &WriteBatch, sync: Durability) -> Result<(), Error> {
        let state = &mut *self.state.lock();
        if let Some(message) = state.fail_next_write.take() {
            state.poisoned.get_or_insert(message);
        }
        if let Some(message) = &state.poisoned {
            return Err(Error::Poisoned { message: message.clone() });
        }
        state.current.apply(batch);
        state.unsynced.push_back((batch.clone(), true));
        if sync == Durability::Synced {
            state.sync();
        }
        Ok(())
    }

    fn approximate_size(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64, Error> {
        let snapshot = self.snapshot();
        Ok(snapshot.0.range(family, start, end).map(|(k, v)| (k.len() + v.len()) as u64).sum())
    }

    fn flush(&self) -> Result<(), Error> {
        self.write(&WriteBatch::new(), Durability::Synced)
    }

    fn create_files(&self, id: u64) -> Result<MemoryFiles, Error> {
        let state = &mut *self.state.lock();
        state.files.insert(id, None);
        let (engine, crashes) = (self.clone(), state.crashes);
        Ok(MemoryFiles { engine, id, crashes, families: Vec::new() })
    }

    fn files(&self) -> Result<Vec<u64>, Error> {
        Ok(self.state.lock().files.keys().copied().collect())
    }

    fn remove_files(&self, id: u64) -> Result<(), Error> {
        self.state.lock().files.remove(&id);
        Ok(())
    }

    fn ingest(&self, id: u64, family: Family) -> Result<(), Error> {
        let state = &mut *self.state.lock();
        if let Some(message) = &state.poisoned {
            return Err(Error::Poisoned { message: message.clone() });
        }
        let files = state.files.get(&id).and_then(Option::as_ref);
        let found = files.and_then(|files| files.iter().find(|(own, _)| *own == family));
        let Some((_, batch)) = found.cloned() else {
            let message = format!("the files {id} to ingest are missing");
            return Err(Error::Files { path: "memory".into(), message });
        };
        state.current.apply(&batch);
        state.unsynced.push_back((batch, false));
        Ok(())
    }
}

impl Reader for MemoryEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(self.state.lock().current.map(family).get(key).cloned())
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        self.snapshot().scan(family, start, end, visit)
    }

    fn scan_reverse(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        self.snapshot().scan_reverse(family, start, end, visit)
    }

    fn first_version(&self, start: &[u8], end: &[u8]) -> Result<Option<(Bytes, Bytes)>, Error> {
        Ok(self.state.lock().current.first_version(start, end))
    }
}

impl Reader for MemorySnapshot {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(self.0.map(family).get(key).cloned())
    }

    fn scan(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        visit_all(self.0.range(family, start, end), visit)
    }

    fn scan_reverse(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
        visit: &mut Visitor<'_>,
    ) -> Result<(), Error> {
        visit_all(self.0.range(family, start, end).rev(), visit)
    }

    fn first_version(&self, start: &[u8], end: &[u8]) -> Result<Option<(Bytes, Bytes)>, Error> {
        Ok(self.0.first_version(start, end))
    }
}

impl Maps {
    fn map(&self, family: Family) -> &Map {
        let [raft, state, lock, local] = &self.0;
        match family {
            Family::Raft => raft,
            Family::State => state,
            Family::Lock => lock,
            Family::Local => local,
        }
    }

    fn map_mut(&mut self, family: Family) -> &mut Map {
        let [raft, state, lock, local] = &mut self.0;
        Arc::make_mut(match family {
            Family::Raft => raft,
            Family::State => state,
            Family::Lock => lock,
            Family::Local => local,
        })
    }

    fn range(
        &self,
        family: Family,
        start: &[u8],
        end: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&Bytes, &Bytes)> {
        // A reversed span is empty; the map would panic.
        let end = end.max(start);
        self.map(family).range::<[u8], _>((Bound::Included(start), Bound::Excluded(end)))
    }

    fn first_version(&self, start: &[u8], end: &[u8]) -> Option<(Bytes, Bytes)> {
        let (key, value) = self.range(Family::State, start, end).next()?;
        Some((key.clone(), value.clone()))
    }

    fn apply(&mut self, batch: &WriteBatch) {
        for op in batch.ops() {
            match op {
                Op::Put { family, key, value } => {
                    self.map_mut(*family).insert(key.clone(), value.clone());
                }
                Op::Delete { family, key } => {
                    self.map_mut(*family).remove(key);
                }
                Op::DeleteRange { family, start, end } => {
                    let to_delete: Vec<Bytes> =
                        self.range(*family, start, end).map(|(key, _)| key.clone()).collect();
                    let map = self.map_mut(*family);
                    for key in to_delete {
                        map.remove(&key);
                    }
                }
            }
        }
    }

    /// A copy that shares no map, so that writes to either need not copy one.
    fn deep_clone(&self) -> Self {
        Self(self.0.each_ref().map(|map| Arc::new(Map::clone(map))))
    }
}

fn visit_all<'a>(
    entries: impl Iterator<Item = (&'a Bytes, &'a Bytes)>,
    visit: &mut Visitor<'_>,
) -> Result<(), Error> {
    for (key, value) in entries {
        if let ControlFlow::Break(()) = visit(key, value)? {
            break;
        }
    }
    Ok(())
}
