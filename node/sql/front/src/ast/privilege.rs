//! Privileges, and the objects that they are granted on.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{Ident, ObjectName};

/// Declares an enum whose variants are SQL keywords.
macro_rules! keywords {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$about])* $variant,)*
        }

        impl $name {
            /// All variants.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the keyword, in upper case.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)*
                }
            }

            /// Finds a variant by its keyword, in any case.
            pub fn find(word: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|it| it.name().eq_ignore_ascii_case(word))
            }
        }

        impl Display for $name {
            fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

pub(super) use keywords;

keywords! {
    /// A privilege on a database, schema, table or sequence, in the order of PostgreSQL's ACL text.
    Privilege {
        /// Insert rows.
        Insert = "INSERT",
        /// Read a table or sequence.
        Select = "SELECT",
        /// Update or lock rows, or set a sequence.
        Update = "UPDATE",
        /// Delete rows.
        Delete = "DELETE",
        /// Empty a table.
        Truncate = "TRUNCATE",
        /// Create a foreign key to a table.
        References = "REFERENCES",
        /// Without effect, because there are no triggers.
        Trigger = "TRIGGER",
        /// Use the objects of a schema, or draw from a sequence.
        Usage = "USAGE",
        /// Create tables and sequences.
        Create = "CREATE",
        /// Without effect, because there are no temporary tables.
        Temporary = "TEMPORARY",
        /// Connect to a database, and use its objects.
        Connect = "CONNECT",
        /// Back a database up. PostgreSQL lacks it, and `ALL` does not grant it.
        Backup = "BACKUP",
    }
}

keywords! {
    /// A privilege on the whole cluster.
    SystemPrivilege {
        /// See nodes, ranges, zone configurations and conformance.
        ViewClusterMetadata = "VIEWCLUSTERMETADATA",
        /// Read cluster settings.
        ViewClusterSetting = "VIEWCLUSTERSETTING",
        /// Read and change cluster settings.
        ModifyClusterSetting = "MODIFYCLUSTERSETTING",
        /// Read and change zone configurations.
        ModifyZoneConfig = "MODIFYZONECONFIG",
        /// See the jobs of other users.
        ViewJob = "VIEWJOB",
        /// See, pause, resume and cancel the jobs of other users.
        ControlJob = "CONTROLJOB",
        /// See the sessions, statements and locks of other users.
        ViewActivity = "VIEWACTIVITY",
        /// Cancel the statements and sessions of other users, except admins.
        CancelQuery = "CANCELQUERY",
        /// Administer nodes, and relocate ranges.
        RepairCluster = "REPAIRCLUSTER",
        /// Create, change and drop roles, except admins.
        CreateRole = "CREATEROLE",
        /// Create databases.
        CreateDb = "CREATEDB",
        /// Read the tables of the database `system`.
        ViewSystemTable = "VIEWSYSTEMTABLE",
        /// Back up any data into an external connection, and schedule that.
        Backup = "BACKUP",
        /// Restore databases and tables from an external connection.
        Restore = "RESTORE",
    }
}

/// An item of a GRANT in which some privilege has a list of columns.
#[derive(Clone, Debug)]
pub struct ColumnPrivilege {
    /// The privilege, or `None` for `ALL`.
    pub privilege: Option<Privilege>,
    /// The columns, or none for the whole table.
    pub columns: Vec<Ident>,
}

impl Display for ColumnPrivilege {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.privilege.map_or("ALL", Privilege::name))?;
        if self.columns.is_empty() {
            return Ok(());
        }
        f.write_str(" (")?;
        list(f, &self.columns)?;
        f.write_str(")")
    }
}

/// The objects of a GRANT, REVOKE, SHOW GRANTS or OWNER TO.
#[derive(Clone, Debug)]
pub enum GrantTarget {
    /// `DATABASE d, ...`; each name has one part.
    Databases(Vec<ObjectName>),
    /// `SCHEMA [d.]s, ...`.
    Schemas(Vec<ObjectName>),
    /// `[TABLE] t, ...`, which may also name sequences.
    Tables(Vec<ObjectName>),
    /// `SEQUENCE s, ...`.
    Sequences(Vec<ObjectName>),
    /// `VIEW v`, only for OWNER TO.
    Views(Vec<ObjectName>),
    /// `MATERIALIZED VIEW v`, only for OWNER TO.
    MaterializedViews(Vec<ObjectName>),
    /// `TYPE t`, only for OWNER TO.
    Types(Vec<ObjectName>),
    /// Domains, which only a change of the owner names.
    Domains(Vec<ObjectName>),
    /// `ALL TABLES IN SCHEMA [d.]s, ...`.
    AllTables(Vec<ObjectName>),
    /// `ALL SEQUENCES IN SCHEMA [d.]s, ...`.
    AllSequences(Vec<ObjectName>),
}

impl GrantTarget {
    /// Returns the names as written.
    pub fn names(&self) -> &[ObjectName] {
        let (Self::Databases(names)
        | Self::Schemas(names)
        | Self::Tables(names)
        | Self::Sequences(names)
        | Self::Views(names)
        | Self::MaterializedViews(names)
        | Self::Types(names)
        | Self::Domains(names)
        | Self::AllTables(names)
        | Self::AllSequences(names)) = self;
        names
    }
}

impl Display for GrantTarget {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Databases(_) => "DATABASE ",
            Self::Schemas(_) => "SCHEMA ",
            Self::Tables(_) => "TABLE ",
            Self::Sequences(_) => "SEQUENCE ",
            Self::Views(_) => "VIEW ",
            Self::MaterializedViews(_) => "MATERIALIZED VIEW ",
            Self::Types(_) => "TYPE ",
            Self::Domains(_) => "DOMAIN ",
            Self::AllTables(_) => "ALL TABLES IN SCHEMA ",
            Self::AllSequences(_) => "ALL SEQUENCES IN SCHEMA ",
        })?;
        list(f, self.names())
    }
}

/// `SHOW [SYSTEM] GRANTS [ON ...] [FOR role, ...]`.
#[derive(Clone, Debug)]
pub struct ShowGrants {
    /// The grants to list.
    pub on: ShownGrants,
    /// The grantees, or none for all.
    pub grantees: Vec<Ident>,
}

/// The subject of a SHOW GRANTS.
#[derive(Clone, Debug)]
pub enum ShownGrants {
    /// The current database with all its objects.
    Everything,
    /// Named objects.
    Objects(GrantTarget),
    /// The members of these roles, or of all if there are none.
    Roles(Vec<Ident>),
    /// System privileges.
    System,
}

impl Display for ShowGrants {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.on {
            ShownGrants::Everything => f.write_str("GRANTS")?,
            ShownGrants::Objects(target) => write!(f, "GRANTS ON {target}")?,
            ShownGrants::Roles(roles) => {
                f.write_str(if roles.is_empty() { "GRANTS ON ROLE" } else { "GRANTS ON ROLE " })?;
                list(f, roles)?;
            }
            ShownGrants::System => f.write_str("SYSTEM GRANTS")?,
        }
        f.write_str(if self.grantees.is_empty() { "" } else { " FOR " })?;
        list(f, &self.grantees)
    }
}
