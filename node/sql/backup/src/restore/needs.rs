//! The rights that a planned restore needs.

use crdb_backup::Collection;
use crdb_sql_catalog::{Descriptor, Need, Object};
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::Result;

use crate::Backups;
use crate::error::backup_error;

impl Backups {
    /// Returns the needs of an unfinished restore, and the collection that it reads.
    pub(crate) async fn restore_needs(&self, job: i64) -> Result<(Vec<Need>, Collection)> {
        let plan = self.read_restore_plan(job).await?;
        let mut needs = vec![Need::system(SystemPrivilege::Restore)];
        if !plan.grants_defaults {
            needs.push(Need::Admin("restore owners and grants"));
        }
        if self.planned_objects(&plan).await?.iter().any(|it| matches!(it, Descriptor::Database(_)))
        {
            needs.push(Need::system(SystemPrivilege::CreateDb));
        }
        for adopted in &plan.adopted {
            if let Descriptor::Database(target) = Descriptor::decode(adopted)? {
                needs.push(Need::Owner(Object::Database(target.id)));
            }
        }
        Ok((needs, Collection::decode(&plan.collection).map_err(backup_error)?))
    }
}
