//! The libFuzzer binary of `cargo xtask soak fuzz`.
//!
//! `CRDB_FUZZ_TARGET` names the target, whose seeds are written to the directory
//! `CRDB_FUZZ_CORPUS` if that is set. Without a target, the binary lists the targets.

#![no_main]

use std::io::Write as _;
use std::path::Path;
use std::sync::OnceLock;

use crdb_fuzz::{TARGETS, Target};

static TARGET: OnceLock<&Target> = OnceLock::new();

libfuzzer_sys::fuzz_target!(init: select_target(), |input: &[u8]| {
    (TARGET.get().expect("a target is selected first").check)(input);
});

fn select_target() {
    let Ok(name) = std::env::var("CRDB_FUZZ_TARGET") else {
        for target in TARGETS {
            writeln!(std::io::stdout(), "{}", target.name).expect("stdout is open");
        }
        std::process::exit(0);
    };
    let target = TARGETS.iter().find(|target| target.name == name);
    let target = TARGET.get_or_init(|| target.expect("CRDB_FUZZ_TARGET names a target"));
    if let Some(corpus) = std::env::var_os("CRDB_FUZZ_CORPUS") {
        for (n, seed) in (target.seeds)().iter().enumerate() {
            let path = Path::new(&corpus).join(format!("seed-{n}"));
            std::fs::write(path, seed).expect("the corpus is writable");
        }
    }
}
