//! The plan cache: prepared statements by their text, shared by all sessions of a node.
//!
//! It saves parsing and analyzing a text that arrives repeatedly, by the simple protocol or from
//! clients that prepare before each execution. It does not check whether a plan is still valid; the
//! caller compares the catalog version.
//!
//! Eviction approximates LRU with two generations. A hit moves an entry to the young generation.
//! A full young generation replaces the old one, which is dropped.
//!
//! Invariants:
//! 1. A hit requires the same text, the same declared parameter types, and the same values of the
//!    session settings that analysis reads.
//! 2. The cache's size is bounded, whatever clients send.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use crdb_sql_catalog::limits::Limits;
use parking_lot::Mutex;

use super::Prepared;
use crate::physical::PlanSettings;

/// The bytes that an entry is charged in addition to its text.
const ENTRY_BYTES: usize = 128;
/// The bytes of a plan for which an entry is charged as for one byte of text.
const PLAN_BYTES_PER_TEXT_BYTE: usize = 256;
/// The most that an entry may be charged, as a multiple of the longest text.
const LARGEST_ENTRY: usize = 8;

struct Entry<T> {
    text: Box<str>,
    param_oids: Box<[u32]>,
    settings: Arc<PlanSettings>,
    prepared: Arc<T>,
    /// The bytes that the entry is charged.
    bytes: usize,
}

type Generation<T> = HashMap<u64, Entry<T>>;

struct Generations<T> {
    young: Generation<T>,
    old: Generation<T>,
    /// The charged bytes of the young generation.
    bytes: usize,
    /// The capacity of one generation in bytes.
    capacity: usize,
}

/// A node's cache of prepared statements.
pub struct PlanCache<T = Prepared> {
    hasher: RandomState,
    /// The maximum length of a cached text, in bytes.
    text_bytes: usize,
    generations: Mutex<Generations<T>>,
}

impl<T> Entry<T> {
    fn is(&self, text: &str, param_oids: &[u32], settings: &Arc<PlanSettings>) -> bool {
        *self.text == *text
            && *self.param_oids == *param_oids
            && (Arc::ptr_eq(&self.settings, settings) || self.settings == *settings)
    }
}

impl<T> Generations<T> {
    /// Inserts into the young generation. Returns the evicted entries, to drop outside the lock.
    fn add(&mut self, hash: u64, entry: Entry<T>) -> (Option<Entry<T>>, Generation<T>) {
        let mut evicted = Generation::new();
        if self.bytes > self.capacity {
            evicted = std::mem::replace(&mut self.old, std::mem::take(&mut self.young));
            self.bytes = 0;
        }
        self.bytes += entry.bytes;
        (self.young.insert(hash, entry), evicted)
    }
}

impl<T> PlanCache<T> {
    pub fn new(limits: &Limits) -> Self {
        let capacity = limits.plan_cache_bytes;
        let generations =
            Generations { young: HashMap::new(), old: HashMap::new(), bytes: 0, capacity };
        Self {
            hasher: RandomState::new(),
            text_bytes: limits.plan_text_bytes,
            generations: Mutex::new(generations),
        }
    }

    fn hash(&self, text: &str, param_oids: &[u32], settings: &PlanSettings) -> u64 {
        self.hasher.hash_one((text, param_oids, settings))
    }

    /// Looks up a statement.
    pub fn get(
        &self,
        text: &str,
        param_oids: &[u32],
        settings: &Arc<PlanSettings>,
    ) -> Option<Arc<T>> {
        if text.len() > self.text_bytes {
            return None;
        }
        let hash = self.hash(text, param_oids, settings);
        let mut generations = self.generations.lock();
        if let Some(entry) = generations.young.get(&hash) {
            let found = entry.is(text, param_oids, settings);
            return found.then(|| Arc::clone(&entry.prepared));
        }
        let entry = generations.old.remove(&hash)?;
        if !entry.is(text, param_oids, settings) {
            return None;
        }
        let prepared = Arc::clone(&entry.prepared);
        let evicted = generations.add(hash, entry);
        drop(generations);
        drop(evicted);
        Some(prepared)
    }

