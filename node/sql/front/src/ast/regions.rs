//! The regions of databases and the localities of tables.

use std::fmt::{self, Display, Formatter};

use super::{Ident, ObjectName};

/// The storage parameter that names the foreign key from which a row takes its region.
pub const REGION_CONSTRAINT_PARAMETER: &str = "infer_rbr_region_col_using_constraint";

/// `ALTER DATABASE name change`.
#[derive(Clone, Debug)]
pub struct AlterRegions {
    /// The database.
    pub database: Ident,
    /// The change.
    pub change: RegionChange,
}

/// A change of a database's regions.
#[derive(Clone, Debug)]
pub enum RegionChange {
    /// `[SET] PRIMARY REGION`.
    SetPrimary(Ident),
    /// `ADD REGION`.
    Add {
        /// The region.
        region: Ident,
        /// `IF NOT EXISTS`.
        if_not_exists: bool,
    },
    /// `DROP REGION`.
    Drop {
        /// The region.
        region: Ident,
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// `SET SECONDARY REGION`.
    SetSecondary(Ident),
    /// `DROP SECONDARY REGION`.
    DropSecondary {
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// `SURVIVE ZONE FAILURE` or `SURVIVE REGION FAILURE`.
    Survive(SurvivalGoal),
    /// `PLACEMENT RESTRICTED` or `PLACEMENT DEFAULT`.
    Placement {
        /// `RESTRICTED`.
        is_restricted: bool,
    },
    /// `ADD SUPER REGION name VALUES regions`.
    AddSuper(Ident, Vec<Ident>),
    /// `ALTER SUPER REGION name VALUES regions`.
    AlterSuper(Ident, Vec<Ident>),
    /// `DROP SUPER REGION`.
    DropSuper(Ident),
}

/// The failure that a database survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SurvivalGoal {
    /// The loss of an availability zone.
    Zone,
    /// The loss of a region.
    Region,
}

/// The region clauses of CREATE DATABASE.
#[derive(Clone, Debug, Default)]
pub struct DatabaseRegions {
    /// `PRIMARY REGION`.
    pub primary: Option<Ident>,
    /// `REGIONS`.
    pub regions: Vec<Ident>,
    /// The clauses that ALTER DATABASE has too.
    pub changes: Vec<RegionChange>,
}

/// The LOCALITY of a table.
#[derive(Clone, Debug)]
pub enum Locality {
    /// `GLOBAL`.
    Global,
    /// `REGIONAL BY TABLE IN region`, or without one `IN PRIMARY REGION`.
    ByTable(Option<Ident>),
    /// `REGIONAL BY ROW [AS column]`.
    ByRow(Option<Ident>),
}

/// An ALTER TABLE that changes where the rows live.
#[derive(Clone, Debug)]
pub struct AlterLocality {
    /// The table.
    pub table: ObjectName,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The change.
    pub change: LocalityChange,
}

/// The action of an [`AlterLocality`].
#[derive(Clone, Debug)]
pub enum LocalityChange {
    /// `SET LOCALITY`.
    Set(Locality),
    /// The SET of [`REGION_CONSTRAINT_PARAMETER`] to a foreign key, or its RESET.
    RegionConstraint(Option<Ident>),
}

/// A SHOW of the regions of databases. A missing database is the current one.
#[derive(Clone, Debug)]
pub enum ShowRegions {
    /// `SHOW REGIONS`.
    Cluster,
    /// `SHOW REGIONS FROM DATABASE`.
    Database(Option<Ident>),
    /// `SHOW REGIONS FROM ALL DATABASES`.
    AllDatabases,
    /// `SHOW SUPER REGIONS FROM DATABASE`.
    Super(Option<Ident>),
    /// `SHOW SURVIVAL GOAL FROM DATABASE`.
    SurvivalGoal(Option<Ident>),
}

fn names(regions: &[Ident]) -> String {
    Vec::from_iter(regions.iter().map(Ident::to_string)).join(", ")
}

impl Display for AlterRegions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let verb = if matches!(self.change, RegionChange::SetSecondary(_)) { "SET " } else { "" };
        write!(f, "ALTER DATABASE {} {verb}{}", self.database, self.change)
    }
}

