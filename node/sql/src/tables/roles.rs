//! SHOW USERS, and the catalog tables about roles and their members.

use crdb_sql_catalog::role::{
    Audited, DATABASE_OWNER, DATABASE_OWNER_OID, PUBLIC_ROLE, RoleDesc, Roles, is_predefined,
    lists_database_owner, role_oid,
};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::system_names::{INFORMATION_SCHEMA, ROOT_OID};
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::descriptions::settings;
use super::pg_catalog::table;
use super::virtual_table::{Rows, VirtualTable, int, oid, text, yes_or_no};

/// The stand-in for a password, whether or not there is one.
const HIDDEN_PASSWORD: &str = "********";

/// The columns of `pg_roles`. `pg_authid` has all but the last.
const ROLES: &[(&str, S)] = &[
    ("oid", S::Oid),
    ("rolname", S::Name),
    ("rolsuper", S::Bool),
    ("rolcreaterole", S::Bool),
    ("rolcreatedb", S::Bool),
    ("rolcanlogin", S::Bool),
    ("rolinherit", S::Bool),
    ("rolreplication", S::Bool),
    ("rolbypassrls", S::Bool),
    ("rolconnlimit", S::Int4),
    ("rolvaliduntil", S::TimestampTz),
    ("rolpassword", S::Text),
    ("rolconfig", S::Array(&S::Text)),
];

/// The columns of `pg_user` and `pg_shadow`.
const USERS: &[(&str, S)] = &[
    ("usename", S::Name),
    ("usesysid", S::Oid),
    ("usecreatedb", S::Bool),
    ("usesuper", S::Bool),
    ("userepl", S::Bool),
    ("usebypassrls", S::Bool),
    ("passwd", S::Text),
    ("valuntil", S::TimestampTz),
    ("useconfig", S::Array(&S::Text)),
];

/// The tables that exist only with the catalogs of PostgreSQL 15.
pub(super) const OF_VERSION_15: &[VirtualTable] = &[
    table(12_220, "pg_shadow", USERS, |info| {
        per_role(info, |roles, role| {
            let verifier = role.verifier.as_deref().map_or(Datum::Null, text);
            let cells = USERS.iter().zip(user(roles, role));
            let row =
                cells.map(|((name, _), it)| if *name == "passwd" { verifier.clone() } else { it });
            Vec::from_iter(role.can_login.then(|| row.collect::<Row>()))
        })
    }),
    table(
        12_221,
        "pg_group",
        &[("groname", S::Name), ("grosysid", S::Oid), ("grolist", S::Array(&S::Oid))],
        |info| {
            per_role(info, |roles, role| {
                if role.can_login {
                    return Vec::new();
                }
                let members = roles.all().filter(|it| it.member_of.contains_key(&role.id));
                let members =
                    Datum::array(S::Oid, members.map(|it| oid(role_oid(it.id))).collect());
                vec![vec![text(role.name.as_str()), oid(role_oid(role.id)), members]]
            })
        },
    ),
];

pub(super) const TABLES: &[VirtualTable] = &[
    table(12_001, "pg_roles", ROLES, |info| {
        let mut rows = per_role(info, |roles, role| {
            vec![[attributes(roles, role), vec![text(HIDDEN_PASSWORD), config(role)]].concat()]
        })?;
        let rest = vec![text(HIDDEN_PASSWORD), Datum::Null];
        rows.extend(database_owner(info).map(|row| [row, rest].concat()));
        Ok(rows)
    }),
    table(1260, "pg_authid", ROLES.split_at(ROLES.len() - 1).0, |info| {
        let mut rows = per_role(info, |roles, role| {
            // Programs that copy roles from this table do not expect those that they never used.
            if is_predefined(role.id) && !roles.all().any(|it| it.member_of.contains_key(&role.id))
            {
                return Vec::new();
            }
            let verifier = role.verifier.as_deref().map_or(Datum::Null, text);
            vec![[attributes(roles, role), vec![verifier]].concat()]
        })?;
        rows.extend(database_owner(info).map(|row| [row, vec![Datum::Null]].concat()));
        Ok(rows)
    }),
    table(12_011, "pg_user", USERS, |info| {
        per_role(info, |roles, role| Vec::from_iter(role.can_login.then(|| user(roles, role))))
    }),
    table(
        1261,
        "pg_auth_members",
        &[("roleid", S::Oid), ("member", S::Oid), ("grantor", S::Oid), ("admin_option", S::Bool)],
        |info| {
            per_role(info, |_, role| {
                let row = |(of, option): (&u64, &bool)| {
                    let ids = [role_oid(*of), role_oid(role.id), ROOT_OID].map(oid);
                    ids.into_iter().chain([Datum::Bool(*option)]).collect()
                };
                role.member_of.iter().map(row).collect()
            })
        },
    ),
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "enabled_roles",
        oid: 13_010,
        columns: &[("role_name", S::Name)],
        rows: Rows::Computed(|info| {
            per_role(info, |_, role| {
                let is_enabled = info.env.rights.is_member(role.id);
                Vec::from_iter(is_enabled.then(|| vec![text(role.name.as_str())]))
            })
        }),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "applicable_roles",
        oid: 13_011,
        columns: &[("grantee", S::Name), ("role_name", S::Name), ("is_grantable", S::Text)],
        rows: Rows::Computed(|info| {
            per_role(info, |roles, role| {
                let own = role.member_of.iter().filter(|_| info.env.rights.is_member(role.id));
                let row = |(of, option): (&u64, &bool)| {
                    vec![text(role.name.as_str()), text(roles.name(*of)), yes_or_no(*option)]
                };
                own.map(row).collect()
            })
        }),
    },
];

