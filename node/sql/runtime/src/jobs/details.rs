//! The details of a job: state that is too large or too secret for its record. Written from
//! `Version::BACKUPS` on.
//!
//! They are numbered parts, written only together with the record and deleted when it is archived.

use bytes::Bytes;
use crdb_keys::{Span, layout};
use crdb_kv::SendError;
use crdb_value::{Result, SqlError};

use super::{JobRecord, JobRegistry, JobWrite};
use crate::kv::{Batch, ResumeSpan, sql, to_sql_error};

impl JobRegistry {
    /// Creates a job together with `writes` to the system range, such as its details. Returns
    /// false, and writes nothing, if the job exists.
    pub async fn create_job(&self, record: &JobRecord, writes: Batch) -> Result<bool> {
        if self.read_job(record.id).await?.is_some() {
            return Ok(false);
        }
        let (JobWrite { key, value, expected }, mut batch) = (JobWrite::create(record), writes);
        batch.conditional_put(key, value, expected);
        match self.kv.send(batch, None, None).await {
            Ok(_) => Ok(true),
            Err(SendError::ConditionFailed { .. }) => Ok(false),
            Err(error @ SendError::Ambiguous { .. }) => match self.read_job(record.id).await {
                Ok(Some(_)) => Ok(true),
                _ => Err(to_sql_error(error)),
            },
            Err(error) => Err(to_sql_error(error)),
        }
    }

    /// Reads a part that the job must have.
    pub async fn job_detail(&self, id: i64, part: u64) -> Result<Bytes> {
        let mut batch = Batch::new();
        batch.get(layout::job_detail_key(id, part));
        let value = sql(self.kv.send(batch, None, None).await)?.value(0)?;
        value.ok_or_else(|| SqlError::internal(format!("part {part} of job {id} is missing")))
    }

    /// Passes the parts of a job to `visit` in order, from the part `first` on.
    pub async fn scan_job_details(
        &self,
        id: i64,
        first: u64,
        mut visit: impl FnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        let end = layout::job_detail_span(id).end;
        let mut spans = vec![Span::new(layout::job_detail_key(id, first), end)];
        while let Some(span) = spans.pop() {
            let mut batch = Batch::new();
            batch.scan(&span, self.limits.scan_rows, self.limits.scan_bytes, false);
            let page = sql(self.kv.send(batch, None, None).await)?.page(0)?;
            page.into_rows(&mut spans).into_iter().try_for_each(|row| visit(row.value))?;
        }
        Ok(())
    }

    pub(super) async fn delete_job_details(&self, id: i64) -> Result<()> {
        let mut left = ResumeSpan::More(layout::job_detail_span(id));
        while let ResumeSpan::More(span) = left {
            let mut batch = Batch::new();
            batch.delete_range(&span, self.limits.delete_keys);
            left = sql(self.kv.send(batch, None, None).await)?.take_delete_resume_span(0)?;
        }
        Ok(())
    }
}
