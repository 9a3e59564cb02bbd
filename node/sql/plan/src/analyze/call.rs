//! Analysis of function calls: scalar functions, aggregates and set-returning functions.

use crdb_sql_catalog::extension::AvailableExtension;
use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::func::{agg, resolve};
use crdb_sql_expr::{FuncRef, srf_not_allowed};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::raw::{
    Aggregate, Raw, SharedOperands, Typed, Unplanned, has_aggregate, has_srf, must_run_once,
    needs_apply,
};
use super::scope::{Clause, Scope};
use super::types::common_type;
use crate::physical::{AdvisoryMode, BlockingFn, LockWait, SizedPart, WindowFunction};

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
        if call.over.is_some() || WindowFunction::named(&name).is_some() {
            return self.window_call(scope, call, &name, clause).map_err(|e| at(e, pos));
        }
        if !call.within_group.is_empty() {
            return Err(SqlError::unsupported("WITHIN GROUP").with_position(pos.0));
        }
        if agg::is_aggregate(&name) || name == "grouping" {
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
        let args = self.exprs(scope, args, clause)?;
        let result = self.resolve_call(&name, args).map_err(|e| at(e, pos))?;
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
                    return Ok(Typed {
                        expr: self.coerce(now, spec, CastContext::Explicit)?,
                        spec,
                    });
                }
            }
            "enum_first" | "enum_last" | "enum_range" => return self.enum_function(name, args),
            "crdb_internal.execute" => return self.execute_call(args),
            "if" => return self.if_function(args),
            "pg_typeof" => {
                let ty = args.first().map_or(SqlType::Unknown, Typed::ty);
                let shown = Raw::Const(Datum::Oid(ty.oid()));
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
            _ => {}
        }
        let types: Vec<SqlType> = args.iter().map(Typed::ty).collect();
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
            return Ok(Typed::new(Raw::Unplanned(Unplanned::Call(function), args), result));
        }
        let resolved = match resolve(name, &types) {
            Err(error) if error.code == SqlState::UNDEFINED_FUNCTION => {
                let cast = self.cast_by_name(name, args).ok_or(error)??;
                return self.gate("the name of a type as a function").map(|()| cast);
            }
            resolved => resolved?,
        };
        self.volatile |= resolved.entry.volatile;
        self.effects += usize::from(resolved.entry.has_effects);
        let args = args
            .into_iter()
            .zip(&resolved.args)
            .map(|(arg, ty)| self.coerce(arg, TypeSpec::plain(*ty), CastContext::Assignment))
            .collect::<Result<_>>()?;
        Ok(Typed::new(Raw::Call(FuncRef(resolved.entry), args), resolved.result))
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
        let ty = SqlType::from_name(name).filter(|ty| ty.pg_name() == name && args.len() == 1)?;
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
        let ty = common_type("COALESCE", &types)?;
        let args = args.into_iter().map(|a| self.coerce_implicit(a, ty)).collect::<Result<_>>()?;
        Ok(Typed::new(Raw::Coalesce(args), ty))
    }

    fn nullif(&mut self, args: Vec<Typed>) -> Result<Typed> {
        let Ok([l, r]) = <[Typed; 2]>::try_from(args) else {
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, "nullif takes two arguments"));
        };
        let mut shared = SharedOperands::default();
        // As in PostgreSQL, a `varchar` that is compared as text returns text.
        let ty = match (l.ty(), r.ty()) {
            (SqlType::Varchar, SqlType::Bpchar) => SqlType::Varchar,
            (SqlType::Varchar | SqlType::Unknown, _) => SqlType::Text,
            (ty, _) => ty,
        };
        let l = shared.add(l);
        let (left, right) = self.coerce_for_comparison(l.clone(), r, "=", ast::Pos::UNKNOWN)?;
        let value = self.coerce_implicit(l, ty)?;
        let equal = Raw::Compare(crdb_sql_expr::CmpOp::Eq, Box::new(left), Box::new(right));
        let branches = vec![(equal, Raw::Const(Datum::Null))];
        Ok(Typed::new(shared.around(Raw::Case { branches, otherwise: Box::new(value) }), ty))
    }

    fn if_function(&mut self, args: Vec<Typed>) -> Result<Typed> {
        let Ok([condition, then, otherwise]) = <[Typed; 3]>::try_from(args) else {
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, "if takes three arguments"));
        };
        let ty = common_type("IF", &[then.ty(), otherwise.ty()])?;
        let condition = self.coerce_implicit(condition, SqlType::Bool)?;
        let then = self.coerce_implicit(then, ty)?;
        let otherwise = Box::new(self.coerce_implicit(otherwise, ty)?);
        Ok(Typed::new(Raw::Case { branches: vec![(condition, then)], otherwise }, ty))
    }

    fn aggregate(
        &mut self,
        scope: &mut Scope,
        call: &ast::FunctionCall,
        name: &str,
        clause: Clause,
    ) -> Result<Typed> {
        if self.in_aggregate {
            return Err(SqlError::new(
                SqlState::GROUPING_ERROR,
                "aggregate function calls cannot be nested",
            ));
        }
        self.in_aggregate = true;
        let result = self.aggregate_inner(scope, call, name, clause);
        self.in_aggregate = false;
        let mut result = result?;
        // An aggregate belongs to the innermost query whose columns it reads.
        let level = innermost_level(&result.expr);
        let owner = self.outer_queries.len().saturating_sub(level);
        let Some(frame) = self.outer_queries.get_mut(owner) else {
            return check_aggregates(clause, name).map(|()| result);
        };
        check_aggregates(frame.clause, name)?;
        if needs_apply(&result.expr) {
            return Err(SqlError::unsupported(
                "a correlated subquery in an aggregate of an enclosing query",
            ));
        }
        let column = self.ids.add();
        let call = std::mem::replace(&mut result.expr, Raw::Outer { level, column });
        frame.scope.aggregates.push((column, rebase_to_outer(call, level)?));
        Ok(result)
    }

    fn aggregate_inner(
        &mut self,
        scope: &mut Scope,
        call: &ast::FunctionCall,
        name: &str,
        clause: Clause,
    ) -> Result<Typed> {
        let filter = match &call.filter {
            Some(filter) => Some(self.condition(scope, filter, clause, "FILTER")?),
            None => None,
        };
        let ast::FunctionArgs::List(args) = &call.args else {
            if name != "count" {
                return Err(undefined(name, &[]));
            }
            let count = Aggregate::new(AggKind::CountRows, SqlType::Int8, SqlType::Int8);
            return Ok(aggregate_call(count, Vec::new(), filter));
        };
        let args = self.exprs(scope, args, clause)?;
        if name == "grouping" {
            return grouping_call(call, args);
        }
        let types: Vec<SqlType> = args.iter().map(Typed::ty).collect();
        let (kind, takes, result) =
            agg::resolve(name, &types).ok_or_else(|| undefined(name, &types))?;
        let arg_type = takes.first().copied().unwrap_or(SqlType::Unknown);
        let given: Vec<Raw> = args.iter().map(|arg| arg.expr.clone()).collect();
        let mut args = args
            .into_iter()
            .zip(&takes)
            .map(|(arg, ty)| self.coerce(arg, TypeSpec::plain(*ty), CastContext::Assignment))
            .collect::<Result<Vec<Raw>>>()?;
        let mut aggregate =
            Aggregate { distinct: call.distinct, ..Aggregate::new(kind, arg_type, result) };
        for key in &call.order_by {
            let typed = self.expr(scope, &key.expr, clause)?;
            if call.distinct && !given.contains(&typed.expr) && !args.contains(&typed.expr) {
                return Err(SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
                )
                .with_position(key.expr.pos().0));
            }
            args.push(typed.expr);
            aggregate.order.push((key.descending, self.nulls_first(key)));
        }
        // Correlated subqueries run before the aggregation, so they need the filter as a guard.
        if let Some(filter) = filter.as_ref().filter(|it| !must_run_once(it)) {
            for arg in args.iter_mut().filter(|it| needs_apply(it)) {
                let value = std::mem::replace(arg, Raw::Const(Datum::Null));
                let branches = vec![(self.copy_of(filter)?, value)];
                *arg = Raw::Case { branches, otherwise: Box::new(Raw::Const(Datum::Null)) };
            }
        }
        Ok(aggregate_call(aggregate, args, filter))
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
    let shown: Vec<String> = types.iter().map(|t| t.format_name()).collect();
    SqlError::new(
        SqlState::UNDEFINED_FUNCTION,
        format!("function {name}({}) does not exist", shown.join(", ")),
    )
    .with_hint(
        "No function matches the given name and argument types. You might need to add explicit type \
         casts.",
    )
}

