//! The mark by which a stored expression names the dialect in which it is analyzed.
//!
//! It has the form of a call, such as `crdb_internal.postgresql15(a + 1)`, and is written from
//! `Version::V0_2` on. An expression without one has the meaning that release 0.1-10 gave it.

use crdb_settings::{Dialect, Version};
use crdb_sqlfront::ast::{Expr, FunctionArgs, FunctionCall, Ident, ObjectName};
use crdb_value::system_names::CRDB_INTERNAL;

/// Returns the dialect that an expression is marked with, and the expression without the mark.
pub fn split(e: &Expr) -> (Option<Dialect>, &Expr) {
    if let Expr::Function(call) = e
        && let ([schema, name], FunctionArgs::List(args)) = (&*call.name.parts, &call.args)
        && let (CRDB_INTERNAL, Some(dialect), [inner]) =
            (schema.as_str(), Dialect::named(name.as_str()), &**args)
    {
        return (Some(dialect), inner);
    }
    (None, e)
}

/// Returns the dialect that a stored expression is marked with, or else a released one.
pub fn dialect_of(stored: &str) -> Dialect {
    let parsed = stored.contains(CRDB_INTERNAL).then(|| crdb_sqlfront::parse_expression(stored));
    parsed.and_then(|e| split(&e.ok()?).0).unwrap_or(Dialect::CockroachDb)
}

/// Marks an expression with a dialect, if there is one.
pub fn marked(e: Expr, dialect: Option<Dialect>) -> Expr {
    let Some(dialect) = dialect else { return e };
    let parts =
        [CRDB_INTERNAL, dialect.name()].map(|it| Ident { pos: e.pos(), ..Ident::synthetic(it) });
    Expr::Function(Box::new(FunctionCall::new(
        ObjectName { parts: parts.into() },
        FunctionArgs::List(vec![e]),
    )))
}

/// Parses a stored expression for the catalogs of a dialect. PostgreSQL has to read those of its
/// own form, so only the others keep a mark, and only that of a dialect with other expressions.
pub(crate) fn parse_shown(stored: &str, reader: Dialect) -> Option<Expr> {
    let mut e = crdb_sqlfront::parse_expression(stored).ok()?;
    e.visit(&mut |part: &mut Expr| {
        if let (Some(dialect), inner) = split(part)
            && (reader.rules().has_postgres_catalogs || !dialect.rules().has_postgres_overloads)
        {
            *part = inner.clone();
        }
    });
    Some(e)
}

/// A dialect in the fields of a descriptor: whether it is `postgresql`, and the name of a dialect
/// that is newer than release 0.1-10.
pub struct StoredDialect(pub bool, pub String);

impl StoredDialect {
    pub fn of(dialect: Dialect) -> Self {
        let is_new = dialect.rules().since >= Version::V0_2;
        Self(dialect == Dialect::PostgreSql, if is_new { dialect.name() } else { "" }.to_owned())
    }

    pub fn dialect(&self) -> Dialect {
        Dialect::named(&self.1).unwrap_or(if self.0 {
            Dialect::PostgreSql
        } else {
            Dialect::CockroachDb
        })
    }
}
