//! Session variables: their definitions, validation and current values.

use std::collections::{BTreeMap, BTreeSet};

use crdb_settings::Dialect;
use crdb_sql_catalog::NO_ROLE;
use crdb_value::civil::SECOND;
use crdb_value::datetime::{offset_text, parse_zone};
use crdb_value::{Interval, Result, SqlError, SqlState};

use crate::func::POSTGRES_VERSION;

mod description;
mod missing;
mod units;

/// The type of a variable's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VarKind {
    Text,
    Bool,
    Int(i64, i64),
    /// A duration; a bare number means milliseconds.
    Duration,
    /// An amount of memory, kept as it was written. It is counted in units of this many kB.
    Size(u32),
    Zone,
    OneOf(&'static [&'static str]),
    /// An output style, which must be ISO, and the field order for ambiguous input.
    DateStyle,
    /// Read-only.
    Fixed,
}

struct Variable {
    name: &'static str,
    /// The name in ParameterStatus messages, if the variable is reported to clients.
    reported: Option<&'static str>,
    default: &'static str,
    kind: VarKind,
}

const fn var(name: &'static str, default: &'static str, kind: VarKind) -> Variable {
    Variable { name, reported: None, default, kind }
}

const fn reported(
    name: &'static str,
    as_name: &'static str,
    default: &'static str,
    kind: VarKind,
) -> Variable {
    Variable { name, reported: Some(as_name), default, kind }
}

/// The name of `dialect` among a database's defaults in a dump. PostgreSQL accepts it for its dot.
pub const DUMPED_DIALECT: &str = "crdb.dialect";

const ON_OFF: VarKind = VarKind::Bool;

/// The variables, sorted by name.
const VARIABLES: &[Variable] = &[
    var("allow_unsafe_internals", "on", VarKind::OneOf(&["on", "true"])),
    reported("application_name", "application_name", "", VarKind::Text),
    var("bytea_output", "hex", VarKind::OneOf(&["hex", "escape"])),
    var("autocommit_before_ddl", "on", VarKind::OneOf(&["on", "off"])),
    reported("client_encoding", "client_encoding", "UTF8", VarKind::OneOf(&["UTF8", "SQL_ASCII"])),
    var(
        "client_min_messages",
        "notice",
        VarKind::OneOf(&[
            "debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error",
        ]),
    ),
    reported("crdb_version", "crdb_version", "", VarKind::Fixed),
    var("database", "", VarKind::Text),
    reported("datestyle", "DateStyle", "ISO, MDY", VarKind::DateStyle),
    var("default_int_size", "8", VarKind::Int(8, 8)),
    var("default_transaction_deferrable", "off", ON_OFF),
    var(
        "default_transaction_isolation",
        "serializable",
        VarKind::OneOf(&["serializable", "read committed"]),
    ),
    var("default_transaction_priority", "normal", VarKind::OneOf(&["low", "normal", "high"])),
    var("default_transaction_read_only", "off", VarKind::OneOf(&["on", "off"])),
    var("default_transaction_use_follower_reads", "off", ON_OFF),
    var("dialect", "cockroachdb", VarKind::OneOf(Dialect::NAMES)),
    var("enable_optimizer", "on", ON_OFF),
    var("enable_scan_pushdown", "on", ON_OFF),
    var("experimental_enable_implicit_column_partitioning", "off", ON_OFF),
    var("extra_float_digits", "1", VarKind::Int(-15, 3)),
    var("idle_in_transaction_session_timeout", "0", VarKind::Duration),
    var("idle_session_timeout", "0", VarKind::Duration),
    reported("integer_datetimes", "integer_datetimes", "on", VarKind::Fixed),
    reported(
        "intervalstyle",
        "IntervalStyle",
        "postgres",
        VarKind::OneOf(&["postgres", "iso_8601"]),
    ),
    reported("is_superuser", "is_superuser", "on", VarKind::Fixed),
    var("jit", "off", ON_OFF),
    var("lock_timeout", "0", VarKind::Duration),
    var("max_connections", "", VarKind::Fixed),
    var("max_identifier_length", "128", VarKind::Fixed),
    var("max_index_keys", "32", VarKind::Fixed),
    var("null_ordered_last", "off", VarKind::OneOf(&["off"])),
    var(
        "plan_cache_mode",
        "auto",
        VarKind::OneOf(&["auto", "force_generic_plan", "force_custom_plan"]),
    ),
    var("role", NO_ROLE, VarKind::Text),
    var("search_path", "\"$user\", public", VarKind::Text),
    var("serial_normalization", "rowid", VarKind::OneOf(&["rowid"])),
    reported("server_encoding", "server_encoding", "UTF8", VarKind::Fixed),
    reported("server_version", "server_version", POSTGRES_VERSION, VarKind::Fixed),
    var("server_version_num", "140000", VarKind::Fixed),
    reported("session_authorization", "session_authorization", "", VarKind::Fixed),
    var("session_id", "", VarKind::Fixed),
    var("session_user", "", VarKind::Fixed),
    var("sql_safe_updates", "off", VarKind::OneOf(&["off"])),
    reported(
        "standard_conforming_strings",
        "standard_conforming_strings",
        "on",
        VarKind::OneOf(&["on"]),
    ),
    var("statement_timeout", "0", VarKind::Duration),
    var("synchronize_seqscans", "on", ON_OFF),
    // Every commit is replicated and durable, which satisfies each of the levels.
    var(
        "synchronous_commit",
        "on",
        VarKind::OneOf(&["on", "off", "local", "remote_write", "remote_apply"]),
    ),
    reported("timezone", "TimeZone", "UTC", VarKind::Zone),
    var("transaction_isolation", "serializable", VarKind::Fixed),
    var("transaction_priority", "normal", VarKind::Fixed),
    var("transaction_read_only", "off", VarKind::Fixed),
    var("transaction_status", "NoTxn", VarKind::Fixed),
    var("transaction_timeout", "0", VarKind::Duration),
];

