//! `kubectl crdb events`: the events of a cluster, its pods and its volumes, oldest first.

use std::process::ExitCode;

use crdb_api::names::SlotName;
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{ListFlags, print};
use crate::{cluster, staleness, style};

/// Flags of `events`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct EventsArgs {
    /// Show only warnings
    #[arg(long)]
    warnings: bool,
    #[command(flatten)]
    listing: ListFlags,
}

/// Runs `events`.
pub(crate) async fn run(global: &GlobalFlags, args: &EventsArgs) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    let api: Api<Event> = Api::namespaced(handle.client.clone(), &handle.namespace);
    let events = api.list(&ListParams::default()).await;
    let events = events.map_err(|error| Failure::request("list the events", &error))?;
    print(&text(&handle.cluster, events.items, args, staleness::now())?)
}

fn text(
    cluster: &crdb_api::CrdbCluster,
    mut events: Vec<Event>,
    args: &EventsArgs,
    now: Timestamp,
) -> Result<String, Failure> {
    events.retain(|event| {
        belongs_to_cluster(cluster, event)
            && (!args.warnings || event.type_.as_deref() == Some("Warning"))
    });
    events.sort_by_key(last_seen);
    args.listing.render(&events, &["OBJECT", "AGE", "TYPE", "REASON", "MESSAGE"], |event| {
        let text = |field: &Option<String>| field.clone().unwrap_or_default().replace('\n', " ");
        let object = &event.involved_object;
        let age = last_seen(event).map(|at| style::age(now.as_second() - at.as_second()));
        let name = format!("{}/{}", text(&object.kind).to_lowercase(), text(&object.name));
        vec![name, text(&age), text(&event.type_), text(&event.reason), text(&event.message)]
    })
}

/// Whether an event belongs to the cluster. Events have no labels, so this matches object names.
pub(crate) fn belongs_to_cluster(cluster: &crdb_api::CrdbCluster, event: &Event) -> bool {
    let name = event.involved_object.name.as_deref().unwrap_or_default();
    if event.involved_object.kind.as_deref() == Some("CrdbCluster") {
        return name == cluster.name_any();
    }
    let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
    rows.filter_map(|row| SlotName::from_stateful_set(&cluster.name_any(), &row.name))
        .flat_map(|slot| [slot.stateful_set(), slot.pod(), slot.volume_claim()])
        .any(|known| known == name)
}

/// Returns the time of an event's last occurrence, which the two event APIs keep in different
/// fields.
fn last_seen(event: &Event) -> Option<Timestamp> {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
    let precise = series.or(event.event_time.as_ref()).map(|at| at.0);
    precise.max(event.last_timestamp.as_ref().map(|at| at.0))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

    #[test]
    fn events_of_the_cluster_and_its_pods_are_merged_by_time() {
        let events = "
            - {involvedObject: {kind: CrdbCluster, name: prod}, type: Warning, reason: NodeDown,
               message: n1 is not alive, eventTime: '1970-01-01T00:00:50.000000Z'}
            - {involvedObject: {kind: Pod, name: prod-a-1-0}, type: Normal, reason: Killing,
               lastTimestamp: '1970-01-01T00:00:40Z'}
            - {involvedObject: {kind: CrdbCluster, name: other}}
            - {involvedObject: {kind: Pod, name: prod-web}}";
        let events = serde_yaml::from_str(events).unwrap();
        let args = EventsArgs { warnings: false, listing: ListFlags::default() };
        let now = Timestamp::from_second(60).unwrap();
        expect![[r#"
            OBJECT            AGE  TYPE     REASON    MESSAGE
            pod/prod-a-1-0    20s  Normal   Killing
            crdbcluster/prod  10s  Warning  NodeDown  n1 is not alive
        "#]]
        .assert_eq(&text(&from_yaml(HEALTHY), events, &args, now).unwrap());
    }
}
