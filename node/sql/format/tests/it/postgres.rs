//! Comparisons with tables of PostgreSQL's results.

use crdb_format::{
    Mode, Number, Zone, format_interval, format_number, format_timestamp, parse_number,
    parse_timestamp,
};
use crdb_value::civil::{Civil, DAY, SECOND, civil_from_days, days_from_civil};
use crdb_value::{Decimal, Interval, Result, SqlState};

/// Checks that `run` maps the leading columns of each row to its last column.
fn check<const N: usize>(table: &str, run: impl Fn([&str; N]) -> Result<String>) {
    for row in table.lines().filter(|line| !line.starts_with('#')) {
        let mut columns: Vec<_> = row.split_terminator('|').collect();
        let expected = columns.pop().unwrap();
        let actual = run(columns.try_into().unwrap())
            .unwrap_or_else(|error| format!("ERROR {} {}", error.code, error.message));
        assert_eq!(actual, expected, "{row}");
    }
}

#[test]
fn formats_numbers() {
    check(include_str!("format_number.txt"), |[type_name, value, template]| {
        let decimal = Decimal::parse(value)?;
        let number = match type_name {
            "int4" => Number::Int4(value.parse().unwrap()),
            "int8" => Number::Int8(value.parse().unwrap()),
            "float4" => Number::Float4(value.parse().unwrap()),
            "float8" => Number::Float8(value.parse().unwrap()),
            _ => Number::Numeric(&decimal),
        };
        format_number(number, template)
    });
}

#[test]
fn parses_numbers() {
    check(include_str!("parse_number.txt"), |[text, template]| {
        Ok(parse_number(text, template)?.map_or("NULL".to_owned(), |value| value.to_string()))
    });
}

#[test]
fn formats_timestamps() {
    check(include_str!("format_timestamp.txt"), |[value, template]| {
        let fields: Vec<_> = value.split(' ').collect();
        let time = Civil {
            year: fields[0].parse().unwrap(),
            month: fields[1].parse().unwrap(),
            day: fields[2].parse().unwrap(),
            micros: fields[3].parse().unwrap(),
        };
        let zone = fields.get(4).map(|offset| Zone {
            offset_seconds: offset.parse().unwrap(),
            abbreviation: fields[5],
        });
        format_timestamp(time, zone, template)
    });
}

#[test]
fn formats_intervals() {
    check(include_str!("format_interval.txt"), |[value, template]| {
        let fields: Vec<_> = value.split(' ').collect();
        let interval = Interval {
            months: fields[0].parse().unwrap(),
            days: fields[1].parse().unwrap(),
            micros: fields[2].parse().unwrap(),
        };
        format_interval(interval, template)
    });
}

#[test]
fn parses_timestamps_leniently() {
    check(include_str!("parse_lenient.txt"), |[text, template]| {
        let parsed = parse_timestamp(text, template, Mode::Lenient)?;
        let Civil { year, month, day, micros } = parsed.time;
        let unit = 10_i64.pow(6 - parsed.fraction_digits.unwrap_or(6));
        let offset = i64::from(parsed.offset_seconds.unwrap_or(0)) * SECOND;
        let micros = (micros + unit / 2) / unit * unit - offset;
        let days = days_from_civil(year, month, day) + micros.div_euclid(DAY);
        let (year, month, day) = civil_from_days(days);
        let utc = Civil { year, month, day, micros: micros.rem_euclid(DAY) };
        Ok(format!("{year}-{}", format_timestamp(utc, None, "MM-DD HH24:MI:SS.US")?))
    });
}

#[test]
fn parses_timestamps_by_the_standard() {
    check(include_str!("parse_standard.txt"), |[text, template]| {
        let parsed = parse_timestamp(text, template, Mode::Standard)?;
        let parts = [
            (parsed.has_date, "YYYY-MM-DD"),
            (parsed.has_date && parsed.has_time, "\"T\""),
            (parsed.has_time, "HH24:MI:SS"),
            (parsed.has_zone, "TZH:TZM"),
        ];
        let iso: String = parts.iter().filter(|(shown, _)| *shown).map(|(_, part)| *part).collect();
        let zone =
            parsed.offset_seconds.map(|offset_seconds| Zone { offset_seconds, abbreviation: "" });
        format_timestamp(parsed.time, zone, &iso)
    });
}

#[test]
fn refuses_what_postgres_wraps_around() {
    let julian_day = parse_timestamp("-40000", "J", Mode::Lenient).unwrap_err();
    assert_eq!(julian_day.code, SqlState::FEATURE_NOT_SUPPORTED);
    let digits = format!(".{}", "9".repeat(1024));
    assert_eq!(parse_number(&digits, &digits).unwrap_err().code, SqlState::FEATURE_NOT_SUPPORTED);
}
