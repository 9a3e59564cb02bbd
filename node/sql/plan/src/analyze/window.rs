//! Analysis of window functions and of the WINDOW clause.

use crdb_sql_expr::func::{Call, agg};
use crdb_sql_expr::{KeyOrder, semantics_of};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::call::undefined;
use super::collate::{key_first, keys_to_values, ordered};
use super::frame::windowing_error;
use super::raw::{Raw, Typed, Unplanned, WindowCall, lower_all};
use super::scope::{Clause, Scope};
use super::types::{check_ordered, common_type};
use crate::logical::{Node, Op};
use crate::physical::WindowFunction;

/// A resolved call: the function, its argument types and its result type.
type Signature = (WindowFunction, Vec<SqlType>, SqlType);

fn resolve(call: Call<'_>) -> Result<Signature> {
    use SqlType::{Float8, Int4, Int8, Unknown};
    use WindowFunction as F;
    let Call { name, types, dialect, .. } = call;
    let Some(function) = F::named(name) else {
        if !agg::is_aggregate(name) {
            crdb_sql_expr::func::resolve(call)?;
            let message = format!(
                "OVER specified, but {name} is not a window function nor an aggregate function"
            );
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let resolved = agg::resolve(name, types, dialect)?;
        let (kind, arg_type, result) = (resolved.kind, resolved.value_type(), resolved.result);
        return Ok((F::Aggregate { kind, arg_type, result }, resolved.args, result));
    };
    let count = crdb_sql_expr::func::integer_type(dialect);
    let is_count = |ty: &SqlType| ty.is_int() || *ty == Unknown;
    let common = |types: &[SqlType]| common_type(name, types, semantics_of(dialect));
    let (takes, result) = match (function, types) {
        (F::Ranking(_), []) => (Vec::new(), Int8),
        (F::PercentRank | F::CumeDist, []) => (Vec::new(), Float8),
        (F::Ntile, [n]) if is_count(n) => (vec![Int4], Int4),
        (F::Lag | F::Lead | F::FirstValue | F::LastValue, [value]) => {
            common(&[*value]).map(|ty| (vec![ty], ty))?
        }
        (F::Lag | F::Lead | F::NthValue, [value, n]) if is_count(n) => {
            common(&[*value]).map(|ty| (vec![ty, count], ty))?
        }
        (F::Lag | F::Lead, [value, n, default]) if is_count(n) => {
            common(&[*value, *default]).map(|ty| (vec![ty, count, ty], ty))?
        }
        _ => return Err(undefined(name, types)),
    };
    Ok((function, takes, result))
}

/// Fails for the clauses of a call that only a plain aggregate accepts.
fn check_clauses(call: &ast::FunctionCall, name: &str) -> Result<()> {
    let refused = [
        (call.distinct, "DISTINCT in a window function"),
        (!call.order_by.is_empty(), "ORDER BY in the arguments of a window function"),
        (
            !call.within_group.is_empty() || agg::is_ordered_set(name),
            "WITHIN GROUP in a window function",
        ),
        (call.filter.is_some() && !agg::is_aggregate(name), "FILTER without an aggregate"),
    ];
    let refused = refused.into_iter().find(|(is_present, _)| *is_present);
    refused.map_or(Ok(()), |(_, feature)| Err(SqlError::unsupported(feature)))
}

impl Analyzer<'_> {
    pub(super) fn window_call(
        &mut self,
        scope: &mut Scope,
        call: &ast::FunctionCall,
        name: &str,
        clause: Clause,
    ) -> Result<Typed> {
        check_clauses(call, name)?;
        let spec = match &call.over {
            Some(ast::WindowClause::Spec(spec)) => merge_with_base(scope, spec)?,
            Some(ast::WindowClause::Named(name)) => named_window(scope, name)?.clone(),
            None => {
                let message = format!("window function {name} requires an OVER clause");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        };
        if self.in_aggregate {
            let message = "aggregate function calls cannot contain window function calls";
            return Err(SqlError::new(SqlState::GROUPING_ERROR, message));
        }
        let (mut function, mut operands, result) =
            self.window_arguments(scope, call, name, clause)?;
        let arguments = self.operands;
        let mut extremum = None;
        if let WindowFunction::Aggregate { kind, arg_type, result } = &mut function
            && let Some(keys) = self.extremum_keys(*kind, arguments, *result)?
        {
            (*arg_type, *result, extremum) = (keys.key_type(), keys.key_type(), Some(keys));
            key_first(keys, &mut operands);
        }
        let before = (self.terms, self.window_terms);
        let exprs = spec.partition_by.iter().chain(spec.order_by.iter().map(|key| &key.expr));
        // A named window is out of scope in its own keys, or the analysis would never end.
        let windows = std::mem::take(&mut scope.windows);
        let keys: Result<Vec<Typed>> = exprs.map(|key| self.key_expr(scope, key, clause)).collect();
        scope.windows = windows;
        let (keys, partitioning) = (keys?, spec.partition_by.len());
        keys.iter().try_for_each(|it| self.check_fields_comparable(it.spec))?;
        let order_types: Vec<SqlType> = keys.iter().skip(partitioning).map(Typed::ty).collect();
        let frame = spec.frame.as_ref().map(|it| self.frame(it, &order_types)).transpose()?;
        self.count_window_terms(before)?;
        // The default direction, so that an ORDER BY on the same columns needs no second sort.
        let mut order = Vec::new();
        for ty in keys.iter().take(partitioning).map(Typed::ty) {
            check_ordered(ty, "equality")?;
            let nulls_first = !self.dialect.rules().sorts_null_last;
            order.push(KeyOrder {
                descending: false,
                nulls_first,
                semantics: self.semantics().for_order_of(ty),
            });
        }
        for (key, ty) in spec.order_by.iter().zip(order_types) {
            order.push(self.key_order(key, ty)?);
        }
        for (at, key) in keys.into_iter().enumerate() {
            self.check_key(key.collation)?;
            let keys =
                if at < partitioning { None } else { self.sort_keys(key.collation, key.ty())? };
            operands.push(ordered(keys, key.expr));
        }
        if let Some(filter) = &call.filter {
            operands.push(self.condition(scope, filter, clause, "FILTER")?);
        }
        let (filtered, frame) = (call.filter.is_some(), frame.unwrap_or_default());
        let call = Box::new(WindowCall { function, partitioning, order, filtered, frame });
        // The keys of the window do not lend their collations to the result.
        self.operands = arguments;
        let call = Typed::of(Raw::Unplanned(Unplanned::Window(call), operands), result);
        Ok(keys_to_values(extremum, call))
    }

    /// Counts the terms that were analyzed since the counters had these values. Each use of a named
    /// window repeats its analysis, so nested ones would take exponential time without a limit.
    fn count_window_terms(&mut self, (terms, window_terms): (usize, usize)) -> Result<()> {
        self.window_terms = window_terms + (self.terms - terms);
        let limit = self.info.limits.window_terms;
        if self.window_terms <= limit {
            return Ok(());
        }
        let message = format!("the windows of the statement have more than {limit} terms");
        Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
            .with_hint("Compute the keys of the windows in a subquery."))
    }

    fn window_arguments(
        &mut self,
        scope: &mut Scope,
        call: &ast::FunctionCall,
        name: &str,
        clause: Clause,
    ) -> Result<(WindowFunction, Vec<Raw>, TypeSpec)> {
        let args = match &call.args {
            ast::FunctionArgs::List(args) => self.exprs(scope, args, clause)?,
            ast::FunctionArgs::Star if name == "count" => {
                let (kind, ty) = (agg::AggKind::CountRows, SqlType::Int8);
                let count = WindowFunction::Aggregate { kind, arg_type: ty, result: ty };
                return Ok((count, Vec::new(), TypeSpec::plain(ty)));
            }
            ast::FunctionArgs::Star => Vec::new(),
        };
        let types: Vec<SqlType> = args.iter().map(Typed::ty).collect();
        let (function, takes, result) = resolve(self.plain_call(name, &types))?;
        // The type modifier of a record names its fields.
        let record = args.first().map(|arg| arg.spec).filter(|_| result == SqlType::Record);
        let args = args.into_iter().zip(takes);
        let args =
            args.map(|(arg, ty)| self.coerce(arg, TypeSpec::plain(ty), CastContext::Assignment));
        Ok((function, args.collect::<Result<_>>()?, record.unwrap_or(TypeSpec::plain(result))))
    }
}

