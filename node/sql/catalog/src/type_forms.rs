//! The definitions of domains and composite types, which share the descriptor of enums.
//!
//! A domain is no [`SqlType`](crdb_value::SqlType). Its values are those of its base type, and
//! [`TypeSpec::domain`] says which constraints an assignment has to check.

use crdb_value::TypeSpec;
use crdb_value::enums::FIRST_ENUM_OID;
use prost::Message;

/// A type as it was declared, which may be a domain.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeclaredType {
    #[prost(uint32, tag = "1")]
    pub oid: u32,
    #[prost(sint32, tag = "2")]
    pub typmod: i32,
}

/// The definition of a domain. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DomainDesc {
    #[prost(message, required, tag = "1")]
    pub base: DeclaredType,
    #[prost(bool, tag = "2")]
    pub not_null: bool,
    /// The default, as SQL.
    #[prost(string, optional, tag = "3")]
    pub default_sql: Option<String>,
    /// The CHECK constraints, sorted by name.
    #[prost(message, repeated, tag = "4")]
    pub checks: Vec<DomainCheck>,
    /// The ids of the types that the default and the constraints name.
    #[prost(uint64, repeated, tag = "5")]
    pub named_types: Vec<u64>,
}

/// A CHECK constraint of a domain.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DomainCheck {
    #[prost(uint32, tag = "1")]
    pub oid: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The condition, as SQL over the column `value`.
    #[prost(string, tag = "3")]
    pub expression: String,
    /// Whether it was added as NOT VALID. It is enforced all the same.
    #[prost(bool, tag = "4")]
    pub is_not_valid: bool,
    #[prost(string, optional, tag = "5")]
    pub comment: Option<String>,
}

/// The definition of a composite type. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CompositeDesc {
    /// The OID in `pg_class`.
    #[prost(uint32, tag = "1")]
    pub relation_oid: u32,
    /// The attributes, in the order of the fields of stored values.
    #[prost(message, repeated, tag = "2")]
    pub attributes: Vec<AttributeDesc>,
}

/// An attribute of a composite type.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AttributeDesc {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, required, tag = "2")]
    pub ty: DeclaredType,
    #[prost(string, optional, tag = "3")]
    pub comment: Option<String>,
}

impl DeclaredType {
    pub fn of(spec: TypeSpec) -> Self {
        let (oid, typmod) = spec.declared();
        Self { oid, typmod }
    }

    /// Returns the id of the type or of its elements, unless that is built in.
    pub fn user_type(self) -> Option<u64> {
        (self.oid >= FIRST_ENUM_OID).then_some((self.oid & !1).into())
    }
}

impl DomainDesc {
    /// Lists the stored expressions.
    pub fn sql(&self) -> impl Iterator<Item = &String> {
        self.default_sql.iter().chain(self.checks.iter().map(|it| &it.expression))
    }

    pub fn sql_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.default_sql.iter_mut().chain(self.checks.iter_mut().map(|it| &mut it.expression))
    }
}

/// Writes the column `value` of a condition as the keyword VALUE.
pub(super) fn with_value_keyword(sql: &str) -> String {
    let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
    let (mut out, mut rest) = (String::with_capacity(sql.len()), sql);
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '\'' | '"' => quoted_length(rest, first, first == '\'' && out.ends_with(['e', 'E'])),
            _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
        let is_value = matches!(token, "value" | "\"value\"")
            && !out.ends_with(['.', ':'])
            && !after.starts_with(['.', '(']);
        out += if is_value { "VALUE" } else { token };
        rest = after;
    }
    out
}

/// Returns the length of the quoted token at the start of `sql`.
fn quoted_length(sql: &str, quote: char, has_escapes: bool) -> usize {
    let mut rest = sql.char_indices().skip(1).peekable();
    while let Some((at, c)) = rest.next() {
        if c == '\\' && has_escapes {
            rest.next();
        } else if c == quote && rest.next_if(|(_, next)| *next == quote).is_none() {
            return at + 1;
        }
    }
    sql.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_column_becomes_the_keyword() {
        let sql = r"(value).value = 'a''value' || E'\'value' OR values_of(value::s.value)";
        let shown = r"(VALUE).value = 'a''value' || E'\'value' OR values_of(VALUE::s.value)";
        assert_eq!(with_value_keyword(sql), shown);
    }
}
