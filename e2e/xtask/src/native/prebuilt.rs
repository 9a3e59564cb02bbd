//! Assembles a static RocksDB library from conda-forge's build of the crate's own version.
//!
//! That build needs zlib, Snappy and a newer libstdc++ than most systems have. They go into the
//! same archive, so that a binary depends on nothing in the cache. It computes CRCs without the
//! processor's instructions, which is one reason why published builds do not use it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use crdb_kind::cache::{Cache, Key};
use crdb_kind::{Cmd, Progress, Timeout, conda};

use super::sources::Sources;

/// The GCC whose libstdc++ is linked. It must not be older than the one that built RocksDB.
const GCC: &str = "16.2.0";
const ZLIB: &str = "1.3.2";
/// Snappy, of which conda-forge has no static library, from the crate's sources. That version lacks
/// an overload.
const SNAPPY: &str = r#"
#include "snappy/snappy.cc"
#include "snappy/snappy-sinksource.cc"
namespace snappy {
size_t Compress(Source* source, Sink* sink) { return Compress(source, sink, {}); }
}
"#;
/// The script with which `ar` writes the archive.
const MERGE: &str = "CREATE merged.a\nADDLIB lib/librocksdb.a\nADDLIB lib/libz.a\nADDLIB libstdcxx.a\n\
                     ADDMOD snappy.o\nSAVE\nEND\n";

/// Returns the directory of `librocksdb.a`, or `None`, after printing the reason, if conda-forge
/// cannot provide it.
pub(super) fn archive(sources: &Sources, cache: &Cache, progress: &Progress) -> Option<PathBuf> {
    let packages = [
        format!("rocksdb={}=*_default", sources.rocksdb_version),
        format!("libstdcxx-devel_linux-64={GCC}"),
        format!("zlib={ZLIB}"),
    ];
    let inputs = packages.iter().map(String::as_str).chain([SNAPPY, MERGE]);
    let (name, key) = ("rocksdb-prebuilt", Key::of(inputs.map(str::as_bytes)));
    let is_available = cfg!(target_arch = "x86_64") && conda::client().is_some();
    if !is_available && !cache.path(name, &key).is_dir() {
        return None;
    }
    let assembled = cache.get(name, &key, progress, |out| {
        assemble(conda::Environment::create(&packages, progress)?.prefix(), sources, out)
    });
    let warn = |error: &anyhow::Error| {
        progress.note(format_args!("warning: compiling RocksDB instead: {error:#}"));
    };
    assembled.inspect_err(warn).ok()
}

fn assemble(prefix: &Path, sources: &Sources, out: &Path) -> Result<()> {
    fs::write(prefix.join("snappy.cc"), SNAPPY)?;
    let compile = Cmd::new("g++").words("-c snappy.cc -fPIC -w -DNDEBUG -I").path(&sources.rocksdb);
    compile.dir(prefix).with_timeout(Timeout::BUILD).run()?;
    // The script of `ar` cannot quote a `+`.
    let libstdcxx = format!("lib/gcc/x86_64-conda-linux-gnu/{GCC}/libstdc++.a");
    std::os::unix::fs::symlink(&libstdcxx, prefix.join("libstdcxx.a"))?;
    Cmd::new("ar").arg("-M").stdin(MERGE).dir(prefix).run()?;
    Cmd::new("strip").words("--strip-debug merged.a").dir(prefix).run()?;
    Ok(fs::copy(prefix.join("merged.a"), out.join("librocksdb.a")).map(drop)?)
}
