//! Protected timestamps: records that hold garbage collection back on some spans.
//!
//! Invariants:
//! 1. A leaseholder collects only up to the time at which it last read the records. A record
//!    therefore holds for certain if its timestamp is not below the time of its write.
//! 2. An older timestamp may be collected although it has a record. The export then fails, because
//!    each of its requests checks the range's GC threshold.
//! 3. A record either belongs to a job, which removes it when it ends, or it expires.

use bytes::Bytes;
use crdb_keys::{Span, Timestamp, layout};
use crdb_proto::kv;
use crdb_sql_catalog::{decode_stored, encode_stored};
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::{Result, SqlError};
use prost::{Enumeration, Message};

use super::Backups;
use super::spans::SpanSet;

/// The type of a protection's owner. Written from `Version::BACKUPS` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum OwnerKind {
    Job = 0,
    Schedule = 1,
    /// A collection that the admin API writes to.
    Collection = 2,
    /// A statement that is about to create a job.
    Statement = 3,
}

/// A protected timestamp. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Message)]
pub struct Protection {
    /// The id of the owner, which has no other record.
    #[prost(int64, tag = "1")]
    pub owner: i64,
    #[prost(enumeration = "OwnerKind", tag = "2")]
    pub kind: i32,
    /// The earliest time that must stay readable.
    #[prost(message, required, tag = "3")]
    pub timestamp: kv::Timestamp,
    #[prost(message, repeated, tag = "4")]
    pub spans: Vec<kv::Span>,
    /// The wall time at which it ends; absent if a job owns it.
    #[prost(uint64, optional, tag = "5")]
    pub expires_nanos: Option<u64>,
}

impl Protection {
    /// Adds the write that replaces the owner's record.
    pub(super) fn put(&self, batch: &mut Batch) {
        batch.put(layout::protection_key(self.owner), encode_stored(self));
    }

    fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_nanos.is_some_and(|expires| expires <= now.wall_nanos)
    }
}

/// The protected timestamps as of one read. The default, for none, protects everything.
#[derive(Clone, Debug, Default)]
pub struct Protections {
    read_at: Timestamp,
    protected: Vec<(Timestamp, SpanSet)>,
}

impl Protections {
    /// Creates the result of a read at `read_at` that found these timestamps with their spans.
    pub fn new(
        read_at: Timestamp,
        records: impl IntoIterator<Item = (Timestamp, Vec<Span>)>,
    ) -> Self {
        let protected = records.into_iter().map(|(at, spans)| (at, spans.into_iter().collect()));
        Self { read_at, protected: protected.collect() }
    }

    /// Returns the highest GC threshold that a range with these keys may have.
    #[must_use]
    pub fn threshold_limit(&self, range: &Span) -> Timestamp {
        let overlapping = self.protected.iter().filter(|(_, spans)| spans.overlaps(range));
        overlapping.map(|(at, _)| *at).fold(self.read_at, Timestamp::min)
    }
}

impl Backups {
    /// Reads the protected timestamps for the GC queue, and removes one that has expired.
    pub async fn protections(&self) -> Result<Protections> {
        let (read_at, records) = self.scan_protections().await?;
        let (expired, live): (Vec<_>, Vec<_>) =
            records.into_iter().partition(|(record, _)| record.has_expired(read_at));
        if let Some((record, stored)) = expired.into_iter().next() {
            let (key, mut batch) = (layout::protection_key(record.owner), Batch::new());
            // The condition fails if the owner has just replaced its record.
            batch.conditional_put(key.clone(), stored.clone(), Some(stored));
            batch.delete(key);
            drop(self.node.kv.send(batch, None, None).await);
        }
        let live = live.into_iter().map(|(Protection { timestamp, spans, .. }, _)| {
            (timestamp.into(), spans.into_iter().map(Span::from).collect())
        });
        Ok(Protections::new(read_at, live))
    }

    /// Lists the records that have not expired.
    pub async fn list_protections(&self) -> Result<Vec<Protection>> {
        let (read_at, records) = self.scan_protections().await?;
        Ok(records.into_iter().map(|it| it.0).filter(|it| !it.has_expired(read_at)).collect())
    }

    /// Reads all records at one timestamp, each with its stored bytes.
    async fn scan_protections(&self) -> Result<(Timestamp, Vec<(Protection, Bytes)>)> {
        let mut batch = Batch::new();
        batch.scan(&layout::protection_span(), 0, 0, false);
        let (mut reply, read_at) = sql(self.node.kv.send_timed(batch, None, None).await)?;
        let read_at = read_at.ok_or_else(|| SqlError::internal("a read has no timestamp"))?;
        let rows = reply.page(0)?.all_rows()?.into_iter();
        let records =
            rows.map(|row| Ok((decode_stored(&row.value, "protected timestamp")?, row.value)));
        Ok((read_at, records.collect::<Result<_>>()?))
    }
}
