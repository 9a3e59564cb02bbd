//! Shell completion: scripts for `kubectl-crdb` itself, and the helper for kubectl's plugin
//! completion.
//!
//! kubectl completes `kubectl crdb ...` by running `kubectl_complete-crdb` with the words typed so
//! far. A symlink of that name to this binary enables it.

use std::path::Path;
use std::time::Duration;

use clap::{CommandFactory as _, Parser as _};
use crdb_api::CrdbCluster;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use crate::cli::{Cli, without_separator};
use crate::client;
use crate::flags::GlobalFlags;

/// The name under which kubectl runs the completion helper.
const HELPER: &str = "kubectl_complete-crdb";

/// The directive that tells kubectl not to offer file names.
const NO_FILES: &str = ":4\n";

/// The timeout for looking up names, which delays a key press.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether this binary was invoked as kubectl's completion helper.
pub(crate) fn is_helper(arguments: &[String]) -> bool {
    let program = arguments.first().map(Path::new);
    program.and_then(Path::file_stem).is_some_and(|name| name == HELPER)
}

/// Generates the completion script for `kubectl-crdb`.
pub(crate) fn script(shell: clap_complete::Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "kubectl-crdb", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// Returns the completions for the words typed so far, in the format that kubectl expects.
pub(crate) async fn candidates(arguments: &[String]) -> String {
    let words = arguments.get(1..).unwrap_or_default();
    let (typed, current) = match words.split_last() {
        Some((current, typed)) => (typed, current.as_str()),
        None => (words, ""),
    };
    let found = match name_kind_at_cursor(typed, current) {
        Some(wanted) => names(typed, wanted).await,
        None => static_candidates(typed, current),
    };
    let mut lines: Vec<String> =
        found.into_iter().filter(|candidate| candidate.starts_with(current)).collect();
    lines.sort();
    lines.dedup();
    lines.into_iter().map(|line| line + "\n").collect::<String>() + NO_FILES
}

/// A kind of name that must be looked up on the API server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NameKind {
    Cluster,
    Node,
    Pool,
    /// A pool followed by `=`.
    PoolSize,
}

/// Returns the kind of name being typed, if completing it needs the API server.
fn name_kind_at_cursor(typed: &[String], current: &str) -> Option<NameKind> {
    let previous = typed.last().map_or("", String::as_str);
    if matches!(previous, "-c" | "--cluster") {
        return Some(NameKind::Cluster);
    }
    if previous == "--pool" {
        return Some(NameKind::Pool);
    }
    // The word after a flag may be the flag's value.
    if current.starts_with('-') || previous.starts_with('-') {
        return None;
    }
    let command = |names: &[&str]| typed.iter().any(|word| names.contains(&word.as_str()));
    if previous == "status" && !command(&["upgrade"]) {
        Some(NameKind::Cluster)
    } else if command(&[
        "decommission",
        "replace",
        "recommission",
        "finalize-decommission",
        "drain",
        "recover",
        "undrain",
        "why",
        "logs",
    ]) {
        Some(NameKind::Node)
    } else {
        command(&["scale"]).then_some(NameKind::PoolSize)
    }
}

/// Returns the commands, flags and flag values that can be completed without the API server.
fn static_candidates(typed: &[String], current: &str) -> Vec<String> {
    let mut root = Cli::command();
    root.build();
    let here = typed.iter().fold(&root, |here, word| here.find_subcommand(word).unwrap_or(here));
    let previous = typed.last().map_or("", String::as_str);
    let flag = here.get_arguments().find(|argument| {
        argument.get_long().is_some_and(|long| previous.strip_prefix("--") == Some(long))
            || argument
                .get_short()
                .is_some_and(|short| previous.strip_prefix('-') == Some(short.to_string().as_str()))
    });
    if let Some(flag) = flag.filter(|flag| flag.get_action().takes_values()) {
        let values = flag.get_possible_values();
        return values.iter().map(|value| value.get_name().to_owned()).collect();
    }
    if current.starts_with('-') {
        let long = here.get_arguments().filter_map(clap::Arg::get_long);
        return long.map(|name| format!("--{name}")).collect();
    }
    let values = here.get_positionals().flat_map(clap::Arg::get_possible_values);
    let commands = here.get_subcommands().map(|command| command.get_name().to_owned());
    commands.chain(values.map(|value| value.get_name().to_owned())).collect()
}

/// Looks up names in the selected namespace. Returns none on an error or a timeout.
async fn names(typed: &[String], wanted: NameKind) -> Vec<String> {
    let global = global_flags(typed);
    let look_up = async {
        let (client, namespace) = client::connect(&global).await.ok()?;
        let api: Api<CrdbCluster> = Api::namespaced(client, &namespace);
        let list = api.list(&ListParams::default()).await.ok()?;
        let asked = |cluster: &&CrdbCluster| {
            let name = global.cluster.as_ref().filter(|_| wanted != NameKind::Cluster);
            name.is_none_or(|name| cluster.name_any() == *name)
        };
        Some(list.items.iter().filter(asked).flat_map(|it| names_in(it, wanted)).collect())
    };
    tokio::time::timeout(LOOKUP_TIMEOUT, look_up).await.ok().flatten().unwrap_or_default()
}

