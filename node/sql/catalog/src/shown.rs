//! The columns, indexes and constraints of a table that the system catalogs list.
//!
//! Indexes that are being built or dropped are never listed. PostgreSQL's dialect also omits the
//! hidden row id of a table without a primary key, and the key on it.

use std::borrow::Cow;
use std::sync::Arc;

use crdb_settings::Dialect;

use super::elements::{Check, ForeignKey, IndexKeyPart, SecondaryIndex, Validity};
use super::{
    CatalogData, ColumnDesc, IdentityKind, SequenceDesc, SequenceOwner, TableDesc, index_oid,
};

/// An index of a table. The primary index takes the form of a secondary one.
pub(crate) type ShownIndex<'a> = Cow<'a, SecondaryIndex>;

/// A constraint of a table. A key has the name and the OID of its index.
pub enum ShownConstraint<'a> {
    PrimaryKey(ShownIndex<'a>),
    Unique(ShownIndex<'a>),
    Check(&'a Check),
    ForeignKey(&'a ForeignKey),
}

impl ShownConstraint<'_> {
    pub fn oid(&self) -> u32 {
        match self {
            Self::PrimaryKey(index) | Self::Unique(index) => index.oid,
            Self::Check(check) => check.oid,
            Self::ForeignKey(key) => key.oid,
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::PrimaryKey(index) | Self::Unique(index) => &index.name,
            Self::Check(check) => &check.name,
            Self::ForeignKey(key) => &key.name,
        }
    }

    /// Returns the keywords that declare the constraint.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::PrimaryKey(_) => "PRIMARY KEY",
            Self::Unique(_) => "UNIQUE",
            Self::Check(_) => "CHECK",
            Self::ForeignKey(_) => "FOREIGN KEY",
        }
    }

    /// Lists the ids of the constrained columns.
    pub fn columns(&self) -> Vec<u32> {
        match self {
            Self::PrimaryKey(index) | Self::Unique(index) => {
                index.key.iter().map(|part| part.column).collect()
            }
            Self::Check(check) => check.columns.clone(),
            Self::ForeignKey(key) => key.columns.clone(),
        }
    }

    pub fn is_validated(&self) -> bool {
        match self {
            Self::PrimaryKey(_) | Self::Unique(_) => true,
            Self::Check(check) => check.validity() == Validity::Valid,
            Self::ForeignKey(key) => key.validity() == Validity::Valid,
        }
    }

    pub fn foreign_key(&self) -> Option<&ForeignKey> {
        if let Self::ForeignKey(key) = self { Some(key) } else { None }
    }
}

impl TableDesc {
    /// Finds a column by id.
    pub fn column_with_id(&self, id: u32) -> Option<&ColumnDesc> {
        self.columns.get(self.column_by_id(id)?)
    }

    /// Lists the public columns in the order of their `attnum`, each with that number less one.
    pub fn shown_columns(&self, dialect: Dialect) -> impl Iterator<Item = (usize, &ColumnDesc)> {
        let public = || self.columns.iter().filter(|it| it.is_public());
        let row_ids =
            public().filter(move |it| it.is_row_id() && !dialect.rules().has_postgres_catalogs);
        let columns = public().filter(|it| !it.is_row_id()).chain(row_ids);
        columns.map(|it| (self.column_number(it.id).saturating_sub(1), it))
    }

    /// Returns the highest `attnum`, which may be that of a dropped column.
    pub fn shown_width(&self, dialect: Dialect) -> usize {
        let last = self.shown_columns(dialect).last().map_or(0, |(at, _)| at + 1);
        last.max(self.last_column_number())
    }

    pub(super) fn shown_primary_index(&self, dialect: Dialect) -> Option<SecondaryIndex> {
        let declared = self.declared_key().iter();
        let parts = declared.filter_map(|part| Some((self.columns.get(part.column)?, part)));
        if self.is_view()
            || dialect.rules().has_postgres_catalogs
                && parts.clone().all(|(column, _)| column.is_row_id())
        {
            return None;
        }
        let key = parts.map(|(column, part)| IndexKeyPart {
            column: column.id,
            type_oid: column.spec.ty.oid(),
            descending: part.descending,
            ..IndexKeyPart::default()
        });
        Some(SecondaryIndex {
            id: self.primary.id,
            oid: index_oid(self),
            name: self.primary.name.clone(),
            unique: true,
            is_constraint: true,
            key: key.collect(),
            ..SecondaryIndex::default()
        })
    }

