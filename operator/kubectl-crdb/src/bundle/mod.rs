//! `kubectl crdb debug-bundle`: collects what a bug report needs into a zip archive.
//!
//! Invariants:
//! 1. No Secret is archived, and all objects and logs pass through [`redact`].
//! 2. A part that cannot be read is listed in `errors.txt`. Only a failed write ends the command.

mod redact;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs::OpenOptions;
use std::io::{self, Seek, Write};
use std::path::PathBuf;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_api::{CrdbBackup, CrdbBackupSchedule, CrdbRestore, CrdbUser, keys};
use crdb_proto::admin::ClusterStatusRequest;
use futures::AsyncBufReadExt as _;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ListParams, LogParams};
use kube::{Api, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::cluster::{self, ClusterHandle};
use crate::contexts::ContextFlags;
use crate::failure::{Failure, api_message, causes};
use crate::flags::{GlobalFlags, duration};
use crate::version::OPERATOR;
use crate::{events, logs, output, site_status, staleness, tunnel};

/// Flags of `debug-bundle`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BundleArgs {
    /// Archive to create [default: crdb-debug-CLUSTER-TIME.zip]
    file: Option<PathBuf>,
    /// Leave out all logs
    #[arg(long, conflicts_with_all = ["tail", "since"])]
    no_logs: bool,
    /// Take at most this many of each log's last lines
    #[arg(long, value_name = "LINES", default_value_t = 100_000)]
    tail: u32,
    /// Take only log lines newer than this, such as 90s, 10m or 2h
    #[arg(long, value_parser = duration)]
    since: Option<Duration>,
    /// Maximum time for reading each part
    #[arg(long, value_parser = duration, default_value = "60s")]
    timeout: Duration,
    #[command(flatten)]
    sites: ContextFlags,
}

/// Runs `debug-bundle`.
pub(crate) async fn run(global: &GlobalFlags, args: &BundleArgs) -> Result<ExitCode, Failure> {
    let (handles, unread) = match args.sites.is_empty() {
        true => (vec![cluster::find(global, None).await?], Vec::new()),
        false => Box::pin(args.sites.find_each(global)).await,
    };
    unread.iter().for_each(|error| output::warn(&format!("not collected: {error}")));
    let handle = handles.first().ok_or_else(|| Failure::new("no site can be read"))?;
    let time = staleness::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let default = || format!("crdb-debug-{}-{time}.zip", handle.cluster.name_any()).into();
    let path = args.file.clone().unwrap_or_else(default);
    let failed = |error: io::Error| {
        Failure::new(format!("cannot write {}: {error}", path.display()))
            .hint("name a new file in a directory with free space")
    };
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.write(true).create_new(true).open(&path).map_err(failed)?;
    let bundle = Bundle::new(handle, args, file);
    let written = match args.sites.is_empty() {
        true => Box::pin(bundle.write(&time)).await,
        false => Box::pin(bundle.write_sites(&handles, &unread, &time)).await,
    };
    let errors = written.map_err(|error| {
        // An archive without its directory is of no use. The first error is the one to report.
        drop(std::fs::remove_file(&path));
        failed(error)
    })?;
    errors.iter().for_each(|error| output::warn(&format!("not collected: {error}")));
    output::print(&format!("{}\n", path.display()))
}

/// An archive that is being written.
struct Bundle<'a, W: Write + Seek> {
    handle: &'a ClusterHandle,
    args: &'a BundleArgs,
    zip: ZipWriter<W>,
    /// The directory of the current site with its slash, or empty for a single cluster.
    directory: String,
    /// The parts that are missing or incomplete, each with the reason.
    errors: Vec<String>,
    /// The kind and name of each archived object, by which its events are found.
    objects: BTreeSet<(String, String)>,
}

impl<'a, W: Write + Seek> Bundle<'a, W> {
    fn new(handle: &'a ClusterHandle, args: &'a BundleArgs, out: W) -> Self {
        Self {
            handle,
            args,
            zip: ZipWriter::new(out),
            directory: String::new(),
            errors: Vec::new(),
            objects: BTreeSet::new(),
        }
    }

    /// Writes the whole archive, and returns the entries of `errors.txt`.
    async fn write(mut self, time: &str) -> io::Result<Vec<String>> {
        let errors = Box::pin(self.add_cluster(time)).await?;
        self.zip.finish()?.flush()?;
        Ok(errors)
    }

