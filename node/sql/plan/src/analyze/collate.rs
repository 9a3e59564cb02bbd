//! The derivation of collations, and the operations that depend on them.
//!
//! An expression has the combined collation of its operands, unless its analysis says otherwise.
//! An ordering under a language's collation becomes one of sort keys, so that nothing after the
//! analysis has to know about collations.

use crdb_sql_catalog::collation::{self, is_collatable, is_language};
use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::func::collate::{FROM_SORT_KEY, INITCAP, LOWER, SORT_KEY, UPPER};
use crdb_sql_expr::func::{Builtin, Source};
use crdb_sql_expr::{Binding, CmpOp, Expr, FuncRef};
use crdb_sqlfront::ast;
use crdb_value::system_names::DEFAULT_COLLATION;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::context::AnalysisContext;
use super::operands::Operands;
use super::raw::{Raw, Typed};
use super::scope::{Clause, Scope};
use crate::physical::{Column, Derivation};

/// The functions that compare strings for equality or match them, and so need a collation.
const MATCHING: &str = "array_position array_positions array_remove array_replace position \
    regexp_count regexp_instr regexp_like regexp_match regexp_matches regexp_replace \
    regexp_split_to_array regexp_split_to_table regexp_substr replace split_part starts_with \
    string_to_array string_to_table strpos";

const HINT: &str = "Use the COLLATE clause to set the collation explicitly.";

/// The conversion of values to sort keys under a language's collation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SortKeys {
    oid: u32,
    /// The type of the values.
    ty: SqlType,
}

impl SortKeys {
    pub(super) fn key_type(self) -> SqlType {
        if self.ty == self.ty.element() { SqlType::Bytea } else { SqlType::Array(&SqlType::Bytea) }
    }

    fn key_of<U>(self, value: Expr<U>) -> Expr<U> {
        let function = FuncRef::bound(&SORT_KEY, Binding { args: vec![self.ty], ..Binding::NONE });
        Expr::Call(function, vec![value, Expr::Const(Datum::Oid(self.oid))])
    }

    fn value_of(self, key: Raw) -> Raw {
        let binding = Binding { result: self.ty, ..Binding::NONE };
        Raw::Call(FuncRef::bound(&FROM_SORT_KEY, binding), vec![key])
    }
}

/// Returns the expression to order `value` by: its sort key, if it needs one.
pub(super) fn ordered<U>(keys: Option<SortKeys>, value: Expr<U>) -> Expr<U> {
    match keys {
        Some(keys) => keys.key_of(value),
        None => value,
    }
}

/// Replaces the first operand of `min` or `max` with its sort key.
pub(super) fn key_first(keys: SortKeys, operands: &mut [Raw]) {
    if let Some(first) = operands.first_mut() {
        *first = keys.key_of(std::mem::replace(first, Raw::Const(Datum::Null)));
    }
}

/// Reads the value back from the result of `min` or `max`, if that is a sort key.
pub(super) fn keys_to_values(keys: Option<SortKeys>, result: Typed) -> Typed {
    match keys {
        Some(keys) => Typed::new(keys.value_of(result.expr), keys.ty),
        None => result,
    }
}

/// Returns the call of a case mapping under a collation.
pub(super) fn in_case(function: &'static Builtin, oid: u32, value: Raw) -> Raw {
    Raw::Call(FuncRef::new(function), vec![value, Raw::Const(Datum::Oid(oid))])
}

pub(super) fn has_sort_key<U>(e: &Expr<U>) -> bool {
    e.any(&mut |it| matches!(it, Expr::Call(function, _) if std::ptr::eq(function.0, &SORT_KEY)))
}

/// Returns the error for an order that would be stored.
pub(super) fn stored_order_error(place: &str) -> SqlError {
    SqlError::unsupported(format!("the order of a language's collation in {place}"))
        .with_detail("That order can change with a new release.")
        .with_hint("Use COLLATE \"C\".")
}

