//! Physical plans: the trees of operators that the executor runs.

mod bounds;
mod branches;
pub mod cache;
mod constraint;
mod conversion;
mod derivation;
mod explain;
mod implication;
mod key_space;
mod lookup;
mod merge;
mod padding;
mod prefix;
mod prepared;
mod profile;
mod program;
mod query;
mod row_lock;
mod scan;
mod statement;
mod virtual_keys;
mod window;
mod write;

pub(crate) use branches::Branches;
pub(crate) use constraint::{ConditionUse, Constraint};
pub use constraint::{Lane, Point};
pub(crate) use conversion::ConvertedColumn;
pub use conversion::{AlterationRules, RowConversion};
pub use derivation::Derivation;
pub use explain::Explainer;
pub(crate) use implication::implies;
pub(crate) use key_space::{IndexPlan, KeySpace};
pub use lookup::KeyLookup;
pub use merge::{MergeAction, MergeChecks, MergePlan, MergeValues};
pub(crate) use padding::Padding;
pub(crate) use prefix::{pattern_operands, required_prefix};
pub use prepared::{
    CachedPlan, Column, Fingerprint, ParameterUse, PlanSettings, PlanTables, Prepared,
    UnnamedStatement,
};
pub use profile::{Profile, Work};
pub use program::ScanPushdown;
pub use query::{
    AdvisoryMode, ApplyItem, ApplyKind, BlockingFn, FallbackKind, Grouping, HashFallback, Join,
    JoinKind, JoinStrategy, LimitFallback, LimitProbe, LookupFallback, MergeKey, Plan, QueryPlan,
    Recursive, ScanChoice, SequenceDraw, SetKind, ShowPlan, SizedPart, SkewedKeys, SlotKind,
    SlotPlan, SubqueryKind,
};
pub use row_lock::{LockTarget, LockWait, RowLock};
pub use scan::{Access, Scan, ScanOrder, ScanSpans};
pub(crate) use scan::{IndexHint, PartitionScans};
pub use statement::{Explain, ExplainFormat, StagedPart, StagedPlan, StatementPlan};
pub use virtual_keys::KeyCondition;
pub(crate) use window::{Frame, RangeArithmetic};
pub use window::{Ranking, Window, WindowFunction};
pub use write::{
    ColumnDefault, Conflict, DeletePlan, ForeignKeyPlan, IndexWriter, InsertOrder, InsertPlan,
    KeyProbe, PolicyCheck, Reference, RegionSource, ReturningCalls, RoutedPartition, Routing,
    TableRules, UpdatePlan, WriteRules,
};
