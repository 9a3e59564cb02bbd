//! The tables of the workload, and the indexes and constraints that it draws from.
//!
//! ```text
//! top <── parent ── middle <── parent ── bottom ── code ──> top.code
//! ```

use serde::Serialize;

/// The columns of each table.
pub(super) const COLUMNS: &str = "id INT8 PRIMARY KEY, parent INT8, code INT8, other INT8, \
                                  a INT8 NOT NULL, b INT8 NOT NULL, u INT8, tag TEXT";

/// The values of `u` below this one are shared by rows. The others belong to one row each.
pub(super) const SHARED_VALUES: i64 = 10;

/// One of the three tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// The table that the others reference.
    Top,
    /// The children of `Top`.
    Middle,
    /// The children of `Middle`.
    Bottom,
}

impl Level {
    pub(super) const ALL: [Level; 3] = [Level::Top, Level::Middle, Level::Bottom];

    pub(super) fn table(self, prefix: &str) -> String {
        format!("{prefix}{self:?}").to_lowercase()
    }

    /// Returns the largest id. The smallest is 1.
    pub(super) fn last_id(self) -> i64 {
        if self == Level::Top { 40 } else { 200 }
    }
}

/// A column that constraints refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    Id,
    Parent,
    Code,
    Other,
    U,
}

/// The condition that a constraint or a unique index enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// The column is unique among the rows whose `a` is at least this value.
    Unique(Column, i64),
    /// `a <= b`.
    Ordered,
    /// The first column references a column of another table.
    References(Column, Level, Column),
}

/// The definition of an index or a constraint.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) level: Level,
    pub(super) is_constraint: bool,
    /// The SQL after the table's name for an index, and after its own name for a constraint.
    /// `{}` stands for the prefix of table names.
    sql: &'static str,
    /// The columns that its index covers and the predicate of its rows, if it has an index.
    pub(super) scan: Option<(&'static str, &'static str)>,
    pub(super) rule: Option<Rule>,
}

const fn index(level: Level, sql: &'static str, covered: &'static str) -> Definition {
    Definition { level, is_constraint: false, sql, scan: Some((covered, "true")), rule: None }
}

const fn constraint(level: Level, sql: &'static str, rule: Rule) -> Definition {
    Definition { level, is_constraint: true, sql, scan: None, rule: Some(rule) }
}

/// The number of leading [`DEFINITIONS`] that exist throughout a run.
pub(super) const PERMANENT: usize = 7;

pub(super) static DEFINITIONS: [Definition; 19] = [
    Definition {
        scan: Some(("code, id", "true")),
        ..constraint(Level::Top, "UNIQUE (code)", Rule::Unique(Column::Code, 0))
    },
    index(Level::Middle, "(parent)", "parent, id"),
    index(Level::Bottom, "(parent)", "parent, id"),
    constraint(Level::Top, "CHECK (a <= b)", Rule::Ordered),
    constraint(
        Level::Middle,
        "FOREIGN KEY (parent) REFERENCES {}top ON DELETE CASCADE ON UPDATE CASCADE",
        Rule::References(Column::Parent, Level::Top, Column::Id),
    ),
    constraint(
        Level::Bottom,
        "FOREIGN KEY (parent) REFERENCES {}middle ON DELETE CASCADE ON UPDATE CASCADE",
        Rule::References(Column::Parent, Level::Middle, Column::Id),
    ),
    constraint(
        Level::Bottom,
        "FOREIGN KEY (code) REFERENCES {}top (code) ON DELETE SET NULL ON UPDATE CASCADE",
        Rule::References(Column::Code, Level::Top, Column::Code),
    ),
    index(Level::Top, "(a)", "a, id"),
    index(Level::Middle, "(a DESC, b) INCLUDE (u)", "a, b, u, id"),
    index(Level::Middle, "((a + b))", "id"),
    index(Level::Middle, "(parent, tag)", "parent, tag, id"),
    Definition {
        scan: Some(("code, id", "a >= 5")),
        ..index(Level::Bottom, "(code) WHERE a >= 5", "")
    },
    Definition {
        rule: Some(Rule::Unique(Column::U, 0)),
        ..index(Level::Middle, "(u) INCLUDE (tag)", "u, tag, id")
    },
    Definition {
        scan: Some(("u, id", "a >= 5")),
        rule: Some(Rule::Unique(Column::U, 5)),
        ..index(Level::Top, "(u) WHERE a >= 5", "")
    },
    Definition {
        scan: Some(("u, id", "true")),
        ..constraint(Level::Bottom, "UNIQUE (u)", Rule::Unique(Column::U, 0))
    },
    constraint(Level::Middle, "CHECK (a <= b)", Rule::Ordered),
    constraint(Level::Bottom, "CHECK (b - a >= 0)", Rule::Ordered),
    constraint(
        Level::Middle,
        "FOREIGN KEY (other) REFERENCES {}top ON DELETE SET NULL ON UPDATE CASCADE",
        Rule::References(Column::Other, Level::Top, Column::Id),
    ),
    constraint(
        Level::Bottom,
        "FOREIGN KEY (other) REFERENCES {}top DEFERRABLE INITIALLY DEFERRED",
        Rule::References(Column::Other, Level::Top, Column::Id),
    ),
];

