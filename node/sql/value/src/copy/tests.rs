//! Tests of COPY parsing, and of round trips with arbitrary chunk boundaries.

use crdb_sqlfront::ast::Statement;
use expect_test::expect_file;
use proptest::prelude::*;

use super::{Format, Reader, write_row};
use crate::{Datum, FormatSettings, Result, SqlError, SqlState, SqlType};

/// Parses the options of a COPY FROM.
fn format(options: &str) -> Result<Format> {
    format_of(&format!("COPY t FROM STDIN {options}"))
}

/// Returns the format of a COPY statement for [`COLUMNS`].
fn format_of(statement: &str) -> Result<Format> {
    let parsed = crdb_sqlfront::parse(statement).unwrap();
    let Statement::Copy(copy) = &parsed[0].statement else { panic!("not a COPY: {statement}") };
    let names = COLUMNS.map(|(name, _)| name);
    Format::new(&copy.options, copy.from)?.with_columns(&copy.options, &names, &|_| Ok(()))
}

const COLUMNS: [(&str, SqlType); 3] =
    [("a", SqlType::Int8), ("b", SqlType::Text), ("c", SqlType::Bool)];

fn reader(format: Format) -> Reader {
    let columns = COLUMNS.map(|(name, ty)| (name.to_owned(), ty)).to_vec();
    Reader::new(format, "t", columns, 16 << 20)
}

/// Reads `data` in chunks of `chunk` bytes. Returns the rows up to the first error.
fn read(format: Format, data: &[u8], chunk: usize) -> (Vec<Vec<Datum>>, Option<SqlError>) {
    let settings = FormatSettings::default();
    let mut reader = reader(format);
    let mut rows = Vec::new();
    let mut take = |reader: &mut Reader| {
        loop {
            let mut row = Vec::new();
            match reader.next(&mut row, &settings) {
                Ok(true) => rows.push(row),
                Ok(false) => return None,
                Err(error) => return Some(error),
            }
        }
    };
    for chunk in data.chunks(chunk.max(1)) {
        if let Err(error) = reader.push(chunk) {
            return (rows, Some(error));
        }
        if let Some(error) = take(&mut reader) {
            return (rows, Some(error));
        }
    }
    reader.end();
    let error = take(&mut reader);
    (rows, error)
}

fn show(out: &mut String, options: &str, data: &str) {
    out.push_str(&format!("COPY {options} <- {data:?}\n"));
    let format = match format(options) {
        Ok(format) => format,
        Err(error) => {
            out.push_str(&format!("  {} {}\n", error.code, error.message));
            return;
        }
    };
    let (rows, error) = read(format.clone(), data.as_bytes(), data.len());
    for cut in [1, 2, 3, 7] {
        let (same, same_error) = read(format.clone(), data.as_bytes(), cut);
        assert_eq!(format!("{same:?}"), format!("{rows:?}"), "{data:?} cut into {cut}");
        assert_eq!(format!("{same_error:?}"), format!("{error:?}"), "{data:?} cut into {cut}");
    }
    for row in rows {
        out.push_str(&format!("  {row:?}\n"));
    }
    if let Some(error) = error {
        let context = error.fields().context.unwrap_or_default();
        out.push_str(&format!("  {} {} [{context}]\n", error.code, error.message));
        out.extend(error.fields().hint.map(|hint| format!("  HINT: {hint}\n")));
    }
}

#[test]
fn lines_become_rows() {
    let cases: &[(&str, &[&str])] = &[
        (
            "",
            &[
                "1\tx\tt\n2\t\\N\tf\n",
                "1\tx\tt\r\n2\ty\tf",
                "",
                "\n",
                "1\ta\\tb\\nc\\\\d\\101\\x41\\q\\\n\tt\n",
                "1\t\tt\n\\.\nanything\tat all",
                "1\tx\n",
                "1\tx\tt\t9\n",
                "x\tx\tt\n",
                "1\tx\tt\n2\ty\tmaybe\n3\tz\tt\n",
                "1\t\\xff\tt\n",
                "1\t\\0\tt\n",
                "\\N\t\\\\N\tt\n",
                "1,x,t\n",
            ],
        ),
        ("DELIMITER '|' NULL 'none' HEADER", &["a|b|c\n1|x\\|y|t\n2|none|none\n"]),
        (
            "CSV",
            &[
                "1,x,t\n2,,f\n3,\"\",t\n",
                "1,\"a,b\"\"c\nd\",t\r\n2,pre\"fi,x\"post,f\n",
                "1,x,t\n\\.\nrest",
                "1,\"open,t\n",
                "1,\" x \",t\n",
                "1,\"a\rb\",t\n2,c\rd,f\r",
                "1,\"a\nb\",t\r2,y,f\r",
                "1,x,t\r2,y,f\n",
                "1,x,t\n2,y,f\r3,z,f\r",
                "1;x,y;t\n",
                "a,B,\"c\"\n1,x,t\n",
                "1,x,t\r\n\r\n",
                "1,x,t\n\u{feff}2,y,f\n",
                "1,x,t\r\n\x1a",
            ],
        ),
        (
            "CSV HEADER",
            &["a,b\",c\n1,x,t\n", "title\na,b,c\n1,x,t\n", "B,a,c\nx,1,t\n", "a,b\n1,x\n"],
        ),
        (
            "CSV HEADER DELIMITER ';' NULL '-' QUOTE '''' ESCAPE '\\'",
            &["h\n1;'it\\'s; \\\\';t\n2;-;f\n"],
        ),
        ("(FORMAT binary, HEADER)", &[""]),
        ("DELIMITER 'ab'", &[""]),
        ("DELIMITER 'n'", &[""]),
        ("QUOTE '\"'", &[""]),
        ("CSV QUOTE ','", &[""]),
        ("NULL 'a\tb'", &[""]),
    ];
    let mut out = String::new();
    for (options, data) in cases {
        for data in *data {
            show(&mut out, options, data);
        }
    }
    expect_file!["lines.expected"].assert_eq(&out);
}

