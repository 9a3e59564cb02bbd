//! SHOW GRANTS, and the catalog tables about privileges.

use std::collections::{BTreeMap, BTreeSet};

use crdb_sql_catalog::acl::{AclEntry, DefaultGrant, Held, ObjectKind, SELECT, USAGE, mask_of};
use crdb_sql_catalog::column_acl::OF_COLUMN;
use crdb_sql_catalog::role::{
    PUBLIC_ROLE, RoleId, Roles, role_oid, system_mask, system_privileges,
};
use crdb_sql_catalog::{CatalogData, Need, Object, ObjectInfo};
use crdb_sql_plan::analyze::{grant_objects, undefined_database};
use crdb_sql_plan::physical::Column;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{GrantTarget, Ident, ShowGrants, ShownGrants};
use crdb_value::system_names::INFORMATION_SCHEMA;
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::acl::acl_item;
use super::pg_catalog::table;
use super::virtual_table::{Key, Listing, Rows, VirtualTable, oid, text, yes_or_no};

const TABLE_PRIVILEGES: &[(&str, S)] = &[
    ("grantor", S::Name),
    ("grantee", S::Name),
    ("table_catalog", S::Name),
    ("table_schema", S::Name),
    ("table_name", S::Name),
    ("privilege_type", S::Text),
    ("is_grantable", S::Text),
    ("with_hierarchy", S::Text),
];

pub(super) const TABLES: &[VirtualTable] = &[
    table(
        826,
        "pg_default_acl",
        &[
            ("oid", S::Oid),
            ("defaclrole", S::Oid),
            ("defaclnamespace", S::Oid),
            ("defaclobjtype", S::QChar),
            ("defaclacl", S::Array(&S::Text)),
        ],
        |info| Ok(default_acls(info)),
    ),
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "table_privileges",
        oid: 13_012,
        columns: TABLE_PRIVILEGES,
        rows: Rows::Listed(&[("table_name", Key::Name)], |it| table_privileges(it, true)),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "role_table_grants",
        oid: 13_013,
        columns: TABLE_PRIVILEGES,
        rows: Rows::Listed(&[("table_name", Key::Name)], |it| table_privileges(it, false)),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "column_privileges",
        oid: 13_015,
        columns: &[
            ("grantor", S::Name),
            ("grantee", S::Name),
            ("table_catalog", S::Name),
            ("table_schema", S::Name),
            ("table_name", S::Name),
            ("column_name", S::Name),
            ("privilege_type", S::Text),
            ("is_grantable", S::Text),
        ],
        rows: Rows::Listed(&[("table_name", Key::Name)], column_privileges),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "usage_privileges",
        oid: 13_014,
        columns: &[
            ("grantor", S::Name),
            ("grantee", S::Name),
            ("object_catalog", S::Name),
            ("object_schema", S::Name),
            ("object_name", S::Name),
            ("object_type", S::Text),
            ("privilege_type", S::Text),
            ("is_grantable", S::Text),
        ],
        rows: Rows::Listed(&[("object_name", Key::Name)], usage_privileges),
    },
];

/// Returns the rows of `pg_default_acl`. The role 0 stands for all roles, except in PostgreSQL's
/// dialect, where each role has its own rows with the complete list of a new object.
fn default_acls(info: &SessionInfo) -> Vec<Row> {
    let Some(catalog) = &info.env.catalog else { return Vec::new() };
    let Some(database) = catalog.database(&info.env.database) else { return Vec::new() };
    let mut lists: BTreeMap<(RoleId, u32, bool), Vec<AclEntry>> = BTreeMap::new();
    for grant in &database.access.default_grants {
        let mut add = |creator, schema| {
            let list = lists.entry((creator, schema, grant.on_sequences)).or_default();
            list.push(AclEntry { grantee: grant.grantee, grantor: creator, held: grant.held });
        };
        if !info.env.dialect.rules().has_postgres_catalogs {
            add(grant.creator, grant.scope.map_or(0, |id| catalog.schema_oid(id)));
            continue;
        }
        let schema = catalog.schema_oid(grant.scope.unwrap_or(database.id));
        let roles = catalog.roles.all().filter(|it| [it.id, PUBLIC_ROLE].contains(&grant.creator));
        roles.for_each(|role| add(role.id, schema));
    }
    let rows = (1..).zip(lists).map(|(number, ((creator, schema, on_sequences), mut entries))| {
        let kind = if on_sequences { ObjectKind::Sequence } else { ObjectKind::Table };
        // The list for one schema has only what it adds.
        if info.env.dialect.rules().has_postgres_catalogs && schema == 0 {
            let place = (database.id, DefaultGrant::ALL_SCHEMAS);
            entries = database.access.new_acl(place, kind, creator).entries(kind).into_owned();
        }
        let kind = text(if on_sequences { "S" } else { "r" });
        let items = entries.iter().map(|it| acl_item(&catalog.roles, it)).collect();
        vec![oid(number), oid(role_oid(creator)), oid(schema), kind, Datum::array(S::Text, items)]
    });
    rows.collect()
}

