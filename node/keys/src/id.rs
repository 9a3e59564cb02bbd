//! Newtypes for the identifiers of nodes, stores, ranges and replicas.

use std::fmt;

macro_rules! id {
    ($name:ident, $repr:ty, $prefix:literal, $doc:literal) => {
        #[doc = $doc]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $repr);

        impl $name {
            /// The number without its prefix.
            #[must_use]
            pub fn get(self) -> $repr {
                self.0
            }
        }

        impl From<$repr> for $name {
            fn from(value: $repr) -> Self {
                Self(value)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

id!(NodeId, u32, "n", "The id of a node. Ids start at 1 and are never reused.");
id!(StoreId, u32, "s", "The id of a store. A node has one store, whose id equals the node id.");
id!(RangeId, u64, "r", "The id of a range, the unit of replication. Ids start at 1.");
id!(ReplicaId, u64, "", "The id of a replica within its range. Ids increase and are never reused.");
