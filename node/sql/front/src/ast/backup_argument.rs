//! The arguments and options of the statements on backups, and the SHOW statements among those.
//!
//! `Display` and `Debug` leave out credentials and passphrases.

use std::fmt::{self, Debug, Display, Formatter};

use super::Pos;
use super::list::list;

/// A string constant or a parameter.
#[derive(Clone)]
pub enum Argument {
    /// A string that may be shown.
    Text(String, Pos),
    /// A URI, which is shown without its user and its parameters.
    Uri(String, Pos),
    /// A string that is never shown.
    Secret(String, Pos),
    /// `$n`.
    Placeholder(u16, Pos),
}

impl Argument {
    /// Returns the position in the source text.
    pub fn pos(&self) -> Pos {
        let (Self::Text(_, pos)
        | Self::Uri(_, pos)
        | Self::Secret(_, pos)
        | Self::Placeholder(_, pos)) = self;
        *pos
    }
}

/// Returns a URI without the parts that may hold credentials. It need not be valid, so the text is
/// cut at the first character that no plain path has.
fn redact_uri(uri: &str) -> String {
    let is_scheme = |it: &str| it.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let Some((scheme, rest)) = uri.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) else {
        return "redacted".to_owned();
    };
    let end = rest.find(|c: char| !c.is_alphanumeric() && !"/.-_~".contains(c));
    match rest.split_at(end.unwrap_or(rest.len())) {
        (_, "") => uri.to_owned(),
        (_, cut) if cut.contains('@') => format!("{scheme}://redacted"),
        (path, _) => format!("{scheme}://{path}?redacted"),
    }
}

impl Display for Argument {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text, _) => write!(f, "'{}'", text.replace('\'', "''")),
            Self::Uri(uri, _) => write!(f, "'{}'", redact_uri(uri)),
            Self::Secret(..) => f.write_str("'redacted'"),
            Self::Placeholder(number, _) => write!(f, "${number}"),
        }
    }
}

impl Debug for Argument {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

/// The URIs of a collection: one, or several in parentheses.
#[derive(Clone, Debug)]
pub struct CollectionUris(pub Vec<Argument>);

impl Display for CollectionUris {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let [only] = self.0.as_slice() {
            return Display::fmt(only, f);
        }
        f.write_str("(")?;
        list(f, &self.0)?;
        f.write_str(")")
    }
}

/// A chain of a collection.
#[derive(Clone, Debug)]
pub enum ChainName {
    /// `LATEST`.
    Latest,
    /// The chain's directory.
    Named(Argument),
}

impl Display for ChainName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("LATEST"),
            Self::Named(name) => Display::fmt(name, f),
        }
    }
}

/// The options after WITH, by their names in lower case. A flag has no value.
#[derive(Clone, Debug, Default)]
pub struct BackupOptions(pub Vec<(&'static str, Option<Argument>)>);

impl BackupOptions {
    /// Whether an option is set.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(it, _)| *it == name)
    }

    /// Returns the value of an option.
    pub fn value(&self, name: &str) -> Option<&Argument> {
        self.0.iter().find(|(it, _)| *it == name)?.1.as_ref()
    }

    /// Writes the options after `prefix`, if there are any.
    pub(super) fn write(&self, f: &mut Formatter<'_>, prefix: &str) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "" } else { prefix })?;
        let options = self.0.iter().map(|(name, value)| match value {
            Some(value) => format!("{name} = {value}"),
            None => (*name).to_owned(),
        });
        list(f, options)
    }
}

/// A SHOW of backups, external connections or schedules.
#[derive(Clone, Debug)]
pub enum ShowBackup {
    /// `SHOW BACKUPS IN collection`.
    Chains(CollectionUris),
    /// `SHOW BACKUP TIMES IN collection`.
    Times(CollectionUris, BackupOptions),
    /// `SHOW BACKUP [FILES] FROM chain IN collection`.
    Contents {
        /// `FILES`.
        files: bool,
        /// The chain.
        chain: ChainName,
        /// The collection.
        collection: CollectionUris,
        /// The options.
        options: BackupOptions,
    },
    /// `SHOW EXTERNAL CONNECTIONS`, or `SHOW EXTERNAL CONNECTION name`.
    Connections(Option<Argument>),
    /// `SHOW SCHEDULES`, or `SHOW SCHEDULE id`.
    Schedules(Option<i64>),
    /// `SHOW JOBS FOR SCHEDULE id`.
    ScheduleJobs(i64),
}

impl ShowBackup {
    /// Lists its arguments.
    pub fn arguments(&self) -> Vec<&Argument> {
        match self {
            Self::Chains(collection) => collection.0.iter().collect(),
            Self::Times(collection, options) => {
                let values = options.0.iter().filter_map(|(_, value)| value.as_ref());
                collection.0.iter().chain(values).collect()
            }
            Self::Contents { chain, collection, options, .. } => {
                let chain = if let ChainName::Named(name) = chain { Some(name) } else { None };
                let values = options.0.iter().filter_map(|(_, value)| value.as_ref());
                chain.into_iter().chain(&collection.0).chain(values).collect()
            }
            Self::Connections(name) => name.iter().collect(),
            Self::Schedules(_) | Self::ScheduleJobs(_) => Vec::new(),
        }
    }
}

impl Display for ShowBackup {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chains(collection) => write!(f, "BACKUPS IN {collection}"),
            Self::Times(collection, options) => {
                write!(f, "BACKUP TIMES IN {collection}")?;
                options.write(f, " WITH ")
            }
            Self::Contents { files, chain, collection, options } => {
                let files = if *files { " FILES" } else { "" };
                write!(f, "BACKUP{files} FROM {chain} IN {collection}")?;
                options.write(f, " WITH ")
            }
            Self::Connections(None) => f.write_str("EXTERNAL CONNECTIONS"),
            Self::Connections(Some(name)) => write!(f, "EXTERNAL CONNECTION {name}"),
            Self::Schedules(None) => f.write_str("SCHEDULES"),
            Self::Schedules(Some(id)) => write!(f, "SCHEDULE {id}"),
            Self::ScheduleJobs(id) => write!(f, "JOBS FOR SCHEDULE {id}"),
        }
    }
}
