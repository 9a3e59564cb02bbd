//! Type resolution: type names, common types and coercion.

use crdb_settings::Dialect;
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{
    Category, Datum, FormatSettings, Interval, Result, Semantics, SqlError, SqlState, SqlType,
    TypeSpec, interval,
};

use super::raw::{Raw, Typed};

/// The types of PostgreSQL that are not implemented.
const MISSING_TYPES: &str = "box box2d circle daterange geography geometry int4range int8range line lseg \
     money numrange path pg_lsn point polygon regconfig regrole tid tsquery tsrange tstzrange \
     tsvector xid xid8 xml";

/// Finds a built-in type by its name.
pub(super) fn built_in_type(name: &ast::Ident) -> Option<SqlType> {
    // Quoted, this is the one-byte type of `pg_catalog`. Unquoted, it is `char(1)`.
    if name.quoted && name.value == "char" {
        Some(SqlType::QChar)
    } else {
        SqlType::from_name(&name.value)
    }
}

/// Whether a name without a schema is that of a built-in type, even of an unimplemented one.
pub(super) fn is_catalog_type(name: &ast::ObjectName) -> bool {
    let [only] = name.parts.as_slice() else { return false };
    built_in_type(only).is_some() || MISSING_TYPES.split(' ').any(|it| it == only.value)
}

/// Resolves a type name with its modifiers. `user` is the user's type of that name, if any.
pub(super) fn type_spec(
    name: &ast::TypeName,
    dialect: Dialect,
    user: Option<SqlType>,
) -> Result<TypeSpec> {
    let last = name.name.last();
    let unknown = || {
        SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("type \"{}\" does not exist", super::display_name(&name.name)),
        )
        .with_position(name.pos.0)
    };
    let is_elsewhere =
        matches!(name.name.parts.as_slice(), [.., schema, _] if schema.value != "pg_catalog");
    let ty = match (user, last.as_str()) {
        (Some(ty), _) => ty,
        (_, known) if MISSING_TYPES.split(' ').any(|it| it == known) => {
            return Err(SqlError::unsupported(format!("type {known}"))
                .with_position(name.pos.0)
                .with_hint("Store such values as STRING or BYTES for now."));
        }
        _ if is_elsewhere && dialect.rules().has_postgres_overloads => return Err(unknown()),
        (_, "int" | "integer" | "serial") if dialect.rules().has_four_byte_int => SqlType::Int4,
        _ if dialect.rules().has_json_type => built_in_type(last).ok_or_else(unknown)?,
        _ => built_in_type(last).ok_or_else(unknown)?.json_as_jsonb(),
    };
    if user.is_some() && name.modifiers != ast::TypeModifiers::None {
        let message = format!("type modifier is not allowed for type \"{}\"", last.value);
        return Err(SqlError::syntax(message).with_position(name.pos.0));
    }
    let spec = with_modifiers(ty, name)?;
    match name.array_depth {
        0 => Ok(spec),
        // As in PostgreSQL, a type does not fix the number of dimensions.
        _ => spec.ty.array_of().map(|ty| TypeSpec { ty, ..spec }).ok_or_else(unknown),
    }
}

