//! Traversal and rewriting of expression trees.

use std::convert::Infallible;

use crdb_value::{Datum, Result, SqlType};

use super::Expr;
use crate::func::Ret;

/// Calls `$f` for each child, through a shared or a mutable reference.
macro_rules! each_child {
    ($expr:expr, $f:ident) => {
        match $expr {
            Self::Const(_)
            | Self::Column(_)
            | Self::Outer { .. }
            | Self::Param(_)
            | Self::Bound(_)
            | Self::Slot(_) => Ok(()),
            Self::Let { values, body } => {
                for value in values {
                    $f(value)?;
                }
                $f(body)
            }
            Self::Binary(_, l, r)
            | Self::Compare(_, l, r)
            | Self::And(l, r)
            | Self::Or(l, r)
            | Self::Subscript(l, r)
            | Self::Distinct { left: l, right: r, .. }
            | Self::Quantified { left: l, array: r, .. } => {
                $f(l)?;
                $f(r)
            }
            Self::Not(e)
            | Self::IsNull(e, _)
            | Self::IsBool { expr: e, .. }
            | Self::Cast { expr: e, .. } => $f(e),
            Self::Call(_, items)
            | Self::Unplanned(_, items)
            | Self::Record(_, items)
            | Self::Coalesce(items)
            | Self::Array { items, .. }
            | Self::InSlot { left: items, .. } => items.into_iter().try_for_each($f),
            Self::InList { expr, list, .. } => {
                $f(expr)?;
                list.into_iter().try_for_each($f)
            }
            Self::Case { branches, otherwise } => {
                for (when, then) in branches {
                    $f(when)?;
                    $f(then)?;
                }
                $f(otherwise)
            }
        }
    };
}

impl<U> Expr<U> {
    /// Calls `f` for each operand, in the order of evaluation.
    pub fn each_child(&self, f: &mut dyn FnMut(&Self)) {
        let mut visit = |part: &Self| {
            f(part);
            Ok::<(), Infallible>(())
        };
        let Ok(()) = (|| each_child!(self, visit))();
    }

    pub fn each_child_mut(&mut self, f: &mut dyn FnMut(&mut Self) -> Result<()>) -> Result<()> {
        each_child!(self, f)
    }

    /// Whether the expression or any subexpression satisfies `f`.
    pub fn any(&self, f: &mut dyn FnMut(&Self) -> bool) -> bool {
        if f(self) {
            return true;
        }
        let mut found = false;
        self.each_child(&mut |part| found = found || crdb_value::stack::maybe_grow(|| part.any(f)));
        found
    }

    /// Rewrites the tree bottom-up.
    pub fn rewrite(&mut self, f: &mut dyn FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.each_child_mut(&mut |part| crdb_value::stack::maybe_grow(|| part.rewrite(f)))?;
        f(self)
    }

    /// Rewrites the tree top-down, and does not descend where `f` returns true.
    pub fn rewrite_down(&mut self, f: &mut dyn FnMut(&mut Self) -> Result<bool>) -> Result<()> {
        if f(self)? {
            return Ok(());
        }
        self.each_child_mut(&mut |part| crdb_value::stack::maybe_grow(|| part.rewrite_down(f)))
    }

    /// Appends the input columns that the expression reads to `out`.
    pub fn columns(&self, out: &mut Vec<usize>) {
        if let Self::Column(i) = self {
            out.push(*i);
        }
        self.each_child(&mut |part| crdb_value::stack::maybe_grow(|| part.columns(out)));
    }

    /// Replaces the outermost subexpressions for which `f` returns another.
    pub fn replace(&mut self, f: &mut dyn FnMut(&Self) -> Option<Self>) {
        if let Some(new) = f(self) {
            *self = new;
            return;
        }
        let mut visit = |part: &mut Self| {
            crdb_value::stack::maybe_grow(|| part.replace(f));
            Ok::<(), Infallible>(())
        };
        let Ok(()) = (|| each_child!(self, visit))();
    }

    /// Whether the expression calls a volatile function.
    pub fn is_volatile(&self) -> bool {
        self.any(&mut |e| matches!(e, Self::Call(f, _) if f.0.volatile))
    }

    /// Whether the value is the same for every input row: no column, nothing volatile.
    pub fn is_row_independent(&self) -> bool {
        !self.any(&mut |e| match e {
            Self::Column(_) | Self::Bound(_) | Self::Unplanned(..) => true,
            Self::Call(f, _) => f.0.volatile,
            _ => false,
        })
    }

