//! The admin call that creates a database.

use crdb_api::v1alpha1::{Database, DatabaseState, DatabaseStatus, Dialect, SurvivalGoal};
use crdb_operator_core::databases::row;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{ApplyDatabaseRequest, DatabaseRegions};
use tonic::transport::Channel;

use super::{describe_status, is_refusal};

/// Creates a database unless it exists, and sets its owner, dialect and regions.
pub(crate) async fn apply_database(
    client: &mut AdminClient<Channel>,
    database: &Database,
) -> DatabaseStatus {
    let owner = database.owner.clone().unwrap_or_default();
    let dialect = database.sql_dialect.as_deref().or(database.dialect.map(Dialect::as_str));
    let request = ApplyDatabaseRequest {
        name: database.name.clone(),
        owner: owner.clone(),
        dialect: dialect.unwrap_or_default().to_owned(),
        regions: database.multi_region.as_ref().map(|it| DatabaseRegions {
            primary: it.primary_region.clone(),
            others: it.regions.clone(),
            survives_region: it.survive == Some(SurvivalGoal::Region),
        }),
    };
    let outcome = client.apply_database(request).await;
    let survival_problems =
        outcome.as_ref().map(|it| it.get_ref().survival_problems.clone()).unwrap_or_default();
    let (state, message) = match outcome {
        Ok(response) if database.multi_region.is_some() && !response.get_ref().has_regions => {
            (DatabaseState::Rejected, "multiRegion needs nodes of version 0.2".to_owned())
        }
        Ok(response) if response.get_ref().owner_missing => {
            let text = format!("its owner {owner:?} does not exist yet; a CrdbUser can create it");
            (DatabaseState::OwnerMissing, text)
        }
        Ok(_) => (DatabaseState::Applied, String::new()),
        Err(status) if is_refusal(&status) => (DatabaseState::Rejected, describe_status(&status)),
        Err(status) => (DatabaseState::Pending, describe_status(&status)),
    };
    DatabaseStatus { survival_problems, ..row(database, state, message) }
}
