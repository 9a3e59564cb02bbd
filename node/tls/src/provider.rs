//! The cryptography of all TLS connections.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Returns ring's provider.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, as the manual says")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
