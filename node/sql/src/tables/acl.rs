//! The columns of catalog tables that show an object's owner and privileges.

use crdb_value::{Datum, SqlType as S};

use super::virtual_table::{oid, text};
use crate::catalog::acl::{Acl, AclEntry};
use crate::catalog::role::{PUBLIC_ROLE, Roles, role_oid};

/// Formats an entry as PostgreSQL's `aclitem`.
pub(super) fn acl_item(roles: &Roles, entry: &AclEntry) -> Datum {
    let name = |role| match roles.name(role) {
        _ if role == PUBLIC_ROLE => String::new(),
        name if name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') => name,
        name => format!("\"{}\"", name.replace('"', "\"\"")),
    };
    text(format!("{}={}/{}", name(entry.grantee), entry.held.letters(), name(entry.grantor)))
}

/// Returns a column such as `relacl`, which is NULL until the first GRANT or REVOKE.
pub(super) fn acl_column(roles: &Roles, acl: &Acl) -> Datum {
    let items = |all: &[AclEntry]| all.iter().map(|entry| acl_item(roles, entry)).collect();
    acl.explicit_entries().map_or(Datum::Null, |all| Datum::array(S::Text, items(all)))
}

pub(super) fn owner_oid(acl: &Acl) -> Datum {
    oid(role_oid(acl.owner()))
}
