//! Analysis of function calls, and of the special forms that look like them.

use crdb_sql_catalog::extension::AvailableExtension;
use crdb_sql_expr::func::overload::NoOverload;
use crdb_sql_expr::func::syntax::SPREAD;
use crdb_sql_expr::func::{
    Arg, Builtin, Call, Origin, Resolved, Ret, Source, agg, call_error, op, procs, resolve,
    superseded_by,
};
use crdb_sql_expr::{Binding, FuncRef, SrfKind, srf_not_allowed};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Fields, Result, Semantics, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::operands::Operands;
use super::raw::{Raw, SharedOperands, Typed, Unplanned, has_aggregate, has_srf};
use super::scope::{Clause, Scope};
use super::sequence_calls::call_of;
use super::types::{check_ordered, common_type};
use crate::physical::{AdvisoryMode, BlockingFn, LockWait, SizedPart, WindowFunction};

/// Replaces a VARIADIC array that lists its items with those, and returns whether it could. So the
/// call that pg_dump writes for an index equals that of a query.
fn spread_listed(entry: &Builtin, operands: &mut Vec<Raw>, types: &mut Vec<SqlType>) -> bool {
    let Some(Arg::T(ty)) = entry.args.last() else { return false };
    let items: Vec<Raw> = match operands.last_mut() {
        Some(Raw::Array { items, .. }) => std::mem::take(items),
        Some(Raw::Const(Datum::Array(it))) => it.items.iter().cloned().map(Raw::Const).collect(),
        _ => return false,
    };
    if items.is_empty() {
        return false;
    }
    operands.pop();
    operands.extend(items);
    types.pop();
    types.resize(operands.len(), *ty);
    true
}

/// Returns a function's lower-case name, without a `pg_catalog.` prefix.
pub(super) fn function_name(name: &ast::ObjectName) -> String {
    let parts: Vec<&str> = name.parts.iter().map(|p| p.value.as_str()).collect();
    match parts.as_slice() {
        ["pg_catalog", rest @ ..] => rest.join("."),
        [_, name] if AvailableExtension::of_function(name).is_some() => (*name).to_owned(),
        all => all.join("."),
    }
}

/// Returns the error for a nested statement in a stored expression, whose author could otherwise
/// act with the rights of its readers.
pub(super) fn stored_execute_error() -> SqlError {
    SqlError::unsupported("crdb_internal.execute in a stored expression")
}

