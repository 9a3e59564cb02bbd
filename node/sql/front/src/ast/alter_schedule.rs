//! ALTER BACKUP SCHEDULE.

use std::fmt::{self, Display, Formatter};

use super::backup_argument::{Argument, BackupOptions, CollectionUris};

/// One clause of ALTER BACKUP SCHEDULE.
#[derive(Clone, Debug)]
pub enum ScheduleChange {
    /// `SET LABEL`.
    Label(Argument),
    /// `SET INTO`.
    Into(CollectionUris),
    /// `SET WITH revision_history [= true | false]`.
    RevisionHistory(bool),
    /// `SET WITH encryption_passphrase = ...`.
    Passphrase(Argument),
    /// `SET RECURRING`.
    Recurring(Argument),
    /// `SET FULL BACKUP`, with `None` for `ALWAYS`.
    FullBackup(Option<Argument>),
    /// `SET SCHEDULE OPTION`.
    Options(BackupOptions),
    /// `EXECUTE [FULL] IMMEDIATELY`.
    Execute {
        /// `FULL`.
        full: bool,
    },
}

impl Display for ScheduleChange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Label(label) => write!(f, "SET LABEL {label}"),
            Self::Into(collection) => write!(f, "SET INTO {collection}"),
            Self::RevisionHistory(is_on) => write!(f, "SET WITH revision_history = {is_on}"),
            Self::Passphrase(secret) => write!(f, "SET WITH encryption_passphrase = {secret}"),
            Self::Recurring(cron) => write!(f, "SET RECURRING {cron}"),
            Self::FullBackup(Some(cron)) => write!(f, "SET FULL BACKUP {cron}"),
            Self::FullBackup(None) => f.write_str("SET FULL BACKUP ALWAYS"),
            Self::Options(options) => options.write(f, "SET SCHEDULE OPTION "),
            Self::Execute { full: true } => f.write_str("EXECUTE FULL IMMEDIATELY"),
            Self::Execute { full: false } => f.write_str("EXECUTE IMMEDIATELY"),
        }
    }
}
