//! `--contexts`: finds, changes and watches the objects of several sites.
//!
//! Invariants:
//! 1. No object changes before every API server has accepted a dry run of its change.
//! 2. All objects are edited before any is awaited, because the operators wait for each other.

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_api::v1alpha1::UpgradePhase;
use crdb_api::{CrdbCluster, CrdbClusterStatus};
use kube::ResourceExt as _;

use crate::change::{self, Change};
use crate::cluster::{self, ClusterHandle};
use crate::failure::{Failure, api_message};
use crate::flags::{ChangeFlags, GlobalFlags};
use crate::output::{self, Output, print, write_stdout};
use crate::progress::{self, Progress};
use crate::site_status::{self, site_of};
use crate::{client, edit};

/// The timeout for reading a site's object. The API server of a lost site may never answer.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval at which the objects are read while a command waits.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A kubeconfig context, and the namespace of the site in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Context {
    name: String,
    namespace: Option<String>,
}

impl Context {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (name, namespace) = text.rsplit_once('=').map_or((text, None), |(a, b)| (a, Some(b)));
        if name.is_empty() || namespace == Some("") {
            return Err("expected CONTEXT or CONTEXT=NAMESPACE");
        }
        Ok(Self { name: name.to_owned(), namespace: namespace.map(ToOwned::to_owned) })
    }

    /// Returns the global flags that select this context.
    pub(crate) fn flags(&self, global: &GlobalFlags) -> GlobalFlags {
        let named = self.namespace.clone().or_else(|| global.namespace.clone());
        let namespace = named.or_else(|| client::declared_namespace(global, &self.name));
        GlobalFlags { context: Some(self.name.clone()), namespace, ..global.clone() }
    }

    /// Adds this context to the message of an error.
    pub(crate) fn locate(&self, failure: Failure) -> Failure {
        failure.within(&format!("context {}", self.name))
    }
}

/// The flag that selects several sites.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ContextFlags {
    /// Kubeconfig contexts of the sites, each CONTEXT or CONTEXT=NAMESPACE, separated by commas
    /// [default: the current one]
    #[arg(long, value_delimiter = ',', value_parser = Context::parse)]
    contexts: Vec<Context>,
}

/// The flags of commands that can change several sites.
#[derive(Debug, Clone, Args)]
pub(crate) struct SitesChangeFlags {
    #[command(flatten)]
    pub(crate) sites: ContextFlags,
    #[command(flatten)]
    pub(crate) change_flags: ChangeFlags,
}

impl ContextFlags {
    pub(crate) fn is_empty(&self) -> bool {
        self.contexts.is_empty()
    }

    /// Reads the object of each context, and returns the errors separately.
    pub(crate) async fn find_each(
        &self,
        global: &GlobalFlags,
    ) -> (Vec<ClusterHandle>, Vec<Failure>) {
        let (mut handles, mut failures) = (Vec::<ClusterHandle>::new(), Vec::new());
        for context in &self.contexts {
            let name = handles.first().map(|it| it.cluster.name_any());
            let flags = context.flags(global);
            let finding = Box::pin(cluster::find(&flags, name.as_deref()));
            let found = tokio::time::timeout(READ_TIMEOUT, finding).await;
            match found.unwrap_or_else(|_| Err(Failure::new("the API server does not answer"))) {
                Ok(handle) => handles.push(handle),
                Err(failure) => failures.push(context.locate(failure)),
            }
        }
        (handles, failures)
    }

    /// Returns at least one object. Several are distinct sites of one database, sorted by name.
    pub(crate) async fn find(&self, global: &GlobalFlags) -> Result<Vec<ClusterHandle>, Failure> {
        if self.is_empty() {
            return Ok(vec![Box::pin(cluster::find(global, None)).await?]);
        }
        let (mut handles, failures) = Box::pin(self.find_each(global)).await;
        failures.into_iter().next().map_or(Ok(()), Err)?;
        handles.sort_by(|a, b| site_of(&a.cluster).cmp(site_of(&b.cluster)));
        pairs(&clusters(&handles)).try_for_each(|(a, b)| check_pair(a, b))?;
        Ok(handles)
    }
}

pub(crate) fn clusters(handles: &[ClusterHandle]) -> Vec<&CrdbCluster> {
    handles.iter().map(|it| &it.cluster).collect()
}

/// Warns that a command leaves the sites unchanged that are not among `clusters`.
pub(crate) fn warn_of_missing(clusters: &[&CrdbCluster]) {
    let missing = Vec::from_iter(site_status::missing(clusters)).join(", ");
    if !missing.is_empty() {
        output::warn(&format!("this does not change site {missing}; --contexts changes several"));
    }
}

