//! The columns of catalog tables that show an object's owner and privileges.

use crdb_sql_catalog::acl::{Acl, AclEntry, ObjectKind};
use crdb_sql_catalog::role::{RoleId, Roles, role_oid};
use crdb_value::{Datum, SqlType as S};

use super::virtual_table::{oid, text};

/// Formats an entry as PostgreSQL's `aclitem`.
pub(super) fn acl_item(roles: &Roles, entry: &AclEntry) -> Datum {
    item(entry, |role| roles.acl_name(role))
}

fn item(entry: &AclEntry, name: impl Fn(RoleId) -> String) -> Datum {
    text(format!("{}={}/{}", name(entry.grantee), entry.held.letters(), name(entry.grantor)))
}

/// Returns a column such as `relacl`, which is NULL until the first GRANT or REVOKE.
pub(super) fn acl_column(roles: &Roles, acl: &Acl) -> Datum {
    let items = |all: &[AclEntry]| all.iter().map(|entry| acl_item(roles, entry)).collect();
    acl.explicit_entries().map_or(Datum::Null, |all| Datum::array(S::Text, items(all)))
}

/// Returns the `attacl` of a column.
pub(super) fn column_acl(roles: &Roles, acl: &Acl, column: u32) -> Datum {
    let items = Vec::from_iter(acl.column_entries(column).iter().map(|it| acl_item(roles, it)));
    if items.is_empty() { Datum::Null } else { Datum::array(S::Text, items) }
}

/// Returns `nspacl`, with `owner` as the name of the owner. NULL means that only the owner has
/// privileges, so unlike other objects an untouched `public` has a list.
pub(super) fn schema_acl_column(roles: &Roles, acl: &Acl, owner: &str) -> Datum {
    if *acl == Acl::of_new_schema(acl.owner()) {
        return Datum::Null;
    }
    let name = |role| if role == acl.owner() { owner.to_owned() } else { roles.acl_name(role) };
    let mut entries = acl.entries(ObjectKind::Schema).into_owned();
    entries.sort_by_key(|it| it.grantee != acl.owner());
    Datum::array(S::Text, entries.iter().map(|entry| item(entry, name)).collect())
}

pub(super) fn owner_oid(acl: &Acl) -> Datum {
    oid(role_oid(acl.owner()))
}
