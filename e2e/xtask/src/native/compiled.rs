//! Compiles a static RocksDB library from the crate's sources.
//!
//! The `rocksdb` crate compiles 343 files separately for each profile. That takes 20 minutes on two
//! cores, mostly to parse the same headers. This is a cached unity build of the same files in
//! twelve pieces.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context as _, Result};
use crdb_kind::cache::{Cache, Key};
use crdb_kind::tools::in_path;
use crdb_kind::{Cmd, Progress, Timeout};

use super::sources::Sources;
use crate::profile::Profile;

const PIECES: usize = 12;
/// One compiler needs up to 2.1 GB.
const BYTES_PER_COMPILER: u64 = 3 << 30;
/// The flags of the crate's build script for Linux and our features.
///
/// The archive is only linked into executables, and `-fPIE` allows more inlining than `-fPIC`.
const FLAGS: &str = "-std=c++20 -fPIE -w -DNDEBUG -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION \
    -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT \
    -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT \
    -DROCKSDB_SUPPORT_THREAD_LOCAL -D_FILE_OFFSET_BITS=64 -D_LARGEFILE64_SOURCE=1 \
    -include cstdint -DLZ4=1 -DZSTD=1";

/// The per-thread counters are unused and would slow every iterator step.
const NO_COUNTERS: &str = "-DNPERF_CONTEXT -DNIOSTATS_CONTEXT";
/// The instruction set, for fast CRCs.
const MACHINE_FLAGS: &str = if cfg!(target_arch = "aarch64") {
    "-march=armv8-a+crc+crypto"
} else {
    "-march=x86-64-v2 -mpclmul"
};

/// Returns the directory of `librocksdb.a`, which is built unless it is cached.
pub(super) fn archive(
    sources: &Sources,
    profile: Profile,
    cache: &Cache,
    progress: &Progress,
) -> Result<PathBuf> {
    let (name, optimization) = match profile {
        Profile::Dev | Profile::Quick => ("rocksdb-quick", "-O1"),
        Profile::Release | Profile::Lto => ("rocksdb", "-O3"),
    };
    let flags = format!("{optimization} {FLAGS} {MACHINE_FLAGS} {NO_COUNTERS}");
    let compiler = Cmd::new("g++").arg("--version").output()?;
    let compiler = compiler.lines().next().unwrap_or_default();
    let pieces = [PIECES.to_string(), sources.versions.join(" ")];
    let key = Key::of(
        [compiler, &flags].into_iter().chain(pieces.iter().map(String::as_str)).map(str::as_bytes),
    );
    cache.get(name, &key, progress, |out| sources.build(&flags, out))
}

impl Sources {
    fn build(&self, flags: &str, out: &Path) -> Result<()> {
        let pieces = self.write_pieces(out)?;
        // A work queue shared by one thread per compiler.
        let queue = Mutex::new(pieces.clone());
        let take = || queue.lock().map_or(None, |mut left| left.pop());
        let compile = || -> Result<()> {
            while let Some(piece) = take() {
                self.compile(flags, out, &piece)?;
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..compilers()?).map(|_| scope.spawn(compile)).collect();
            threads.into_iter().try_for_each(|thread| match thread.join() {
                Ok(outcome) => outcome,
                Err(panic) => std::panic::resume_unwind(panic),
            })
        })?;
        let objects = pieces.iter().map(|piece| format!("{piece}.o"));
        objects.fold(Cmd::new("ar").words("crs librocksdb.a"), Cmd::arg).dir(out).run()?;
        for piece in pieces {
            fs::remove_file(out.join(format!("{piece}.o")))?;
            fs::remove_file(out.join(format!("{piece}.cc")))?;
        }
        Ok(())
    }

    /// Writes the files that include the sources, in the order of the crate's list.
    fn write_pieces(&self, out: &Path) -> Result<Vec<String>> {
        let list = self.rocksdb.join("rocksdb_lib_sources.txt");
        let list = fs::read_to_string(&list).with_context(|| format!("read {}", list.display()))?;
        let files: Vec<&str> = list.split_whitespace().collect();
        let mut names = Vec::new();
        for (number, chunk) in files.chunks(files.len().div_ceil(PIECES).max(1)).enumerate() {
            let text: String = chunk
                .iter()
                .map(|file| format!("#include \"{}\"\n", self.source(file).display()))
                .collect();
            let name = format!("piece{number}");
            fs::write(out.join(format!("{name}.cc")), text)?;
            names.push(name);
        }
        names.reverse(); // the queue is taken from its end
        Ok(names)
    }

    /// Returns the path of a source file. The crate supplies its own `build_version.cc`.
    fn source(&self, file: &str) -> PathBuf {
        match file {
            "util/build_version.cc" => self.rocksdb.join("build_version.cc"),
            _ => self.rocksdb.join("rocksdb").join(file),
        }
    }

    fn compile(&self, flags: &str, out: &Path, piece: &str) -> Result<()> {
        let compiler = match in_path("ccache") {
            Some(ccache) => Cmd::new(ccache).arg("g++"),
            None => Cmd::new("g++"),
        };
        let rocksdb = self.rocksdb.join("rocksdb");
        let include = [
            rocksdb.join("include"),
            rocksdb.clone(),
            rocksdb.join("third-party/gtest-1.8.1/fused-src"),
            self.lz4.clone(),
            self.zstd.clone(),
            self.zstd.join("dictBuilder"),
            self.rocksdb.clone(),
        ];
        let compiler = include
            .iter()
            .fold(compiler.words(flags), |cmd, dir| cmd.arg(format_args!("-I{}", dir.display())));
        compiler
            .words(&format!("-c {piece}.cc -o {piece}.o"))
            .dir(out)
            .with_timeout(Timeout::BUILD)
            .run()
    }
}

/// Returns the number of parallel compilers that the cores and the memory allow.
fn compilers() -> Result<u64> {
    let meminfo = fs::read_to_string("/proc/meminfo")?;
    let available = meminfo
        .lines()
        .find_map(|line| {
            line.strip_prefix("MemAvailable:")?.trim().strip_suffix(" kB")?.parse().ok()
        })
        .unwrap_or(0_u64);
    let processors = std::thread::available_parallelism()?.get();
    let processors = u64::try_from(processors)?;
    Ok(processors.min(available * 1024 / BYTES_PER_COMPILER).max(1))
}
