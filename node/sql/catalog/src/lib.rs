//! The catalog as data: descriptors, roles and privileges, and the encoding of rows.
//!
//! A [`CatalogData`] is one immutable version. Nothing here is asynchronous or reaches a range:
//! `crdb-sql-runtime` reads and caches versions, and `crdb-sql-schema` writes new ones.

#![allow(missing_docs, reason = "only the SQL layer uses this crate; its API is `crdb-sql`")]

pub mod acl;
pub mod alteration;
mod bootstrap;
pub mod class;
pub mod collation;
pub mod column_acl;
pub mod columns;
pub mod comment;
mod data;
mod default_text;
pub mod definition;
mod denial;
mod desc;
pub mod description;
pub mod dialect_mark;
pub mod distribution;
mod draft;
pub mod elements;
pub mod encoding;
pub mod enums;
mod exported;
pub mod extension;
mod index_layout;
mod inherited;
mod key_owners;
pub mod limits;
mod lock;
mod materialized_view;
mod merge;
mod new_forms;
pub mod operator_class;
pub mod partition;
pub mod partition_bound;
mod partition_text;
pub mod partitioned_table;
mod plan_needs;
pub mod policy;
pub mod prefixes;
mod rebinding;
mod references;
mod region_zones;
pub mod regions;
mod relation;
mod remap;
mod reservation;
mod reserved_names;
mod resolved;
mod retained;
mod rights;
pub mod role;
mod schemas;
mod search_path;
mod sequence;
mod settled;
pub mod shown;
pub mod shown_default;
mod stored;
pub mod stored_partitions;
mod stored_regions;
mod table_keys;
mod table_policies;
pub mod type_forms;
mod user_types;
mod version;
pub mod view;
mod view_query;
mod zone_object;
mod zone_spans;

pub use acl::{Acl, DatabaseAccess};
pub use alteration::ColumnState;
pub use bootstrap::{DEFAULT_DATABASE, FIRST_USER_ID, ROOT, bootstrap};
pub use data::{CatalogData, StoredZones};
pub use desc::{
    ColumnDesc, DatabaseDesc, DescState, DroppedSpan, IdentityKind, IndexDesc, KeyColumn,
    TableDesc, undefined_index,
};
pub use draft::Draft;
pub use enums::{TypeDesc, duplicate_type};
pub use index_layout::{IndexLayout, RowPartitions, entry_prefix};
pub use lock::{LockMode, SchemaLock, TableUse};
pub use partition::Partitioning;
pub use plan_needs::{PlanNeeds, RunAs, VirtualVisibility};
pub use region_zones::REGION;
pub use relation::{
    NewTable, TableName, VirtualDesc, default_oid, dependents_error, duplicate_relation, index_oid,
    relation_name_readings, split_relation_name, table_of_default, truncated_name, undefined_table,
};
pub use remap::IdMap;
pub use reserved_names::Reservation;
pub use resolved::{Access, Resolved, ResolvedTable};
pub use retained::Retained;
pub use rights::{Identity, NO_ROLE, Need, Object, ObjectInfo, Rights, denied};
pub use role::RoleDesc;
pub use schemas::{InitialSchema, OnCommit, SchemaDesc, dropped_schema, undefined_schema};
pub use search_path::{BUILT_IN_SCHEMAS, PathSource, SchemaRef, SearchPath, named_schemas};
pub use sequence::{SequenceDesc, SequenceOwner};
pub use stored::{Descriptor, decode as decode_stored, encode as encode_stored};
pub use version::{ChangedKeys, VersionRecord};
pub use view::ViewDesc;
pub use view_query::{POLICY_ROW, is_unused_alias};
pub use zone_object::{ZoneName, ZoneObject, zone_error};
