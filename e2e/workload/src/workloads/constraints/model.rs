//! The rows of all tables at one timestamp, with the meaning of constraints and cascades.

use std::collections::BTreeSet;

use serde::Serialize;

use super::schema::{Column, Level, Rule};

/// A row, without the column that no constraint refers to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) id: i64,
    pub(super) parent: Option<i64>,
    pub(super) code: Option<i64>,
    pub(super) other: Option<i64>,
    pub(super) a: i64,
    pub(super) b: i64,
    pub(super) u: Option<i64>,
}

impl Row {
    fn get(&self, column: Column) -> Option<i64> {
        match column {
            Column::Id => Some(self.id),
            Column::Parent => self.parent,
            Column::Code => self.code,
            Column::Other => self.other,
            Column::U => self.u,
        }
    }
}

/// A change to the row of `top` with the id in its first field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Cascade {
    /// Deletes the row.
    Delete(i64),
    /// Changes its id and its code to the second field.
    Rekey(i64, i64),
}

impl Cascade {
    pub(super) fn sql(self, prefix: &str) -> String {
        let top = Level::Top.table(prefix);
        match self {
            Cascade::Delete(id) => format!("DELETE FROM {top} WHERE id = {id}"),
            Cascade::Rekey(id, to) => {
                format!("UPDATE {top} SET id = {to}, code = {to} WHERE id = {id}")
            }
        }
    }
}

/// The rows of all tables.
#[derive(Clone, Debug, Default)]
pub(super) struct Snapshot {
    pub(super) top: Vec<Row>,
    pub(super) middle: Vec<Row>,
    pub(super) bottom: Vec<Row>,
}

impl Snapshot {
    fn rows(&self, level: Level) -> &[Row] {
        match level {
            Level::Top => &self.top,
            Level::Middle => &self.middle,
            Level::Bottom => &self.bottom,
        }
    }

    /// Returns a row of `level` that violates `rule`.
    pub(super) fn violation(&self, level: Level, rule: Rule) -> Option<Row> {
        let mut rows = self.rows(level).iter().copied();
        match rule {
            Rule::Unique(column, least) => {
                let mut seen = BTreeSet::new();
                rows.find(|row| {
                    row.a >= least && row.get(column).is_some_and(|it| !seen.insert(it))
                })
            }
            Rule::Ordered => rows.find(|row| row.a > row.b),
            Rule::References(column, target, key) => {
                let keys: BTreeSet<_> = self.rows(target).iter().map(|row| row.get(key)).collect();
                rows.find(|row| row.get(column).is_some() && !keys.contains(&row.get(column)))
            }
        }
    }

    /// Applies a change with the actions of the permanent foreign keys.
    pub(super) fn apply(&mut self, cascade: Cascade) {
        let (id, to) = match cascade {
            Cascade::Delete(id) => (id, None),
            Cascade::Rekey(id, to) => (id, Some(to)),
        };
        let Some(place) = self.top.iter().position(|row| row.id == id) else { return };
        let old = self.top.remove(place);
        for row in self.bottom.iter_mut().filter(|row| row.code.is_some() && row.code == old.code) {
            row.code = to;
        }
        let is_child = |row: &Row| row.parent == Some(id);
        if let Some(to) = to {
            self.top.push(Row { id: to, code: Some(to), ..old });
            self.middle
                .iter_mut()
                .filter(|row| is_child(row))
                .for_each(|row| row.parent = Some(to));
        } else {
            let deleted: BTreeSet<_> =
                self.middle.extract_if(.., |row| is_child(row)).map(|row| Some(row.id)).collect();
            self.bottom.retain(|row| !deleted.contains(&row.parent));
        }
    }

    /// Describes how `actual` differs. Ignores `other`, whose foreign keys come and go.
    pub(super) fn difference(&self, actual: &Snapshot) -> Option<String> {
        let lines = |snapshot: &Snapshot| {
            let line = |level, row: &Row| format!("{level:?} {:?}", Row { other: None, ..*row });
            let rows = |level| snapshot.rows(level).iter().map(move |row| line(level, row));
            Level::ALL.into_iter().flat_map(rows).collect()
        };
        difference(lines(self), lines(actual))
    }
}

/// Describes how two multisets of rows differ.
pub(super) fn difference(expected: Vec<String>, mut actual: Vec<String>) -> Option<String> {
    let mut missing = Vec::new();
    for row in expected {
        match actual.iter().position(|found| *found == row) {
            Some(place) => drop(actual.remove(place)),
            None => missing.push(row),
        }
    }
    let some = |rows: &[String]| format!("{} {:?}", rows.len(), rows.get(..3).unwrap_or(rows));
    (!missing.is_empty() || !actual.is_empty())
        .then(|| format!("missing rows: {}, extra rows: {}", some(&missing), some(&actual)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: i64, parent: i64, code: i64) -> Row {
        Row { id, parent: Some(parent), code: Some(code), ..Row::default() }
    }

    fn snapshot() -> Snapshot {
        Snapshot {
            top: vec![row(1, 0, 7), row(2, 0, 8)],
            middle: vec![row(3, 1, 0), row(4, 2, 0)],
            bottom: vec![row(5, 3, 8), row(6, 4, 7)],
        }
    }

    #[test]
    fn each_kind_of_violation_is_found() {
        let mut rows = snapshot();
        let references = Rule::References(Column::Parent, Level::Top, Column::Id);
        let rules = [references, Rule::Ordered, Rule::Unique(Column::U, 0)];
        assert!(rules.iter().all(|rule| rows.violation(Level::Middle, *rule).is_none()));
        let bad = Row { a: 1, u: Some(1), ..row(9, 9, 0) };
        rows.middle.extend([bad, bad]);
        assert!(rules.iter().all(|rule| rows.violation(Level::Middle, *rule) == Some(bad)));
        assert_eq!(rows.violation(Level::Middle, Rule::Unique(Column::U, 5)), None);
    }

    #[test]
    fn a_cascade_reaches_exactly_the_referencing_rows() {
        let (mut deleted, mut rekeyed) = (snapshot(), snapshot());
        deleted.apply(Cascade::Delete(1));
        assert_eq!(deleted.middle, [row(4, 2, 0)]);
        assert_eq!(deleted.bottom, [Row { code: None, ..row(6, 4, 0) }]);
        rekeyed.apply(Cascade::Rekey(1, 9));
        assert_eq!(rekeyed.middle, [row(3, 9, 0), row(4, 2, 0)]);
        assert_eq!(rekeyed.bottom, [row(5, 3, 8), row(6, 4, 9)]);
        assert!(rekeyed.difference(&snapshot()).is_some());
    }

    #[test]
    fn missing_extra_and_repeated_rows_are_differences() {
        let rows = |text: &str| text.chars().map(String::from).collect();
        assert_eq!(difference(rows("ab"), rows("ba")), None);
        for actual in ["a", "abc", "abb"] {
            assert!(difference(rows("ab"), rows(actual)).is_some(), "{actual}");
        }
    }
}