/// Lists the entries of a relation that the user has granted or holds, each with the leading
/// columns of its rows in `information_schema`.
fn own_entries(listing: &Listing<'_>, relation: u64, with_public: bool) -> Vec<(Row, Held)> {
    own_entries_with(listing, relation, &[], with_public)
}

/// Like [`own_entries`], with `more` entries.
fn own_entries_with(
    listing: &Listing<'_>,
    relation: u64,
    more: &[AclEntry],
    with_public: bool,
) -> Vec<(Row, Held)> {
    let Some(object) = listing.catalog.object(Object::Relation(relation)) else {
        return Vec::new();
    };
    let (roles, rights) = (&listing.catalog.roles, &listing.info.env.rights);
    let is_own = |it: &&AclEntry| match it.grantee {
        PUBLIC_ROLE if with_public => true,
        PUBLIC_ROLE => rights.is_member(it.grantor),
        grantee => rights.is_member(grantee) || rights.is_member(it.grantor),
    };
    let row = |it: &AclEntry| {
        let grantee =
            if it.grantee == PUBLIC_ROLE { "PUBLIC".to_owned() } else { roles.name(it.grantee) };
        let names = [text(roles.name(it.grantor)), text(grantee)];
        let row = names.into_iter().chain([
            listing.database(),
            listing.schema(object.schema),
            text(object.name),
        ]);
        (row.collect(), with_owner_options(object, it))
    };
    object.acl.entries(object.kind).iter().chain(more).filter(is_own).map(row).collect()
}

/// Lists the privileges on each column, including those on its table.
fn column_privileges(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in listing.tables_and_views() {
        for (_, column) in table.shown_columns(listing.dialect()) {
            let mut merged: Vec<(Row, Held)> = Vec::new();
            let granted = table.acl.column_entries(column.id);
            for (names, held) in own_entries_with(listing, table.id, granted, true) {
                match merged.iter_mut().find(|(known, _)| *known == names) {
                    Some((_, known)) => *known = known.union(held),
                    None => merged.push((names, held)),
                }
            }
            for (names, held) in merged {
                let listed = held.listed().filter(|(it, _)| mask_of(*it) & OF_COLUMN != 0);
                rows.extend(listed.map(|(it, grantable)| {
                    let rest = [text(column.name.as_str()), text(it.name()), yes_or_no(grantable)];
                    [&names[..], &rest].concat()
                }));
            }
        }
    }
    rows
}

fn with_owner_options(object: ObjectInfo<'_>, entry: &AclEntry) -> Held {
    let is_owner = entry.grantee == object.acl.owner();
    if is_owner { Held::with_option(entry.held.privileges) } else { entry.held }
}

fn table_privileges(listing: &Listing<'_>, with_public: bool) -> Vec<Row> {
    let mut rows = Vec::new();
    for (names, held) in
        listing.tables_and_views().flat_map(|it| own_entries(listing, it.id, with_public))
    {
        rows.extend(held.listed().map(|(privilege, grantable)| {
            let is_select = mask_of(privilege) == SELECT;
            [&names[..], &[text(privilege.name()), yes_or_no(grantable), yes_or_no(is_select)]]
                .concat()
        }));
    }
    rows
}

fn usage_privileges(listing: &Listing<'_>) -> Vec<Row> {
    let entries = listing.sequences.iter().flat_map(|it| own_entries(listing, it.id, true));
    let rows = entries.filter(|(_, held)| held.privileges & USAGE != 0).map(|(mut row, held)| {
        row.extend([text("SEQUENCE"), text("USAGE"), yes_or_no(held.grantable & USAGE != 0)]);
        row
    });
    rows.collect()
}

/// Returns the columns of SHOW GRANTS that name the object.
fn object_columns(on: &ShownGrants) -> &'static [&'static str] {
    match on {
        ShownGrants::Everything => &["database_name", "schema_name", "object_name", "object_type"],
        ShownGrants::Objects(GrantTarget::Databases(_)) => &["database_name"],
        ShownGrants::Objects(GrantTarget::Schemas(_)) => &["database_name", "schema_name"],
        ShownGrants::Objects(_) => &["database_name", "schema_name", "table_name"],
        ShownGrants::Roles(_) | ShownGrants::System => &[],
    }
}

