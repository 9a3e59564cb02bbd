//! An opened collection: finding its chains and reading their manifests.
//!
//! Invariants:
//! 1. A chain is returned whole, up to the time that was asked for, or not at all. A damaged or
//!    missing manifest never gives an older state.
//! 2. With a passphrase only encrypted manifests are accepted, so none can be substituted.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Key, Timestamp};
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;

use crate::chain::Chain;
use crate::collection::Collection;
use crate::crypto::{self, Digest, SecretKey};
use crate::derived_keys::DerivedKeys;
use crate::destination::{Destination, Destinations};
use crate::envelope::{Derivation, Envelope};
use crate::error::{Error, ErrorKind, Result};
use crate::layout::{self, Listing, Positions, Root};
use crate::limits::Limits;
use crate::manifest::{KeyVersion, Manifest, live_at};
use crate::{cpu, wire};

/// The backups of a collection. Cheap to clone.
#[derive(Clone)]
pub struct Repository {
    pub(crate) collection: Arc<Collection>,
    pub(crate) default: Destination,
    localities: Vec<Destination>,
    pub(crate) limits: Limits,
    keys: DerivedKeys,
    /// Further passphrases for reading. `None` admits unencrypted manifests.
    former_passphrases: Vec<Option<String>>,
}

/// A manifest file that has been read and checked.
pub(crate) struct StoredManifest {
    pub manifest: Manifest,
    pub catalog: Vec<KeyVersion>,
    pub digest: Digest,
    /// The digest to which the next backup refers: that of the last manifest that was merged.
    pub link: Digest,
    pub parent_digest: Vec<u8>,
    pub merged_at: Option<Timestamp>,
    pub derivation: Option<Derivation>,
}

impl Destinations {
    /// Opens a collection. This sends no request and derives no key, so each task may do it.
    ///
    /// # Errors
    /// This node cannot use one of the URIs.
    pub async fn open(&self, collection: &Collection) -> Result<Repository> {
        let default = self.connect(collection.default_uri()).await?;
        let mut localities = Vec::new();
        for uri in collection.uris().skip(1) {
            localities.push(self.connect(uri).await?);
        }
        let (collection, limits) = (Arc::new(collection.clone()), *self.limits());
        let (keys, former_passphrases) = (self.keys.clone(), Vec::new());
        Ok(Repository { collection, default, localities, limits, keys, former_passphrases })
    }
}

impl Repository {
    /// The collection that was opened.
    #[must_use]
    pub fn collection(&self) -> &Collection {
        &self.collection
    }

    /// Also reads the chains of these passphrases, for audits and retention. A restore must not use
    /// them, since they may have leaked.
    #[must_use]
    pub fn with_former_passphrases(self, former_passphrases: Vec<Option<String>>) -> Self {
        Self { former_passphrases, ..self }
    }

    /// The names of the chains that have a complete backup, oldest first. Needs no passphrase.
    ///
    /// # Errors
    /// The destination cannot be listed.
    pub async fn chain_names(&self) -> Result<Vec<String>> {
        let listings = self.listings(self.root().await?.chains).await?.into_iter();
        Ok(listings.filter_map(|(name, listing)| listing.last().map(|_| name)).collect())
    }

    /// Reads a whole chain.
    ///
    /// # Errors
    /// There is no such chain, or one of its manifests is missing, damaged or cannot be decrypted.
    pub async fn chain(&self, name: &str) -> Result<Chain> {
        let (name, listing) = self.named_listing(name).await?;
        self.read_chain(name, &listing, Timestamp::MAX).await
    }

    /// The catalog that was committed with the backup at an index of a chain.
    ///
    /// # Errors
    /// The manifest cannot be read again.
    pub async fn catalog(&self, chain: &Chain, index: usize) -> Result<Vec<KeyVersion>> {
        let Some((digest, positions)) = chain.digests.get(index).zip(chain.positions.get(index))
        else {
            return Err(Error::invalid(format!("{} has no backup {index}", chain.name)));
        };
        let stored = self.read_manifest(&chain.name, *positions).await?;
        if stored.digest != *digest {
            return Err(self.damaged_manifest(&chain.name, *positions, "it has been replaced"));
        }
        Ok(stored.catalog)
    }

