//! Enum types, and the keys that stand for their values.
//!
//! A value's *key* is its position in the type's order, a zero byte, and the label with which it
//! was created. Rows and indexes store the key, and the catalog maps it to the current label.
//!
//! Invariants:
//! 1. A key never changes, and the keys of a type compare as bytes in the declared order. Adding or
//!    renaming a value therefore rewrites no row.
//! 2. A key can be shown without the catalog. A node that does not know a new value yet compares it
//!    correctly, and shows the label with which it was created.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, PoisonError, RwLock};

use crate::error::{Result, SqlError, SqlState};
use crate::types::{SqlType, TypeSpec};

/// The smallest OID of an enum type. Clients take smaller ones for PostgreSQL's own types.
pub const FIRST_ENUM_OID: u32 = 16_384;

/// The identity of an enum or a composite type. Its OID is even, and the next one is that of its
/// array type.
#[derive(Clone, Copy, Debug)]
pub struct EnumType {
    oid: u32,
    names: &'static Names,
}

#[derive(Debug)]
struct Names {
    scalar: String,
    array: String,
    is_composite: bool,
}

/// The interned types by OID. `SqlType` is `Copy`, so an entry lives as long as the process. Only
/// creating or renaming a type adds one.
static INTERNED: RwLock<BTreeMap<u32, Vec<&'static SqlType>>> = RwLock::new(BTreeMap::new());

/// Returns the interned type with an OID and a name, or with any name if `name` is `None`.
fn intern(oid: u32, name: Option<&str>, is_composite: bool) -> &'static SqlType {
    let find = |all: &BTreeMap<u32, Vec<&'static SqlType>>| {
        let mut of_kind = all.get(&oid)?.iter().rev().filter(|ty| ty.is_row() == is_composite);
        of_kind.find(|ty| name.is_none_or(|name| ty.pg_name() == name)).copied()
    };
    if let Some(found) = find(&INTERNED.read().unwrap_or_else(PoisonError::into_inner)) {
        return found;
    }
    let mut all = INTERNED.write().unwrap_or_else(PoisonError::into_inner);
    find(&all).unwrap_or_else(|| {
        let scalar = name.unwrap_or(if is_composite { "record" } else { "anyenum" }).to_owned();
        let names =
            Box::leak(Box::new(Names { array: format!("_{scalar}"), scalar, is_composite }));
        let variant = if is_composite { SqlType::Composite } else { SqlType::Enum };
        let ty = &*Box::leak(Box::new(variant(EnumType { oid, names })));
        all.entry(oid).or_default().push(ty);
        ty
    })
}

impl EnumType {
    /// Returns the OID, which is also the id of the type's descriptor.
    pub fn oid(self) -> u32 {
        self.oid
    }

    pub(crate) fn name(self) -> &'static str {
        &self.names.scalar
    }

    pub(crate) fn array_name(self) -> &'static str {
        &self.names.array
    }

    pub(crate) fn array(self) -> SqlType {
        SqlType::Array(intern(self.oid, Some(self.name()), self.names.is_composite))
    }

    /// Returns the key of the value with a label.
    pub(crate) fn key(self, label: &str, catalog: Option<&dyn EnumCatalog>) -> Result<Arc<[u8]>> {
        let key = catalog.and_then(|it| it.enum_key(self.oid, label)).ok_or_else(|| {
            let ty = SqlType::Enum(self);
            let message = format!("invalid input value for enum {ty}: \"{label}\"");
            SqlError::new(SqlState::INVALID_TEXT, message)
        })?;
        Ok(Arc::from(key))
    }
}

impl PartialEq for EnumType {
    fn eq(&self, other: &Self) -> bool {
        self.oid == other.oid
    }
}

impl Eq for EnumType {}

impl PartialOrd for EnumType {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for EnumType {
    fn cmp(&self, other: &Self) -> Ordering {
        self.oid.cmp(&other.oid)
    }
}

impl Hash for EnumType {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.oid.hash(state);
    }
}

impl SqlType {
    /// Returns an enum type, or its array type if `oid` is odd. `name` is used in messages.
    pub fn of_enum(oid: u32, name: &str) -> Self {
        Self::interned(oid, Some(name), false)
    }