    /// Whether the value is known when the statement is analyzed.
    pub fn is_constant(&self) -> bool {
        !self.any(&mut |e| match e {
            Self::Column(_)
            | Self::Unplanned(..)
            | Self::Outer { .. }
            | Self::Param(_)
            | Self::Bound(_)
            | Self::Slot(_)
            | Self::InSlot { .. } => true,
            // A function may show an enum's label, which is not known for a stored expression.
            Self::Call(f, args) => {
                let shows_label =
                    matches!(f.0.ret, Ret::T(SqlType::Text | SqlType::Json | SqlType::Jsonb))
                        && args.iter().any(Self::has_enum_constant);
                f.0.volatile || f.0.stable || shows_label
            }
            // The text forms of times depend on the session, and texts such as `'now'` on the
            // clock.
            Self::Cast { from, to, .. } => {
                let (from, to) = (from.element(), to.ty.element());
                from.category() != to.category() && !from.is_number()
                    || to.is_oid()
                    || to == SqlType::TimeTz
            }
            _ => false,
        })
    }

    fn has_enum_constant(&self) -> bool {
        self.any(&mut |e| match e {
            Self::Const(Datum::Array(array)) => array.elem.enum_type().is_some(),
            e => {
                matches!(e, Self::Const(Datum::Enum(..)))
                    || matches!(e, Self::Const(Datum::Record(it)) if it.composite != 0)
            }
        })
    }

    /// Appends the operands of the top-level ANDs to `out`.
    pub fn conjuncts(self, out: &mut Vec<Self>) {
        match self {
            Self::And(l, r) => {
                l.conjuncts(out);
                r.conjuncts(out);
            }
            other => out.push(other),
        }
    }

    /// Lists the operands of the top-level ANDs.
    pub fn and_operands(&self) -> Vec<&Self> {
        self.operands(|e| if let Self::And(l, r) = e { Some([l, r]) } else { None })
    }

    /// Lists the operands of the top-level ORs.
    pub fn or_operands(&self) -> Vec<&Self> {
        self.operands(|e| if let Self::Or(l, r) = e { Some([l, r]) } else { None })
    }

    fn operands(&self, split: fn(&Self) -> Option<[&Self; 2]>) -> Vec<&Self> {
        let (mut open, mut operands) = (vec![self], Vec::new());
        while let Some(e) = open.pop() {
            match split(e) {
                Some([left, right]) => open.extend([right, left]),
                None => operands.push(e),
            }
        }
        operands
    }

    /// Combines conditions with OR. Returns `None` if there are none.
    pub fn any_of(items: impl IntoIterator<Item = Self>) -> Option<Self> {
        Self::combine(items.into_iter(), Self::Or)
    }

    /// Returns the comparison of two expressions.
    pub fn compare(op: super::CmpOp, left: Self, right: Self) -> Self {
        Self::Compare(op, Box::new(left), Box::new(right))
    }

    /// Combines conditions with AND. Returns `None` if there are none.
    pub fn all_of(items: impl IntoIterator<Item = Self>) -> Option<Self> {
        Self::combine(items.into_iter(), Self::And)
    }

    /// Combines operands in their order. Long lists become shallow trees, whose derived `Clone` and
    /// `Drop` cannot overflow the stack.
    fn combine(
        mut items: impl Iterator<Item = Self>,
        op: fn(Box<Self>, Box<Self>) -> Self,
    ) -> Option<Self> {
        const CHAIN_LENGTH: usize = 32;
        let mut chain =
            || items.by_ref().take(CHAIN_LENGTH).reduce(|l, r| op(Box::new(l), Box::new(r)));
        let first = chain()?;
        let Some(second) = chain() else { return Some(first) };
        let chains = Vec::from_iter([first, second].into_iter().chain(std::iter::from_fn(chain)));
        Self::combine(chains.into_iter(), op)
    }

    /// Returns the column that the expression reads, if it leaves a name or an OID as it is.
    pub fn key_column(&self) -> Option<usize> {
        let is_name = |ty| matches!(ty, SqlType::Name | SqlType::Text);
        let is_number = |ty: SqlType| ty.is_oid() || ty == SqlType::Int8;
        match self {
            Self::Column(at) => Some(*at),
            Self::Cast { expr, from, to, .. }
                if is_name(*from) && to.ty == SqlType::Text
                    || is_number(*from) && is_number(to.ty) =>
            {
                if let Self::Column(at) = **expr {
                    Some(at)
                } else {
                    None
                }
            }
            _ => None,
        }
    }

    pub fn has(&self, wanted: impl Fn(&U) -> bool) -> bool {
        self.any(&mut |part| matches!(part, Self::Unplanned(it, _) if wanted(it)))
    }
}
