//! The transactions that compare the database with the model. They are always serializable.

use serde::Serialize;

use super::model::{Cascade, Row, Snapshot, difference};
use super::schema::{Level, Object};
use crate::session::{self, Failure, Isolation, Session};

/// The state of one object in an audit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Observation {
    pub(super) object: Object,
    /// Whether it has an index that queries can use.
    pub(super) is_readable: bool,
    /// The difference between that index and its table.
    pub(super) difference: Option<String>,
    /// A row that violates its rule, whether or not the rule is in force.
    pub(super) violation: Option<String>,
}

/// An open transaction that reads tables and indexes separately.
pub(super) struct Audit<'a> {
    session: &'a mut Session,
    prefix: &'a str,
    /// PostgreSQL has no index hints, so its planner is steered by settings.
    is_postgres: bool,
}

impl<'a> Audit<'a> {
    pub(super) async fn begin(session: &'a mut Session, prefix: &'a str) -> Result<Self, Failure> {
        session.begin_at(Isolation::Serializable).await?;
        let version = session.query_unprepared("SELECT version()").await?;
        let is_postgres = version.iter().any(|row| row.text(0).starts_with("PostgreSQL"));
        Ok(Audit { session, prefix, is_postgres })
    }

    /// Compares each index with its table, and evaluates each rule.
    pub(super) async fn observe(mut self, objects: &[Object]) -> Result<Vec<Observation>, Failure> {
        let snapshot = self.snapshot().await?;
        let mut observations = Vec::new();
        for &object in objects {
            let definition = object.definition();
            let row = definition.rule.and_then(|rule| snapshot.violation(definition.level, rule));
            let violation = row.map(|row| format!("{row:?}"));
            let mut seen = Observation { object, is_readable: false, difference: None, violation };
            if let Some((columns, predicate)) = definition.scan
                && let Some(entries) = self.scan_index(object, columns, predicate).await?
            {
                let rows = self.scan_table(definition.level, columns, predicate).await?;
                let lines =
                    |rows: &[session::Row]| rows.iter().map(|it| format!("{it:?}")).collect();
                seen.is_readable = true;
                seen.difference = difference(lines(&rows), lines(&entries));
            }
            observations.push(seen);
        }
        self.session.commit().await?;
        Ok(observations)
    }

    /// Makes a change and returns how its effect differs from the model's. Then rolls back, because
    /// a transaction that has read every row could rarely commit.
    pub(super) async fn cascade(mut self, cascade: Cascade) -> Result<Option<String>, Failure> {
        let mut expected = self.snapshot().await?;
        expected.apply(cascade);
        if self.is_postgres {
            // Its cascades skip a row that was changed since the snapshot. Locking that row fails.
            let (Cascade::Delete(id) | Cascade::Rekey(id, _)) = cascade;
            let [top, middle, bottom] = Level::ALL.map(|level| level.table(self.prefix));
            let children = format!("SELECT id FROM {middle} WHERE parent = {id}");
            let lock = format!(
                "{children} FOR UPDATE; SELECT id FROM {bottom} WHERE parent IN ({children}) \
                 OR code = (SELECT code FROM {top} WHERE id = {id}) FOR UPDATE"
            );
            self.session.query_unprepared(&lock).await?;
        }
        self.session.execute_unprepared(&cascade.sql(self.prefix)).await?;
        let actual = self.snapshot().await?;
        self.session.rollback().await?;
        Ok(expected.difference(&actual))
    }

    async fn snapshot(&mut self) -> Result<Snapshot, Failure> {
        Ok(Snapshot {
            top: self.rows(Level::Top).await?,
            middle: self.rows(Level::Middle).await?,
            bottom: self.rows(Level::Bottom).await?,
        })
    }

    async fn rows(&mut self, level: Level) -> Result<Vec<Row>, Failure> {
        let parse = |row: &session::Row| {
            let nullable = |column| row.int(column).ok();
            let (parent, code, other, u) = (nullable(1), nullable(2), nullable(3), nullable(6));
            Ok(Row { id: row.int(0)?, parent, code, other, a: row.int(4)?, b: row.int(5)?, u })
        };
        let rows = self.scan_table(level, "id, parent, code, other, a, b, u", "true").await?;
        rows.iter().map(parse).collect()
    }

    async fn scan_table(
        &mut self,
        level: Level,
        columns: &str,
        predicate: &str,
    ) -> Result<Vec<session::Row>, Failure> {
        let table = level.table(self.prefix);
        let sql = if self.is_postgres {
            format!("{} SELECT {columns} FROM {table} WHERE {predicate}", planner_settings(false))
        } else {
            format!("SELECT {columns} FROM {table}@primary WHERE {predicate}")
        };
        self.session.query_unprepared(&sql).await
    }

    /// Reads an index, or returns `None` if queries cannot use it. Only covered columns are read,
    /// because a join with the table could hide an entry without a row.
    async fn scan_index(
        &mut self,
        index: Object,
        columns: &str,
        predicate: &str,
    ) -> Result<Option<Vec<session::Row>>, Failure> {
        let (table, name) = (index.definition().level.table(self.prefix), index.name(self.prefix));
        if self.is_postgres {
            let valid = format!(
                "SELECT 1 FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid \
                 WHERE relname = '{name}' AND indisvalid"
            );
            if self.session.query_unprepared(&valid).await?.is_empty() {
                return Ok(None);
            }
            let settings = planner_settings(true);
            let sql =
                format!("{settings} SELECT {columns} FROM {table} WHERE {predicate} ORDER BY 1");
            return self.session.query_unprepared(&sql).await.map(Some);
        }
        self.session.execute_unprepared("SAVEPOINT hint").await?;
        let sql = format!("SELECT {columns} FROM {table}@{name} WHERE {predicate}");
        match self.session.query_unprepared(&sql).await {
            Err(failure) if failure.state() == Some("42704") => {
                self.session.execute_unprepared("ROLLBACK TO hint").await.map(|_| None)
            }
            outcome => outcome.map(Some),
        }
    }
}

/// Returns the statements that make PostgreSQL prefer indexes, or avoid them.
fn planner_settings(use_indexes: bool) -> String {
    format!(
        "SET LOCAL jit = off; SET LOCAL enable_bitmapscan = off; \
         SET LOCAL enable_indexscan = {use_indexes}; SET LOCAL enable_seqscan = {};",
        !use_indexes
    )
}