impl Display for RegionChange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let if_exists = |is_set: &bool| if *is_set { " IF EXISTS" } else { "" };
        match self {
            Self::SetPrimary(region) => write!(f, "SET PRIMARY REGION {region}"),
            Self::Add { region, if_not_exists: true } => {
                write!(f, "ADD REGION IF NOT EXISTS {region}")
            }
            Self::Add { region, .. } => write!(f, "ADD REGION {region}"),
            Self::Drop { region, if_exists: it } => {
                write!(f, "DROP REGION{} {region}", if_exists(it))
            }
            Self::SetSecondary(region) => write!(f, "SECONDARY REGION {region}"),
            Self::DropSecondary { if_exists: it } => {
                write!(f, "DROP SECONDARY REGION{}", if_exists(it))
            }
            Self::Survive(SurvivalGoal::Zone) => f.write_str("SURVIVE ZONE FAILURE"),
            Self::Survive(SurvivalGoal::Region) => f.write_str("SURVIVE REGION FAILURE"),
            Self::Placement { is_restricted: true } => f.write_str("PLACEMENT RESTRICTED"),
            Self::Placement { .. } => f.write_str("PLACEMENT DEFAULT"),
            Self::AddSuper(name, all) => write!(f, "ADD SUPER REGION {name} VALUES {}", names(all)),
            Self::AlterSuper(name, all) => {
                write!(f, "ALTER SUPER REGION {name} VALUES {}", names(all))
            }
            Self::DropSuper(name) => write!(f, "DROP SUPER REGION {name}"),
        }
    }
}

impl DatabaseRegions {
    /// Whether the statement has no such clause.
    pub fn is_empty(&self) -> bool {
        self.primary.is_none() && self.regions.is_empty() && self.changes.is_empty()
    }
}

/// Each clause is preceded by a space.
impl Display for DatabaseRegions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.primary.iter().try_for_each(|it| write!(f, " PRIMARY REGION {it}"))?;
        if !self.regions.is_empty() {
            write!(f, " REGIONS = {}", names(&self.regions))?;
        }
        self.changes.iter().try_for_each(|it| write!(f, " {it}"))
    }
}

impl Display for Locality {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Global => f.write_str("GLOBAL"),
            Self::ByTable(None) => f.write_str("REGIONAL BY TABLE IN PRIMARY REGION"),
            Self::ByTable(Some(region)) => write!(f, "REGIONAL BY TABLE IN {region}"),
            Self::ByRow(None) => f.write_str("REGIONAL BY ROW"),
            Self::ByRow(Some(column)) => write!(f, "REGIONAL BY ROW AS {column}"),
        }
    }
}

impl Display for AlterLocality {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER TABLE {}{} ", if self.if_exists { "IF EXISTS " } else { "" }, self.table)?;
        match &self.change {
            LocalityChange::Set(locality) => write!(f, "SET LOCALITY {locality}"),
            LocalityChange::RegionConstraint(Some(name)) => {
                write!(f, "SET ({REGION_CONSTRAINT_PARAMETER} = {name})")
            }
            LocalityChange::RegionConstraint(None) => {
                write!(f, "RESET ({REGION_CONSTRAINT_PARAMETER})")
            }
        }
    }
}

impl ShowRegions {
    /// Returns the database that the statement names.
    pub fn database(&self) -> Option<&Ident> {
        match self {
            Self::Cluster | Self::AllDatabases => None,
            Self::Database(name) | Self::Super(name) | Self::SurvivalGoal(name) => name.as_ref(),
        }
    }
}

impl Display for ShowRegions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cluster => "REGIONS",
            Self::Database(_) => "REGIONS FROM DATABASE",
            Self::AllDatabases => "REGIONS FROM ALL DATABASES",
            Self::Super(_) => "SUPER REGIONS FROM DATABASE",
            Self::SurvivalGoal(_) => "SURVIVAL GOAL FROM DATABASE",
        })?;
        self.database().iter().try_for_each(|name| write!(f, " {name}"))
    }
}
