//! Pure formatting of query results.
//!
//! [`ResultText`] formats one result set. Most formats stream row by row; `table` buffers all rows,
//! because its column widths depend on them.
//!
//! | format  | rows                        | NULL   | result without rows      |
//! |---------|-----------------------------|--------|--------------------------|
//! | table   | aligned columns, row count  | `NULL` | command tag              |
//! | tsv csv | header, quoted where needed | `NULL` | command tag              |
//! | records | one block per row           | `NULL` | command tag              |
//! | raw     | length-prefixed cells       | `NULL` | command tag              |
//! | sql     | INSERT statements           | `NULL` | command tag in a comment |
//! | json    | one array of objects        | `null` | nothing                  |
//! | ndjson  | one object per line         | `null` | nothing                  |
//! | html    | one table element           | `NULL` | nothing                  |

mod column;
mod delimited;
mod json;
mod markup;
mod table;
mod vertical;

use column::plural;
pub use column::{Align, Cell, Column, ValueKind};
pub use table::Border;

/// An output format for results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, clap::ValueEnum)]
pub enum Format {
    /// Aligned columns with a header and a row count.
    Table,
    /// Tab-separated values with a header.
    Tsv,
    /// Comma-separated values with a header.
    Csv,
    /// One array of JSON objects.
    Json,
    /// One JSON object per line.
    Ndjson,
    /// One block of `column | value` lines per row.
    Records,
    /// Cells preceded by their length.
    Raw,
    /// INSERT statements.
    Sql,
    /// An HTML table.
    Html,
}

impl std::fmt::Display for Format {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Table => "table",
            Self::Tsv => "tsv",
            Self::Csv => "csv",
            Self::Json => "json",
            Self::Ndjson => "ndjson",
            Self::Records => "records",
            Self::Raw => "raw",
            Self::Sql => "sql",
            Self::Html => "html",
        })
    }
}

impl std::str::FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        clap::ValueEnum::from_str(text, false).map_err(|_| {
            format!(
                "unknown format {text:?}; expected one of table, tsv, csv, json, ndjson, records, raw, sql, html"
            )
        })
    }
}

/// An incremental formatter for one result set.
#[derive(Debug)]
pub struct ResultText {
    format: Format,
    border: Border,
    columns: Vec<Column>,
    rows: Vec<Vec<Cell>>,
    count: u64,
}

impl ResultText {
    /// Starts a result. Also returns the header text to print before the rows.
    #[must_use]
    pub fn begin(format: Format, border: Border, columns: Vec<Column>) -> (Self, String) {
        let head = match format {
            Format::Tsv => delimited::header(&columns, '\t'),
            Format::Csv => delimited::header(&columns, ','),
            Format::Json => "[".to_owned(),
            Format::Raw => format!("# {} column{}\n", columns.len(), plural(columns.len() as u64)),
            Format::Sql => markup::sql_header(&columns),
            Format::Html => markup::html_header(&columns),
            Format::Table | Format::Ndjson | Format::Records => String::new(),
        };
        (Self { format, border, columns, rows: Vec::new(), count: 0 }, head)
    }

    /// Adds a row, and returns the text that can be printed now.
    #[must_use]
    pub fn row(&mut self, cells: Vec<Cell>) -> String {
        self.count += 1;
        match self.format {
            Format::Table => {
                self.rows.push(cells);
                String::new()
            }
            Format::Tsv => delimited::row(&cells, '\t'),
            Format::Csv => delimited::row(&cells, ','),
            Format::Json => {
                let comma = if self.count == 1 { "\n" } else { ",\n" };
                format!("{comma}  {}", json::object(&self.columns, &cells))
            }
            Format::Ndjson => format!("{}\n", json::object(&self.columns, &cells)),
            Format::Records => vertical::record(&self.columns, &cells, self.count),
            Format::Raw => vertical::raw_row(&cells, self.count),
            Format::Sql => markup::sql_row(&cells),
            Format::Html => markup::html_row(&cells, self.count),
        }
    }

    /// Ends a result that an error cut short. Closes any open markup, but does not print `(0
    /// rows)`.
    #[must_use]
    pub fn end_early(self) -> String {
        match self.format {
            Format::Table | Format::Records if self.count == 0 => String::new(),
            _ => self.end(),
        }
    }

