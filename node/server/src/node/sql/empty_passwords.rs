//! The detection of verifiers of the empty password.
//!
//! SCRAM does not show the server the password, so only a hash tells that it was empty. That takes
//! milliseconds, so each verifier is hashed once.

use std::collections::HashMap;
use std::sync::Arc;

use crdb_auth::Verifier;
use parking_lot::Mutex;

/// A cache of which verifiers are those of the empty password.
pub(super) struct EmptyPasswords {
    is_empty: Mutex<HashMap<Verifier, bool>>,
    entries_max: usize,
    /// Held during a hash, so that the connections of a new pool share one.
    hashing: Arc<tokio::sync::Mutex<()>>,
}

impl EmptyPasswords {
    pub(super) fn new(entries_max: usize) -> Self {
        Self { is_empty: Mutex::default(), entries_max, hashing: Arc::default() }
    }

    /// Whether `verifier` is that of the empty password. Also true if the runtime stops meanwhile.
    pub(super) async fn contains(&self, verifier: Verifier) -> bool {
        if let Some(is_empty) = self.cached(&verifier) {
            return is_empty;
        }
        let turn = Arc::clone(&self.hashing).lock_owned().await;
        if let Some(is_empty) = self.cached(&verifier) {
            return is_empty;
        }
        // The hash keeps the turn, because it continues if the client disconnects.
        let hash = move || (verifier.is_of_empty_password(), verifier, turn);
        let Ok((is_empty, verifier, _turn)) = tokio::task::spawn_blocking(hash).await else {
            return true;
        };
        let mut cache = self.is_empty.lock();
        if cache.len() >= self.entries_max {
            cache.clear();
        }
        cache.insert(verifier, is_empty);
        is_empty
    }

    fn cached(&self, verifier: &Verifier) -> Option<bool> {
        self.is_empty.lock().get(verifier).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_empty_password_is_found_also_in_a_full_cache() {
        let passwords = EmptyPasswords::new(2);
        for password in ["", "a", "", "a", "b", "", "a"] {
            let is_found = passwords.contains(Verifier::new(password, [1; 16])).await;
            assert_eq!(is_found, password.is_empty(), "{password:?}");
            assert!(passwords.is_empty.lock().len() <= 2);
        }
    }
}
