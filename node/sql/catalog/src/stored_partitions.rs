//! The stored form of declarative partitioning, written from `Version::V0_2` on.

use bytes::Bytes;
use prost::Message;

/// The key of a partitioned table. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PartitionKey {
    /// RANGE rather than LIST.
    #[prost(bool, tag = "1")]
    pub is_range: bool,
    #[prost(uint32, repeated, tag = "2")]
    pub columns: Vec<u32>,
    /// The number of changes to the set of partitions. Counting them makes each a change of the
    /// table's definition, which locks it.
    #[prost(uint64, tag = "3")]
    pub generation: u64,
}

/// A table's place in a partitioned table. The default partition has neither values nor a range.
/// Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PartitionOf {
    /// The id of the partitioned table.
    #[prost(uint64, tag = "1")]
    pub table: u64,
    /// The ids that the columns of the partition key have in the partition.
    #[prost(uint32, repeated, tag = "2")]
    pub columns: Vec<u32>,
    /// The encoded values of a list partition.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub values: Vec<Bytes>,
    /// The inclusive start of a range partition.
    #[prost(message, repeated, tag = "4")]
    pub from: Vec<StoredRangeValue>,
    /// Its exclusive end.
    #[prost(message, repeated, tag = "5")]
    pub to: Vec<StoredRangeValue>,
    /// The indexes and foreign keys that implement those of the partitioned table. Inherited CHECK
    /// constraints are known by their names instead.
    #[prost(message, repeated, tag = "6")]
    pub inherited: Vec<InheritedElement>,
    /// Whether the rows have yet to be checked against the bound. Only a draft has this set.
    #[prost(bool, tag = "7")]
    pub is_validating: bool,
}

/// One column of the start or the end of a range. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoredRangeValue {
    /// The encoded value, or `None` for MINVALUE and MAXVALUE.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub value: Option<Bytes>,
    #[prost(bool, tag = "2")]
    pub is_max: bool,
}

/// The OIDs of an element of a partition, and of the one that it implements. Written from
/// `Version::V0_2` on.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct InheritedElement {
    #[prost(uint32, tag = "1")]
    pub own: u32,
    #[prost(uint32, tag = "2")]
    pub parent: u32,
}

impl PartitionOf {
    pub fn is_default(&self) -> bool {
        self.values.is_empty() && self.from.is_empty()
    }

    /// Returns the OID of the partition's element that implements the element `parent`.
    pub fn implementation(&self, parent: u32) -> Option<u32> {
        self.inherited.iter().find(|it| it.parent == parent).map(|it| it.own)
    }

    /// Returns the OID of the element that the partition's element `own` implements.
    pub fn implemented(&self, own: u32) -> Option<u32> {
        self.inherited.iter().find(|it| it.own == own).map(|it| it.parent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_forms_are_frozen() {
        let key = PartitionKey { is_range: true, columns: vec![2], generation: 3 };
        assert_eq!(key.encode_to_vec(), b"\x08\x01\x12\x01\x02\x18\x03");
        let of = PartitionOf {
            table: 100,
            columns: vec![2],
            values: vec![Bytes::from_static(b"a")],
            from: vec![StoredRangeValue { value: Some(Bytes::from_static(b"b")), is_max: false }],
            to: vec![StoredRangeValue { value: None, is_max: true }],
            inherited: vec![InheritedElement { own: 5, parent: 4 }],
            is_validating: true,
        };
        let stored = b"\x08\x64\x12\x01\x02\x1a\x01a\x22\x03\x0a\x01b\x2a\x02\x10\x01\
            \x32\x04\x08\x05\x10\x04\x38\x01";
        assert_eq!(of.encode_to_vec(), stored);
        assert_eq!(PartitionOf::decode(&stored[..]), Ok(of));
    }
}
