//! The descriptor of a user's type. [`crdb_value::enums`] describes the keys of an enum's values.

use crdb_value::enums::EnumCatalog;
use crdb_value::{Datum, SqlError, SqlState, SqlType, TypeSpec};
use prost::Message;

use super::acl::Acl;
use super::type_forms::{CompositeDesc, DeclaredType, DomainDesc};

/// An enum, a domain or a composite type. Written from `Version::MIGRATIONS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TypeDesc {
    /// The id, which is even. The next one is the OID of the array type.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(uint64, tag = "2")]
    pub database: u64,
    #[prost(uint64, tag = "3")]
    pub schema: u64,
    /// The name, which no other type of the schema has.
    #[prost(string, tag = "4")]
    pub name: String,
    /// The values of an enum, sorted by key.
    #[prost(message, repeated, tag = "5")]
    pub values: Vec<EnumValue>,
    /// The owner. Every user may use the type.
    #[prost(message, required, tag = "6")]
    pub acl: Acl,
    #[prost(string, optional, tag = "7")]
    pub comment: Option<String>,
    /// Whether its values are the regions of its database. Written from `Version::V0_2` on.
    #[prost(bool, tag = "8")]
    pub is_region_type: bool,
    /// The definition, if it is a domain. Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "9")]
    pub domain: Option<DomainDesc>,
    /// The definition, if it is a composite type. Written from `Version::V0_2` on.
    #[prost(message, optional, tag = "10")]
    pub composite: Option<CompositeDesc>,
}

/// A value of an enum.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EnumValue {
    /// The OID in `pg_enum`.
    #[prost(uint32, tag = "1")]
    pub oid: u32,
    #[prost(string, tag = "2")]
    pub label: String,
    #[prost(bytes = "vec", tag = "3")]
    pub key: Vec<u8>,
}

impl TypeDesc {
    pub fn oid(&self) -> u32 {
        u32::try_from(self.id).unwrap_or(u32::MAX)
    }

    /// Returns the type. That of a domain only stands for its name, until
    /// [`CatalogData::declared_spec`](crate::CatalogData::declared_spec) resolves it.
    pub fn ty(&self) -> SqlType {
        self.type_with_oid(self.oid())
    }

    /// Returns the type if `oid` is its own, and otherwise its array type.
    pub fn type_with_oid(&self, oid: u32) -> SqlType {
        match self.composite {
            Some(_) => SqlType::of_composite(self.oid() | oid & 1, Some(&self.name)),
            None => SqlType::of_enum(self.oid() | oid & 1, &self.name),
        }
    }

    pub fn is_enum(&self) -> bool {
        self.domain.is_none() && self.composite.is_none()
    }

    /// Lists the base type of a domain, or the types of the attributes.
    pub fn part_types(&self) -> impl Iterator<Item = DeclaredType> {
        let attributes = self.composite.iter().flat_map(|it| &it.attributes).map(|it| it.ty);
        self.domain.iter().map(|it| it.base).chain(attributes)
    }

    /// Lists the ids of the types that its definition names.
    pub fn used_types(&self) -> impl Iterator<Item = u64> {
        let named = self.domain.iter().flat_map(|it| &it.named_types).copied();
        self.part_types().filter_map(DeclaredType::user_type).chain(named)
    }

    /// Whether it is the declared type or the base type of a column, or that of its elements.
    pub fn is_type_of(&self, column: TypeSpec) -> bool {
        column.user_types().any(|it| it == self.oid())
    }

    /// Whether `ty` is this type or its array type.
    pub fn is_used_by(&self, ty: SqlType) -> bool {
        ty.enum_type().is_some_and(|it| it.oid() == self.oid())
    }

    /// Returns the position of a label in the order.
    pub fn position(&self, label: &str) -> Option<usize> {
        self.values.iter().position(|it| it.label == label)
    }

    pub(super) fn label(&self, key: &[u8]) -> Option<&str> {
        let at = self.values.binary_search_by(|it| it.key.as_slice().cmp(key)).ok()?;
        self.values.get(at).map(|it| it.label.as_str())
    }

    /// Lists the values in their order.
    pub fn datums(&self) -> impl DoubleEndedIterator<Item = Datum> {
        self.values.iter().map(|it| Datum::Enum(self.oid(), it.key.as_slice().into()))
    }
}

impl EnumCatalog for TypeDesc {
    fn enum_key(&self, _: u32, label: &str) -> Option<&[u8]> {
        self.values.get(self.position(label)?).map(|it| it.key.as_slice())
    }

    fn enum_label(&self, _: u32, key: &[u8]) -> Option<&str> {
        self.label(key)
    }
}

pub fn duplicate_type(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists"))
}