impl Analyzer<'_> {
    pub(super) fn function_call(
        &mut self,
        scope: &mut Scope,
        call: &ast::FunctionCall,
        clause: Clause,
    ) -> Result<Typed> {
        let name = function_name(&call.name);
        let pos = call.name.pos();
        let is_ordered_set = !call.within_group.is_empty();
        if call.over.is_some() || WindowFunction::named(&name).is_some() && !is_ordered_set {
            return self.window_call(scope, call, &name, clause).map_err(|e| at(e, pos));
        }
        if agg::is_aggregate(&name) || name == "grouping" || is_ordered_set {
            return self.aggregate(scope, call, &name, clause).map_err(|e| at(e, pos));
        }
        if call.distinct || !call.order_by.is_empty() || call.filter.is_some() {
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{name} is not an aggregate function"),
            )
            .with_position(pos.0));
        }
        let ast::FunctionArgs::List(args) = &call.args else {
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{name}(*) specified, but {name} is not an aggregate function"),
            )
            .with_position(pos.0));
        };
        let args = self.call_arguments(scope, (&name, args), clause)?;
        let result = self.resolve_call(call, args, None).map_err(|e| at(e, pos))?;
        if has_srf(&result.expr) {
            self.check_srf_allowed(clause).map_err(|e| at(e, pos))?;
        }
        Ok(result)
    }

    /// Fails if the clause does not allow set-returning functions.
    fn check_srf_allowed(&self, clause: Clause) -> Result<()> {
        match clause {
            _ if self.in_aggregate => Err(srf_not_allowed("aggregate functions")),
            Clause::WithAggregates("SELECT" | "ORDER BY") | Clause::Plain("GROUP BY") => Ok(()),
            Clause::WithAggregates(clause) | Clause::Plain(clause) => Err(srf_not_allowed(clause)),
        }
    }

    /// Resolves a call of a scalar function.
    pub(super) fn call_function(&mut self, name: &str, args: Vec<Typed>) -> Result<Typed> {
        self.gate_call(name, &args)?;
        match name {
            "coalesce" | "ifnull" => return self.coalesce(name, args),
            "nullif" => return self.nullif(args),
            "current_timestamp" | "current_time" | "localtimestamp" | "localtime" => {
                if let [Typed { expr: Raw::Const(Datum::Int(digits @ 0..=6)), .. }] =
                    args.as_slice()
                {
                    let now = self.call_function(name, Vec::new())?;
                    let spec =
                        TypeSpec::with_fraction(now.ty(), i32::try_from(*digits).unwrap_or(6));
                    return Ok(Typed::of(self.coerce(now, spec, CastContext::Explicit)?, spec));
                }
            }
            "enum_first" | "enum_last" | "enum_range" => return self.enum_function(name, args),
            "crdb_internal.execute" => return self.execute_call(args),
            "if" => return self.if_function(args),
            "pg_typeof" => {
                args.iter().try_for_each(|it| self.check_determined(it))?;
                let oid = args.first().map_or(SqlType::Unknown.oid(), |it| it.spec.declared().0);
                let shown = Raw::Const(Datum::Oid(oid));
                let Some(arg) = args.into_iter().next().filter(|arg| !is_plain(&arg.expr)) else {
                    return Ok(Typed::new(shown, SqlType::Regtype));
                };
                // The value is unused, but keep the argument for its aggregate or set-returning
                // call.
                let has_value = Raw::IsNull(Box::new(arg.expr), false);
                let branches = vec![(has_value, shown.clone())];
                let otherwise = Box::new(shown);
                return Ok(Typed::new(Raw::Case { branches, otherwise }, SqlType::Regtype));
            }
            "greatest" | "least" => {
                args.iter().try_for_each(|it| check_ordered(it.ty(), "ordering"))?
            }
            _ => {}
        }
        let types: Vec<SqlType> = args.iter().map(Typed::ty).collect();
        if self.has_postgres_overloads() && matches!(name, "greatest" | "least") {
            common_type(&name.to_uppercase(), &types, self.semantics())?;
            let specs = Vec::from_iter(args.iter().map(|it| it.spec));
            specs.iter().try_for_each(|it| self.check_fields_comparable(*it))?;
            let call =
                self.bind_call(resolve(self.plain_call(name, &types))?, args, (false, None))?;
            return Ok(Typed { spec: self.common_spec(call.ty(), &specs), ..call });
        }
        if let Some((function, takes, result)) = blocking_function(name, args.len()) {
            self.volatile = true;
            self.effects += 1;
            self.locks |= matches!(
                function,
                BlockingFn::AdvisoryLock(AdvisoryMode { transactional: true, shared: false }, _)
            );
            let mut args: Vec<Raw> = args
                .into_iter()
                .zip(takes)
                .map(|(arg, ty)| self.blocking_argument(arg, *ty))
                .collect::<Result<_>>()?;
            if let (
                BlockingFn::NextValue | BlockingFn::CurrentValue | BlockingFn::SetValue,
                Some(name),
            ) = (function, args.first_mut())
            {
                let is_free = self.resolve_sequence(name, function)?;
                args.extend(is_free.then_some(Raw::Const(Datum::Bool(true))));
            }
            self.calls.push(call_of(function, &args));
            return Ok(Typed::new(Raw::Unplanned(Unplanned::Call(function), args), result));
        }
        let resolved = match resolve(self.plain_call(name, &types)) {
            Err(error) if error.code == SqlState::UNDEFINED_FUNCTION => {
                let cast = self.cast_by_name(name, args).ok_or(error)??;
                return self.gate("the name of a type as a function").map(|()| cast);
            }
            resolved => resolved?,
        };
        self.bind_call(resolved, args, (false, None))
    }

    /// Describes a call whose arguments are given by position.
    pub(super) fn plain_call<'c>(&self, name: &'c str, types: &'c [SqlType]) -> Call<'c> {
        // Its correction has another type, which would break the stored texts that call it.
        let is_pinned = name == "sha256"
            && (self.is_new_definition || self.home.is_some() || !self.views.open.is_empty());
        let (dialect, keeps_released_results) =
            (self.dialect, self.keeps_released_results || is_pinned);
        Call { name, types, names: &[], is_variadic: false, dialect, keeps_released_results }
    }

    /// Builds the call of an overload. `defined` are the columns that the query defines for it.
    pub(super) fn bind_call(
        &mut self,
        resolved: Resolved,
        args: Vec<Typed>,
        (is_variadic, defined): (bool, Option<Fields>),
    ) -> Result<Typed> {
        let Resolved { mut entry, result, .. } = resolved;
        if entry.origin == Origin::Added && !self.has_postgres_overloads() {
            self.gate(entry.name)?;
        }
        self.volatile |= entry.volatile;
        self.effects += usize::from(entry.has_effects);
        let collations = Operands::of(&args);
        let domain = self.shared_domain(entry, &args);
        let (mut args, mut operands) = (Vec::from_iter(args.into_iter().map(Some)), Vec::new());
        for (source, ty) in &resolved.args {
            let arg = match *source {
                Source::Given(at) => args.get_mut(at).and_then(Option::take),
                Source::Default(text) => {
                    Some(Typed::new(Raw::Const(Datum::text(text)), SqlType::Unknown))
                }
            };
            let arg = arg.ok_or_else(|| SqlError::internal("an argument is used twice"))?;
            if entry.args.get(operands.len()).or(entry.args.last()) == Some(&Arg::Any) {
                self.check_determined(&arg)?;
            }
            let wanted = match (entry.args.get(operands.len()), domain) {
                (Some(Arg::Common), Some([element, _])) => element,
                (Some(Arg::CommonArr), Some([_, array])) => array,
                _ => TypeSpec::plain(*ty),
            };
            operands.push(self.coerce(arg, wanted, CastContext::Assignment)?);
        }
        if entry.name == "regexp_replace"
            && !self.has_postgres_overloads()
            && replaces_alike(&operands)
        {
            entry = superseded_by(entry).unwrap_or(entry);
        }
        let fields = result_fields(entry, defined)?;
        let spec = match (&fields, domain) {
            (Some(fields), _) => self.record_type(fields),
            (None, Some([_, array])) if entry.ret == Ret::Arr => array,
            _ => TypeSpec::plain(result),
        };
        let mut types = resolved.args.iter().map(|(_, ty)| *ty).collect();
        let is_spread =
            is_variadic && entry.variadic && !spread_listed(entry, &mut operands, &mut types);
        let semantics = match (entry.name, operands.last()) {
            // The dialects agree on any other count, and so share indexes and scan programs.
            ("right", Some(Raw::Const(Datum::Int(count)))) if *count != i64::from(i32::MIN) => {
                Semantics::default()
            }
            _ => self.semantics(),
        };
        let binding = Binding { args: types, result, fields, semantics, check: None };
        let call = if is_spread {
            operands.insert(0, Raw::Const(Datum::Oid(procs::oid_of_overload(entry))));
            Raw::Call(FuncRef::bound(&SPREAD, binding), operands)
        } else {
            Raw::Call(FuncRef::bound(entry, binding), operands)
        };
        let call = self.collated_call((entry.name, call), collations, &resolved.args)?;
        let expr = if entry.returns_set {
            Raw::Unplanned(Unplanned::Set(SrfKind::Unnest), vec![call])
        } else {
            call
        };
        // The columns that a query defines may have domains.
        let expr =
            if result == SqlType::Record { self.with_domain_checks(expr, spec)? } else { expr };
        Ok(Typed::of(expr, spec))
    }

    /// Resolves `crdb_internal.execute(statement, parameter, ...)`.
    fn execute_call(&mut self, args: Vec<Typed>) -> Result<Typed> {
        if self.bindings.is_some() || self.home.is_some() {
            return Err(stored_execute_error());
        }
        let mut args = args.into_iter();
        let statement = args.next().ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_FUNCTION, "crdb_internal.execute needs a statement")
        })?;
        let mut operands = vec![self.coerce_implicit(statement, SqlType::Text)?];
        for arg in args {
            let ty = if arg.ty() == SqlType::Unknown { SqlType::Text } else { arg.ty() };
            operands.extend([Raw::Const(Datum::Oid(ty.oid())), self.coerce_implicit(arg, ty)?]);
        }
        (self.volatile, self.has_nested, self.effects) = (true, true, self.effects + 1);
        let call = Raw::Unplanned(Unplanned::Call(BlockingFn::Execute), operands);
        Ok(Typed::new(call, SqlType::Jsonb))
    }

    /// Reads `date(x)` as `x::date`. Returns `None` if there is no such cast.
    fn cast_by_name(&mut self, name: &str, mut args: Vec<Typed>) -> Option<Result<Typed>> {
        let named = self.info.env.path.user_type(self.snapshot, &[name]);
        let is_type =
            named.and_then(|it| self.snapshot.type_desc(it)).is_some_and(|it| it.domain.is_some());
        if let [arg] = args.as_slice() {
            let fields = self.row_fields(arg.spec).ok().filter(|_| arg.ty() != SqlType::Record);
            if is_type || fields.is_some_and(|all| all.iter().any(|(it, _)| it == name)) {
                return Some(Err(SqlError::unsupported("a domain or a field as a function")));
            }
        }
        let ty = SqlType::from_name(name).filter(|ty| ty.pg_name() == name && args.len() == 1)?;
        let ty = if self.dialect.rules().has_json_type { ty } else { ty.json_as_jsonb() };
        match self.coerce(args.pop()?, TypeSpec::plain(ty), CastContext::Explicit) {
            Err(error) if error.code == SqlState::CANNOT_COERCE => None,
            cast => Some(cast.map(|expr| Typed::new(expr, ty))),
        }
    }

    /// Coerces an argument of a blocking function. As in PostgreSQL, text converts to `regclass`.
    fn blocking_argument(&mut self, arg: Typed, ty: SqlType) -> Result<Raw> {
        let is_name = ty == SqlType::Regclass && arg.ty().is_string();
        self.coerce(
            arg,
            TypeSpec::plain(ty),
            if is_name { CastContext::Explicit } else { CastContext::Implicit },
        )
    }

    fn coalesce(&mut self, name: &str, args: Vec<Typed>) -> Result<Typed> {
        if args.is_empty() {
            return Err(SqlError::syntax(format!("{name} needs an argument")));
        }
        if args.iter().any(|arg| has_srf(&arg.expr)) {
            return Err(srf_not_allowed("COALESCE"));
        }
        let types: Vec<SqlType> = args.iter().map(Typed::ty).collect();
        let ty = common_type("COALESCE", &types, self.semantics())?;
        let spec = self.coalesce_spec(ty, &args);
        let args = args.into_iter().map(|a| self.coerce_implicit(a, ty)).collect::<Result<_>>()?;
        Ok(Typed::of(Raw::Coalesce(args), spec))
    }

    fn nullif(&mut self, args: Vec<Typed>) -> Result<Typed> {
        let Ok([l, r]) = <[Typed; 2]>::try_from(args) else {
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, "nullif takes two arguments"));
        };
        let mut shared = SharedOperands::default();
        // As in PostgreSQL, a `varchar` that is compared as text returns text.
        let ty = match (l.ty(), r.ty()) {
            (left, right) if let Some(ty) = self.converted_left_operand(left, right) => ty,
            (SqlType::Varchar, SqlType::Bpchar) => SqlType::Varchar,
            (SqlType::Unknown, ty) if ty != SqlType::Unknown && self.has_postgres_overloads() => ty,
            (SqlType::Varchar | SqlType::Unknown, _) => SqlType::Text,
            (ty, other) if ty.is_int() && !other.is_int() && self.has_postgres_overloads() => {
                op::comparison_type(ty, other).unwrap_or(ty)
            }
            (ty, _) => ty,
        };
        let (spec, l) = (self.with_modifier_of(self.common_spec(ty, &[l.spec]), ty), shared.add(l));
        let (left, right) = self.coerce_for_comparison(l.clone(), r, "=", ast::Pos::UNKNOWN)?;
        let value = self.coerce_implicit(l, ty)?;
        let equal = Raw::Compare(crdb_sql_expr::CmpOp::Eq, Box::new(left), Box::new(right));
        let branches = vec![(equal, Raw::Const(Datum::Null))];
        Ok(Typed::of(shared.around(Raw::Case { branches, otherwise: Box::new(value) }), spec))
    }

    /// Returns the type to which PostgreSQL's `=` casts its left operand, for the types other than
    /// integers that it casts.
    fn converted_left_operand(&self, left: SqlType, right: SqlType) -> Option<SqlType> {
        use SqlType as T;
        let ty = match (left, right) {
            (T::Varchar, T::Bpchar) | (T::Bpchar, T::Text) => right,
            (T::Bit, T::Varbit) | (T::Time, T::TimeTz | T::Interval) => right,
            (T::Numeric, T::Float4 | T::Float8) => T::Float8,
            (T::Cidr, _) => T::Inet,
            (T::Unknown, T::Varchar) => T::Text,
            _ => return None,
        };
        self.has_postgres_overloads().then_some(ty)
    }

    fn if_function(&mut self, args: Vec<Typed>) -> Result<Typed> {
        let Ok([condition, then, otherwise]) = <[Typed; 3]>::try_from(args) else {
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, "if takes three arguments"));
        };
        let ty = common_type("IF", &[then.ty(), otherwise.ty()], self.semantics())?;
        let condition = self.coerce_implicit(condition, SqlType::Bool)?;
        let then = self.coerce_implicit(then, ty)?;
        let otherwise = Box::new(self.coerce_implicit(otherwise, ty)?);
        Ok(Typed::new(Raw::Case { branches: vec![(condition, then)], otherwise }, ty))
    }
}

