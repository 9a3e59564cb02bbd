//! Slow and stalled disks under an unmodified node.
//!
//! A library in `LD_PRELOAD` delays the node's syncs and positional reads by the times in a control
//! file. It delays reads from the page cache too, as if the store were much larger than the memory.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::process::Node;

/// The offset of the control file's last word, which the library sets when it is loaded.
const LOADED_OFFSET: u64 = 8;

/// Compiles the library into `dir`, and returns its path.
pub(crate) fn compile_library(dir: &Path) -> Result<PathBuf> {
    let (source, library) = (dir.join("disks.c"), dir.join("disks.so"));
    fs::write(&source, include_str!("disks.c"))?;
    let mut cc = Command::new("cc");
    cc.args(["-std=c23", "-shared", "-fPIC", "-o"]).args([&library, &source]).arg("-ldl");
    let output = cc.output().context("disk faults need the C compiler cc")?;
    ensure!(output.status.success(), "cc: {}", String::from_utf8_lossy(&output.stderr));
    Ok(library)
}

/// The control file of one node's disk.
#[derive(Debug)]
pub(crate) struct Disk(File);

impl Disk {
    /// Preloads `library` into `node` from its next start.
    pub(crate) fn attach(library: &Path, node: &mut Node) -> Result<Disk> {
        let path = node.store.with_extension("disk");
        let file = File::create_new(&path)?;
        file.set_len(LOADED_OFFSET + 4)?;
        node.push_env("LD_PRELOAD", library.display().to_string());
        node.push_env("DISK_CONTROL_FILE", path.display().to_string());
        Ok(Disk(file))
    }

    /// Sets the delay of each sync and of each read, including those that already wait.
    pub(crate) fn delay(&self, sync: Duration, read: Duration) -> Result<()> {
        let mut loaded = [0; 4];
        self.0.read_exact_at(&mut loaded, LOADED_OFFSET)?;
        ensure!(loaded != [0; 4], "disk faults need a dynamically linked crdb");
        let word = |it: Duration| u32::try_from(it.as_millis()).unwrap_or(u32::MAX).to_ne_bytes();
        Ok(self.0.write_all_at([sync, read].map(word).as_flattened(), 0)?)
    }
}
