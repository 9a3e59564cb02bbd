//! The check that a program written against a release keeps working.
//!
//! An interface is a set of lines, each with one fact: a flag, a default, a column and its
//! position. `compat/interfaces/VERSION/NAME.txt` has the lines that a release added. Every later
//! build must still have them, and may have more.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The variable with which `cargo xtask freeze release` names the version to record.
const FREEZE_VARIABLE: &str = "CRDB_FREEZE_INTERFACES";

/// Checks the interface `name` against all releases. `start` is a directory in the repository.
///
/// # Panics
///
/// If a released line is missing from `lines`, or no release has this interface.
pub fn assert_compatible(start: &str, name: &str, lines: impl IntoIterator<Item = String>) {
    let mut dirs = Path::new(start).ancestors().map(|dir| dir.join("compat/interfaces"));
    let dir = dirs.find(|dir| dir.is_dir()).expect("the repository has compat/interfaces");
    // Default image tags follow the release.
    let tag = concat!("v", env!("CARGO_PKG_VERSION"));
    let present: BTreeSet<String> =
        lines.into_iter().map(|line| line.replace(tag, "vVERSION").trim_end().to_owned()).collect();
    let file = format!("{name}.txt");
    if let Some(version) = std::env::var_os(FREEZE_VARIABLE) {
        let (released, dir) = (released(&dir, &file), dir.join(version));
        let added: String = present.difference(&released).map(|line| format!("{line}\n")).collect();
        fs::create_dir_all(&dir).expect("compat is writable");
        fs::File::create_new(dir.join(&file))
            .and_then(|mut file| std::io::Write::write_all(&mut file, added.as_bytes()))
            .expect("a version is recorded once");
    }
    if let Err(violation) = compare(&released(&dir, &file), &present) {
        panic!(
            "\nThe interface `{name}` {violation}\nThe rule is in docs/internals/releasing.md.\n"
        );
    }
}

/// Returns the lines of `file` in the directories of all releases.
fn released(dir: &Path, file: &str) -> BTreeSet<String> {
    let releases = fs::read_dir(dir).expect("it is a directory").flatten();
    let texts = releases.filter_map(|release| fs::read_to_string(release.path().join(file)).ok());
    texts.flat_map(|text| text.lines().map(str::to_owned).collect::<Vec<_>>()).collect()
}

fn compare(released: &BTreeSet<String>, present: &BTreeSet<String>) -> Result<(), String> {
    if released.is_empty() {
        return Err("has no released list".to_owned());
    }
    let lost: String = released.difference(present).map(|line| format!("\n  {line}")).collect();
    if lost.is_empty() { Ok(()) } else { Err(format!("has lost or changed these facts:{lost}")) }
}

/// Lists the commands, flags, aliases, variables, defaults and exit statuses of a program.
#[cfg(feature = "reference")]
pub fn of_command(mut command: clap::Command) -> Vec<String> {
    command.build();
    let mut lines = Vec::new();
    add_command(&command, command.get_name(), &mut lines);
    lines
}

#[cfg(feature = "reference")]
fn add_command(command: &clap::Command, path: &str, lines: &mut Vec<String>) {
    lines.extend(command.get_all_aliases().map(|alias| format!("{path}: alias {alias}")));
    let notes = [command.get_after_help(), command.get_after_long_help()];
    for note in notes.into_iter().flatten().map(ToString::to_string) {
        let statuses = note.lines().filter_map(|line| line.strip_prefix("Exit status: "));
        let statuses = statuses.flat_map(|line| line.trim_end_matches('.').split(", "));
        lines.extend(statuses.map(|status| format!("{path}: exit status {status}")));
    }
    let required = command.get_arguments().filter(|arg| arg.is_required_set());
    let required: Vec<String> = required.map(argument_name).collect();
    lines.push(format!("{path}: requires [{}]", required.join(" ")));
    for arg in command.get_arguments().filter(|arg| arg.get_long() != Some("help")) {
        let name = argument_name(arg);
        lines.extend(argument_facts(arg).iter().map(|fact| format!("{path} {name}: {fact}")));
    }
    for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
        add_command(child, &format!("{path} {}", child.get_name()), lines);
    }
}

#[cfg(feature = "reference")]
fn argument_name(arg: &clap::Arg) -> String {
    match (arg.get_long(), arg.get_short()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some(short)) => format!("-{short}"),
        (None, None) => format!("argument {}", arg.get_index().unwrap_or_default()),
    }
}

#[cfg(feature = "reference")]
fn argument_facts(arg: &clap::Arg) -> Vec<String> {
    let defaults: Vec<_> = arg.get_default_values().iter().map(|it| it.to_string_lossy()).collect();
    // A default that the code applies is stated in the help.
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let stated = |label: &str| Some(help.split_once(label)?.1.split_once(']')?.0.to_owned());
    let mut facts = vec![match (arg.get_action().takes_values(), stated("[default: ")) {
        (false, _) => "switch".to_owned(),
        (true, Some(default)) => format!("default {default}"),
        (true, None) if defaults.is_empty() => "no default".to_owned(),
        (true, None) => format!("default {}", defaults.join(",")),
    }];
    facts.extend(arg.get_short().map(|short| format!("short -{short}")));
    facts.extend(arg.get_all_aliases().into_iter().flatten().map(|it| format!("alias --{it}")));
    facts.extend(arg.get_env().map(|name| format!("env {}", name.display())));
    facts.extend(
        stated("[env: ").iter().flat_map(|it| it.split(", ")).map(|it| format!("env {it}")),
    );
    for value in arg.get_possible_values() {
        facts.extend(value.get_name_and_aliases().map(|name| format!("value {name}")));
    }
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(lines: &[&str]) -> BTreeSet<String> {
        lines.iter().map(|line| (*line).to_owned()).collect()
    }

    #[test]
    fn an_interface_may_only_grow() {
        let released = set(&["--a: default 1", "--b: switch"]);
        compare(&released, &set(&["--a: default 1", "--b: switch", "--c: switch"])).unwrap();
        let changed = compare(&released, &set(&["--a: default 2", "--b: switch"])).unwrap_err();
        assert!(changed.ends_with("facts:\n  --a: default 1"), "{changed}");
        compare(&set(&[]), &released).unwrap_err();
    }
}
