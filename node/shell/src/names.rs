//! Parsers for the names of nodes, ranges and zones, in every form that `crdb` or `kubectl crdb`
//! prints.

use std::fmt;
use std::str::FromStr;

/// Parses a node id from `2`, `n2`, `node-2`, `s2` (the node's only store) or `cockroach2` (its
/// name in a load balancer).
#[must_use]
pub fn node_id(text: &str) -> Option<u32> {
    let prefixes = ["node-", "n", "s", "cockroach"];
    let number = prefixes.iter().find_map(|prefix| text.strip_prefix(prefix)).unwrap_or(text);
    number.parse().ok().filter(|id| *id > 0)
}

/// Parses a range id from `4` or `r4`.
///
/// # Errors
/// The text has neither form.
pub fn range_id(text: &str) -> Result<u64, String> {
    let number = text.strip_prefix('r').unwrap_or(text);
    number.parse().map_err(|_| "expected a range id, such as 4 or r4".to_owned())
}

/// An object that can have a zone configuration. It parses from its short form or its SQL form, and
/// displays in the short form. As in SQL, only quoted names are case-sensitive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Zone {
    /// A built-in zone: `.default`, `RANGE default`.
    Named(String),
    /// A database: `db`, `DATABASE db`.
    Database(String),
    /// A table in a database: `db.t`, `TABLE db.public.t`.
    Table(String, String),
    /// An index of a table in a database: `db.t@i`, `INDEX db.public.t@i`.
    Index(String, String, String),
    /// A partition of a table in a database: `db.t.p`, `PARTITION p OF TABLE db.public.t`.
    Partition(String, String, String),
}

impl Zone {
    /// Returns the SQL form, with all names quoted.
    #[must_use]
    pub fn sql(&self) -> String {
        let q = quoted;
        match self {
            Self::Named(name) => format!("RANGE {}", q(name)),
            Self::Database(name) => format!("DATABASE {}", q(name)),
            Self::Table(db, table) => format!("TABLE {}.{}", q(db), q(table)),
            Self::Index(db, table, name) => format!("INDEX {}.{}@{}", q(db), q(table), q(name)),
            Self::Partition(db, table, name) => {
                format!("PARTITION {} OF TABLE {}.{}", q(name), q(db), q(table))
            }
        }
    }

    fn from_short(text: &str) -> Option<Self> {
        if let Some(name) = text.strip_prefix('.') {
            return identifier(name).map(Self::Named);
        }
        let (path, index) = match *split(text, |c| c == '@') {
            [path] => (path, None),
            [path, index] => (path, Some(identifier(index)?)),
            _ => return None,
        };
        let parts = split(path, |c| c == '.').into_iter().map(identifier);
        let mut parts: Vec<String> = parts.collect::<Option<_>>()?;
        if matches!(parts.as_slice(), [_, schema, _, ..] if schema == "public") {
            parts.remove(1);
        }
        match (parts.as_slice(), index) {
            ([db], None) => Some(Self::Database(db.clone())),
            ([db, table], None) => Some(Self::Table(db.clone(), table.clone())),
            ([db, table], Some(index)) => Some(Self::Index(db.clone(), table.clone(), index)),
            ([db, table, name], None) => {
                Some(Self::Partition(db.clone(), table.clone(), name.clone()))
            }
            _ => None,
        }
    }

    fn from_sql(words: &[&str]) -> Option<Self> {
        let (kind, rest) = words.split_first()?;
        match (kind.to_lowercase().as_str(), rest) {
            ("range", [name]) => identifier(name).map(Self::Named),
            ("database", [name]) => identifier(name).map(Self::Database),
            ("table", [name]) => Self::from_short(name).filter(|it| matches!(it, Self::Table(..))),
            ("index", [name]) => Self::from_short(name).filter(|it| matches!(it, Self::Index(..))),
            ("partition", [name, of, kind, parent]) if of.eq_ignore_ascii_case("of") => {
                match Self::from_sql(&[kind, parent])? {
                    Self::Table(db, table) | Self::Index(db, table, _) => {
                        Some(Self::Partition(db, table, identifier(name)?))
                    }
                    _ => None,
                }
            }
            _ => None,
        }
    }
}

