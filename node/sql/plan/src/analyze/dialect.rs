//! The dialect of the text that is being analyzed, and the marks that keep that of stored text.
//!
//! Invariant: a stored expression means the same in every session. Each operation that differs
//! between dialects is therefore chosen during the analysis, in the dialect of its text.

use std::borrow::Cow;

use crdb_settings::Dialect;
use crdb_sql_catalog::dialect_mark::{marked, split};
use crdb_sql_expr::func::{Origin, procs};
use crdb_sql_expr::semantics_of;
use crdb_sqlfront::ast::{self, BinaryOp};
use crdb_value::{FormatSettings, Result, Semantics, SqlType, TypeSpec};

use super::Analyzer;
use super::context::AnalysisContext;
use super::context::is_finalized;

/// Whether an expression has an operation whose result in release 0.1-10 may be wrong.
fn has_correction(e: &ast::Expr) -> bool {
    let mut found = false;
    e.clone().visit(&mut |part: &mut ast::Expr| {
        found |= match part {
            ast::Expr::Function(call) => procs::candidates(call.name.last().as_str())
                .iter()
                .any(|it| it.origin == Origin::Corrected),
            ast::Expr::Binary { op, .. } => {
                matches!(op, BinaryOp::ShiftLeft | BinaryOp::ShiftRight)
            }
            ast::Expr::Unary { op, .. } => *op == ast::UnaryOp::Abs,
            _ => false,
        };
    });
    found
}

/// Returns a session's expression with the mark that it needs to keep its meaning when stored. The
/// node's own expressions are copies of stored ones.
pub(super) fn with_mark(info: AnalysisContext<'_>, e: ast::Expr) -> ast::Expr {
    let dialect = match &e {
        _ if info.env.is_detached || split(&e).0.is_some() => None,
        ast::Expr::Column(_) => None,
        _ if info.env.dialect.rules().has_postgres_overloads => Some(info.env.dialect),
        _ => (is_finalized(info) && has_correction(&e)).then_some(Dialect::CockroachDb),
    };
    marked(e, dialect)
}

/// Like [`with_mark`], for an expression that is assigned to a column. A bare column needs the mark
/// too, because the cast of the assignment may depend on the dialect.
pub(super) fn with_assignment_mark(info: AnalysisContext<'_>, e: ast::Expr) -> ast::Expr {
    let is_marked = matches!(e, ast::Expr::Column(_))
        && !info.env.is_detached
        && info.env.dialect.rules().has_postgres_overloads;
    if is_marked { marked(e, Some(info.env.dialect)) } else { with_mark(info, e) }
}

/// Lists the forms in which a definition may have stored an expression.
pub(super) fn stored_forms(e: &ast::Expr) -> [ast::Expr; 3] {
    [None, Some(Dialect::CockroachDb), Some(Dialect::PostgreSql15)].map(|it| marked(e.clone(), it))
}

impl<'a> Analyzer<'a> {
    pub(super) fn semantics(&self) -> Semantics {
        semantics_of(self.dialect)
    }

    /// Whether operators and functions are chosen by PostgreSQL's rules.
    pub(super) fn has_postgres_overloads(&self) -> bool {
        self.dialect.rules().has_postgres_overloads
    }

    /// Returns the common type `ty` of some values, with their modifier if all have the same and
    /// the dialect keeps it.
    pub(super) fn common_spec(&self, ty: SqlType, all: &[TypeSpec]) -> TypeSpec {
        let is_shared = |spec: &&TypeSpec| spec.ty == ty && all.iter().all(|it| it == *spec);
        let shared = all.first().filter(is_shared).filter(|_| self.has_postgres_overloads());
        shared.copied().unwrap_or_else(|| TypeSpec::plain(ty))
    }

    /// Returns `ty` with the length or precision of `source`, if the dialect keeps it. Each of the
    /// two is the same scalar type or its array.
    pub(super) fn with_modifier_of(&self, source: TypeSpec, ty: SqlType) -> TypeSpec {
        let is_kept =
            self.has_postgres_overloads() && source.domain == 0 && ty.element() != SqlType::Record;
        TypeSpec::new(ty, if is_kept { source.typmod } else { -1 })
    }

    /// Returns the settings by which literals are read.
    pub(super) fn format(&self) -> Cow<'a, FormatSettings> {
        self.info.env.format.under(self.semantics())
    }

    /// Runs `analyze` in the dialect that the stored expression `e` is marked with, and gives it
    /// the expression without the mark. Without a mark, it keeps a released dialect.
    pub(super) fn as_stored<T>(
        &mut self,
        e: &ast::Expr,
        analyze: impl FnOnce(&mut Self, &ast::Expr) -> Result<T>,
    ) -> Result<T> {
        let ((mark, e), outer) = (split(e), (self.dialect, self.keeps_released_results));
        if mark.is_some() {
            self.gate("a dialect")?;
            self.keeps_released_results = false;
        }
        let released = Some(self.dialect).filter(|it| !it.rules().has_postgres_overloads);
        self.dialect = mark.or(released).unwrap_or_default();
        let analyzed = analyze(self, e);
        (self.dialect, self.keeps_released_results) = outer;
        analyzed
    }
}
