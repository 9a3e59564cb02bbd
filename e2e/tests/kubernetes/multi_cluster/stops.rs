//! Checks that at most one node of all sites is stopped on purpose.
//!
//! A node counts as stopped from the deletion or eviction of its pod until the replacement is
//! ready. Crashes, partitions and lost machines delete no pod, and so do not count.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Result, ensure};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, Event, watcher};
use tokio::task::JoinSet;

use super::site::{NODE_PODS, SiteHandle};
use crate::fixture::{eventually, runtime};
use crate::installation::is_ready;

/// The stops seen so far. Nodes are named SITE/POD.
#[derive(Default)]
struct Stops {
    watched_sites: BTreeSet<&'static str>,
    stopped: BTreeSet<String>,
    history: Vec<String>,
    overlaps: Vec<BTreeSet<String>>,
}

impl Stops {
    fn record(&mut self, site: &'static str, event: &Event<Pod>) {
        let (pod, is_deleted) = match event {
            Event::Apply(pod) | Event::InitApply(pod) => {
                (pod, pod.metadata.deletion_timestamp.is_some())
            }
            Event::Delete(pod) => (pod, true),
            Event::Init => return,
            Event::InitDone => {
                self.watched_sites.insert(site);
                return;
            }
        };
        let node = format!("{site}/{}", pod.name_any());
        if is_deleted && self.stopped.insert(node.clone()) {
            self.history.push(node);
            if self.stopped.len() > 1 {
                self.overlaps.push(self.stopped.clone());
            }
        } else if !is_deleted && is_ready(pod) {
            self.stopped.remove(&node);
        }
    }
}

fn lock(stops: &Mutex<Stops>) -> MutexGuard<'_, Stops> {
    stops.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A watch on the nodes' pods of several sites, which ends on drop.
pub(super) struct StopWatcher {
    stops: Arc<Mutex<Stops>>,
    _tasks: JoinSet<()>,
}

impl StopWatcher {
    pub(super) fn start(sites: &[SiteHandle]) -> Result<StopWatcher> {
        let (stops, mut tasks) = (Arc::new(Mutex::new(Stops::default())), JoinSet::new());
        for site in sites {
            let (name, api, stops) = (site.name, site.pod_api(), Arc::clone(&stops));
            let watch = async move {
                let config = Config::default().labels(NODE_PODS);
                let mut events = watcher(api, config).default_backoff().boxed();
                while let Some(event) = events.next().await {
                    // After an error the watch resumes, unless its site was destroyed.
                    if let Ok(event) = event {
                        lock(&stops).record(name, &event);
                    }
                }
            };
            tasks.spawn_on(watch, runtime()?.handle());
        }
        eventually("the pods of all sites are watched", || {
            let watched = lock(&stops).watched_sites.clone();
            ensure!(watched.len() == sites.len(), "only {watched:?}");
            Ok(())
        })?;
        Ok(StopWatcher { stops, _tasks: tasks })
    }

    /// Returns the nodes in the order of their stops. Fails if two were stopped at once.
    pub(super) fn finish(self) -> Result<Vec<String>> {
        let Stops { history, overlaps, .. } = std::mem::take(&mut *lock(&self.stops));
        ensure!(overlaps.is_empty(), "stopped at once: {overlaps:?}; all stops: {history:?}");
        Ok(history)
    }
}