/// Whether an expression has neither an aggregate nor a set-returning function.
fn is_plain(e: &Raw) -> bool {
    !has_srf(e) && !has_aggregate(e)
}

fn at(error: SqlError, pos: ast::Pos) -> SqlError {
    if error.fields().position.is_some() { error } else { error.with_position(pos.0) }
}

pub(super) fn undefined(name: &str, types: &[SqlType]) -> SqlError {
    call_error(NoOverload::Undefined, name, types)
}

/// Whether the two overloads of `regexp_replace` agree for these operands. They differ only in an
/// empty match after another, and a stored index may call the older one.
fn replaces_alike(operands: &[Raw]) -> bool {
    let text = |at: usize| {
        if let Some(Raw::Const(Datum::Text(text))) = operands.get(at) {
            Some(&**text)
        } else {
            None
        }
    };
    let may_be_empty = |it: &str| {
        it.is_empty()
            || it.contains(['*', '?', '{', '|', '^', '$', '('])
            || it.contains("[[:")
            || it
                .split('\\')
                .skip(1)
                .any(|it| it.starts_with(['A', 'Z', 'z', 'b', 'B', 'm', 'M', 'y', 'Y']))
    };
    text(2) == Some("")
        || text(3).is_some_and(|it| !it.contains('g'))
        || text(1).is_some_and(|it| !may_be_empty(it)) && text(3) == Some("g")
}