    /// Works like [`Self::write`], with a directory for each site.
    async fn write_sites(
        mut self,
        handles: &'a [ClusterHandle],
        unread: &[Failure],
        time: &str,
    ) -> io::Result<Vec<String>> {
        self.add_text(
            "errors.txt",
            &unread.iter().map(|it| format!("{it}\n")).collect::<String>(),
        )?;
        let mut errors = Vec::new();
        for (handle, number) in handles.iter().zip(1..) {
            // The number separates objects that claim the same site.
            let site = site_status::site_of(&handle.cluster).replace(['/', '\\'], "-");
            (self.handle, self.directory) = (handle, format!("{number}-{site}/"));
            let missing = Box::pin(self.add_cluster(time)).await?;
            errors.extend(missing.iter().map(|error| format!("site {site}: {error}")));
        }
        self.zip.finish()?.flush()?;
        Ok(errors)
    }

    /// Archives the current cluster, and returns the entries of its `errors.txt`.
    async fn add_cluster(&mut self, time: &str) -> io::Result<Vec<String>> {
        let ClusterHandle { cluster, namespace, stale, .. } = self.handle;
        let (name, version) = (cluster.name_any(), env!("CARGO_PKG_VERSION"));
        let mut about = format!("cluster: {namespace}/{name}\ntime: {time}\nplugin: v{version}\n");
        about.extend(stale.iter().map(|text| format!("warning: {text}\n")));
        let server = self.handle.client.apiserver_version();
        let server = self.read("the version of Kubernetes", server, api_message).await;
        about.extend(server.map(|server| format!("kubernetes: {}\n", server.git_version)));
        self.add_text("about.txt", &about)?;
        self.add_yaml("crdbcluster.yaml", cluster)?;
        let pods = Box::pin(self.add_kubernetes_objects()).await?;
        let operators = self.add_operator_pods().await?;
        Box::pin(self.add_database_status()).await?;
        if !self.args.no_logs {
            for pod in &pods {
                self.add_logs("logs", pod, logs::CONTAINER).await?;
            }
            for pod in &operators {
                self.add_logs("operator/logs", pod, redact::OPERATOR_CONTAINER).await?;
            }
        }
        let errors: String = self.errors.iter().map(|error| format!("{error}\n")).collect();
        self.add_text("errors.txt", &errors)?;
        Ok(std::mem::take(&mut self.errors))
    }

    /// Archives the cluster's objects and their events, and returns its pods.
    async fn add_kubernetes_objects(&mut self) -> io::Result<Vec<Pod>> {
        let cluster = &self.handle.cluster;
        let name = cluster.name_any();
        let labels = logs::selector(&keys::cluster_selector(&name));
        self.add_list("", |user: &CrdbUser| user.spec.cluster == name).await?;
        self.add_list("", |it: &CrdbBackupSchedule| it.spec.cluster == name).await?;
        self.add_list("", |it: &CrdbBackup| it.spec.cluster == name).await?;
        self.add_list("", |it: &CrdbRestore| it.spec.cluster == name).await?;
        self.add_list(&labels, |_: &StatefulSet| true).await?;
        self.add_list(&labels, |_: &Deployment| true).await?;
        self.add_list(&labels, |_: &PersistentVolumeClaim| true).await?;
        self.add_list(&labels, |_: &Service| true).await?;
        self.add_list(&labels, |_: &PodDisruptionBudget| true).await?;
        self.add_list(&labels, |_: &NetworkPolicy| true).await?;
        let pods = self.add_list(&labels, |_: &Pod| true).await?;
        let objects = std::mem::take(&mut self.objects);
        self.add_list("", |event: &Event| {
            let about = event.involved_object.clone();
            events::belongs_to_cluster(cluster, event)
                || about.kind.zip(about.name).is_some_and(|it| objects.contains(&it))
        })
        .await?;
        Ok(pods)
    }

    /// Archives and returns the wanted objects of one kind in the cluster's namespace.
    async fn add_list<K>(&mut self, labels: &str, wanted: impl Fn(&K) -> bool) -> io::Result<Vec<K>>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
        K: Clone + Debug + DeserializeOwned + Serialize,
    {
        let path = format!("{}.yaml", K::plural(&()));
        let api = Api::<K>::namespaced(self.handle.client.clone(), &self.handle.namespace);
        let params = ListParams::default().labels(labels);
        let Some(list) = self.read(&path, api.list(&params), api_message).await else {
            return Ok(Vec::new());
        };
        let items: Vec<K> = list.into_iter().filter(wanted).collect();
        self.objects.extend(items.iter().map(|it| (K::kind(&()).into_owned(), it.name_any())));
        self.add_yaml(&path, &items)?;
        Ok(items)
    }

