//! PostgreSQL's reserved words, and its other keywords that are not names everywhere.

use std::collections::HashSet;
use std::sync::LazyLock;

/// The words that must be quoted to be names, sorted.
pub const RESERVED: [&str; 77] = [
    "all",
    "analyse",
    "analyze",
    "and",
    "any",
    "array",
    "as",
    "asc",
    "asymmetric",
    "both",
    "case",
    "cast",
    "check",
    "collate",
    "column",
    "constraint",
    "create",
    "current_catalog",
    "current_date",
    "current_role",
    "current_time",
    "current_timestamp",
    "current_user",
    "default",
    "deferrable",
    "desc",
    "distinct",
    "do",
    "else",
    "end",
    "except",
    "false",
    "fetch",
    "for",
    "foreign",
    "from",
    "grant",
    "group",
    "having",
    "in",
    "initially",
    "intersect",
    "into",
    "lateral",
    "leading",
    "limit",
    "localtime",
    "localtimestamp",
    "not",
    "null",
    "offset",
    "on",
    "only",
    "or",
    "order",
    "placing",
    "primary",
    "references",
    "returning",
    "select",
    "session_user",
    "some",
    "symmetric",
    "table",
    "then",
    "to",
    "trailing",
    "true",
    "union",
    "unique",
    "user",
    "using",
    "variadic",
    "when",
    "where",
    "window",
    "with",
];

/// The fields that can restrict the type INTERVAL.
pub(crate) const INTERVAL_FIELDS: [&str; 6] = ["year", "month", "day", "hour", "minute", "second"];

/// The first words of the type names that belong to the grammar, so that no schema can hide them.
pub const TYPE_KEYWORDS: [&str; 24] = [
    "bigint",
    "bit",
    "blob",
    "boolean",
    "bytes",
    "char",
    "character",
    "dec",
    "decimal",
    "double",
    "float",
    "int",
    "int64",
    "integer",
    "interval",
    "national",
    "nchar",
    "numeric",
    "real",
    "smallint",
    "string",
    "time",
    "timestamp",
    "varchar",
];

/// The length of the longest reserved word.
const LENGTH_MAX: usize = 17;

/// Whether a word cannot be a name unless it is quoted.
pub fn is_reserved(word: &str) -> bool {
    if word.len() > LENGTH_MAX {
        return false;
    }
    let lower = || word.bytes().map(|byte| byte.to_ascii_lowercase());
    RESERVED.binary_search_by(|reserved| reserved.bytes().cmp(lower())).is_ok()
}

/// The words that PostgreSQL accepts without quotes as names of functions and types only.
const FUNCTION_KEYWORDS: &str = "\
    authorization binary collation concurrently cross current_schema freeze full ilike inner \
    is isnull join left like natural notnull outer overlaps right similar tablesample \
    verbose";

/// The words that PostgreSQL accepts without quotes as names of anything but functions and types.
const COLUMN_KEYWORDS: &str = "\
    between bigint bit boolean char character coalesce dec decimal exists extract float \
    greatest grouping inout int integer interval least national nchar none normalize nullif \
    numeric out overlay position precision real row setof smallint substring time timestamp \
    treat trim values varchar xmlattributes xmlconcat xmlelement xmlexists xmlforest \
    xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable";

/// Whether PostgreSQL takes a lower-case word that is not reserved for a function, not a column.
pub(crate) fn is_function_keyword(word: &str) -> bool {
    is_keyword(word) && FUNCTION_KEYWORDS.split(' ').any(|it| it == word)
}

/// Whether a lower-case word that is not reserved is a keyword in some places, unless it is quoted.
pub fn is_keyword(word: &str) -> bool {
    static ALL: LazyLock<HashSet<&str>> =
        LazyLock::new(|| FUNCTION_KEYWORDS.split(' ').chain(COLUMN_KEYWORDS.split(' ')).collect());
    ALL.contains(word)
}
