//! A certificate with its private key.

use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::{CertifiedKey, SigningKey};

use crate::certificate::{decode_pem, tidy};
use crate::error::Error;

/// A certificate and its private key, both in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPair {
    /// The certificate, followed by any intermediate CAs.
    pub certificate_pem: String,
    /// The key, in PKCS #8, PKCS #1 or SEC 1.
    pub key_pem: String,
}

impl std::fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyPair").finish_non_exhaustive()
    }
}

impl KeyPair {
    /// Checks that both parts parse and belong together.
    pub fn check(&self) -> Result<(), Error> {
        self.certified().map(drop)
    }

    /// Returns the key in PKCS #8 DER, which Java reads.
    pub fn key_pkcs8_der(&self) -> Result<Vec<u8>, Error> {
        match decode_key(&self.key_pem)? {
            PrivateKeyDer::Pkcs8(key) => Ok(key.secret_pkcs8_der().to_vec()),
            _ => Err(Error::Invalid("the key is not in PKCS #8".to_owned())),
        }
    }

    pub(crate) fn certified(&self) -> Result<Arc<CertifiedKey>, Error> {
        let chain = decode_pem(&self.certificate_pem)?;
        let certified = CertifiedKey::new(chain, signing_key(&self.key_pem)?);
        match certified.keys_match() {
            Ok(()) => Ok(Arc::new(certified)),
            Err(rustls::Error::InconsistentKeys(_)) => {
                Err(Error::Invalid("the key does not belong to the certificate".to_owned()))
            }
            Err(error) => {
                Err(Error::invalid("unsupported certificate; it must be X.509 v3", error))
            }
        }
    }
}

pub(crate) fn signing_key(pem: &str) -> Result<Arc<dyn SigningKey>, Error> {
    rustls::crypto::ring::sign::any_supported_type(&decode_key(pem)?).map_err(|_| {
        let supported = "RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519";
        Error::Invalid(format!("unsupported private key; use {supported}"))
    })
}

fn decode_key(pem: &str) -> Result<PrivateKeyDer<'static>, Error> {
    // The parser's error may quote the input, so it is not passed on.
    PrivateKeyDer::from_pem_slice(tidy(pem).as_bytes()).map_err(|_| {
        Error::Invalid(if pem.contains("ENCRYPTED") {
            "the private key is encrypted; remove its passphrase with openssl pkey".to_owned()
        } else {
            "no private key found; expected PEM with BEGIN PRIVATE KEY".to_owned()
        })
    })
}
