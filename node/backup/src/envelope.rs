//! The bytes of a manifest file around its protobuf message.
//!
//! ```text
//! "CRDBMANI"  version: u32  iterations: u32  salt: [u8; 16]  nonce: [u8; 12]  body  SHA-256
//! ```
//!
//! Zero iterations mean no encryption. The digest covers the stored bytes, so that damage is told
//! from a wrong passphrase. The magic, the version and the digest keep their places in all
//! versions.

use std::num::NonZeroU32;

use bytes::{Buf, BufMut, Bytes};

use crate::crypto::{self, SecretKey};
use crate::error::{Error, ErrorKind, Result};
use crate::wire::FORMAT_VERSION;

const MAGIC: &[u8; 8] = b"CRDBMANI";
const HEADER_BYTES: usize = 44;
/// The most iterations that a reader performs, which bounds the cost of a forged header.
const ITERATIONS_MAX: u32 = 10_000_000;

/// The parameters that turn a passphrase into the key of a chain's manifests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Derivation {
    pub iterations: NonZeroU32,
    pub salt: [u8; 16],
}

/// Makes a manifest file of an encoded message.
pub(crate) fn seal(message: &[u8], key: Option<&(Derivation, SecretKey)>) -> Result<Bytes> {
    let mut body = crypto::compress(message);
    let mut file = MAGIC.to_vec();
    file.put_u32_le(FORMAT_VERSION);
    match key {
        Some((derivation, key)) => {
            let nonce = crypto::random()?;
            file.put_u32_le(derivation.iterations.get());
            file.put_slice(&derivation.salt);
            file.put_slice(&nonce);
            key.encrypt(nonce, &file, &mut body);
        }
        None => file.resize(HEADER_BYTES, 0),
    }
    file.put_slice(&body);
    let digest = crypto::digest(&file);
    file.put_slice(&digest);
    Ok(file.into())
}

/// A manifest file whose digest and version have been checked.
#[derive(Clone)]
pub(crate) struct Envelope {
    /// The name of the file, for errors.
    name: String,
    pub derivation: Option<Derivation>,
    nonce: [u8; 12],
    header: Bytes,
    body: Bytes,
}

impl Envelope {
    pub(crate) fn parse(name: String, file: &Bytes) -> Result<Self> {
        let parts = file.split_last_chunk::<32>();
        let Some((content, digest)) = parts.filter(|it| it.0.len() >= HEADER_BYTES) else {
            return Err(Error::damaged(&name, "it is truncated"));
        };
        if crypto::digest(content) != *digest {
            return Err(Error::damaged(&name, "its checksum does not match"));
        }
        let Some(mut fields) = content.strip_prefix(MAGIC) else {
            return Err(Error::damaged(&name, "it is not a manifest"));
        };
        let version = fields.get_u32_le();
        if version != FORMAT_VERSION {
            let message = format!(
                "backup file {name} has format version {version}, and this release reads up to \
                 {FORMAT_VERSION}; use a newer release"
            );
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        let iterations = fields.get_u32_le();
        if iterations > ITERATIONS_MAX {
            return Err(Error::damaged(&name, "its key derivation has too many iterations"));
        }
        let (mut salt, mut nonce) = ([0; 16], [0; 12]);
        fields.copy_to_slice(&mut salt);
        fields.copy_to_slice(&mut nonce);
        Ok(Self {
            name,
            derivation: NonZeroU32::new(iterations).map(|it| Derivation { iterations: it, salt }),
            nonce,
            header: file.slice(..HEADER_BYTES),
            body: file.slice_ref(fields),
        })
    }

    /// Returns the encoded message. `key` must be present if the file is encrypted.
    pub(crate) fn open(&self, key: Option<&SecretKey>, bytes_max: usize) -> Result<Bytes> {
        let body = match key {
            Some(key) => key.decrypt(self.nonce, &self.header, &self.body).map(Bytes::from),
            None => Some(self.body.clone()),
        };
        let body = body.ok_or_else(|| self.passphrase_error("has another passphrase"))?;
        let message = crypto::decompress(&body, bytes_max).map(Bytes::from);
        message.ok_or_else(|| Error::damaged(&self.name, "it cannot be decompressed"))
    }

    pub(crate) fn passphrase_error(&self, reason: &str) -> Error {
        Error::new(ErrorKind::Passphrase, format!("backup file {} {reason}", self.name))
    }
}
