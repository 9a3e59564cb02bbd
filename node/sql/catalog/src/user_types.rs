//! The lookup of users' types by name and by OID, and of the types that they consist of.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_value::enums::EnumCatalog;
use crdb_value::names::quote_ident;
use crdb_value::{Fields, Result, SqlError, SqlType, TypeSpec};

use super::enums::{TypeDesc, duplicate_type};
use super::type_forms::{DeclaredType, DomainCheck, DomainDesc};
use super::{CatalogData, Object, Resolved, SearchPath, duplicate_relation};

impl CatalogData {
    pub fn type_by_id(&self, id: u64) -> Option<&Arc<TypeDesc>> {
        self.types.get(&id)
    }

    /// Finds a user's type by its OID or that of its array type.
    pub fn type_by_oid(&self, oid: u32) -> Option<&Arc<TypeDesc>> {
        self.type_by_id((oid & !1).into())
    }

    /// Returns the descriptor of a user's type, or of the elements of an array of one.
    pub fn type_desc(&self, ty: SqlType) -> Option<&Arc<TypeDesc>> {
        self.type_by_oid(ty.enum_type()?.oid())
    }

    /// Finds a user's type by schema and name.
    pub fn resolve_type(&self, schema: u64, name: &str) -> Option<Resolved<&TypeDesc>> {
        self.type_named(schema, name).map(|it| Resolved::new(Object::Type(it.id), &**it))
    }

    fn type_named(&self, schema: u64, name: &str) -> Option<&Arc<TypeDesc>> {
        self.types.get(self.type_names.get(&(schema, name.into()))?)
    }

    /// Fails if an enum has the name of a new table or view. In PostgreSQL those are types too.
    pub fn check_no_type(&self, schema: u64, name: &str) -> Result<()> {
        let hint = "A relation has an associated type of the same name, so you must use a name \
                    that doesn't conflict with any existing type.";
        match self.type_named(schema, name) {
            Some(ty) if ty.composite.is_some() => Err(duplicate_relation(name)),
            Some(_) => Err(duplicate_type(name).with_hint(hint)),
            None => Ok(()),
        }
    }

    /// Lists the user's types of a database, oldest first.
    pub fn types(&self, database: u64) -> impl Iterator<Item = &Arc<TypeDesc>> {
        self.types.values().filter(move |it| it.database == database)
    }

    /// Finds an enum in a schema by its name, or its array type by that name after an underscore.
    pub fn user_type(&self, schema: u64, name: &str) -> Option<SqlType> {
        let array = || self.type_named(schema, name.strip_prefix('_')?)?.ty().array_of();
        self.type_named(schema, name).map(|it| it.ty()).or_else(array)
    }

    /// Returns the type with an OID or, for a domain, its base type.
    pub fn sql_type_by_oid(&self, oid: u32) -> Option<SqlType> {
        self.declared_spec(DeclaredType { oid, typmod: -1 }).map(|it| it.ty)
    }

    /// Fails if a parameter cannot be declared with a type. Nothing would check its domain.
    pub fn check_parameter_type(&self, oid: u32) -> Result<()> {
        if self.type_by_oid(oid).is_none_or(|it| it.domain.is_none()) {
            return Ok(());
        }
        Err(SqlError::unsupported("declaring a parameter with a domain")
            .with_hint("Declare it with the base type, and cast it to the domain."))
    }

    /// Resolves a declared type. There are no arrays of domains over arrays.
    pub fn declared_spec(&self, DeclaredType { oid, typmod }: DeclaredType) -> Option<TypeSpec> {
        let Some(ty) = self.type_by_oid(oid) else {
            return SqlType::from_oid(oid).map(|ty| TypeSpec::new(ty, typmod));
        };
        let Some(domain) = &ty.domain else { return Some(TypeSpec::plain(ty.type_with_oid(oid))) };
        let base = self.declared_spec(domain.base)?;
        let ty = if oid == ty.oid() { base.ty } else { base.ty.array_of()? };
        Some(TypeSpec { ty, domain: oid, ..base })
    }

    /// Returns the user's type that a column is declared with, or that of its elements.
    pub fn declared_type(&self, column: TypeSpec) -> Option<&Arc<TypeDesc>> {
        self.type_by_oid(column.declared().0)
    }

    /// Returns the definition of the domain that a column is declared with. An array has none.
    pub fn domain_of(&self, column: TypeSpec) -> Option<&DomainDesc> {
        self.type_by_id(column.domain.into())?.domain.as_ref()
    }

    /// Returns the types with these ids, and all that they use directly or not.
    pub fn with_used_types(&self, ids: impl IntoIterator<Item = u64>) -> BTreeSet<u64> {
        let (mut open, mut found) = (Vec::from_iter(ids), BTreeSet::new());
        while let Some(id) = open.pop() {
            if let Some(ty) = self.type_by_id(id).filter(|_| found.insert(id)) {
                open.extend(ty.used_types());
            }
        }
        found
    }