/// PostgreSQL variables that clients commonly set, such as planner and memory settings. They are
/// validated as in PostgreSQL but have no effect.
const IGNORED_VARIABLES: &[Variable] = &[
    var("array_nulls", "on", VarKind::OneOf(&["on"])),
    var("backslash_quote", "safe_encoding", VarKind::OneOf(&["safe_encoding", "on", "off"])),
    var("check_function_bodies", "on", ON_OFF),
    var("constraint_exclusion", "partition", VarKind::OneOf(&["partition", "on", "off"])),
    var("default_statistics_target", "100", VarKind::Int(1, 10_000)),
    var("default_table_access_method", "heap", VarKind::OneOf(&["heap"])),
    var("default_tablespace", "", VarKind::Text),
    var("default_with_oids", "off", VarKind::OneOf(&["off"])),
    var("effective_cache_size", "4GB", VarKind::Size(8)),
    var("enable_bitmapscan", "on", ON_OFF),
    var("enable_experimental_alter_column_type_general", "off", ON_OFF),
    var("enable_hashagg", "on", ON_OFF),
    var("enable_hashjoin", "on", ON_OFF),
    var("enable_indexonlyscan", "on", ON_OFF),
    var("enable_indexscan", "on", ON_OFF),
    var("enable_material", "on", ON_OFF),
    var("enable_mergejoin", "on", ON_OFF),
    var("enable_nestloop", "on", ON_OFF),
    var("enable_seqscan", "on", ON_OFF),
    var("enable_sort", "on", ON_OFF),
    var("escape_string_warning", "on", ON_OFF),
    var("geqo", "on", ON_OFF),
    var("lc_collate", "C", VarKind::Fixed),
    var("lc_ctype", "C", VarKind::Fixed),
    var("lc_messages", "C", VarKind::Text),
    var("lc_monetary", "C", VarKind::Text),
    var("lc_numeric", "C", VarKind::Text),
    var("lc_time", "C", VarKind::Text),
    var("maintenance_work_mem", "64MB", VarKind::Size(1)),
    var("max_parallel_workers_per_gather", "0", VarKind::Int(0, 1024)),
    var("quote_all_identifiers", "off", VarKind::OneOf(&["off"])),
    var("row_security", "on", ON_OFF),
    var("session_replication_role", "origin", VarKind::OneOf(&["origin", "replica", "local"])),
    var("temp_buffers", "8MB", VarKind::Size(8)),
    var("timezone_abbreviations", "Default", VarKind::OneOf(&["Default"])),
    var("transform_null_equals", "off", VarKind::OneOf(&["off"])),
    var("work_mem", "4MB", VarKind::Size(1)),
    var("xmloption", "content", VarKind::OneOf(&["content", "document"])),
];

fn variables() -> impl Iterator<Item = &'static Variable> {
    VARIABLES.iter().chain(IGNORED_VARIABLES)
}

/// The variables of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Vars {
    /// Values that differ from the defaults.
    values: BTreeMap<&'static str, String>,
    /// The values from the startup packet, which RESET restores.
    initial: BTreeMap<&'static str, String>,
    /// User-defined variables, which have a dot in their name and accept any value.
    custom: BTreeMap<String, String>,
    initial_custom: BTreeMap<String, String>,
    /// The user-defined variables that were ever set. No RESET or rollback removes one.
    declared: BTreeSet<String>,
    /// The variables whose last change was a SET LOCAL, with the values that they return to.
    locals: BTreeMap<String, String>,
}

