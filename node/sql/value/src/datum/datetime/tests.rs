//! Tests of the text forms of dates and times.

use jiff::tz::TimeZone;
use proptest::prelude::{ProptestConfig, prop, proptest};

use super::*;
use crate::datum::civil::{HOUR, SECOND};

/// 2021-11-07 06:30 UTC, which is the second 01:30 of that day in New York.
const NOW: i64 = 1_636_266_600 * SECOND;

struct Session {
    zone: TimeZone,
    context: DateTimeContext,
}

impl Session {
    fn new(order: &str, zone: &str, strict: bool) -> Self {
        let order = match order {
            "dmy" => DateOrder::Dmy,
            "ymd" => DateOrder::Ymd,
            _ => DateOrder::Mdy,
        };
        let zone = parse_zone(zone).unwrap();
        let local_now = NOW + i64::from(offset_seconds(&zone, NOW)) * SECOND;
        Self { zone, context: DateTimeContext { order, utc_now: NOW, local_now, strict } }
    }

    /// Parses a text and formats its value, or its SQLSTATE.
    fn read(&self, ty: &str, text: &str) -> String {
        let Self { zone, context } = self;
        let mut out = String::new();
        let result = match ty {
            "date" => parse_date(text, context).map(|days| format_date(&mut out, days)),
            "time" => parse_time(text, context).map(|micros| format_time(&mut out, micros)),
            "timetz" => parse_time_with_zone(text, context, zone).map(|(micros, east)| {
                format_time(&mut out, micros);
                out += &offset_text(east);
            }),
            _ => {
                let zone = (ty == "timestamptz").then_some(zone);
                parse_timestamp(text, zone, context).map(|at| format_timestamp(&mut out, at, zone))
            }
        };
        result.map_or_else(|error| format!("error {}", error.code), |()| out)
    }
}

#[test]
fn input_matches_postgres() {
    for section in include_str!("postgres_cases.txt").split("\n[").skip(1) {
        let (header, cases) = section.split_once("]\n").unwrap();
        let [ty, order, zone] = header.split(", ").collect::<Vec<_>>()[..] else { panic!() };
        let [strict, lenient] = [true, false].map(|strict| Session::new(order, zone, strict));
        for (text, expected) in cases.lines().map(|case| case.split_once(" => ").unwrap()) {
            assert_eq!(strict.read(ty, text), expected, "[{header}] {text}");
            if !expected.starts_with("error") {
                assert_eq!(lenient.read(ty, text), expected, "[{header}] {text}");
            }
        }
    }
}

#[test]
fn relative_words_follow_the_session() {
    let session = Session::new("mdy", "America/New_York", true);
    for (ty, text, expected) in [
        ("timestamptz", "now", "2021-11-07 01:30:00-05"),
        ("timestamptz", "today", "2021-11-07 00:00:00-04"),
        ("timestamptz", "tomorrow 10:00 UTC", "2021-11-08 05:00:00-05"),
        ("timestamp", " NOW() ", "2021-11-07 01:30:00"),
        ("date", "yesterday", "2021-11-06"),
        ("time", "now", "01:30:00"),
        ("timetz", "00:30", "00:30:00-04"),
        ("timetz", "10:00", "10:00:00-05"),
    ] {
        assert_eq!(session.read(ty, text), expected, "{text}");
    }
    let later = DateTimeContext { utc_now: NOW + 1, ..session.context };
    assert_eq!(parse_timestamp("now", Some(&session.zone), &later), Ok((NOW + 1).into()));
}

#[test]
fn extensions_apply_unless_strict() {
    let long_fraction = format!("07:08:09.{}", "1".repeat(200));
    let [strict, lenient] = [true, false].map(|strict| Session::new("ymd", "UTC", strict));
    for (ty, text, expected) in [
        ("date", "Jan. 8, 1999", "1999-01-08"),
        ("date", "8 Janu 1999", "1999-01-08"),
        ("date", "08-Sept.-1999", "1999-09-08"),
        ("date", "Jan 8 99", "1999-01-08"),
        ("date", "BC 0044-03-15", "0044-03-15 BC"),
        ("date", "\u{a0}2021-03-14\u{2003}", "2021-03-14"),
        ("time", "15:00 PM", "15:00:00"),
        ("time", "07:08 Asia/Tokyo", "07:08:00"),
        ("time", "070809.5 Asia/Tokyo", "07:08:09.5"),
        ("time", "2021-03-14T07:08:09Z", "07:08:09"),
        ("time", "March 14, 2021 07:08", "07:08:00"),
        ("time", &long_fraction, "07:08:09.111111"),
        ("timestamp", "07:08 2021-03-14", "2021-03-14 07:08:00"),
        ("timestamp", "14-Mar-2021T07:08", "2021-03-14 07:08:00"),
        ("timestamp", "2021-03-14 070809.", "2021-03-14 07:08:09"),
        ("timestamptz", "2021-03-14 07:08:09 -0700 MST", "2021-03-14 14:08:09+00"),
        ("timestamptz", "20210314T070809-03:30", "2021-03-14 10:38:09+00"),
        ("timestamptz", "2021-03-14 07:08 <+03>-3", "2021-03-14 04:08:00+00"),
        ("timestamptz", "2021-03-14 07:08 local", "2021-03-14 07:08:00+00"),
        ("timestamptz", "Asia/Tokyo 2021-03-14 09:00", "2021-03-14 00:00:00+00"),
    ] {
        assert_eq!(lenient.read(ty, text), expected, "{text}");
        assert!(strict.read(ty, text).starts_with("error"), "{text}");
    }
    for text in ["2021-03-14 15:00 AM", "2021-03-14 07:08 09:10", "12 2021-03-14", ""] {
        assert_eq!(lenient.read("timestamp", text), strict.read("timestamp", text));
    }
}

