//! The lookup of enum types by name and by OID.

use std::sync::Arc;

use crdb_value::enums::EnumCatalog;
use crdb_value::names::quote_ident;
use crdb_value::{Result, SqlType};

use super::enums::{EnumDesc, duplicate_type};
use super::{CatalogData, Object, Resolved, SearchPath};

impl CatalogData {
    pub fn enum_by_id(&self, id: u64) -> Option<&Arc<EnumDesc>> {
        self.enums.get(&id)
    }

    /// Finds an enum by its OID or that of its array type.
    pub fn enum_by_oid(&self, oid: u32) -> Option<&Arc<EnumDesc>> {
        self.enum_by_id((oid & !1).into())
    }

    /// Returns the enum of a type's values or elements.
    pub fn enum_of(&self, ty: SqlType) -> Option<&Arc<EnumDesc>> {
        self.enum_by_oid(ty.enum_type()?.oid())
    }

    /// Finds an enum by schema and name.
    pub fn resolve_enum(&self, schema: u64, name: &str) -> Option<Resolved<&EnumDesc>> {
        self.enum_named(schema, name).map(|it| Resolved::new(Object::Type(it.id), &**it))
    }

    fn enum_named(&self, schema: u64, name: &str) -> Option<&Arc<EnumDesc>> {
        self.enums.get(self.enum_names.get(&(schema, name.into()))?)
    }

    /// Fails if an enum has the name of a new table or view. In PostgreSQL those are types too.
    pub fn check_no_type(&self, schema: u64, name: &str) -> Result<()> {
        let hint = "A relation has an associated type of the same name, so you must use a name \
                    that doesn't conflict with any existing type.";
        self.enum_named(schema, name).map_or(Ok(()), |_| Err(duplicate_type(name).with_hint(hint)))
    }

    /// Lists the enums of a database, oldest first.
    pub fn enums(&self, database: u64) -> impl Iterator<Item = &Arc<EnumDesc>> {
        self.enums.values().filter(move |it| it.database == database)
    }

    /// Finds an enum in a schema by its name, or its array type by that name after an underscore.
    pub fn user_type(&self, schema: u64, name: &str) -> Option<SqlType> {
        let array = || self.enum_named(schema, name.strip_prefix('_')?)?.ty().array_of();
        self.enum_named(schema, name).map(|it| it.ty()).or_else(array)
    }

    /// Returns the built-in type, enum or array type with an OID.
    pub fn type_by_oid(&self, oid: u32) -> Option<SqlType> {
        SqlType::from_oid(oid).or_else(|| Some(self.enum_by_oid(oid)?.type_with_oid(oid)))
    }
}

impl EnumCatalog for CatalogData {
    fn enum_key(&self, ty: u32, label: &str) -> Option<&[u8]> {
        self.enum_by_oid(ty)?.enum_key(ty, label)
    }

    fn enum_label(&self, ty: u32, key: &[u8]) -> Option<&str> {
        self.enum_by_oid(ty)?.label(key)
    }
}

impl SearchPath {
    /// Finds a user's type by the parts of its name.
    pub fn user_type(&self, catalog: &CatalogData, parts: &[&str]) -> Option<SqlType> {
        let (name, qualifier) = parts.split_last()?;
        let schemas = self.candidates(catalog, self.qualifier(catalog, qualifier)?);
        schemas.into_iter().find_map(|schema| catalog.user_type(schema.stored()?, name))
    }

    /// Whether the name of an enum leads to it without a schema.
    pub fn finds_type(&self, catalog: &CatalogData, ty: &EnumDesc) -> bool {
        SqlType::from_name(&ty.name).is_none()
            && self.user_type(catalog, &[&ty.name]) == Some(ty.ty())
    }

    /// Formats the name of an enum or its array type, with the schema unless the search finds it.
    pub fn type_text(&self, catalog: &CatalogData, oid: u32) -> Option<String> {
        let ty = catalog.enum_by_oid(oid)?;
        let name = match self.finds_type(catalog, ty) {
            true => quote_ident(&ty.name),
            false => self.qualified_text(catalog, ty.schema, &ty.name),
        };
        Some(if oid == ty.oid() { name } else { name + "[]" })
    }
}
