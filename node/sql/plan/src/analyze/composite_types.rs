//! Analysis of the values of composite types: their conversion from records, their literals,
//! assignments to their fields, and `json_populate_record`.

use crdb_sql_catalog::ColumnDesc;
use crdb_sql_expr::func::json::records::{POPULATE_RECORD, POPULATE_RECORDS};
use crdb_sql_expr::{Binding, FuncRef, SrfKind};
use crdb_sqlfront::ast;
use crdb_value::cast::{CastContext, undefined_cast_error};
use crdb_value::datetime::parse_zone;
use crdb_value::enums::EnumCatalog as _;
use crdb_value::{
    Datum, Fields, FormatSettings, Result, Semantics, SqlError, SqlState, SqlType, TypeSpec,
};

use super::Analyzer;
use super::call::{function_name, needless_definitions_error, undefined};
use super::enums::is_row_type;
use super::names::{NamedRelation, lookup_table};
use super::raw::{Raw, SharedOperands, Typed, Unplanned};
use super::scope::{Clause, Scope};
use super::wildcards::has_wildcard;
use crate::logical::scalar::is_relative_time;
use crate::physical::Derivation;

/// Returns the type of the JSON argument and whether the result is a set, if the name is that of
/// `json_populate_record` or one of its relatives.
fn populator(name: &str) -> Option<(SqlType, bool)> {
    Some(match name {
        "json_populate_record" => (SqlType::Json, false),
        "jsonb_populate_record" => (SqlType::Jsonb, false),
        "json_populate_recordset" => (SqlType::Json, true),
        "jsonb_populate_recordset" => (SqlType::Jsonb, true),
        _ => return None,
    })
}

fn first_argument(call: &ast::FunctionCall) -> Option<&ast::Expr> {
    if let ast::FunctionArgs::List(args) = &call.args { args.first() } else { None }
}

/// Whether a type name is `record` or its array, which only a cast may name.
pub(super) fn is_record_type(ty: &ast::TypeName) -> bool {
    function_name(&ty.name) == "record" && ty.modifiers == ast::TypeModifiers::None
}

/// Casts a value to `record` or its array. A row keeps its own type.
pub(super) fn cast_to_record(value: Typed, ty: &ast::TypeName) -> Result<Typed> {
    let (from, is_array) = (value.ty(), ty.array_depth > 0);
    let to = if is_array { SqlType::Array(&SqlType::Record) } else { SqlType::Record };
    match value.expr {
        _ if from == to || from.is_row() && !is_array => Ok(value),
        Raw::Const(Datum::Null) if from == SqlType::Unknown => Ok(Typed::new(value.expr, to)),
        _ if from == SqlType::Unknown
            || from.is_string()
            || is_array && from.element().is_row() =>
        {
            Err(SqlError::unsupported(format!("a cast of {from} to {to}")).with_position(ty.pos.0))
        }
        _ => Err(undefined_cast_error(from, to).with_position(ty.pos.0)),
    }
}

/// Returns a key of GROUP BY without the cast by which the parser keeps `ROW(...)` whole, because a
/// user's type may have the name `record`.
pub(super) fn without_record_cast(key: &ast::Expr) -> &ast::Expr {
    match key {
        ast::Expr::Cast { expr, ty, .. }
            if matches!(**expr, ast::Expr::Row(..))
                && is_record_type(ty)
                && ty.array_depth == 0
                && !ty.is_searched =>
        {
            expr
        }
        _ => key,
    }
}

/// Whether an expression is `NULL::record`.
fn is_null_record(e: &ast::Expr) -> bool {
    let ast::Expr::Cast { expr, ty, .. } = e else { return false };
    matches!(**expr, ast::Expr::Literal(ast::Literal::Null, _))
        && ty.array_depth == 0
        && function_name(&ty.name) == "record"
}

/// Whether a call is one of `json_populate_record` or a relative on `ROW(...)` or `NULL::record`.
/// The analyzed type does not tell, because a table's row is a `record` too.
pub(super) fn populates_anonymous_record(call: &ast::FunctionCall) -> bool {
    let is_anonymous = |it: &ast::Expr| matches!(it, ast::Expr::Row(..)) || is_null_record(it);
    first_argument(call).is_some_and(is_anonymous)
        && populator(&function_name(&call.name)).is_some()
}