    /// Ends the result, and returns the remaining text.
    #[must_use]
    pub fn end(self) -> String {
        let plural = plural(self.count);
        match self.format {
            Format::Table => table::table(&self.columns, &self.rows, self.border),
            Format::Tsv | Format::Csv | Format::Ndjson => String::new(),
            Format::Json if self.count == 0 => "]\n".to_owned(),
            Format::Json => "\n]\n".to_owned(),
            Format::Records if self.count == 0 => "(0 rows)\n".to_owned(),
            Format::Records => String::new(),
            Format::Raw => format!("# {} row{plural}\n", self.count),
            Format::Sql => format!("-- {} row{plural}\n", self.count),
            Format::Html => markup::html_footer(&self.columns, self.count),
        }
    }
}

/// Formats the command tag of a statement that returns no rows.
#[must_use]
pub fn command_tag(format: Format, tag: &str) -> String {
    match format {
        Format::Table | Format::Tsv | Format::Csv | Format::Records | Format::Raw => {
            format!("{tag}\n")
        }
        Format::Sql => format!("-- {tag}\n"),
        Format::Json | Format::Ndjson | Format::Html => String::new(),
    }
}

/// Formats a complete result.
#[must_use]
pub fn render(format: Format, columns: Vec<Column>, rows: Vec<Vec<Cell>>) -> String {
    let (mut result, mut text) = ResultText::begin(format, Border::default(), columns);
    for row in rows {
        text.push_str(&result.row(row));
    }
    text + &result.end()
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    /// Makes tabs visible in the expected text.
    fn visible(text: &str) -> String {
        text.replace('\t', "<tab>")
    }

    fn check(format: Format, expected: &Expect) {
        let columns = vec![
            Column::of_type("id", 20),
            Column::of_type("name", 25),
            Column::of_type("ok", 16),
            Column::of_type("doc", 3802),
        ];
        let cell = |text: &str| Some(text.to_owned());
        let rows = vec![
            vec![cell("1"), cell("O'Neil, \"Jo\""), cell("t"), cell("{\"a\": [1]}")],
            vec![cell("22"), cell("two\nlines <&>"), cell("f"), None],
        ];
        expected.assert_eq(&visible(&render(format, columns, rows)));
    }

    #[test]
    fn table() {
        check(
            Format::Table,
            &expect![[r#"
              id |     name     | ok |    doc
            -----+--------------+----+-------------
               1 | O'Neil, "Jo" | t  | {"a": [1]}
              22 | two          | f  | NULL
                 | lines <&>    |    |
            (2 rows)
        "#]],
        );
    }

    #[test]
    fn tsv() {
        check(
            Format::Tsv,
            &expect![[r#"
            id<tab>name<tab>ok<tab>doc
            1<tab>"O'Neil, ""Jo"""<tab>t<tab>"{""a"": [1]}"
            22<tab>"two
            lines <&>"<tab>f<tab>NULL
        "#]],
        );
    }

    #[test]
    fn csv() {
        check(
            Format::Csv,
            &expect![[r#"
            id,name,ok,doc
            1,"O'Neil, ""Jo""",t,"{""a"": [1]}"
            22,"two
            lines <&>",f,NULL
        "#]],
        );
    }

    #[test]
    fn json() {
        check(
            Format::Json,
            &expect![[r#"
            [
              {"id": 1, "name": "O'Neil, \"Jo\"", "ok": true, "doc": {"a": [1]}},
              {"id": 22, "name": "two\nlines <&>", "ok": false, "doc": null}
            ]
        "#]],
        );
    }

    #[test]
    fn ndjson() {
        check(
            Format::Ndjson,
            &expect![[r#"
            {"id": 1, "name": "O'Neil, \"Jo\"", "ok": true, "doc": {"a": [1]}}
            {"id": 22, "name": "two\nlines <&>", "ok": false, "doc": null}
        "#]],
        );
    }

    #[test]
    fn records() {
        check(
            Format::Records,
            &expect![[r#"
            -[ RECORD 1 ]
            id   | 1
            name | O'Neil, "Jo"
            ok   | t
            doc  | {"a": [1]}
            -[ RECORD 2 ]
            id   | 22
            name | two
                 | lines <&>
            ok   | f
            doc  | NULL
        "#]],
        );
    }

    #[test]
    fn raw() {
        check(
            Format::Raw,
            &expect![[r##"
            # 4 columns
            # row 1
            ## 1
            1
            ## 12
            O'Neil, "Jo"
            ## 1
            t
            ## 10
            {"a": [1]}
            # row 2
            ## 2
            22
            ## 13
            two
            lines <&>
            ## 1
            f
            ## 4
            NULL
            # 2 rows
        "##]],
        );
    }

    #[test]
    fn sql() {
        check(
            Format::Sql,
            &expect![[r#"
            CREATE TABLE results (
              "id" STRING,
              "name" STRING,
              "ok" STRING,
              "doc" STRING
            );

            INSERT INTO results VALUES ('1', 'O''Neil, "Jo"', 't', '{"a": [1]}');
            INSERT INTO results VALUES ('22', 'two
            lines <&>', 'f', NULL);
            -- 2 rows
        "#]],
        );
    }

    #[test]
    fn html() {
        check(
            Format::Html,
            &expect![[r#"
            <table>
            <thead><tr><th>row</th><th>id</th><th>name</th><th>ok</th><th>doc</th></tr></thead>
            <tbody>
            <tr><td>1</td><td>1</td><td>O'Neil, &quot;Jo&quot;</td><td>t</td><td>{&quot;a&quot;: [1]}</td></tr>
            <tr><td>2</td><td>22</td><td>two<br/>lines &lt;&amp;&gt;</td><td>f</td><td>NULL</td></tr>
            </tbody>
            <tfoot><tr><td colspan=5>2 rows</td></tr></tfoot></table>
        "#]],
        );
    }

    #[test]
    fn no_rows() {
        let mut text = String::new();
        for format in <Format as clap::ValueEnum>::value_variants() {
            let result = render(*format, vec![Column::number("a"), Column::text("b")], vec![]);
            text.push_str(&format!("[{format}]\n{result}"));
        }
        expect![[r#"
            [table]
              a | b
            ----+----
            (0 rows)
            [tsv]
            a<tab>b
            [csv]
            a,b
            [json]
            []
            [ndjson]
            [records]
            (0 rows)
            [raw]
            # 2 columns
            # 0 rows
            [sql]
            CREATE TABLE results (
              "a" STRING,
              "b" STRING
            );

            -- 0 rows
            [html]
            <table>
            <thead><tr><th>row</th><th>a</th><th>b</th></tr></thead>
            <tbody>
            </tbody>
            <tfoot><tr><td colspan=3>0 rows</td></tr></tfoot></table>
        "#]]
        .assert_eq(&visible(&text));
    }

    #[test]
    fn a_result_cut_off_is_closed_but_not_counted_as_empty() {
        let begin = |format| ResultText::begin(format, Border::default(), vec![Column::text("a")]);
        assert_eq!(begin(Format::Table).0.end_early(), "");
        assert_eq!(begin(Format::Json).0.end_early(), "]\n");
        let (mut table, _) = begin(Format::Table);
        assert_eq!(table.row(vec![Some("x".to_owned())]), "");
        assert!(table.end_early().ends_with("(1 row)\n"));
    }

    #[test]
    fn command_tags() {
        let mut text = String::new();
        for format in <Format as clap::ValueEnum>::value_variants() {
            text.push_str(&format!("[{format}]\n{}", command_tag(*format, "INSERT 0 1")));
        }
        expect![[r#"
            [table]
            INSERT 0 1
            [tsv]
            INSERT 0 1
            [csv]
            INSERT 0 1
            [json]
            [ndjson]
            [records]
            INSERT 0 1
            [raw]
            INSERT 0 1
            [sql]
            -- INSERT 0 1
            [html]
        "#]]
        .assert_eq(&text);
    }

    #[test]
    fn a_format_reads_back_what_it_prints() {
        for format in <Format as clap::ValueEnum>::value_variants() {
            assert_eq!(format.to_string().parse(), Ok(*format));
        }
        assert!("yaml".parse::<Format>().unwrap_err().contains("unknown format \"yaml\""));
    }
}