fn canonical_name(name: &str) -> &str {
    match name {
        "time zone" | "time_zone" => "timezone",
        "names" => "client_encoding",
        other => other,
    }
}

fn find(name: &str) -> Result<&'static Variable> {
    let name = canonical_name(name);
    variables().find(|v| v.name == name).ok_or_else(|| {
        SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("unrecognized configuration parameter \"{name}\""),
        )
    })
}

fn invalid(name: &str, value: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("invalid value for parameter \"{name}\": \"{value}\""),
    )
}

/// Parses a duration setting as milliseconds.
fn milliseconds(text: &str) -> Option<u64> {
    let text = text.trim();
    let at = text.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(text.len());
    let (number, unit) = text.split_at_checked(at)?;
    let factor = match unit.trim() {
        "" | "ms" => 1.0,
        "us" => 0.001,
        "s" => 1e3,
        "min" | "m" => 6e4,
        "h" => 3.6e6,
        "d" => 8.64e7,
        _ => return None,
    };
    let value = number.parse::<f64>().ok()? * factor;
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "range checked")]
    (0.0..=2_147_483_647.0).contains(&value).then(|| value.round() as u64)
}

/// Converts an offset east of UTC, given as hours or as `interval ...`, to a POSIX time zone.
fn zone_of_hours(text: &str) -> Option<String> {
    let interval =
        text.strip_prefix("interval ").or_else(|| text.parse::<f64>().is_ok().then_some(text))?;
    let interval = if interval == text {
        Interval::parse(&format!("{text} hours"), false)
    } else {
        Interval::parse(interval, false)
    };
    let east = i32::try_from(interval.ok()?.total_micros() / i128::from(SECOND)).ok()?;
    // POSIX allows no colon in the name of a zone.
    Some(format!("<{}>{}", offset_text(east).replace(':', ""), offset_text(east.checked_neg()?)))
}

/// Normalizes a DateStyle. If `value` names no field order, that of `before` is kept.
fn date_style(value: &str, before: &str) -> Option<String> {
    let mut order = before.rsplit(", ").next().unwrap_or("MDY").to_owned();
    for word in value.split([',', ' ']).filter(|word| !word.is_empty()) {
        match word.to_ascii_uppercase().as_str() {
            "ISO" => {}
            word @ ("MDY" | "DMY" | "YMD") => word.clone_into(&mut order),
            "US" | "NONEURO" | "NONEUROPEAN" => "MDY".clone_into(&mut order),
            "EURO" | "EUROPEAN" => "DMY".clone_into(&mut order),
            _ => return None,
        }
    }
    Some(format!("ISO, {order}"))
}

/// Validates a value and returns it as SHOW prints it. `before` is the current value.
fn normalize(variable: &Variable, value: &str, before: &str) -> Result<String> {
    let name = variable.name;
    let bad = || invalid(name, value);
    // PostgreSQL has more choices, so another value is a missing feature and not a mistake.
    let unsupported = |choices: &[&str]| {
        SqlError::unsupported(format!("setting \"{name}\" to \"{value}\""))
            .with_hint(format!("Available: {}.", choices.join(", ")))
    };
    Ok(match variable.kind {
        VarKind::Text => value.to_owned(),
        VarKind::Bool => {
            let on = crdb_value::parse_bool(value).ok_or_else(bad)?;
            if on { "on" } else { "off" }.to_owned()
        }
        VarKind::Int(low, high) => {
            let number: i64 = value.trim().parse().map_err(|_| bad())?;
            if !(low..=high).contains(&number) {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!(
                        "{number} is outside the valid range for parameter \"{name}\" ({low} .. {high})"
                    ),
                ));
            }
            number.to_string()
        }
        VarKind::Duration => milliseconds(value).ok_or_else(bad)?.to_string(),
        VarKind::Size(unit) if units::size(value, unit).is_some() => value.trim().to_owned(),
        VarKind::Size(_) => return Err(bad()),
        VarKind::DateStyle => date_style(value, before)
            .ok_or_else(|| unsupported(&["ISO, MDY", "ISO, DMY", "ISO, YMD"]))?,
        VarKind::Zone => {
            let text = value.trim().trim_matches('\'');
            let text = zone_of_hours(text).unwrap_or_else(|| text.to_owned());
            parse_zone(&text).ok_or_else(bad)?;
            if text.eq_ignore_ascii_case("default") || text.eq_ignore_ascii_case("local") {
                "UTC".to_owned()
            } else {
                text
            }
        }
        VarKind::OneOf(choices) => {
            choose(variable, value, choices).ok_or_else(|| unsupported(choices))?
        }
        VarKind::Fixed => {
            return Err(SqlError::new(
                SqlState("55P02"),
                format!("parameter \"{name}\" cannot be changed"),
            ));
        }
    })
}

