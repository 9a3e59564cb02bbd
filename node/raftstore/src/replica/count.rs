//! The leader's part in recounting estimated statistics. See [`range_stats`](crate::range_stats).

use std::sync::Arc;

use crdb_settings::Version;
use crdb_storage::{Engine, MvccStats};

use super::leadership::RecountState;
use super::{Ctx, Replica};
use crate::command::Kind;
use crate::range_stats::Recount;
use crate::recount::RangeCount;

impl<E: Engine> Replica<E> {
    /// Proposes a recount if the statistics are estimated and the store's limit allows one.
    pub(super) fn begin_recount(&mut self, ctx: &mut Ctx<'_, E>) {
        let (limits, stats) = (&ctx.config.limits, self.applied.stats.unwrap_or_default());
        let may = ctx.config.settings.version().has(Version::RANGE_STATS);
        if stats.exact || !may || !self.is_leader_and_leaseholder() {
            return;
        }
        let applied = self.applied.index;
        let Some(led) = &mut self.leadership else { return };
        let goes_on = |it: &RecountState| match it.end {
            Some(end) => applied < end,
            // A split, or a command without statistics, has cancelled the recount.
            None if applied >= it.index && stats.count_began != it.index => false,
            None => ctx.now.since(it.since) < limits.recount_timeout,
        };
        if led.is_transferring() || led.counting.as_ref().is_some_and(goes_on) {
            return;
        }
        led.counting = None;
        let permits = &ctx.handle.shared.counts;
        // One of the references is the store's own.
        if Arc::strong_count(permits) > limits.counts_max {
            return;
        }
        let permit = Some(Arc::clone(permits));
        let begin = Kind::Recount(Recount::default());
        let sequence = self.applied.lease.sequence;
        let proposed = self.propose_command(ctx, sequence, begin, MvccStats::default());
        if let (Some(pending), Some(led)) = (proposed, &mut self.leadership) {
            led.counting =
                Some(RecountState { index: pending.index, end: None, since: ctx.now, permit });
        }
    }

    /// Hands the scan to the driver once the command that begins the recount is applied.
    pub(super) fn count(&mut self, ctx: &mut Ctx<'_, E>) {
        let counting = self.leadership.as_mut().and_then(|led| led.counting.as_mut());
        let Some(counting) = counting.filter(|it| it.permit.is_some()) else { return };
        let stats = self.applied.stats.unwrap_or_default();
        if stats.count_began != counting.index {
            return;
        }
        let (Some(descriptor), Some(permit)) = (&self.descriptor, counting.permit.take()) else {
            return;
        };
        ctx.outputs.counts.push(RangeCount::new(ctx.handle, descriptor, &stats, permit));
    }

    /// Proposes the command that ends the recount, with the scan's result.
    pub(crate) fn finish_recount(&mut self, ctx: &mut Ctx<'_, E>, began: u64, base: MvccStats) {
        let counting = self.leadership.as_ref().and_then(|led| led.counting.as_ref());
        if counting.is_none_or(|it| it.index != began || it.end.is_some())
            || !self.is_leader_and_leaseholder()
        {
            return;
        }
        let sequence = self.applied.lease.sequence;
        let end = Kind::Recount(Recount { began, base });
        let proposed = self.propose_command(ctx, sequence, end, MvccStats::default());
        let counting = self.leadership.as_mut().and_then(|led| led.counting.as_mut());
        if let (Some(pending), Some(counting)) = (proposed, counting) {
            counting.end = Some(pending.index);
        }
    }
}
