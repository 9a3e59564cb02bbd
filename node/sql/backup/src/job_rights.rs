//! The check that a user still has the rights with which it started a backup or restore.

use crdb_backup::{Collection, DestinationUri};
use crdb_sql_catalog::acl::BACKUP;
use crdb_sql_catalog::{Need, Object, Rights, denied};
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::Result;

use super::Backups;
use super::plan::Plan;
use super::spec::BackupScope;

impl Backups {
    /// Fails with 42501 unless `rights` allow the unfinished backup `job`.
    pub async fn authorize_backup_job(&self, job: i64, rights: &Rights) -> Result<()> {
        let (plan, of_cluster) =
            (Plan::read(&self.node, job).await?, Need::system(SystemPrivilege::Backup));
        if !rights.allows(of_cluster) {
            let catalog = self.node.catalog().pin().await?.data();
            let database_of = |id: &u64| Some(catalog.object(Object::Relation(*id))?.database);
            let databases = match &plan.scope {
                BackupScope::Cluster => None,
                BackupScope::Databases(ids) => Some(ids.clone()),
                BackupScope::Tables(ids) | BackupScope::Wildcards(ids, _) => {
                    ids.iter().map(database_of).collect()
                }
            };
            let need = |id| Need::Privilege(Object::Database(id), BACKUP);
            rights.check(&match databases.filter(|it| !it.is_empty()) {
                Some(ids) => ids.into_iter().map(need).collect(),
                None => vec![of_cluster],
            })?;
        }
        self.authorize_resolved(&plan.collection, rights).await
    }

    /// Like [`Self::authorize_backup_job`], for a restore.
    pub async fn authorize_restore_job(&self, job: i64, rights: &Rights) -> Result<()> {
        let (needs, collection) = self.restore_needs(job).await?;
        rights.check(&needs)?;
        self.authorize_resolved(&collection, rights).await
    }

    /// Fails unless each destination lies in a connection that `rights` may use. A job stores the
    /// destinations, not the names of their connections.
    async fn authorize_resolved(&self, collection: &Collection, rights: &Rights) -> Result<()> {
        let connections = self.connections().await?;
        let usable = connections.iter().filter(|it| it.is_usable_by(rights));
        let directory = |uri: &DestinationUri| format!("{}/", uri.location());
        let roots = Vec::from_iter(usable.filter_map(|it| DestinationUri::parse(&it.uri).ok()));
        let is_usable = |uri| roots.iter().any(|root| directory(uri).starts_with(&directory(root)));
        if rights.is_admin() || collection.uris().all(is_usable) {
            return Ok(());
        }
        Err(denied("permission denied for the destination of the job"))
    }
}