fn choose(variable: &Variable, value: &str, choices: &[&str]) -> Option<String> {
    let lower = value.trim().to_ascii_lowercase();
    // Compare encodings by letters and digits only, because clients send `'utf-8'` with the quotes.
    let plain: String = lower.chars().filter(char::is_ascii_alphanumeric).collect();
    let wanted = match variable.name {
        "client_encoding" => match plain.as_str() {
            "unicode" => "utf8",
            "sqlascii" => "sql_ascii",
            other => other,
        },
        "default_transaction_isolation" => match lower.as_str() {
            "read uncommitted" => "read committed",
            "repeatable read" | "snapshot" => "serializable",
            other => other,
        },
        _ => match (
            crdb_value::parse_bool(&lower),
            choices.contains(&"on"),
            choices.contains(&"off"),
        ) {
            (Some(true), true, _) => "on",
            (Some(false), _, true) => "off",
            _ => lower.as_str(),
        },
    };
    choices.iter().find(|c| c.eq_ignore_ascii_case(wanted)).map(|c| (*c).to_owned())
}

impl Vars {
    pub fn get(&self, name: &str) -> Result<&str> {
        if let Some(value) = self.custom.get(name) {
            return Ok(value);
        }
        if self.declared.contains(name) && self.dialect().rules().has_postgres_values {
            return Ok("");
        }
        Ok(self.value(self.find(name)?))
    }

