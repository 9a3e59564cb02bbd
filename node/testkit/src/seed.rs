use std::hash::{BuildHasher as _, RandomState};

/// The seed for a test's random choices: `CRDB_SEED`, or a fresh one if that is not set.
///
/// `cargo xtask test` derives the variable from the commit, so a rerun repeats every choice.
///
/// # Panics
///
/// If the variable is not a number, because a run with another seed would look like a repeat.
#[expect(clippy::print_stdout, reason = "the test harness shows it if the test fails")]
pub fn seed() -> u64 {
    let seed = match std::env::var_os("CRDB_SEED") {
        Some(text) => {
            let seed = text.to_str().and_then(|text| text.parse().ok());
            seed.unwrap_or_else(|| panic!("CRDB_SEED must be an unsigned integer, not {text:?}"))
        }
        None => RandomState::new().hash_one(()),
    };
    println!("CRDB_SEED={seed}");
    seed
}
