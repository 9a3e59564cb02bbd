//! Analysis of joins, and of the cross product of the items of a FROM clause.

use crdb_sql_expr::{CmpOp, Expr};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::raw::{Raw, Typed, lower, needs_apply};
use super::scope::{Clause, OuterQuery, Scope, ScopeColumn};
use super::types::common_type;
use crate::logical::{Join, Node, Op};
use crate::physical::JoinKind;

/// Fails if both sides have a table of the same name.
pub(super) fn check_aliases(left: &Scope, right: &Scope) -> Result<()> {
    for r in &right.columns {
        let Some(table) = &r.table else { continue };
        let twice = left.columns.iter().any(|l| {
            l.table.as_ref() == Some(table)
                && (l.schema.is_none() || r.schema.is_none() || l.schema == r.schema)
        });
        if twice {
            return Err(SqlError::new(
                SqlState::DUPLICATE_ALIAS,
                format!("table name \"{table}\" specified more than once"),
            ));
        }
    }
    Ok(())
}

/// Whether an item of FROM is or contains a function or a LATERAL subquery.
fn may_read_earlier_items(item: &ast::TableExpr) -> bool {
    let mut open = vec![item];
    while let Some(item) = open.pop() {
        match item {
            ast::TableExpr::Subquery { lateral: true, .. } | ast::TableExpr::Function(_) => {
                return true;
            }
            ast::TableExpr::Join(join) => open.extend([&join.left, &join.right]),
            _ => {}
        }
    }
    false
}

