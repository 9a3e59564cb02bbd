//! Decides which changes of formats are allowed.
//!
//! 1. A released form stays, with the same value.
//! 2. A new form names an unreleased version in its comment, and the code checks that version; or
//!    its comment says that old nodes may ignore it.
//! 3. A new message needs neither if it is only reached through other forms, which then do.

use std::collections::{BTreeMap, BTreeSet};

use crdb_settings::Version;

/// One element of a format: a field, a tag, a key, or the bytes of a sample.
#[derive(Clone, Debug, Default)]
pub(crate) struct Form {
    pub(crate) name: String,
    pub(crate) value: String,
    /// The form of the message, enum or service that this is a member of.
    pub(crate) parent: Option<String>,
    pub(crate) comment: String,
    /// The source location, for error messages.
    pub(crate) origin: String,
    /// The reason why the form may be added without a version gate, if there is one.
    pub(crate) exempt: Option<&'static str>,
}

impl Form {
    pub(crate) fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        let origin = "node/server/tests/it/formats".to_owned();
        Self { name: name.into(), value: value.into(), origin, ..Self::default() }
    }

    pub(crate) fn bytes(name: impl Into<String>, bytes: impl AsRef<[u8]>) -> Self {
        Self::new(name, hex::encode(bytes))
    }
}

/// An unreleased constant of [`Version`].
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) name: String,
    pub(crate) version: Version,
    /// Whether product code refers to it.
    pub(crate) checked: bool,
}

/// The values of the released forms, by name.
pub(crate) struct Released(BTreeMap<String, String>);

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_word(c))
}

impl Released {
    /// Reads lines of `name = value  # reason`, and replaces the words that were `renamed`.
    pub(crate) fn parse(text: &str, renamed: &[(&str, &str)]) -> Self {
        let rename = |text: &str| -> String {
            let pieces = text.split_inclusive(|c| !is_word(c)).flat_map(|piece| {
                let (word, separator) =
                    piece.split_at(piece.trim_end_matches(|c| !is_word(c)).len());
                [renamed.iter().find(|(old, _)| *old == word).map_or(word, |it| it.1), separator]
            });
            pieces.collect()
        };
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let forms = lines.map(|line| line.split("  # ").next().unwrap().split_once(" = ").unwrap());
        Self(forms.map(|(name, value)| (rename(name), rename(value))).collect())
    }
}

/// Returns the lines for the unreleased forms, or all violations of the rules.
pub(crate) fn check(
    forms: &[Form],
    released: &Released,
    gates: &[Gate],
) -> Result<String, Vec<String>> {
    let (mut additions, mut violations) = (Vec::new(), Vec::new());
    let mut names = BTreeSet::new();
    for form @ Form { name, value, origin, .. } in forms {
        assert!(names.insert(name.as_str()), "{origin}: a second form is called `{name}`");
        match released.0.get(name) {
            Some(frozen) if frozen == value => {}
            Some(frozen) => violations.push(format!(
                "{origin}: `{name}` was released as `{frozen}` and is now `{value}`. Restore it, \
                 and add a new form behind a version gate."
            )),
            None => match justify(form, forms, released, gates) {
                Ok(reason) => additions.push(format!("{name} = {value}  # {reason}\n")),
                Err(remedy) => violations.push(format!("{origin}: `{name}` is new. {remedy}")),
            },
        }
    }
    violations.extend(released.0.keys().filter(|name| !names.contains(name.as_str())).map(
        |name| {
            format!(
                "`{name}` was released and is gone. Restore it, or list its new name in RENAMED in \
             node/server/tests/it/formats/mod.rs."
            )
        },
    ));
    additions.sort();
    if violations.is_empty() { Ok(additions.concat()) } else { Err(violations) }
}

