//! CREATE and DROP EXTENSION.

use crdb_settings::Version;
use crdb_sql_catalog::acl::{CONNECT, CREATE};
use crdb_sql_catalog::extension::{AVAILABLE, AvailableExtension};
use crdb_sql_catalog::{Access, CatalogData};
use crdb_sql_plan::analyze::{new_name, resolve_database};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_value::system_names::{PG_CATALOG, PG_CATALOG_OID};
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;

fn available(create: &ast::CreateExtension) -> Result<&'static AvailableExtension> {
    let name = create.name.as_str();
    let found = AVAILABLE.iter().find(|it| it.name == name).ok_or_else(|| {
        SqlError::unsupported(format!("extension \"{name}\""))
            .with_hint("pg_available_extensions lists those that can be installed.")
    })?;
    match create.version.as_ref().filter(|version| *version != found.version) {
        Some(version) => {
            Err(SqlError::unsupported(format!("version \"{version}\" of extension \"{name}\"")))
        }
        None => Ok(found),
    }
}

/// Returns the OID of the schema for a new extension.
fn target_schema(
    info: &SessionInfo,
    catalog: &CatalogData,
    extension: &AvailableExtension,
    schema: Option<&ast::Ident>,
) -> Result<u32> {
    match schema {
        Some(schema) if schema.value == PG_CATALOG => Ok(PG_CATALOG_OID),
        None if !extension.relocatable => Ok(PG_CATALOG_OID),
        Some(_) if !extension.relocatable => Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!(
                "extension \"{}\" must be installed in schema \"{PG_CATALOG}\"",
                extension.name
            ),
        )),
        _ => {
            let parts = schema.cloned().into_iter().chain([ast::Ident::synthetic(extension.name)]);
            let name =
                new_name(info.analysis(), catalog, &ast::ObjectName { parts: parts.collect() })?;
            Ok(catalog.schema_oid(name.id()))
        }
    }
}

impl SchemaChanger {
    /// Runs CREATE EXTENSION, and returns the notices.
    pub async fn create_extension(
        &self,
        info: &SessionInfo,
        create: &ast::CreateExtension,
    ) -> Result<Vec<String>> {
        let extension = available(create)?;
        if !self.node.has_version(Version::MIGRATIONS).await? {
            let version = Version::MIGRATIONS;
            return Ok(vec![format!(
                "CREATE EXTENSION has no effect before cluster version {version}"
            )]);
        }
        self.edit_schema(info, &|edits, rights| {
            let database = resolve_database(edits.snapshot, &info.env.database)?;
            if database.check(rights, Access::Privilege(CONNECT))?.extension(extension.name).is_ok()
            {
                let message = format!("extension \"{}\" already exists", extension.name);
                if !create.if_not_exists {
                    return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
                }
                edits.notices.push(format!("{message}, skipping"));
                return Ok(());
            }
            let database = database.check(rights, Access::Privilege(CREATE))?;
            let schema = target_schema(info, edits.snapshot, extension, create.schema.as_ref())?;
            let installed = extension.installed_in(schema);
            edits.edit_database(database, |it| it.installed_extensions_mut().push(installed));
            Ok(())
        })
        .await
    }

    /// Runs DROP EXTENSION, and returns the notices.
    pub async fn drop_extensions(
        &self,
        info: &SessionInfo,
        drop: &ast::DropExtension,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::MIGRATIONS, "extensions").await?;
        self.edit_schema(info, &|edits, rights| {
            let database = resolve_database(edits.snapshot, &info.env.database)?;
            let (database, mut dropped) = (database.check(rights, Access::Owner)?, Vec::new());
            for name in &drop.names {
                match database.extension(name.as_str()) {
                    Ok(extension) => dropped.push(extension),
                    Err(error) if drop.if_exists => {
                        edits.notices.push(format!("{}, skipping", error.message));
                    }
                    Err(error) => return Err(error),
                }
            }
            if !dropped.is_empty() {
                edits.edit_database(database, |database| {
                    database.installed_extensions_mut().retain(|it| !dropped.contains(&it));
                });
            }
            Ok(())
        })
        .await
    }
}