impl Analyzer<'_> {
    /// Plans the cross product of the items of a FROM clause.
    pub(super) fn from(&mut self, members: &[ast::TableExpr]) -> Result<(Node, Scope)> {
        if members.len() > self.info.limits.plan_depth {
            return Err(crate::optimize::too_deep_error(self.info.limits.plan_depth));
        }
        let Some((first, others)) = members.split_first() else { return Ok(Default::default()) };
        let mut earlier = Vec::new();
        let (mut plan, mut scope) = self.item(first, &mut earlier)?;
        for member in others {
            let (join, right) = self.cross_join((plan, &mut scope), member, &mut earlier)?;
            plan = join.into();
            scope.columns.extend(right.columns);
        }
        Ok((plan, scope))
    }

    /// Plans an item of FROM. Its functions and LATERAL subqueries, also inside joins, may read the
    /// `earlier` items, of which the last has precedence.
    fn item(&mut self, item: &ast::TableExpr, earlier: &mut Vec<Scope>) -> Result<(Node, Scope)> {
        if let ast::TableExpr::Join(join) = item {
            return crdb_value::stack::maybe_grow(|| self.join(join, earlier));
        }
        if !may_read_earlier_items(item) {
            return self.table_expr(item);
        }
        let (depth, clause) = (self.outer_queries.len(), Clause::Plain("FROM"));
        let frames = earlier.drain(..).map(|scope| OuterQuery { scope, correlated: false, clause });
        self.outer_queries.extend(frames);
        let found = self.table_expr(item);
        let depth = depth.min(self.outer_queries.len());
        earlier.extend(self.outer_queries.drain(depth..).map(|frame| frame.scope));
        found
    }

    /// Joins an item to `left`. Returns the join and the item's scope.
    fn cross_join(
        &mut self,
        (left, scope): (Node, &mut Scope),
        member: &ast::TableExpr,
        earlier: &mut Vec<Scope>,
    ) -> Result<(Join, Scope)> {
        earlier.push(std::mem::take(scope));
        let found = self.item(member, earlier);
        *scope = earlier.pop().unwrap_or_default();
        let (right, right_scope) = found?;
        check_aliases(scope, &right_scope)?;
        let is_lateral =
            may_read_earlier_items(member) && right.reads_any(&scope.ids().into_iter().collect());
        if is_lateral && matches!(member, ast::TableExpr::Join(_)) {
            self.gate("a lateral reference out of a JOIN")?;
        }
        Ok((
            Join { is_lateral, ..Join::new(JoinKind::Inner, left, right, Vec::new()) },
            right_scope,
        ))
    }

    fn join(&mut self, written: &ast::Join, earlier: &mut Vec<Scope>) -> Result<(Node, Scope)> {
        let (left, mut scope) = self.item(&written.left, earlier)?;
        let (mut join, mut right) = self.cross_join((left, &mut scope), &written.right, earlier)?;
        join.kind = match written.kind {
            ast::JoinKind::Inner | ast::JoinKind::Cross => JoinKind::Inner,
            ast::JoinKind::Left => JoinKind::Left,
            ast::JoinKind::Right => JoinKind::Right,
            ast::JoinKind::Full => JoinKind::Full,
        };
        if join.is_lateral && join.kind.keeps_right() {
            let message = "invalid reference to FROM-clause entry on the left of a LATERAL";
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                .with_detail(
                    "The combining JOIN type must be INNER or LEFT for a LATERAL reference.",
                )
                .with_position(written.pos.0));
        }
        if join.kind.keeps_right() {
            self.add_match_marker(&written.left, &mut join.left, &mut scope);
        }
        if join.kind.keeps_left() {
            self.add_match_marker(&written.right, &mut join.right, &mut right);
        }
        scope.columns.iter_mut().for_each(|it| it.optional |= join.kind.keeps_right());
        right.columns.iter_mut().for_each(|it| it.optional |= join.kind.keeps_left());
        let is_in_right =
            |name: &String| right.columns.iter().any(|it| it.name == *name && !it.hidden);
        let shared: Option<Vec<String>> = match &written.constraint {
            ast::JoinConstraint::Using(names) => {
                Some(names.iter().map(|it| it.value.clone()).collect())
            }
            ast::JoinConstraint::Natural => {
                let shown = scope.columns.iter().filter(|it| !it.hidden && !it.merged);
                Some(shown.map(|it| it.name.clone()).filter(is_in_right).collect())
            }
            ast::JoinConstraint::On(_) | ast::JoinConstraint::None => None,
        };
        let left_width = scope.columns.len();
        let mut scope = Scope::of([scope.columns, right.columns].concat());
        if let Some(shared) = shared {
            self.bind(|it| it.add_join(written, &shared));
            return self.join_using(join, (scope, left_width), &shared, written.pos);
        }
        let ast::JoinConstraint::On(condition) = &written.constraint else {
            return Ok((join.into(), scope));
        };
        let condition = self.join_condition(&mut scope, condition)?;
        Ok((self.join_on(join, condition)?, scope))
    }

    /// Analyzes an ON condition. `scope` has the columns of both sides.
    pub(super) fn join_condition(&mut self, scope: &mut Scope, e: &ast::Expr) -> Result<Raw> {
        self.condition(scope, e, Clause::Plain("JOIN conditions"), "JOIN/ON")
    }

    /// Completes a join with its ON condition.
    pub(super) fn join_on(&mut self, mut join: Join, condition: Raw) -> Result<Node> {
        let mut parts = Vec::new();
        condition.conjuncts(&mut parts);
        // Correlated subqueries are costly, so they run only for pairs that pass the other
        // conditions.
        let (late, early): (Vec<Raw>, Vec<Raw>) = parts.into_iter().partition(needs_apply);
        join.conditions = self.lower_all_uncorrelated(early, "ON")?;
        match Raw::all_of(late) {
            Some(late) if join.kind == JoinKind::Inner => return self.filter(join.into(), late),
            Some(mut late) => {
                join.subquery_filter = Some((self.extract_items([&mut late])?, lower(late)?))
            }
            None => {}
        }
        Ok(join.into())
    }

    /// Adds a hidden constant to the nullable side of an outer join, unless that has a NOT NULL
    /// column. A whole-row reference tells by it whether a row of NULLs has matched.
    fn add_match_marker(&mut self, item: &ast::TableExpr, plan: &mut Node, scope: &mut Scope) {
        let is_not_null = |it: &ScopeColumn| {
            let stored = it.origin.as_ref().and_then(|(table, at)| table.columns.get(*at));
            stored.is_some_and(|it| !it.nullable)
        };
        let Some(first) = scope.columns.first().filter(|_| self.has_postgres_overloads()) else {
            return;
        };
        let is_virtual = first.schema.is_some() && first.origin.is_none();
        if matches!(item, ast::TableExpr::Join(_))
            || is_virtual
            || scope.columns.iter().any(is_not_null)
        {
            return;
        }
        let (id, spec) = (self.ids.add(), TypeSpec::plain(SqlType::Bool));
        let marker = ScopeColumn {
            hidden: true,
            schema: first.schema.clone(),
            ..ScopeColumn::new(id, first.table.clone(), String::new(), spec)
        };
        scope.columns.push(marker);
        *plan = std::mem::take(plan).then(Op::Compute(vec![(id, Expr::Const(Datum::Bool(true)))]));
    }

    /// Plans a USING or NATURAL join. The shared columns are compared, and appear once, first.
    fn join_using(
        &mut self,
        mut join: Join,
        (mut scope, left_width): (Scope, usize),
        names: &[String],
        pos: ast::Pos,
    ) -> Result<(Node, Scope)> {
        let (mut merged, mut computed) = (Vec::new(), Vec::new());
        for (at, name) in names.iter().enumerate() {
            if names.iter().take(at).any(|before| before == name) {
                let message =
                    format!("column name \"{name}\" appears more than once in USING clause");
                return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).with_position(pos.0));
            }
            let side = |columns: &[ScopeColumn], offset: usize, which: &str| {
                let mut hits =
                    columns.iter().enumerate().filter(|(_, c)| c.name == *name && !c.merged);
                match (hits.next(), hits.next()) {
                    (Some((at, _)), None) => Ok(offset + at),
                    (Some(_), Some(_)) => Err(SqlError::new(
                        SqlState::AMBIGUOUS_COLUMN,
                        format!("common column name \"{name}\" appears more than once in {which} table"),
                    )
                    .with_position(pos.0)),
                    (None, _) => Err(SqlError::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("column \"{name}\" specified in USING clause does not exist in {which} table"),
                    )
                    .with_position(pos.0)),
                }
            };
            let (l, r) = scope.columns.split_at_checked(left_width).unwrap_or((&[], &[]));
            let (at_l, at_r) = (side(l, 0, "left")?, side(r, left_width, "right")?);
            // The originals stay for qualified names.
            let [Some(l), Some(r)] = [at_l, at_r].map(|at| {
                let column = scope.columns.get_mut(at)?;
                (column.used, column.merged, column.hidden) = (true, true, true);
                column.is_named = true;
                Some(column.value())
            }) else {
                return Err(SqlError::internal("a USING column is not in scope"));
            };
            join.conditions.push(lower(self.compare(CmpOp::Eq, l.clone(), r.clone(), pos)?)?);
            let Typed { expr, spec, collation } = self.merged_value(join.kind, l, r)?;
            let id = if let Raw::Column(id) = expr { id } else { self.ids.add() };
            computed.extend(
                (expr != Raw::Column(id)).then(|| lower(expr).map(|e| (id, e))).transpose()?,
            );
            merged
                .push(ScopeColumn { collation, ..ScopeColumn::new(id, None, name.clone(), spec) });
        }
        merged.append(&mut scope.columns);
        Ok((Node::from(join).then(Op::Compute(computed)), Scope::of(merged)))
    }

    /// Returns the value of a column of USING. If it can come from the right side, its type must
    /// hold the values of both.
    fn merged_value(&mut self, kind: JoinKind, left: Typed, right: Typed) -> Result<Typed> {
        let is_alike = left.spec == right.spec || left.ty().element() == SqlType::Record;
        if !kind.keeps_right() && (is_alike || !self.has_postgres_overloads()) {
            return Ok(left);
        }
        if !kind.keeps_right() {
            // PostgreSQL always takes the common type without a length or precision, in an inner
            // join from a side that has just that.
            let ty = common_type("JOIN/USING", &[left.ty(), right.ty()], self.semantics())?;
            let collation = left.collation;
            let expr = match kind == JoinKind::Inner && right.spec == TypeSpec::plain(ty) {
                true => right.expr,
                false => self.coerce_implicit(left, ty)?,
            };
            return Ok(Typed { collation, ..Typed::new(expr, ty) });
        }
        let spec = match left.spec == right.spec {
            true => left.spec,
            false => TypeSpec::plain(common_type(
                "JOIN/USING",
                &[left.ty(), right.ty()],
                self.semantics(),
            )?),
        };
        self.views.widened_columns += usize::from(spec.ty != left.ty());
        let collation = match kind {
            JoinKind::Full => self.checked(left.collation.merge(right.collation))?,
            _ => right.collation,
        };
        let right = self.coerce(right, spec, CastContext::Implicit)?;
        let left = self.coerce(left, spec, CastContext::Implicit)?;
        Ok(Typed {
            expr: if kind == JoinKind::Full { Raw::Coalesce(vec![left, right]) } else { right },
            spec,
            collation,
        })
    }
}
