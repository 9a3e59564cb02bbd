//! The exit of a node whose disk is full.

use std::path::Path;

use crdb_server::StoreDir;
use rustix::io::Errno;

use super::failure::{EXIT_DISK_FULL, Failure};

/// Gives a failure that a full disk caused its own exit code and remedy, and returns others as they
/// are.
pub(super) fn explain(failure: Failure, store: &Path) -> Failure {
    if !is_disk_full(&failure.message) {
        return failure;
    }
    let store = std::path::absolute(store).unwrap_or_else(|_| store.to_owned());
    let ballast = StoreDir::ballast(&store);
    let alternative = match ballast.metadata().map_or(0, |file| file.len()) {
        0 => "free space on it outside the store".to_owned(),
        bytes => format!(
            "delete the ballast file {} to free {} MiB",
            ballast.display(),
            bytes.div_ceil(1 << 20)
        ),
    };
    let text = format!(
        "the disk of store {} is full: enlarge the volume, or {alternative}; then start the node \
         again. Cause: {}",
        store.display(),
        failure.message.replace('\n', " ")
    );
    Failure::new(text).exit_code(EXIT_DISK_FULL)
}

/// Whether `message` quotes the system's text for a lack of space. RocksDB reports only text.
fn is_disk_full(message: &str) -> bool {
    [Errno::NOSPC, Errno::DQUOT].into_iter().any(|errno| {
        let text = errno.to_string();
        message.contains(text.split(" (os error").next().unwrap_or(&text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_space_is_explained_and_only_an_existing_ballast_is_named() {
        let store = tempfile::tempdir().unwrap();
        let explained = |text: &str| explain(Failure::new(text), store.path()).message;
        assert_eq!(explained("Input/output error"), "Input/output error");
        let full = "IO error: No space left on device: While appending to file";
        assert!(explained(full).contains("enlarge the volume, or free space"));
        let ballast = StoreDir::ballast(store.path());
        std::fs::create_dir(ballast.parent().unwrap()).unwrap();
        std::fs::write(&ballast, "x").unwrap();
        assert!(explained(full).contains(&format!("ballast file {}", ballast.display())));
        assert!(is_disk_full(&std::io::Error::from(Errno::DQUOT).to_string()));
    }
}
