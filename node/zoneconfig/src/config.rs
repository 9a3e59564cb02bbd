//! The fields of a zone configuration, their inheritance, and their SQL form.

use std::time::Duration;

use crdb_allocator::{Conjunction, SpanConfig};

use crate::{ZoneError, constraint};

/// The zone configuration of one object. A field that is `None` is inherited. Numbers are stored as
/// the user gave them and validated separately.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZoneConfig {
    /// Bytes below which a range may be merged with a neighbour.
    pub range_min_bytes: Option<i64>,
    /// Bytes above which a range is split.
    pub range_max_bytes: Option<i64>,
    /// Seconds for which versions are kept after they were overwritten.
    pub gc_ttl_seconds: Option<i32>,
    /// Whether every replica serves current reads.
    pub global_reads: Option<bool>,
    /// The number of replicas of each range.
    pub num_replicas: Option<i32>,
    /// The number of voting replicas. If no zone sets it, all replicas vote.
    pub num_voters: Option<i32>,
    /// The placement constraints on all replicas.
    pub constraints: Option<Vec<Conjunction>>,
    /// The placement constraints on voting replicas.
    pub voter_constraints: Option<Vec<Conjunction>>,
    /// The preferred leaseholder locations, best first. They have no replica counts.
    pub lease_preferences: Option<Vec<Conjunction>>,
    /// The owner that claimed the configuration through the admin API. It is not inherited.
    pub owner: Option<String>,
}

/// A field of a zone configuration, in the order in which they are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "each variant is the field of its name")]
pub enum Field {
    RangeMinBytes,
    RangeMaxBytes,
    GcTtlSeconds,
    GlobalReads,
    NumReplicas,
    NumVoters,
    Constraints,
    VoterConstraints,
    LeasePreferences,
}

/// The type that the value of a field has in SQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// An integer.
    Int,
    /// A boolean.
    Bool,
    /// A string that contains YAML.
    Text,
}

/// A value for a field, of the type its [`FieldKind`] asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant holds a value of its kind")]
pub enum FieldValue {
    Int(i64),
    Bool(bool),
    Text(String),
}

impl Field {
    /// All fields.
    pub const ALL: [Self; 9] = [
        Self::RangeMinBytes,
        Self::RangeMaxBytes,
        Self::GcTtlSeconds,
        Self::GlobalReads,
        Self::NumReplicas,
        Self::NumVoters,
        Self::Constraints,
        Self::VoterConstraints,
        Self::LeasePreferences,
    ];

    /// The field's name in SQL.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::RangeMinBytes => "range_min_bytes",
            Self::RangeMaxBytes => "range_max_bytes",
            Self::GcTtlSeconds => "gc.ttlseconds",
            Self::GlobalReads => "global_reads",
            Self::NumReplicas => "num_replicas",
            Self::NumVoters => "num_voters",
            Self::Constraints => "constraints",
            Self::VoterConstraints => "voter_constraints",
            Self::LeasePreferences => "lease_preferences",
        }
    }

    /// Looks up a field by its SQL name.
    ///
    /// # Errors
    /// If no field has that name.
    pub fn find(name: &str) -> Result<Self, ZoneError> {
        Self::ALL.into_iter().find(|field| field.name() == name).ok_or_else(|| {
            ZoneError::invalid(format!("unsupported zone config parameter: \"{name}\""))
        })
    }

    /// The SQL type of the field's values.
    #[must_use]
    pub fn kind(self) -> FieldKind {
        match self {
            Self::RangeMinBytes
            | Self::RangeMaxBytes
            | Self::GcTtlSeconds
            | Self::NumReplicas
            | Self::NumVoters => FieldKind::Int,
            Self::GlobalReads => FieldKind::Bool,
            Self::Constraints | Self::VoterConstraints | Self::LeasePreferences => FieldKind::Text,
        }
    }
}

