//! BACKUP and RESTORE, and the statements on external connections and schedules.

use std::fmt::{self, Display, Formatter};

use super::alter_schedule::ScheduleChange;
use super::backup_argument::{Argument, BackupOptions, ChainName, CollectionUris};
use super::list::list;
use super::{CancelIds, Expr, Ident};

/// A statement on backups.
#[derive(Clone, Debug)]
pub enum BackupStatement {
    /// BACKUP.
    Backup(Backup),
    /// RESTORE.
    Restore(Restore),
    /// DROP BACKUP.
    DropChain {
        /// `IF EXISTS`.
        if_exists: bool,
        /// The chain's directory.
        chain: Argument,
        /// The collection.
        collection: CollectionUris,
        /// The options.
        options: BackupOptions,
    },
    /// CREATE EXTERNAL CONNECTION.
    CreateConnection {
        /// `IF NOT EXISTS`.
        if_not_exists: bool,
        /// The name.
        name: Argument,
        /// The destination.
        uri: Argument,
    },
    /// ALTER EXTERNAL CONNECTION.
    AlterConnection {
        /// The name.
        name: Argument,
        /// The new destination.
        uri: Argument,
    },
    /// GRANT or REVOKE on the external connection with this name.
    GrantConnection(super::Grant<super::Privilege>, Argument),
    /// DROP EXTERNAL CONNECTION.
    DropConnection {
        /// `IF EXISTS`.
        if_exists: bool,
        /// The name.
        name: Argument,
    },
    /// CREATE SCHEDULE FOR BACKUP.
    CreateSchedule(CreateSchedule),
    /// ALTER BACKUP SCHEDULE.
    AlterSchedule(Expr, Vec<ScheduleChange>),
    /// `PAUSE | RESUME | DROP SCHEDULE id`, or `SCHEDULES query`.
    ControlSchedules(ScheduleCommand, CancelIds),
}

/// The objects of a BACKUP or RESTORE.
#[derive(Clone, Debug)]
pub enum BackupTargets {
    /// The whole cluster.
    Cluster,
    /// `DATABASE d, ...`.
    Databases(Vec<Ident>),
    /// `TABLE t, ...`.
    Tables(Vec<TablePattern>),
}

/// The name of a table, or the name of a database or schema with `.*`.
#[derive(Clone, Debug)]
pub struct TablePattern {
    /// The parts of the name. A lone `*` has none.
    pub parts: Vec<Ident>,
    /// Whether `*` follows them.
    pub is_wildcard: bool,
}

/// BACKUP.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The objects to back up.
    pub targets: BackupTargets,
    /// The chain that an incremental backup continues, or `None` for a full backup.
    pub chain: Option<ChainName>,
    /// The collection.
    pub collection: CollectionUris,
    /// `AS OF SYSTEM TIME`.
    pub as_of: Option<Expr>,
    /// The options.
    pub options: BackupOptions,
}

/// RESTORE.
#[derive(Clone, Debug)]
pub struct Restore {
    /// The objects to restore.
    pub targets: BackupTargets,
    /// The chain.
    pub chain: ChainName,
    /// The collection.
    pub collection: CollectionUris,
    /// `AS OF SYSTEM TIME`.
    pub as_of: Option<Expr>,
    /// The options.
    pub options: BackupOptions,
}

/// CREATE SCHEDULE FOR BACKUP.
#[derive(Clone, Debug)]
pub struct CreateSchedule {
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// The label.
    pub label: Option<Argument>,
    /// The backup, which names no chain and no time.
    pub backup: Backup,
    /// The cron expression after RECURRING.
    pub recurring: Argument,
    /// `FULL BACKUP`.
    pub full: Option<FullBackup>,
    /// `WITH SCHEDULE OPTIONS`.
    pub options: BackupOptions,
}

/// The times at which a schedule starts a new chain.
#[derive(Clone, Debug)]
pub enum FullBackup {
    /// `ALWAYS`.
    Always,
    /// A cron expression.
    Cron(Argument),
}

/// A command for a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the command of its name")]
pub enum ScheduleCommand {
    Pause,
    Resume,
    Drop,
}

impl ScheduleCommand {
    fn verb(self) -> &'static str {
        match self {
            Self::Pause => "PAUSE",
            Self::Resume => "RESUME",
            Self::Drop => "DROP",
        }
    }
}

