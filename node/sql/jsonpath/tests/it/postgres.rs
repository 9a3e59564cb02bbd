//! The results that PostgreSQL gave for the cases in `postgres.txt`.

use crdb_jsonpath::{JsonPath, Options};
use crdb_value::civil::{Civil, HOUR};
use crdb_value::{Json, Result, json};

/// Returns the offset of New York, where daylight saving time began on 2017-03-12.
fn new_york(local: Civil) -> i32 {
    let is_summer =
        ((3, 12, 3 * HOUR)..(11, 5, HOUR)).contains(&(local.month, local.day, local.micros));
    if is_summer { -4 * 3600 } else { -5 * 3600 }
}

fn run(command: &str, path: &str, document: &Json, variables: &Json) -> Result<String> {
    let path = JsonPath::parse(path)?;
    let options = Options { variables: Some(variables), ..crate::options() };
    let silent = Options { silent: true, ..options };
    let operator = Options { variables: None, ..silent };
    let query = |options| path.query(document, options).map(|it| Json::Array(it).to_string());
    let truth = |truth: Option<bool>| truth.map_or("NULL".to_owned(), |it| it.to_string());
    match command {
        "print" => Ok(path.to_string()),
        "print#" => Ok(format!("{path:#}")),
        "query" => query(&options),
        "silent" => query(&silent),
        "tz" => query(&Options { zone: Some(&new_york), ..options }),
        "exists" => path.exists(document, &options).map(truth),
        "match" => path.matches(document, &options).map(truth),
        "@?" => path.exists(document, &operator).map(truth),
        "@@" => path.matches(document, &operator).map(truth),
        _ => panic!("unknown command {command}"),
    }
}

#[test]
fn results_and_errors_are_those_of_postgres() {
    let (mut document, mut variables) = (Json::Null, Json::Null);
    let mut differences = Vec::new();
    let lines = include_str!("postgres.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.split_once(' ').unwrap() {
            ("document", text) => document = json::parse(text).unwrap(),
            ("variables", text) => variables = json::parse(text).unwrap(),
            (command, case) => {
                let (path, expected) = case.split_once(" => ").unwrap();
                // Arrays are printed again, because `Json` has another order of keys.
                let array = json::parse(expected).ok().filter(|it| !it.is_scalar());
                let expected = array.map_or_else(|| expected.to_owned(), |it| it.to_string());
                let actual = run(command, path, &document, &variables)
                    .unwrap_or_else(|error| format!("{} {}", error.code, error.message));
                if actual != expected {
                    differences.push(format!("{line}\n    but got {actual}"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