    /// Lists a type and those that use it directly or not, each of which `follows` accepts as the
    /// user of another.
    pub fn with_dependent_types<'a>(
        &'a self,
        ty: &'a TypeDesc,
        follows: impl Fn(&TypeDesc, u64) -> bool,
    ) -> Vec<&'a TypeDesc> {
        let (mut found, mut seen, mut at) = (vec![ty], BTreeSet::from([ty.id]), 0);
        while let Some(id) = found.get(at).map(|it| it.id) {
            let users = self.types(ty.database).filter(|it| it.used_types().any(|it| it == id));
            found.extend(users.filter(|it| follows(it, id) && seen.insert(it.id)).map(Arc::as_ref));
            at += 1;
        }
        found
    }

    /// Lists a type and the domains that are based on it, directly or not.
    pub fn with_derived_domains<'a>(&'a self, ty: &'a TypeDesc) -> Vec<&'a TypeDesc> {
        self.with_dependent_types(ty, |user, used| {
            user.domain.as_ref().is_some_and(|it| it.base.user_type() == Some(used))
        })
    }

    /// Finds the composite type with an OID in `pg_class`.
    pub fn composite_by_relation(&self, oid: u32) -> Option<&Arc<TypeDesc>> {
        self.types
            .values()
            .find(|it| it.composite.as_ref().is_some_and(|it| it.relation_oid == oid))
    }

    /// Finds a constraint of a domain by its OID.
    pub fn domain_check(&self, oid: u32) -> Option<&DomainCheck> {
        self.types
            .values()
            .flat_map(|it| &it.domain)
            .flat_map(|it| &it.checks)
            .find(|it| it.oid == oid)
    }

    /// Returns what is needed to read the literals of a type.
    pub fn input_catalog(&self, ty: &TypeDesc) -> Arc<dyn EnumCatalog> {
        let ids = self.with_used_types([ty.id]);
        let types = ids.into_iter().filter_map(|id| self.type_by_id(id));
        let types = types.map(|it| (it.oid(), (Arc::clone(it), self.composite_fields(it.oid()))));
        Arc::new(InputCatalog(types.collect()))
    }
}

/// Some types by OID, each with its fields if it is composite.
#[derive(Debug)]
struct InputCatalog(BTreeMap<u32, (Arc<TypeDesc>, Option<Fields>)>);

impl EnumCatalog for InputCatalog {
    fn enum_key(&self, ty: u32, label: &str) -> Option<&[u8]> {
        self.0.get(&ty)?.0.enum_key(ty, label)
    }

    fn enum_label(&self, ty: u32, key: &[u8]) -> Option<&str> {
        self.0.get(&ty)?.0.label(key)
    }

    fn composite_fields(&self, ty: u32) -> Option<Fields> {
        self.0.get(&ty)?.1.clone()
    }
}

impl EnumCatalog for CatalogData {
    fn enum_key(&self, ty: u32, label: &str) -> Option<&[u8]> {
        self.type_by_oid(ty)?.enum_key(ty, label)
    }

    fn enum_label(&self, ty: u32, key: &[u8]) -> Option<&str> {
        self.type_by_oid(ty)?.label(key)
    }

    fn composite_fields(&self, ty: u32) -> Option<Fields> {
        let attributes = self.type_by_id(ty.into())?.composite.as_ref()?.attributes.iter();
        attributes.map(|it| Some((it.name.clone(), self.declared_spec(it.ty)?))).collect()
    }
}

impl SearchPath {
    /// Finds a user's type by the parts of its name.
    pub fn user_type(&self, catalog: &CatalogData, parts: &[&str]) -> Option<SqlType> {
        let (name, qualifier) = parts.split_last()?;
        let schemas = self.candidates(catalog, self.qualifier(catalog, qualifier)?);
        schemas.into_iter().find_map(|schema| catalog.user_type(schema.stored()?, name))
    }

    /// Finds the user's type that hides a built-in one of this name.
    pub fn type_before_catalog(&self, catalog: &CatalogData, name: &str) -> Option<SqlType> {
        self.before_catalog().find_map(|schema| catalog.user_type(schema, name))
    }

    /// Whether the name of an enum leads to it without a schema.
    pub fn finds_type(&self, catalog: &CatalogData, ty: &TypeDesc) -> bool {
        SqlType::from_name(&ty.name).is_none()
            && self.user_type(catalog, &[&ty.name]) == Some(ty.ty())
    }

    /// Formats the name of an enum or its array type, with the schema unless the search finds it.
    pub fn type_text(&self, catalog: &CatalogData, oid: u32) -> Option<String> {
        let ty = catalog.type_by_oid(oid)?;
        let name = match self.finds_type(catalog, ty) {
            true => quote_ident(&ty.name),
            false => self.qualified_text(catalog, ty.schema, &ty.name),
        };
        Some(if oid == ty.oid() { name } else { name + "[]" })
    }
}