/// Returns the fields of a function's result, if that is a record.
fn result_fields(entry: &Builtin, defined: Option<Fields>) -> Result<Option<Fields>> {
    match (entry.ret == Ret::T(SqlType::Record), entry.columns, defined) {
        (false, _, None) => Ok(None),
        (true, [], Some(defined)) => Ok(Some(defined)),
        (true, [], None) => Err(missing_definitions_error()),
        (true, own, None) => Ok(Some(
            own.iter().map(|(name, ty)| ((*name).to_owned(), TypeSpec::plain(*ty))).collect(),
        )),
        _ => Err(needless_definitions_error()),
    }
}

pub(super) fn missing_definitions_error() -> SqlError {
    SqlError::syntax("a column definition list is required for functions returning \"record\"")
}

pub(super) fn needless_definitions_error() -> SqlError {
    SqlError::syntax("a column definition list is only allowed for functions returning \"record\"")
}

/// Looks up a blocking function. Returns it with its argument types and result type.
fn blocking_function(
    name: &str,
    arguments: usize,
) -> Option<(BlockingFn, &'static [SqlType], SqlType)> {
    use SqlType::{Bool, Float8, Int8, Regclass, Void};
    Some(match (name, arguments) {
        ("pg_sleep", 1) => (BlockingFn::Sleep, &[Float8], Void),
        ("pg_table_size" | "pg_relation_size", 1) => {
            (BlockingFn::Size(SizedPart::Rows), &[Regclass], Int8)
        }
        ("pg_indexes_size", 1) => (BlockingFn::Size(SizedPart::Indexes), &[Regclass], Int8),
        ("pg_total_relation_size", 1) => (BlockingFn::Size(SizedPart::All), &[Regclass], Int8),
        ("pg_database_size", 1) => (BlockingFn::DatabaseSize, &[SqlType::Name], Int8),
        ("nextval", 1) => (BlockingFn::NextValue, &[Regclass], Int8),
        ("currval", 1) => (BlockingFn::CurrentValue, &[Regclass], Int8),
        ("lastval", 0) => (BlockingFn::LastValue, &[], Int8),
        ("setval", 2 | 3) => (BlockingFn::SetValue, &[Regclass, Int8, Bool], Int8),
        ("pg_cancel_backend", 1) => (BlockingFn::CancelBackend, &[Int8], Bool),
        ("pg_terminate_backend", 1 | 2) => (BlockingFn::TerminateBackend, &[Int8, Int8], Bool),
        ("pg_advisory_unlock_all", 0) => (BlockingFn::AdvisoryUnlockAll, &[], Void),
        (_, 1 | 2) => {
            let (name, shared) =
                name.strip_suffix("_shared").map_or((name, false), |name| (name, true));
            let lock = |transactional, wait| {
                BlockingFn::AdvisoryLock(AdvisoryMode { shared, transactional }, wait)
            };
            let (function, result) = match name {
                "pg_advisory_lock" => (lock(false, LockWait::Block), Void),
                "pg_try_advisory_lock" => (lock(false, LockWait::Fail), Bool),
                "pg_advisory_xact_lock" => (lock(true, LockWait::Block), Void),
                "pg_try_advisory_xact_lock" => (lock(true, LockWait::Fail), Bool),
                "pg_advisory_unlock" => (BlockingFn::AdvisoryUnlock { shared }, Bool),
                _ => return None,
            };
            (function, &[Int8, Int8], result)
        }
        _ => return None,
    })
}