/// Returns each unordered pair of items.
pub(crate) fn pairs<T>(items: &[T]) -> impl Iterator<Item = (&T, &T)> {
    items.iter().enumerate().flat_map(|(at, a)| items.iter().skip(at + 1).map(move |b| (a, b)))
}

/// Checks that two objects are different sites of one database.
pub(crate) fn check_pair(a: &CrdbCluster, b: &CrdbCluster) -> Result<(), Failure> {
    let (first, second) = (&site_status::declared(a)?.site, &site_status::declared(b)?.site);
    if first == second {
        return Err(Failure::refused(format!(
            "two of the contexts have an object of site {first}"
        )));
    }
    match [a, b].map(|it| site_status::cluster_id(it).unwrap_or("none")) {
        [a, b] if a == b => Ok(()),
        [a, b] => Err(Failure::refused(format!(
            "sites {first} and {second} have different cluster ids: {a} and {b}"
        ))),
    }
}

/// Adds the site of an object, if it has one, to the message of an error.
pub(crate) fn at_site(cluster: &CrdbCluster, failure: Failure) -> Failure {
    match site_of(cluster) {
        "" => failure,
        site => failure.within(&format!("site {site}")),
    }
}

/// Validates a change of all objects, and returns them as they would be.
pub(crate) async fn preview(
    handles: &[ClusterHandle],
    flags: &ChangeFlags,
    plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
) -> Result<Vec<CrdbCluster>, Failure> {
    let mut copies = handles.to_vec();
    send(&mut copies, &ChangeFlags { dry_run: true, ..flags.clone() }, plan).await?;
    Ok(copies.into_iter().map(|it| it.cluster).collect())
}

/// Changes all objects without asking. The coordinator is last, because it acts on the change.
pub(crate) async fn send(
    handles: &mut [ClusterHandle],
    flags: &ChangeFlags,
    plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
) -> Result<(), Failure> {
    let mut ordered: Vec<_> = handles.iter_mut().collect();
    ordered.sort_by_key(|it| it.cluster.is_coordinator());
    for (at, handle) in ordered.into_iter().enumerate() {
        let operations = |cluster: &CrdbCluster| {
            let change = plan(cluster)?;
            change::check_ownership(cluster, flags, &change)?;
            Ok(change.operations)
        };
        if let Err(failure) = Box::pin(edit::send(handle, flags, operations)).await {
            if at > 0 && !flags.dry_run {
                output::warn("only some sites were changed; run the same command to continue");
            }
            return Err(at_site(&handle.cluster, failure));
        }
    }
    Ok(())
}

/// Works like [`change::apply`] on all objects, with one confirmation.
pub(crate) async fn apply(
    handles: &mut [ClusterHandle],
    flags: &ChangeFlags,
    plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
) -> Result<(), Failure> {
    if let [only] = handles {
        return Box::pin(change::apply(only, flags, plan)).await;
    }
    preview(handles, flags, &plan).await?;
    let (mut questions, mut sites, mut lines) = (Vec::new(), Vec::new(), String::new());
    for cluster in clusters(handles) {
        let (site, change) = (site_of(cluster), plan(cluster)?);
        change.warnings.iter().for_each(|text| output::warn(&format!("site {site}: {text}")));
        let described = change.operations.iter().map(change::describe);
        lines.extend(described.map(|text| format!("site {site}: would {text}\n")));
        questions.extend(change.question.filter(|it| !questions.contains(it)));
        sites.push(site);
    }
    if flags.dry_run {
        return print(&lines).map(drop);
    }
    if !questions.is_empty() {
        edit::confirm(&format!("Sites {}: {}", sites.join(", "), questions.join(" ")), flags)?;
    }
    let confirmed = |cluster: &CrdbCluster| match plan(cluster)? {
        Change { question: Some(new), .. } if !questions.contains(&new) => {
            Err(Failure::refused("the object changed meanwhile").hint("run the command again"))
        }
        change => Ok(change),
    };
    send(handles, flags, confirmed).await
}

/// Works like [`change::finish`] on all objects.
pub(crate) async fn finish(
    handles: &mut [ClusterHandle],
    flags: &ChangeFlags,
    check: impl Fn(&CrdbCluster, &CrdbClusterStatus) -> Progress,
) -> Result<ExitCode, Failure> {
    if let [only] = handles {
        return Box::pin(change::finish(only, flags, check)).await;
    }
    if flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if flags.wait {
        watch(handles, flags, check).await?;
    }
    let all: Vec<_> = clusters(handles).into_iter().map(output::without_managed_fields).collect();
    print(&match flags.output {
        Output::Table | Output::Wide if flags.wait => String::new(),
        Output::Table | Output::Wide => {
            "the operators continue; follow them with 'kubectl crdb sites --watch'\n".to_owned()
        }
        Output::Json => output::json(&all)?,
        Output::Yaml => output::yaml(&all)?,
        Output::Name => all.iter().map(|it| cluster::object_name(it) + "\n").collect(),
    })
}

