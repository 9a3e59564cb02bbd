//! System information, catalog, array and id generation functions.

use crdb_sql_catalog::regions::{Regions, no_regions_error};
use crdb_value::{Datum, Decimal, Result, SqlError, SqlState, SqlType as S, TypeSpec};

use super::builtin::t::{BOOL, INT, INT8, NUM, OID, TEXT};
use super::builtin::{
    Arg, Builtin, Ret, array_at, bool_at, decimal_at, int_at, length, str_at, text,
};
use super::catalog::{
    constraint_text, expression_text, index_text, oid_at, partition_ancestors,
    partition_constraint_text, partition_key_text, rule_text, serial_sequence, table_is_visible,
    type_is_visible, user_type_text, view_text,
};
use super::version::{postgres_version_text, version_text};
use crate::{EvalCtx, VarChange};

fn format_type(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some(oid) = args.first().filter(|d| !d.is_null()) else { return Ok(Datum::Null) };
    let oid = u32::try_from(int_at(std::slice::from_ref(oid), 0)).unwrap_or(0);
    let typmod = match args.get(1) {
        Some(Datum::Int(v)) => i32::try_from(*v).unwrap_or(-1),
        _ => -1,
    };
    let is_unlimited = typmod < 0 && args.get(1).is_some_and(|it| !it.is_null());
    let has_length = typmod >= 0 && ctx.env.dialect.rules().has_postgres_catalogs;
    text(match S::from_oid(oid) {
        // A bare `character` would mean `character(1)`.
        Some(S::Bpchar) if is_unlimited => "bpchar".to_owned(),
        Some(S::Bit) if is_unlimited => "\"bit\"".to_owned(),
        Some(S::Array(S::Bpchar)) if is_unlimited => "bpchar[]".to_owned(),
        // PostgreSQL has no `text(n)` for CockroachDB's `STRING(n)`.
        Some(S::Text) if has_length => TypeSpec::new(S::Varchar, typmod).format_name(),
        Some(S::Array(S::Text)) if has_length => {
            TypeSpec::new(S::Array(&S::Varchar), typmod).format_name()
        }
        Some(ty) => TypeSpec::new(ty, typmod).format_name(),
        None => user_type_text(ctx, oid).unwrap_or_else(|| "???".to_owned()),
    })
}

fn current_setting(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let name = str_at(args, 0).to_ascii_lowercase();
    let changes = ctx.env.changes.lock();
    let set = changes.iter().rev().find(|change| change.name == name);
    if let Some(value) = set.and_then(|change| change.value.as_deref()) {
        return text(ctx.env.vars.shown(&name, value));
    }
    match ctx.env.variable(&name) {
        Ok(value) => text(ctx.env.vars.shown(&name, value)),
        Err(_) if ctx.env.is_detached && name.contains('.') => {
            Err(detached_error("custom variables"))
        }
        Err(_) if args.len() > 1 && bool_at(args, 1) => Ok(Datum::Null),
        Err(error) => Err(error),
    }
}

/// Returns the error for a job that reads a part of its statement's session.
fn detached_error(what: &str) -> SqlError {
    SqlError::unsupported(format!("reading {what} while existing rows are converted or validated"))
        .with_hint("Write the value as a constant, or add the constraint as NOT VALID.")
}

fn user_name(ctx: &EvalCtx<'_>, name: &str) -> Result<Datum> {
    if ctx.env.has_user() { text(name) } else { Err(detached_error("the user's name")) }
}

/// Implements `set_config`, the function form of SET.
fn set_config(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [Datum::Text(name), value, local] = args else {
        return Err(SqlError::new(SqlState::NULL_NOT_ALLOWED, "SET requires parameter name"));
    };
    let name = name.to_ascii_lowercase();
    let value = match value.as_str() {
        Some(value) => Some(ctx.env.vars.check(&name, value)?),
        None => None,
    };
    value.iter().try_for_each(|value| ctx.env.check_assignment(&name, value))?;
    let shown = text(ctx.env.vars.shown(&name, value.as_deref().unwrap_or_default()));
    let local = local.as_bool() == Some(true);
    ctx.env.changes.lock().push(VarChange { name, value, local });
    shown
}