/// Returns the reason why a new form is allowed, or else an error that explains the fix.
fn justify(
    form: &Form,
    forms: &[Form],
    released: &Released,
    gates: &[Gate],
) -> Result<String, String> {
    if let Some(reason) = form.exempt {
        return Ok(reason.to_owned());
    }
    let is_named = |gate: &&Gate| {
        words(&form.comment).any(|word| word == gate.name)
            || form.comment.contains(&gate.version.to_string())
    };
    if let Some(Gate { name, checked, .. }) = gates.iter().find(is_named) {
        return match checked {
            true => Ok(format!("Version::{name}")),
            false => Err(format!("Its comment names Version::{name}, which no code checks.")),
        };
    }
    if words(&form.comment).any(|word| ["ignore", "ignores", "ignored"].contains(&word)) {
        return Ok("old nodes may ignore it".to_owned());
    }
    if form.parent.as_ref().is_some_and(|parent| !released.0.contains_key(parent)) {
        return Ok("part of a new message".to_owned());
    }
    let own = words(&form.name).last();
    let uses_it = |other: &Form| words(&other.value).any(|word| Some(word) == own);
    if ["message", "enum"].contains(&form.value.as_str()) && forms.iter().any(uses_it) {
        return Ok("reached through other forms".to_owned());
    }
    let gate = gates.last().map_or_else(
        || "a new constant in node/settings/src/version.rs".to_owned(),
        |gate| format!("Version::{}", gate.name),
    );
    Err(format!(
        "Write it only once the cluster has {gate}, and name that in its comment; or say there why \
         old nodes may ignore it. Then run `cargo xtask freeze formats`."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::source::proto_forms;

    const RELEASED: &str = "# A heading\np.Get = message\np.Get.1 = bytes  # a reason\n";

    fn verdict(proto: &str, checked: bool) -> Result<String, String> {
        let forms = proto_forms("p.proto", &format!("package p;\n{}", proto.replace("| ", "\n")));
        let gate = Gate { name: "NEXT".to_owned(), version: Version::new(9, 1, 0), checked };
        let released = Released::parse(RELEASED, &[("Get", "Read")]);
        check(&forms, &released, &[gate]).map_err(|violations| violations.concat())
    }

    #[test]
    fn a_released_field_keeps_its_number_and_type() {
        assert_eq!(verdict("message Read {| bytes renamed = 1;| }", true).unwrap(), "");
        for (field, violation) in [
            ("string key = 1;", "was released as `bytes`"),
            ("repeated bytes key = 1;", "was released as `bytes`"),
            ("bytes key = 2;", "`p.Read.1` was released and is gone"),
        ] {
            let said = verdict(&format!("message Read {{| {field}| }}"), true).unwrap_err();
            assert!(said.contains(violation), "{field}: {said}");
        }
    }

    #[test]
    fn a_new_field_needs_a_gate_that_is_checked_or_may_be_ignored() {
        let with = |comment: &str, checked| {
            let fields = format!("bytes key = 1;| // {comment}| bool fast = 2;");
            verdict(&format!("message Read {{| {fields}| }}"), checked)
        };
        assert!(with("Since PLACEMENT.", true).unwrap_err().contains("has Version::NEXT"));
        assert!(with("Since NEXT.", false).unwrap_err().contains("no code checks"));
        assert_eq!(with("Since NEXT.", true).unwrap(), "p.Read.2 = bool  # Version::NEXT\n");
        with("Old nodes may ignore it.", false).unwrap();
    }

    #[test]
    fn a_new_message_is_gated_by_itself_or_by_the_field_that_holds_it() {
        let hint = "message Hint {| bool fast = 1;| }";
        let with =
            |field| verdict(&format!("message Read {{| bytes key = 1;| {field}| }}| {hint}"), true);
        assert!(with("").unwrap_err().contains("`p.Hint` is new"));
        assert!(with("Hint hint = 2;").unwrap_err().contains("`p.Read.2` is new"));
        with("// Since NEXT.| Hint hint = 2;").unwrap();
    }
}