pub(super) fn columns(show: &ShowGrants) -> Vec<Column> {
    let (names, flag) = match show.on {
        ShownGrants::Roles(_) => (["role_name", "member"], "is_admin"),
        _ => (["grantee", "privilege_type"], "is_grantable"),
    };
    let texts = object_columns(&show.on).iter().chain(&names).map(|it| Column::new(*it, S::Text));
    texts.chain([Column::new(flag, S::Bool)]).collect()
}

/// Returns the rows of SHOW GRANTS. `FOR` includes what the named roles inherit.
pub(super) fn rows(
    info: &SessionInfo,
    catalog: &CatalogData,
    show: &ShowGrants,
) -> Result<Vec<Row>> {
    let roles = &catalog.roles;
    let ids = |names: &[Ident]| -> Result<Vec<RoleId>> {
        names.iter().map(|name| roles.grantee(&name.value)).collect()
    };
    let wanted: BTreeSet<RoleId> =
        ids(&show.grantees)?.into_iter().flat_map(|role| roles.inherited(role)).collect();
    let is_wanted = |role: RoleId| wanted.is_empty() || wanted.contains(&role);
    let grantees = roles.all().chain(roles.by_id(PUBLIC_ROLE)).filter(|it| is_wanted(it.id));
    let (database, mut rows) = (&info.env.database, Vec::new());
    let objects = match &show.on {
        ShownGrants::Roles(names) => {
            let of = ids(names)?;
            for member in grantees {
                for (role, option) in
                    member.member_of.iter().filter(|it| of.is_empty() || of.contains(it.0))
                {
                    let names = [text(roles.name(*role)), text(member.name.as_str())];
                    rows.push(names.into_iter().chain([Datum::Bool(*option)]).collect());
                }
            }
            return Ok(rows);
        }
        ShownGrants::System => {
            for role in grantees {
                rows.extend(system_privileges(role.system).map(|it| {
                    let grantable = role.system_grantable & system_mask(it) != 0;
                    vec![text(role.name.as_str()), text(it.name()), Datum::Bool(grantable)]
                }));
            }
            return Ok(rows);
        }
        ShownGrants::Objects(target) => grant_objects(catalog, &info.env.path, target)?,
        ShownGrants::Everything => {
            let found = catalog.database(database).ok_or_else(|| undefined_database(database))?;
            catalog.objects(found.id).collect()
        }
    };
    let visible = objects.into_iter().filter(|it| info.env.rights.allows(Need::Visible(*it)));
    let found =
        visible.filter_map(|it| catalog.object(it)).filter(|it| it.kind != ObjectKind::Type);
    for object in found.filter(|it| !info.env.path.is_foreign(catalog, it.schema)) {
        let mut names = object_names(catalog, object);
        names.truncate(object_columns(&show.on).len());
        let grants = object_grants(roles, object, &is_wanted);
        rows.extend(grants.into_iter().map(|grant| [names.clone(), grant].concat()));
    }
    Ok(rows)
}

fn object_names(catalog: &CatalogData, object: ObjectInfo<'_>) -> Row {
    let is_relation = matches!(object.kind, ObjectKind::Table | ObjectKind::Sequence);
    let names = [
        catalog.database_by_id(object.database).map(|it| it.name.as_str()),
        (object.kind != ObjectKind::Database).then(|| catalog.schema_name(object.schema)),
        is_relation.then_some(object.name),
        Some(object.kind.noun()),
    ];
    names.map(|name| name.map_or(Datum::Null, text)).into()
}

/// Returns the last three columns of SHOW GRANTS for an object, in the order of the grantees.
fn object_grants(
    roles: &Roles,
    object: ObjectInfo<'_>,
    is_wanted: &dyn Fn(RoleId) -> bool,
) -> Vec<Row> {
    let mut grantees: BTreeMap<String, Held> = BTreeMap::new();
    for entry in object.acl.entries(object.kind).iter().filter(|it| is_wanted(it.grantee)) {
        let held = grantees.entry(roles.name(entry.grantee)).or_default();
        *held = held.union(with_owner_options(object, entry));
    }
    let (all, mut rows) = (object.kind.all(), Vec::new());
    for (grantee, held) in grantees {
        let row = |name: &str, grantable| {
            vec![text(grantee.as_str()), text(name), Datum::Bool(grantable)]
        };
        if held.privileges == all && [0, all].contains(&held.grantable) {
            rows.push(row("ALL", held.grantable == all));
        } else {
            rows.extend(
                held.listed().map(|(privilege, grantable)| row(privilege.name(), grantable)),
            );
        }
    }
    rows
}
