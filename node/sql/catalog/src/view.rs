//! The stored form of a view. A view is a table descriptor with a [`ViewDesc`], and without a key
//! or rows.
//!
//! The query is stored as SQL in which each relation, type and enum label is a numbered
//! [`Reference`] to an id. Renames therefore change no view.

use crdb_settings::Dialect;
use crdb_sqlfront::ast::{ColumnRef, Ident, ObjectName, ViewOptions};
use prost::{Enumeration, Message};

use super::dialect_mark::StoredDialect;

/// The schema in the name that stands for a reference. Users cannot create it.
const REFERENCE_SCHEMA: &str = "pg_reference";

/// The definition of a view. Written from `Version::MIGRATIONS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ViewDesc {
    /// The query, with every `*` over a relation expanded.
    #[prost(string, tag = "1")]
    pub query: String,
    #[prost(message, repeated, tag = "2")]
    pub references: Vec<Reference>,
    /// The names by which the query looks for columns, sorted. No later column may take one.
    #[prost(string, repeated, tag = "3")]
    pub names: Vec<String>,
    /// The names that the query itself gives its columns.
    #[prost(string, repeated, tag = "4")]
    pub outputs: Vec<String>,
    /// Whether the view was created in the `postgresql` dialect, unless `dialect_name` tells it.
    #[prost(bool, tag = "5")]
    pub is_postgresql: bool,
    /// The tables whose primary keys determine columns that the query does not group by.
    #[prost(uint64, repeated, tag = "6")]
    pub grouping_keys: Vec<u64>,
    /// The option `security_barrier`. Written from `Version::V0_2` on.
    #[prost(bool, tag = "7")]
    pub is_barrier: bool,
    /// The option `security_invoker`. Written from `Version::V0_2` on.
    #[prost(bool, tag = "8")]
    pub runs_as_invoker: bool,
    /// See [`StoredDialect`]. Written from `Version::V0_2` on.
    #[prost(string, tag = "9")]
    pub dialect_name: String,
}

/// The place that a reference has in the query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum ReferenceKind {
    /// The name of a table, view or sequence in FROM.
    Relation = 0,
    /// The name of an enum in a cast.
    Type = 1,
    /// A literal of type `regclass`.
    Regclass = 2,
    /// A literal of an enum.
    Label = 3,
    /// A literal of an array of an enum.
    Labels = 4,
    /// A column of the row that a policy tests. Written from `Version::V0_2` on.
    Column = 5,
}

/// A reference from a view's query to another object.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Reference {
    #[prost(enumeration = "ReferenceKind", tag = "1")]
    pub kind: i32,
    /// The id of the relation or type.
    #[prost(uint64, tag = "2")]
    pub id: u64,
    /// The columns of the relation whose names matter to the query.
    #[prost(message, repeated, tag = "3")]
    pub columns: Vec<BoundColumn>,
    /// The keys of the enum values, with an empty one for NULL.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub keys: Vec<Vec<u8>>,
}

/// A column of a relation, with the name that it has in a view's query.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BoundColumn {
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Whether the view reads the column, and so depends on it.
    #[prost(bool, tag = "3")]
    pub is_read: bool,
}

/// Returns the stored form of a policy's reference to the whole row of `alias`.
pub fn whole_row_reference(alias: Ident) -> ColumnRef {
    ColumnRef { parts: vec![Ident::synthetic(REFERENCE_SCHEMA), Ident::synthetic("whole"), alias] }
}

/// Returns the alias in a [`whole_row_reference`]. No other stored name has three parts.
pub(super) fn whole_row_alias(column: &ColumnRef) -> Option<&Ident> {
    column.parts.get(2)
}

impl ViewDesc {
    pub fn dialect(&self) -> Dialect {
        StoredDialect(self.is_postgresql, self.dialect_name.clone()).dialect()
    }

    /// Adds a reference, and returns the name that stands for it.
    pub fn add_reference(&mut self, reference: Reference) -> ObjectName {
        let number = self.references.len().to_string();
        self.references.push(reference);
        let number = Ident { quoted: true, ..Ident::synthetic(number) };
        ObjectName { parts: vec![Ident::synthetic(REFERENCE_SCHEMA), number] }
    }

    /// Returns the reference that a name stands for, if it does.
    pub(super) fn reference(&self, name: &ObjectName) -> Option<&Reference> {
        let [schema, number] = name.parts.as_slice() else { return None };
        let number: usize = number.value.parse().ok()?;
        self.references.get(number).filter(|_| schema.value == REFERENCE_SCHEMA)
    }

    /// Lists the ids of the relations and types that the query names, with repetitions.
    pub fn used_objects(&self) -> impl Iterator<Item = u64> {
        self.references.iter().map(|it| it.id)
    }

    /// Lists the ids of the relations in its FROM clauses, with repetitions.
    pub fn read_relations(&self) -> impl Iterator<Item = u64> {
        self.references.iter().filter(|it| it.kind() == ReferenceKind::Relation).map(|it| it.id)
    }

    /// Whether the query could resolve a name differently once a column of a relation in FROM is
    /// called `name`. `column` is `None` for a new one.
    pub fn is_affected_by_name(&self, relation: u64, column: Option<u32>, name: &str) -> bool {
        let in_from = |it: &&Reference| it.id == relation && it.kind() == ReferenceKind::Relation;
        self.references.iter().filter(in_from).any(|reference| {
            match reference.columns.iter().find(|it| Some(it.id) == column) {
                Some(bound) if bound.is_read || bound.name == name => bound.name != name,
                _ => self.names.iter().any(|it| it == name),
            }
        })
    }

    /// Returns the options that are on.
    pub fn options(&self) -> ViewOptions {
        ViewOptions {
            security_barrier: self.is_barrier.then_some(true),
            security_invoker: self.runs_as_invoker.then_some(true),
        }
    }

    pub fn set_options(&mut self, options: ViewOptions) {
        self.is_barrier = options.security_barrier.unwrap_or(self.is_barrier);
        self.runs_as_invoker = options.security_invoker.unwrap_or(self.runs_as_invoker);
    }

    /// Lists the ids of the columns of a relation that the query reads, with repetitions.
    pub fn read_columns(&self, relation: u64) -> impl Iterator<Item = u32> {
        let references = self.references.iter().filter(move |it| it.id == relation);
        references.flat_map(|it| &it.columns).filter(|it| it.is_read).map(|it| it.id)
    }
}
