//! The description of a session variable in `pg_settings`.

use crdb_value::{Datum, Row, SqlType};

use super::{VarKind, Vars, find};

impl Vars {
    /// Returns the columns of `pg_settings` from `unit` to `reset_val`, for a built-in variable.
    pub fn describe(&self, name: &str) -> Option<Row> {
        let variable = find(name).ok()?;
        let (vartype, bounds) = match variable.kind {
            VarKind::Bool | VarKind::OneOf(["on", "off"] | ["on"] | ["off"]) => ("bool", None),
            VarKind::Int(low, high) => ("integer", Some([low, high])),
            VarKind::Duration => ("integer", Some([0, i32::MAX.into()])),
            VarKind::Size(_) => ("integer", None),
            VarKind::OneOf(_) => ("enum", None),
            VarKind::Fixed if self.value(variable).parse::<i32>().is_ok() => ("integer", None),
            VarKind::Fixed if matches!(variable.default, "on" | "off") => ("bool", None),
            _ => ("string", None),
        };
        let choices = match variable.kind {
            VarKind::OneOf(all) if vartype == "enum" => {
                Datum::array(SqlType::Text, all.iter().map(|it| Datum::text(*it)).collect())
            }
            _ => Datum::Null,
        };
        let is_fixed = variable.kind == VarKind::Fixed;
        let value = self.value(variable);
        let boot = if is_fixed { value } else { self.default_of(variable) };
        let reset = self.initial.get(variable.name).map_or(boot, String::as_str);
        // The level that gave a variable its value at login is not recorded.
        let source = match (value == reset, value == boot) {
            (false, _) => Datum::text("session"),
            (true, true) => Datum::text("default"),
            (true, false) => Datum::Null,
        };
        let [low, high] = match bounds {
            Some(bounds) => bounds.map(|it: i64| Datum::text(it.to_string())),
            None => [Datum::Null, Datum::Null],
        };
        Some(vec![
            match variable.kind {
                VarKind::Duration => Datum::text("ms"),
                VarKind::Size(1) => Datum::text("kB"),
                VarKind::Size(unit) => Datum::text(format!("{unit}kB")),
                _ => Datum::Null,
            },
            Datum::Null,
            Datum::text(if is_fixed { "internal" } else { "user" }),
            Datum::text(vartype),
            source,
            low,
            high,
            choices,
            Datum::text(self.listed(name, boot)),
            Datum::text(self.listed(name, reset)),
        ])
    }
}
