//! The functions with which dumps read comments and privileges, and share a snapshot.

use crdb_sql_catalog::class;
use crdb_sql_catalog::role::{DATABASE_OWNER, DATABASE_OWNER_OID, PUBLIC_ROLE, role_oid};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{INT, OID, TEXT};
use super::builtin::{Arg, Builtin, int_at, str_at};
use super::catalog::oid_at;
use crate::{EvalCtx, VarChange};

/// Returns the comment on an object or on a column of it. Without a class, any object matches.
fn description(ctx: &EvalCtx<'_>, oid: u32, class: Option<u32>, column: i64) -> Option<Datum> {
    let catalog = ctx.env.catalog.as_ref()?;
    let column = usize::try_from(column).ok()?;
    let mut all = catalog.descriptions_of(catalog.database(&ctx.env.database)?, oid);
    let found = all.find(|it| it.column == column && class.is_none_or(|class| class == it.class));
    found.map(|it| Datum::text(it.text))
}

fn object_description(ctx: &EvalCtx<'_>, args: &[Datum]) -> Option<Datum> {
    let class = match str_at(args, 1) {
        "pg_class" => class::RELATION,
        "pg_constraint" => class::CONSTRAINT,
        "pg_extension" => class::EXTENSION,
        "pg_type" => class::TYPE,
        "pg_namespace" => class::NAMESPACE,
        _ => return None,
    };
    description(ctx, oid_at(args), Some(class), 0)
}

fn shared_description(ctx: &EvalCtx<'_>, args: &[Datum]) -> Option<Datum> {
    let catalog = ctx.env.catalog.as_ref().filter(|_| str_at(args, 1) == "pg_database")?;
    catalog.database_by_id(oid_at(args).into())?.comments.database.as_deref().map(Datum::text)
}

/// Implements `acldefault`: the privileges on a new object of a kind, which a NULL list stands for.
fn default_acl(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (of_public, of_owner) = match str_at(args, 0) {
        "c" => ("", ""),
        "r" => ("", "arwdDxt"),
        "s" => ("", "rwU"),
        "d" => ("Tc", "CTc"),
        "f" => ("X", "X"),
        "l" | "T" => ("U", "U"),
        "L" => ("", "rw"),
        "n" => ("", "UC"),
        "p" => ("", "sA"),
        "t" => ("", "C"),
        "F" | "S" => ("", "U"),
        other => {
            let message = format!("unrecognized objtype abbreviation: {other}");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let oid = int_at(args, 1);
    let roles = ctx.env.catalog.as_ref().map(|it| &it.roles);
    let owner = roles.and_then(|roles| {
        let role =
            roles.all().find(|it| it.id != PUBLIC_ROLE && i64::from(role_oid(it.id)) == oid)?;
        Some(roles.acl_name(role.id))
    });
    let owner = owner.unwrap_or_else(|| match oid == i64::from(DATABASE_OWNER_OID) {
        true => DATABASE_OWNER.to_owned(),
        false => oid.to_string(),
    });
    let items = [("", of_public), (owner.as_str(), of_owner)].into_iter();
    let items = items.filter(|(_, letters)| !letters.is_empty());
    let items = items.map(|(grantee, letters)| Datum::text(format!("{grantee}={letters}/{owner}")));
    Ok(Datum::array(S::Text, items.collect()))
}

/// Implements `pg_export_snapshot`. The identifier is a timestamp for AS OF SYSTEM TIME.
fn export_snapshot(ctx: &EvalCtx<'_>, _: &[Datum]) -> Result<Datum> {
    let at = ctx.env.transaction_identity().timestamp;
    let mut changes = ctx.env.changes.lock();
    if changes.iter().all(|it| it.name != VarChange::SNAPSHOT) {
        changes.push(VarChange { name: VarChange::SNAPSHOT.to_owned(), value: None, local: true });
    }
    Ok(Datum::text(format!("{}.{:010}", at.wall_nanos, at.logical)))
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("obj_description", &[OID], S::Text, |c, a| {
        Ok(description(c, oid_at(a), None, 0).unwrap_or_default())
    })
    .stable(),
    Builtin::new("obj_description", &[OID, TEXT], S::Text, |c, a| {
        Ok(object_description(c, a).unwrap_or_default())
    })
    .stable(),
    Builtin::new("col_description", &[OID, INT], S::Text, |c, a| {
        Ok(description(c, oid_at(a), Some(class::RELATION), int_at(a, 1)).unwrap_or_default())
    })
    .stable(),
    Builtin::new("shobj_description", &[OID, TEXT], S::Text, |c, a| {
        Ok(shared_description(c, a).unwrap_or_default())
    })
    .stable(),
    Builtin::new("acldefault", &[Arg::T(S::QChar), OID], S::Array(&S::Text), default_acl).stable(),
    Builtin::new("pg_export_snapshot", &[], S::Text, export_snapshot).volatile(),
];
