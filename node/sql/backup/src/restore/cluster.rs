//! The parts of a cluster restore that meet something of the same name in the target: roles,
//! databases, settings, connections and schedules. The target's declarations win.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_proto::kv::KeyValue;
use crdb_settings::Kind;
use crdb_sql_catalog::acl::{DefaultGrant, ObjectKind};
use crdb_sql_catalog::role::{PUBLIC_ROLE, ROOT_ROLE, Roles, VariableDefaults};
use crdb_sql_catalog::{Acl, DatabaseDesc, IdMap, RoleDesc};
use crdb_sqlfront::ast::GrantAction;
use crdb_value::Result;

use crate::connection::{merged_connection, restored_connection};
use crate::schedule::restored_schedule;

/// The prefixes of the settings that describe a deployment or decide who can log in.
const DEPLOYMENT_SETTINGS: &[&str] = &[
    "server.host_based_authentication.",
    "server.proxy_protocol.",
    "server.shutdown.",
    "server.sql.connection_max_age",
];

/// Chooses among the system keys of a backup the settings, connections and schedules to restore,
/// and adds the notices.
pub(super) fn cluster_records(
    system: &BTreeMap<Key, Bytes>,
    ids: &IdMap,
    notices: &mut Vec<String>,
) -> Result<Vec<KeyValue>> {
    let mut records = Vec::new();
    let settings = layout::setting_span();
    for (key, value) in system {
        let value = if settings.contains_key(key) {
            let name = String::from_utf8_lossy(key.get(settings.start.len()..).unwrap_or_default());
            let kind = crdb_settings::find(&name).map(|it| &it.kind);
            if matches!(kind, Some(Kind::Version | Kind::OptionalVersion)) {
                continue;
            }
            if kind.is_none() || DEPLOYMENT_SETTINGS.iter().any(|it| name.starts_with(it)) {
                notices.push(format!("the cluster setting {name} is not restored"));
                continue;
            }
            value.clone()
        } else if layout::connection_span().contains_key(key) {
            restored_connection(value, ids)?
        } else if layout::schedule_span().contains_key(key) {
            restored_schedule(value, ids)?
        } else {
            continue;
        };
        records.push(KeyValue { key: key.clone(), value });
    }
    Ok(records)
}

/// Returns the value to write for a record that the target has too, or `None` if its own stays.
pub(super) fn merge_record(restored: &KeyValue, own: &[u8]) -> Result<Option<Bytes>> {
    match layout::connection_span().contains_key(&restored.key) {
        true => merged_connection(own, &restored.value),
        false => Ok(merge_setting(restored, own)),
    }
}

fn merge_setting(restored: &KeyValue, own: &[u8]) -> Option<Bytes> {
    let name = restored.key.strip_prefix(&*layout::setting_span().start)?;
    crdb_settings::find(&String::from_utf8_lossy(name)).filter(|it| it.kind == Kind::Names)?;
    let both = [own, &restored.value].map(String::from_utf8_lossy).join(",");
    Kind::Names.canonical(&both).ok().map(Bytes::from)
}

/// Returns the roles to write. One that exists keeps its login, and gains the memberships and
/// privileges of the backup, except for a membership that would close a cycle.
pub(super) fn merge_roles(existing: &Roles, restored: &[&RoleDesc]) -> Vec<Arc<RoleDesc>> {
    let mut roles = existing.clone();
    let restored = || restored.iter().copied();
    for role in restored() {
        roles.insert(Arc::new(match existing.by_id(role.id) {
            None => RoleDesc { member_of: Default::default(), ..role.clone() },
            Some(own) => RoleDesc {
                create_db: own.create_db || role.create_db,
                create_role: own.create_role || role.create_role,
                bypasses_row_security: own.bypasses_row_security || role.bypasses_row_security,
                audited: own.audited.into_iter().chain(role.audited).reduce(|a, b| a.union(b)),
                connection_limit: own.connection_limit.or(role.connection_limit),
                defaults: merge_defaults(own, role),
                system: own.system | role.system,
                system_grantable: own.system_grantable | role.system_grantable,
                // The operator must know of the restored grants to revoke them.
                managed_record: own.managed_record.clone() + &role.managed_record,
                managed_objects: [&*own.managed_objects, &*role.managed_objects].concat(),
                ..RoleDesc::clone(own)
            },
        }));
    }
    for role in restored() {
        let Some(mut merged) = roles.by_id(role.id).map(|it| RoleDesc::clone(it)) else { continue };
        for (parent, is_admin) in &role.member_of {
            if !roles.inherited(*parent).contains(&role.id) {
                *merged.member_of.entry(*parent).or_default() |= is_admin;
            }
        }
        roles.insert(Arc::new(merged));
    }
    let merged = restored().filter_map(|it| roles.by_id(it.id));
    merged.filter(|it| existing.by_id(it.id) != Some(it)).cloned().collect()
}

fn merge_defaults(own: &RoleDesc, restored: &RoleDesc) -> BTreeMap<u64, VariableDefaults> {
    let mut merged = restored.defaults.clone();
    for (database, defaults) in &own.defaults {
        merged.entry(*database).or_default().values.extend(defaults.values.clone());
    }
    merged
}

/// Returns a database of the backup with the defaults and the grants of the `existing` one.
pub(super) fn merge_database(
    existing: &DatabaseDesc,
    restored: &DatabaseDesc,
) -> Result<DatabaseDesc> {
    let mut merged = restored.clone();
    merged.defaults.extend(existing.defaults.clone());
    let (access, own) = (&mut merged.access, &existing.access);
    add_grants(&mut access.database, &own.database, ObjectKind::Database)?;
    add_grants(&mut access.schema, &own.schema, ObjectKind::Schema)?;
    for grant in &own.default_grants {
        let subject = |it: &DefaultGrant| (it.creator, it.on_sequences, it.grantee, it.scope);
        match access.default_grants.iter_mut().find(|it| subject(it) == subject(grant)) {
            Some(known) => known.held = known.held.union(grant.held),
            None => access.default_grants.push(*grant),
        }
    }
    Ok(merged)
}

/// Has the owner of `acl` grant what `other` grants to single roles.
fn add_grants(acl: &mut Acl, other: &Acl, kind: ObjectKind) -> Result<()> {
    let entries = other.entries(kind);
    for entry in entries.iter().filter(|it| ![PUBLIC_ROLE, ROOT_ROLE].contains(&it.grantee)) {
        for (with_option, mask) in [(false, entry.held.privileges), (true, entry.held.grantable)] {
            acl.apply(
                kind,
                (&[acl.owner()], entry.grantee),
                GrantAction::Grant { with_option },
                mask,
            )?;
        }
    }
    Ok(())
}
