//! Conversions between a node's index, which starts at 0, and its node and store ids.

use crdb_keys::{NodeId, StoreId};

/// The store id of node `index`.
pub(crate) fn store_id(index: usize) -> StoreId {
    StoreId(u32::try_from(index + 1).expect("the node index fits in u32"))
}

/// The node id of node `index`, which is the number of its store.
pub(crate) fn node_id(index: usize) -> NodeId {
    NodeId(store_id(index).get())
}

/// The index of a node.
pub(crate) fn index_of_node(node: NodeId) -> usize {
    index_of(StoreId(node.get()))
}

/// The node index of a store.
pub(crate) fn index_of(store: StoreId) -> usize {
    (store.get() as usize).saturating_sub(1)
}
