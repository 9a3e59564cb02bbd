//! The constraints workload: clients at every gateway write to three related tables, while indexes
//! and constraints are added, validated and dropped.
//!
//! Unlike in the oracle, all clients write the same rows, so the contents cannot be predicted.
//! Audits read them at one timestamp instead, during the run and at every node after it.
//!
//! ```text
//! schema     tables, indexes and constraints     writes   random statements
//! lifecycle  the next schema change              audit    reads of tables and indexes
//! model      constraints and cascades on rows    check    the verdict on a history
//! ```
//!
//! Checked, at both isolation levels:
//! 1. An index that queries can use has exactly the rows of its table.
//! 2. No row violates a constraint between its validation and the start of its drop.
//! 3. A created index exists. A dropped one, and one whose build found a duplicate, does not.
//! 4. A cascade changes exactly the referencing rows.
//! 5. No statement fails with an internal error.

mod audit;
mod check;
mod lifecycle;
mod model;
mod op;
mod schema;
mod writes;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use audit::Audit;
use lifecycle::Lifecycles;
use model::Cascade;
use op::Op;
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::StdRng;
use schema::{COLUMNS, Level, Object};
use writes::Write;

use crate::history::Call;
use crate::session::{Failure, Isolation, Session, Value};
use crate::verdict::Verdict;
use crate::workload::{Table, Workload};

/// The constraints workload.
#[derive(Debug)]
pub struct Constraints {
    prefix: String,
    lifecycles: Mutex<Lifecycles>,
    /// Whether a cascade has succeeded, which a conclusive run needs.
    has_cascaded: AtomicBool,
}

/// A running schema change, which ends on drop because the driver abandons calls that time out.
struct RunningChange<'a> {
    lifecycles: &'a Mutex<Lifecycles>,
    object: Object,
    is_ok: bool,
}

impl Drop for RunningChange<'_> {
    fn drop(&mut self) {
        self.lifecycles.lock().finish(self.object, self.is_ok);
    }
}

impl Workload for Constraints {
    type Op = Op;
    const NAME: &'static str = "constraints";
    // A schema change may have to wait until another node adopts an earlier job.
    const CALL_TIMEOUT: Duration = Duration::from_secs(60);

    fn holds_at(_: Isolation) -> bool {
        true
    }

    fn new(prefix: &str) -> Self {
        Constraints {
            prefix: format!("{prefix}con_"),
            lifecycles: Mutex::new(Lifecycles::new()),
            has_cascaded: AtomicBool::new(false),
        }
    }

    fn tables(&self) -> Vec<Table> {
        let table = |level: Level| Table {
            name: level.table(&self.prefix),
            columns: COLUMNS,
            keys: 1..level.last_id(),
        };
        Level::ALL.map(table).into()
    }

    fn preload(&self) -> Vec<String> {
        let objects = Object::permanent().map(|object| object.add_sql(&self.prefix));
        objects.chain(Level::ALL.map(|level| writes::preload(level, &self.prefix))).collect()
    }

    fn next(&self, rng: &mut StdRng) -> Op {
        let mut lifecycles = self.lifecycles.lock();
        if let Some(change) = rng.random_bool(0.2).then(|| lifecycles.start(rng)).flatten() {
            return change;
        }
        let hostility = if lifecycles.is_repairing() { 0.02 } else { 0.25 };
        let write = |rng: &mut StdRng| {
            let is_hostile = rng.random_bool(hostility);
            writes::draw(rng, &self.prefix, is_hostile)
        };
        let id = rng.random_range(1..=Level::Top.last_id());
        // A cascade reads every row, so it often conflicts. A slow run must not wait for luck.
        let choices = if self.has_cascaded.load(Ordering::Relaxed) { 100 } else { 10 };
        match rng.random_range(0..choices) {
            0 => lifecycles.audit(),
            1 => Op::Cascade(Cascade::Delete(id), None),
            2 => Op::Cascade(Cascade::Rekey(id, id + 1000), None),
            3..30 => Op::Statement(write(rng)),
            _ => Op::Transaction((0..rng.random_range(1..=3)).map(|_| write(rng)).collect()),
        }
    }

    fn is_read(op: &Op) -> bool {
        matches!(op, Op::Audit { .. } | Op::Cascade(..))
    }

    async fn perform(&self, session: &mut Session, mut op: Op) -> Result<Op, Failure> {
        let prefix = &self.prefix;
        match &mut op {
            Op::Statement(write) => execute(session, write).await?,
            Op::Transaction(writes) => {
                session.begin().await?;
                for write in writes {
                    execute(session, write).await?;
                }
                session.commit().await?;
            }
            Op::Cascade(cascade, difference) => {
                *difference = Audit::begin(session, prefix).await?.cascade(*cascade).await?;
                self.has_cascaded.store(true, Ordering::Relaxed);
            }
            Op::Add { object, repair } => {
                self.change(session, *object, *repair, &object.add_sql(prefix)).await?;
            }
            Op::AddNotValid(object) => {
                let sql = format!("{} NOT VALID", object.add_sql(prefix));
                self.change(session, *object, false, &sql).await?;
            }
            Op::Validate { object, repair } => {
                self.change(session, *object, *repair, &object.validate_sql(prefix)).await?;
            }
            Op::Drop(object) => {
                self.change(session, *object, false, &object.drop_sql(prefix)).await?;
            }
            Op::Audit { objects, seen } => {
                let mut waiting = self.lifecycles.lock().unaudited();
                waiting.retain(|object| objects.contains(object));
                *seen = Audit::begin(session, prefix).await?.observe(objects).await?;
                self.lifecycles.lock().mark_audited(&waiting);
            }
        }
        Ok(op)
    }

    fn final_reads(&self) -> Vec<Op> {
        vec![self.lifecycles.lock().final_audit()]
    }

    fn check(&self, calls: &[Call<Op>]) -> Verdict {
        check::check(calls)
    }
}

impl Constraints {
    /// Runs a schema change of `object`, with `repair` after correcting the violating rows.
    async fn change(
        &self,
        session: &mut Session,
        object: Object,
        repair: bool,
        sql: &str,
    ) -> Result<(), Failure> {
        let mut running = RunningChange { lifecycles: &self.lifecycles, object, is_ok: false };
        if let Some(repair) = object.repair_sql(&self.prefix).filter(|_| repair) {
            // A repair that is refused only makes the change more likely to fail.
            if let Err(unknown @ Failure::Info(_)) = session.execute_unprepared(&repair).await {
                return Err(unknown);
            }
        }
        session.execute_unprepared(sql).await?;
        running.is_ok = true;
        Ok(())
    }
}

async fn execute(session: &mut Session, write: &Write) -> Result<(), Failure> {
    let parameters: Vec<Value> = write.parameters.iter().copied().map(Value::Int).collect();
    session.execute(&write.sql, &parameters).await.map(drop)
}
