//! The OIDs of the catalog tables that list each class of object. As in PostgreSQL, an OID
//! identifies an object only together with its class.

pub const ATTRDEF: u32 = 2604;
pub const CONSTRAINT: u32 = 2606;
pub const DATABASE: u32 = 1262;
pub const EXTENSION: u32 = 3079;
pub const LANGUAGE: u32 = 2612;
pub const NAMESPACE: u32 = 2615;
pub const RELATION: u32 = 1259;
pub const REWRITE: u32 = 2618;
pub const TYPE: u32 = 1247;