fn untracked_error() -> SqlError {
    SqlError::unsupported("the collation of a language inside a record")
        .with_hint("Name the fields one by one, or use COLLATE.")
}

fn indeterminate_error(what: &str) -> SqlError {
    let message = format!("could not determine which collation to use for {what}");
    SqlError::new(SqlState::INDETERMINATE_COLLATION, message).with_hint(HINT)
}

/// Returns the collation to store for the column `name` that a query defines. The dialects without
/// PostgreSQL's overloads keep only that of a language.
pub(super) fn stored_collation(
    info: AnalysisContext<'_>,
    name: &str,
    column: &Column,
) -> Result<Option<u32>> {
    let keeps_all = info.env.dialect.rules().has_postgres_overloads;
    let is_name = column.ty.element() == SqlType::Name;
    match column.collation.of_output() {
        Derivation::DefaultOfName if keeps_all && is_name => Ok(Some(DEFAULT_COLLATION)),
        Derivation::FromName if keeps_all && !is_name => Ok(Some(collation::C_COLLATION)),
        Derivation::Missing => Err(indeterminate_error(&format!("column \"{name}\""))),
        Derivation::Untracked if is_collatable(column.ty) => Err(untracked_error()),
        known => Ok(known.oid().filter(|it| keeps_all || is_language(*it))),
    }
}

