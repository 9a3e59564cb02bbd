//! Administrative statements: splits, relocation, CANCEL and COPY.

use std::fmt::{self, Display, Formatter, Write as _};

use super::list::list;
use super::{CancelIds, Expr, Ident, ObjectName, Pos, Query, TableOrIndex};
use crate::limits::NAME_BYTES_MAX;

/// `ALTER TABLE | INDEX t[@i] SPLIT AT rows [WITH EXPIRATION at]`.
#[derive(Clone, Debug)]
pub struct SplitAt {
    /// The table or index to split.
    pub of: TableOrIndex,
    /// One row per split: the leading columns of the key.
    pub rows: Box<Query>,
    /// The expiration time of the splits. Without one they never expire.
    pub expiration: Option<Expr>,
    /// The position of the statement.
    pub pos: Pos,
}

/// `ALTER TABLE | INDEX t[@i] UNSPLIT AT rows | ALL`.
#[derive(Clone, Debug)]
pub struct UnsplitAt {
    /// The table or index to unsplit.
    pub of: TableOrIndex,
    /// The split points to remove, or `None` for all.
    pub rows: Option<Box<Query>>,
    /// The position of the statement.
    pub pos: Pos,
}

/// `ALTER RANGE r RELOCATE LEASE TO n` and `ALTER RANGE r RELOCATE [VOTERS] FROM m TO n`; also
/// `ALTER RANGE RELOCATE ... FOR query`.
#[derive(Clone, Debug)]
pub struct Relocate {
    /// The node whose replica moves, or `None` if the lease moves.
    pub from: Option<Expr>,
    /// The node that receives the replica or lease.
    pub to: Expr,
    /// The ranges to relocate.
    pub ranges: RangeIds,
    /// The position of the statement.
    pub pos: Pos,
}

/// `ALTER TABLE | INDEX t[@i] SCATTER [FROM (...) TO (...)]`.
#[derive(Clone, Debug)]
pub struct Scatter {
    /// The table or index to scatter.
    pub of: TableOrIndex,
    /// The key prefixes of the start (inclusive) and the end (exclusive), or `None` for all ranges.
    pub bounds: Option<(Vec<Expr>, Vec<Expr>)>,
    /// The position of the statement.
    pub pos: Pos,
}

/// The range ids of a RELOCATE.
#[derive(Clone, Debug)]
pub enum RangeIds {
    /// A single id.
    One(Expr),
    /// The ids in the first column of a query.
    Query(Box<Query>),
}

/// `ALTER TABLE t ADD [CONSTRAINT c] PRIMARY KEY (...)`.
#[derive(Clone, Debug)]
pub struct AddPrimaryKey {
    /// The table.
    pub table: ObjectName,
    /// `ONLY`, which leaves out the partitions of a partitioned table.
    pub only: bool,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The constraint's name.
    pub name: Option<Ident>,
    /// The key columns.
    pub columns: Vec<super::IndexColumn>,
    /// The position of the constraint.
    pub pos: Pos,
}

/// `CANCEL QUERY | QUERIES | SESSION | SESSIONS`.
#[derive(Clone, Debug)]
pub struct Cancel {
    /// The kind of object to cancel.
    pub kind: CancelKind,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The ids.
    pub ids: CancelIds,
    /// The position of the ids.
    pub pos: Pos,
}

/// The kind of object that a CANCEL cancels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the object of its name")]
pub enum CancelKind {
    Query,
    Session,
}

/// `COPY`.
#[derive(Clone, Debug)]
pub struct Copy {
    /// The table or query to copy.
    pub target: CopyTarget,
    /// `FROM STDIN` (true) or `TO STDOUT`.
    pub from: bool,
    /// The options.
    pub options: CopyOptions,
    /// The position of the statement.
    pub pos: Pos,
}

/// The table or query of a COPY.
#[derive(Clone, Debug)]
pub enum CopyTarget {
    /// A table with a column list, which is empty for all columns.
    Table(ObjectName, Vec<Ident>),
    /// A query, or a write with RETURNING.
    Query(Box<super::Statement>),
}

/// The data format of a COPY.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyFormat {
    /// Tab-separated columns with backslash escapes.
    #[default]
    Text,
    /// Comma-separated values.
    Csv,
    /// PostgreSQL's binary form.
    Binary,
}

/// The option `HEADER` of a COPY.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyHeader {
    /// The first line is a row.
    #[default]
    Absent,
    /// The first line names the columns.
    Present,
    /// `HEADER MATCH`: the first line must name exactly the copied columns.
    Match,
}

/// The columns of the option `FORCE_QUOTE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForceQuote {
    /// `*`.
    All,
    /// A list that is not empty.
    Columns(Vec<Ident>),
}

