//! The format of backups, and their destinations; see `docs/internals/backup-format.md`.
//!
//! A [`Collection`] names a place for backups, and [`Destinations::open`] makes a [`Repository`] of
//! it. It holds [`Chain`]s: a full backup and the incremental ones that follow it.
//!
//! ```text
//! backup    coordinator   PendingBackup::full or incremental, Repository::begin
//!           workers       Repository::writer, DataWriter::add, finish -> DataFile
//!           coordinator   Repository::commit(Manifest, catalog), or discard
//! restore   coordinator   Repository::resolve -> Chain, catalog_at, Chain::read_plan -> ReadPlan
//!           workers       Repository::rows, RowReader::next_batch
//! upkeep                  Repository::timeline -> Timeline, verify, compact, plan_prune, delete
//! ```
//!
//! Invariants:
//! 1. A backup exists once its manifest does. A manifest is created atomically, after all its
//!    files, and is never replaced.
//! 2. No byte is used before it has been checked against a checksum that the manifest vouches for.
//! 3. No error and no `Debug` output holds a credential, a passphrase or a key.
//! 4. Every operation of a [`Repository`] may be repeated after an error or a crash.

mod chain;
mod collection;
mod commit;
mod compaction;
mod cpu;
mod cron;
mod crypto;
mod data_file;
mod derived_keys;
mod destination;
mod envelope;
mod error;
mod inspect;
mod layout;
mod limits;
mod manifest;
mod prune;
mod reader;
mod repository;
mod resolve;
mod spans;
mod timeline;
mod uri;
mod verify;
mod wire;
mod writer;
mod writers;

pub use chain::{Chain, ReadPlan};
pub use collection::Collection;
pub use commit::{Discarded, PendingBackup};
pub use cron::Cron;
pub use destination::{Destinations, MemoryDestination};
pub use error::{Error, ErrorKind, Result};
pub use inspect::Inspection;
pub use limits::Limits;
pub use manifest::{Coverage, DataFile, KeyVersion, Lineage, Manifest, Scope, Target};
pub use prune::{Deletion, Retained};
pub use reader::{FileReader, Row, RowReader};
pub use repository::Repository;
pub use resolve::{Resolved, ScopeFilter};
pub use timeline::{Gap, Origin, TimeInterval, Timeline, missing_history};
pub use uri::{DestinationUri, redact_uri};
pub use wire::{IndexSize, TablePatterns};
pub use writer::DataWriter;
pub use writers::Claim;
