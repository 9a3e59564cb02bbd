//! Metrics of the objects of all kinds. They are read from the controllers' caches at each scrape,
//! so they end with their object, and need no reconcile after a restart of the operator.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crdb_api::conditions::STALLED;
use crdb_api::{CrdbBackup, CrdbBackupSchedule, CrdbCluster, CrdbRestore, CrdbUser, keys};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::Store;
use kube::{Resource, ResourceExt as _};
use prometheus_client::encoding::{EncodeLabelSet, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;

/// A kind whose objects are exported as metrics.
pub(crate) trait Exported:
    Resource<DynamicType = ()> + Clone + Send + Sync + 'static
{
    /// Returns the conditions of the status.
    fn exported_conditions(&self) -> &[Condition];

    /// Returns the cluster of a schedule, and its newest restorable time.
    fn restorable_time(&self) -> Option<(&str, Timestamp)> {
        None
    }
}

macro_rules! export_conditions {
    ($($kind:ty),+) => {$(
        impl Exported for $kind {
            fn exported_conditions(&self) -> &[Condition] {
                self.status.as_ref().map_or(&[], |status| &status.conditions)
            }
        }
    )+};
}

export_conditions!(CrdbCluster, CrdbBackup, CrdbRestore, CrdbUser);

impl Exported for CrdbBackupSchedule {
    fn exported_conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }

    fn restorable_time(&self) -> Option<(&str, Timestamp)> {
        let time = self.status.as_ref()?.newest_restorable_time.as_ref()?;
        Some((&self.spec.cluster, time.parse().ok()?))
    }
}

#[derive(EncodeLabelSet)]
struct ConditionLabels {
    kind: String,
    namespace: String,
    name: String,
    r#type: String,
    status: String,
    reason: String,
}

#[derive(EncodeLabelSet)]
struct ScheduleLabels {
    namespace: String,
    name: String,
    crdb_cluster: String,
}

/// The cache of one controller.
trait Cache: Send + Sync {
    fn conditions(&self) -> Vec<ConditionLabels>;
    fn restorable_times(&self) -> Vec<(ScheduleLabels, Timestamp)>;
}

impl<K: Exported> Cache for Store<DeserializeGuard<K>> {
    fn conditions(&self) -> Vec<ConditionLabels> {
        let mut series = Vec::new();
        for object in self.state() {
            // A schedule reports for its backups and drills, whose names would churn the series.
            let labels = object.labels();
            if labels.contains_key(keys::LABEL_SCHEDULE) || labels.contains_key(keys::LABEL_DRILL) {
                continue;
            }
            let labels = |type_: &str, status: &str, reason: &str| ConditionLabels {
                kind: K::kind(&()).into_owned(),
                namespace: object.namespace().unwrap_or_default(),
                name: object.name_any(),
                r#type: type_.to_owned(),
                status: status.to_owned(),
                reason: reason.to_owned(),
            };
            match &object.0 {
                Ok(decoded) => {
                    let all = decoded.exported_conditions().iter();
                    series.extend(all.map(|it| labels(&it.type_, &it.status, &it.reason)));
                }
                // The operator cannot write the status of such an object.
                Err(_) => series.push(labels(STALLED, "True", "Undecodable")),
            }
        }
        series
    }

    fn restorable_times(&self) -> Vec<(ScheduleLabels, Timestamp)> {
        let times = self.state().into_iter().filter_map(|object| {
            let (cluster, time) = object.0.as_ref().ok()?.restorable_time()?;
            let (namespace, name) = (object.namespace()?, object.name_any());
            let labels = ScheduleLabels { namespace, name, crdb_cluster: cluster.to_owned() };
            Some((labels, time))
        });
        times.collect()
    }
}

/// A guard that keeps the objects of a cache exported.
#[must_use]
pub(crate) struct Export {
    _cache: Arc<dyn Cache>,
}

/// The caches of the running controllers.
#[derive(Clone, Debug, Default)]
pub(super) struct Caches(Arc<Mutex<Vec<Weak<dyn Cache>>>>);

impl Caches {
    fn lock(&self) -> MutexGuard<'_, Vec<Weak<dyn Cache>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add<K: Exported>(&self, store: Store<DeserializeGuard<K>>) -> Export {
        let cache: Arc<dyn Cache> = Arc::new(store);
        self.lock().push(Arc::downgrade(&cache));
        Export { _cache: cache }
    }

    fn running(&self) -> Vec<Arc<dyn Cache>> {
        self.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

/// A series with the value 1 for each condition of each object.
#[derive(Debug)]
pub(super) struct ObjectConditions(pub(super) Caches);

impl EncodeMetric for ObjectConditions {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        for labels in self.0.running().iter().flat_map(|cache| cache.conditions()) {
            encoder.encode_family(&labels)?.encode_gauge(&1_i64)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}

/// The age of each schedule's newest restorable time.
#[derive(Debug)]
pub(super) struct RestorableAges(pub(super) Caches);

impl EncodeMetric for RestorableAges {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let now = Timestamp::now().as_second();
        for (labels, time) in self.0.running().iter().flat_map(|cache| cache.restorable_times()) {
            encoder.encode_family(&labels)?.encode_gauge(&(now - time.as_second()).max(0))?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}

#[cfg(test)]
pub(super) mod tests {
    use kube::runtime::{reflector, watcher};
    use serde_json::{Value, json};

    use super::*;

    /// Returns a cache with a failing schedule, into which `patch` is merged.
    pub(crate) fn schedules(patch: Value) -> Store<DeserializeGuard<CrdbBackupSchedule>> {
        let time = "1970-01-01T00:00:00Z";
        let mut object = json!({
            "apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbBackupSchedule",
            "metadata": {"namespace": "db", "name": "daily"},
            "spec": {"cluster": "prod", "schedule": "@daily", "storage": {"url": "s3://b"}},
            "status": {"newestRestorableTime": time, "conditions": [{
                "type": "Stalled", "status": "True", "reason": "Overdue", "message": "",
                "lastTransitionTime": time,
            }]},
        });
        k8s_openapi::DeepMerge::merge_from(&mut object, patch);
        let (store, mut writer) = reflector::store();
        writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(object).unwrap()));
        store
    }

    #[test]
    fn undecodable_objects_are_exported_and_those_of_schedules_are_not() {
        let reasons = |patch| -> Vec<String> {
            schedules(patch).conditions().into_iter().map(|it| it.reason).collect()
        };
        assert_eq!(reasons(json!({})), ["Overdue"]);
        assert_eq!(reasons(json!({"spec": {"cluster": 7}})), ["Undecodable"]);
        assert!(reasons(json!({"metadata": {"labels": {keys::LABEL_SCHEDULE: "x"}}})).is_empty());
    }
}