impl ZoneConfig {
    /// Sets a field.
    ///
    /// # Errors
    /// The value has another type than the field, is too large, or is a text that does not parse.
    pub fn set(&mut self, field: Field, value: &FieldValue) -> Result<(), ZoneError> {
        match (field, value) {
            (Field::RangeMinBytes, FieldValue::Int(value)) => self.range_min_bytes = Some(*value),
            (Field::RangeMaxBytes, FieldValue::Int(value)) => self.range_max_bytes = Some(*value),
            (Field::GcTtlSeconds, FieldValue::Int(value)) => {
                self.gc_ttl_seconds = Some(to_i32(field, *value)?);
            }
            (Field::NumReplicas, FieldValue::Int(value)) => {
                self.num_replicas = Some(to_i32(field, *value)?);
            }
            (Field::NumVoters, FieldValue::Int(value)) => {
                self.num_voters = Some(to_i32(field, *value)?);
            }
            (Field::GlobalReads, FieldValue::Bool(value)) => self.global_reads = Some(*value),
            (Field::Constraints, FieldValue::Text(text)) => {
                self.constraints = Some(constraint::parse(text)?);
            }
            (Field::VoterConstraints, FieldValue::Text(text)) => {
                self.voter_constraints = Some(constraint::parse(text)?);
            }
            (Field::LeasePreferences, FieldValue::Text(text)) => {
                self.lease_preferences = Some(constraint::parse_preferences(text)?);
            }
            _ => {
                let message = format!("the value of \"{}\" has the wrong type", field.name());
                return Err(ZoneError::Invalid(message));
            }
        }
        Ok(())
    }

    /// Copies one field from `from`.
    pub(crate) fn copy(&mut self, field: Field, from: &Self) {
        match field {
            Field::RangeMinBytes => self.range_min_bytes = from.range_min_bytes,
            Field::RangeMaxBytes => self.range_max_bytes = from.range_max_bytes,
            Field::GcTtlSeconds => self.gc_ttl_seconds = from.gc_ttl_seconds,
            Field::GlobalReads => self.global_reads = from.global_reads,
            Field::NumReplicas => self.num_replicas = from.num_replicas,
            Field::NumVoters => self.num_voters = from.num_voters,
            Field::Constraints => self.constraints.clone_from(&from.constraints),
            Field::VoterConstraints => self.voter_constraints.clone_from(&from.voter_constraints),
            Field::LeasePreferences => self.lease_preferences.clone_from(&from.lease_preferences),
        }
    }

    /// This configuration, with the fields it does not set taken from `parent`.
    #[must_use]
    pub fn inherit_from(&self, parent: &Self) -> Self {
        let sets = |own: &Option<Vec<Conjunction>>, parent: &Option<Vec<Conjunction>>| {
            own.as_ref().or(parent.as_ref()).cloned()
        };
        Self {
            range_min_bytes: self.range_min_bytes.or(parent.range_min_bytes),
            range_max_bytes: self.range_max_bytes.or(parent.range_max_bytes),
            gc_ttl_seconds: self.gc_ttl_seconds.or(parent.gc_ttl_seconds),
            global_reads: self.global_reads.or(parent.global_reads),
            num_replicas: self.num_replicas.or(parent.num_replicas),
            num_voters: self.num_voters.or(parent.num_voters),
            constraints: sets(&self.constraints, &parent.constraints),
            voter_constraints: sets(&self.voter_constraints, &parent.voter_constraints),
            lease_preferences: sets(&self.lease_preferences, &parent.lease_preferences),
            owner: self.owner.clone(),
        }
    }

    /// The value of a field as SQL prints it, without quotes; none if the field is not set.
    pub(crate) fn text(&self, field: Field) -> Option<String> {
        let from_sets = |sets: &Option<Vec<Conjunction>>| sets.as_deref().map(constraint::text);
        match field {
            Field::RangeMinBytes => self.range_min_bytes.map(|value| value.to_string()),
            Field::RangeMaxBytes => self.range_max_bytes.map(|value| value.to_string()),
            Field::GcTtlSeconds => self.gc_ttl_seconds.map(|value| value.to_string()),
            Field::GlobalReads => self.global_reads.map(|value| value.to_string()),
            Field::NumReplicas => self.num_replicas.map(|value| value.to_string()),
            Field::NumVoters => self.num_voters.map(|value| value.to_string()),
            Field::Constraints => from_sets(&self.constraints),
            Field::VoterConstraints => from_sets(&self.voter_constraints),
            Field::LeasePreferences => {
                self.lease_preferences.as_deref().map(constraint::preferences_text)
            }
        }
    }

