//! The definition of a setting, and the typed key by which code reads it.

use std::marker::PhantomData;

use crate::kind::Kind;

/// The definition of a cluster setting.
#[derive(Debug)]
pub struct Definition {
    /// The name in `SET CLUSTER SETTING`.
    pub name: &'static str,
    /// An older name that still works.
    pub alias: Option<&'static str>,
    /// The type and valid range of its values.
    pub kind: Kind,
    /// The default value, as text.
    pub default: &'static str,
    /// Whether users are meant to change it.
    pub public: bool,
    /// The description that `SHOW CLUSTER SETTINGS` prints.
    pub description: &'static str,
}

impl Definition {
    /// Whether only an admin may change the setting: it decides who can log in as whom, or has an
    /// effect that cannot be undone. A trusted proxy chooses the client address that the login
    /// rules match, and the operator resets any setting that is listed as managed.
    #[must_use]
    pub fn requires_admin(&self) -> bool {
        matches!(self.kind, Kind::Rules | Kind::Names | Kind::Version | Kind::OptionalVersion)
            || self.name == "server.proxy_protocol.trusted_cidrs"
    }

    /// The default value as bits.
    pub(crate) fn default_bits(&self) -> u64 {
        // The registry's test proves that every default parses.
        self.kind.parse(self.default).unwrap_or(0)
    }
}

/// A typed handle for reading a setting.
#[derive(Debug)]
pub struct Key<T> {
    pub(crate) index: usize,
    pub(crate) value: PhantomData<T>,
}

impl<T> Clone for Key<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Key<T> {}
