//! Analysis of the calls of aggregates, also with WITHIN GROUP.

use crdb_sql_catalog::collation::is_language;
use crdb_sql_expr::func::agg::{self, AggKind, Hypothetical};
use crdb_sql_expr::func::syntax::SORTS_BEFORE;
use crdb_sql_expr::{Binding, FuncRef, KeyOrder};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::call::undefined;
use super::collate::{SortKeys, key_first, keys_to_values, ordered};
use super::operands::Operands;
use super::raw::{Aggregate, Raw, Typed, Unplanned, must_run_once, needs_apply};
use super::scope::{Clause, Scope};
use super::types::{check_ordered, common_type};

impl Analyzer<'_> {
    pub(super) fn aggregate(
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
        let (result, keys) = result?;
        let empty = self.empty_percentile(&result.expr)?;
        let mut result = self.assign_to_query(result, name, clause)?;
        if let Some(empty) = empty {
            result.expr = Raw::Coalesce(vec![result.expr, empty]);
        }
        Ok(keys_to_values(keys, result))
    }

    /// Returns the result for no rows of a percentile whose fraction may be invalid. The
    /// accumulator only gets the fraction with a row.
    fn empty_percentile(&mut self, call: &Raw) -> Result<Option<Raw>> {
        let Raw::Unplanned(Unplanned::Aggregate(aggregate), operands) = call else {
            return Ok(None);
        };
        let (AggKind::PercentileCont | AggKind::PercentileDisc, Some(fraction)) =
            (aggregate.kind, operands.get(1))
        else {
            return Ok(None);
        };
        Ok(match fraction {
            Raw::Const(Datum::Float(0.0..=1.0) | Datum::Array(_) | Datum::Null) => None,
            _ => {
                Some(Raw::Call(FuncRef::new(&agg::EMPTY_PERCENTILE), vec![self.copy_of(fraction)?]))
            }
        })
    }

    /// Returns the value of an aggregate, which is a column if it belongs to an outer query.
    fn assign_to_query(&mut self, mut result: Typed, name: &str, clause: Clause) -> Result<Typed> {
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

    /// Analyzes a call. If it returns a sort key in place of the value, also returns its kind.
    fn aggregate_inner(
        &mut self,
        scope: &mut Scope,
        call: &ast::FunctionCall,
        name: &str,
        clause: Clause,
    ) -> Result<(Typed, Option<SortKeys>)> {
        let filter = match &call.filter {
            Some(filter) => Some(self.condition(scope, filter, clause, "FILTER")?),
            None => None,
        };
        let ast::FunctionArgs::List(args) = &call.args else {
            if name != "count" {
                return Err(undefined(name, &[]));
            }
            let count = Aggregate::new(AggKind::CountRows, SqlType::Int8, SqlType::Int8);
            return Ok((aggregate_call(count, Vec::new(), filter), None));
        };
        let args = self.exprs(scope, args, clause)?;
        if name == "grouping" {
            return grouping_call(call, args).map(|it| (it, None));
        }
        if call.is_variadic || !call.names.is_empty() {
            return Err(SqlError::unsupported("a named or VARIADIC argument of an aggregate"));
        }
        let keys = call.order_by.iter().chain(&call.within_group);
        let keys = keys.map(|key| Ok((key, self.key_expr(scope, &key.expr, clause)?)));
        let keys: Vec<Key<'_>> = keys.collect::<Result<_>>()?;
        // The keys of ORDER BY are no operands, but those of WITHIN GROUP are.
        let sorted = keys.iter().skip(call.order_by.len()).map(|it| &it.1);
        self.operands = Operands::of(args.iter().chain(sorted));
        let (mut aggregate, mut args) = match call.within_group.is_empty() {
            true => self.plain_aggregate(call, name, args, keys),
            false => self.ordered_set(call, name, args, keys),
        }?;
        let keys = self.extremum_keys(aggregate.kind, self.operands, aggregate.result)?;
        if let Some(keys) = keys {
            (aggregate.arg_type, aggregate.result) = (keys.key_type(), keys.key_type());
            key_first(keys, &mut args);
        }
        // Correlated subqueries run before the aggregation, so they need the filter as a guard.
        if let Some(filter) = filter.as_ref().filter(|it| !must_run_once(it)) {
            for arg in args.iter_mut().filter(|it| needs_apply(it)) {
                let value = std::mem::replace(arg, Raw::Const(Datum::Null));
                let branches = vec![(self.copy_of(filter)?, value)];
                *arg = Raw::Case { branches, otherwise: Box::new(Raw::Const(Datum::Null)) };
            }
        }
        Ok((aggregate_call(aggregate, args, filter), keys))
    }

    /// Resolves an overload. Returns it with its coerced arguments.
    fn resolve_aggregate(
        &mut self,
        name: &str,
        args: Vec<Typed>,
    ) -> Result<(Aggregate, Vec<Typed>)> {
        let types: Vec<SqlType> = args.iter().map(Typed::ty).collect();
        let resolved = agg::resolve(name, &types, self.dialect)?;
        if name == "count" || name.ends_with("object_agg") {
            args.iter().try_for_each(|it| self.check_determined(it))?;
        }
        if resolved.is_added {
            self.gate(name)?;
        }
        let coerced = |(arg, ty): (Typed, &SqlType)| {
            let (spec, collation) = (TypeSpec::plain(*ty), arg.collation);
            Ok(Typed { expr: self.coerce(arg, spec, CastContext::Assignment)?, spec, collation })
        };
        let args = args.into_iter().zip(&resolved.args).map(coerced).collect::<Result<_>>()?;
        Ok((Aggregate::new(resolved.kind, resolved.value_type(), resolved.result), args))
    }

    /// Analyzes a call without WITHIN GROUP. Returns it with its arguments and sort keys.
    fn plain_aggregate(
        &mut self,
        call: &ast::FunctionCall,
        name: &str,
        args: Vec<Typed>,
        keys: Vec<Key<'_>>,
    ) -> Result<(Aggregate, Vec<Raw>)> {
        if agg::is_ordered_set(name) {
            let message = format!("WITHIN GROUP is required for ordered-set aggregate {name}");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        for arg in args.iter().filter(|_| call.distinct) {
            self.check_fields_comparable(arg.spec)?;
        }
        let given: Vec<Raw> = args.iter().map(|arg| arg.expr.clone()).collect();
        let (mut aggregate, args) = self.resolve_aggregate(name, args)?;
        aggregate.distinct = call.distinct;
        let mut operands: Vec<Raw> = args.iter().map(|arg| arg.expr.clone()).collect();
        for (key, typed) in keys {
            if call.distinct
                && !given.contains(&typed.expr)
                && !args.iter().any(|it| it.expr == typed.expr)
            {
                return Err(SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
                )
                .with_position(key.expr.pos().0));
            }
            self.check_fields_comparable(typed.spec)?;
            aggregate.order.push(self.key_order(key, typed.ty())?);
            operands.push(ordered(self.order_keys(typed.collation, typed.ty())?, typed.expr));
        }
        for arg in args.into_iter().filter(|_| call.distinct) {
            check_ordered(arg.ty(), "equality")?;
            self.check_key(arg.collation)?;
            // PostgreSQL finds the distinct rows by sorting, and programs rely on that order.
            if aggregate.kind.shows_order()
                && (self.semantics().is_postgres() || arg.collation.oid().is_some_and(is_language))
                && !must_run_once(&arg.expr)
            {
                let semantics = self.semantics().for_order_of(arg.ty());
                aggregate.order.push(KeyOrder { descending: false, nulls_first: false, semantics });
                operands.push(ordered(self.sort_keys(arg.collation, arg.ty())?, arg.expr));
            }
        }
        Ok((aggregate, operands))
    }

    /// Like [`Self::plain_aggregate`], for `name(direct) WITHIN GROUP (ORDER BY keys)`.
    fn ordered_set(
        &mut self,
        call: &ast::FunctionCall,
        name: &str,
        direct: Vec<Typed>,
        keys: Vec<Key<'_>>,
    ) -> Result<(Aggregate, Vec<Raw>)> {
        self.gate("WITHIN GROUP")?;
        if call.distinct || !call.order_by.is_empty() {
            return Err(SqlError::syntax("cannot use DISTINCT or ORDER BY with WITHIN GROUP"));
        }
        // They are evaluated for each row, and so have to be the same in all.
        if direct
            .iter()
            .any(|it| must_run_once(&it.expr) || it.expr.any(&mut |e| matches!(e, Raw::Column(_))))
        {
            return Err(SqlError::unsupported("a column or a volatile value before WITHIN GROUP"));
        }
        let types = Vec::from_iter(direct.iter().chain(keys.iter().map(|it| &it.1)).map(Typed::ty));
        let (kind, result) = match (name, keys.as_slice()) {
            ("rank" | "dense_rank", _) => (Hypothetical::Rank, SqlType::Int8),
            ("percent_rank", _) => (Hypothetical::PercentRank, SqlType::Float8),
            ("cume_dist", _) => (Hypothetical::CumeDist, SqlType::Float8),
            (_, [(key, value)]) if agg::is_ordered_set(name) => {
                let (mut aggregate, args) =
                    self.resolve_aggregate(name, [vec![value.clone()], direct].concat())?;
                aggregate.order.push(self.key_order(key, aggregate.arg_type)?);
                let keys = self.order_keys(value.collation, aggregate.arg_type)?;
                let key = args.first().map(|it| ordered(keys, it.expr.clone()));
                return Ok((aggregate, args.into_iter().map(|it| it.expr).chain(key).collect()));
            }
            _ if agg::is_aggregate(name) && !agg::is_ordered_set(name) => {
                agg::resolve(name, &types, self.dialect)?;
                let message = format!(
                    "{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP"
                );
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            _ => return Err(undefined(name, &types)),
        };
        if direct.len() != keys.len() {
            return Err(undefined(name, &types));
        }
        let aggregate = Aggregate::new(AggKind::Hypothetical(kind), SqlType::Bool, result);
        Ok((
            Aggregate { distinct: name == "dense_rank", ..aggregate },
            self.hypothetical_operands(direct, keys)?,
        ))
    }

    /// Returns the test whether a row sorts before the hypothetical one, and then its keys.
    fn hypothetical_operands(
        &mut self,
        direct: Vec<Typed>,
        keys: Vec<Key<'_>>,
    ) -> Result<Vec<Raw>> {
        let (mut tests, mut values) = (Vec::new(), Vec::new());
        for (given, (key, value)) in direct.into_iter().zip(keys) {
            let ty = common_type("WITHIN GROUP", &[value.ty(), given.ty()], self.semantics())?;
            let KeyOrder { descending, nulls_first, semantics } = self.key_order(key, ty)?;
            let keys = self.order_keys(Operands::of([&value, &given]).input(ty), ty)?;
            let (value, given) =
                (self.coerce_implicit(value, ty)?, self.coerce_implicit(given, ty)?);
            let (value, given) = (ordered(keys, value), ordered(keys, given));
            let flags = [descending, nulls_first].map(|it| Raw::Const(Datum::Bool(it)));
            let function = FuncRef::bound(&SORTS_BEFORE, Binding { semantics, ..Binding::NONE });
            tests.push(Raw::Call(
                function,
                [value.clone(), given].into_iter().chain(flags).collect(),
            ));
            values.push(value);
        }
        Ok([vec![Raw::Coalesce(tests)], values].concat())
    }
}

/// A sort key with its analyzed expression.
type Key<'a> = (&'a ast::OrderBy, Typed);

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