fn with_modifiers(ty: SqlType, name: &ast::TypeName) -> Result<TypeSpec> {
    let mut spec = TypeSpec::plain(ty);
    match name.modifiers {
        ast::TypeModifiers::None => {}
        ast::TypeModifiers::Length(length)
            if ty.is_string() || ty.category() == Category::BitString =>
        {
            let length = i32::try_from(length).ok().filter(|n| (1..=10_485_760).contains(n));
            let length = length.ok_or_else(|| {
                SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("length for type {ty} must be between 1 and 10485760"),
                )
            })?;
            spec = if ty.is_string() {
                TypeSpec::with_length(ty, length)
            } else {
                TypeSpec::new(ty, length)
            };
        }
        ast::TypeModifiers::Precision(precision, scale) if ty == SqlType::Numeric => {
            let range = |what: &str| {
                SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("NUMERIC {what} must be between 0 and 1000"),
                )
            };
            let precision = i32::try_from(precision).ok().filter(|p| (1..=1000).contains(p));
            let precision = precision.ok_or_else(|| range("precision"))?;
            if scale.is_some_and(|it| it.abs() <= 1000 && !(0..=precision.into()).contains(&it)) {
                return Err(SqlError::unsupported(
                    "a scale that is negative or above the precision",
                ));
            }
            let scale =
                i32::try_from(scale.unwrap_or(0)).ok().filter(|s| (0..=precision).contains(s));
            spec = TypeSpec::numeric(precision, scale.ok_or_else(|| range("scale"))?);
        }
        ast::TypeModifiers::FractionalSeconds(digits) => {
            spec = TypeSpec::with_fraction(ty, i32::try_from(digits).map_or(6, |it| it.min(6)));
        }
        ast::TypeModifiers::IntervalFields(ref fields, digits)
            if let Some(typmod) =
                interval::typmod(fields, digits.map(|it| it.try_into().unwrap_or(6))) =>
        {
            spec.typmod = typmod;
        }
        ast::TypeModifiers::Length(_)
        | ast::TypeModifiers::Precision(..)
        | ast::TypeModifiers::IntervalFields(..) => {
            return Err(SqlError::unsupported(format!("a modifier of type {ty}"))
                .with_position(name.pos.0)
                .with_hint("Leave the modifier out."));
        }
    }
    Ok(spec)
}

/// Returns the error for a parameter whose type nothing determines.
pub(super) fn undetermined_error(index: usize) -> SqlError {
    let message = format!("could not determine data type of parameter ${}", index + 1);
    SqlError::new(SqlState::INDETERMINATE_DATATYPE, message)
}

/// Whether the values of a type can have constraints.
pub(super) fn may_have_constraints(spec: TypeSpec) -> bool {
    spec.domain != 0 || matches!(spec.ty.element(), SqlType::Composite(_))
}

/// Fails if values of a type cannot be compared. `kind` is that of the missing operator.
pub(super) fn check_ordered(ty: SqlType, kind: &str) -> Result<()> {
    if ty.has_order() {
        return Ok(());
    }
    let message = format!("could not identify an {kind} operator for type {ty}");
    Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
        .with_hint("Cast the value to jsonb or text."))
}

/// Whether the text of a value, or of an array's elements, can mean another value in another
/// session.
pub(super) fn has_session_input(ty: SqlType) -> bool {
    match ty {
        SqlType::Array(elem) => has_session_input(*elem),
        _ => ty == SqlType::Regclass || ty.category() == Category::DateTime,
    }
}

/// Whether a literal's meaning depends on the session or the time.
fn is_session_dependent(ty: SqlType, text: &str) -> bool {
    match ty {
        SqlType::TimestampTz | SqlType::TimeTz | SqlType::Regclass => true,
        SqlType::Date | SqlType::Time | SqlType::Timestamp => {
            !text.trim_start().starts_with(|c: char| c.is_ascii_digit())
        }
        SqlType::Array(elem) => is_session_dependent(*elem, ""),
        _ => false,
    }
}

/// Whether the cast is a no-op, because both types have the same representation.
fn is_binary_coercible(from: SqlType, to: SqlType) -> bool {
    let plain = |ty: SqlType| matches!(ty, SqlType::Text | SqlType::Varchar | SqlType::Name);
    match (from, to) {
        (SqlType::Int2 | SqlType::Int4, SqlType::Int4 | SqlType::Int8) => true,
        (SqlType::Name | SqlType::Varchar | SqlType::Text, SqlType::Text | SqlType::Varchar) => {
            plain(from) && plain(to)
        }
        (SqlType::QChar, SqlType::Text) => true,
        (from, to) => from.is_oid() && to.is_oid(),
    }
}

