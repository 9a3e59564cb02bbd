//! Rules about names and doc comments. CONTRIBUTING.md explains them.

use std::collections::BTreeMap;

use crate::text::{File, files, lines_that, none};

/// Type names that avoid a standard term, one per line with a name to use instead.
const RETIRED: &str = include_str!("retired.txt");
/// Words that open a question, where a doc comment should name its subject.
const QUESTION_WORDS: &[&str] = &["What", "Where", "How", "Who", "Whom", "Why", "Which"];

fn is_rust(file: &File) -> bool {
    file.has_extension(&["rs"])
}

/// Returns the name of the type that a line declares.
fn declared_type(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub"));
    words.next().filter(|word| ["struct", "enum", "trait", "type"].contains(word))?;
    words.next()?.split(|c: char| !c.is_alphanumeric()).next()
}

#[test]
fn retired_type_names_are_not_used() {
    let entries = RETIRED.lines().filter(|line| !line.starts_with('#'));
    let retired: BTreeMap<&str, &str> = entries.filter_map(|line| line.split_once(": ")).collect();
    assert_eq!(declared_type("pub(crate) struct Fate<'a>(u8);"), Some("Fate"));
    assert!(retired.contains_key("Fate"));
    let is_retired =
        |line: &str| declared_type(line).is_some_and(|name| retired.contains_key(name));
    none(
        "a type has a standard name (see retired.txt)",
        &lines_that(&files(), is_rust, is_retired),
    );
}

#[test]
fn doc_comments_name_their_subject_first() {
    let in_comment = std::cell::Cell::new(false);
    let opens_with_question = |line: &str| {
        let line = line.trim_start();
        let text = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
        let is_first_line = !in_comment.replace(text.is_some());
        let first_word = text.and_then(|text| text.split_whitespace().next());
        is_first_line && first_word.is_some_and(|word| QUESTION_WORDS.contains(&word))
    };
    let violations = lines_that(&files(), is_rust, opens_with_question);
    none("a doc comment names the thing first, without a question word", &violations);
}
