//! The stored form of the regions of a database, and of the home of a table.

use prost::{Enumeration, Message};

/// The regions of a database. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Regions {
    /// The regions, sorted by name.
    #[prost(message, repeated, tag = "1")]
    pub all: Vec<Region>,
    #[prost(string, tag = "2")]
    pub primary: String,
    /// The region that takes over the leases of the primary one.
    #[prost(string, optional, tag = "3")]
    pub secondary: Option<String>,
    /// Whether the survival goal is the loss of a region, rather than of a zone.
    #[prost(bool, tag = "4")]
    pub survives_region: bool,
    /// Whether regional data has no non-voters in other regions.
    #[prost(bool, tag = "5")]
    pub is_restricted: bool,
    #[prost(message, repeated, tag = "6")]
    pub super_regions: Vec<SuperRegion>,
}

/// A region of a database. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Region {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(enumeration = "RegionState", tag = "2")]
    pub state: i32,
}

/// The schema change state of a region. Written from `Version::V0_2` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum RegionState {
    Public = 0,
    /// Some statements may not know its partitions yet.
    Adding = 1,
    /// Its partitions are about to be checked for rows.
    Dropping = 2,
}

/// Regions whose data has all its replicas among them. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SuperRegion {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The regions, sorted.
    #[prost(string, repeated, tag = "2")]
    pub regions: Vec<String>,
}

/// The place of a table's keys outside its partitions, unless that is the primary region. Written
/// from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Home {
    /// The region, or `None` for a GLOBAL table.
    #[prost(string, optional, tag = "1")]
    pub region: Option<String>,
}