/// Coerces an expression to a type, using only the casts that `context` allows.
pub(crate) fn coerce(
    params: &mut [Option<SqlType>],
    format: &FormatSettings,
    typed: Typed,
    to: TypeSpec,
    context: CastContext,
) -> Result<Raw> {
    let explicit = context == CastContext::Explicit;
    let (from, semantics) = (typed.ty(), format.semantics);
    let with_typmod = |expr: Raw| {
        if to.typmod < 0 || typed.spec == to {
            expr
        } else {
            cast_expr(expr, (to.ty, to), explicit, semantics)
        }
    };
    if from == SqlType::Unknown {
        match &typed.expr {
            Raw::Param(i) => {
                let slot =
                    params.get_mut(*i).ok_or_else(|| SqlError::internal("no such parameter"))?;
                match *slot {
                    None => *slot = Some(to.ty),
                    Some(known) if known == to.ty => {}
                    // Another use of this parameter has already fixed its type.
                    Some(known) => {
                        let again = Typed::new(typed.expr.clone(), known);
                        return coerce(params, format, again, to, context);
                    }
                }
                return Ok(with_typmod(typed.expr));
            }
            Raw::Const(Datum::Null) => return Ok(Raw::Const(Datum::Null)),
            Raw::Const(Datum::Text(text)) if !is_session_dependent(to.ty, text) => {
                let value = match to.ty {
                    SqlType::Interval => Datum::Interval(Interval::parse_typed(
                        text,
                        to.typmod,
                        semantics.is_postgres(),
                    )?),
                    ty => Datum::decode_text(ty, text, format)?,
                };
                return Ok(with_typmod(Raw::Const(value)));
            }
            _ if to.ty == SqlType::Text => return Ok(with_typmod(typed.expr)),
            _ => return Ok(cast_expr(typed.expr, (from, to), explicit, semantics)),
        }
    }
    if from == to.ty || is_binary_coercible(from, to.ty) {
        return Ok(with_typmod(typed.expr));
    }
    match semantics.cast_context(from, to.ty) {
        Some(allowed) if allowed <= context => {}
        Some(_) | None if explicit => {
            return Err(crdb_value::cast::undefined_cast_error(from, to.ty));
        }
        _ => {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("expression of type {from} cannot be used as {}", to.ty),
            )
            .with_hint("You will need to rewrite or cast the expression."));
        }
    }
    if let Raw::Const(value) = &typed.expr {
        // Cast numeric constants during analysis, so that they can constrain a key.
        if from.is_number() && to.ty.is_number() {
            let value = crdb_value::cast::cast(value, from, to.ty, format)?;
            return Ok(with_typmod(Raw::Const(value)));
        }
    }
    Ok(cast_expr(typed.expr, (from, to), explicit, semantics))
}

/// Returns the common type of several expressions, as for UNION, CASE, COALESCE and IN.
pub(super) fn common_type(what: &str, types: &[SqlType], semantics: Semantics) -> Result<SqlType> {
    let mut best = SqlType::Unknown;
    for ty in types.iter().copied().filter(|ty| *ty != SqlType::Unknown) {
        if best == SqlType::Unknown || best == ty {
            best = ty;
            continue;
        }
        if best.category() != ty.category() {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("{what} types {best} and {ty} cannot be matched"),
            ));
        }
        let forward = semantics.cast_context(best, ty) == Some(CastContext::Implicit);
        let backward = semantics.cast_context(ty, best) == Some(CastContext::Implicit);
        match (forward, backward) {
            (true, false) => best = ty,
            (true, true)
                if ty.is_preferred() && !best.is_preferred() && !semantics.is_postgres() =>
            {
                best = ty
            }
            (false, false) if best.category() != Category::Numeric => {
                return Err(SqlError::new(
                    if semantics.is_postgres() {
                        SqlState::CANNOT_COERCE
                    } else {
                        SqlState::DATATYPE_MISMATCH
                    },
                    format!("{what} could not convert type {ty} to {best}"),
                ));
            }
            _ => {}
        }
    }
    Ok(if best == SqlType::Unknown { SqlType::Text } else { best })
}

/// Wraps an expression in a cast, unless that would be a no-op.
fn cast_expr(
    expr: Raw,
    (from, to): (SqlType, TypeSpec),
    explicit: bool,
    semantics: Semantics,
) -> Raw {
    if from == to.ty && to.typmod < 0 {
        return expr;
    }
    Raw::Cast {
        expr: Box::new(expr),
        from,
        to,
        explicit,
        semantics: semantics.for_cast(from, to.ty),
    }
}
