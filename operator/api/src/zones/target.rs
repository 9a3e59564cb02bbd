//! The target of a zone configuration, parsed and printed in SQL syntax.

use std::fmt;
use std::str::FromStr;

const FORMS: &str = "write RANGE name, DATABASE db, TABLE db.table, INDEX db.table@index, or \
                     PARTITION name OF TABLE db.table";

/// An object that can have a zone configuration. Parents sort before their children.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ZoneTarget {
    /// A built-in zone.
    Range(String),
    /// A database.
    Database(String),
    /// A table.
    Table(TableName),
    /// An index of a table.
    Index(TableName, String),
    /// A partition of a table's primary index.
    Partition(TableName, String),
}

/// A table of a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableName {
    /// Exact name of the database.
    pub database: String,
    /// Exact name of the table, or `schema.table` outside the schema `public`.
    pub table: String,
}

impl ZoneTarget {
    /// `RANGE default`.
    pub fn default_range() -> ZoneTarget {
        ZoneTarget::Range("default".to_owned())
    }

    /// Whether the database supplies default values for this object's unset fields.
    pub fn is_built_in(&self) -> bool {
        matches!(self, ZoneTarget::Range(_))
            || matches!(self, ZoneTarget::Database(name) if name == "system")
    }

    /// Returns the table of a partition, which has its rows even if the partition does not exist.
    pub fn partitioned_table(&self) -> Option<ZoneTarget> {
        let ZoneTarget::Partition(table, _) = self else { return None };
        Some(ZoneTarget::Table(table.clone()))
    }

    /// Whether `other` is this object or lies within it.
    pub fn contains(&self, other: &ZoneTarget) -> bool {
        use ZoneTarget::{Database, Index, Partition, Table};
        match (self, other) {
            (Database(name), Table(of) | Index(of, _) | Partition(of, _)) => *name == of.database,
            (Table(name), Index(of, _) | Partition(of, _)) => name == of,
            _ => self == other,
        }
    }
}

impl FromStr for ZoneTarget {
    type Err = String;

    fn from_str(text: &str) -> Result<ZoneTarget, String> {
        let mut reader = Reader(text);
        let target = reader.target().filter(|_| reader.0.trim().is_empty());
        target.ok_or_else(|| format!("`{text}` names no object: {FORMS}"))
    }
}

impl fmt::Display for ZoneTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ZoneTarget::Range(name) => write!(f, "RANGE {}", quoted(name)),
            ZoneTarget::Database(name) => write!(f, "DATABASE {}", quoted(name)),
            ZoneTarget::Table(table) => write!(f, "TABLE {table}"),
            ZoneTarget::Index(table, name) => write!(f, "INDEX {table}@{}", quoted(name)),
            ZoneTarget::Partition(table, name) => {
                write!(f, "PARTITION {} OF TABLE {table}", quoted(name))
            }
        }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.public.{}", quoted(&self.database), quoted(&self.table))
    }
}

fn quoted(name: &str) -> String {
    let plain = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// A cursor over the unparsed rest of a target.
struct Reader<'a>(&'a str);

impl Reader<'_> {
    fn target(&mut self) -> Option<ZoneTarget> {
        let kind = self.identifier()?;
        if kind != "partition" {
            return self.object(&kind);
        }
        let name = self.identifier()?;
        self.identifier().filter(|word| word == "of")?;
        let kind = self.identifier()?;
        match self.object(&kind)? {
            // The database prints a partition with its index, and only primary ones exist.
            ZoneTarget::Table(table) | ZoneTarget::Index(table, _) => {
                Some(ZoneTarget::Partition(table, name))
            }
            _ => None,
        }
    }

    fn object(&mut self, kind: &str) -> Option<ZoneTarget> {
        Some(match kind {
            "range" => ZoneTarget::Range(self.identifier()?),
            "database" => ZoneTarget::Database(self.identifier()?),
            "table" => ZoneTarget::Table(self.table()?),
            "index" => ZoneTarget::Index(self.table()?, self.identifier_after('@')?),
            _ => return None,
        })
    }

    fn table(&mut self) -> Option<TableName> {
        let (database, mut table) = (self.identifier()?, self.identifier_after('.')?);
        if self.0.starts_with('.') {
            let (schema, name) = (table, self.identifier_after('.')?);
            table = if schema == "public" { name } else { format!("{schema}.{name}") };
        }
        Some(TableName { database, table })
    }

    fn identifier_after(&mut self, sign: char) -> Option<String> {
        self.0 = self.0.strip_prefix(sign)?;
        self.identifier()
    }

    fn identifier(&mut self) -> Option<String> {
        self.0 = self.0.trim_start();
        // A doubled quote is parsed as two adjacent quoted pieces.
        let mut pieces = Vec::new();
        while let Some(open) = self.0.strip_prefix('"') {
            let (piece, rest) = open.split_once('"')?;
            pieces.push(piece);
            self.0 = rest;
        }
        let name = if pieces.is_empty() {
            let end = self.0.find(|c: char| !c.is_alphanumeric() && !"_$".contains(c));
            let (word, rest) = self.0.split_at(end.unwrap_or(self.0.len()));
            self.0 = rest;
            word.to_ascii_lowercase()
        } else {
            pieces.join("\"")
        };
        (!name.is_empty()).then_some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_has_one_printed_form_that_reads_back() {
        for (written, printed) in [
            (" range Default ", "RANGE default"),
            (r#"DATABASE "My ""Shop""""#, r#"DATABASE "My ""Shop""""#),
            ("table shop.users", "TABLE shop.public.users"),
            ("table shop.sales.orders", r#"TABLE shop.public."sales.orders""#),
            ("table shop.public", "TABLE shop.public.public"),
            ("INDEX shop.public.users@pk", "INDEX shop.public.users@pk"),
            ("partition EU of index shop.users@pk", "PARTITION eu OF TABLE shop.public.users"),
        ] {
            let target: ZoneTarget = written.parse().unwrap();
            assert_eq!(target.to_string(), printed);
            assert_eq!(printed.parse(), Ok(target));
        }
    }

    #[test]
    fn other_texts_are_refused() {
        let texts = ["", "shop", "TABLE users", "TABLE a.b.c.d", "RANGE a b", "DATABASE \"a"];
        for text in texts.into_iter().chain(["INDEX a.b", "PARTITION p OF DATABASE a"]) {
            assert!(text.parse::<ZoneTarget>().is_err(), "{text}");
        }
    }
}
