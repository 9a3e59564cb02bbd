//! `pg_type` and `pg_proc`: the types, and the functions that read and write them.

use crdb_settings::Dialect;
use crdb_sql_catalog::collation;
use crdb_sql_catalog::type_forms::DomainDesc;
use crdb_sql_expr::func::procs;
use crdb_sql_expr::func::procs::IoFunction;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::system_names::{PG_CATALOG_OID, ROOT_OID};
use crdb_value::{Category, Datum, Result, Row, SqlType as S};

use super::acl::owner_oid;
use super::enums::listed_types;
use super::user_types::{domain_default, spec_of};
use super::virtual_table::{VirtualTable, char1, int, oid, table, text};

/// Object id of the language in which PostgreSQL's own functions are written.
pub(super) const INTERNAL_LANGUAGE: u32 = 12;

pub(super) const TABLES: &[VirtualTable] = &[
    table(
        1247,
        "pg_type",
        &[
            ("oid", S::Oid),
            ("typname", S::Name),
            ("typnamespace", S::Oid),
            ("typowner", S::Oid),
            ("typlen", S::Int2),
            ("typbyval", S::Bool),
            ("typtype", S::QChar),
            ("typcategory", S::QChar),
            ("typispreferred", S::Bool),
            ("typisdefined", S::Bool),
            ("typdelim", S::QChar),
            ("typrelid", S::Oid),
            ("typelem", S::Oid),
            ("typarray", S::Oid),
            ("typinput", S::Regproc),
            ("typoutput", S::Regproc),
            ("typreceive", S::Regproc),
            ("typsend", S::Regproc),
            ("typmodin", S::Regproc),
            ("typmodout", S::Regproc),
            ("typanalyze", S::Regproc),
            ("typalign", S::QChar),
            ("typstorage", S::QChar),
            ("typnotnull", S::Bool),
            ("typbasetype", S::Oid),
            ("typtypmod", S::Int4),
            ("typndims", S::Int4),
            ("typcollation", S::Oid),
            ("typdefaultbin", S::Text),
            ("typdefault", S::Text),
            ("typacl", S::Array(&S::Text)),
        ],
        types,
    ),
    table(
        1255,
        "pg_proc",
        &[
            ("oid", S::Oid),
            ("proname", S::Name),
            ("pronamespace", S::Oid),
            ("proowner", S::Oid),
            ("prolang", S::Oid),
            ("procost", S::Float4),
            ("prorows", S::Float4),
            ("provariadic", S::Oid),
            ("prokind", S::QChar),
            ("prosecdef", S::Bool),
            ("proleakproof", S::Bool),
            ("proisstrict", S::Bool),
            ("proretset", S::Bool),
            ("provolatile", S::QChar),
            ("proparallel", S::QChar),
            ("pronargs", S::Int2),
            ("pronargdefaults", S::Int2),
            ("prorettype", S::Oid),
            ("proargtypes", S::OidVector),
            ("proallargtypes", S::Array(&S::Oid)),
            ("proargmodes", S::Array(&S::QChar)),
            ("proargnames", S::Array(&S::Text)),
            ("proargdefaults", S::Text),
            ("prosrc", S::Text),
            ("probin", S::Text),
            ("proconfig", S::Array(&S::Text)),
            ("proacl", S::Array(&S::Text)),
        ],
        functions,
    ),
];

fn types(info: &SessionInfo) -> Result<Vec<Row>> {
    let dialect = info.env.dialect;
    let all = S::scalars().iter().flat_map(|ty| [Some(*ty), ty.array_of()]).flatten();
    let mut rows: Vec<Row> =
        all.map(|ty| TypeRow::of(ty).row(PG_CATALOG_OID, oid(ROOT_OID), dialect)).collect();
    let Some(catalog) = &info.env.catalog else { return Ok(rows) };
    for desc in listed_types(info) {
        let mut own = TypeRow::of(desc.ty());
        own.relation = desc.composite.as_ref().map_or(0, |it| it.relation_oid);
        if let Some(domain) = &desc.domain {
            (own.values, own.domain) = (spec_of(catalog, domain.base).ty, Some(domain));
            own.default = domain_default(info, catalog, domain);
        }
        let array = desc.ty().array_of().map(TypeRow::of);
        let rest = |it: TypeRow<'_>| {
            it.row(catalog.schema_oid(desc.schema), owner_oid(&desc.acl), dialect)
        };
        rows.extend([own].into_iter().chain(array).map(rest));
    }
    Ok(rows)
}