fn per_role(info: &SessionInfo, rows: impl Fn(&Roles, &RoleDesc) -> Vec<Row>) -> Result<Vec<Row>> {
    let Some(catalog) = &info.env.catalog else { return Ok(Vec::new()) };
    Ok(catalog.roles.with_predefined().flat_map(|role| rows(&catalog.roles, role)).collect())
}

/// Returns the defaults that a role has in all databases.
fn config(role: &RoleDesc) -> Datum {
    role.defaults.get(&0).map_or(Datum::Null, |it| settings(&it.values))
}

fn valid_until(role: &RoleDesc) -> Datum {
    role.valid_until.map_or(Datum::Null, |it| Datum::TimestampTz(it.into()))
}

/// Returns the columns of `pg_roles` up to `rolvaliduntil`.
fn attributes(roles: &Roles, role: &RoleDesc) -> Row {
    let is_admin = roles.is_admin(role.id);
    let (create_role, create_db) = (is_admin || role.create_role, is_admin || role.create_db);
    let mut row = vec![oid(role_oid(role.id)), text(role.name.as_str())];
    row.extend(
        [is_admin, create_role, create_db, role.can_login, true, false, role.bypasses_row_security]
            .map(Datum::Bool),
    );
    row.extend([int(role.connection_limit.map_or(-1, i64::from)), valid_until(role)]);
    row
}

/// Returns the [`attributes`] of `pg_database_owner`, if the dialect lists it.
fn database_owner(info: &SessionInfo) -> Option<Row> {
    let mut row = vec![oid(DATABASE_OWNER_OID), text(DATABASE_OWNER)];
    row.extend([false, false, false, false, true, false, false].map(Datum::Bool));
    row.extend([int(-1), Datum::Null]);
    lists_database_owner(&info.env.catalog.as_ref()?.roles, info.env.dialect).then_some(row)
}

fn user(roles: &Roles, role: &RoleDesc) -> Row {
    let is_admin = roles.is_admin(role.id);
    let mut row = vec![text(role.name.as_str()), oid(role_oid(role.id))];
    row.extend(
        [is_admin || role.create_db, is_admin, false, role.bypasses_row_security].map(Datum::Bool),
    );
    row.extend([text(HIDDEN_PASSWORD), valid_until(role), config(role)]);
    row
}

/// Returns the rows of `crdb_internal.audit_settings`.
pub(super) fn audit_settings(info: &SessionInfo) -> Vec<Row> {
    let Some(catalog) = &info.env.catalog else { return Vec::new() };
    let roles = catalog.roles.by_id(PUBLIC_ROLE).into_iter().chain(catalog.roles.all());
    let roles = roles.filter_map(|it| Some(("role", it.audited?, it.name.clone())));
    let objects = catalog.databases().flat_map(|it| catalog.objects(it.id)).filter_map(|object| {
        let it = catalog.object(object)?;
        Some((it.noun(), it.acl.audited?, catalog.full_object_name(object)?))
    });
    let row = |(kind, it, name): (&str, Audited, String)| {
        vec![text(kind), text(name), Datum::Bool(it.reads), Datum::Bool(it.writes)]
    };
    roles.chain(objects).map(row).collect()
}

/// Returns the rows of SHOW USERS and SHOW ROLES.
pub(super) fn show_rows(info: &SessionInfo) -> Result<Vec<Row>> {
    per_role(info, |roles, role| {
        if is_predefined(role.id) {
            return Vec::new();
        }
        let flags = [
            (role.bypasses_row_security, "BYPASSRLS"),
            (role.create_db, "CREATEDB"),
            (role.create_role, "CREATEROLE"),
            (!role.can_login, "NOLOGIN"),
        ];
        let flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, word)| text(word));
        let until = role.valid_until.map(|micros| {
            let time = Datum::TimestampTz(micros.into()).to_text(S::TimestampTz, &info.env.format);
            text(format!("VALID UNTIL={time}"))
        });
        let limit = role.connection_limit.map(|it| text(format!("CONNECTION LIMIT={it}")));
        let parents = role.member_of.keys();
        let mut parents: Vec<String> = parents.map(|of| roles.name(*of)).collect();
        parents.sort();
        vec![vec![
            text(role.name.as_str()),
            Datum::array(S::Text, flags.chain(until).chain(limit).collect()),
            Datum::array(S::Text, parents.into_iter().map(text).collect()),
        ]]
    })
}