fn aggregate_call(aggregate: Aggregate, mut operands: Vec<Raw>, filter: Option<Raw>) -> Typed {
    let result = aggregate.result;
    let aggregate = Box::new(Aggregate { filtered: filter.is_some(), ..aggregate });
    operands.extend(filter);
    Typed::new(Raw::Unplanned(Unplanned::Aggregate(aggregate), operands), result)
}

/// Builds `GROUPING(args)`, whose result has a bit for each argument.
fn grouping_call(call: &ast::FunctionCall, args: Vec<Typed>) -> Result<Typed> {
    if args.is_empty() || call.distinct || call.filter.is_some() || !call.order_by.is_empty() {
        return Err(SqlError::syntax("GROUPING takes a list of expressions"));
    }
    if args.len() >= i32::BITS as usize {
        let message = format!("GROUPING must have fewer than {} arguments", i32::BITS);
        return Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, message));
    }
    let operands = args.into_iter().map(|arg| arg.expr).collect();
    Ok(Typed::new(Raw::Unplanned(Unplanned::Grouping, operands), SqlType::Int4))
}

fn check_aggregates(clause: Clause, name: &str) -> Result<()> {
    let Clause::Plain(clause) = clause else { return Ok(()) };
    let what = if name == "grouping" { "grouping operations" } else { "aggregate functions" };
    Err(SqlError::new(SqlState::GROUPING_ERROR, format!("{what} are not allowed in {clause}")))
}

/// Returns the nesting level of the innermost column that an expression reads. That is 0 for the
/// current query, and also if it reads no column.
fn innermost_level(e: &Raw) -> usize {
    let mut levels = Vec::new();
    let reads_own = e.any(&mut |part| match part {
        Raw::Outer { level, .. } => {
            levels.push(*level);
            false
        }
        Raw::Unplanned(Unplanned::Subquery(sub), _) => !sub.outer_columns.is_empty(),
        part => matches!(part, Raw::Column(_)),
    });
    levels.into_iter().min().filter(|_| !reads_own).unwrap_or(0)
}

/// Rewrites an expression's column references for the query `levels` further out.
fn rebase_to_outer(mut e: Raw, levels: usize) -> Result<Raw> {
    e.rewrite(&mut |part| {
        match part {
            Raw::Outer { level, column } if *level == levels => *part = Raw::Column(*column),
            Raw::Outer { level, .. } => *level -= levels,
            _ => {}
        }
        Ok(())
    })?;
    Ok(e)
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
