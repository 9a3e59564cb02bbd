//! The limits on steps, size and depth.

use crdb_regex::{Budget, Flags, Regex};
use crdb_value::SqlState;

use crate::all_matches;

fn compile(pattern: &str) -> Regex {
    Regex::new(pattern, Flags::default()).unwrap()
}

fn nest(open: &str, close: &str, depth: usize) -> String {
    format!("{}a{}", open.repeat(depth), close.repeat(depth))
}

#[test]
fn ordinary_patterns_need_no_budget() {
    let text = "a word, élan 12,".repeat(300);
    for (pattern, matches) in [
        (r"(\w+)\s(\w+)", 600),
        (r"(.*?),", 600),
        (r"^(.*),(.*)$", 1),
        (r"^([^,]*,)*$", 1),
        (r"^(.*?,)*$", 1),
        (r"^(\w|\W)*$", 1),
        (r"(.*)*x", 0),
        (r"\y", 2400),
        (r"\mélan\M", 300),
        (r"(?<=,) (?!\d)", 300),
        (r"(?=.*x)\w", 0),
        (r"(?<=x.*)\w", 0),
        (r"(,).*?\1", 300),
        (r"(\w)\1", 0),
    ] {
        let found = all_matches(&compile(pattern), &text, &mut Budget::new(0));
        assert_eq!(found.map(|found| found.len()), Ok(matches), "{pattern}");
    }
}

#[test]
fn non_linear_work_exhausts_the_budget() {
    let text = "a".repeat(2000);
    for pattern in ["a|a.*b", "^(a|a.*b)*$", r"^(a*)(a*)(a*)\1\2\3(?:a\1a\1a)$", "(?=a).{255}b"] {
        let budget = &mut Budget::new(10_000);
        let error = all_matches(&compile(pattern), &text, budget).unwrap_err();
        assert_eq!((error.code, budget.remaining()), (SqlState::PROGRAM_LIMIT, 0), "{pattern}");
    }
}

#[test]
fn large_patterns_are_too_complex() {
    let chain: String = (1..200).map(|group| format!(r"(a\{group})")).collect();
    for pattern in [
        nest("(", ")", 101),
        "(?=".repeat(100_000),
        nest("(", "){255}", 20),
        "(?=(a{255}){255})".repeat(4),
        format!("(a){chain}"),
        "|".repeat(100_000),
        format!("[{}]", r"\w".repeat(3000)),
    ] {
        let error = Regex::new(&pattern, Flags::default()).unwrap_err();
        assert_eq!(error.message, "invalid regular expression: regular expression is too complex");
    }
}

#[test]
fn the_deepest_patterns_fit_a_small_stack() {
    let run = || {
        for (open, close) in
            [("(", ")"), ("(?=", ")"), ("(?:b|c?", ")*"), ("(b|c?", ")*"), ("(?<=", ")")]
        {
            let regex = compile(&format!("(){}", nest(open, close, 100)));
            assert!(regex.captures_at("a", 0, &mut Budget::new(10_000_000)).unwrap().is_some());
        }
    };
    std::thread::Builder::new().stack_size(256 << 10).spawn(run).unwrap().join().unwrap();
}

#[test]
fn groups_beyond_the_memory_quota_are_still_found() {
    let regex = compile(&"(a+)b".repeat(100));
    let captures = regex.captures_at(&"aab".repeat(100), 0, &mut Budget::new(100_000));
    let expected: Vec<_> = (0..100).map(|group| Some(3 * group..3 * group + 2)).collect();
    assert_eq!(captures.unwrap().unwrap()[1..], expected);
}

#[test]
fn a_language_too_large_for_a_dfa_still_matches() {
    let found = compile(r"\w{1,255}@").find_at("- élan@", 0, &mut Budget::new(0));
    assert_eq!(found, Ok(Some(2..8)));
}

#[test]
fn a_search_starts_on_a_character_of_the_text() {
    let find = |start| compile("").find_at("é", start, &mut Budget::new(0));
    assert_eq!(find(1).unwrap_err().code, SqlState::INTERNAL);
    assert_eq!(find(2), Ok(Some(2..2)));
    assert_eq!(find(3), Ok(None));
}