    /// Caches a statement, unless its text or its plan is too large.
    pub fn insert(
        &self,
        text: &str,
        param_oids: &[u32],
        settings: &Arc<PlanSettings>,
        (prepared, plan_bytes): (&Arc<T>, usize),
    ) {
        let bytes = text.len().max(plan_bytes / PLAN_BYTES_PER_TEXT_BYTE);
        if text.len() > self.text_bytes || bytes > LARGEST_ENTRY * self.text_bytes {
            return;
        }
        let entry = Entry {
            text: text.into(),
            param_oids: param_oids.into(),
            settings: Arc::clone(settings),
            prepared: Arc::clone(prepared),
            bytes: bytes + ENTRY_BYTES,
        };
        let hash = self.hash(text, param_oids, settings);
        let mut generations = self.generations.lock();
        let stale = generations.old.remove(&hash);
        let evicted = generations.add(hash, entry);
        drop(generations);
        drop((stale, evicted));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(database: &str) -> Arc<PlanSettings> {
        Arc::new(PlanSettings { database: database.to_owned(), ..PlanSettings::default() })
    }

    fn get(cache: &PlanCache<u32>, text: &str, oids: &[u32], database: &str) -> Option<u32> {
        cache.get(text, oids, &settings(database)).map(|found| *found)
    }

    #[test]
    fn a_hit_needs_the_same_text_types_and_settings() {
        let cache = PlanCache::new(&Limits::default());
        cache.insert("SELECT $1", &[20], &settings("a"), (&Arc::new(1), 0));
        cache.insert("SELECT $1", &[25], &settings("a"), (&Arc::new(2), 0));
        cache.insert("SELECT $1", &[20], &settings("b"), (&Arc::new(3), 0));
        assert_eq!(get(&cache, "SELECT $1", &[20], "a"), Some(1));
        assert_eq!(get(&cache, "SELECT $1", &[25], "a"), Some(2));
        assert_eq!(get(&cache, "SELECT $1", &[20], "b"), Some(3));
        assert_eq!(get(&cache, "SELECT $1", &[], "a"), None);
        assert_eq!(get(&cache, "SELECT $1 ", &[20], "a"), None);
        assert_eq!(get(&cache, "SELECT $1", &[20], "c"), None);
        cache.insert("SELECT $1", &[20], &settings("a"), (&Arc::new(4), 0));
        assert_eq!(get(&cache, "SELECT $1", &[20], "a"), Some(4));
    }

    #[test]
    fn hot_entries_stay_and_the_size_is_bounded() {
        let cache = PlanCache::new(&Limits::default());
        cache.insert("used", &[], &settings("a"), (&Arc::new(0), 0));
        let limits = Limits::default();
        let capacity = 2 * (limits.plan_cache_bytes / ENTRY_BYTES + 2);
        for i in 0..50_000u32 {
            cache.insert(&format!("SELECT {i}"), &[], &settings("a"), (&Arc::new(i), 0));
            if i % 100 == 0 {
                assert_eq!(get(&cache, "used", &[], "a"), Some(0), "after {i}");
            }
            let generations = cache.generations.lock();
            assert!(generations.young.len() + generations.old.len() <= capacity, "after {i}");
        }
        assert_eq!(get(&cache, "SELECT 0", &[], "a"), None);
        assert_eq!(get(&cache, "SELECT 49999", &[], "a"), Some(49_999));
        let long = "x".repeat(limits.plan_text_bytes + 1);
        cache.insert(&long, &[], &settings("a"), (&Arc::new(1), 0));
        assert_eq!(get(&cache, &long, &[], "a"), None);
    }

    #[test]
    fn a_short_text_is_charged_for_its_plan() {
        let cache = PlanCache::new(&Limits::default());
        for i in 0..1000u32 {
            cache.insert(&format!("SELECT {i}"), &[], &settings("a"), (&Arc::new(i), 4 << 20));
        }
        let kept = (0..1000).filter(|i| get(&cache, &format!("SELECT {i}"), &[], "a").is_some());
        assert!((1..=34).contains(&kept.count()));
    }
}
