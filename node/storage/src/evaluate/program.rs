//! Scan programs: the hook through which SQL filters, projects and aggregates rows on a replica.
//!
//! A program is opaque here. It sees exactly the rows that the scan would otherwise return, so it
//! takes no part in visibility, conflicts or uncertainty. Each response comes from a new instance,
//! which covers the span up to the resume span, so a repeated evaluation counts no row twice.
//!
//! Invariants:
//! 1. A scan runs its program on at least one row, and stops once the batch has spent
//!    `program_work` or the program holds `program_bytes`.
//! 2. A program has no effect other than its response.

use bytes::Bytes;
use crdb_proto::kv;

use super::args::EvalArgs;
use super::error::{EvalError, invalid};

/// The work that an operation costs apart from the size of its row, in the unit of
/// `Limits::program_work`.
const WORK_PER_OPERATION: u64 = 64;

/// The loader of the programs in scan requests. The SQL layer implements it.
pub trait ScanInterpreter: Send + Sync {
    /// Decodes and validates a program, which may come from a peer.
    fn load(&self, program: &[u8]) -> Result<Box<dyn ScanProgram + '_>, String>;
}

/// A running program. It must be deterministic, and leaves errors to the receiver of its rows.
pub trait ScanProgram {
    /// Returns the number of operations per row, each of which may read the whole row.
    fn operations(&self) -> u64;

    /// Processes the next row.
    fn process<'r>(&'r mut self, key: &[u8], value: &'r [u8]) -> ProcessedRow<'r>;

    /// Returns the output for all processed rows.
    fn finish(self: Box<Self>) -> Bytes;
}

/// The result of [`ScanProgram::process`].
#[derive(Clone, Copy, Debug)]
pub struct ProcessedRow<'r> {
    /// The value with which the scan returns the row, or `None` to leave the row out.
    pub value: Option<&'r [u8]>,
    /// The bytes of memory that the program now holds.
    pub held_bytes: usize,
}

/// A program with its budgets, for one pass over a span.
pub(super) struct ProgramRun<'a> {
    program: Box<dyn ScanProgram + 'a>,
    operations: u64,
    /// The work done, which includes loading the program.
    work: u64,
    max_work: u64,
    max_held_bytes: usize,
    max_rows_read: u64,
    is_full: bool,
    result: kv::ProgramResult,
}

impl<'a> ProgramRun<'a> {
    /// Loads the program of a scan, if it has one. The earlier scans of its batch have done
    /// `spent_work`.
    pub(super) fn load(
        scan: &kv::ScanRequest,
        args: &EvalArgs<'a>,
        has_writes: bool,
        spent_work: u64,
    ) -> Result<Option<Self>, EvalError> {
        if scan.program.is_empty() {
            return Ok(None);
        }
        // None of these could be bounded or resumed by the program's budgets.
        if scan.count_only || scan.lock() != kv::LockStrength::LockNone || has_writes {
            return Err(invalid("a scan with a program cannot count, lock or accompany writes"));
        }
        let interpreter = args.interpreter;
        let interpreter = interpreter.ok_or_else(|| invalid("this store runs no scan programs"))?;
        let program = interpreter
            .load(&scan.program)
            .map_err(|why| invalid(format!("the program of a scan is invalid: {why}")))?;
        let limits = args.limits;
        Ok(Some(Self {
            operations: program.operations(),
            program,
            work: scan.program.len() as u64 * WORK_PER_OPERATION,
            max_work: limits.program_work.saturating_sub(spent_work),
            max_held_bytes: limits.program_bytes,
            max_rows_read: if scan.max_rows_read == 0 { u64::MAX } else { scan.max_rows_read },
            is_full: false,
            result: kv::ProgramResult::default(),
        }))
    }

    /// Runs the program on a row, and returns the value to return for it, if any.
    #[inline]
    pub(super) fn process<'r>(&'r mut self, key: &[u8], value: &'r [u8]) -> Option<&'r [u8]> {
        let bytes = (key.len() + value.len()) as u64;
        self.result.rows_read += 1;
        self.result.bytes_read += bytes;
        let work = self.operations.saturating_mul(WORK_PER_OPERATION + bytes);
        self.work = self.work.saturating_add(work);
        let row = self.program.process(key, value);
        self.is_full = self.work >= self.max_work
            || row.held_bytes >= self.max_held_bytes
            || self.result.rows_read >= self.max_rows_read;
        row.value
    }

    /// Whether a budget is spent, so that the scan must stop before its next row.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns the result for the response, and the work done.
    pub(super) fn finish(self) -> (kv::ProgramResult, u64) {
        (kv::ProgramResult { output: self.program.finish(), ..self.result }, self.work)
    }
}
