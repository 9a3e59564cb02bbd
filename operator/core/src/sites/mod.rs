//! The data of a database that spans several Kubernetes clusters. Each *site* has its own
//! CrdbCluster and operator, and the operators share nothing but records in the database.
//!
//! `planner::sites` makes the decisions, and `certificates::sites` those about trust.

mod objects;
mod record;
mod spec;

pub(crate) use self::objects::is_site_up;
pub use self::objects::{ObjectRecord, SiteObjects};
pub use self::record::{
    FailedRelease, Lease, LeaseState, RawRecord, ReleaseRecord, SharedRecord, SiteRecord, Stored,
};
pub use self::spec::SiteIdentity;
pub(crate) use self::spec::{PLACEMENT_FIELDS, digest, own_hosts, shared_fields, violations};
