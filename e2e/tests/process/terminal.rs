//! A pseudo-terminal, for commands that behave differently on one.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};

use crate::cluster::binary;

/// A command on a pseudo-terminal.
pub(crate) struct Terminal {
    pub(crate) script: Child,
    /// All that the terminal has shown.
    pub(crate) screen: String,
}

impl Terminal {
    pub(crate) fn open(dir: &Path, line: &str) -> Result<Self> {
        let mut script = Command::new("script");
        script.args(["--quiet", "--return", "--command", line, "/dev/null"]).current_dir(dir);
        script.env("CRDB", binary()?).env("HOME", dir).env("SHELL", "/bin/sh").env("TERM", "xterm");
        script.env_remove("PGPASSWORD").stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(Self { script: script.kill_on_drop(true).spawn()?, screen: String::new() })
    }

    /// Types `keys`, and waits until the terminal shows each of `expected` in turn.
    pub(crate) async fn enter(&mut self, keys: &str, expected: &[&str]) -> Result<()> {
        self.script.stdin.as_mut().context("no input")?.write_all(keys.as_bytes()).await?;
        let (output, mut from) =
            (self.script.stdout.as_mut().context("no output")?, self.screen.len());
        for text in expected {
            loop {
                if let Some(at) = self.screen.get(from..).and_then(|new| new.find(text)) {
                    from += at + text.len();
                    break;
                }
                let mut bytes = Vec::new();
                let read =
                    tokio::time::timeout(Timeout::Short.duration(), output.read_buf(&mut bytes));
                ensure!(matches!(read.await, Ok(Ok(1..))), "no {text:?} in {:?}", self.screen);
                self.screen.push_str(&String::from_utf8_lossy(&bytes));
            }
        }
        Ok(())
    }
}
