//! External connections: destinations that an admin has stored under a name, with their
//! credentials. Users without the admin role can reach no others.

use std::collections::BTreeSet;

use bytes::Bytes;
use crdb_backup::{Collection, DestinationUri, Repository};
use crdb_keys::layout;
use crdb_settings::Version;
use crdb_sql_catalog::role::RoleId;
use crdb_sql_catalog::{IdMap, Need, Rights, decode_stored, denied, encode_stored};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::{Result, SqlError, SqlState};
use prost::Message;

use super::Backups;
use super::error::backup_error;

const SCHEME: &str = "external://";
/// The maximum length of a name, as for identifiers.
const NAME_BYTES_MAX: usize = 63;

/// An external connection. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Connection {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The URI with its credentials.
    #[prost(string, tag = "2")]
    pub uri: String,
    /// The roles that have USAGE. Written from `Version::V0_2` on.
    #[prost(uint64, repeated, tag = "3")]
    pub users: Vec<RoleId>,
}

impl Connection {
    pub fn is_usable_by(&self, rights: &Rights) -> bool {
        rights.allows(Need::ALL_CONNECTIONS) || self.users.iter().any(|it| rights.is_member(*it))
    }
}

fn decode(stored: &[u8]) -> Result<Connection> {
    decode_stored(stored, "external connection")
}

/// Returns a connection of a backup with the new ids of its users.
pub(super) fn restored_connection(stored: &[u8], ids: &IdMap) -> Result<Bytes> {
    let mut connection = decode(stored)?;
    connection.users = connection.users.iter().filter_map(|it| ids.id(*it).ok()).collect();
    Ok(encode_stored(&connection))
}

/// Returns a connection of the target with the users of a `restored` one too, if it gains any.
pub(super) fn merged_connection(own: &[u8], restored: &[u8]) -> Result<Option<Bytes>> {
    let (mut merged, mut added) = (decode(own)?, decode(restored)?.users);
    added.retain(|it| !merged.users.contains(it));
    merged.users.extend(&added);
    Ok((!added.is_empty()).then(|| encode_stored(&merged)))
}

/// Leaves out the URI.
impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "connection {:?}", self.name)
    }
}

