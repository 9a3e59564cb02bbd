//! Properties of random paths.

use crdb_jsonpath::{JsonPath, Options};
use crdb_value::{Json, json};
use proptest::prelude::*;
use proptest::sample::select;

const DOCUMENT: &str = r#"{"a": [1, -2.5, "ab", null, {"a": [3]}], "b": "2020-02-29", "c": 7}"#;
const PRIMARIES: &[&str] = &["$", "$.a", "$.c", "$v", "2", "-1.5", "null", r#""a\n\"""#];
const ACCESSORS: &[&str] = &[
    ".a",
    ".*",
    "[*]",
    "[last]",
    ".**",
    ".**{1 to last}",
    ".abs()",
    ".type()",
    ".size()",
    ".double()",
    ".keyvalue()",
    ".datetime()",
];
/// The forms of an expression, in which `X` and `Y` stand for smaller ones.
const FORMS: &[&str] = &[
    "X + Y",
    "X - Y",
    "X * Y",
    "X % Y",
    "-X",
    "$.a[X to Y]",
    "(X) ? (@ < Y)",
    "(X == Y).type()",
    "(exists(X) && Y > 0).type()",
    "(!(X != 1 || Y <= 2)).type()",
    "((X starts with \"a\") is unknown).type()",
    "(X like_regex \"^A\" flag \"i\").type()",
];

fn expression() -> impl Strategy<Value = String> {
    select(PRIMARIES).prop_map(str::to_owned).prop_recursive(4, 16, 2, |inner| {
        prop_oneof![
            (inner.clone(), select(ACCESSORS)).prop_map(|(x, accessor)| format!("({x}){accessor}")),
            (select(FORMS), inner.clone(), inner)
                .prop_map(|(form, x, y)| form.replace('X', &x).replace('Y', &y)),
        ]
    })
}

/// Checks that the canonical text is stable and selects the same items.
fn check_round_trip(path: &JsonPath, silent: bool) {
    let stored = JsonPath::parse(&path.to_string()).unwrap();
    assert_eq!(stored.to_string(), path.to_string());
    let (document, options) =
        (json::parse(DOCUMENT).unwrap(), Options { silent, ..crate::options() });
    let run = |path: &JsonPath| {
        let items = path.query(&document, &options).map(|it| Json::Array(it).to_string());
        (items, path.exists(&document, &options), path.matches(&document, &options))
    };
    assert_eq!(run(&stored), run(path), "{path}");
}

#[test]
fn an_operation_with_accessors_keeps_its_parentheses() {
    for text in ["(($ * 2).abs() + 1)", "$[(-$).abs()]", "(exists ($)).type()"] {
        assert_eq!(JsonPath::parse(text).unwrap().to_string(), text);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn the_canonical_text_has_the_same_meaning(
        mode in select(&["", "strict "][..]),
        text in expression(),
        silent: bool,
    ) {
        check_round_trip(&JsonPath::parse(&format!("{mode}{text}")).unwrap(), silent);
    }

    #[test]
    fn a_damaged_path_does_not_panic(
        text in expression(),
        position: prop::sample::Index,
        damage in r#"(\\u|\\x|d83d|/\*|last|[-$@.*?(){}\[\]"\\ 01eé\x00]|\PC){0,4}"#,
    ) {
        let (before, after) = text.split_at(position.index(text.len()));
        if let Ok(path) = JsonPath::parse(&format!("{before}{damage}{after}")) {
            check_round_trip(&path, false);
        }
    }
}