impl Analyzer<'_> {
    /// Analyzes `e` with `analyze`, and derives its collation.
    pub(super) fn deriving(
        &mut self,
        e: &ast::Expr,
        analyze: impl FnOnce(&mut Self) -> Result<Typed>,
    ) -> Result<Typed> {
        use ast::Expr::{ArraySubquery, Case, Collate, Column, Field, Row, Subquery};
        let outer = std::mem::replace(&mut self.operands, Operands::NONE);
        let typed = analyze(self);
        let mut operands = std::mem::replace(&mut self.operands, outer);
        let mut typed = typed?;
        if matches!(e, Case { otherwise: None, .. }) && typed.ty() == SqlType::Name {
            // The implied `ELSE NULL` is an operand too.
            operands = operands.and(SqlType::Unknown, Derivation::Default);
        }
        if !matches!(
            e,
            Column(_) | Collate { .. } | Subquery(..) | ArraySubquery(..) | Field { .. } | Row(..)
        ) {
            typed.collation = self
                .result_collation(operands, typed.ty())
                .map_err(|it| it.with_position(e.pos().0))?;
        }
        self.operands = outer.and(typed.ty(), typed.collation);
        Ok(typed)
    }

    /// Returns the collation of a result of type `ty`.
    pub(super) fn result_collation(&self, operands: Operands, ty: SqlType) -> Result<Derivation> {
        let collation = self.checked(operands.input(ty))?;
        Ok(if collation == Derivation::Missing { Derivation::Default } else { collation })
    }

    /// Fails for two explicit collations. In the released dialects, byte orders never conflict.
    pub(super) fn checked(&self, collation: Derivation) -> Result<Derivation> {
        let is_strict = || collation.has_language() || self.has_postgres_overloads();
        match collation {
            Derivation::Conflict(a, _) if !is_strict() => Ok(Derivation::Implicit(a)),
            Derivation::Mismatch(a, _) if !is_strict() => Ok(Derivation::Explicit(a)),
            Derivation::Mismatch(..) => collation.mismatch_error().map_or(Ok(collation), Err),
            _ => Ok(collation),
        }
    }

    /// Analyzes `e COLLATE name`.
    pub(super) fn collate(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        name: &ast::ObjectName,
        clause: Clause,
    ) -> Result<Typed> {
        let oid = collation::find(name)?;
        let typed = self.expr(scope, e, clause)?;
        if is_language(oid) {
            self.gate("the collation of a language")?;
        }
        match is_collatable(typed.ty()) {
            true => Ok(Typed { collation: Derivation::Explicit(oid), ..typed }),
            false if !is_language(oid) && !self.has_postgres_overloads() => Ok(typed),
            false => Err(collation::not_collatable_error(typed.ty(), name)),
        }
    }

    /// Fails unless the collation for `what` is known, even if that only tests for equality.
    pub(super) fn determinate(&self, collation: Derivation, what: &str) -> Result<Derivation> {
        match self.checked(collation)? {
            Derivation::Conflict(..) | Derivation::Missing => Err(indeterminate_error(what)),
            known => Ok(known),
        }
    }

    /// Fails for a key of ORDER BY, GROUP BY, DISTINCT or a set operation with two collations.
    pub(super) fn check_key(&self, collation: Derivation) -> Result<()> {
        match collation.mismatch_error() {
            Some(error) => Err(error.with_hint(HINT)),
            None => self.determinate(collation, "string comparison").map(drop),
        }
    }

    /// Fails if the recursive term of the query `name` would change the collation of a column.
    pub(super) fn check_recursive_collations(
        &self,
        name: &str,
        first: &[Column],
        step: &[Column],
    ) -> Result<()> {
        for ((first, later), nth) in first.iter().zip(step).zip(1..) {
            let operands = Operands::NONE.and(first.ty, first.collation);
            let overall = self.checked(operands.and(later.ty, later.collation).input(first.ty))?;
            let is_strict = overall.has_language() || self.has_postgres_overloads();
            let [own, all] = [first.collation, overall].map(|it| it.of_output().ignoring_names());
            // A string that has "C" from a name agrees with one that has it from a column.
            let is_c = |it| it == Derivation::Implicit(collation::C_COLLATION);
            let given = Operands::NONE.and(first.ty, first.collation).strings();
            if !is_strict || all == own || is_c(all) && given == Derivation::FromName {
                continue;
            }
            if overall == Derivation::Untracked {
                return Err(untracked_error());
            }
            let message = format!(
                "recursive query \"{name}\" column {nth} has another collation in its \
                 non-recursive term than overall"
            );
            return Err(SqlError::new(SqlState::COLLATION_MISMATCH, message).with_hint(
                "Use the COLLATE clause to set the collation of the non-recursive term.",
            ));
        }
        Ok(())
    }

    /// Returns the sort keys that order values of type `ty`, unless their bytes do.
    pub(super) fn sort_keys(&self, collation: Derivation, ty: SqlType) -> Result<Option<SortKeys>> {
        match self.determinate(collation, "string comparison")? {
            Derivation::Untracked => Err(untracked_error()),
            known => Ok(known.oid().filter(|it| is_language(*it)).map(|oid| SortKeys { oid, ty })),
        }
    }

    /// Like [`Self::sort_keys`], for a key of ORDER BY.
    pub(super) fn order_keys(
        &self,
        collation: Derivation,
        ty: SqlType,
    ) -> Result<Option<SortKeys>> {
        self.check_key(collation)?;
        self.sort_keys(collation, ty)
    }

    /// Like [`Self::sort_keys`], for the operands of a comparison in the type `ty`.
    pub(super) fn comparison_keys(
        &self,
        op: CmpOp,
        operands: Operands,
        ty: SqlType,
    ) -> Result<Option<SortKeys>> {
        let collation = operands.input(ty);
        match op {
            CmpOp::Eq | CmpOp::NotEq => {
                self.determinate(collation, "string comparison").map(|_| None)
            }
            _ => self.sort_keys(collation, ty),
        }
    }

    /// Like [`Self::sort_keys`], for the argument of an aggregate that chooses by order.
    pub(super) fn extremum_keys(
        &self,
        kind: AggKind,
        operands: Operands,
        ty: SqlType,
    ) -> Result<Option<SortKeys>> {
        match kind {
            AggKind::Min(_) | AggKind::Max(_) => self.sort_keys(operands.input(ty), ty),
            _ => Ok(None),
        }
    }

    /// Returns the collation that maps the case for `what`, unless the default's mapping applies.
    pub(super) fn case_collation(&self, operands: Operands, what: &str) -> Result<Option<u32>> {
        match self.determinate(operands.strings(), what)? {
            Derivation::Untracked => Err(untracked_error()),
            Derivation::FromName if self.has_postgres_overloads() => {
                Ok(Some(collation::C_COLLATION))
            }
            known => Ok(known.oid().filter(|it| is_language(*it) || self.has_postgres_overloads())),
        }
    }

    /// Checks the collation of an operator on patterns. If it maps the case for ILIKE, returns the
    /// operator that matches the lower cases, and the collation.
    pub(super) fn pattern_collation(
        &self,
        name: &str,
        operands: Operands,
    ) -> Result<Option<(&'static str, u32)>> {
        let exact = match name {
            "~~*" => "~~",
            "!~~*" => "!~~",
            "~~" | "!~~" => return self.checked(operands.strings()).map(|_| None),
            _ => return self.determinate(operands.strings(), "regular expression").map(|_| None),
        };
        Ok(self.ilike_collation(operands)?.map(|oid| (exact, oid)))
    }

    /// Returns the collation whose lower cases ILIKE matches, unless it uses case folding.
    pub(super) fn ilike_collation(&self, operands: Operands) -> Result<Option<u32>> {
        let default = self.has_postgres_overloads().then_some(DEFAULT_COLLATION);
        Ok(self.case_collation(operands, "ILIKE")?.or(default))
    }

    /// Returns the lower case of a text. Under the default collation that is a plain call of
    /// `lower`, which a scan program may contain.
    pub(super) fn lower_case(&mut self, oid: u32, text: Raw) -> Result<Raw> {
        if oid != DEFAULT_COLLATION {
            return Ok(in_case(&LOWER, oid, text));
        }
        let call = self.call_function("lower", vec![Typed::new(text, SqlType::Text)])?;
        Ok(self.fold(call).expr)
    }

    /// Whether the pattern operator `name` matches a regular expression under a collation of bytes.
    pub(super) fn matches_ascii(&self, name: &str, operands: Operands) -> Result<bool> {
        if name.contains("~~") {
            return Ok(false);
        }
        Ok(self.case_collation(operands, "regular expression")?.is_some_and(|it| !is_language(it)))
    }

    /// Applies the collation of its `operands` to a call whose arguments have these types.
    pub(super) fn collated_call(
        &self,
        (name, call): (&str, Raw),
        operands: Operands,
        types: &[(Source, SqlType)],
    ) -> Result<Raw> {
        let is_plain = operands.strings() == Derivation::Default;
        let Some((_, ty)) = types.first().filter(|_| operands.has_language || !is_plain) else {
            return Ok(call);
        };
        let Raw::Call(function, mut args) = call else { return Ok(call) };
        self.checked(operands.strings())?;
        match name {
            "lower" | "upper" | "initcap" if *ty == SqlType::Text => {
                if let Some(oid) = self.case_collation(operands, &format!("{name}() function"))?
                    && let Some(text) = args.pop()
                {
                    let mapping = match name {
                        "lower" => &LOWER,
                        "upper" => &UPPER,
                        _ => &INITCAP,
                    };
                    return Ok(in_case(mapping, oid, text));
                }
            }
            "greatest" | "least" | "width_bucket" => {
                if let Some(keys) = self.sort_keys(operands.input(*ty), *ty)? {
                    if function.0.name != name {
                        return Err(SqlError::unsupported("VARIADIC with a language's collation"));
                    }
                    let args = args.into_iter().map(|it| keys.key_of(it)).collect();
                    let call = Raw::Call(function, args);
                    return Ok(if name == "width_bucket" { call } else { keys.value_of(call) });
                }
            }
            _ if MATCHING.split_whitespace().any(|it| it == name) => {
                self.determinate(operands.input(*ty), "string comparison")?;
            }
            _ => {}
        }
        Ok(Raw::Call(function, args))
    }
}
