//! The stored form of a password: a SCRAM-SHA-256 verifier (RFC 5803), as in PostgreSQL.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use rsasl::mechanisms::scram::tools::{derive_keys, hash_password};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;

use crate::saslprep::Saslprep;

/// The iteration count of PostgreSQL and libpq. A different one would tell the verifiers that
/// clients computed from those of unknown users.
const ITERATIONS: u32 = 4096;
/// The maximum iteration count, which bounds the work of [`Verifier::matches`].
pub(crate) const ITERATIONS_MAX: u32 = 1_000_000;
const SALT_BYTES_MAX: usize = 64;

/// A SCRAM-SHA-256 verifier. It can check a password, but cannot be used to log in.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Verifier {
    pub(crate) iterations: u32,
    pub(crate) salt: Vec<u8>,
    pub(crate) stored_key: [u8; 32],
    pub(crate) server_key: [u8; 32],
}

/// The error for text that is not a valid verifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid SCRAM verifier: expected SCRAM-SHA-256$ITERATIONS:SALT$STOREDKEY:SERVERKEY with \
     at most {ITERATIONS_MAX} iterations"
)]
pub struct VerifierError;

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}

impl Verifier {
    /// The start of a verifier's text.
    pub const PREFIX: &str = "SCRAM-SHA-256$";

    /// Computes the verifier of a password, which takes a few milliseconds. The salt must be
    /// unique.
    #[must_use]
    pub fn new(password: &str, salt: [u8; 16]) -> Self {
        Self::derive(&Saslprep::Libpq.apply(password.as_bytes()), salt.to_vec(), ITERATIONS)
    }

    /// Creates a verifier that no password matches, for a user that has none. Its salt depends only
    /// on the arguments, so that it is the same at every attempt and on every node.
    #[must_use]
    pub fn decoy(cluster_secret: &str, user: &str) -> Self {
        let hash = Sha256::new().chain_update(cluster_secret).chain_update([0]).chain_update(user);
        let salt = hash.finalize().into_iter().take(16).collect();
        Self { iterations: ITERATIONS, salt, stored_key: [0; 32], server_key: [0; 32] }
    }

    /// Parses the text that [`Verifier::to_text`] and PostgreSQL write.
    pub fn parse(text: &str) -> Result<Self, VerifierError> {
        let parse = || {
            let (parameters, keys) = text.strip_prefix(Self::PREFIX)?.split_once('$')?;
            let (iterations, salt) = parameters.split_once(':')?;
            let (stored_key, server_key) = keys.split_once(':')?;
            let key = |text| BASE64.decode(text).ok()?.try_into().ok();
            let fits = |salt: &Vec<u8>| (1..=SALT_BYTES_MAX).contains(&salt.len());
            Some(Self {
                iterations: iterations.parse().ok().filter(|n| (1..=ITERATIONS_MAX).contains(n))?,
                salt: BASE64.decode(salt).ok().filter(fits)?,
                stored_key: key(stored_key)?,
                server_key: key(server_key)?,
            })
        };
        parse().ok_or(VerifierError)
    }

    /// The text form, `SCRAM-SHA-256$ITERATIONS:SALT$STOREDKEY:SERVERKEY`.
    #[must_use]
    pub fn to_text(&self) -> String {
        let [salt, stored_key, server_key] =
            [self.salt.as_slice(), &self.stored_key, &self.server_key].map(|b| BASE64.encode(b));
        format!("{}{}:{salt}${stored_key}:{server_key}", Self::PREFIX, self.iterations)
    }

    /// Whether this is a verifier of `password` under either variant of SASLprep. The time that it
    /// takes does not depend on the outcome. The empty password matches nothing.
    #[must_use]
    pub fn matches(&self, password: &str) -> bool {
        let password = password.as_bytes();
        // HMAC pads its key with zeros, so a password of zeros hashes like the empty one.
        if password.iter().all(|byte| *byte == 0) {
            return false;
        }
        let as_libpq = self.is_of(&Saslprep::Libpq.apply(password));
        let as_rfc =
            Saslprep::is_ambiguous(password) && self.is_of(&Saslprep::Rfc4013.apply(password));
        as_libpq || as_rfc
    }

    /// Whether a SCRAM client can log in with the empty password. A client may have computed such a
    /// verifier, and earlier releases did for a password that SASLprep maps to nothing. It takes
    /// as long as [`Verifier::matches`].
    #[must_use]
    pub fn is_of_empty_password(&self) -> bool {
        self.is_of(b"")
    }

    /// Like [`Verifier::new`], with a salt that looks random but follows from a unique `seed`.
    #[must_use]
    pub fn with_seed(password: &str, seed: &[u8]) -> Self {
        let mut salt = [0; 16];
        salt.iter_mut().zip(Sha256::digest(seed)).for_each(|(byte, hash)| *byte = hash);
        Self::new(password, salt)
    }

    fn is_of(&self, prepared: &[u8]) -> bool {
        let derived = Self::derive(prepared, self.salt.clone(), self.iterations);
        derived.stored_key.ct_eq(&self.stored_key).into()
    }

    fn derive(prepared: &[u8], salt: Vec<u8>, iterations: u32) -> Self {
        let mut salted = Default::default();
        hash_password::<Sha256>(prepared, iterations, &salt, &mut salted);
        let (client_key, server_key) = derive_keys::<Sha256>(&salted);
        let stored_key = Sha256::digest(client_key).into();
        Self { iterations, salt, stored_key, server_key: server_key.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verifiers_agree_with_those_of_a_postgresql_client() {
        for password in ["pencil", "pä\u{a0}ß", "not\u{7}prepared"] {
            let text = postgres_protocol::password::scram_sha_256(password.as_bytes());
            let theirs = Verifier::parse(&text).unwrap();
            assert_eq!(theirs.to_text(), text);
            assert_eq!(Verifier::new(password, theirs.salt.clone().try_into().unwrap()), theirs);
            assert!(theirs.matches(password) && !theirs.matches("other"));
        }
    }

    /// Returns the verifier that earlier releases stored. They shared this library's SASLprep.
    fn of_earlier_release(password: &str) -> Verifier {
        Verifier::parse(&postgres_protocol::password::scram_sha_256(password.as_bytes())).unwrap()
    }

    #[test]
    fn verifiers_of_both_variants_of_saslprep_match() {
        for password in ["x\u{2150}y", "\u{2135}a"] {
            let earlier = of_earlier_release(password);
            let current = Verifier::new(password, earlier.salt.clone().try_into().unwrap());
            assert_ne!(current, earlier);
            assert!(current.matches(password) && earlier.matches(password), "{password:?}");
        }
    }

    #[test]
    fn the_empty_password_matches_nothing() {
        let (earlier, current) = (of_earlier_release("\u{ad}"), Verifier::new("\u{ad}", [1; 16]));
        assert!(current.matches("\u{ad}") && !earlier.matches("\u{ad}"));
        assert!(earlier.is_of_empty_password() && !current.is_of_empty_password());
        for password in ["", "\0", "\0\0", "\u{200c}"] {
            assert!(!earlier.matches(password) && !current.matches(password), "{password:?}");
        }
    }

    #[test]
    fn malformed_verifiers_are_refused() {
        let text = Verifier::new("p", [1; 16]).to_text();
        let cut = &text[..text.len() - 4];
        for bad in ["", "md5abc", cut, &text.replace("4096", "0"), &text.replace("4096", "2000000")]
        {
            assert_eq!(Verifier::parse(bad), Err(VerifierError), "{bad}");
        }
    }
}