/// Adds the windows of a WINDOW clause to the scope.
pub(super) fn define_windows(
    scope: &mut Scope,
    windows: &[(ast::Ident, ast::WindowSpec)],
) -> Result<()> {
    for (name, spec) in windows {
        let spec = merge_with_base(scope, spec)?;
        if scope.windows.insert(name.value.clone(), spec).is_some() {
            let message = format!("window \"{}\" is already defined", name.value);
            return Err(windowing_error(message).with_position(name.pos.0));
        }
    }
    Ok(())
}

fn named_window<'a>(scope: &'a Scope, name: &ast::Ident) -> Result<&'a ast::WindowSpec> {
    scope.windows.get(&name.value).ok_or_else(|| {
        let message = format!("window \"{}\" does not exist", name.value);
        SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_position(name.pos.0)
    })
}

/// Returns a window with the clauses that it inherits.
fn merge_with_base(scope: &Scope, spec: &ast::WindowSpec) -> Result<ast::WindowSpec> {
    let Some(name) = &spec.base else { return Ok(spec.clone()) };
    let (base, shown) = (named_window(scope, name)?, &name.value);
    let refusal = if !spec.partition_by.is_empty() {
        format!("cannot override PARTITION BY clause of window \"{shown}\"")
    } else if !spec.order_by.is_empty() && !base.order_by.is_empty() {
        format!("cannot override ORDER BY clause of window \"{shown}\"")
    } else if base.frame.is_some() {
        format!("cannot copy window \"{shown}\" because it has a frame clause")
    } else {
        return Ok(ast::WindowSpec {
            base: None,
            partition_by: base.partition_by.clone(),
            order_by: [base.order_by.as_slice(), &spec.order_by].concat(),
            frame: spec.frame.clone(),
        });
    };
    Err(windowing_error(refusal).with_position(name.pos.0))
}

impl Analyzer<'_> {
    /// Plans each window function of `exprs` as a column, and replaces the call with it.
    pub(super) fn plan_windows(&mut self, mut plan: Node, exprs: &mut [Raw]) -> Result<Node> {
        let mut calls = Vec::new();
        for e in exprs {
            e.rewrite_down(&mut |part| {
                let Raw::Unplanned(Unplanned::Window(call), operands) = part else {
                    return Ok(false);
                };
                let id = self.ids.add();
                calls.push((id, (**call).clone(), std::mem::take(operands)));
                *part = Raw::Column(id);
                Ok(true)
            })?;
        }
        plan = self.plan_subqueries(plan, calls.iter_mut().flat_map(|(.., operands)| operands))?;
        for (id, call, operands) in calls {
            plan = plan.then(Op::Window(id, Box::new(call.plan(lower_all(operands)?))));
        }
        Ok(plan)
    }
}