/// Fails unless the fields of the record that a call populates have the types of the columns that
/// the query defines. Their names may differ.
fn check_definitions(call: &ast::FunctionCall, fields: &Fields, defined: &Fields) -> Result<()> {
    use SqlType::{Bit, Bpchar, Cidr, Inet, Int4, Text, Varbit, Varchar};
    use ast::Literal::{Null, String};
    let mismatch = || {
        let message = "function return row and query-specified return row do not match";
        Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
    };
    // In PostgreSQL, such a field keeps the type `unknown`, which no column can have.
    let is_untyped = |it: &ast::Expr| matches!(it, ast::Expr::Literal(Null | String(_), _));
    let has_untyped = match first_argument(call) {
        Some(ast::Expr::Row(items, _)) => items.iter().any(is_untyped),
        _ => false,
    };
    if has_untyped || fields.len() != defined.len() {
        return mismatch();
    }
    for ((_, field), (_, column)) in fields.iter().zip(defined.iter()) {
        let is_same = match (field.ty, column.ty) {
            (from, to) if from == to => true,
            (Text | Varchar, Text | Varchar) => true,
            // PostgreSQL also relabels these without a conversion.
            (Text | Varchar, Bpchar) | (Cidr, Inet) | (Bit | Varbit, Bit | Varbit) => false,
            (from, to) if to.is_oid() && (from.is_oid() || from == Int4) => false,
            _ => return mismatch(),
        };
        if column.domain != 0 && column.domain != field.domain {
            return mismatch();
        }
        if !is_same || column.typmod >= 0 && column.typmod != field.typmod {
            let feature = "a column definition with another type than the record's field";
            return Err(SqlError::unsupported(feature).with_hint("Cast the field."));
        }
    }
    Ok(())
}

/// Casts between a composite type and a record that has the same fields.
fn retyped(value: Raw, from: SqlType, to: SqlType) -> Raw {
    let (expr, to) = (Box::new(value), TypeSpec::plain(to));
    Raw::Cast { expr, from, to, explicit: false, semantics: Semantics::default() }
}