pub fn undefined_connection(name: &str) -> SqlError {
    let message = format!("external connection \"{name}\" does not exist");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

fn is_plain(part: &str) -> bool {
    !matches!(part, "" | "." | "..")
        && part.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// Fails for a name that an `external://` URI could not have. The error does not quote it, since it
/// may be a misplaced URI.
pub fn check_connection_name(name: &str) -> Result<()> {
    if is_plain(name) && name.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    Err(SqlError::new(SqlState::INVALID_NAME, "invalid name of an external connection").with_hint(
        format!("A name has up to {NAME_BYTES_MAX} letters, digits, \".\", \"_\" and \"-\"."),
    ))
}

/// Splits an `external://` URI into the connection's name and a path below it. Returns `None` for
/// another scheme.
fn split_external(uri: &str) -> Result<Option<(&str, &str)>> {
    let Some(rest) = uri.strip_prefix(SCHEME).map(|it| it.trim_end_matches('/')) else {
        return Ok(None);
    };
    if !rest.split('/').all(is_plain) {
        let error = SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid external:// URI");
        return Err(error.with_hint(
            "Write external://NAME/PATH, with letters, digits, \".\", \"_\" and \"-\" in each \
             part. Parameters belong into the URI of the connection.",
        ));
    }
    Ok(Some(rest.split_once('/').unwrap_or((rest, ""))))
}

impl Backups {
    /// Lists the connections in name order.
    pub async fn connections(&self) -> Result<Vec<Connection>> {
        let mut batch = Batch::new();
        batch.scan(&layout::connection_span(), 0, 0, false);
        let rows = sql(self.node.kv.send(batch, None, None).await)?.page(0)?.all_rows()?;
        rows.iter().map(|row| decode(&row.value)).collect()
    }

    /// Stores a connection, which must exist if and only if it is `replaced`.
    pub async fn put_connection(
        &self,
        connection: &Connection,
        replaced: bool,
        event: &AuditEvent,
    ) -> Result<()> {
        let Connection { name, uri, .. } = connection;
        self.node.require_version(Version::BACKUPS, "external connections").await?;
        check_connection_name(name)?;
        DestinationUri::parse(uri).map_err(backup_error)?;
        let most = self.node.limits.external_connections;
        if !replaced
            && self.connections().await?.iter().filter(|it| it.name != *name).count() >= most
        {
            let message = format!("a cluster can have at most {most} external connections");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
        }
        self.node
            .edit_key(layout::connection_key(name), Some(event), |stored| match stored {
                None if replaced => Err(undefined_connection(name)),
                Some(_) if !replaced => {
                    let message = format!("external connection \"{name}\" already exists");
                    Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
                }
                None => Ok(Some(encode_stored(connection))),
                Some(stored) => {
                    Ok(Some(encode_stored(&Connection { uri: uri.clone(), ..decode(stored)? })))
                }
            })
            .await
    }

    /// Grants or revokes USAGE on a connection.
    pub async fn grant_connection(
        &self,
        name: &str,
        (grants, roles): (bool, &[RoleId]),
        event: &AuditEvent,
    ) -> Result<()> {
        self.node.require_version(Version::V0_2, "privileges on external connections").await?;
        check_connection_name(name)?;
        let catalog = self.node.catalog().pin().await?.data();
        self.node
            .edit_key(layout::connection_key(name), Some(event), |stored| {
                let mut connection = decode(stored.ok_or_else(|| undefined_connection(name))?)?;
                connection
                    .users
                    .retain(|it| !roles.contains(it) && catalog.roles.by_id(*it).is_some());
                connection.users.extend(BTreeSet::from_iter(roles.iter().filter(|_| grants)));
                Ok(Some(encode_stored(&connection)))
            })
            .await
    }

    /// Drops a connection, unless a schedule uses it.
    pub async fn drop_connection(&self, name: &str, event: &AuditEvent) -> Result<()> {
        check_connection_name(name)?;
        let uses = |uri: &String| matches!(split_external(uri), Ok(Some((it, _))) if it == name);
        if let Some(user) = self.schedules().await?.iter().find(|it| it.uris.iter().any(uses)) {
            let message = format!("external connection \"{name}\" is used by schedule {}", user.id);
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message)
                .with_hint("ALTER EXTERNAL CONNECTION replaces its URI."));
        }
        self.node
            .edit_key(layout::connection_key(name), Some(event), |stored| {
                stored.map(|_| None).ok_or_else(|| undefined_connection(name))
            })
            .await
    }

    /// Resolves the URIs of a collection for a user with `rights`. Any URI but that of a connection
    /// would let the user reach hosts and files as the node, so it takes an admin.
    pub async fn resolve_collection(
        &self,
        uris: &[String],
        passphrase: Option<String>,
        rights: &Rights,
    ) -> Result<Collection> {
        let mut resolved = Vec::new();
        for uri in uris {
            let Some((name, path)) = split_external(uri)? else {
                rights.check(&[Need::Admin("use a destination that is no external connection")])?;
                resolved.push(DestinationUri::parse(uri));
                continue;
            };
            let mut batch = Batch::new();
            batch.get(layout::connection_key(name));
            let stored = sql(self.node.kv.send(batch, None, None).await)?.value(0)?;
            let stored = stored.ok_or_else(|| undefined_connection(name))?;
            let connection = decode(&stored)?;
            if !connection.is_usable_by(rights) {
                return Err(denied(format!("permission denied for external connection {name}")));
            }
            resolved
                .push(DestinationUri::parse(&connection.uri).and_then(|it| it.join(path, None)));
        }
        let resolved = resolved.into_iter().collect::<crdb_backup::Result<_>>();
        resolved.and_then(|uris| Collection::new(uris, passphrase)).map_err(backup_error)
    }

    /// Opens a collection, which sends no request yet.
    pub async fn open_collection(&self, collection: &Collection) -> Result<Repository> {
        Box::pin(self.destinations.open(collection)).await.map_err(backup_error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_stays_below_its_connection() {
        assert_eq!(split_external("external://c").unwrap(), Some(("c", "")));
        assert_eq!(split_external("external://c/a/b.1/").unwrap(), Some(("c", "a/b.1")));
        assert_eq!(split_external("file:///c").unwrap(), None);
        for rest in ["", "c/../a", "c/./a", "c//a", "c/%2e%2e", "c/a\\b", "c?A=b", "c/a#b", "c@d"] {
            assert!(split_external(&format!("{SCHEME}{rest}")).is_err(), "{rest}");
        }
    }
}
