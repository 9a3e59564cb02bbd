//! Publishes this node's descriptor in the system range, where it outlives gossip, and reads the
//! descriptors of the other nodes from there.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{NodeId, layout};
use crdb_kv::DistSender;
use crdb_proto::kv::NodeDescriptor;
use prost::Message as _;
use tracing::debug;

use crate::cluster_view::ClusterView;
use crate::node::own_batch::OwnBatch;

/// A task that retries until it has both written and read the descriptors, and then ends.
pub(crate) struct DescriptorPublisher {
    pub(crate) descriptor: NodeDescriptor,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) retry_delay: Duration,
}

impl DescriptorPublisher {
    pub(crate) async fn run(self) {
        let key = layout::node_descriptor_key(NodeId(self.descriptor.node_id));
        let sender = self.sender.as_ref();
        let mut read = false;
        let mut written = false;
        while !(read && written) {
            let put = OwnBatch::default().put(key.clone(), self.descriptor.encode_to_vec());
            written = written || put.send(sender).await.is_ok();
            match OwnBatch::default().scan(layout::node_descriptor_span()).send(sender).await {
                Ok(mut found) => {
                    read = true;
                    for row in found.rows(0) {
                        if let Ok(node) = NodeDescriptor::decode(row.value) {
                            self.view.update_descriptor(node);
                        }
                    }
                }
                Err(error) => debug!(%error, "node descriptors not read yet"),
            }
            tokio::time::sleep(self.retry_delay).await;
        }
    }
}
