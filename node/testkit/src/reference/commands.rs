//! The reference of a command line, from its clap definition.

use clap::{Arg, ArgAction, Command};

use super::{code_list, prose, table};

/// The largest number of possible values of a flag that are listed with their descriptions.
const DESCRIBED_VALUES_MAX: usize = 3;
const HEADINGS: [&str; 2] = ["argument", "meaning"];

/// The cells of one flag or positional argument.
type Row = [String; 2];

/// A group of flags that is listed once: those that all commands with `flag` have in common.
#[derive(Clone, Copy, Debug)]
pub struct SharedFlags {
    /// The heading of the group's section, in plain words.
    pub title: &'static str,
    /// The long name of one of its flags, without dashes.
    pub flag: &'static str,
}

/// The section of one subcommand.
struct Section {
    /// The words that run it, such as `crdb node status`.
    path: String,
    command: Command,
    /// Its arguments, apart from the global and shared ones.
    rows: Vec<Row>,
    /// The links to its groups of shared flags.
    links: Vec<String>,
}

/// Renders the global flags, the `shared` groups, and every subcommand that is not hidden.
///
/// # Panics
///
/// If a group has fewer than two commands, or they have no flag in common.
#[must_use]
pub fn command_sections(mut root: Command, shared: &[SharedFlags]) -> String {
    root.build();
    let mut sections = Vec::new();
    collect(&root, root.get_bin_name().unwrap_or(root.get_name()), &mut sections);
    let mut out = String::new();
    let global = rows(&root, true);
    if !global.is_empty() {
        out.push_str("\n## Global flags\n\nEvery command takes these.\n");
        out.push_str(&table(HEADINGS, &global));
    }
    for group in shared {
        out.push_str(&extract(*group, &mut sections));
    }
    out.extend(sections.iter_mut().map(Section::markdown));
    out
}

fn collect(parent: &Command, path: &str, sections: &mut Vec<Section>) {
    for command in parent.get_subcommands() {
        if !command.is_hide_set() && command.get_name() != "help" {
            let path = format!("{path} {}", command.get_name());
            let (rows, links) = (rows(command, false), Vec::new());
            sections.push(Section { path: path.clone(), command: command.clone(), rows, links });
            collect(command, &path, sections);
        }
    }
}

/// Removes a group's flags from the sections that have them, and renders the group.
fn extract(group: SharedFlags, sections: &mut [Section]) -> String {
    let SharedFlags { title, flag } = group;
    let mut members: Vec<&mut Section> = sections
        .iter_mut()
        .filter(|section| section.command.get_arguments().any(|arg| arg.get_long() == Some(flag)))
        .collect();
    let mut common = members.first().map(|section| section.rows.clone()).unwrap_or_default();
    common.retain(|row| members.iter().all(|section| section.rows.contains(row)));
    assert!(members.len() > 1 && !common.is_empty(), "the commands with --{flag} share no flag");
    let name = title.to_lowercase();
    for section in &mut members {
        section.rows.retain(|row| !common.contains(row));
        section.links.push(format!("[{name}](#{})", name.replace(' ', "-")));
    }
    format!("\n## {title}\n{}", table(HEADINGS, &common))
}

impl Section {
    fn markdown(&mut self) -> String {
        let about = self.command.get_long_about().or(self.command.get_about());
        let about = about.map(ToString::to_string).unwrap_or_default();
        // The summary line has no full stop.
        let about = prose(&match about.split_once("\n\n") {
            Some((summary, rest)) => format!("{}. {rest}", summary.trim_end_matches('.')),
            None => about,
        });
        let mut out = format!("\n## {}\n\n{}.", self.path, about.trim_end_matches('.'));
        if !self.links.is_empty() {
            out.push_str(&format!(" It takes the {}.", self.links.join(" and the ")));
        }
        let mut help = self.command.render_usage().to_string();
        if let Some(more) = self.command.get_after_long_help().or(self.command.get_after_help()) {
            help.push_str(&format!("\n\n{more}"));
        }
        out.push_str(&format!("\n\n```text\n{}\n```\n", help.trim_end()));
        out.push_str(&table(HEADINGS, &self.rows));
        out
    }
}

/// Returns the rows of a command's global arguments, or of its others.
fn rows(command: &Command, global: bool) -> Vec<Row> {
    let is_help = |arg: &Arg| matches!(arg.get_action(), ArgAction::Help);
    command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set() && !is_help(arg) && arg.is_global_set() == global)
        .map(|arg| [spellings(arg), meaning(arg)])
        .collect()
}

fn spellings(arg: &Arg) -> String {
    // Without a long name, the argument itself is displayed with its short one.
    let short = arg.get_long().and(arg.get_short()).map(|short| format!("-{short}"));
    let aliases = arg.get_visible_aliases().unwrap_or_default();
    let aliases = aliases.into_iter().map(|alias| format!("--{alias}"));
    code_list(short.into_iter().chain([arg.to_string()]).chain(aliases))
}

/// Returns an argument's help, followed by details in the brackets that `--help` uses.
fn meaning(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help());
    let mut out = prose(&help.map(ToString::to_string).unwrap_or_default());
    if arg.get_action().takes_values() {
        let values = possible_values(arg);
        if !values.is_empty() {
            out.push_str(&format!(" [values: {values}]"));
        }
        let defaults = arg.get_default_values().iter().filter(|value| !value.is_empty());
        let defaults = code_list(defaults.map(|value| value.to_string_lossy()));
        if !defaults.is_empty() && !arg.is_hide_default_value_set() {
            out.push_str(&format!(" [default: {defaults}]"));
        }
    }
    if let Some(variable) = arg.get_env() {
        out.push_str(&format!(" [env: `{}`]", variable.to_string_lossy()));
    }
    out
}

fn possible_values(arg: &Arg) -> String {
    let mut values = arg.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    let is_described = values.len() <= DESCRIBED_VALUES_MAX;
    let texts = values.iter().map(|value| match value.get_help().filter(|_| is_described) {
        Some(help) => format!("`{}` ({})", value.get_name(), prose(&help.to_string())),
        None => format!("`{}`", value.get_name()),
    });
    texts.collect::<Vec<_>>().join(", ")
}