    /// Archives and returns the operator's pods. They are in the namespace of its Lease.
    async fn add_operator_pods(&mut self) -> io::Result<Vec<Pod>> {
        let (client, path) = (self.handle.client.clone(), "operator/pods.yaml");
        let lease = self.handle.cluster.status.as_ref().and_then(|it| it.operator_lease.as_ref());
        let api: Api<Pod> = match lease.and_then(|lease| lease.split_once('/')) {
            Some((namespace, _)) => Api::namespaced(client, namespace),
            None => Api::all(client),
        };
        let params = ListParams::default().labels(OPERATOR);
        let what = "the operator's pods and logs";
        let Some(list) = self.read(what, api.list(&params), api_message).await else {
            return Ok(Vec::new());
        };
        if list.items.is_empty() {
            self.errors.push(format!("{what}: no pod has the label {OPERATOR}"));
        }
        self.add_yaml(path, &list.items)?;
        Ok(list.items)
    }

    async fn add_database_status(&mut self) -> io::Result<()> {
        let path = "cluster-status.txt";
        let call =
            async |mut admin: tunnel::Admin| admin.cluster_status(ClusterStatusRequest {}).await;
        match self.read(path, tunnel::call_admin(self.handle, call), Failure::to_string).await {
            Some(status) => self.add_text(path, &format!("{status:#?}\n")),
            None => Ok(()),
        }
    }

    /// Archives the log of a pod's main container, and that of its previous run if it has one.
    async fn add_logs(&mut self, directory: &str, pod: &Pod, main: &str) -> io::Result<()> {
        let (name, namespace) = (pod.name_any(), pod.namespace().unwrap_or_default());
        let api: Api<Pod> = Api::namespaced(self.handle.client.clone(), &namespace);
        let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
        let container = containers.any(|it| it.name == main).then(|| main.to_owned());
        let statuses = pod.status.iter().flat_map(|it| it.container_statuses.iter().flatten());
        let has_previous = statuses.filter(|it| it.name == main).any(|it| it.restart_count > 0);
        let params = LogParams { container, ..logs::params(Some(self.args.tail), self.args.since) };
        self.add_log(&format!("{directory}/{name}.log"), &api, &name, &params).await?;
        if has_previous {
            let params = LogParams { previous: true, ..params };
            self.add_log(&format!("{directory}/{name}.previous.log"), &api, &name, &params).await?;
        }
        Ok(())
    }

    /// Streams a log into the archive. If it breaks off, the lines before that are kept.
    async fn add_log(
        &mut self,
        path: &str,
        api: &Api<Pod>,
        pod: &str,
        params: &LogParams,
    ) -> io::Result<()> {
        let Some(log) = self.read(path, api.log_stream(pod, params), api_message).await else {
            return Ok(());
        };
        self.add_text(path, "")?;
        let mut deadline = pin!(tokio::time::sleep(self.args.timeout));
        let (mut log, mut line) = (pin!(log), Vec::new());
        let cause = loop {
            tokio::select! {
                read = log.read_until(b'\n', &mut line) => match read {
                    Ok(0) => return Ok(()),
                    Ok(_) => {}
                    Err(error) => break causes(&error),
                },
                () = &mut deadline => break self.timed_out(),
            }
            let text = String::from_utf8_lossy(&line);
            if !redact::is_audit_record(&text) {
                self.zip.write_all(redact::text(&text).as_bytes())?;
            }
            line.clear();
        };
        self.errors.push(format!("the end of {path}: {cause}"));
        Ok(())
    }