    /// Lists the indexes, the primary one first.
    pub fn shown_indexes(&self, dialect: Dialect) -> impl Iterator<Item = ShownIndex<'_>> {
        let primary = self.shown_primary_index(dialect).map(Cow::Owned);
        primary.into_iter().chain(self.elements.visible_indexes().map(Cow::Borrowed))
    }

    /// Lists the constraints: keys, then foreign keys, then checks.
    pub fn shown_constraints(&self, dialect: Dialect) -> impl Iterator<Item = ShownConstraint<'_>> {
        let keys = self.shown_indexes(dialect).filter(|index| index.is_constraint);
        let keys = keys.map(|index| match index.oid == index_oid(self) {
            true => ShownConstraint::PrimaryKey(index),
            false => ShownConstraint::Unique(index),
        });
        let added = self.elements.pending_alteration().map_or(&[][..], |it| &it.added_keys);
        let foreign = self.elements.foreign_keys.iter().filter(|key| !added.contains(&key.oid));
        keys.chain(foreign.map(ShownConstraint::ForeignKey))
            .chain(self.elements.checks.iter().map(ShownConstraint::Check))
    }
}

impl ColumnDesc {
    /// Returns the declared default. The call of an identity column's sequence is not one.
    pub(crate) fn shown_default(&self) -> Option<&str> {
        self.default.as_deref().filter(|_| self.identity.is_none())
    }
}

impl IdentityKind {
    /// Returns the words between GENERATED and AS IDENTITY.
    pub fn keywords(self) -> &'static str {
        match self {
            Self::Always => "ALWAYS",
            Self::ByDefault => "BY DEFAULT",
        }
    }
}

impl CatalogData {
    /// Whether a sequence supplies the values of an identity column.
    pub fn is_identity_sequence(&self, sequence: &SequenceDesc) -> bool {
        let owner = sequence.owner;
        let column = owner.and_then(|it| self.table_by_id(it.table)?.column_with_id(it.column));
        column.is_some_and(|it| it.identity.is_some() && it.sequences.contains(&sequence.id))
    }

    /// Finds the table of any index or constraint.
    pub fn owning_table(&self, oid: u32) -> Option<&Arc<TableDesc>> {
        self.indexed_table(oid).or_else(|| self.element_table(oid))
    }

    /// Finds an index by OID, with its table.
    pub fn shown_index(&self, oid: u32) -> Option<(&TableDesc, ShownIndex<'_>)> {
        let table = self.owning_table(oid)?;
        Some((table, table.shown_indexes(Dialect::CockroachDb).find(|index| index.oid == oid)?))
    }

    /// Finds the unique index that a foreign key references.
    pub fn referenced_index(&self, key: &ForeignKey) -> Option<ShownIndex<'_>> {
        let parent = self.table_by_id(key.parent)?;
        let unique_on = |columns: &[u32]| {
            parent.shown_indexes(Dialect::CockroachDb).find(|index| index.is_unique_on(columns))
        };
        unique_on(&key.parent_columns)
            .or_else(|| unique_on(&parent.without_region_column(&key.parent_columns)))
    }

    /// Finds the sequence that a column owns. It prefers one that the column's default calls.
    pub fn serial_sequence(
        &self,
        table: &TableDesc,
        column: &ColumnDesc,
    ) -> Option<&Arc<SequenceDesc>> {
        let owner = Some(SequenceOwner { table: table.id, column: column.id });
        let mut called = column.sequences.iter().filter_map(|id| self.sequence_by_id(*id));
        let found = called.find(|sequence| sequence.owner == owner);
        found.or_else(|| self.owned_sequences(table).find(|sequence| sequence.owner == owner))
    }
}