fn names_in(cluster: &CrdbCluster, wanted: NameKind) -> Vec<String> {
    match wanted {
        NameKind::Cluster => vec![cluster.name_any()],
        NameKind::Pool => cluster.spec.pools.iter().map(|pool| pool.name.clone()).collect(),
        NameKind::PoolSize => {
            cluster.spec.pools.iter().map(|pool| format!("{}=", pool.name)).collect()
        }
        NameKind::Node => {
            let rows = cluster.status.iter().flat_map(|status| &status.node_rows);
            rows.filter_map(|row| Some(format!("node-{}", row.node_id?))).collect()
        }
    }
}

/// Parses the global flags from the words typed so far.
fn global_flags(typed: &[String]) -> GlobalFlags {
    // Drop a trailing flag whose value is still being typed, because it would not parse.
    let complete = match typed.last().map(String::as_str) {
        Some("-c" | "--cluster" | "--pool") => typed.get(..typed.len() - 1).unwrap_or_default(),
        _ => typed,
    };
    let words = std::iter::once("kubectl-crdb".to_owned()).chain(complete.iter().cloned());
    let words = without_separator(words.collect());
    let parsed = Cli::try_parse_from(words.iter().cloned());
    // `kubectl crdb -n db -c` has no subcommand yet.
    let with_command = || Cli::try_parse_from(words.iter().cloned().chain(["status".to_owned()]));
    parsed.or_else(|_| with_command()).map(|cli| cli.global).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(ToOwned::to_owned).collect()
    }

    fn complete(line: &str) -> Vec<String> {
        let words = words(line);
        let (current, typed) = words.split_last().unwrap();
        assert_eq!(name_kind_at_cursor(typed, current), None, "{line}");
        let found = static_candidates(typed, current);
        found.into_iter().filter(|candidate| candidate.starts_with(current)).collect()
    }

    #[test]
    fn commands_flags_and_values() {
        assert_eq!(complete("s"), ["status", "sites", "site", "scale", "stop", "start", "sql"]);
        assert_eq!(complete("upgrade r"), ["resume", "rollback"]);
        assert_eq!(complete("upgrade status x"), Vec::<String>::new());
        assert_eq!(complete("decommission --re"), ["--replace", "--reason"]);
        assert_eq!(complete("-n db nod"), ["nodes"]);
        assert_eq!(complete("lb s"), ["status", "switch"]);
        assert_eq!(complete("nodes --z"), ["--zone"]);
        assert_eq!(complete("nodes -o ya"), ["yaml"]);
        assert_eq!(complete("sql --format js"), ["json"]);
        assert_eq!(complete("completion ba"), ["bash"]);
        assert_eq!(complete("nodes x"), Vec::<String>::new());
    }

    #[test]
    fn the_position_of_a_word_decides_which_names_are_looked_up() {
        assert_eq!(name_kind_at_cursor(&words("sql -c"), "pr"), Some(NameKind::Cluster));
        assert_eq!(name_kind_at_cursor(&words("-n db status"), ""), Some(NameKind::Cluster));
        assert_eq!(name_kind_at_cursor(&words("-n db status"), "-"), None);
        assert_eq!(name_kind_at_cursor(&words("decommission node-2"), "no"), Some(NameKind::Node));
        assert_eq!(name_kind_at_cursor(&words("decommission --reason"), "x"), None);
        assert_eq!(name_kind_at_cursor(&words("scale"), ""), Some(NameKind::PoolSize));
        assert_eq!(name_kind_at_cursor(&words("resize 1Ti --pool"), ""), Some(NameKind::Pool));
        assert_eq!(name_kind_at_cursor(&words("logs"), ""), Some(NameKind::Node));
        let cluster = crate::cluster::tests::from_yaml(crate::status::tests::HEALTHY);
        assert_eq!(names_in(&cluster, NameKind::Node), ["node-2", "node-1"]);
        assert_eq!(names_in(&cluster, NameKind::PoolSize), ["a=", "b="]);
        assert_eq!(names_in(&cluster, NameKind::Pool), ["a", "b"]);
        assert_eq!(global_flags(&words("-n db sql -c")).namespace.as_deref(), Some("db"));
        assert_eq!(global_flags(&words("-n db -c")).namespace.as_deref(), Some("db"));
    }

    #[test]
    fn the_helper_is_known_by_its_name() {
        assert!(is_helper(&words("/usr/local/bin/kubectl_complete-crdb status")));
        assert!(!is_helper(&words("/usr/local/bin/kubectl-crdb status")));
    }

    #[test]
    fn scripts_name_the_program() {
        let script = script(clap_complete::Shell::Bash);
        let last = script.lines().rev().find(|line| line.contains("complete -F"));
        assert!(last.is_some_and(|line| line.trim_end().ends_with(" kubectl-crdb")), "{script}");
    }
}
