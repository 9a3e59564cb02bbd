//! Counts of instructions, allocations, system calls and wake-ups per transaction. Unlike CPU time,
//! they hardly depend on the machine or on its other load.
//!
//! All servers of a system run under callgrind, which counts the first two. It also serializes
//! threads, so the others come from a second run without it, counted by the kernel and `perf`. Two
//! things are subtracted: the cost of connecting, as the difference between a long and a short run,
//! and the work that an idle system does in the same time.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;
use tokio::time::Instant;

use crate::load::{Mode, Script, run_transactions};
use crate::server::Servers;

const SCRIPTS: [((Script, Mode), u32); 6] = [
    ((Script::SelectOnly, Mode::Prepared), 4_000),
    ((Script::SelectOnly, Mode::Simple), 4_000),
    ((Script::Insert, Mode::Prepared), 1_000),
    ((Script::Insert, Mode::Simple), 1_000),
    ((Script::Tpcb, Mode::Prepared), 500),
    ((Script::Tpcb, Mode::Simple), 500),
];
/// The number of transactions in the short run.
const SHORT_RUN: u32 = 20;
const IDLE_TIME: Duration = Duration::from_secs(5);
/// The time for PostgreSQL's backend to exit and write its profile.
const EXIT_TIME: Duration = Duration::from_secs(1);
const VGDB_TIMEOUT: Duration = Duration::from_secs(60);
/// The functions whose calls count as allocations. C++'s `new` calls `malloc`, and the last four
/// are PostgreSQL's.
const ALLOCATORS: [&str; 8] = [
    "malloc",
    "calloc",
    "realloc",
    "posix_memalign",
    "palloc",
    "palloc0",
    "MemoryContextAlloc",
    "MemoryContextAllocZeroAligned",
];

/// The counted events, in the order of the report's columns.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    instructions: f64,
    allocations: f64,
    system_calls: f64,
    wake_ups: f64,
}

impl Counts {
    /// Returns `self + factor * other`.
    fn plus(self, factor: f64, other: Self) -> Self {
        Self {
            instructions: self.instructions + factor * other.instructions,
            allocations: self.allocations + factor * other.allocations,
            system_calls: self.system_calls + factor * other.system_calls,
            wake_ups: self.wake_ups + factor * other.wake_ups,
        }
    }
}

/// The source of a system's counts.
enum Counter {
    /// Callgrind, with the directory of its profiles.
    Callgrind(TempDir),
    /// The kernel's counts of system calls and of voluntary context switches.
    Kernel,
}

impl Counter {
    fn callgrind() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        // PostgreSQL may run as another user.
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777))?;
        Ok(Self::Callgrind(directory))
    }

    /// Returns the command that the servers run under. `vgdb` cannot interrupt PostgreSQL, so its
    /// processes count from their start, and write a profile whenever they reload their settings.
    fn launcher(&self, is_postgres: bool) -> Vec<String> {
        let Self::Callgrind(directory) = self else { return Vec::new() };
        // Callgrind counts `rep movsb`, which glibc uses for large copies, once per byte.
        let fixed = "env GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=1000000000 \
                     valgrind --quiet --tool=callgrind";
        let control =
            if is_postgres { "--dump-before=ProcessConfigFile" } else { "--instr-atstart=no" };
        let profiles = format!("--callgrind-out-file={}/%p", directory.path().display());
        fixed.split(' ').chain([control]).map(str::to_owned).chain([profiles]).collect()
    }

    /// Runs `work`, and returns its counts and duration.
    async fn during(
        &self,
        servers: &Servers,
        work: impl Future<Output = Result<()>>,
    ) -> Result<(Counts, f64)> {
        let Self::Callgrind(directory) = self else { return count_natively(servers, work).await };
        // Older files would pass for the dumps that are awaited.
        take_profiles(directory.path())?;
        dump(servers, directory.path()).await?;
        take_profiles(directory.path())?;
        let began = Instant::now();
        work.await?;
        tokio::time::sleep(EXIT_TIME).await;
        dump(servers, directory.path()).await?;
        let seconds = began.elapsed().as_secs_f64();
        Ok((take_profiles(directory.path())?, seconds))
    }
}

