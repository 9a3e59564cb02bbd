//! Comparisons with the results of PostgreSQL 15.18.

use crdb_regex::{Budget, Flags, Locale, Regex, similar_to_escape};
use crdb_value::{Result, SqlState};

use crate::all_matches;

/// Formats the matches as `postgres.tsv` has them.
fn describe(pattern: &str, flags: &str, text: &str) -> Result<String> {
    let regex = Regex::new(pattern, Flags::parse(flags)?)?;
    let budget = &mut Budget::new(1_000_000);
    let mut description = String::from(if regex.is_match(text, budget)? { "t" } else { "f" });
    for captures in all_matches(&regex, text, budget)? {
        let whole = captures[0].clone().unwrap();
        let groups = captures[1..].iter().map(|span| span.clone().map_or("~", |span| &text[span]));
        let groups: Vec<_> = groups.collect();
        description += &format!(" {}:<{}>", text[..whole.start].chars().count(), &text[whole]);
        if !groups.is_empty() {
            description += &format!("({})", groups.join(","));
        }
    }
    Ok(description)
}

#[test]
fn matches_and_errors_are_those_of_postgres() {
    let cases = include_str!("postgres.tsv").lines().filter(|line| !line.starts_with("# "));
    for case in cases.filter(|line| !line.is_empty()) {
        let fields: Vec<_> = case.split('\t').map(|field| field.replace('¶', "\n")).collect();
        let [pattern, flags, text, expected] = &fields[..] else { panic!("malformed: {case}") };
        let actual = describe(pattern, flags, text);
        let actual = actual.unwrap_or_else(|error| format!("{} {error}", error.code));
        assert_eq!(&actual, expected, "{case}");
    }
}

#[test]
fn the_locale_c_knows_only_ascii() {
    // Each case has the result under C. That under C.UTF-8 is the opposite.
    for (pattern, text, expected) in [
        ("[[:alpha:]]", "é", false),
        (r"\W", "é", true),
        (r"[^\s]", "\u{2003}", true),
        (r"\ma", "éa", true),
        (r"(?b)a\>", "aé", true),
        ("(?i)é", "É", false),
        ("(?i)[à-ü]", "É", false),
        ("(?i)\u{212A}", "k", false),
        (r"(?i)(.)\1", "éÉ", false),
        ("(?x)a\u{2003}b", "ab", false),
    ] {
        assert_eq!(is_match(pattern, Locale::Ascii, text), expected, "{pattern}");
        assert_eq!(is_match(pattern, Locale::Unicode, text), !expected, "{pattern}");
    }
    assert!(is_match(r"(?i)^[[:cntrl:]]\wBé$", Locale::Ascii, "\u{85}abé"));
}

fn is_match(pattern: &str, locale: Locale, text: &str) -> bool {
    let regex = Regex::new(pattern, Flags { locale, ..Flags::default() }).unwrap();
    regex.is_match(text, &mut Budget::new(1_000_000)).unwrap()
}

#[test]
fn similar_patterns_are_translated_as_by_postgres() {
    for (pattern, escape, expected) in [
        ("a[]%^]_[^]_]%[[:alpha:]_]_", None, "^(?:a[]%^].[^]_].*[[:alpha:]_].)$"),
        (r#"(.$\"x\"y\"#, None, r"^(?:(?:\.\$){1,1}?(x){1,1}(?:y)$"),
        (r#"[\]_]_[^^]_[a\"]"#, None, r#"^(?:[\]_].[^^].[a\"])$"#),
        (r#"é"aé"[é]_]_\"#, Some("é"), r"^(?:){1,1}?(a){1,1}(?:[\]_].\\)$"),
        (r"\a", Some(""), r"^(?:\\a)$"),
    ] {
        assert_eq!(similar_to_escape(pattern, escape).unwrap(), expected);
    }
    let code = |pattern, escape| similar_to_escape(pattern, escape).unwrap_err().code;
    assert_eq!(code(r#"\"\"\""#, None), SqlState::INVALID_USE_OF_ESCAPE);
    assert_eq!(code("a", Some("ab")), SqlState::INVALID_ESCAPE);
}

/// Detects a change of Unicode's properties in a later `regex-syntax`.
#[test]
fn classes_have_as_many_characters_as_in_postgres() {
    // The first two planes have all scripts but the rarer ideographs.
    let text: String = ('\x01'..='\u{1FFFF}').collect();
    for (class, expected) in [("alpha", 68235), ("lower", 2475), ("upper", 1982), ("punct", 16688)]
    {
        let regex = Regex::new(&format!("[[:{class}:]]+"), Flags::default()).unwrap();
        let runs = all_matches(&regex, &text, &mut Budget::new(0)).unwrap();
        let count: usize =
            runs.iter().map(|run| text[run[0].clone().unwrap()].chars().count()).sum();
        assert_eq!(count, expected, "{class}");
    }
}