    /// The keys and values of the catalog that were live at the time `at`.
    ///
    /// # Errors
    /// The chain cannot restore that time, or the manifest cannot be read again.
    pub async fn catalog_at(&self, chain: &Chain, at: Timestamp) -> Result<BTreeMap<Key, Bytes>> {
        Ok(live_at(self.catalog(chain, chain.backup_at(at)?.0).await?, at))
    }

    /// All destinations, the default first.
    pub(crate) fn destinations(&self) -> impl DoubleEndedIterator<Item = &Destination> {
        std::iter::once(&self.default).chain(&self.localities)
    }

    pub(crate) fn destination(&self, locality: Option<&str>) -> Result<&Destination> {
        self.destinations().find(|it| it.locality() == locality).ok_or_else(|| {
            let locality = locality.unwrap_or_default();
            Error::invalid(format!("the backup needs a URI with COCKROACH_LOCALITY={locality}"))
        })
    }

    pub(crate) async fn root(&self) -> Result<Root> {
        let (directories, files) = self.default.children("").await?;
        Ok(Root::new(directories, &files))
    }

    pub(crate) async fn listing(&self, chain: &str) -> Result<Listing> {
        Ok(Listing::new(&self.default.children(chain).await?.1))
    }

    /// The name and listing of each chain's directory.
    pub(crate) async fn listings(&self, chains: Vec<String>) -> Result<Vec<(String, Listing)>> {
        let listings = stream::iter(chains)
            .map(|name| async move { self.listing(&name).await.map(|listing| (name, listing)) });
        listings.buffered(self.limits.requests_max).boxed().try_collect().await
    }

