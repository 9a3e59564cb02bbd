//! Selection of a planted bug from the environment, in test builds. The checking workloads must
//! find it.

use std::sync::OnceLock;

use crdb_kv::PlantedTxnBug;
use crdb_raftstore::PlantedBug;

use crate::node::error::NodeError;

const VARIABLE: &str = "CRDB_PLANTED_BUG";

/// Returns the selected bug of the store or of the gateway, if any. An unknown name is an error.
pub(crate) fn from_env() -> Result<(Option<PlantedBug>, Option<PlantedTxnBug>), NodeError> {
    static NAME: OnceLock<Option<String>> = OnceLock::new();
    let name = NAME.get_or_init(|| {
        let name = std::env::var_os(VARIABLE)?.to_string_lossy().into_owned();
        tracing::warn!(bug = name, "a bug is planted: this node misbehaves on purpose");
        Some(name)
    });
    let Some(name) = name else { return Ok((None, None)) };
    let of_store = PlantedBug::ALL.into_iter().find(|bug| bug.to_string() == *name);
    let of_gateway = PlantedTxnBug::ALL.into_iter().find(|bug| bug.to_string() == *name);
    if of_store.is_none() && of_gateway.is_none() {
        return Err(NodeError::NoSuchBug(name.clone()));
    }
    Ok((of_store, of_gateway))
}
