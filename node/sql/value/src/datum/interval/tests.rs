//! Tests of the text forms of intervals.

use proptest::prelude::{ProptestConfig, any, proptest};

use super::*;

fn show(result: Result<Interval>) -> String {
    result.map_or_else(|error| format!("error {}", error.code), |value| value.to_string())
}

/// Evaluates a case of a section such as `interval day to second(1)` or `* 0.3`.
fn evaluate(header: &str, text: &str, strict: bool) -> Result<Interval> {
    match header.split_once(' ') {
        Some(("*", factor)) => Interval::parse(text, strict)?.scaled(factor.parse().unwrap()),
        Some(("/", divisor)) => Interval::parse(text, strict)?.divided(divisor.parse().unwrap()),
        _ => {
            let suffix = header.strip_prefix("interval").unwrap();
            let (fields, precision) = suffix.split_once('(').unwrap_or((suffix, ""));
            let typmod = typmod(fields.trim(), precision.trim_end_matches(')').parse().ok());
            assert_eq!(typmod.map(typmod_text).as_deref(), Some(suffix));
            Interval::parse_typed(text, typmod.unwrap(), strict)
        }
    }
}

#[test]
fn input_and_scaling_match_postgres() {
    for section in include_str!("postgres_cases.txt").split("\n[").skip(1) {
        let (header, cases) = section.split_once("]\n").unwrap();
        for (text, expected) in cases.lines().map(|case| case.split_once(" => ").unwrap()) {
            assert_eq!(show(evaluate(header, text, true)), expected, "[{header}] {text}");
            if !expected.starts_with("error") {
                assert_eq!(show(evaluate(header, text, false)), expected, "[{header}] {text}");
            }
        }
    }
}

#[test]
fn extensions_apply_unless_strict() {
    for (text, expected) in [
        ("1w2d", "9 days"),
        ("1hr30min", "01:30:00"),
        ("1ms500us", "00:00:00.0015"),
        ("1.5s 20ms", "00:00:01.52"),
        ("1 hour 00:30:00", "01:30:00"),
        ("-.5 days", "-12:00:00"),
        ("2.days", "2 days"),
        ("90 ago", "-00:01:30"),
        ("1-14", "2 years 2 mons"),
        ("1-2 3 months", "1 year 5 mons"),
        ("1\u{a0}day", "1 day"),
        (" p1dt2h ", "1 day 02:00:00"),
        ("P+1D", "1 day"),
    ] {
        assert_eq!(show(Interval::parse(text, false)), expected, "{text}");
        assert!(Interval::parse(text, true).is_err(), "{text}");
    }
    for text in ["1 hour 1 hour", "1h1h", "1:00 2:00", ""] {
        assert_eq!(show(Interval::parse(text, false)), "error 22007", "{text}");
    }
}

#[test]
fn typmods_have_the_encoding_of_postgres() {
    assert_eq!(typmod("", None), Some(-1));
    assert_eq!(typmod("", Some(9)), Some(0x7fff_0006));
    assert_eq!(typmod("year", None), Some(0x0004_ffff));
    assert_eq!(typmod("day to second", Some(3)), Some(0x1c08_0003));
    assert_eq!(typmod("day", Some(3)), None);
    assert_eq!(typmod("month to day", None), None);
}

#[test]
fn rounding_up_can_overflow() {
    let longest = Interval { months: 0, days: 0, micros: i64::MAX };
    assert_eq!(show(longest.fit(typmod("", Some(0)).unwrap())), "error 22008");
}

/// Texts of plausible tokens, extreme numbers and arbitrary characters.
const TEXTS: &str = "P?([0-9]{1,3}|[0-9]{6,20}|2147483648|9223372036854775807|[-+:. @]|\
    [YMWDTHSe]|us|mon|mil|ago|\\PC){0,9}";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn no_text_panics(text in TEXTS, typmod in any::<i32>()) {
        show(Interval::parse_typed(&text, typmod, false));
    }

    #[test]
    fn no_factor_panics(fields in any::<(i32, i32, i64)>(), factor in proptest::num::f64::ANY) {
        let interval = Interval { months: fields.0, days: fields.1, micros: fields.2 };
        show(interval.scaled(factor));
        show(interval.divided(factor));
    }
}