/// Makes each server process write its counts since the last dump to `directory`.
async fn dump(servers: &Servers, directory: &Path) -> Result<()> {
    let Servers::Postgres(postgres) = servers else { return control(servers, &["dump"]).await };
    postgres.reload()?;
    let has_dumped = async || {
        let files = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
        let files = files.collect::<Result<Vec<_>>>()?;
        for pid in servers.processes()? {
            let prefix = directory.join(pid.to_string());
            let mut dumps = files.iter().filter(|file| file.with_extension("") == prefix);
            let is_whole = |file| fs::read_to_string(file).is_ok_and(|it| it.contains("\ntotals:"));
            ensure!(dumps.any(is_whole), "process {pid} has not");
        }
        Ok(())
    };
    Ok(Timeout::Short.poll("PostgreSQL writes its profiles").until_async(has_dumped).await?)
}

/// Sends a command to the callgrind of each node.
async fn control(servers: &Servers, command: &[&str]) -> Result<()> {
    for pid in servers.processes()? {
        let mut vgdb = Command::new("vgdb");
        let output = vgdb.arg(format!("--pid={pid}")).args(command).kill_on_drop(true).output();
        let output = tokio::time::timeout(VGDB_TIMEOUT, output).await;
        let output = output.with_context(|| format!("vgdb {command:?} for {pid} timed out"))?;
        let output = output.context("run vgdb: apt-get install valgrind")?;
        let has_exited = !Path::new(&format!("/proc/{pid}")).exists();
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success() || has_exited, "vgdb {command:?} for {pid}: {said}");
    }
    Ok(())
}

/// Sums up the profiles in `directory`, and deletes them.
fn take_profiles(directory: &Path) -> Result<Counts> {
    let mut sum = Counts::default();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        sum = sum.plus(1.0, parse_profile(&String::from_utf8_lossy(&fs::read(&path)?))?);
        fs::remove_file(path)?;
    }
    Ok(sum)
}

/// Parses a profile in callgrind's format. A function has its name only at its first mention, as in
/// `cfn=(7) malloc`, and `calls=` counts the calls of the last `cfn=`.
fn parse_profile(profile: &str) -> Result<Counts> {
    let (mut counts, mut allocators, mut allocates) = (Counts::default(), BTreeSet::new(), false);
    let number = |text: &str| -> Result<f64> {
        text.split_whitespace().next().unwrap_or("0").parse().context(text.to_owned())
    };
    for line in profile.lines() {
        if let Some(function) = line.strip_prefix("fn=").or_else(|| line.strip_prefix("cfn=")) {
            let (id, name) = function.split_once(' ').unwrap_or((function, ""));
            if ALLOCATORS.contains(&name) {
                allocators.insert(id);
            }
            allocates = allocators.contains(id);
        } else if let Some(calls) = line.strip_prefix("calls=").filter(|_| allocates) {
            counts.allocations += number(calls)?;
        } else if let Some(totals) = line.strip_prefix("totals:") {
            // The line `summary:` can be negative after a dump from within the program.
            counts.instructions = number(totals)?;
        }
    }
    Ok(counts)
}

