//! The text of a column's default in `pg_attrdef` and `information_schema.columns`.
//!
//! A default is stored as it was written. PostgreSQL prints it from the analyzed expression, and
//! ORMs parse that form: Rails ignores a string without a cast, and tools that compare schemas
//! would change the default at each run.

use crdb_settings::Dialect;
use crdb_sqlfront::ast::{Expr, Literal, TypeModifiers, TypeName, UnaryOp};
use crdb_value::{Datum, FormatSettings, Interval, SqlType, TypeSpec};

use super::ColumnDesc;
use super::definition::Style;
use super::dialect_mark::{parse_shown, split};

impl ColumnDesc {
    /// Formats the column's declared default as the catalogs of a dialect show it. `user_type`
    /// is the name of the column's type, unless that is built in.
    pub fn format_default(
        &self,
        declared: String,
        dialect: Dialect,
        user_type: Option<&str>,
    ) -> String {
        if !dialect.rules().has_postgres_catalogs {
            return declared;
        }
        let parsed = parse_shown(&declared, dialect);
        let mark = crdb_sqlfront::parse_expression(&declared).ok().and_then(|it| split(&it).0);
        let has_json = mark.is_some_and(|it| it.rules().has_json_type);
        let simple = parsed.and_then(|it| match user_type {
            Some(name) => label(&it).map(|text| format!("{}::{name}", quoted(text))),
            None => simple_default(&it, self.spec, has_json),
        });
        simple.unwrap_or_else(|| Style::plain(dialect).expression(&declared))
    }

    /// Whether the catalogs of a dialect show a default. In PostgreSQL's, DEFAULT NULL is none,
    /// unless it overrides that of a domain.
    pub fn shows_default(&self, dialect: Dialect) -> bool {
        self.shown_default().is_some_and(|it| {
            !dialect.rules().has_postgres_catalogs || it != "NULL" || self.spec.domain != 0
        })
    }
}

/// Returns the text of a string literal, with or without a cast.
fn label(e: &Expr) -> Option<&str> {
    let operand = if let Expr::Cast { expr, .. } = e { &**expr } else { e };
    if let Expr::Literal(Literal::String(text), _) = operand { Some(text) } else { None }
}

/// Quotes text without the `E` prefix, which ORMs do not expect.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Formats a constant or a keyword such as CURRENT_DATE. Returns `None` for other expressions.
/// `has_json` tells whether `json` is a type of its own in the dialect of the expression.
fn simple_default(e: &Expr, spec: TypeSpec, has_json: bool) -> Option<String> {
    let column = spec.ty;
    let cast_type = |name: &TypeName| plain_type(name, column, has_json);
    match e {
        // The fields of the column give the unit of a number that has none.
        Expr::Literal(Literal::String(text), _)
            if column == SqlType::Interval && spec.typmod >= 0 =>
        {
            let value = Datum::Interval(Interval::parse_typed(text, spec.typmod, false).ok()?);
            let text = value.to_text(column, &FormatSettings::default());
            Some(format!("{}::{}", quoted(&text), spec.format_name()))
        }
        Expr::Literal(Literal::String(text), _) => constant(text, column),
        // To PostgreSQL, `x'00'` is a string of bits.
        Expr::Literal(Literal::Bytes(bytes), _) => {
            let value = Datum::Bytes(bytes.as_slice().into());
            constant(&value.to_text(SqlType::Bytea, &FormatSettings::default()), SqlType::Bytea)
        }
        Expr::Literal(Literal::Bool(value), _) => Some(value.to_string()),
        Expr::Function(call) if call.bare => Some(call.name.last().value.to_ascii_uppercase()),
        Expr::Unary { op: UnaryOp::Minus, expr, .. } => {
            let Expr::Literal(Literal::Number(digits), _) = &**expr else { return None };
            let number = format!("-{digits}");
            let ty = match (number.parse::<i32>(), number.parse::<i64>()) {
                (Ok(_), _) => SqlType::Int4,
                (_, Ok(_)) => SqlType::Int8,
                _ => SqlType::Numeric,
            };
            constant(&number, ty)
        }
        Expr::Cast { expr, ty, .. } => match &**expr {
            Expr::Literal(Literal::String(text), _) => constant(text, cast_type(ty)?),
            Expr::Literal(Literal::Null, _) => Some(format!("NULL::{}", cast_name(cast_type(ty)?))),
            _ => None,
        },
        _ => None,
    }
}

/// Resolves a built-in type without modifiers. The size of `int` depends on the dialect that the
/// default was written in, which the type of the column tells.
fn plain_type(name: &TypeName, column: SqlType, has_json: bool) -> Option<SqlType> {
    let [word] = name.name.parts.as_slice() else { return None };
    let ty = match word.value.as_str() {
        "int" | "integer" if !matches!(column, SqlType::Int8 | SqlType::Array(SqlType::Int8)) => {
            SqlType::Int4
        }
        "json" if !has_json && column.element() != SqlType::Json => SqlType::Jsonb,
        "char" => return None,
        other => SqlType::from_name(other)?,
    };
    let ty = if name.array_depth > 0 { ty.array_of()? } else { ty };
    (name.modifiers == TypeModifiers::None).then_some(ty)
}

/// Returns the name of a type in a cast. A bare `character` or `bit` would cut the value to the
/// length 1.
pub fn cast_name(ty: SqlType) -> String {
    match ty {
        SqlType::Bpchar => "bpchar".to_owned(),
        SqlType::Array(SqlType::Bpchar) => "bpchar[]".to_owned(),
        SqlType::Bit => "\"bit\"".to_owned(),
        SqlType::Array(SqlType::Bit) => "\"bit\"[]".to_owned(),
        _ => ty.format_name(),
    }
}

/// Formats a string literal of a type. The cast is left out where the bare value has that type.
fn constant(text: &str, ty: SqlType) -> Option<String> {
    // Other values are kept as written, because their meaning may depend on the session.
    let text = if ty.is_number() || matches!(ty, SqlType::Bool | SqlType::Bytea | SqlType::Uuid) {
        let format = FormatSettings::default();
        Datum::decode_text(ty, text, &format).ok()?.to_text(ty, &format)
    } else {
        text.to_owned()
    };
    let is_unsigned = text.starts_with(|first: char| first.is_ascii_digit());
    Some(match ty {
        SqlType::Bool => (text == "t").to_string(),
        SqlType::Int4 if is_unsigned => text,
        SqlType::Numeric if is_unsigned && text.contains('.') => text,
        _ => format!("{}::{}", quoted(&text), cast_name(ty)),
    })
}
