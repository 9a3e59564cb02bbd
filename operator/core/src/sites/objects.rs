//! The CrdbUsers and CrdbBackupSchedules of a site, as its record lists them.
//!
//! Only the coordinator acts on these objects. The other sites compare theirs with its list, so
//! that an object is Ready there only if it is in effect.

use std::collections::BTreeMap;

use crdb_api::conditions::{self, READY};
use crdb_api::v1alpha1::{CrdbBackupSchedule, CrdbBackupScheduleSpec, CrdbCluster, CrdbUser};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use serde::{Deserialize, Serialize};

use super::digest;
use crate::Limits;
use crate::user::Access;

/// The objects of one cluster, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SiteObjects {
    /// The CrdbBackupSchedules.
    pub schedules: BTreeMap<String, ObjectRecord>,
    /// The CrdbUsers.
    pub users: BTreeMap<String, ObjectRecord>,
    /// Whether objects were left out, because of `site_objects_bytes_max`.
    pub is_truncated: bool,
}

/// The spec and the state of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ObjectRecord {
    /// The digest of the fields on which the sites must agree.
    pub spec: String,
    /// The reason why it is not Ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// For a CrdbUser, the digest of the login that the database has accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login: Option<String>,
}

/// The most bytes that an entry takes in JSON, without its name.
const ENTRY_BYTES_MAX: usize = 96;
/// The problem of an object that is being deleted.
const TERMINATING: &str = "Terminating";

/// Whether a cluster's status shows a live node and a recent heartbeat of `site`.
pub(crate) fn is_site_up(cluster: &CrdbCluster, site: &str, limits: &Limits) -> bool {
    let Some(status) = &cluster.status else { return false };
    let mut rows = status.multi_cluster.iter().flat_map(|it| &it.sites);
    let row = rows.find(|it| it.name == site && it.live_nodes > 0);
    let times = status.observed_time.as_ref().zip(row.and_then(|it| it.heartbeat_time.as_ref()));
    times.is_some_and(|(now, last)| {
        now.0.duration_since(last.0).unsigned_abs() < limits.site_silence()
    })
}

impl SiteObjects {
    /// Lists the objects of `cluster`. `logins` has the digests of the users' logins.
    pub fn new(
        cluster: &str,
        schedules: &[CrdbBackupSchedule],
        users: &[CrdbUser],
        logins: &BTreeMap<String, String>,
        limits: &Limits,
    ) -> SiteObjects {
        let mut all = SiteObjects::default();
        for schedule in schedules.iter().filter(|it| it.spec.cluster == cluster) {
            let state = schedule.status.as_ref().map(|it| it.conditions.as_slice());
            all.schedules.extend(entry(&schedule.metadata, schedule_digest(schedule), state));
        }
        for user in users.iter().filter(|it| it.spec.cluster == cluster) {
            let state = user.status.as_ref().map(|it| it.conditions.as_slice());
            all.users.extend(entry(&user.metadata, user_digest(user), state));
        }
        for (name, record) in &mut all.users {
            record.login = logins.get(name).cloned();
        }
        // A record that the database refuses would also end the site's heartbeats.
        let mut bytes = 0;
        for kind in [&mut all.schedules, &mut all.users] {
            kind.retain(|name, _| {
                bytes += name.len() + ENTRY_BYTES_MAX;
                bytes <= limits.site_objects_bytes_max
            });
        }
        SiteObjects { is_truncated: bytes > limits.site_objects_bytes_max, ..all }
    }

    /// Returns the digests of the users' logins.
    pub fn logins(&self) -> BTreeMap<String, String> {
        self.users.iter().filter_map(|(name, it)| Some((name.clone(), it.login.clone()?))).collect()
    }

    /// Checks that an equal schedule is listed as Ready. The error continues "the coordinator".
    pub(crate) fn check_schedule(&self, schedule: &CrdbBackupSchedule) -> Result<(), String> {
        let name = schedule.metadata.name.as_deref().unwrap_or_default();
        self.check(self.schedules.get(name), &schedule_digest(schedule), "CrdbBackupSchedule")
    }

    /// Checks that an equal user is listed as Ready. The error continues "the coordinator".
    pub(crate) fn check_user(&self, user: &CrdbUser) -> Result<(), String> {
        self.check(self.users.get(user.resource_name()), &user_digest(user), "CrdbUser")
    }

