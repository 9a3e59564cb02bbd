//! Detection of the statements whose effect a new connection would lack.

use crate::split::words;

/// Whether a statement may set a variable or a role, or create an object of the session.
///
/// It does not parse, and errs towards `true`.
pub(crate) fn changes_session(statement: &str) -> bool {
    let is_any = |word: &str, list: &[&str]| list.iter().any(|it| it.eq_ignore_ascii_case(word));
    let mut head = words(statement).map(|(_, word)| word);
    let (first, second) = (head.next().unwrap_or_default(), head.next().unwrap_or_default());
    if is_any(first, &["SET"]) {
        return !is_any(second, &["CLUSTER", "CONSTRAINTS", "LOCAL", "TRANSACTION"]);
    }
    let is_temporary = |pair: (&str, &str)| {
        is_any(pair.0, &["CREATE", "GLOBAL", "INTO", "LOCAL", "REPLACE"])
            && is_any(pair.1, &["TEMP", "TEMPORARY"])
    };
    let mut previous = "";
    is_any(first, &["DECLARE", "LISTEN", "PREPARE", "USE"])
        || words(statement).any(|(_, word)| {
            let word = word.trim_matches('"');
            is_temporary((std::mem::replace(&mut previous, word), word))
                || is_any(word, &["pg_temp", "set_config"])
                || is_any(word, &["pg_advisory_lock", "pg_try_advisory_lock"])
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_with_an_effect_on_the_session_are_recognized() {
        for statement in [
            "set search_path = app",
            "/* as */ SET ROLE ann",
            "USE shop",
            "SELECT pg_catalog.set_config('search_path', '', false)",
            "SELECT \"set_config\"('search_path', '', false)",
            "CREATE TEMP TABLE t (k INT)",
            "CREATE TABLE pg_temp.t (k INT)",
        ] {
            assert!(changes_session(statement), "{statement}");
        }
        for statement in [
            "",
            "SET CLUSTER SETTING a = 1",
            "SET LOCAL ROLE ann",
            "UPDATE t SET temp = 'set_config'",
        ] {
            assert!(!changes_session(statement), "{statement}");
        }
    }
}
