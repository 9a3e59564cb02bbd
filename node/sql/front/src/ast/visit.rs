//! The traversal of a query or an expression, including all subqueries.

use super::{
    DataStatement, Distinct, Expr, FrameBound, FunctionArgs, FunctionCall, JoinConstraint, OrderBy,
    Quantifier, Query, QueryBody, Select, SelectItem, Subscript, TableExpr, TypeName, Values,
    WindowClause, WindowSpec,
};

/// The callbacks of a traversal. Each may change its node before the children are visited.
pub trait Visitor {
    /// Visits an expression.
    fn expr(&mut self, _: &mut Expr) {}
    /// Visits an item of FROM.
    fn table(&mut self, _: &mut TableExpr) {}
    /// Visits a SELECT.
    fn select(&mut self, _: &mut Select) {}
    /// Visits a VALUES list.
    fn values(&mut self, _: &mut Values) {}
    /// Visits a query.
    fn query(&mut self, _: &mut Query) {}
    /// Visits a key of ORDER BY.
    fn sort_key(&mut self, _: &mut OrderBy) {}
    /// Visits the type of a cast or of a function's column definition.
    fn type_name(&mut self, _: &mut TypeName) {}
}

impl<F: FnMut(&mut Expr)> Visitor for F {
    fn expr(&mut self, e: &mut Expr) {
        self(e);
    }
}

fn visit_all<'a>(exprs: impl IntoIterator<Item = &'a mut Expr>, visitor: &mut dyn Visitor) {
    exprs.into_iter().for_each(|e| e.visit(visitor));
}

fn visit_keys(keys: &mut [OrderBy], visitor: &mut dyn Visitor) {
    for key in keys {
        visitor.sort_key(key);
        key.expr.visit(visitor);
    }
}

impl Expr {
    /// Visits the expression and everything in it.
    pub fn visit(&mut self, visitor: &mut dyn Visitor) {
        visitor.expr(self);
        match self {
            Self::Literal(..) | Self::Column(_) | Self::Placeholder(..) | Self::Default(_) => {}
            Self::Subquery(query, _)
            | Self::Exists { query, .. }
            | Self::ArraySubquery(query, _) => query.visit(visitor),
            Self::InSubquery { expr, query, .. } => {
                expr.visit(visitor);
                query.visit(visitor);
            }
            Self::Unary { expr, .. }
            | Self::Is { expr, .. }
            | Self::Collate { expr, .. }
            | Self::Field { expr, .. } => expr.visit(visitor),
            Self::Cast { expr, ty, .. } => {
                visitor.type_name(ty);
                expr.visit(visitor);
            }
            Self::Binary { left, right, .. }
            | Self::IsDistinctFrom { left, right, .. }
            | Self::AtTimeZone { expr: left, zone: right, .. } => {
                visit_all([&mut **left, right], visitor);
            }
            Self::InList { expr, list, .. } => {
                visit_all([&mut **expr].into_iter().chain(list), visitor);
            }
            Self::Between { expr, low, high, .. } => visit_all([&mut **expr, low, high], visitor),
            Self::Like { expr, pattern, escape, .. } => {
                visit_all([&mut **expr, pattern].into_iter().chain(escape.as_deref_mut()), visitor);
            }
            Self::Quantified(quantified) => {
                quantified.left.visit(visitor);
                match &mut quantified.over {
                    Quantifier::Array(array) => array.visit(visitor),
                    Quantifier::Query(query) => query.visit(visitor),
                }
            }
            Self::Case { operand, branches, otherwise, .. } => {
                visit_all(operand.as_deref_mut(), visitor);
                visit_all(branches.iter_mut().flat_map(|it| [&mut it.when, &mut it.then]), visitor);
                visit_all(otherwise.as_deref_mut(), visitor);
            }
            Self::Function(call) => call.visit(visitor),
            Self::Array(items, _) | Self::Row(items, _) => visit_all(items, visitor),
            Self::Subscript { expr, subscript, .. } => {
                expr.visit(visitor);
                match &mut **subscript {
                    Subscript::Index(index) => index.visit(visitor),
                    Subscript::Slice(from, to) => visit_all(from.iter_mut().chain(to), visitor),
                }
            }
        }
    }
}

impl FunctionCall {
    fn visit(&mut self, visitor: &mut dyn Visitor) {
        if let FunctionArgs::List(args) = &mut self.args {
            visit_all(args, visitor);
        }
        visit_keys(&mut self.order_by, visitor);
        visit_keys(&mut self.within_group, visitor);
        visit_all(&mut self.filter, visitor);
        if let Some(WindowClause::Spec(window)) = &mut self.over {
            window.visit(visitor);
        }
    }
}

impl WindowSpec {
    fn visit(&mut self, visitor: &mut dyn Visitor) {
        visit_all(&mut self.partition_by, visitor);
        visit_keys(&mut self.order_by, visitor);
        for bound in self.frame.iter_mut().flat_map(|it| [&mut it.start, &mut it.end]) {
            if let FrameBound::Preceding(offset) | FrameBound::Following(offset) = bound {
                offset.visit(visitor);
            }
        }
    }
}

impl Query {
    /// Visits the query and everything in it, except SHOW and the statements that write.
    pub fn visit(&mut self, visitor: &mut dyn Visitor) {
        visitor.query(self);
        for cte in self.with.iter_mut().flat_map(|with| &mut with.ctes) {
            if let DataStatement::Query(query) = &mut cte.statement {
                query.visit(visitor);
            }
        }
        self.body.visit(visitor);
        visit_keys(&mut self.order_by, visitor);
        visit_all(self.limit.iter_mut().chain(&mut self.offset).chain(&mut self.as_of), visitor);
    }
}

impl QueryBody {
    fn visit(&mut self, visitor: &mut dyn Visitor) {
        match self {
            Self::Select(select) => select.visit(visitor),
            Self::Values(values) => {
                visitor.values(values);
                visit_all(values.rows.iter_mut().flatten(), visitor);
            }
            Self::SetOp { left, right, .. } => {
                left.visit(visitor);
                right.visit(visitor);
            }
            Self::Query(query) => query.visit(visitor),
        }
    }
}

impl Select {
    fn visit(&mut self, visitor: &mut dyn Visitor) {
        visitor.select(self);
        if let Distinct::On(keys) = &mut self.distinct {
            visit_all(keys, visitor);
        }
        for item in &mut self.items {
            if let SelectItem::Expr { expr, .. } | SelectItem::ExprWildcard(expr) = item {
                expr.visit(visitor);
            }
        }
        self.from.iter_mut().for_each(|item| item.visit(visitor));
        let clauses = self.filter.iter_mut().chain(&mut self.group_by).chain(&mut self.having);
        visit_all(clauses, visitor);
        self.windows.iter_mut().for_each(|(_, window)| window.visit(visitor));
    }
}

impl TableExpr {
    fn visit(&mut self, visitor: &mut dyn Visitor) {
        visitor.table(self);
        match self {
            Self::Table(_) | Self::Show(_) => {}
            Self::Subquery { query, .. } => query.visit(visitor),
            Self::Function(function) => {
                function.call.visit(visitor);
                function.column_types.iter_mut().for_each(|(_, ty)| visitor.type_name(ty));
            }
            Self::Join(join) => {
                join.left.visit(visitor);
                join.right.visit(visitor);
                if let JoinConstraint::On(condition) = &mut join.constraint {
                    condition.visit(visitor);
                }
            }
        }
    }
}