/// Implements `to_regclass` and its siblings: resolves a name to an OID of type `ty`, or to NULL.
fn to_reg_oid(ctx: &EvalCtx<'_>, ty: S, args: &[Datum]) -> Result<Datum> {
    let name = str_at(args, 0);
    // A cast accepts a numeric OID, but these functions accept only names.
    let is_number = name.trim().parse::<u32>().is_ok();
    let found = Datum::decode_text(ty, name, &ctx.env.format).ok();
    Ok(found.filter(|_| !is_number).unwrap_or_default())
}

/// Formats a byte count in the largest unit in which it is at least 10, rounded.
fn pretty_size(bytes: &Decimal) -> Result<Datum> {
    if !matches!(bytes, Decimal::Finite(_)) {
        return text(format!("{bytes} PB"));
    }
    let number = |it: i64| Decimal::from(it);
    if bytes.abs() < number(10 * 1024) {
        return text(format!("{bytes} bytes"));
    }
    // Count in half units, so that the last division can round.
    let (mut halves, mut unit) = (bytes.abs().div_truncated(&number(512))?, "kB");
    for larger in ["MB", "GB", "TB", "PB"] {
        if halves < number(20 * 1024 - 1) {
            break;
        }
        (halves, unit) = (halves.div_truncated(&number(1024))?, larger);
    }
    let sign = if *bytes < Decimal::zero() { "-" } else { "" };
    text(format!("{sign}{} {unit}", halves.add(&number(1))?.div_truncated(&number(2))?))
}

/// Formats a function's argument types, or its result type.
fn signature(ctx: &EvalCtx<'_>, args: &[Datum], of_arguments: bool) -> Datum {
    let oid = oid_at(args);
    let Some(found) = super::procs::all(ctx.env.dialect).find(|one| one.oid == oid) else {
        return Datum::Null;
    };
    let name = |oid: u32| S::from_oid(oid).map_or_else(|| "\"any\"".to_owned(), S::format_name);
    Datum::text(if of_arguments {
        found.args.into_iter().map(name).collect::<Vec<_>>().join(", ")
    } else {
        name(found.result)
    })
}

fn gateway_region<'a>(c: &EvalCtx<'a>) -> Result<&'a str> {
    c.env.node.region.as_deref().ok_or_else(|| {
        SqlError::new(SqlState::OBJECT_NOT_IN_STATE, "this node has no region")
            .with_hint("Start it with --locality=region=NAME.")
    })
}

/// Returns the regions of the current database.
fn regions<'a>(c: &EvalCtx<'a>) -> Result<&'a Regions> {
    let database = c.env.catalog.as_ref().and_then(|it| it.database(&c.env.database));
    database.and_then(|it| it.regions.as_ref()).ok_or_else(|| no_regions_error(&c.env.database))
}

