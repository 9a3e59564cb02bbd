//! Targets for SQL text and COPY data.

use std::path::Path;

use crdb_sqlfront::ast::{CopyFormat, CopyHeader, CopyOptions};
use crdb_sqlfront::{Template, parse, parse_expression};
use crdb_value::copy::{Format, Reader};
use crdb_value::{FormatSettings, SqlError, SqlType};

/// The types of the second column of a COPY, each with a valid value. The first column is text.
const COLUMNS: [(SqlType, &str); 16] = [
    (SqlType::Text, "é \\\\ \\x41"),
    (SqlType::Bool, "true"),
    (SqlType::Int2, "-32768"),
    (SqlType::Int8, "9223372036854775807"),
    (SqlType::Float8, "-1.5e300"),
    (SqlType::Numeric, "12.50e-3"),
    (SqlType::Bytea, "\\\\x00ff"),
    (SqlType::Date, "2024-02-29"),
    (SqlType::Time, "23:59:59.999999"),
    (SqlType::Timestamp, "0001-01-01 00:00:00 BC"),
    (SqlType::TimestampTz, "2024-01-02T03:04:05.006+01:30"),
    (SqlType::Interval, "1 year 2 mons -3 days 04:05:06.7"),
    (SqlType::Uuid, "6f0c6a1e-0000-4000-8000-000000000000"),
    (SqlType::Jsonb, r#"{"a": [1.5e3, null, "b"]}"#),
    (SqlType::Array(&SqlType::Text), r#"{a,NULL,"b c"}"#),
    (SqlType::Array(&SqlType::Int8), "{1,2}"),
];

/// Parses SQL text, and prints what it parsed.
pub(crate) fn statements(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    drop(Template::of(text));
    drop(parse_expression(text).map(|expression| expression.to_string()));
    for parsed in parse(text).unwrap_or_default() {
        drop(parsed.statement.to_string());
    }
}

/// Returns the statements of the parser's golden scripts.
pub(crate) fn statement_seeds() -> Vec<Vec<u8>> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/sql/front/testscripts");
    let mut seeds = Vec::new();
    for entry in std::fs::read_dir(dir).expect("the golden scripts are there").flatten() {
        let script = std::fs::read_to_string(entry.path()).expect("a golden script is text");
        seeds.extend(script.lines().filter_map(|line| line.strip_prefix("> ")).map(Vec::from));
    }
    seeds
}

/// Reads COPY data, whose rows must not depend on the boundaries of its chunks. The first byte
/// selects the options and the column type, and the second the size of the chunks.
pub(crate) fn copy(input: &[u8]) {
    let [selector, chunk, data @ ..] = input else { return };
    let (whole, is_valid) = read_copy(*selector, data, data.len().max(1));
    let (pieces, are_valid) = read_copy(*selector, data, usize::from(*chunk) + 1);
    assert_eq!(is_valid, are_valid, "the verdict depends on the chunks");
    assert!(!is_valid || whole == pieces, "{whole:?} in one chunk, {pieces:?} in several");
}

/// Returns the values as text, and whether all the data is valid.
fn read_copy(selector: u8, data: &[u8], chunk: usize) -> (Vec<String>, bool) {
    let is_csv = selector & 0x10 != 0;
    let options = CopyOptions {
        format: if is_csv { CopyFormat::Csv } else { CopyFormat::Text },
        header: if selector & 0x20 == 0 { CopyHeader::Absent } else { CopyHeader::Present },
        escape: (is_csv && selector & 0x40 != 0).then(|| "\\".to_owned()),
        ..CopyOptions::default()
    };
    let (ty, _) = COLUMNS.get(usize::from(selector & 0x0f)).expect("there are 16 types");
    let mut columns = vec![("a".to_owned(), SqlType::Text), ("b".to_owned(), *ty)];
    if selector & 0x80 != 0 {
        columns.remove(0);
    }
    let types: Vec<SqlType> = columns.iter().map(|(_, ty)| *ty).collect();
    let format = Format::new(&options, true).expect("the options are valid");
    let (mut reader, settings) =
        (Reader::new(format, "t", columns, 1 << 20), FormatSettings::default());
    let mut values = Vec::new();
    let mut read = || {
        for chunk in data.chunks(chunk) {
            reader.push(chunk)?;
            while reader.next(&mut values, &settings)? {}
        }
        reader.end();
        while reader.next(&mut values, &settings)? {}
        Ok::<(), SqlError>(())
    };
    let is_valid = read().is_ok();
    let typed = values.iter().zip(types.iter().cycle());
    let text = |(value, ty): (&crdb_value::Datum, &SqlType)| {
        if value.is_null() { "NULL".to_owned() } else { value.to_text(*ty, &settings) }
    };
    (typed.map(text).collect(), is_valid)
}

pub(crate) fn copy_seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (n, (_, value)) in (0..).zip(COLUMNS) {
        let quoted = value.replace('"', "\"\"");
        let csv = format!("\u{feff}a,b\r\n\"x\ny\",\"{quoted}\"\r\n,\r\n");
        let utf16: Vec<u8> = csv.encode_utf16().flat_map(u16::to_le_bytes).collect();
        seeds.push([&[n, 2], format!("x\t{value}\n\\N\t\\N\n\\.\n").as_bytes()].concat());
        seeds.push([&[n | 0x80, 0], value.as_bytes()].concat());
        seeds.push([&[n | 0x30, 0], csv.as_bytes()].concat());
        seeds.push([&[n | 0x30, 2], &utf16[..]].concat());
    }
    seeds
}
