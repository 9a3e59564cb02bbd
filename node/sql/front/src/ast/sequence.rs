//! Sequences and identity columns.

use super::{DropBehavior, ObjectName, Persistence, Pos, TypeName};

/// The options of a sequence. `None` means that the option was not written, and `Some(None)` that
/// it was written with `NO` or without a value.
#[derive(Clone, Debug, Default)]
pub struct SequenceOptions {
    /// `AS type`.
    pub ty: Option<TypeName>,
    /// `INCREMENT [BY] n`.
    pub increment: Option<i64>,
    /// `MINVALUE n` or `NO MINVALUE`.
    pub min: Option<Option<i64>>,
    /// `MAXVALUE n` or `NO MAXVALUE`.
    pub max: Option<Option<i64>>,
    /// `START [WITH] n`.
    pub start: Option<i64>,
    /// `RESTART [[WITH] n]`.
    pub restart: Option<Option<i64>>,
    /// `CACHE n`.
    pub cache: Option<i64>,
    /// `CYCLE` or `NO CYCLE`.
    pub cycle: Option<bool>,
    /// `OWNED BY table.column` or `OWNED BY NONE`.
    pub owned_by: Option<Option<super::ColumnRef>>,
}

/// CREATE SEQUENCE.
#[derive(Clone, Debug)]
pub struct CreateSequence {
    /// The name.
    pub name: ObjectName,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// `TEMPORARY` or `UNLOGGED`.
    pub persistence: Persistence,
    /// The options.
    pub options: SequenceOptions,
}

/// ALTER SEQUENCE with options.
#[derive(Clone, Debug)]
pub struct AlterSequence {
    /// The name.
    pub name: ObjectName,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The options to change.
    pub options: SequenceOptions,
}

/// DROP SEQUENCE.
#[derive(Clone, Debug)]
pub struct DropSequence {
    /// The sequences.
    pub names: Vec<ObjectName>,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// `CASCADE` or `RESTRICT`.
    pub behavior: DropBehavior,
}

/// `GENERATED ALWAYS | BY DEFAULT AS IDENTITY [(options)]`.
#[derive(Clone, Debug)]
pub struct Identity {
    /// `ALWAYS` rather than `BY DEFAULT`.
    pub always: bool,
    /// `SEQUENCE NAME name` among the options.
    pub sequence_name: Option<ObjectName>,
    /// The options of the column's sequence.
    pub options: SequenceOptions,
    /// The position in the source text.
    pub pos: Pos,
}