/// Returns `typalign`. It has no meaning here, and is derived from the length for drivers.
pub(super) fn alignment(ty: S) -> &'static str {
    match ty.typlen() {
        1 | 16 if ty != S::Interval => "c",
        2 => "s",
        8 | 16 => "d",
        _ => "i",
    }
}

/// The values that differ between rows of `pg_type`.
struct TypeRow<'a> {
    ty: S,
    /// The type of the values, which for a domain is the base type.
    values: S,
    /// The OID of a composite type in `pg_class`, or 0.
    relation: u32,
    domain: Option<&'a DomainDesc>,
    default: Datum,
}

fn category_code(ty: S) -> &'static str {
    match ty.category() {
        _ if matches!(ty, S::Composite(_)) => "C",
        Category::Unknown => "X",
        Category::Boolean => "B",
        Category::Numeric => "N",
        Category::String => "S",
        Category::DateTime => "D",
        Category::Timespan => "T",
        Category::Array => "A",
        Category::Enum => "E",
        Category::Network => "I",
        Category::BitString => "V",
        Category::User => "U",
    }
}

impl TypeRow<'_> {
    fn of(ty: S) -> Self {
        Self { ty, values: ty, relation: 0, domain: None, default: Datum::Null }
    }

    fn row(self, schema: u32, owner: Datum, dialect: Dialect) -> Row {
        let Self { ty, values, relation, domain, default } = self;
        let elem = match ty.vector_as_array() {
            S::Array(elem) => elem.oid(),
            _ => 0,
        };
        let length = values.typlen();
        let function = |wanted| oid(procs::io_function_oid(values, wanted));
        vec![
            oid(ty.oid()),
            text(ty.pg_name()),
            oid(schema),
            owner,
            int(length),
            Datum::Bool((1..=8).contains(&length)),
            char1(match ty {
                S::Unknown | S::Void | S::Record => "p",
                _ if domain.is_some() => "d",
                S::Enum(_) => "e",
                S::Composite(_) => "c",
                _ => "b",
            }),
            char1(category_code(values)),
            Datum::Bool(ty.is_preferred()),
            Datum::Bool(true),
            char1(","),
            oid(relation),
            oid(elem),
            oid(ty.array_oid()),
            function(IoFunction::Input),
            function(IoFunction::Output),
            function(IoFunction::Receive),
            function(IoFunction::Send),
            oid(0),
            oid(0),
            oid(0),
            char1(alignment(values)),
            char1(if length < 0 { "x" } else { "p" }),
            Datum::Bool(domain.is_some_and(|it| it.not_null)),
            oid(domain.map_or(0, |it| it.base.oid)),
            int(domain.map_or(-1, |it| it.base.typmod)),
            int(i64::from(domain.is_some() && values != values.element())),
            oid(collation::shown_oid(None, values, dialect)),
            default.clone(),
            default,
            Datum::Null,
        ]
    }
}

fn functions(info: &SessionInfo) -> Result<Vec<Row>> {
    let no = || Datum::Bool(false);
    let rows = procs::all(info.env.dialect).map(|one| {
        let args = one.args.iter().copied().map(oid).collect::<Vec<_>>();
        vec![
            oid(one.oid),
            text(one.name.as_str()),
            oid(PG_CATALOG_OID),
            oid(ROOT_OID),
            oid(INTERNAL_LANGUAGE),
            Datum::Float(1.0),
            Datum::Float(0.0),
            oid(one.variadic),
            char1("f"),
            no(),
            no(),
            Datum::Bool(one.strict),
            Datum::Bool(one.returns_set),
            char1(one.volatility),
            char1(if one.volatility == "v" { "u" } else { "s" }),
            int(args.len()),
            int(0),
            oid(one.result),
            Datum::array(S::Oid, args),
            Datum::Null,
            Datum::Null,
            Datum::Null,
            Datum::Null,
            text(one.name),
            Datum::Null,
            Datum::Null,
            Datum::Null,
        ]
    });
    Ok(rows.collect())
}
