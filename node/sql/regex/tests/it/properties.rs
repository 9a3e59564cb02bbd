//! Properties that hold for any input.

use crdb_regex::{Budget, Flags, Regex, similar_to_escape};
use proptest::prelude::*;

use crate::all_matches;

/// The pieces of a pattern, most of whose sequences are invalid.
const FRAGMENTS: &str = r"a é 😀 . ( ) (?: (?= (?<! (?# (?x) *** | * + ? { } {2} {0,3} , 9 ^ $ [ ] [^
    - [: :] [. .] [= =] \ \1 \y \x \d \( \) \{ \} \c \0 # % _";

fn arbitrary_pattern() -> impl Strategy<Value = String> {
    let fragment = prop::sample::select(FRAGMENTS.split_whitespace().collect::<Vec<_>>());
    prop::collection::vec(fragment, 0..8).prop_map(|fragments| fragments.concat())
}

fn valid_pattern() -> impl Strategy<Value = String> {
    let atom = prop::sample::select(&["a", "é", ".", "[^a]", "", "^", "$", r"\y", r"\Y"]);
    let quantifier = || prop::sample::select(&["", "*", "*?", "+", "?", "{2}", "{0,2}?"]);
    atom.prop_map(String::from).prop_recursive(4, 12, 2, move |inner| {
        prop_oneof![
            (inner.clone(), inner.clone()).prop_map(|(a, b)| a + &b),
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("{a}|{b}")),
            (inner, quantifier()).prop_map(|(a, quantifier)| format!("({a}){quantifier}")),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn no_input_panics(
        pattern in prop_oneof![3 => arbitrary_pattern(), 1 => ".{0,8}"],
        flags in "[beinqx]{0,2}",
        text in "[aé😀 \n]{0,8}",
    ) {
        drop(similar_to_escape(&pattern, None));
        if let Ok(regex) = Regex::new(&pattern, Flags::parse(&flags).unwrap()) {
            let matches = all_matches(&regex, &text, &mut Budget::new(1_000_000)).unwrap();
            for span in matches.into_iter().flatten().flatten() {
                prop_assert!(text.get(span).is_some());
            }
        }
    }

    /// An empty lookahead changes no result, but only the NFA can evaluate it.
    #[test]
    fn the_engines_and_the_methods_agree(pattern in valid_pattern(), text in "[aé ]{0,8}") {
        let compile = |pattern: &str| Regex::new(pattern, Flags::default()).unwrap();
        let (dfa, nfa) = (compile(&pattern), compile(&format!("(?=)(?:{pattern})")));
        let budget = &mut Budget::new(1_000_000);
        let matches = all_matches(&dfa, &text, budget).unwrap();
        prop_assert_eq!(&all_matches(&nfa, &text, budget).unwrap(), &matches);
        let first = matches.first().and_then(|captures| captures[0].clone());
        prop_assert_eq!(dfa.is_match(&text, budget).unwrap(), first.is_some());
        prop_assert_eq!(dfa.find_at(&text, 0, budget).unwrap(), first);
    }
}