    /// Whether the namesake of a CrdbUser is deleted, and its SQL user is not dropped yet.
    pub(crate) fn is_dropping(&self, user: &CrdbUser) -> bool {
        self.users
            .get(user.resource_name())
            .is_some_and(|it| it.problem.as_deref() == Some(TERMINATING))
    }

    fn check(&self, found: Option<&ObjectRecord>, spec: &str, kind: &str) -> Result<(), String> {
        Err(match found {
            None if self.is_truncated => {
                "has more objects than its operator's limit site_objects_bytes_max".to_owned()
            }
            None => format!("has no {kind} of this name: apply it there too"),
            Some(it) if it.spec != spec => {
                format!("has this {kind} with another spec: apply the same one at every site")
            }
            Some(ObjectRecord { problem: Some(reason), .. }) => {
                format!("reports {reason} for this {kind}: see its status there")
            }
            Some(_) => return Ok(()),
        })
    }
}

fn entry(
    object: &ObjectMeta,
    spec: String,
    state: Option<&[Condition]>,
) -> Option<(String, ObjectRecord)> {
    let name = object.name.clone()?;
    // A new coordinator's objects still have the result of a comparison with the former one.
    let ready = conditions::find(state.unwrap_or_default(), READY).filter(|it| {
        it.observed_generation == object.generation
            && !["NotCoordinator", "NotInEffect"].contains(&it.reason.as_str())
    });
    let problem = match ready {
        _ if object.deletion_timestamp.is_some() => Some(TERMINATING.to_owned()),
        Some(it) => (it.status != "True").then(|| it.reason.clone()),
        None => Some("no result yet".to_owned()),
    };
    Some((name, ObjectRecord { spec, problem, login: None }))
}

/// Takes only the times of the drill, whose pools are those of one site.
fn schedule_digest(schedule: &CrdbBackupSchedule) -> String {
    let drills = schedule.spec.drill.as_ref().map(|it| it.schedule.as_deref().unwrap_or_default());
    digest(&(CrdbBackupScheduleSpec { drill: None, ..schedule.spec.clone() }, drills))
}

/// Leaves out the names of Secrets, and the order of roles and grants.
fn user_digest(user: &CrdbUser) -> String {
    let spec = &user.spec;
    let access = Access::new(&spec.roles, &spec.grants).to_record();
    digest(&(user.username(), spec.authentication, spec.deletion_policy, access))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn schedule(name: &str, cron: &str, (status, reason): (&str, &str)) -> CrdbBackupSchedule {
        let ready = json!({
            "type": READY, "status": status, "reason": reason, "message": "",
            "lastTransitionTime": "1970-01-01T00:00:00Z",
        });
        serde_json::from_value(json!({
            "metadata": {"name": name},
            "spec": {"cluster": "prod", "schedule": cron, "storage": {"url": "s3://b"}},
            "status": {"conditions": [ready]},
        }))
        .unwrap()
    }

    fn list(schedules: &[CrdbBackupSchedule], limits: &Limits) -> SiteObjects {
        SiteObjects::new("prod", schedules, &[], &BTreeMap::new(), limits)
    }

    #[test]
    fn a_schedule_is_in_effect_only_if_an_equal_one_is_ready() {
        let good = ("True", "Succeeded");
        let own = schedule("a", "@daily", good);
        let check = |theirs| list(&[theirs], &Limits::default()).check_schedule(&own);
        assert_eq!(check(own.clone()), Ok(()));
        for (theirs, expected) in [
            (schedule("b", "@daily", good), "has no"),
            (schedule("a", "@yearly", good), "another spec"),
            (schedule("a", "@daily", ("False", "Overdue")), "reports Overdue"),
            (schedule("a", "@daily", ("True", "NotCoordinator")), "no result yet"),
        ] {
            assert!(check(theirs).unwrap_err().contains(expected), "{expected}");
        }
    }

    #[test]
    fn the_list_stays_within_its_limit() {
        let new = |at| schedule(&format!("{at:0>200}"), "@daily", ("False", "DeadlineExceeded"));
        let (all, limits) = (Vec::from_iter((0..2000).map(new)), Limits::default());
        let listed = list(&all, &limits);
        assert!(serde_json::to_vec(&listed).unwrap().len() <= limits.site_objects_bytes_max);
        assert!(listed.check_schedule(&new(1999)).unwrap_err().contains("limit"));
    }
}
