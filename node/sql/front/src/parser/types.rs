//! Parsing of type names, which get their canonical spelling, and of typed literals.

use super::cursor::Cursor;
use crate::ast::{Expr, Ident, ObjectName, Pos, TypeModifiers, TypeName};
use crate::error::Result;
use crate::keywords::{INTERVAL_FIELDS, TYPE_KEYWORDS};
use crate::lexer::Token;

/// The units that, beside the fields of the type, can follow the string of an interval literal.
const LITERAL_UNITS: &str = "\
    years months week weeks days hours minutes seconds century decade microsecond microseconds \
    millennium millisecond milliseconds nanosecond nanoseconds quarter";

impl Cursor<'_> {
    /// Parses a type.
    pub(super) fn type_name(&mut self) -> Result<TypeName> {
        let is_searched = self.is_postgres()
            && self.peek_nth(1) != Token::Period
            && !self.lexeme(0).is_any(&TYPE_KEYWORDS);
        let ty = match self.keyword_type()? {
            Some(ty) => ty,
            None => self.named_type()?,
        };
        let mut ty = TypeName { is_searched, ..ty };
        // As in PostgreSQL, the bounds of an array are ignored.
        while self.eat_word("ARRAY") || self.at(Token::LBracket) {
            if self.eat(Token::LBracket) {
                self.eat(Token::Number);
                self.expect(Token::RBracket)?;
            }
            ty.array_depth = ty.array_depth.saturating_add(1);
        }
        Ok(ty)
    }

    /// Parses `type 'text'` if it is next.
    pub(super) fn typed_literal(&mut self) -> Result<Option<Expr>> {
        let pos = self.pos();
        let is_wrapped = self.at_words(&["INTERVAL", "("]) && self.peek_nth(2) == Token::String;
        let (ty, value) = if is_wrapped {
            self.next();
            (built_in("interval", TypeModifiers::None, pos), self.in_parens(Self::value)?)
        } else {
            let Some(ty) = self.literal_type() else { return Ok(None) };
            (ty, self.value()?)
        };
        self.literal_of(ty, value).map(Some)
    }

    /// Parses `'1' DAY` if it is next. The offset of a window frame may lack the word INTERVAL.
    pub(super) fn bare_interval(&mut self) -> Result<Option<Expr>> {
        if !self.at(Token::String) || !self.is_interval_field_at(1, true) {
            return Ok(None);
        }
        let (ty, value) = (built_in("interval", TypeModifiers::None, self.pos()), self.value()?);
        self.literal_of(ty, value).map(Some)
    }

    /// Completes a typed literal. The fields of an interval follow its value.
    fn literal_of(&mut self, mut ty: TypeName, value: Expr) -> Result<Expr> {
        // PostgreSQL gives the length 1 only to the type of a cast.
        let is_sized = matches!(ty.name.last().as_str(), "bpchar" | "bit") && self.is_postgres();
        if is_sized && !self.follows_parens(1) {
            ty.modifiers = TypeModifiers::None;
        }
        if ty.name.last().value == "interval" && ty.modifiers == TypeModifiers::None {
            ty.modifiers = match self.interval_fields(true)? {
                // The second is the smallest field, so it restricts nothing.
                TypeModifiers::IntervalFields(fields, digits) if fields == "second" => {
                    fraction(digits)
                }
                other => other,
            };
        }
        Ok(Expr::Cast { expr: Box::new(value), pos: ty.pos, ty })
    }

    /// Consumes a type that a string follows. A type keyword can precede any value: `DATE $1`.
    fn literal_type(&mut self) -> Option<TypeName> {
        let name_length = if self.peek_nth(1) == Token::Period { 3 } else { 1 };
        let follows = match self.peek_nth(name_length) {
            Token::LParen => self.after_parens(name_length).token,
            other => other,
        };
        if follows != Token::String && self.type_keyword().is_none() {
            return None;
        }
        self.attempt(|cursor| cursor.type_name().ok().filter(|_| cursor.at_value()))
    }

    /// Returns the canonical name of the type whose first keyword is next.
    fn type_keyword(&self) -> Option<&'static str> {
        if self.peek_nth(1) == Token::Period {
            return None;
        }
        Some(match self.peek_word()?.as_str() {
            "BOOL" | "BOOLEAN" => "bool",
            "INT" | "INTEGER" => "int",
            "INT2" | "SMALLINT" => "int2",
            "INT4" => "int4",
            "INT8" | "INT64" | "BIGINT" => "int8",
            "REAL" | "FLOAT4" => "float4",
            "FLOAT" | "FLOAT8" | "DOUBLE" => "float8",
            "NUMERIC" | "DECIMAL" | "DEC" => "numeric",
            "TEXT" | "STRING" => "text",
            "VARCHAR" => "varchar",
            "CHAR" | "CHARACTER" => "bpchar",
            "NCHAR" if self.is_postgres() => "bpchar",
            "NATIONAL" if self.is_postgres() && self.lexeme(1).is_any(&["CHAR", "CHARACTER"]) => {
                "bpchar"
            }
            "BYTEA" | "BYTES" | "BLOB" => "bytea",
            "BIT" => "bit",
            "UUID" => "uuid",
            "JSON" => "json",
            "JSONB" => "jsonb",
            "REGCLASS" => "regclass",
            "DATE" => "date",
            "TIME" => "time",
            "TIMETZ" => "timetz",
            "TIMESTAMP" => "timestamp",
            "TIMESTAMPTZ" => "timestamptz",
            "INTERVAL" => "interval",
            _ => return None,
        })
    }

    fn keyword_type(&mut self) -> Result<Option<TypeName>> {
        use TypeModifiers::Length;
        let Some(name) = self.type_keyword() else { return Ok(None) };
        let (pos, is_float) = (self.pos(), self.at_word("FLOAT"));
        self.eat_word("NATIONAL");
        if !self.eat_words(&["DOUBLE", "PRECISION"]) {
            self.next();
        }
        let name = match name {
            "bpchar" if self.eat_word("VARYING") => "varchar",
            "bit" if self.eat_word("VARYING") => "varbit",
            other => other,
        };
        let (name, modifiers) = match (name, self.type_modifiers(name)?) {
            (_, Length(..=24)) if is_float => ("float4", TypeModifiers::None),
            (_, Length(_)) if is_float => (name, TypeModifiers::None),
            ("bpchar" | "bit", TypeModifiers::None) => (name, Length(1)),
            ("interval", TypeModifiers::None) => (name, self.interval_fields(false)?),
            ("time", digits) if self.with_time_zone() => ("timetz", digits),
            ("timestamp", digits) if self.with_time_zone() => ("timestamptz", digits),
            other => other,
        };
        Ok(Some(built_in(name, modifiers, pos)))
    }

    fn with_time_zone(&mut self) -> bool {
        !self.eat_words(&["WITHOUT", "TIME", "ZONE"]) && self.eat_words(&["WITH", "TIME", "ZONE"])
    }

    fn named_type(&mut self) -> Result<TypeName> {
        let (pos, mut name) = (self.pos(), self.any_object_name()?);
        if matches!(name.parts.as_slice(), [schema, _] if schema.value == "pg_catalog") {
            name.parts.remove(0);
        }
        if let [only] = name.parts.as_mut_slice()
            && !only.quoted
        {
            only.value = canonical(&only.value).to_owned();
        }
        let modifiers = self.type_modifiers(name.last().as_str())?;
        Ok(TypeName { name, modifiers, array_depth: 0, is_searched: false, pos })
    }

    /// Parses the optional `(n)` or `(precision, scale)` of the type `name`.
    fn type_modifiers(&mut self, name: &str) -> Result<TypeModifiers> {
        if !self.at(Token::LParen) {
            return Ok(TypeModifiers::None);
        }
        self.in_parens(|cursor| {
            let first = cursor.type_modifier()?;
            Ok(match name {
                _ if cursor.eat(Token::Comma) => {
                    TypeModifiers::Precision(first, Some(cursor.integer()?))
                }
                "numeric" => TypeModifiers::Precision(first, None),
                "timestamp" | "timestamptz" | "time" | "timetz" | "interval" => {
                    TypeModifiers::FractionalSeconds(first)
                }
                _ => TypeModifiers::Length(first),
            })
        })
    }

    fn type_modifier(&mut self) -> Result<u64> {
        let number = self.attempt(|cursor| cursor.setting_text().ok()?.parse().ok());
        number.map_or_else(|| self.syntax_here(), Ok)
    }

    fn is_interval_field_at(&self, offset: usize, is_literal: bool) -> bool {
        let word = self.lexeme(offset);
        word.is_any(&INTERVAL_FIELDS)
            || is_literal && !self.is_postgres() && LITERAL_UNITS.split(' ').any(|it| word.is(it))
    }

    /// Parses `field [TO field] [(digits)]` if it is next.
    fn interval_fields(&mut self, is_literal: bool) -> Result<TypeModifiers> {
        let digits = |cursor: &mut Self| {
            cursor.at(Token::LParen).then(|| cursor.in_parens(Self::type_modifier)).transpose()
        };
        if !self.is_interval_field_at(0, is_literal) {
            return Ok(TypeModifiers::None);
        }
        let (first, first_digits) = (self.word_text()?, digits(self)?);
        if !self.eat_word("TO") {
            return Ok(TypeModifiers::IntervalFields(first, first_digits));
        }
        if !self.is_interval_field_at(0, is_literal) {
            return self.syntax_here();
        }
        let fields = format!("{first} to {}", self.word_text()?);
        Ok(TypeModifiers::IntervalFields(fields, digits(self)?))
    }
}

pub(super) fn built_in(name: &str, modifiers: TypeModifiers, pos: Pos) -> TypeName {
    let name = ObjectName::unqualified(Ident { pos, ..Ident::synthetic(name) });
    TypeName { name, modifiers, array_depth: 0, is_searched: false, pos }
}

fn fraction(digits: Option<u64>) -> TypeModifiers {
    digits.map_or(TypeModifiers::None, TypeModifiers::FractionalSeconds)
}

/// Resolves the aliases of built-in types that are also valid after `pg_catalog`.
fn canonical(name: &str) -> &str {
    match name {
        "string" => "text",
        "bytes" | "blob" => "bytea",
        "bigserial" => "serial8",
        "smallserial" => "serial2",
        "decimal" | "dec" => "numeric",
        "int64" => "int8",
        "boolean" => "bool",
        other => other,
    }
}
