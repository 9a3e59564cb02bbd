//! The limits on nesting, steps and memory.

use crdb_jsonpath::{JsonPath, Limits, Options};
use crdb_value::{Json, Result, SqlState, json};

/// Runs a silent query, since no limit may be suppressed.
fn query(path: &str, document: &Json, limits: Limits) -> Result<Vec<Json>> {
    JsonPath::parse(path)?.query(document, &Options { silent: true, limits, ..crate::options() })
}

fn steps(steps: u64) -> Limits {
    Limits { steps, result_bytes: usize::MAX }
}

fn bytes(result_bytes: usize) -> Limits {
    Limits { steps: u64::MAX, result_bytes }
}

fn numbers(count: i64) -> Json {
    Json::Array((0..count).map(|it| Json::Number(it.into())).collect())
}

#[test]
fn every_kind_of_work_takes_steps() {
    let long_text = Json::String("a".repeat(1 << 20));
    let cases = [
        (format!("${} ? (@ == 1)", "[0,0]".repeat(60)), Json::Null),
        ("$[*] == $[*].type()".to_owned(), numbers(100)),
        ("$ ? (exists($.** ? (exists($.** ? (@ < 0)))))".to_owned(), numbers(100)),
        ("$.keyvalue()".to_owned(), Json::Object([("a".to_owned(), numbers(5000))].into())),
        ("1e20000 * 1e20000".to_owned(), Json::Null),
        ("1 / 1e-16000".to_owned(), Json::Null),
        ("$ == $".to_owned(), long_text.clone()),
        ("$.datetime()".to_owned(), long_text.clone()),
        ("$ like_regex \"a*[bc]\"".to_owned(), long_text),
    ];
    for (path, document) in cases {
        let error = query(&path, &document, steps(2000)).unwrap_err();
        assert_eq!(error.code, SqlState::PROGRAM_LIMIT, "{path}");
        assert_eq!(error.message, "jsonpath evaluation takes more than 2000 steps");
    }
}

#[test]
fn a_backtracking_pattern_is_stopped() {
    let text = Json::String(format!("{}b", "a".repeat(61)));
    let path = r#"$ like_regex "^(a*)(a*)(a*)\\1\\2\\3b""#;
    assert_eq!(query(path, &text, steps(2000)).unwrap_err().code, SqlState::PROGRAM_LIMIT);
}

#[test]
fn a_path_may_have_more_patterns_than_are_cached() {
    let tests: Vec<_> = (0..20).map(|it| format!("@ like_regex \"^{it}$\"")).collect();
    let path = JsonPath::parse(&format!("$ ? ({})", tests.join(" || "))).unwrap();
    let document = json::parse(r#"["19", "20", "0"]"#).unwrap();
    let found = std::thread::scope(|scope| {
        scope.spawn(|| path.query(&document, &crate::options())).join().unwrap()
    });
    assert_eq!(Json::Array(found.unwrap()).to_string(), r#"["19", "0"]"#);
}

#[test]
fn compiling_patterns_is_limited() {
    let test = |bytes| format!("$ like_regex \"{}\"", "a".repeat(bytes));
    let path = |count| vec![test(1024); count].join(" || ");
    assert!(JsonPath::parse(&path(128)).is_ok());
    assert_eq!(JsonPath::parse(&path(129)).unwrap_err().code, SqlState::PROGRAM_LIMIT);
    let error = query(&test(1000), &Json::String(String::new()), steps(10_000)).unwrap_err();
    assert_eq!(error.message, "jsonpath evaluation takes more than 10000 steps");
}

#[test]
fn results_and_intermediate_sequences_take_memory() {
    let document = numbers(1000);
    for path in ["$", "$[*]", "$ == 1", "strict exists($[*])"] {
        let error = query(path, &document, bytes(10_000)).unwrap_err();
        assert_eq!(error.code, SqlState::PROGRAM_LIMIT, "{path}");
        assert_eq!(error.message, "jsonpath evaluation needs more than 10000 bytes of memory");
    }
}

#[test]
fn the_document_is_borrowed_and_intermediate_sequences_are_released() {
    let document = numbers(1000);
    for path in ["$.size()", "$[*] ? (@ + 1 == 7)", "$[*] ? (@ == 7 || @ / 0 == 1)"] {
        assert_eq!(query(path, &document, bytes(500)).unwrap().len(), 1, "{path}");
    }
}

#[test]
fn an_existence_test_stops_at_the_first_item() {
    let options = Options { limits: steps(10), ..crate::options() };
    assert_eq!(JsonPath::parse("$[*]").unwrap().exists(&numbers(1000), &options), Ok(Some(true)));
}

#[test]
fn deep_paths_work_up_to_the_limit_and_fail_beyond_it() {
    // The opening, the innermost text, the closing, and the largest number of repetitions.
    let shapes = [
        ("(", "1", ")", 2999),
        ("-", "$", "", 999),
        ("", "1", " + 1", 999),
        ("", "$", "[0]", 999),
        ("$[", "0", "]", 999),
        ("!(", "1 == 1", ")", 998),
        ("", "1 == 1", " || 1 == 1", 998),
        ("$ ? (exists(", "$", "))", 499),
    ];
    for (open, inner, close, most) in shapes {
        let text = |count| format!("{}{inner}{}", open.repeat(count), close.repeat(count));
        let stored = JsonPath::parse(&text(most)).unwrap().to_string();
        assert_eq!(query(&stored, &Json::Number(0_i64.into()), bytes(1 << 20)).unwrap().len(), 1);
        for count in [most + 1, 100_000] {
            let error = JsonPath::parse(&text(count)).unwrap_err();
            assert_eq!(error.code, SqlState::STATEMENT_TOO_COMPLEX, "{open}{inner}{close}");
        }
    }
}

#[test]
fn recursion_through_both_path_and_document_is_limited() {
    let document = json::parse(&format!("{}1{}", "[".repeat(190), "]".repeat(190))).unwrap();
    let path = format!("{}${}", "$.**{last} ? (exists(".repeat(100), "))".repeat(100));
    let error = query(&path, &document, bytes(1 << 20)).unwrap_err();
    assert_eq!(error.code, SqlState::STATEMENT_TOO_COMPLEX);
}