    /// Awaits a request. If it fails or times out, records that `what` is missing.
    async fn read<T, E>(
        &mut self,
        what: &str,
        request: impl Future<Output = Result<T, E>>,
        describe: impl Fn(&E) -> String,
    ) -> Option<T> {
        let cause = match tokio::time::timeout(self.args.timeout, request).await {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(error)) => describe(&error),
            Err(_) => self.timed_out(),
        };
        self.errors.push(format!("{what}: {cause}"));
        None
    }

    fn timed_out(&self) -> String {
        format!("timed out after {}s; raise --timeout", self.args.timeout.as_secs())
    }

    fn add_yaml(&mut self, path: &str, objects: &impl Serialize) -> io::Result<()> {
        let mut value = serde_json::to_value(objects)?;
        redact::object(&mut value);
        self.add(path, &serde_yaml::to_string(&value).map_err(io::Error::other)?)
    }

    fn add_text(&mut self, path: &str, text: &str) -> io::Result<()> {
        self.add(path, &redact::text(text))
    }

    fn add(&mut self, path: &str, redacted: &str) -> io::Result<()> {
        self.zip.start_file(format!("{}{path}", self.directory), SimpleFileOptions::default())?;
        self.zip.write_all(redacted.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use expect_test::expect;
    use serde_json::{Value, json};

    use super::*;
    use crate::change::tests::{cluster_with, parse};
    use crate::cli::Command;
    use crate::cluster::tests::mock_client;

    /// Answers as an API server on which the user may not read the operator's namespace or claims.
    fn respond(uri: &http::Uri) -> (u16, Vec<u8>) {
        let items = match uri.path().rsplit('/').next().unwrap() {
            "secrets" => panic!("{uri}"),
            "log" => return (200, b"ready\nsplit key=/Table/104/1/\"hunter2\"\n".to_vec()),
            last if ["version", "persistentvolumeclaims"].contains(&last)
                || uri.path().contains("/system/") =>
            {
                let status = json!({"status": "Failure", "code": 403, "message": "forbidden"});
                return (403, status.to_string().into());
            }
            "pods" => {
                "[{metadata: {name: prod-a-1-0, namespace: db},
                   spec: {containers: [{name: crdb, env: [{name: A, value: hunter2}]}]},
                   status: {containerStatuses: [{name: crdb, restartCount: 1}]}}]"
            }
            "crdbusers" => {
                "[{metadata: {name: ann}, spec: {cluster: prod}},
                  {metadata: {name: hunter2}, spec: {cluster: other}}]"
            }
            "events" => {
                "[{involvedObject: {kind: CrdbUser, name: ann}, reason: UserCreated},
                  {involvedObject: {kind: Pod, name: web}, message: hunter2}]"
            }
            _ => "[]",
        };
        let items: Value = serde_yaml::from_str(items).unwrap();
        (200, json!({"metadata": {}, "items": items}).to_string().into())
    }

    /// Returns the name and contents of each file in the archive.
    async fn collect(line: &str) -> Vec<(String, String)> {
        let Ok(Command::DebugBundle(args)) = parse(line) else { panic!("{line}") };
        let template = "nodeDefaults: {podTemplate: {metadata: {annotations: {token: hunter2}}}}";
        let cluster = cluster_with(template, "operatorLease: system/lease, nodeRows: []");
        let (client, namespace) = (mock_client(respond), "db".to_owned());
        let api = Api::namespaced(client.clone(), &namespace);
        let handle = ClusterHandle { client, api, namespace, cluster, stale: None };
        let mut out = Cursor::new(Vec::new());
        Box::pin(Bundle::new(&handle, &args, &mut out).write("now")).await.unwrap();
        let mut archive = zip::ZipArchive::new(out).unwrap();
        let read = |index| {
            let file = archive.by_index(index).ok()?;
            Some((file.name().unwrap().into_owned(), io::read_to_string(file).unwrap()))
        };
        (0..).map_while(read).collect()
    }

    #[tokio::test]
    async fn the_archive_is_redacted_and_lists_what_is_missing() {
        let files = collect("debug-bundle").await;
        for (name, text) in &files {
            assert!(!text.contains("hunter2"), "{name}: {text}");
        }
        let text = |name: &str| &files.iter().find(|file| file.0 == name).unwrap().1;
        assert!(text("events.yaml").contains("UserCreated"));
        assert_eq!(text("logs/prod-a-1-0.log"), "ready\nsplit key=/Table/104/1/<redacted>\n");
        let names: String = files.iter().map(|(name, _)| format!("{name}\n")).collect();
        expect![[r#"
            about.txt
            crdbcluster.yaml
            crdbusers.yaml
            crdbbackupschedules.yaml
            crdbbackups.yaml
            crdbrestores.yaml
            statefulsets.yaml
            deployments.yaml
            services.yaml
            poddisruptionbudgets.yaml
            networkpolicies.yaml
            pods.yaml
            events.yaml
            logs/prod-a-1-0.log
            logs/prod-a-1-0.previous.log
            errors.txt

            the version of Kubernetes: forbidden
            persistentvolumeclaims.yaml: forbidden
            the operator's pods and logs: forbidden
            cluster-status.txt: cannot query the database: it has no active node
        "#]]
        .assert_eq(&format!("{names}\n{}", text("errors.txt")));
    }

    #[tokio::test]
    async fn logs_can_be_left_out() {
        let files = collect("debug-bundle --no-logs").await;
        assert!(files.iter().all(|(name, _)| !name.contains("logs/")), "{files:?}");
    }
}