impl FromStr for Zone {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = split(text, char::is_whitespace);
        words.retain(|word| !word.is_empty());
        let is_sql = words.len() > 1
            && ["range", "database", "table", "index", "partition"]
                .iter()
                .any(|kind| words.first().is_some_and(|word| word.eq_ignore_ascii_case(kind)));
        let zone = if is_sql { Self::from_sql(&words) } else { Self::from_short(text) };
        zone.ok_or_else(|| {
            "expected DATABASE[.TABLE[@INDEX | .PARTITION]], .default, or SQL like 'TABLE db.table'"
                .to_owned()
        })
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let q = |name: &String| {
            let plain = !name.contains(['.', '@', '"']) && !name.contains(char::is_whitespace);
            if plain && *name == name.to_lowercase() { name.clone() } else { quoted(name) }
        };
        match self {
            Self::Named(name) => write!(f, ".{}", q(name)),
            Self::Database(name) => f.write_str(&q(name)),
            Self::Table(db, table) => write!(f, "{}.{}", q(db), q(table)),
            Self::Index(db, table, name) => write!(f, "{}.{}@{}", q(db), q(table), q(name)),
            // Without the schema, a table called `public` would be parsed as the schema.
            Self::Partition(db, table, name) if table == "public" => {
                write!(f, "{}.public.public.{}", q(db), q(name))
            }
            Self::Partition(db, table, name) => write!(f, "{}.{}.{}", q(db), q(table), q(name)),
        }
    }
}

/// Quotes a name as a SQL identifier.
#[must_use]
pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Splits at the separators that are outside double quotes.
fn split(text: &str, is_separator: fn(char) -> bool) -> Vec<&str> {
    let mut in_quotes = false;
    let parts = text.split(|c| {
        in_quotes ^= c == '"';
        !in_quotes && is_separator(c)
    });
    parts.collect()
}

fn identifier(text: &str) -> Option<String> {
    let name = match text.strip_prefix('"') {
        Some(rest) => rest.strip_suffix('"')?.replace("\"\"", "\""),
        None => text.to_lowercase(),
    };
    (!name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_and_ranges_are_read_as_they_are_printed() {
        for text in ["2", "n2", "node-2", "s2", "cockroach2"] {
            assert_eq!(node_id(text), Some(2), "{text}");
        }
        for text in ["", "0", "n", "r2", "nn2", "n-2"] {
            assert_eq!(node_id(text), None, "{text}");
        }
        assert_eq!([range_id("4"), range_id("r4")], [Ok(4), Ok(4)]);
        range_id("n4").unwrap_err();
    }

    #[test]
    fn zones_are_read_in_both_forms() {
        for (sql, texts) in [
            (r#"RANGE "default""#, [".default", "RANGE default"]),
            (r#"DATABASE "company""#, ["Company", "database company"]),
            (r#"TABLE "c"."E""#, [r#"c.public."E""#, r#"TABLE c.public."E""#]),
            (r#"INDEX "c"."t"@"i""#, ["c.t@i", "INDEX c.public.t@i"]),
            (r#"PARTITION "p" OF TABLE "c"."t""#, ["c.t.p", "PARTITION p OF INDEX c.public.t@i"]),
            (r#"PARTITION "p" OF TABLE "c"."t""#, ["c.public.t.p", "partition P of table c.t"]),
        ] {
            for text in texts {
                assert_eq!(text.parse::<Zone>().unwrap().sql(), sql, "{text}");
            }
        }
        let short = ["", ".", "a.", "a..b", "a.b.c.d", "a@c", "a.b@", "\"a"];
        let sql = ["TABLE t", "INDEX a.b", "RANGE a b", "PARTITION p OF DATABASE a"];
        for text in short.into_iter().chain(sql) {
            assert!(text.parse::<Zone>().is_err(), "{text}");
        }
    }

    #[test]
    fn every_zone_reads_back_from_both_of_its_forms() {
        for name in ["t", "public", "Mixed", "a.b", "a@b", "table x", "say \"hi\"", "größe"] {
            let n = || name.to_owned();
            for zone in [
                Zone::Database(n()),
                Zone::Table(n(), n()),
                Zone::Index(n(), n(), n()),
                Zone::Partition(n(), n(), n()),
            ] {
                assert_eq!(zone.to_string().parse().as_ref(), Ok(&zone));
                assert_eq!(zone.sql().parse().as_ref(), Ok(&zone));
            }
        }
    }
}