    /// Like [`Self::of_enum`], for a composite type, whose name may be unknown.
    pub fn of_composite(oid: u32, name: Option<&str>) -> Self {
        Self::interned(oid, name, true)
    }

    /// Like [`Self::from_oid`], for a stored OID, which may also be an enum's. The name of such a
    /// type is not reliable. OIDs from clients must be looked up in the catalog instead.
    pub fn from_stored_oid(oid: u32) -> Option<Self> {
        if oid < FIRST_ENUM_OID {
            Self::from_oid(oid)
        } else {
            Some(Self::interned(oid, None, false))
        }
    }

    fn interned(oid: u32, name: Option<&str>, is_composite: bool) -> Self {
        let scalar = intern(oid & !1, name, is_composite);
        if oid & 1 == 1 { Self::Array(scalar) } else { *scalar }
    }

    /// Returns the enum or composite type of the values or, for an array, of the elements.
    pub fn enum_type(self) -> Option<EnumType> {
        match self.element() {
            Self::Enum(ty) | Self::Composite(ty) => Some(ty),
            _ => None,
        }
    }
}

/// The labels of the enums and the fields of the composite types at one catalog version.
pub trait EnumCatalog: std::fmt::Debug + Send + Sync {
    /// Returns the key of the value that has a label.
    fn enum_key(&self, ty: u32, label: &str) -> Option<&[u8]>;
    /// Returns the label of the value that has a key.
    fn enum_label(&self, ty: u32, key: &[u8]) -> Option<&str>;
    /// Returns the fields of a composite type.
    fn composite_fields(&self, _ty: u32) -> Option<Arc<[(String, TypeSpec)]>> {
        None
    }
}

/// Returns the label of a value: the catalog's, or else the one in its key.
pub(crate) fn label<'a>(ty: u32, key: &'a [u8], catalog: Option<&'a dyn EnumCatalog>) -> &'a str {
    catalog.and_then(|it| it.enum_label(ty, key)).unwrap_or_else(|| {
        let first = key.get(position(key).len() + 1..).unwrap_or_default();
        std::str::from_utf8(first).unwrap_or_default()
    })
}

/// Returns the position in a key: a fraction in base 255, with digits from 1. Its last digit is
/// never the smallest, so there is a position between any two.
fn position(key: &[u8]) -> &[u8] {
    key.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Returns the key for a new value between the values with the keys `before` and `after`.
pub fn key_between(before: Option<&[u8]>, after: Option<&[u8]>, label: &str) -> Vec<u8> {
    let (low, mut high) = (before.map(position).unwrap_or_default(), after.map(position));
    let mut key = Vec::new();
    loop {
        let floor = low.get(key.len()).copied().unwrap_or(1);
        let ceiling = high.and_then(|it| it.get(key.len())).map_or(256, |it| u16::from(*it));
        let room = ceiling.saturating_sub(floor.into());
        if room > 1 {
            // Most values are appended, and small steps keep their keys short.
            let step = if after.is_none() { 1 } else { room / 2 };
            key.extend([floor + u8::try_from(step).unwrap_or(1), 0]);
            key.extend(label.as_bytes());
            return key;
        }
        key.push(floor);
        high = high.filter(|_| room == 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_sorts_between_its_neighbours_wherever_it_is_added() {
        let places: [fn(usize) -> usize; 5] =
            [|_| 0, |n| n, |n| n / 2, |n| n.min(1), |n| n * 7919 % 601 % (n + 1)];
        for place in places {
            let mut keys: Vec<Vec<u8>> = Vec::new();
            for count in 0..600 {
                let at = place(count);
                let before = at.checked_sub(1).map(|at| keys[at].as_slice());
                let key = key_between(before, keys.get(at).map(Vec::as_slice), "é");
                assert_eq!(label(0, &key, None), "é");
                keys.insert(at, key);
            }
            assert!(keys.is_sorted_by(|a, b| a < b));
        }
    }

    #[test]
    fn a_type_is_its_oid_whatever_its_name() {
        let (old, new) = (SqlType::of_enum(20_000, "a"), SqlType::of_enum(20_000, "B"));
        assert_eq!(old, new);
        assert_eq!(SqlType::from_stored_oid(20_001), new.array_of());
        assert_eq!(new.array_of().unwrap().format_name(), "\"B\"[]");
    }
}
