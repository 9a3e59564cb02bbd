//! Keeps the values of other places' rows out of the log of a confined range.
//!
//! A lookup or a uniqueness check reads its value in every partition of a table. So the reads and
//! the locks of absent keys, which a handover would replicate, may contain values that are confined
//! elsewhere. Both are safe to drop: a low-water mark covers the reads, and a commit validates what
//! it has locked.

use crdb_keys::Span;
use crdb_storage::{Engine, mvcc};

use super::{Ctx, Replica};
use crate::command::Kind;

impl<E: Engine> Replica<E> {
    /// Removes the keys that the range does not store from `kind`, if the range is confined.
    pub(super) fn drop_absent_keys(&self, ctx: &Ctx<'_, E>, kind: &mut Kind) {
        let (reads, locks) = match kind {
            Kind::Split(split) => (Some(&mut split.handover.reads), &mut split.handover.locks),
            Kind::EndLease(end) => (Some(&mut end.handover.reads), &mut end.handover.locks),
            Kind::Freeze(freeze) => (None, &mut freeze.locks),
            _ => return,
        };
        let Some(range) = &self.descriptor else { return };
        if !ctx
            .span_configs
            .confines_any(&Span::new(range.start_key.clone(), range.end_key.clone()))
        {
            return;
        }
        if let Some(reads) = reads {
            reads.drop_spans();
        }
        let snapshot = self.raw.store().engine().snapshot();
        locks.retain(|it| mvcc::newest(&snapshot, &it.key).is_ok_and(|it| it.is_some()));
    }
}
