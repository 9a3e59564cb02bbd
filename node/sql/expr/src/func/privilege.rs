//! The functions that ask about privileges and roles, such as `has_table_privilege`.

use std::sync::Arc;

use crdb_sql_catalog::acl::{Held, ObjectKind, SELECT, USAGE, mask_of};
use crdb_sql_catalog::role::{
    DATABASE_OWNER, DATABASE_OWNER_OID, PUBLIC_ROLE, RoleId, lists_database_owner, undefined_role,
};
use crdb_sql_catalog::{
    CatalogData, Need, Object, Rights, SchemaRef, split_relation_name, truncated_name,
    undefined_schema,
};
use crdb_sqlfront::ast::Privilege;
use crdb_value::system_names::{CRDB_INTERNAL, PG_CATALOG, PUBLIC};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{OID, TEXT};
use super::builtin::{Arg, Builtin};
use super::catalog::oid_at;
use crate::EvalCtx;

/// The arguments of a function: an optional user, then objects, then privileges.
struct Inquiry<'a> {
    ctx: &'a EvalCtx<'a>,
    catalog: &'a Arc<CatalogData>,
    rights: Rights,
    objects: &'a [Datum],
    privileges: &'a str,
}

fn as_oid(value: &Datum) -> u32 {
    oid_at(std::slice::from_ref(value))
}

/// Returns the catalog that decides privileges, which is the current one even in a historical read.
fn current_catalog<'a>(ctx: &'a EvalCtx<'_>) -> Result<&'a Arc<CatalogData>> {
    let catalog = ctx.env.rights.catalog().or(ctx.env.catalog.as_ref());
    catalog.ok_or_else(|| SqlError::internal("a function was called without a catalog"))
}

fn role_id(ctx: &EvalCtx<'_>, role: &Datum) -> Result<RoleId> {
    let catalog = current_catalog(ctx)?;
    match (role.as_str(), as_oid(role)) {
        (Some(DATABASE_OWNER), _) | (None, DATABASE_OWNER_OID)
            if lists_database_owner(&catalog.roles, ctx.env.dialect) =>
        {
            let database = catalog.database(&ctx.env.database);
            database
                .map(|it| it.access.database.owner())
                .ok_or_else(|| undefined_role(DATABASE_OWNER))
        }
        (Some(name), _) => catalog.roles.grantee(truncated_name(name, ctx.env.dialect)),
        (None, 0) => Ok(PUBLIC_ROLE),
        (None, oid) => Ok(oid.into()),
    }
}

/// Evaluates a function with `objects` arguments that name its object. `answer` returns `None` for
/// an unknown OID.
fn inquire(
    ctx: &EvalCtx<'_>,
    args: &[Datum],
    objects: usize,
    answer: fn(&Inquiry<'_>) -> Result<Option<bool>>,
) -> Result<Datum> {
    let catalog = current_catalog(ctx)?;
    let Some((privileges, rest)) = args.split_last() else { return Ok(Datum::Null) };
    let (user, objects) = rest.split_at(rest.len().saturating_sub(objects));
    let rights = match user.first() {
        Some(user) => Rights::of(catalog, role_id(ctx, user)?),
        None => ctx.env.rights.clone(),
    };
    let privileges = privileges.as_str().unwrap_or_default();
    let inquiry = Inquiry { ctx, catalog, rights, objects, privileges };
    Ok(answer(&inquiry)?.map_or(Datum::Null, Datum::Bool))
}

impl Inquiry<'_> {
    fn object(&self) -> &Datum {
        self.objects.first().unwrap_or(&Datum::Null)
    }

    /// Whether `has` holds for any listed keyword, given whether it has `WITH ... OPTION`.
    fn any(&self, has: impl Fn(&str, bool) -> Option<bool>) -> Result<Option<bool>> {
        let mut found = false;
        for item in self.privileges.split(',') {
            let upper = item.trim().to_ascii_uppercase();
            let plain = upper.strip_suffix(" WITH GRANT OPTION");
            let plain = plain.or_else(|| upper.strip_suffix(" WITH ADMIN OPTION"));
            found |= has(plain.unwrap_or(&upper), plain.is_some()).ok_or_else(|| {
                let message = format!("unrecognized privilege type: \"{}\"", item.trim());
                SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            })?;
        }
        Ok(Some(found))
    }

    fn holds(&self, kind: ObjectKind, held: Held) -> Result<Option<bool>> {
        self.any(|word, with_option| {
            let privilege = Privilege::find(if word == "TEMP" { "TEMPORARY" } else { word })?;
            let mask = Some(mask_of(privilege)).filter(|mask| mask & kind.all() != 0)?;
            Some(mask & if with_option { held.grantable } else { held.privileges } != 0)
        })
    }

    /// Returns what every user holds on a built-in object, or everything for an admin.
    fn built_in(&self, privileges: u32) -> Held {
        self.rights.held(Object::Relation(0)).union(Held { privileges, grantable: 0 })
    }

    fn relation_oid(&self) -> Result<u32> {
        Ok(as_oid(&match self.object().as_str() {
            Some(name) => Datum::decode_text(S::Regclass, name, &self.ctx.env.format)?,
            None => self.object().clone(),
        }))
    }
}