    /// Returns the fields that are set, with their values in SQL form, so that configurations from
    /// other sources pass through the same parser.
    #[must_use]
    pub fn fields(&self) -> Vec<(Field, FieldValue)> {
        let value = |field| {
            Some(match field {
                Field::RangeMinBytes => FieldValue::Int(self.range_min_bytes?),
                Field::RangeMaxBytes => FieldValue::Int(self.range_max_bytes?),
                Field::GcTtlSeconds => FieldValue::Int(self.gc_ttl_seconds?.into()),
                Field::NumReplicas => FieldValue::Int(self.num_replicas?.into()),
                Field::NumVoters => FieldValue::Int(self.num_voters?.into()),
                Field::GlobalReads => FieldValue::Bool(self.global_reads?),
                Field::Constraints | Field::VoterConstraints | Field::LeasePreferences => {
                    FieldValue::Text(self.text(field)?)
                }
            })
        };
        Field::ALL.into_iter().filter_map(|field| Some((field, value(field)?))).collect()
    }

    /// Returns the statement that sets these fields on `target`, such as `TABLE t`, with one field
    /// on each line.
    #[must_use]
    pub fn to_sql(&self, target: &str) -> String {
        match self.assignments().as_slice() {
            [] => format!("ALTER {target} CONFIGURE ZONE USING DEFAULT"),
            fields => format!("ALTER {target} CONFIGURE ZONE USING\n\t{}", fields.join(",\n\t")),
        }
    }

    /// The fields that are set, as SQL: `num_replicas = 3`.
    #[must_use]
    pub fn assignments(&self) -> Vec<String> {
        let assignment = |field: Field| {
            let (name, text) = (field.name(), self.text(field)?);
            Some(match field.kind() {
                FieldKind::Text => format!("{name} = '{}'", text.replace('\'', "''")),
                FieldKind::Int | FieldKind::Bool => format!("{name} = {text}"),
            })
        };
        Field::ALL.into_iter().filter_map(assignment).collect()
    }

    /// Compiles an effective configuration for the stores. A range with fewer live voters than
    /// `live_voters_min` is under-replicated; `None` means the configured replica count.
    pub(crate) fn span_config(&self, live_voters_min: Option<u32>) -> SpanConfig {
        let default = SpanConfig::default();
        let count = |value: Option<i32>| value.and_then(|value| u32::try_from(value).ok());
        let bytes = |value: Option<i64>| value.and_then(|value| u64::try_from(value).ok());
        let replicas = count(self.num_replicas).unwrap_or(default.replicas);
        let seconds = count(self.gc_ttl_seconds).map(|ttl| Duration::from_secs(ttl.into()));
        SpanConfig {
            replicas,
            non_voters: count(self.num_voters).map_or(0, |voters| replicas.saturating_sub(voters)),
            live_voters_min: live_voters_min.unwrap_or(replicas).min(replicas),
            is_system: false,
            constraints: self.constraints.clone().unwrap_or_default(),
            voter_constraints: self.voter_constraints.clone().unwrap_or_default(),
            lease_preferences: self.lease_preferences.clone().unwrap_or_default(),
            range_min_bytes: bytes(self.range_min_bytes).unwrap_or(default.range_min_bytes),
            range_max_bytes: bytes(self.range_max_bytes).unwrap_or(default.range_max_bytes),
            gc_ttl: seconds.unwrap_or(default.gc_ttl),
            global_reads: self.global_reads == Some(true),
        }
    }
}

fn to_i32(field: Field, value: i64) -> Result<i32, ZoneError> {
    i32::try_from(value)
        .map_err(|_| ZoneError::Invalid(format!("{} {value} is out of range", field.name())))
}
