//! Analysis of the names of users' types, and of the literals and functions of enums, also in the
//! expressions that tables store.
//!
//! A stored expression names each enum with its schema and without its database. Renaming a label,
//! a type or a schema rewrites these expressions.

use std::sync::Arc;

use crdb_sql_catalog::type_forms::DeclaredType;
use crdb_sql_catalog::{CatalogData, Resolved, SearchPath, TableDesc, TypeDesc};
use crdb_sql_expr::FuncRef;
use crdb_sql_expr::func::enums::{ENUM_FIRST, ENUM_LAST, ENUM_RANGE};
use crdb_sqlfront::ast::{self, Ident};
use crdb_value::cast::CastContext;
use crdb_value::{Category, Datum, FormatSettings, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::bindings::Numberer;
use super::call::undefined;
use super::context::AnalysisContext;
use super::index::parse_stored;
use super::names::{display_name, object_name};
use super::raw::{Raw, Typed};
use super::scope::{Clause, Place, table_scope};
use super::types::{built_in_type, common_type, has_session_input, is_catalog_type, type_spec};

pub fn undefined_type(name: &ast::ObjectName) -> SqlError {
    let message = format!("type \"{}\" does not exist", display_name(name));
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

/// Resolves the type that a statement changes.
pub fn find_type<'c>(
    path: &SearchPath,
    catalog: &'c CatalogData,
    name: &ast::ObjectName,
) -> Result<Option<Resolved<&'c TypeDesc>>> {
    let has = |schema, name: &str| catalog.resolve_type(schema, name).is_some();
    let resolved = object_name(path, catalog, name, has)?;
    let found = catalog.resolve_type(resolved.schema, &resolved.name);
    match name.parts.as_slice() {
        [only] if found.is_none() => built_in_type(only).map_or(Ok(None), |ty| {
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{ty} is not an enum")))
        }),
        _ => Ok(found),
    }
}

/// Like [`find_type`], for a statement about a domain if `is_domain` is set.
pub fn find_domain<'c>(
    path: &SearchPath,
    catalog: &'c CatalogData,
    (name, is_domain): (&ast::ObjectName, bool),
) -> Result<Option<Resolved<&'c TypeDesc>>> {
    let found = find_type(path, catalog, name);
    let is_other = match &found {
        Ok(found) => found
            .as_ref()
            .and_then(|it| catalog.type_by_id(it.id()))
            .is_some_and(|it| it.domain.is_none()),
        Err(error) => error.code == SqlState::WRONG_OBJECT_TYPE,
    };
    if is_domain && is_other {
        let message = format!("\"{}\" is not a domain", display_name(name));
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    found
}

/// Replaces the name of a domain by its base type.
pub(super) fn with_domain(catalog: &CatalogData, named: TypeSpec) -> Result<TypeSpec> {
    if catalog.type_desc(named.ty).is_none_or(|it| it.domain.is_none()) {
        return Ok(named);
    }
    let spec = catalog.declared_spec(DeclaredType::of(named));
    spec.ok_or_else(|| SqlError::unsupported("an array of a domain over an array"))
}

/// Resolves the type of a column in a table of `database`.
pub(super) fn column_type(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    database: u64,
    name: &ast::TypeName,
) -> Result<TypeSpec> {
    if info.env.dialect.rules().has_postgres_overloads && is_row_type(info, catalog, name) {
        return Err(row_type_error(name));
    }
    let spec = type_spec(name, info.env.dialect, user_type(info, catalog, name))?;
    check_type_database(catalog, database, spec.ty.oid())?;
    with_domain(catalog, spec)
}

/// Resolves the name of a user's type or its array type in the session's search path.
pub(super) fn user_type(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    ty: &ast::TypeName,
) -> Option<SqlType> {
    searched_type(&info.env.path, catalog, ty, info.env.dialect.rules().has_postgres_overloads)
}

/// Like [`user_type`]. If `is_strict` is set, every built-in type hides those after `pg_catalog`.
fn searched_type(
    path: &SearchPath,
    catalog: &CatalogData,
    ty: &ast::TypeName,
    is_strict: bool,
) -> Option<SqlType> {
    let name = ty.name.last();
    let is_hidden = match is_strict {
        true => is_catalog_type(&ty.name),
        // The types of 0.2 must not hide the enums of the same name that were created before.
        false => {
            let hides = |it: SqlType| !it.is_new_in_0_2() || it.element() == SqlType::Json;
            ty.name.parts.len() == 1 && built_in_type(name).is_some_and(hides)
        }
    };
    match is_hidden {
        true => path.type_before_catalog(catalog, name.as_str()).filter(|_| ty.is_searched),
        false => path.user_type(catalog, &Vec::from_iter(ty.name.parts.iter().map(Ident::as_str))),
    }
}

