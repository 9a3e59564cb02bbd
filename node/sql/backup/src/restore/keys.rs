//! The mapping of a table's keys from its id in the backup to its new one.

use std::collections::BTreeMap;

use crdb_keys::{Key, Span, layout};
use crdb_sql_catalog::{CatalogData, Descriptor, IdMap};
use crdb_value::{Result, SqlError, SqlState};
use prost::Message;

/// The keys of one table or sequence. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct KeyMove {
    /// The id in the backup.
    #[prost(uint64, tag = "1")]
    pub(super) from: u64,
    #[prost(uint64, tag = "2")]
    pub(super) to: u64,
    /// The indexes to load, sorted.
    #[prost(uint64, repeated, tag = "3")]
    pub(super) indexes: Vec<u64>,
    /// The new OIDs of the enums and composite types in its rows.
    #[prost(btree_map = "uint32, uint32", tag = "4")]
    pub(super) enums: BTreeMap<u32, u32>,
    /// The name, for messages.
    #[prost(string, tag = "5")]
    pub(super) name: String,
}

impl KeyMove {
    /// Describes the keys of an object that has some, given its old and its new descriptor.
    /// `source` is the catalog of the backup.
    pub(super) fn of(
        old: &Descriptor,
        new: &Descriptor,
        source: &CatalogData,
        map: &IdMap,
    ) -> Option<Self> {
        let ids = Self { from: old.id(), to: new.id(), ..Self::default() };
        match (old, new) {
            (Descriptor::Sequence(it), _) => {
                Some(Self { indexes: vec![it.counter_index()], name: it.name.clone(), ..ids })
            }
            (Descriptor::Table(old), Descriptor::Table(_)) if !old.is_view() => {
                let secondary = old.elements.indexes.iter().map(|it| it.id);
                let mut indexes: Vec<u64> = secondary.chain([old.primary.id]).collect();
                indexes.sort_unstable();
                let types = old.columns.iter().filter_map(|it| it.spec.ty.enum_type());
                let types = source.with_used_types(types.map(|it| it.oid().into())).into_iter();
                let enums = types.filter_map(|id| {
                    Some((u32::try_from(id).ok()?, u32::try_from(*map.objects.get(&id)?).ok()?))
                });
                let enums = enums.filter(|(old, new)| old != new).collect();
                Some(Self { indexes, enums, name: old.name.clone(), ..ids })
            }
            _ => None,
        }
    }

    /// Lists the spans to load, in key order and under the old id.
    pub(super) fn spans(&self) -> impl Iterator<Item = Span> {
        self.indexes.iter().map(|index| layout::index_span(self.from, *index))
    }

    pub(super) fn forward(&self) -> Rekeyer {
        Rekeyer { from: layout::table_prefix(self.from), to: layout::table_prefix(self.to) }
    }

    pub(super) fn backward(&self) -> Rekeyer {
        Rekeyer { from: layout::table_prefix(self.to), to: layout::table_prefix(self.from) }
    }
}

/// The replacement of one table's prefix by another's.
pub(super) struct Rekeyer {
    from: Vec<u8>,
    to: Vec<u8>,
}

impl Rekeyer {
    pub(super) fn key(&self, key: &[u8]) -> Result<Key> {
        let rest = key.strip_prefix(self.from.as_slice()).ok_or_else(|| {
            SqlError::new(SqlState::DATA_CORRUPTED, "a key of the backup belongs to another table")
        })?;
        Ok([&self.to, rest].concat().into())
    }

    /// Maps a span that lies within one index.
    pub(super) fn span(&self, span: &Span) -> Result<Span> {
        Ok(Span::new(self.key(&span.start)?, self.key(&span.end)?))
    }
}
