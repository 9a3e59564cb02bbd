//! The verification of the indexes and constraints of restored tables, once all rows are loaded.
//!
//! Tasks look up the entries of each row, and count the entries of each index (`verify_task`). An
//! index that has the entry of every row, and no more entries than those, equals its table.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use crdb_sql_catalog::elements::Validity;
use crdb_sql_catalog::{CatalogData, Descriptor, TableDesc};
use crdb_sql_runtime::jobs::ClaimedJob;
use crdb_value::Result;
use futures::{FutureExt as _, StreamExt as _, stream};

use super::pieces::{Piece, PieceGroup};
use super::select::{place_of, used_types};
use super::verify_task::{Verified, VerifyTask, inconsistent_error};
use crate::Backups;
use crate::task::TaskKind;

/// Returns a table without its comments, and without the constraints that old rows may violate.
fn verified_form(table: &TableDesc) -> TableDesc {
    let mut table = table.clone();
    table.elements.comments.clear();
    table.elements.checks.retain(|it| it.validity() == Validity::Valid);
    table.elements.foreign_keys.retain(|it| it.validity() == Validity::Valid);
    table
}

/// Lists a table and the objects that its verification needs.
fn needed_objects(catalog: &CatalogData, table: &Arc<TableDesc>) -> Vec<Descriptor> {
    let parents =
        table.elements.foreign_keys.iter().filter_map(|it| catalog.table_by_id(it.parent));
    let ids =
        parents.chain([table]).flat_map(|it| used_types(catalog, it).into_iter().chain([it.id]));
    let members: Vec<_> = ids.filter_map(|id| catalog.descriptor(id)).collect();
    let places = members.iter().filter_map(place_of).flat_map(<[u64; 2]>::from);
    places.filter_map(|id| catalog.descriptor(id)).chain(members.iter().cloned()).collect()
}

/// Takes pieces from the front of `left` until their descriptors exceed `most` bytes.
fn next_task(catalog: &CatalogData, left: &mut &[Piece<'_>], most: usize) -> VerifyTask {
    let (mut descriptors, mut spans) = (BTreeMap::<u64, Bytes>::new(), Vec::new());
    let (mut bytes, mut previous) = (0, None);
    while bytes <= most
        && let Some(piece) = left.split_off_first()
    {
        // A sequence has nothing to verify.
        let Some(table) = catalog.table_by_id(piece.keys.to) else { continue };
        spans.push(piece.target.clone().into());
        if previous.replace(table.id) == Some(table.id) {
            continue;
        }
        for object in needed_objects(catalog, table) {
            descriptors.entry(object.id()).or_insert_with(|| {
                let encoded = match &object {
                    Descriptor::Table(it) => verified_form(it).encode(),
                    other => other.encode(),
                };
                bytes += encoded.len();
                encoded
            });
        }
    }
    VerifyTask { descriptors: descriptors.into_values().collect(), spans }
}

/// The expected and the found number of entries, by table and index.
type EntrySums = BTreeMap<(u64, u64), (u64, u64)>;

fn check_sums(catalog: &CatalogData, sums: EntrySums) -> Result<()> {
    for ((table, index), (expected, found)) in sums {
        if let Some(table) = catalog.table_by_id(table).filter(|_| expected != found) {
            let index = table.elements.indexes.iter().find(|it| it.id == index);
            let name = index.map_or("", |it| &it.name);
            let why = format!("index \"{name}\" has {found} entries for {expected} rows");
            return Err(inconsistent_error(catalog, table, &why));
        }
    }
    Ok(())
}

impl Backups {
    /// Verifies `groups`, which cover whole tables of `catalog`, and records each complete table as
    /// the job's checkpoint.
    pub(super) async fn verify_groups(
        &self,
        job: &mut ClaimedJob<'_>,
        catalog: &CatalogData,
        groups: &[PieceGroup<'_>],
    ) -> Result<()> {
        let tasks = stream::iter(groups).map(|it| self.verify_group(catalog, it).boxed());
        let mut tasks = tasks.buffered(self.restore_concurrency()).boxed();
        let mut sums = EntrySums::new();
        for next in 1..=groups.len() {
            let results = job.while_renewing(tasks.next()).await?.transpose()?;
            for Verified { counts, notices } in results.unwrap_or_default() {
                for count in counts {
                    let (expected, found) = sums.entry((count.table, count.index)).or_default();
                    (*expected, *found) = (*expected + count.expected, *found + count.found);
                }
                self.add_notices(&mut job.record.notices, notices);
            }
            let next = groups.get(next).and_then(|it| it.pieces.first());
            let incomplete = next.map_or(u64::MAX, |it| it.keys.to);
            let rest = sums.split_off(&(incomplete, 0));
            check_sums(catalog, std::mem::replace(&mut sums, rest))?;
            job.record.table = incomplete;
        }
        job.save().await
    }

    fn add_notices(&self, kept: &mut Vec<String>, new: Vec<String>) {
        for notice in new {
            let notice =
                match kept.len() < self.node.limits.restore_notices || kept.contains(&notice) {
                    true => notice,
                    false => "more check constraints are not verified".to_owned(),
                };
            if !kept.contains(&notice) {
                kept.push(notice);
            }
        }
    }

    async fn verify_group(
        &self,
        catalog: &CatalogData,
        group: &PieceGroup<'_>,
    ) -> Result<Vec<Verified>> {
        let worker = self.worker_for(group).await?;
        let (mut left, mut results) = (group.pieces, Vec::new());
        while !left.is_empty() {
            let task = next_task(catalog, &mut left, self.node.limits.catalog_part_bytes);
            results.push(self.run_task(worker, TaskKind::Verify, &task).await?);
        }
        Ok(results)
    }
}