impl BackupStatement {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Backup(_) => "BACKUP",
            Self::Restore(_) => "RESTORE",
            Self::DropChain { .. } => "DROP BACKUP",
            Self::CreateConnection { .. } => "CREATE EXTERNAL CONNECTION",
            Self::AlterConnection { .. } => "ALTER EXTERNAL CONNECTION",
            Self::GrantConnection(grant, _) => grant.action.verb(),
            Self::DropConnection { .. } => "DROP EXTERNAL CONNECTION",
            Self::CreateSchedule(_) => "CREATE SCHEDULE",
            Self::AlterSchedule(..) => "ALTER BACKUP SCHEDULE",
            Self::ControlSchedules(ScheduleCommand::Pause, _) => "PAUSE SCHEDULES",
            Self::ControlSchedules(ScheduleCommand::Resume, _) => "RESUME SCHEDULES",
            Self::ControlSchedules(ScheduleCommand::Drop, _) => "DROP SCHEDULES",
        }
    }
}

impl Display for BackupStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let tag = self.tag();
        match self {
            Self::Backup(backup) => backup.fmt(f),
            Self::Restore(restore) => restore.fmt(f),
            Self::DropChain { if_exists, chain, collection, options } => {
                let exists = if *if_exists { "IF EXISTS " } else { "" };
                write!(f, "{tag} {exists}{chain} IN {collection}")?;
                options.write(f, " WITH ")
            }
            Self::CreateConnection { if_not_exists, name, uri } => {
                let exists = if *if_not_exists { "IF NOT EXISTS " } else { "" };
                write!(f, "{tag} {exists}{name} AS {uri}")
            }
            Self::AlterConnection { name, uri } => write!(f, "{tag} {name} AS {uri}"),
            Self::GrantConnection(grant, name) => {
                grant.write(f, "GRANT", "", &format!(" ON EXTERNAL CONNECTION {name}"))
            }
            Self::DropConnection { if_exists, name } => {
                write!(f, "{tag} {}{name}", if *if_exists { "IF EXISTS " } else { "" })
            }
            Self::CreateSchedule(create) => create.fmt(f),
            Self::AlterSchedule(id, changes) => {
                write!(f, "{tag} {id} ").and_then(|()| list(f, changes))
            }
            Self::ControlSchedules(command, CancelIds::One(id)) => {
                write!(f, "{} SCHEDULE {id}", command.verb())
            }
            Self::ControlSchedules(_, CancelIds::Query(ids)) => write!(f, "{tag} {ids}"),
        }
    }
}

impl Display for TablePattern {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let star = self.is_wildcard.then(|| "*".to_owned());
        let parts: Vec<String> = self.parts.iter().map(Ident::to_string).chain(star).collect();
        f.write_str(&parts.join("."))
    }
}

impl Display for BackupTargets {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => Ok(()),
            Self::Databases(names) => f.write_str(" DATABASE ").and_then(|()| list(f, names)),
            Self::Tables(names) => f.write_str(" TABLE ").and_then(|()| list(f, names)),
        }
    }
}

impl Display for Backup {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "BACKUP{} INTO ", self.targets)?;
        self.chain.iter().try_for_each(|chain| write!(f, "{chain} IN "))?;
        self.collection.fmt(f)?;
        self.as_of.iter().try_for_each(|time| write!(f, " AS OF SYSTEM TIME {time}"))?;
        self.options.write(f, " WITH ")
    }
}

impl Display for Restore {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "RESTORE{} FROM {} IN {}", self.targets, self.chain, self.collection)?;
        self.as_of.iter().try_for_each(|time| write!(f, " AS OF SYSTEM TIME {time}"))?;
        self.options.write(f, " WITH ")
    }
}

impl Display for CreateSchedule {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("CREATE SCHEDULE ")?;
        f.write_str(if self.if_not_exists { "IF NOT EXISTS " } else { "" })?;
        self.label.iter().try_for_each(|label| write!(f, "{label} "))?;
        write!(f, "FOR {} RECURRING {}", self.backup, self.recurring)?;
        match &self.full {
            None => {}
            Some(FullBackup::Always) => f.write_str(" FULL BACKUP ALWAYS")?,
            Some(FullBackup::Cron(cron)) => write!(f, " FULL BACKUP {cron}")?,
        }
        self.options.write(f, " WITH SCHEDULE OPTIONS ")
    }
}
