//! Properties of arbitrary templates, values and texts: above all, that none causes a panic.

use crdb_format::{
    Mode, Number, Zone, format_interval, format_number, format_timestamp, parse_number,
    parse_timestamp,
};
use crdb_value::civil::{Civil, DAY};
use crdb_value::{Decimal, Interval};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

const DATE_PATTERNS: &str = "HH HH24 MI SS SSSS MS US FF1 AM Y,YYY YYYY YY IYYY I BC Month MM Dy \
    DDD IDDD DD D ID W WW IW CC J Q RM TZ TZH TZM OF FM FX TM TH - \" \\ é";
const NUMBER_PATTERNS: &str = "9 999 0 . , L S MI PL SG PR RN TH V EEEE FM B \" \\ é";
const WORDS: &str = "0 1 12 366 2021 2147483647 -2147483648 99999999999999999999 - + . , < é BC PM";

/// Joins a few of the space-separated words, some with a space after them.
fn phrase(words: &'static str) -> impl Strategy<Value = String> {
    let word = select(words.split(' ').collect::<Vec<_>>());
    vec((word, select(vec!["", " "])), 0..7)
        .prop_map(|words| words.into_iter().flat_map(|(word, space)| [word, space]).collect())
}

fn edgy_i32() -> impl Strategy<Value = i32> {
    prop_oneof![any::<i32>(), -40..40, Just(i32::MIN), Just(i32::MAX)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1500))]

    #[test]
    fn formatting_dates_never_panics(
        template in phrase(DATE_PATTERNS),
        (large, other) in (edgy_i32(), edgy_i32()),
        (month, day) in (0..14_u32, 0..33_u32),
        micros in prop_oneof![0..DAY, any::<i64>(), Just(i64::MIN)],
    ) {
        let time = Civil { year: large.into(), month, day, micros };
        let zone = Zone { offset_seconds: other, abbreviation: "é" };
        drop(format_timestamp(time, Some(zone), &template));
        drop(format_interval(Interval { months: large, days: other, micros }, &template));
    }

    #[test]
    fn parsed_dates_are_valid(text in phrase(WORDS), template in phrase(DATE_PATTERNS)) {
        for mode in [Mode::Lenient, Mode::Standard] {
            if let Ok(parsed) = parse_timestamp(&text, &template, mode) {
                prop_assert!(format_timestamp(parsed.time, None, "J").is_ok());
            }
        }
    }

    #[test]
    fn numbers_never_panic(
        template in phrase(NUMBER_PATTERNS),
        text in phrase(WORDS),
        (int4, int8) in (edgy_i32(), any::<i64>()),
        (float4, float8) in (proptest::num::f32::ANY, proptest::num::f64::ANY),
    ) {
        let decimal = Decimal::from_f64(float4.into()).unwrap();
        for number in [
            Number::Int4(int4),
            Number::Int8(int8),
            Number::Float4(float4),
            Number::Float8(float8),
            Number::Numeric(&decimal),
        ] {
            drop(format_number(number, &template));
        }
        drop(parse_number(&text, &template));
    }
}
