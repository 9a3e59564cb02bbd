//! The errors of the privilege check, and the full names of objects for the audit log.

use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::SqlError;
use crdb_value::names::quote_ident;

use super::CatalogData;
use super::acl::{CREATE, Held, SELECT, TEMPORARY};
use super::rights::{Need, Object, RoleRights, denied};
use super::role::system_privileges;

impl CatalogData {
    pub fn full_schema_name(&self, database: u64, name: &str) -> String {
        let database = self.database_by_id(database).map_or("", |it| &it.name);
        format!("{}.{}", quote_ident(database), quote_ident(name))
    }

    pub fn full_object_name(&self, object: Object) -> Option<String> {
        let it = self.object(object)?;
        Some(match object {
            Object::Database(_) => quote_ident(it.name),
            Object::Schema(_) => self.full_schema_name(it.database, it.name),
            Object::Relation(_) | Object::Type(_) => self.full_name(it.schema, it.name).to_string(),
        })
    }
}

impl RoleRights {
    /// Returns the error for an unmet need.
    pub(super) fn denial(&self, need: Need) -> SqlError {
        let names = |privileges| {
            Held { privileges, grantable: 0 }.listed().map(|(it, _)| it.name()).collect()
        };
        let (privileges, object) = match need {
            Need::Privilege(object, mask) => (names(mask), Some(object)),
            Need::Visible(object) => (Vec::new(), Some(object)),
            Need::Owner(object) => (vec!["OWNER"], Some(object)),
            Need::Drop(id) | Need::Replace(id) => {
                (vec!["OWNER"], Some(self.catalog.schema_object(id)))
            }
            Need::Reachable(id) | Need::AllRows(id) => (names(SELECT), Some(Object::Relation(id))),
            Need::System(mask) | Need::SystemOrBackup(mask) => {
                (system_privileges(mask).map(SystemPrivilege::name).collect(), None)
            }
            Need::Member(_) => (Vec::new(), None),
            Need::Admin(_) => (vec!["ADMIN"], None),
        };
        let object = object.and_then(|it| self.catalog.full_object_name(it));
        self.explain(need).with_missing(privileges, object)
    }

    fn explain(&self, need: Need) -> SqlError {
        let about = |words: &str, object| match self.catalog.object(object) {
            Some(it) => denied(format!("{words} {} {}", it.noun(), it.name)),
            None => denied("permission denied for an object that was dropped"),
        };
        match need {
            Need::Privilege(Object::Schema(id), CREATE) if self.catalog.is_temporary(id) => {
                let database = self.catalog.schema_by_id(id).map_or(0, |it| it.database);
                self.explain(Need::Privilege(Object::Database(database), TEMPORARY))
            }
            Need::Privilege(Object::Database(id), TEMPORARY) => {
                let name = self.catalog.database_by_id(id).map_or("", |it| &it.name);
                denied(format!(
                    "permission denied to create temporary tables in database \"{name}\""
                ))
            }
            Need::Privilege(object, _) | Need::Visible(object) => {
                about("permission denied for", object)
            }
            Need::Owner(object) => about("must be owner of", object),
            Need::Drop(id) | Need::Replace(id) => {
                about("must be owner of", self.catalog.schema_object(id))
            }
            Need::Reachable(id) | Need::AllRows(id) => {
                about("permission denied for", Object::Relation(id))
            }
            _ if need == Need::system(SystemPrivilege::CreateDb) => {
                denied("permission denied to create database")
            }
            _ if need == Need::system(SystemPrivilege::CreateRole) => {
                denied("permission denied to manage roles")
                    .with_detail("Only roles with CREATEROLE may create, alter or drop roles.")
            }
            Need::System(mask) | Need::SystemOrBackup(mask) => {
                let names: Vec<_> = system_privileges(mask).map(SystemPrivilege::name).collect();
                let (user, names) = (&self.desc.name, names.join(" or "));
                denied(format!("user {user} does not have {names} system privilege"))
            }
            Need::Member(role) => {
                denied(format!("must be member of role \"{}\"", self.catalog.roles.name(role)))
            }
            Need::Admin(action) => {
                denied(format!("only users with the admin role are allowed to {action}"))
            }
        }
    }
}
