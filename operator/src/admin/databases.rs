//! The admin call that creates a database.

use crdb_api::v1alpha1::{Database, DatabaseState, DatabaseStatus, Dialect};
use crdb_operator_core::databases::row;
use crdb_proto::admin::ApplyDatabaseRequest;
use crdb_proto::admin::admin_client::AdminClient;
use tonic::transport::Channel;

use super::{describe_status, is_refusal};

/// Creates a database unless it exists, and sets its owner and dialect.
pub(crate) async fn apply_database(
    client: &mut AdminClient<Channel>,
    database: &Database,
) -> DatabaseStatus {
    let owner = database.owner.clone().unwrap_or_default();
    let request = ApplyDatabaseRequest {
        name: database.name.clone(),
        owner: owner.clone(),
        dialect: database.dialect.map(Dialect::as_str).unwrap_or_default().to_owned(),
    };
    let (state, message) = match client.apply_database(request).await {
        Ok(response) if response.get_ref().owner_missing => {
            let text = format!("its owner {owner:?} does not exist yet; a CrdbUser can create it");
            (DatabaseState::OwnerMissing, text)
        }
        Ok(_) => (DatabaseState::Applied, String::new()),
        Err(status) if is_refusal(&status) => (DatabaseState::Rejected, describe_status(&status)),
        Err(status) => (DatabaseState::Pending, describe_status(&status)),
    };
    row(database, state, message)
}