#[test]
fn each_syntax_reads_zones_in_its_own_way() {
    let july = 1_594_814_400 * SECOND;
    let minutes = |zone: Option<TimeZone>| zone.map(|zone| offset_seconds(&zone, july) / 60);
    // The three strict syntaxes, then `parse_zone` and `parse_zone_or_abbreviation`.
    for (text, expected) in [
        ("europe/ROME", [Some(120); 5]),
        ("utc+3", [Some(-180); 5]),
        ("x-1y,M3.5.0,M10.5.0/3", [Some(120); 5]),
        ("abc3def", [Some(-120); 5]),
        ("CET", [Some(120), Some(60), Some(60), Some(120), Some(60)]),
        ("pst", [None, Some(-480), Some(-480), None, Some(-480)]),
        ("2", [Some(120), Some(-120), None, Some(120), Some(-120)]),
        ("+2", [Some(120), Some(-120), Some(120), Some(-120), Some(-120)]),
        ("+02:30", [Some(-150), Some(-150), Some(150), Some(-150), Some(-150)]),
        ("+0230", [None, None, Some(150), Some(-150), Some(-150)]),
        ("local", [None, None, None, Some(0), Some(0)]),
        ("Mars/Olympus", [None; 5]),
    ] {
        let zones = [
            parse_zone_strict(text, ZoneSyntax::Setting),
            parse_zone_strict(text, ZoneSyntax::AtTimeZone),
            parse_zone_strict(text, ZoneSyntax::MakeTimestamp),
            parse_zone(text),
            parse_zone_or_abbreviation(text),
        ];
        assert_eq!(zones.map(minutes), expected, "{text}");
    }
    assert_eq!(minutes(parse_zone("INTERVAL '-03:30'")), Some(-210));
    assert_eq!(minutes(parse_zone("5.75")), Some(345));
    assert_eq!(local_to_utc(&parse_zone("UTC+1").unwrap(), 0), i128::from(HOUR));
    assert_eq!(["PST", "UTC", "CET", "z"].map(is_zone_abbreviation), [true, false, false, false]);
}

#[test]
fn units_have_several_spellings() {
    for (word, expected) in [
        ("MON", Some(Unit::Month)),
        ("m", Some(Unit::Minute)),
        ("mm", Some(Unit::Minute)),
        ("Milliseconds", Some(Unit::Millisecond)),
        ("timezone_hour", Some(Unit::TimezoneHour)),
        ("isodow", Some(Unit::IsoDayOfWeek)),
        ("jd", Some(Unit::Julian)),
        ("quarters", None),
        ("microsecoñd", None),
    ] {
        assert_eq!(unit(word), expected, "{word}");
    }
}

/// Texts of plausible tokens, extreme numbers and arbitrary characters.
const TEXTS: &str = "([0-9]{1,4}|[0-9]{6,20}|2147483647|[-+:./ ,<>]|2021-03-14 |07:08|\
    [tjymdhs]|jan|bc|pm|dst|now|epoch|msk|utc|japan|,M3\\.2\\.0|\\PC){0,9}";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn no_text_panics(text in TEXTS, order in prop::sample::select(&["mdy", "dmy", "ymd"])) {
        let session = Session::new(order, "America/New_York", false);
        for ty in ["date", "timetz", "timestamptz"] {
            session.read(ty, &text);
        }
        parse_zone(&text);
        parse_zone_strict(&text, ZoneSyntax::MakeTimestamp);
    }

    /// A leading space takes a text off the fast path.
    #[test]
    fn the_fast_path_agrees_with_the_decoder(
        text in "[0-9]{4}-[01][0-9]-[0-3][0-9]\
            ([ T][0-2][0-9]:[0-6][0-9]:[0-6][0-9](\\.[0-9]{0,7})?(Z|[-+][01][0-9](:[0-6]0)?)?)?",
    ) {
        let session = Session::new("dmy", "America/New_York", true);
        let slow = format!(" {text}");
        assert_eq!(session.read("timestamptz", &text), session.read("timestamptz", &slow));
    }
}