/// An index or a constraint. Its name is used once, so it is added and dropped at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Object {
    /// The position of its definition.
    pub(super) kind: usize,
    /// The number of earlier objects with the same definition.
    pub(super) serial: u64,
}

impl Object {
    pub(super) fn permanent() -> impl Iterator<Item = Object> {
        (0..PERMANENT).map(|kind| Object { kind, serial: 0 })
    }

    pub(super) fn is_permanent(self) -> bool {
        self.kind < PERMANENT
    }

    #[expect(clippy::indexing_slicing, reason = "objects are made only from the definitions")]
    pub(super) fn definition(self) -> &'static Definition {
        &DEFINITIONS[self.kind]
    }

    pub(super) fn name(self, prefix: &str) -> String {
        format!("{prefix}{}_{}", self.kind, self.serial)
    }

    /// Returns its name without the prefix and its definition, for findings.
    pub(super) fn describe(self) -> String {
        let Definition { level, sql, .. } = self.definition();
        format!("{} on {} {}", self.name(""), level.table(""), sql.replace("{}", ""))
    }

    pub(super) fn add_sql(self, prefix: &str) -> String {
        let Definition { level, is_constraint, sql, rule, .. } = self.definition();
        let (table, name, sql) =
            (level.table(prefix), self.name(prefix), sql.replace("{}", prefix));
        if *is_constraint {
            return format!("ALTER TABLE {table} ADD CONSTRAINT {name} {sql}");
        }
        let unique = if rule.is_some() { "UNIQUE " } else { "" };
        let mode = if self.serial % 2 == 1 { "CONCURRENTLY " } else { "" };
        format!("CREATE {unique}INDEX {mode}{name} ON {table} {sql}")
    }

    pub(super) fn validate_sql(self, prefix: &str) -> String {
        let table = self.definition().level.table(prefix);
        format!("ALTER TABLE {table} VALIDATE CONSTRAINT {}", self.name(prefix))
    }

    pub(super) fn drop_sql(self, prefix: &str) -> String {
        let (table, name) = (self.definition().level.table(prefix), self.name(prefix));
        if self.definition().is_constraint {
            format!("ALTER TABLE {table} DROP CONSTRAINT IF EXISTS {name}")
        } else {
            format!("DROP INDEX IF EXISTS {name}")
        }
    }

    /// Returns the statement that corrects the rows which violate its rule.
    pub(super) fn repair_sql(self, prefix: &str) -> Option<String> {
        let change = match self.definition().rule? {
            Rule::Unique(..) => format!("u = NULL WHERE u < {SHARED_VALUES} OR u / 100 <> id"),
            Rule::Ordered => "b = a WHERE a > b".to_owned(),
            Rule::References(_, target, _) => {
                format!("other = NULL WHERE other NOT IN (SELECT id FROM {})", target.table(prefix))
            }
        };
        Some(format!("UPDATE {} SET {change}", self.definition().level.table(prefix)))
    }
}