/// Lists the names of the schemas in the search path.
fn schemas(ctx: &EvalCtx<'_>, implicit: bool) -> Vec<Datum> {
    let (path, Some(catalog)) = (&ctx.env.path, &ctx.env.catalog) else { return Vec::new() };
    let schemas = if implicit { path.schemas() } else { path.explicit() };
    schemas.iter().map(|it| Datum::text(it.name(catalog))).collect()
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("version", &[], S::Text, |c, _| {
        let build_tag = &c.env.node.build_tag;
        text(match c.env.dialect.rules().has_postgres_catalogs {
            true => postgres_version_text(c.env.variable("server_version")?, build_tag),
            false => version_text(build_tag),
        })
    })
    .stable(),
    Builtin::new("crdb_internal.node_executable_version", &[], S::Text, |_, _| {
        text(crdb_settings::Version::newest().to_string())
    })
    .stable(),
    Builtin::new("current_database", &[], S::Name, |c, _| text(c.env.database.as_str())).stable(),
    Builtin::new("current_catalog", &[], S::Name, |c, _| text(c.env.database.as_str())).stable(),
    Builtin::new("current_schema", &[], S::Name, |c, _| {
        Ok(schemas(c, false).into_iter().next().unwrap_or_default())
    })
    .stable(),
    Builtin::new("current_schemas", &[BOOL], S::Name, |c, a| {
        Ok(Datum::array(S::Name, schemas(c, bool_at(a, 0))))
    })
    .returns(Ret::T(S::Array(&S::Name)))
    .stable(),
    Builtin::new("pg_my_temp_schema", &[], S::Oid, |c, _| {
        let schema = c.env.catalog.as_ref().zip(c.env.path.temporary);
        Ok(Datum::Oid(schema.map_or(0, |(catalog, id)| catalog.schema_oid(id))))
    })
    .stable(),
    Builtin::new("pg_is_other_temp_schema", &[OID], S::Bool, |c, a| {
        let mut catalog = c.env.catalog.iter();
        Ok(Datum::Bool(catalog.any(|it| c.env.path.is_foreign(it, oid_at(a).into()))))
    })
    .stable(),
    Builtin::new("current_user", &[], S::Name, |c, _| user_name(c, c.env.current_user())).stable(),
    Builtin::new("session_user", &[], S::Name, |c, _| user_name(c, &c.env.user)).stable(),
    Builtin::new("current_role", &[], S::Name, |c, _| user_name(c, c.env.current_user())).stable(),
    Builtin::new("user", &[], S::Name, |c, _| user_name(c, c.env.current_user())).stable(),
    Builtin::new("current_setting", &[TEXT], S::Text, current_setting).stable(),
    Builtin::new("current_setting", &[TEXT, BOOL], S::Text, current_setting).stable(),
    Builtin::new("set_config", &[TEXT, TEXT, BOOL], S::Text, set_config)
        .non_strict()
        .with_effects(),
    Builtin::new("to_regclass", &[TEXT], S::Regclass, |c, a| to_reg_oid(c, S::Regclass, a))
        .stable(),
    Builtin::new("to_regnamespace", &[TEXT], S::Regnamespace, |c, a| {
        to_reg_oid(c, S::Regnamespace, a)
    })
    .stable(),
    Builtin::new("to_regproc", &[TEXT], S::Regproc, |c, a| to_reg_oid(c, S::Regproc, a)).stable(),
    Builtin::new("to_regprocedure", &[TEXT], S::Regprocedure, |c, a| {
        to_reg_oid(c, S::Regprocedure, a)
    })
    .stable(),
    Builtin::new("to_regtype", &[TEXT], S::Regtype, |c, a| to_reg_oid(c, S::Regtype, a)).stable(),
    Builtin::new("pg_size_pretty", &[INT8], S::Text, |_, a| pretty_size(&int_at(a, 0).into())),
    // CockroachDB uses this for telemetry. It is a no-op here.
    Builtin::new("crdb_internal.increment_feature_counter", &[TEXT], S::Bool, |_, _| {
        Ok(Datum::Bool(true))
    })
    .volatile(),
    Builtin::new("pg_backend_pid", &[], S::Int4, |c, _| {
        Ok(Datum::Int(i64::from(crate::backend_pid(c.env.session_id))))
    })
    .stable(),
    Builtin::new("gen_random_uuid", &[], S::Uuid, |c, _| Ok(Datum::Uuid(c.env.node.random_uuid())))
        .volatile(),
    Builtin::new("uuid_generate_v4", &[], S::Uuid, |c, _| {
        Ok(Datum::Uuid(c.env.node.random_uuid()))
    })
    .volatile(),
    Builtin::new("unique_rowid", &[], S::Int8, |c, _| Ok(Datum::Int(c.env.node.unique_row_id())))
        .volatile(),
    Builtin::new("crdb_internal.node_id", &[], S::Int8, |c, _| {
        Ok(Datum::Int(i64::from(c.env.node.node_id.get())))
    })
    .stable(),
    Builtin::new("gateway_region", &[], S::Text, |c, _| text(gateway_region(c)?)).stable(),
    Builtin::new("default_to_database_primary_region", &[TEXT], S::Text, |c, args| {
        text(regions(c)?.or_primary(args.first().and_then(Datum::as_str)))
    })
    .stable(),
    Builtin::new("crdb_internal.cluster_id", &[], S::Uuid, |c, _| {
        Datum::decode_text(S::Uuid, &c.env.node.cluster_id, &c.env.format)
    })
    .stable(),
    Builtin::new("format_type", &[OID, INT], S::Text, format_type).non_strict().stable(),
    Builtin::new("pg_table_is_visible", &[OID], S::Bool, |c, a| {
        Ok(table_is_visible(c, oid_at(a)).map_or(Datum::Null, Datum::Bool))
    })
    .stable(),
    Builtin::new("pg_type_is_visible", &[OID], S::Bool, |c, a| {
        Ok(type_is_visible(c, oid_at(a)).map_or(Datum::Null, Datum::Bool))
    })
    .stable(),
    Builtin::new("pg_get_ruledef", &[OID], S::Text, rule_text).stable(),
    Builtin::new("pg_get_ruledef", &[OID, BOOL], S::Text, rule_text).stable(),
    Builtin::new("pg_get_viewdef", &[OID], S::Text, view_text).stable(),
    Builtin::new("pg_get_viewdef", &[OID, BOOL], S::Text, view_text).stable(),
    Builtin::new("pg_get_viewdef", &[OID, INT], S::Text, view_text).stable(),
    Builtin::new("pg_get_viewdef", &[TEXT], S::Text, view_text).stable(),
    Builtin::new("pg_get_viewdef", &[TEXT, BOOL], S::Text, view_text).stable(),
    Builtin::new("pg_collation_is_visible", &[OID], S::Bool, |_, a| {
        Ok(crdb_sql_catalog::collation::name(oid_at(a)).map_or(Datum::Null, |_| Datum::Bool(true)))
    }),
    Builtin::new("pg_encoding_to_char", &[INT], S::Name, |_, a| {
        text(if int_at(a, 0) == 6 { "UTF8" } else { "" })
    }),
    Builtin::new("pg_is_in_recovery", &[], S::Bool, |_, _| Ok(Datum::Bool(false))),
    Builtin::new("pg_get_expr", &[TEXT, OID], S::Text, |_, a| text(str_at(a, 0))),
    Builtin::new("pg_get_expr", &[TEXT, OID, BOOL], S::Text, |c, a| Ok(expression_text(c, a)))
        .stable(),
    Builtin::new("pg_function_is_visible", &[OID], S::Bool, |c, a| {
        Ok(super::procs::name_of(oid_at(a), c.env.dialect)
            .map_or(Datum::Null, |_| Datum::Bool(true)))
    }),
    Builtin::new("pg_get_function_result", &[OID], S::Text, |c, a| Ok(signature(c, a, false))),
    Builtin::new("pg_get_function_arguments", &[OID], S::Text, |c, a| Ok(signature(c, a, true))),
    // There are no extended statistics, and tablespaces have no location.
    Builtin::new("pg_get_statisticsobjdef_columns", &[OID], S::Text, |_, _| Ok(Datum::Null)),
    Builtin::new("pg_tablespace_location", &[OID], S::Text, |_, _| text("")),
    Builtin::new("pg_get_serial_sequence", &[TEXT, TEXT], S::Text, serial_sequence).stable(),
    Builtin::new("pg_get_indexdef", &[OID], S::Text, |c, a| {
        Ok(index_text(c, a).unwrap_or_default())
    })
    .stable(),
    Builtin::new("pg_get_indexdef", &[OID, INT, BOOL], S::Text, |c, a| {
        Ok(index_text(c, a).unwrap_or_default())
    })
    .stable(),
    Builtin::new("pg_get_constraintdef", &[OID], S::Text, |c, a| {
        Ok(constraint_text(c, a).unwrap_or_default())
    })
    .stable(),
    Builtin::new("pg_get_constraintdef", &[OID, BOOL], S::Text, |c, a| {
        Ok(constraint_text(c, a).unwrap_or_default())
    })
    .stable(),
    // There is no logical replication.
    Builtin::new("pg_relation_is_publishable", &[Arg::T(S::Regclass)], S::Bool, |_, _| {
        Ok(Datum::Bool(false))
    })
    .stable(),
    Builtin::added("oidvectortypes", &[Arg::T(S::OidVector)], S::Text, |c, a| {
        let types = array_at(a, 0).into_iter().flat_map(|it| &it.items);
        let names = types.map(|it| {
            Ok(format_type(c, std::slice::from_ref(it))?.to_text(S::Text, &c.env.format))
        });
        text(names.collect::<Result<Vec<_>>>()?.join(", "))
    })
    .stable(),
    Builtin::added("num_nulls", &[Arg::Any], S::Int4, |_, a| {
        Ok(length(a.iter().filter(|it| it.is_null()).count()))
    })
    .variadic()
    .non_strict(),
    Builtin::added("num_nonnulls", &[Arg::Any], S::Int4, |_, a| {
        Ok(length(a.iter().filter(|it| !it.is_null()).count()))
    })
    .variadic()
    .non_strict(),
    Builtin::new("txid_current", &[], S::Int8, |c, _| {
        Ok(Datum::Int(c.env.transaction_identity().id))
    })
    .stable(),
    // psql calls these for tables with foreign keys. No table has triggers.
    Builtin::new("pg_get_triggerdef", &[OID], S::Text, |_, _| Ok(Datum::Null)),
    Builtin::new("pg_get_triggerdef", &[OID, BOOL], S::Text, |_, _| Ok(Datum::Null)),
    Builtin::new("pg_partition_ancestors", &[Arg::T(S::Regclass)], S::Regclass, |c, a| {
        Ok(Datum::array(S::Regclass, partition_ancestors(c, a)))
    })
    .set_of(&[])
    .stable(),
    Builtin::added("pg_partition_root", &[Arg::T(S::Regclass)], S::Regclass, |c, a| {
        Ok(partition_ancestors(c, a).pop().unwrap_or_default())
    })
    .stable(),
    Builtin::added("pg_get_partkeydef", &[OID], S::Text, |c, a| Ok(partition_key_text(c, a)))
        .stable(),
    Builtin::added("pg_get_partition_constraintdef", &[OID], S::Text, partition_constraint_text)
        .stable(),
    // psql calls these for its lists. No function has a SQL body, and UTF8 is the only encoding.
    Builtin::added("pg_get_function_sqlbody", &[OID], S::Text, |_, _| Ok(Datum::Null)),
    Builtin::added("pg_char_to_encoding", &[Arg::T(S::Name)], S::Int4, |_, a| {
        match str_at(a, 0).to_ascii_lowercase().as_str() {
            "utf8" | "utf-8" | "unicode" => Ok(Datum::Int(6)),
            other => Err(SqlError::unsupported(format!("the encoding \"{other}\""))),
        }
    }),
    Builtin::added("pg_opclass_is_visible", &[OID], S::Bool, |_, a| {
        let exists = crdb_sql_catalog::operator_class::ALL.iter().any(|it| it.0 == oid_at(a));
        Ok(if exists { Datum::Bool(true) } else { Datum::Null })
    }),
    // There are no objects of these kinds.
    Builtin::added("pg_conversion_is_visible", &[OID], S::Bool, |_, _| Ok(Datum::Null)),
    Builtin::added("pg_opfamily_is_visible", &[OID], S::Bool, |_, _| Ok(Datum::Null)),
    Builtin::added("pg_statistics_obj_is_visible", &[OID], S::Bool, |_, _| Ok(Datum::Null)),
    Builtin::added("pg_ts_config_is_visible", &[OID], S::Bool, |_, _| Ok(Datum::Null)),
    Builtin::added("pg_ts_dict_is_visible", &[OID], S::Bool, |_, _| Ok(Datum::Null)),
    Builtin::added("pg_ts_parser_is_visible", &[OID], S::Bool, |_, _| Ok(Datum::Null)),
    Builtin::added("pg_ts_template_is_visible", &[OID], S::Bool, |_, _| Ok(Datum::Null)),
    Builtin::added("pg_size_pretty", &[NUM], S::Text, |_, a| pretty_size(&decimal_at(a, 0))),
];
