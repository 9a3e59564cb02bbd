//! The machine's resource pressure at the end of a failed test binary.
//!
//! A starved machine fails tests by their timeouts, which looks like a hang of the product.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crdb_kind::Cmd;
use crdb_kind::cache::free_bytes;

/// The number of programs in the lists of the largest and the busiest.
const TOP_PROGRAMS: usize = 4;

/// Returns the lines for the summary. `dir` selects the disk. What the system does not report is
/// left out.
pub(super) fn report(dir: &Path) -> Vec<String> {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let mut parts = Vec::new();
    parts.extend(read("/proc/loadavg").split(' ').nth(1).map(|load| format!("load {load}")));
    for resource in ["cpu", "memory", "io"] {
        let pressure = read(&format!("/proc/pressure/{resource}"));
        parts.extend(stalled_percent(&pressure).map(|it| format!("{resource} pressure {it} %")));
    }
    let memory = available_kib(&read("/proc/meminfo"));
    parts.extend(memory.map(|kib| format!("{} MiB of memory available", kib >> 10)));
    parts.extend(free_bytes(dir).map(|bytes| format!("{} GiB of disk free", bytes >> 30)));
    let mut lines = vec![format!("the machine, over 5 minutes: {}", parts.join(", "))];
    if let Ok(processes) = Cmd::new("ps").words("-e -o rss=,times=,comm=").output() {
        lines.push(format!("most memory: {}", top(&processes, 0, |kib| kib >> 10, "MiB")));
        lines.push(format!("most CPU time: {}", top(&processes, 1, |seconds| seconds, "s")));
    }
    lines
}

/// Returns the share of the last 5 minutes in which some task waited for a resource.
fn stalled_percent(pressure: &str) -> Option<&str> {
    pressure.lines().next()?.split(' ').find_map(|field| field.strip_prefix("avg300="))
}

fn available_kib(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Sums a column of `ps` by program, and lists the largest sums.
fn top(processes: &str, column: usize, scale: fn(u64) -> u64, unit: &str) -> String {
    let mut sums = BTreeMap::<&str, u64>::new();
    for line in processes.lines() {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let value = fields.get(column).and_then(|field| field.parse::<u64>().ok());
        if let (Some(value), Some(program)) = (value, fields.get(2)) {
            *sums.entry(program).or_default() += value;
        }
    }
    let mut sums: Vec<_> = sums.into_iter().collect();
    sums.sort_by_key(|(_, sum)| std::cmp::Reverse(*sum));
    let largest = sums.into_iter().take(TOP_PROGRAMS);
    let largest = largest.map(|(program, sum)| format!("{program} {} {unit}", scale(sum)));
    largest.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_files_are_parsed_or_left_out() {
        let pressure = "some avg10=1.00 avg60=2.00 avg300=3.50 total=9\nfull avg300=0.00\n";
        assert_eq!((stalled_percent(pressure), stalled_percent("")), (Some("3.50"), None));
        let meminfo = "MemFree:  10 kB\nMemAvailable:   2048 kB\n";
        assert_eq!((available_kib(meminfo), available_kib("")), (Some(2048), None));
    }

    #[test]
    fn processes_of_one_program_are_summed() {
        let processes = " 2048  5 crdb\n 3072 60 etcd\n 2048  6 crdb\n";
        assert_eq!(top(processes, 0, |kib| kib >> 10, "MiB"), "crdb 4 MiB, etcd 3 MiB");
        assert_eq!(top(processes, 1, |seconds| seconds, "s"), "etcd 60 s, crdb 11 s");
    }
}