/// The options of a COPY, as written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyOptions {
    /// `FORMAT`.
    pub format: CopyFormat,
    /// `DELIMITER`.
    pub delimiter: Option<String>,
    /// `NULL`.
    pub null: Option<String>,
    /// `HEADER`.
    pub header: CopyHeader,
    /// `QUOTE`.
    pub quote: Option<String>,
    /// `ESCAPE`.
    pub escape: Option<String>,
    /// `FORCE_QUOTE`.
    pub force_quote: Option<ForceQuote>,
    /// The columns of `FORCE_NOT_NULL`.
    pub force_not_null: Vec<Ident>,
    /// The columns of `FORCE_NULL`.
    pub force_null: Vec<Ident>,
}

impl Display for SplitAt {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER {} SPLIT AT {}", self.of, self.rows)?;
        match &self.expiration {
            None => Ok(()),
            Some(at) => write!(f, " WITH EXPIRATION {at}"),
        }
    }
}

impl Display for UnsplitAt {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER {} UNSPLIT ", self.of)?;
        match &self.rows {
            None => f.write_str("ALL"),
            Some(rows) => write!(f, "AT {rows}"),
        }
    }
}

impl Display for Relocate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("ALTER RANGE ")?;
        if let RangeIds::One(range) = &self.ranges {
            write!(f, "{range} ")?;
        }
        match &self.from {
            None => write!(f, "RELOCATE LEASE TO {}", self.to)?,
            Some(from) => write!(f, "RELOCATE VOTERS FROM {from} TO {}", self.to)?,
        }
        match &self.ranges {
            RangeIds::One(_) => Ok(()),
            RangeIds::Query(query) => write!(f, " FOR {query}"),
        }
    }
}

impl Display for Scatter {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER {} SCATTER", self.of)?;
        let Some((from, to)) = &self.bounds else { return Ok(()) };
        f.write_str(" FROM (")?;
        list(f, from)?;
        f.write_str(") TO (")?;
        list(f, to)?;
        f.write_char(')')
    }
}

impl Display for AddPrimaryKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if self.if_exists { "IF EXISTS " } else { "" };
        let only = if self.only { "ONLY " } else { "" };
        write!(f, "ALTER TABLE {exists}{only}{} ADD ", self.table)?;
        if let Some(name) = &self.name {
            write!(f, "CONSTRAINT {name} ")?;
        }
        f.write_str("PRIMARY KEY (")?;
        list(f, &self.columns)?;
        f.write_char(')')
    }
}

impl Display for Cancel {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if self.if_exists { "IF EXISTS " } else { "" };
        match (self.kind, &self.ids) {
            (CancelKind::Query, CancelIds::One(id)) => write!(f, "CANCEL QUERY {exists}{id}"),
            (CancelKind::Session, CancelIds::One(id)) => write!(f, "CANCEL SESSION {exists}{id}"),
            (CancelKind::Query, CancelIds::Query(ids)) => write!(f, "CANCEL QUERIES {exists}{ids}"),
            (CancelKind::Session, CancelIds::Query(ids)) => {
                write!(f, "CANCEL SESSIONS {exists}{ids}")
            }
        }
    }
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Formats a COPY option with its columns, if it has any.
fn column_option(option: &str, columns: &[Ident]) -> Option<String> {
    // A column may be written as a string, which need not be a valid identifier.
    let name = |column: &Ident| match column.value.len() {
        1..=NAME_BYTES_MAX => column.to_string(),
        _ => quoted(&column.value),
    };
    let names: Vec<String> = columns.iter().map(name).collect();
    (!names.is_empty()).then(|| format!("{option} ({})", names.join(", ")))
}

impl Display for Copy {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("COPY ")?;
        match &self.target {
            CopyTarget::Table(table, columns) => {
                table.fmt(f)?;
                if !columns.is_empty() {
                    f.write_str(" (")?;
                    list(f, columns)?;
                    f.write_char(')')?;
                }
            }
            CopyTarget::Query(query) => write!(f, "({query})")?,
        }
        f.write_str(if self.from { " FROM STDIN" } else { " TO STDOUT" })?;
        let options = &self.options;
        let mut words = Vec::new();
        match options.format {
            CopyFormat::Text => {}
            CopyFormat::Csv => words.push("FORMAT csv".to_owned()),
            CopyFormat::Binary => words.push("FORMAT binary".to_owned()),
        }
        for (name, value) in [
            ("DELIMITER", &options.delimiter),
            ("NULL", &options.null),
            ("QUOTE", &options.quote),
            ("ESCAPE", &options.escape),
        ] {
            words.extend(value.as_ref().map(|value| format!("{name} {}", quoted(value))));
        }
        match options.header {
            CopyHeader::Absent => {}
            CopyHeader::Present => words.push("HEADER true".to_owned()),
            CopyHeader::Match => words.push("HEADER match".to_owned()),
        }
        words.extend(options.force_quote.as_ref().and_then(|it| match it {
            ForceQuote::All => Some("FORCE_QUOTE *".to_owned()),
            ForceQuote::Columns(columns) => column_option("FORCE_QUOTE", columns),
        }));
        words.extend(column_option("FORCE_NOT_NULL", &options.force_not_null));
        words.extend(column_option("FORCE_NULL", &options.force_null));
        if words.is_empty() { Ok(()) } else { write!(f, " WITH ({})", words.join(", ")) }
    }
}