/// Whether PostgreSQL would take the name of a type for the row type of a table or view. It hides
/// the types of later schemas in the search path.
pub(super) fn is_row_type(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    ty: &ast::TypeName,
) -> bool {
    let name = &ty.name;
    let has_early_table = || {
        info.env.path.before_catalog().any(|it| catalog.table(it, name.last().as_str()).is_some())
    };
    if is_catalog_type(name) && !(ty.is_searched && has_early_table()) {
        return false;
    }
    let has_type = |schema, name: &str| catalog.user_type(schema, name).is_some();
    let has_table = |schema, name: &str| catalog.table(schema, name).is_some();
    let has = |schema, name: &str| has_type(schema, name) || has_table(schema, name);
    object_name(&info.env.path, catalog, name, has)
        .is_ok_and(|it| has_table(it.schema, &it.name) && !has_type(it.schema, &it.name))
}

fn row_type_error(ty: &ast::TypeName) -> SqlError {
    SqlError::unsupported("the row type of a table").with_position(ty.pos.0)
}

/// Resolves the name of a type in an expression that a table of `database` stores.
fn stored_type(catalog: &CatalogData, database: u64, name: &ast::ObjectName) -> Option<SqlType> {
    let [schema, name] = name.parts.as_slice() else { return None };
    catalog.user_type(catalog.schema(database, schema.as_str())?.id, name.as_str())
}

/// Makes a cast name an enum, or its array type if `ty` is one, by this schema and name.
fn set_type_name(cast: &mut ast::TypeName, ty: SqlType, names: [&str; 2]) {
    cast.name.parts = names.map(|it| Ident { quoted: true, ..Ident::synthetic(it) }).into();
    cast.array_depth = cast.array_depth.max(u8::from(matches!(ty, SqlType::Array(_))));
}

/// Returns an expression in the form that a table of `database` can store.
pub(super) fn with_qualified_types(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    database: u64,
    e: &ast::Expr,
) -> Result<ast::Expr> {
    let (mut e, mut result) = (e.clone(), Ok(()));
    e.visit(&mut |part: &mut ast::Expr| {
        let ast::Expr::Cast { ty: cast, .. } = part else { return };
        let found =
            stored_type(catalog, database, &cast.name).or_else(|| user_type(info, catalog, cast));
        if let Some((ty, desc)) = found.and_then(|ty| Some((ty, catalog.type_desc(ty)?))) {
            set_type_name(cast, ty, [catalog.schema_name(desc.schema), &desc.name]);
            result = result.clone().and(check_type_database(catalog, database, ty.oid()));
        }
    });
    result.map(|()| e)
}

/// Fails if a table of `database` cannot use a type.
pub(super) fn check_type_database(catalog: &CatalogData, database: u64, oid: u32) -> Result<()> {
    match catalog.type_by_oid(oid) {
        Some(it) if it.database != database => {
            Err(SqlError::unsupported("a type of another database"))
        }
        _ => Ok(()),
    }
}

/// Lists the user's types that a stored expression names.
pub fn named_types<'c>(
    catalog: &'c CatalogData,
    database: u64,
    text: &str,
) -> Vec<&'c Arc<TypeDesc>> {
    let mut found = Vec::new();
    // Such a name has a dot, and most expressions have none.
    if let Some(mut e) = text.contains('.').then(|| parse_stored(text).ok()).flatten() {
        e.visit(&mut |part: &mut ast::Expr| {
            let ast::Expr::Cast { ty, .. } = part else { return };
            found.extend(
                stored_type(catalog, database, &ty.name).and_then(|it| catalog.type_desc(it)),
            );
        });
    }
    found
}

/// Returns a stored expression with the schemas and names that `rename` gives to enums.
pub fn with_renamed_types(
    catalog: &CatalogData,
    database: u64,
    text: &str,
    rename: &dyn Fn(&TypeDesc) -> Option<[String; 2]>,
) -> Result<Option<String>> {
    if !named_types(catalog, database, text).iter().any(|it| rename(it).is_some()) {
        return Ok(None);
    }
    let mut e = parse_stored(text)?;
    e.visit(&mut |part: &mut ast::Expr| {
        let ast::Expr::Cast { ty: cast, .. } = part else { return };
        let Some(ty) = stored_type(catalog, database, &cast.name) else { return };
        if let Some([schema, name]) = catalog.type_desc(ty).and_then(|it| rename(it)) {
            set_type_name(cast, ty, [&schema, &name]);
        }
    });
    Ok(Some(e.to_string()))
}