#[test]
fn encodings_and_line_ends_do_not_change_the_rows() {
    for (options, clean) in [
        ("CSV HEADER", "a,b,c\n1,é😀,t\n2,\"x,y\",f\n"),
        ("(FORMAT csv, HEADER match, FORCE_NULL (a, c))", "a,b,\"c\"\n\"\",x,t\n2,y,\"\"\n"),
        ("CSV", "1,é😀,t\n2,,\n"),
        ("", "1\té😀\tt\n2\t\\N\tf\n\\.\n"),
    ] {
        let format = format(options).unwrap();
        let expected = read(format.clone(), clean.as_bytes(), usize::MAX);
        assert!(matches!(&expected, (rows, None) if rows.len() == 2), "{expected:?}");
        let texts = [clean, clean.trim_end()]
            .into_iter()
            .flat_map(|text| ["\n", "\r\n", "\r"].map(|line_end| text.replace('\n', line_end)));
        for text in texts.flat_map(|text| [format!("\u{feff}{text}"), text]) {
            let utf16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
            for data in
                [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
            {
                for cut in 1..=data.len() {
                    let found = read(format.clone(), &data, cut);
                    assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{data:?}, {cut}");
                }
            }
        }
    }
}

#[test]
fn force_options_decide_whether_the_null_string_is_null() {
    for null in ["", "nil"] {
        let data = format!("1,{null},t\r\n2,\"{null}\",t\r\n3,\"x\",t");
        for (options, unquoted, quoted) in [
            ("FORCE NULL a FORCE NOT NULL c", None, Some(null)),
            ("FORCE NULL b", None, None),
            ("FORCE NOT NULL b", Some(null), Some(null)),
            ("FORCE NULL b FORCE NOT NULL b", Some(null), None),
        ] {
            let format = format(&format!("CSV NULL '{null}' {options}")).unwrap();
            for cut in 1..=data.len() {
                let (rows, error) = read(format.clone(), data.as_bytes(), cut);
                assert!(error.is_none(), "{error:?}");
                let found: Vec<Option<&str>> = rows.iter().map(|row| row[1].as_str()).collect();
                assert_eq!(found, [unquoted, quoted, Some("x")], "{options}, {null:?}, {cut}");
            }
        }
    }
}

#[test]
fn force_quote_quotes_all_values_but_null() {
    let row = [Datum::Int(1), Datum::text("x\\y"), Datum::Null];
    let types = COLUMNS.map(|(_, ty)| ty);
    for (options, expected) in [
        ("FORCE QUOTE *", "\"1\",\"x\\y\",\n"),
        ("FORCE QUOTE c, a NULL 'nil'", "\"1\",x\\y,nil\n"),
        ("FORCE QUOTE b QUOTE '|' ESCAPE '\\'", "1,|x\\\\y|,\n"),
    ] {
        let format = format_of(&format!("COPY t TO STDOUT CSV {options}")).unwrap();
        let mut line = Vec::new();
        write_row(&mut line, &format, &row, &types, &FormatSettings::default());
        assert_eq!(String::from_utf8(line).unwrap(), expected);
    }
}

#[test]
fn header_match_refuses_any_other_first_line() {
    let format = format("(FORMAT csv, HEADER match)").unwrap();
    for (data, expected) in [
        ("", "got 1, expected 3"),
        ("\\.\n", "got 1, expected 3"),
        ("a,b,c,d\n", "got 4, expected 3"),
        ("a,B,c\r\n1,x,t\r\n", "field 2: got \"B\", expected \"b\""),
        ("a,b,", "field 3: got null value (\"\"), expected \"c\""),
    ] {
        for cut in 1..=data.len().max(1) {
            let (rows, error) = read(format.clone(), data.as_bytes(), cut);
            let error = error.unwrap();
            assert_eq!((rows.len(), error.code), (0, SqlState("22P04")));
            assert!(error.message.ends_with(expected), "{data:?}, {cut}: {error:?}");
        }
    }
}

#[test]
fn data_after_the_end_marker_is_reported() {
    for (rest, is_data) in
        [(&b""[..], false), (b"\n \n", false), (b"\nb", true), (b"\"b\n", true), (b"\xe9\n", true)]
    {
        let data = [b"\\.\n", rest].concat();
        for cut in 1..=data.len() {
            let mut reader = reader(format("CSV").unwrap());
            let has_row = |it: &mut Reader| it.next(&mut Vec::new(), &FormatSettings::default());
            for chunk in data.chunks(cut) {
                reader.push(chunk).unwrap();
                assert!(!has_row(&mut reader).unwrap());
            }
            reader.end();
            assert!(!has_row(&mut reader).unwrap());
            assert_eq!((reader.has_ignored_data(), reader.line()), (is_data, 1), "{data:?}, {cut}");
        }
    }
}

#[test]
fn another_encoding_is_refused_with_its_line() {
    let (rows, error) = read(format("CSV").unwrap(), b"1,x,t\n2,caf\xe9,f\n", 4);
    let error = error.unwrap();
    assert_eq!((rows.len(), error.code), (1, SqlState::INVALID_BYTE_SEQUENCE));
    assert_eq!(error.fields().context.unwrap(), "COPY t, line 2");
    assert!(error.fields().hint.unwrap().starts_with("Save the file as UTF-8"));
}

/// Reads the values of a table with one text column.
fn read_one_column(format: Format, data: &[u8]) -> Result<Vec<Datum>> {
    let mut reader = Reader::new(format, "t", vec![("a".to_owned(), SqlType::Text)], 100);
    reader.push(data)?;
    reader.end();
    let mut values = Vec::new();
    while reader.next(&mut values, &FormatSettings::default())? {}
    Ok(values)
}

#[test]
fn cr_lines_after_an_lf_header_do_not_become_one_value() {
    let error = read_one_column(format("CSV HEADER").unwrap(), b"a\nx\ry\r").unwrap_err();
    assert_eq!(error.message, "literal carriage return found in data");
}

#[test]
fn a_value_that_begins_like_a_byte_order_mark_reads_back() {
    for options in ["", "CSV"] {
        let (format, row) = (format(options).unwrap(), [Datum::text("\u{feff}x")]);
        let mut data = Vec::new();
        write_row(&mut data, &format, &row, &[SqlType::Text], &FormatSettings::default());
        assert_eq!(read_one_column(format, &data).unwrap(), row);
    }
}

proptest! {
    #[test]
    fn what_is_written_reads_back(
        rows in prop::collection::vec((any::<i64>(), prop::option::of(".{0,12}"), any::<bool>()), 0..6),
        options in prop::sample::select(vec![
            "", "DELIMITER ','", "NULL ''", "CSV", "CSV DELIMITER '|' NULL 'x'", "CSV ESCAPE '\\'",
        ]),
        cut in 1_usize..20,
    ) {
        let format = format(options).unwrap();
        let types = COLUMNS.map(|(_, ty)| ty);
        let settings = FormatSettings::default();
        let mut data = Vec::new();
        let mut expected = Vec::new();
        for (a, b, c) in rows {
            let b = b.map(|b| b.replace('\0', ""));
            // TEXT cannot distinguish NULL from a value with the same spelling.
            let b = b.filter(|b| format.csv.is_some() || *b != format.null);
            let text = b.map_or(Datum::Null, Datum::text);
            let row = vec![Datum::Int(a), text, Datum::Bool(c)];
            write_row(&mut data, &format, &row, &types, &settings);
            expected.push(row);
        }
        let (found, error) = read(format, &data, cut);
        prop_assert!(error.is_none(), "{error:?}");
        prop_assert_eq!(format!("{found:?}"), format!("{expected:?}"));
    }
}

#[test]
fn an_interval_is_read_by_the_fields_of_its_column() {
    let (one, many) = (SqlType::Interval, SqlType::Array(&SqlType::Interval));
    for (ty, fields, data, expected) in [
        (one, "hour", "9\n", "09:00:00"),
        (one, "minute to second", "1:30\n", "00:01:30"),
        (many, "minute", "{9,NULL}\n", "{00:09:00,NULL}"),
    ] {
        let typmods = vec![crate::interval::typmod(fields, None).unwrap()];
        let format = format("").unwrap();
        let mut reader =
            Reader::new(format, "t", vec![("a".to_owned(), ty)], 100).with_typmods(typmods);
        let (mut values, settings) = (Vec::new(), FormatSettings::default());
        reader.push(data.as_bytes()).unwrap();
        assert!(reader.next(&mut values, &settings).unwrap());
        assert_eq!(values[0].to_text(ty, &settings), expected);
    }
}
