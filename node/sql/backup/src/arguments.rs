//! The values of the arguments of a statement on backups.

use crdb_backup::Collection;
use crdb_sql_plan::analyze::Params;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{Argument, BackupOptions, ChainName, CollectionUris};
use crdb_value::{Result, SqlError, SqlState};

use super::Backups;

/// The session and the parameters of a running statement.
#[derive(Clone, Copy)]
pub struct Arguments<'a> {
    pub backups: &'a Backups,
    pub info: &'a SessionInfo,
    pub params: Params<'a>,
}

impl Arguments<'_> {
    /// Returns the value of an argument, which may be a secret.
    pub fn text(self, argument: &Argument) -> Result<String> {
        let number = match argument {
            Argument::Text(text, _) | Argument::Uri(text, _) | Argument::Secret(text, _) => {
                return Ok(text.clone());
            }
            Argument::Placeholder(number, _) => *number,
        };
        let mut params = self.params.values.iter().zip(self.params.types);
        match params.nth(usize::from(number).wrapping_sub(1)) {
            Some((value, ty)) if !value.is_null() => Ok(value.to_text(*ty, &self.info.env.format)),
            _ => {
                Err(SqlError::new(SqlState::NULL_NOT_ALLOWED, format!("${number} cannot be NULL"))
                    .with_position(argument.pos().0))
            }
        }
    }

    pub fn option(self, options: &BackupOptions, name: &str) -> Result<Option<String>> {
        options.value(name).map(|it| self.text(it)).transpose()
    }

    pub fn passphrase(self, options: &BackupOptions) -> Result<Option<String>> {
        self.option(options, "encryption_passphrase")
    }

    /// Returns the name of a chain, or `None` for LATEST.
    pub fn chain(self, chain: &ChainName) -> Result<Option<String>> {
        let ChainName::Named(argument) = chain else { return Ok(None) };
        let name = self.text(argument)?;
        Ok(Some(name).filter(|it| !it.eq_ignore_ascii_case("LATEST")))
    }

    pub fn uris(self, uris: &CollectionUris) -> Result<Vec<String>> {
        uris.0.iter().map(|it| self.text(it)).collect()
    }

    /// Replaces the parameters among URIs with their values, so that a job's description names its
    /// destination.
    pub fn bound(self, uris: &CollectionUris) -> Result<CollectionUris> {
        let bound = uris.0.iter().map(|it| Ok(Argument::Uri(self.text(it)?, it.pos())));
        bound.collect::<Result<_>>().map(CollectionUris)
    }

    /// Resolves a collection with the rights of the session.
    pub async fn collection(
        self,
        uris: &CollectionUris,
        options: &BackupOptions,
    ) -> Result<Collection> {
        let (uris, passphrase) = (self.uris(uris)?, self.passphrase(options)?);
        self.backups.resolve_collection(&uris, passphrase, &self.info.env.rights).await
    }
}