/// Returns a stored expression of `table` with the labels that `renamed` has, if any differs.
/// `result` is the type to which the expression is assigned.
pub fn with_renamed_labels(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    (table, text, result): (&Arc<TableDesc>, &str, Option<TypeSpec>),
    renamed: &TypeDesc,
) -> Result<Option<String>> {
    let mut e = parse_stored(text)?;
    e.visit(&mut Numberer::default());
    let mut analyzer = Analyzer::new(info, catalog, Vec::new());
    (analyzer.bindings, analyzer.home) = (Some(Box::default()), Some(table.database));
    analyzer.default_sequences =
        table.columns.iter().flat_map(|it| &it.sequences).copied().collect();
    let mut scope = table_scope(table, &Place::default(), 0..);
    let typed = analyzer
        .as_stored(&e, |it, e| it.expr(&mut scope, e, Clause::Plain("stored expressions")))?;
    if let Some(spec) = result {
        analyzer.coerce(typed, spec, CastContext::Explicit)?;
    }
    let values = analyzer.bindings.unwrap_or_default().values;
    let format = FormatSettings { enums: Some(Arc::new(renamed.clone())), ..Default::default() };
    e.visit(&mut |part: &mut ast::Expr| {
        if let ast::Expr::Literal(ast::Literal::String(label), pos) = part
            && let Some((ty, value)) = values.get(pos).filter(|(ty, _)| renamed.is_used_by(*ty))
        {
            *label = value.to_text(*ty, &format);
        }
    });
    Ok(Some(e.to_string()).filter(|new| new != text))
}

impl Analyzer<'_> {
    /// Resolves the type of a cast.
    pub(super) fn cast_type(&mut self, ty: &ast::TypeName) -> Result<TypeSpec> {
        let stored = self.home.and_then(|database| stored_type(self.snapshot, database, &ty.name));
        // In stored text, a name without a schema is that of a built-in type.
        let is_stored = self.home.is_some() && !self.is_new_definition;
        let (path, is_strict) = (&self.info.env.path, is_stored || self.has_postgres_overloads());
        let user = stored.or_else(|| searched_type(path, self.snapshot, ty, is_strict));
        if stored.is_none()
            && self.has_postgres_overloads()
            && is_row_type(self.info, self.snapshot, ty)
        {
            return Err(row_type_error(ty));
        }
        let spec = type_spec(ty, self.dialect, user)?;
        if spec.ty.is_new_in_0_2() || spec.has_interval_fields() || ty.array_depth > 1 {
            self.gate(&format!("the type {ty}"))?;
        }
        self.bind(|it| it.types.extend(user.map(|_| (ty.pos, spec.ty.oid()))));
        with_domain(self.snapshot, spec)
    }

    /// Returns the constant for a literal of an enum, by the labels of the statement's catalog. For
    /// any other literal that may change its meaning, only records the value.
    pub(super) fn bind_literal(&mut self, typed: &Typed, to: SqlType) -> Result<Option<Raw>> {
        let (Raw::Const(Datum::Text(text)), SqlType::Unknown) = (&typed.expr, typed.ty()) else {
            return Ok(None);
        };
        if let SqlType::Composite(_) = to.element() {
            return self.composite_literal(text, to).map(|it| Some(Raw::Const(it)));
        }
        if let Some(ty) = self.snapshot.type_desc(to) {
            let format = FormatSettings { enums: Some(Arc::clone(ty) as _), ..Default::default() };
            let value = Datum::decode_text(to, text, &format)?;
            self.bind(|it| it.add_value(text, to, value.clone()));
            return Ok(Some(Raw::Const(value)));
        }
        let semantics = self.semantics();
        if let Some(bindings) = &mut self.bindings
            && self.home.is_none()
            && has_session_input(to)
        {
            let value = Datum::decode_text(to, text, &self.info.env.format.under(semantics))?;
            bindings.add_session_value(text, to, value)?;
        }
        Ok(None)
    }

    /// Resolves a call of `enum_first`, `enum_last` or `enum_range`. Their arguments may be NULL,
    /// so the type is passed as well.
    pub(super) fn enum_function(&mut self, name: &str, args: Vec<Typed>) -> Result<Typed> {
        let types: Vec<SqlType> = args.iter().map(Typed::ty).collect();
        let ty = common_type(name, &types, self.semantics())
            .ok()
            .filter(|ty| ty.category() == Category::Enum);
        let (Some(ty), Some(array)) = (ty, ty.and_then(SqlType::array_of)) else {
            return Err(undefined(name, &types));
        };
        let (function, result) = match (name, args.len()) {
            ("enum_first", 1) => (&ENUM_FIRST, ty),
            ("enum_last", 1) => (&ENUM_LAST, ty),
            ("enum_range", 1 | 2) => (&ENUM_RANGE, array),
            _ => return Err(undefined(name, &types)),
        };
        let mut operands = vec![Raw::Const(Datum::Oid(ty.oid()))];
        for arg in args {
            operands.push(self.coerce_implicit(arg, ty)?);
        }
        Ok(Typed::new(Raw::Call(FuncRef::new(function), operands), result))
    }
}