    /// Checks a name that a user has given, and returns it without slashes.
    pub(crate) fn chain_name<'a>(&self, name: &'a str) -> Result<&'a str> {
        Some(name.trim_matches('/')).filter(|it| layout::is_chain_name(it)).ok_or_else(|| {
            // The text is not repeated, because it may be a misplaced URI.
            let location = self.default.name("");
            let message = format!("{location} has no backup of that name; see SHOW BACKUPS");
            Error::new(ErrorKind::Missing, message)
        })
    }

    /// Lists a chain that a user has named, which must have a complete backup.
    pub(crate) async fn named_listing<'a>(&self, name: &'a str) -> Result<(&'a str, Listing)> {
        let name = self.chain_name(name)?;
        let listing = self.listing(name).await?;
        listing.last().map(|_| (name, listing)).ok_or_else(|| self.no_chain(name))
    }

    pub(crate) fn no_chain(&self, name: &str) -> Error {
        let location = self.default.name("");
        Error::new(ErrorKind::Missing, format!("{location} has no complete backup {name}"))
    }

    /// Reads a chain up to the first backup that ends at or after `until`.
    pub(crate) async fn read_chain(
        &self,
        name: &str,
        listing: &Listing,
        until: Timestamp,
    ) -> Result<Chain> {
        match self.read_prefix(name, listing, until).await? {
            (Some(chain), None) => Ok(chain),
            (_, error) => Err(error.unwrap_or_else(|| self.no_chain(name))),
        }
    }

    /// Like [`Self::read_chain`], but also ends at a manifest that cannot be read, and returns its
    /// error beside the backups before it. Only a transient error fails the call.
    pub(crate) async fn read_prefix(
        &self,
        name: &str,
        listing: &Listing,
        until: Timestamp,
    ) -> Result<(Option<Chain>, Option<Error>)> {
        let (backups, digests, positions) = Default::default();
        let mut chain = Chain { name: name.to_owned(), backups, digests, positions };
        let reads = stream::iter(listing.live())
            .map(|positions| async move { (positions, self.read_manifest(name, positions).await) });
        let mut reads = reads.buffered(self.limits.requests_max).boxed();
        let (mut link, mut failure) = (Vec::new(), None);
        while let Some((positions, read)) = reads.next().await {
            let start = chain.backups.last().map_or(Timestamp::ZERO, |parent| parent.end);
            let checked = read.and_then(|stored| {
                let (manifest, listed_end) = (&stored.manifest, listing.end_nanos(positions.last));
                let reason = if manifest.start != start || stored.parent_digest != link {
                    "it does not continue the backup before it"
                } else if listed_end.is_some_and(|end| end != manifest.end.wall_nanos) {
                    "it has been replaced"
                } else {
                    return Ok(stored);
                };
                Err(self.damaged_manifest(name, positions, reason))
            });
            match checked {
                Ok(stored) => {
                    link = stored.link.to_vec();
                    chain.digests.push(stored.digest);
                    chain.positions.push(positions);
                    chain.backups.push(stored.manifest);
                }
                Err(error) if error.is_transient() => return Err(error),
                Err(error) => failure = Some(error),
            }
            if failure.is_some() || chain.last().end >= until {
                break;
            }
        }
        Ok((Some(chain).filter(|it| !it.backups.is_empty()), failure))
    }

    fn damaged_manifest(&self, chain: &str, positions: Positions, reason: &str) -> Error {
        Error::damaged(&self.default.name(&layout::manifest(chain, positions)), reason)
    }

    pub(crate) async fn read_manifest(
        &self,
        chain: &str,
        positions: Positions,
    ) -> Result<StoredManifest> {
        let path = layout::manifest(chain, positions);
        let bytes_max = self.limits.manifest_bytes_max;
        // LZ4 and the envelope add less than a sixteenth.
        let file = self.default.get(&path, (bytes_max + bytes_max / 16) as u64).await?;
        let name = self.default.name(&path);
        let parse = move || Ok((Envelope::parse(name, &file)?, crypto::digest(&file)));
        let (envelope, digest) = cpu::blocking(parse).await?;
        let derivation = envelope.derivation;
        let mut opened = self.open_envelope(&envelope, self.collection.passphrase()).await;
        for former in &self.former_passphrases {
            if opened.as_ref().is_err_and(|error| error.kind() == ErrorKind::Passphrase) {
                opened = self.open_envelope(&envelope, former.as_deref()).await.or(opened);
            }
        }
        let malformed = || self.damaged_manifest(chain, positions, "it is malformed");
        let mut stored = opened?.ok_or_else(malformed)?;
        let further = (positions.last - positions.first) as usize;
        let place = (stored.chain.as_str(), stored.position, stored.merged.len().saturating_sub(1));
        if place != (chain, positions.first, further) {
            let reason = "it was written under another name";
            return Err(self.damaged_manifest(chain, positions, reason));
        }
        let catalog = std::mem::take(&mut stored.catalog).into_iter().map(|it| {
            Some(KeyVersion { key: it.key, timestamp: it.timestamp?.into(), value: it.value })
        });
        let catalog = catalog.collect::<Option<_>>().ok_or_else(malformed)?;
        let parent_digest = std::mem::take(&mut stored.parent_digest);
        let link = std::mem::take(&mut stored.last_digest).try_into().unwrap_or(digest);
        let merged_at = stored.merged_at.map(Into::into);
        let manifest = Manifest::from_wire(stored).ok_or_else(malformed)?;
        Ok(StoredManifest { manifest, catalog, digest, link, parent_digest, merged_at, derivation })
    }

    /// Decrypts and decodes a manifest; `None` if it is malformed.
    async fn open_envelope(
        &self,
        envelope: &Envelope,
        passphrase: Option<&str>,
    ) -> Result<Option<wire::Manifest>> {
        let key = match (envelope.derivation, passphrase) {
            (Some(derivation), Some(passphrase)) => Some(self.key(passphrase, derivation).await?),
            (None, None) => None,
            (Some(_), None) => {
                return Err(envelope.passphrase_error("is encrypted; give encryption_passphrase"));
            }
            (None, Some(_)) => {
                return Err(envelope.passphrase_error("is not encrypted; give no passphrase"));
            }
        };
        let (envelope, bytes_max) = (envelope.clone(), self.limits.manifest_bytes_max);
        let open = move || Ok(wire::Manifest::decode(envelope.open(key.as_ref(), bytes_max)?).ok());
        cpu::blocking(open).await
    }

    pub(crate) async fn key(&self, passphrase: &str, derivation: Derivation) -> Result<SecretKey> {
        self.keys.get(passphrase, derivation, self.limits.derived_keys_max).await
    }
}

impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Repository").field(&self.collection).finish()
    }
}
