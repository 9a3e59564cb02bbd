//! The changes that a docker daemon makes to the host's network, and leaves behind when it stops.
//!
//! The private daemon's start records the [`HostNetwork`]. Its stop removes the bridges, chains and
//! rules that are docker's by their names and were not recorded, and nothing else.

use std::fs;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::command::Cmd;

const FORWARDING: &str = "net/ipv4/ip_forward";
/// The firewall commands of IPv4 and IPv6.
const FIREWALLS: [&str; 2] = ["iptables", "ip6tables"];

/// A snapshot of the host's links and firewall.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct HostNetwork {
    links: Vec<String>,
    /// The output of `-save` for each of [`FIREWALLS`].
    firewalls: [String; 2],
    is_forwarding: bool,
}

impl HostNetwork {
    /// Reads the present state.
    pub(crate) fn read() -> Result<HostNetwork> {
        let links = fs::read_dir("/sys/class/net")?.flatten();
        // A kernel without IPv6 has no such rules either.
        let save = |name| Cmd::new(format!("{name}-save")).output().unwrap_or_default();
        Ok(HostNetwork {
            links: links.map(|link| link.file_name().to_string_lossy().into_owned()).collect(),
            firewalls: FIREWALLS.map(save),
            is_forwarding: fs::read_to_string(format!("/proc/sys/{FORWARDING}"))?.trim() == "1",
        })
    }

    /// Returns the commands that undo docker's changes since `before`.
    pub(crate) fn undo_since(&self, before: &HostNetwork) -> Vec<Cmd> {
        let is_new_bridge =
            |name: &str| is_bridge(name) && !before.links.iter().any(|it| it == name);
        // docker makes the host drop forwarded packets only if it turned forwarding on.
        let stops_forwarding = self.is_forwarding && !before.is_forwarding;
        let mut commands = Vec::new();
        if stops_forwarding {
            commands.push(Cmd::new("sysctl").arg("--write").arg(format_args!("{FORWARDING}=0")));
        }
        for ((name, now), before) in FIREWALLS.iter().zip(&self.firewalls).zip(&before.firewalls) {
            let reopens = stops_forwarding && *name == "iptables";
            let script = firewall_script(now, before, is_new_bridge, reopens);
            if !script.is_empty() {
                commands.push(Cmd::new(format!("{name}-restore")).arg("--noflush").stdin(script));
            }
        }
        let bridges = self.links.iter().filter(|name| is_new_bridge(name));
        commands.extend(bridges.map(|name| Cmd::new("ip").words("link delete").arg(name)));
        commands
    }
}

/// Whether a link has the name of a docker bridge.
fn is_bridge(name: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    name == "docker0" || name.strip_prefix("br-").is_some_and(is_id)
}

/// Splits the output of `iptables-save` into tables, each with its name and lines.
fn tables(saved: &str) -> impl Iterator<Item = (&str, &str)> {
    saved.split("\n*").skip(1).filter_map(|table| table.split_once('\n'))
}

/// Returns the input of `iptables-restore --noflush` that deletes docker's new chains and rules.
/// With `reopens`, it also restores a FORWARD policy of ACCEPT.
fn firewall_script(
    now: &str,
    before: &str,
    is_new_bridge: impl Fn(&str) -> bool,
    reopens: bool,
) -> String {
    let mut script = String::new();
    for (table, lines) in tables(now) {
        let old = tables(before).find(|(name, _)| *name == table).map_or("", |(_, lines)| lines);
        let chains = lines.lines().filter_map(|line| line.strip_prefix(':')?.split(' ').next());
        let is_new =
            |chain: &&str| chain.starts_with("DOCKER") && !old.contains(&format!(":{chain} "));
        let chains: Vec<&str> = chains.filter(is_new).collect();
        let is_ours = |word: &str| chains.contains(&word) || is_new_bridge(word);
        let rules = lines.lines().filter(|line| !old.lines().any(|it| it == *line));
        let rules = rules.filter_map(|line| line.strip_prefix("-A "));
        let rules = rules.filter(|rule| rule.split(' ').any(is_ours));
        let mut changes: Vec<String> = rules.map(|rule| format!("-D {rule}\n")).collect();
        changes.extend(chains.iter().map(|chain| format!("-X {chain}\n")));
        if reopens && lines.contains(":FORWARD DROP") && !old.contains(":FORWARD DROP") {
            changes.push("-P FORWARD ACCEPT\n".to_owned());
        }
        if !changes.is_empty() {
            script.push_str(&format!("*{table}\n{}COMMIT\n", changes.concat()));
        }
    }
    script
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    const BEFORE: &str = "#\n*filter\n:FORWARD ACCEPT [0:0]\n:DOCKER-USER - [0:0]\n\
                          -A DOCKER-USER -j RETURN\n-A FORWARD -i br-aaaaaaaaaaaa -j ACCEPT\nCOMMIT\n";
    const NOW: &str = "#\n*filter\n:FORWARD DROP [0:0]\n:DOCKER - [0:0]\n:DOCKER-USER - [0:0]\n\
                       :MINE - [0:0]\n-A DOCKER-USER -j RETURN\n-A INPUT -j MINE\n\
                       -A FORWARD -i br-aaaaaaaaaaaa -j ACCEPT\n-A FORWARD -o docker0 -j DOCKER\n\
                       -A FORWARD -i br-0123456789ab -j ACCEPT\nCOMMIT\n#\n*nat\n:DOCKER - [0:0]\n\
                       -A OUTPUT -j DOCKER\n-A DOCKER -j RETURN\nCOMMIT\n";

    fn network(links: &str, rules: &str, is_forwarding: bool) -> HostNetwork {
        let links = links.split(' ').map(str::to_owned).collect();
        HostNetwork { links, firewalls: [rules.to_owned(), String::new()], is_forwarding }
    }

    #[test]
    fn only_the_new_links_of_docker_are_deleted() {
        let before = network("eth0 br-aaaaaaaaaaaa", BEFORE, false);
        let now = network("eth0 br-aaaaaaaaaaaa br-lan tun0 docker0 br-0123456789ab", NOW, true);
        let commands: String = now.undo_since(&before).iter().map(|it| format!("{it}\n")).collect();
        expect![[r#"
            sysctl --write net/ipv4/ip_forward=0
            iptables-restore --noflush
            ip link delete docker0
            ip link delete br-0123456789ab
        "#]]
        .assert_eq(&commands);
        assert_eq!(now.undo_since(&now), []);
    }

    #[test]
    fn only_the_new_chains_and_rules_of_docker_are_deleted() {
        let is_new = |name: &str| ["docker0", "br-0123456789ab"].contains(&name);
        expect![[r#"
            *filter
            -D FORWARD -o docker0 -j DOCKER
            -D FORWARD -i br-0123456789ab -j ACCEPT
            -X DOCKER
            -P FORWARD ACCEPT
            COMMIT
            *nat
            -D OUTPUT -j DOCKER
            -D DOCKER -j RETURN
            -X DOCKER
            COMMIT
        "#]]
        .assert_eq(&firewall_script(NOW, BEFORE, is_new, true));
        assert!(!firewall_script(NOW, BEFORE, is_new, false).contains("-P"));
    }
}