/// Runs `work` while `perf` counts in the servers and in the processes that they start.
async fn count_natively(
    servers: &Servers,
    work: impl Future<Output = Result<()>>,
) -> Result<(Counts, f64)> {
    // This waits for the exit of PostgreSQL's last backend, to which `perf` could not attach.
    servers.cpu().await?;
    let pids = Vec::from_iter(servers.processes()?.iter().map(u64::to_string));
    let mut perf = Command::new("perf");
    perf.args(["stat", "--field-separator=,", "--pid", &pids.join(",")]);
    // A thread that is switched out in a state other than running has gone to sleep.
    perf.args(["--event=raw_syscalls:sys_enter", "--event=sched:sched_switch"]);
    perf.args(["--filter", "prev_state & 3"]);
    // The counters run while `cat` does, whose first output shows that they have started.
    perf.args(["--", "cat"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut perf = perf.kill_on_drop(true).spawn().context("run perf")?;
    perf.stdin.as_mut().context("no stdin")?.write_u8(0).await?;
    let started = perf.stdout.as_mut().context("no stdout")?.read_u8().await;
    let began = Instant::now();
    if started.is_ok() {
        work.await?;
    }
    let seconds = began.elapsed().as_secs_f64();
    drop(perf.stdin.take());
    let report = String::from_utf8(perf.wait_with_output().await?.stderr)?;
    let count = |event: &str| {
        let line = report.lines().find(|line| line.contains(event));
        let count = line.and_then(|line| line.split(',').next()?.parse().ok());
        count.with_context(|| format!("perf did not count {event}; it may need root: {report}"))
    };
    let (system_calls, wake_ups) = (count("sys_enter")?, count("sched_switch")?);
    Ok((Counts { system_calls, wake_ups, ..Counts::default() }, seconds))
}

/// Returns the counts per transaction for each of [`SCRIPTS`].
async fn count(servers: &Servers, counter: &Counter) -> Result<Vec<Counts>> {
    servers.fill(1).await.context("fill the tables")?;
    if let (Counter::Callgrind(_), Servers::Crdb(_)) = (counter, servers) {
        servers.disable_shedding().await?;
        control(servers, &["instrumentation", "on"]).await?;
    }
    let mut counted = Vec::new();
    for (script, transactions) in SCRIPTS {
        // Warm up, since callgrind stalls the nodes while it translates code for the first time.
        run_transactions(servers, script, SHORT_RUN).await?;
        let wait = async {
            tokio::time::sleep(IDLE_TIME).await;
            Ok(())
        };
        let (idle, idle_seconds) = counter.during(servers, wait).await?;
        servers.gather_leases().await?;
        let (short, short_seconds) =
            counter.during(servers, run_transactions(servers, script, SHORT_RUN)).await?;
        servers.gather_leases().await?;
        let (long, seconds) = counter
            .during(servers, run_transactions(servers, script, SHORT_RUN + transactions))
            .await?;
        let work = long.plus(-1.0, short).plus((short_seconds - seconds) / idle_seconds, idle);
        counted.push(Counts::default().plus(1.0 / f64::from(transactions), work));
    }
    Ok(counted)
}

/// Prints the counts of all servers per transaction of one client, for both systems.
pub(crate) async fn report(with_postgres: bool) -> Result<()> {
    println!(
        "{:<11} {:<21} {:>12} {:>11} {:>12} {:>8}",
        "system", "script", "instructions", "allocations", "system calls", "wake-ups"
    );
    for is_postgres in [false, true].into_iter().filter(|it| with_postgres || !it) {
        let (mut name, mut sums) = ("", [Counts::default(); SCRIPTS.len()]);
        for counter in [Counter::callgrind()?, Counter::Kernel] {
            let servers = match is_postgres {
                true => Servers::postgres(&counter.launcher(is_postgres)).await?,
                false => Servers::crdb(&counter.launcher(is_postgres)).await?,
            };
            name = servers.name();
            for (sum, counts) in sums.iter_mut().zip(count(&servers, &counter).await?) {
                *sum = sum.plus(1.0, counts);
            }
        }
        for (((script, mode), _), sum) in SCRIPTS.into_iter().zip(sums) {
            let (script, Counts { instructions, allocations, system_calls, wake_ups }) =
                (format!("{} {}", script.name(), mode.name()), sum);
            println!(
                "{name:<11} {script:<21} {instructions:>12.0} {allocations:>11.0} \
                 {system_calls:>12.1} {wake_ups:>8.1}"
            );
        }
    }
    Ok(())
}