impl Analyzer<'_> {
    /// Returns the names and types of the fields of a composite type or of a record.
    pub(super) fn row_fields(&self, spec: TypeSpec) -> Result<Fields> {
        let fields = match spec.ty {
            SqlType::Composite(ty) => self.snapshot.composite_fields(ty.oid()),
            SqlType::Record => {
                usize::try_from(spec.typmod).ok().and_then(|at| self.records.get(at)).cloned()
            }
            other => {
                let message = format!("type {other} is not composite");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        };
        fields.ok_or_else(|| {
            SqlError::unsupported("field access on a record from a function, CASE or UNION")
        })
    }

    /// Analyzes an expression that is about to be cast or assigned to the type `to`. The literals
    /// and parameters of a row constructor take the types of its fields.
    pub(super) fn expr_for(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        (to, context): (SqlType, CastContext),
        clause: Clause,
    ) -> Result<Typed> {
        let items = match (e, to) {
            (ast::Expr::Row(items, _), SqlType::Composite(_)) if !has_wildcard(items) => items,
            _ => return self.expr(scope, e, clause),
        };
        let (fields, mut values) = (self.row_fields(TypeSpec::plain(to))?, Vec::new());
        for (at, item) in items.iter().enumerate() {
            let ty = fields.get(at).map_or(SqlType::Unknown, |(_, it)| it.ty);
            values.push(self.expr_for(scope, item, (ty, context), clause)?);
        }
        Ok(Typed::new(self.composite_of(values, to, context)?, to))
    }

    /// Builds a value of the composite type `to` from one value for each field.
    fn composite_of(
        &mut self,
        values: Vec<Typed>,
        to: SqlType,
        context: CastContext,
    ) -> Result<Raw> {
        let fields = self.row_fields(TypeSpec::plain(to))?;
        let error = |detail: String| undefined_cast_error(SqlType::Record, to).with_detail(detail);
        if values.len() != fields.len() {
            let amount = if values.len() < fields.len() { "few" } else { "many" };
            return Err(error(format!("Input has too {amount} columns.")));
        }
        let mut converted = Vec::with_capacity(values.len());
        for (number, (value, (_, spec))) in (1..).zip(values.into_iter().zip(fields.iter())) {
            let from = value.ty();
            converted.push(self.coerce(value, *spec, context).map_err(|it| match it.code {
                SqlState::DATATYPE_MISMATCH | SqlState::CANNOT_COERCE => {
                    error(format!("Cannot cast type {from} to {} in column {number}.", spec.ty))
                }
                _ => it,
            })?);
        }
        Ok(retyped(Raw::Record(fields, converted), SqlType::Record, to))
    }

    /// Converts a record to the composite type `to`, field by field.
    pub(super) fn record_as(
        &mut self,
        record: Typed,
        to: SqlType,
        context: CastContext,
    ) -> Result<Raw> {
        if record.ty() != SqlType::Record || !to.is_row() {
            let error = undefined_cast_error(record.ty(), to);
            return Err(match context {
                CastContext::Explicit => error,
                _ => SqlError::new(SqlState::DATATYPE_MISMATCH, &error.message),
            });
        }
        if let Raw::Record(..) = record.expr {
            // The constructor has made text of its untyped literals.
            let untyped = |(_, it): (String, Typed)| match (&it.expr, it.ty()) {
                (Raw::Const(_), SqlType::Text) => Typed::new(it.expr, SqlType::Unknown),
                _ => it,
            };
            let values = self.fields(record)?.into_iter().map(untyped).collect();
            return self.composite_of(values, to, context);
        }
        let mut shared = SharedOperands::default();
        let record = shared.add(record);
        let (left, right) = (Box::new(record.expr.clone()), Box::new(Raw::Const(Datum::Null)));
        let branches =
            vec![(Raw::Distinct { left, right, negated: true }, Raw::Const(Datum::Null))];
        let values = self.fields(record)?.into_iter().map(|(_, it)| it).collect();
        let otherwise = Box::new(self.composite_of(values, to, context)?);
        Ok(shared.around(Raw::Case { branches, otherwise }))
    }

    /// Turns two operands into records if they are rows of different types.
    pub(super) fn as_records(&mut self, left: Typed, right: Typed) -> Result<(Typed, Typed)> {
        if !left.ty().is_row() || !right.ty().is_row() || left.ty() == right.ty() {
            return Ok((left, right));
        }
        let mut as_record = |it: Typed| -> Result<Typed> {
            let (from, fields) = (it.ty(), self.row_fields(it.spec)?);
            let is_record = from == SqlType::Record;
            let expr = if is_record { it.expr } else { retyped(it.expr, from, SqlType::Record) };
            Ok(Typed { expr, spec: self.record_type(&fields), ..it })
        };
        Ok((as_record(left)?, as_record(right)?))
    }

    /// Reads a literal of a composite type or of an array of one. A stored query keeps its text.
    pub(super) fn composite_literal(&self, text: &str, to: SqlType) -> Result<Datum> {
        let enums = self.snapshot.type_desc(to).map(|it| self.snapshot.input_catalog(it));
        let format = FormatSettings { enums, ..self.format().into_owned() };
        let value = Datum::decode_text(to, text, &format)?;
        let differs = |other: FormatSettings| {
            Datum::decode_text(to, text, &other).is_ok_and(|it| it != value)
        };
        let later = format.now_micros.saturating_add(2 * crdb_value::civil::DAY + 1_000_000);
        let is_unstable = is_relative_time(text)
            && differs(FormatSettings { now_micros: later, ..format.clone() })
            || self.bindings.is_some()
                && ["+01:23", "-01:23"]
                    .into_iter()
                    .flat_map(parse_zone)
                    .any(|zone| differs(FormatSettings { zone, ..format.clone() }));
        if is_unstable {
            return Err(SqlError::unsupported(
                "a composite literal that depends on the time or its zone",
            )
            .with_hint("Use ROW(...)."));
        }
        Ok(value)
    }

    /// Returns the value of `whole` after `SET whole.path = value`.
    pub(super) fn assign_field(
        &mut self,
        scope: &mut Scope,
        whole: Typed,
        (path, value): (&[ast::Ident], &ast::Expr),
    ) -> Result<Typed> {
        let ty = whole.ty();
        let Some((name, rest)) = path.split_first() else {
            if let ast::Expr::Default(pos) = value {
                return Err(SqlError::unsupported("DEFAULT for a field").with_position(pos.0));
            }
            let wanted = (ty, CastContext::Assignment);
            let value = self.expr_for(scope, value, wanted, Clause::Plain("UPDATE"))?;
            let expr = self.coerce(value, whole.spec, CastContext::Assignment)?;
            return Ok(Typed::of(expr, whole.spec));
        };
        let error = |code, why: &str| {
            let message =
                format!("cannot assign to field \"{}\" because type {ty} {why}", name.value);
            SqlError::new(code, message).with_position(name.pos.0)
        };
        if !ty.is_row() {
            return Err(error(SqlState::DATATYPE_MISMATCH, "is not composite"));
        }
        let mut fields = self.fields(whole)?;
        let found = fields.iter_mut().find(|(it, _)| *it == name.value);
        let (_, field) =
            found.ok_or_else(|| error(SqlState::UNDEFINED_COLUMN, "has no such column"))?;
        *field = self.assign_field(scope, field.clone(), (rest, value))?;
        let values = fields.into_iter().map(|(_, it)| it).collect();
        Ok(Typed::new(self.composite_of(values, ty, CastContext::Assignment)?, ty))
    }

    /// Analyzes the arguments of a call. The first one of `json_populate_record` and its relatives
    /// may be a NULL of a table's row type, or of `record`.
    pub(super) fn call_arguments(
        &mut self,
        scope: &mut Scope,
        (name, args): (&str, &[ast::Expr]),
        clause: Clause,
    ) -> Result<Vec<Typed>> {
        if let [first, rest @ ..] = args
            && is_null_record(first)
            && populator(name).is_some()
        {
            let base = Typed::new(Raw::Const(Datum::Null), SqlType::Record);
            return Ok([vec![base], self.exprs(scope, rest, clause)?].concat());
        }
        if let [ast::Expr::Cast { expr, ty, .. }, rest @ ..] = args
            && matches!(**expr, ast::Expr::Literal(ast::Literal::Null, _))
            && populator(name).is_some()
            // A stored text would have to follow the changes of the table.
            && self.bindings.is_none()
            && self.home.is_none()
            && !self.is_new_definition
            && ty.array_depth == 0
            && is_row_type(self.info, self.snapshot, ty)
            && let Ok(NamedRelation::Table(table, _)) = lookup_table(self.info, self.snapshot, &ty.name)
        {
            let columns = table.columns().iter().filter(|it| it.is_public() && !it.hidden);
            let field = |it: &ColumnDesc| {
                let collation = Derivation::of_stored(it.collation);
                (it.name.clone(), Typed { expr: Raw::Const(Datum::Null), spec: it.spec, collation })
            };
            let row = self.record(columns.map(field).collect())?;
            self.has_row_type = true;
            let base = Typed { expr: Raw::Const(Datum::Null), ..row };
            self.operands = self.operands.and(base.ty(), base.collation);
            return Ok([vec![base], self.exprs(scope, rest, clause)?].concat());
        }
        self.exprs(scope, args, clause)
    }

    /// Resolves a call of `json_populate_record` or a relative. Returns `None` for other functions.
    /// `defined` are the columns that the query defines for its result.
    pub(super) fn populate_call(
        &mut self,
        call: &ast::FunctionCall,
        args: &[Typed],
        defined: Option<&Fields>,
    ) -> Result<Option<Typed>> {
        let name = function_name(&call.name);
        let Some((json, is_set)) = populator(&name) else { return Ok(None) };
        self.gate(&name)?;
        if call.is_variadic || !call.names.is_empty() {
            return Err(SqlError::unsupported(format!("this form of a call of {name}")));
        }
        let json = if self.dialect.rules().has_json_type { json } else { SqlType::Jsonb };
        let is_of = |arg: &Typed, ty| [ty, SqlType::Unknown].contains(&arg.ty());
        let (base, source) = match args {
            [base, source] if is_of(source, json) => (base, source),
            // PostgreSQL ignores its third argument.
            [base, source, flag]
                if !name.starts_with("jsonb")
                    && is_of(source, json)
                    && is_of(flag, SqlType::Bool) =>
            {
                (base, source)
            }
            _ => return Err(undefined(&name, &Vec::from_iter(args.iter().map(Typed::ty)))),
        };
        if defined.is_some() && ![SqlType::Record, SqlType::Unknown].contains(&base.ty()) {
            return Err(needless_definitions_error());
        }
        if !base.ty().is_row() {
            let message = format!("first argument of {name} must be a row type");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let (spec, fields) = match defined {
            Some(defined) => {
                let fields = self.populated_fields(call, base, defined)?;
                (self.record_type(defined), Some(fields))
            }
            None => (base.spec, Some(self.row_fields(base.spec)?)),
        };
        let operands = vec![base.expr.clone(), self.coerce_implicit(source.clone(), json)?];
        let binding =
            Binding { result: spec.ty, fields, semantics: self.semantics(), ..Binding::NONE };
        let function = if is_set { &POPULATE_RECORDS } else { &POPULATE_RECORD };
        let mut expr = Raw::Call(FuncRef::bound(function, binding), operands);
        if is_set {
            expr = Raw::Unplanned(Unplanned::Set(SrfKind::Unnest), vec![expr]);
        }
        Ok(Some(Typed::of(self.with_domain_checks(expr, spec)?, spec)))
    }

    /// Returns the fields whose names select the JSON's members in a call with column definitions.
    /// They are those of the record `base`, unless that is NULL.
    fn populated_fields(
        &self,
        call: &ast::FunctionCall,
        base: &Typed,
        defined: &Fields,
    ) -> Result<Fields> {
        if !populates_anonymous_record(call) {
            let feature = "column definitions for a record other than ROW(...) or NULL::record";
            return Err(SqlError::unsupported(feature));
        }
        if matches!(base.expr, Raw::Const(Datum::Null)) {
            return Ok(Fields::clone(defined));
        }
        let fields = self.row_fields(base.spec)?;
        check_definitions(call, &fields, defined).map(|()| fields)
    }
}