fn table(inquiry: &Inquiry<'_>) -> Result<Option<bool>> {
    let oid = inquiry.relation_oid()?;
    let object = Object::Relation(oid.into());
    if inquiry.catalog.object(object).is_some() {
        return inquiry.holds(ObjectKind::Table, inquiry.rights.held(object));
    }
    let Some(names) = &inquiry.ctx.env.format.names else { return Ok(None) };
    let Some(name) = names.relation_name(oid) else { return Ok(None) };
    let name = split_relation_name(&name, inquiry.ctx.env.dialect).pop().unwrap_or_default();
    let is_in = |schema: &&str| names.relation_oid(&format!("{schema}.{name}")) == Some(oid);
    let schema = [PG_CATALOG, CRDB_INTERNAL].into_iter().find(is_in);
    let need = schema.and_then(|schema| Need::of_virtual_table(schema, &name));
    let is_readable = inquiry.catalog.shown_index(oid).is_none()
        && need.is_none_or(|need| inquiry.rights.allows(need));
    inquiry.holds(ObjectKind::Table, inquiry.built_in(if is_readable { SELECT } else { 0 }))
}

/// Answers for the column that is the second object or, without one, for any column.
fn column(inquiry: &Inquiry<'_>) -> Result<Option<bool>> {
    let Some(found) = inquiry.catalog.table_by_id(inquiry.relation_oid()?.into()) else {
        return table(inquiry);
    };
    let mut columns = found.columns.iter().filter(|it| it.is_public());
    let column = match inquiry.objects.get(1) {
        Some(Datum::Text(name)) => Some(columns.find(|it| it.name == **name).ok_or_else(|| {
            let message =
                format!("column \"{name}\" of relation \"{}\" does not exist", found.name);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?),
        Some(Datum::Int(number)) => {
            let has_number = |id| usize::try_from(*number) == Ok(found.column_number(id));
            let Some(column) = columns.find(|it| has_number(it.id)) else { return Ok(None) };
            Some(column)
        }
        _ => None,
    };
    inquiry
        .holds(ObjectKind::Table, inquiry.rights.held_on_column(found.id, column.map(|it| it.id)))
}

fn row_security_active(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (catalog, rights) = (current_catalog(ctx)?, ctx.env.rights.clone());
    let inquiry = Inquiry { ctx, catalog, rights, objects: args, privileges: "" };
    Ok(Datum::Bool(inquiry.rights.policies(inquiry.relation_oid()?.into()).is_some()))
}

fn sequence(inquiry: &Inquiry<'_>) -> Result<Option<bool>> {
    let object = Object::Relation(inquiry.relation_oid()?.into());
    match inquiry.catalog.object(object) {
        Some(found) if found.kind == ObjectKind::Sequence => {
            inquiry.holds(found.kind, inquiry.rights.held(object))
        }
        Some(found) => {
            let message = format!("\"{}\" is not a sequence", found.name);
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
        None => Ok(None),
    }
}

fn database(inquiry: &Inquiry<'_>) -> Result<Option<bool>> {
    let found = match inquiry.object().as_str() {
        Some(name) => Some(inquiry.catalog.database(name).ok_or_else(|| {
            let message = format!("database \"{name}\" does not exist");
            SqlError::new(SqlState::INVALID_CATALOG_NAME, message)
        })?),
        None => inquiry.catalog.database_by_id(as_oid(inquiry.object()).into()),
    };
    let Some(found) = found else { return Ok(None) };
    inquiry.holds(ObjectKind::Database, inquiry.rights.held(Object::Database(found.id)))
}

fn schema(inquiry: &Inquiry<'_>) -> Result<Option<bool>> {
    let (catalog, path) = (inquiry.catalog, &inquiry.ctx.env.path);
    let found = match inquiry.object().as_str() {
        Some(name) => {
            Some(path.schema(catalog, &path.database, name).ok_or_else(|| undefined_schema(name))?)
        }
        None => path.schema_with_oid(catalog, as_oid(inquiry.object())),
    };
    let held = match found {
        Some(SchemaRef::Stored(id)) => inquiry.rights.held(Object::Schema(id)),
        Some(SchemaRef::BuiltIn(_)) => inquiry.built_in(USAGE),
        None => return Ok(None),
    };
    inquiry.holds(ObjectKind::Schema, held)
}

fn role(inquiry: &Inquiry<'_>) -> Result<Option<bool>> {
    let (rights, role) = (&inquiry.rights, role_id(inquiry.ctx, inquiry.object())?);
    if role == PUBLIC_ROLE {
        return Err(undefined_role(PUBLIC));
    }
    inquiry.any(|word, with_option| {
        let holds = if with_option { rights.administers(role) } else { rights.is_member(role) };
        ["MEMBER", "USAGE", "SET"].contains(&word).then_some(holds)
    })
}

/// Declares each function in two forms, without and with a leading user.
macro_rules! inquiries {
    ($($name:literal($($object:expr),*) $count:literal => $answer:ident,)*) => {
        &[
            Builtin::new("pg_get_userbyid", &[OID], S::Name, |ctx, args| {
                let id = Some(oid_at(args).into()).filter(|id| *id != PUBLIC_ROLE);
                let found = current_catalog(ctx)?.roles.by_id(id.unwrap_or(0));
                let unknown = || match oid_at(args) {
                    DATABASE_OWNER_OID => DATABASE_OWNER.to_owned(),
                    oid => format!("unknown (OID={oid})"),
                };
                Ok(Datum::text(found.map_or_else(unknown, |role| role.name.clone())))
            })
            .stable(),
            Builtin::new("row_security_active", &[Arg::Any], S::Bool, row_security_active).stable(),
            $(
                Builtin::new($name, &[$($object,)* TEXT], S::Bool, |ctx, args| {
                    inquire(ctx, args, $count, $answer)
                })
                .stable(),
                Builtin::new($name, &[Arg::Any, $($object,)* TEXT], S::Bool, |ctx, args| {
                    inquire(ctx, args, $count, $answer)
                })
                .stable(),
            )*
        ]
    };
}

pub(super) const TABLE: &[Builtin] = inquiries! {
    "has_table_privilege"(Arg::Any) 1 => table,
    "has_any_column_privilege"(Arg::Any) 1 => column,
    "has_column_privilege"(Arg::Any, Arg::Any) 2 => column,
    "has_sequence_privilege"(Arg::Any) 1 => sequence,
    "has_database_privilege"(Arg::Any) 1 => database,
    "has_schema_privilege"(Arg::Any) 1 => schema,
    "pg_has_role"(Arg::Any) 1 => role,
};