    /// Like [`find`], but a dialect may report PostgreSQL's other variables as unsupported.
    fn find(&self, name: &str) -> Result<&'static Variable> {
        find(name).map_err(|error| {
            match self.dialect().rules().has_version_15_catalogs && missing::is_missing(name) {
                true => SqlError::unsupported(format!("the configuration parameter \"{name}\"")),
                false => error,
            }
        })
    }

    /// Records that a variable was set. A user-defined one then exists for the rest of the session.
    pub fn declare(&mut self, name: &str) {
        self.declared.extend(name.contains('.').then(|| name.to_owned()));
    }

    /// Declares the variables of `later`, whose values are being undone.
    pub fn keep_declared(&mut self, later: &Self) {
        self.declared.extend(later.declared.iter().cloned());
    }

    fn value(&self, variable: &Variable) -> &str {
        self.values.get(variable.name).map_or_else(|| self.default_of(variable), String::as_str)
    }

    fn default_of(&self, variable: &Variable) -> &'static str {
        let mut defaults = self.dialect().rules().defaults.iter();
        defaults.find(|(name, _)| *name == variable.name).map_or(variable.default, |it| it.1)
    }

    /// Returns the value of the variable `dialect`.
    pub fn dialect(&self) -> Dialect {
        self.values.get("dialect").and_then(|it| Dialect::named(it)).unwrap_or_default()
    }

    /// Sets a variable. Returns the name and value if the change must be reported to the client.
    pub fn set(&mut self, name: &str, value: &str) -> Result<Option<(String, String)>> {
        if name.contains('.') {
            self.declare(name);
            self.locals.remove(name);
            self.custom.insert(name.to_owned(), value.to_owned());
            return Ok(None);
        }
        let variable = self.find(name)?;
        let value = normalize(variable, value, self.get(name)?)?;
        Ok(self.store(variable, value))
    }

    /// Returns the value that a variable has once its SET LOCAL has ended.
    pub fn lasting_value(&self, name: &str) -> Result<String> {
        match (self.locals.get(canonical_name(name)), self.get(name)) {
            (Some(value), _) => Ok(value.clone()),
            // As in PostgreSQL, a custom variable that was never set becomes the empty string.
            (None, Err(_)) if name.contains('.') => Ok(String::new()),
            (None, value) => value.map(str::to_owned),
        }
    }

    /// Makes a variable return to `lasting` at [`Self::end_locals`], unless it is set before.
    pub fn mark_local(&mut self, name: &str, lasting: String) {
        self.locals.insert(canonical_name(name).to_owned(), lasting);
    }

    pub fn is_local(&self, name: &str) -> bool {
        self.locals.contains_key(name)
    }

    pub fn has_locals(&self) -> bool {
        !self.locals.is_empty()
    }

    /// Reverts the effects of SET LOCAL.
    pub fn end_locals(&mut self) {
        for (name, value) in std::mem::take(&mut self.locals) {
            drop(self.set(&name, &value));
        }
    }

    /// Whether a statement has the same result under both.
    pub fn has_same_values(&self, other: &Self) -> bool {
        (&self.values, &self.custom) == (&other.values, &other.custom)
    }

    /// Validates and normalizes a value without setting it.
    pub fn check(&self, name: &str, value: &str) -> Result<String> {
        if name.contains('.') {
            return Ok(value.to_owned());
        }
        normalize(self.find(name)?, value, self.get(name)?)
    }

    /// Sets a variable and its reset value without validation, even if it is read-only.
    pub fn set_fixed(&mut self, name: &str, value: String) {
        if let Ok(variable) = find(name) {
            self.initial.insert(variable.name, value.clone());
            self.values.insert(variable.name, value);
        }
    }

    fn store(&mut self, variable: &Variable, value: String) -> Option<(String, String)> {
        self.locals.remove(variable.name);
        if variable.name == "dialect" {
            return self.store_dialect(value);
        }
        let before = self.values.insert(variable.name, value.clone());
        let reported = variable.reported?;
        (before.as_deref().unwrap_or(variable.default) != value)
            .then(|| (reported.to_owned(), value))
    }

    /// Changes the dialect, and returns the `server_version` if that changes with it.
    fn store_dialect(&mut self, name: String) -> Option<(String, String)> {
        let version = |vars: &Self| vars.get("server_version").ok().map(str::to_owned);
        let before = version(self);
        self.values.insert("dialect", name);
        let after = version(self).filter(|it| Some(it) != before.as_ref())?;
        Some(("server_version".to_owned(), after))
    }

    /// Returns the reported variables whose values differ from `before`.
    pub fn reported_changes(&self, before: &Self) -> Vec<(String, String)> {
        let before = before.reported();
        self.reported().into_iter().filter(|now| !before.contains(now)).collect()
    }

    /// Makes the current values the ones that RESET restores.
    pub fn save_as_reset_values(&mut self) {
        (self.initial, self.initial_custom) = (self.values.clone(), self.custom.clone());
    }

    /// Resets a variable. Returns the name and value if the change must be reported to the client.
    pub fn reset(&mut self, name: &str) -> Result<Option<(String, String)>> {
        self.locals.remove(name);
        if name.contains('.') {
            self.declare(name);
            self.custom.remove(name);
            self.custom
                .extend(self.initial_custom.get(name).map(|it| (name.to_owned(), it.clone())));
            return Ok(None);
        }
        let variable = self.find(name)?;
        if variable.kind == VarKind::Fixed {
            return Err(SqlError::new(
                SqlState("55P02"),
                format!("parameter \"{name}\" cannot be changed"),
            ));
        }
        let value = self.initial.get(variable.name).cloned();
        let mut defaults = Dialect::ALL.iter().flat_map(|it| it.rules().defaults);
        // Such a variable has to follow a later change of the dialect.
        if value.is_none() && defaults.any(|(name, _)| *name == variable.name) {
            self.values.remove(variable.name);
            return Ok(None);
        }
        let value = value.unwrap_or_else(|| variable.default.to_owned());
        Ok(self.store(variable, value))
    }

    /// Resets all variables, and returns the changes to report.
    pub fn reset_all(&mut self) -> Vec<(String, String)> {
        self.custom.clone_from(&self.initial_custom);
        self.locals.retain(|name, _| !name.contains('.'));
        let is_kept =
            |v: &Variable| v.kind == VarKind::Fixed || ["database", "role"].contains(&v.name);
        let changeable = variables().filter(|v| !is_kept(v));
        changeable.filter_map(|v| self.reset(v.name).ok().flatten()).collect()
    }

    /// Returns the built-in variables with their values. As in PostgreSQL, `role` is not listed.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        variables().filter(|v| v.name != "role").map(|v| (v.name, self.value(v)))
    }

    /// Returns the variables that are reported to clients in ParameterStatus messages.
    pub fn reported(&self) -> Vec<(String, String)> {
        let reported = variables().filter_map(|v| {
            let name = v.reported?.to_owned();
            Some((name, self.value(v).to_owned()))
        });
        reported.collect()
    }

    /// Returns a duration variable in milliseconds.
    pub fn milliseconds(&self, name: &str) -> Result<u64> {
        let value = self.get(name)?;
        value.parse().map_err(|_| invalid(name, value))
    }
}