/// Waits until `check` succeeds at all sites, or fails at one. It sees only a current status.
pub(crate) async fn watch(
    handles: &mut [ClusterHandle],
    flags: &ChangeFlags,
    check: impl Fn(&CrdbCluster, &CrdbClusterStatus) -> Progress,
) -> Result<(), Failure> {
    let watching = Box::pin(async {
        let (mut shown, terminal) = (Vec::new(), std::io::stdout().is_terminal());
        loop {
            let each = handles.iter_mut().map(|handle| poll(handle, &check));
            let each = futures::future::join_all(each).await;
            let all = combine(clusters(handles).into_iter().zip(each));
            if matches!(flags.output, Output::Table | Output::Wide) {
                write_stdout(&progress::redraw_output(&shown, &all.lines, terminal))?;
            }
            if let Some(result) = all.result {
                return result;
            }
            shown = all.lines;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    let Some(limit) = flags.timeout else { return watching.await };
    tokio::time::timeout(limit, watching).await.unwrap_or_else(|_| Err(progress::timed_out(limit)))
}

async fn poll(
    handle: &mut ClusterHandle,
    check: impl Fn(&CrdbCluster, &CrdbClusterStatus) -> Progress,
) -> Progress {
    let name = handle.cluster.name_any();
    match tokio::time::timeout(READ_TIMEOUT, handle.api.get_opt(&name)).await {
        Ok(Ok(Some(cluster))) => {
            handle.cluster = cluster;
            change::observed_progress(&handle.cluster, handle.cluster.metadata.generation, check)
        }
        Ok(Ok(None)) => Progress::failed(Failure::new(format!("CrdbCluster {name:?} was deleted"))),
        Ok(Err(error)) => Progress::waiting(&api_message(&error)),
        Err(_) => Progress::waiting("the API server does not answer"),
    }
}

/// Merges the progress of the sites. A failed canary makes the other sites refuse, so its rollback
/// is awaited, and a failure is reported in preference to a refusal.
fn combine<'a>(sites: impl IntoIterator<Item = (&'a CrdbCluster, Progress)>) -> Progress {
    let (mut lines, mut failures, mut open, mut rolls_back) =
        (Vec::new(), Vec::new(), false, false);
    for (cluster, progress) in sites {
        let own = progress.lines.iter().filter(|line| !line.is_empty());
        lines.extend(own.map(|line| format!("{}: {line}", site_of(cluster))));
        match progress.result {
            Some(result) => failures.extend(result.err().map(|it| at_site(cluster, it))),
            None => {
                let upgrade = cluster.status.as_ref().and_then(|it| it.upgrade.as_ref());
                rolls_back |= upgrade.is_some_and(|it| it.phase == UpgradePhase::RollingBack);
                open = true;
            }
        }
    }
    let result = match failures.into_iter().min_by_key(Failure::code) {
        Some(failure) => (!rolls_back).then_some(Err(failure)),
        None => (!open).then_some(Ok(())),
    };
    Progress { lines, result }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site_status::tests::site;

    #[test]
    fn a_context_may_name_a_namespace() {
        assert_eq!(Context::parse("arn:a/b=db").unwrap().namespace.as_deref(), Some("db"));
        assert!(["", "=db", "eu="].iter().all(|text| Context::parse(text).is_err()));
    }

    #[test]
    fn objects_must_be_distinct_sites_of_one_database() {
        let (us, mut eu) = (site("us"), site("eu"));
        assert!(check_pair(&us, &eu).is_ok() && check_pair(&us, &us).is_err());
        eu.status.as_mut().unwrap().cluster_id = Some("other".to_owned());
        assert!(check_pair(&us, &eu).is_err());
    }

    #[test]
    fn all_sites_are_awaited_and_a_failure_outranks_a_refusal() {
        let (us, eu) = (site("us"), site("eu"));
        assert!(
            combine([(&us, Progress::done("")), (&eu, Progress::waiting(""))]).result.is_none()
        );
        let [refused, failed] = [Failure::refused("no"), Failure::new("bad")].map(Progress::failed);
        let result = combine([(&us, refused), (&eu, failed)]).result;
        assert_eq!(result, Some(Err(Failure::new("site eu: bad"))));
    }
}
