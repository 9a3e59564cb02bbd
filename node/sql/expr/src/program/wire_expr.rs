//! The wire format of the expressions in scan programs.

use std::cell::Cell;

use bytes::Bytes;
use crdb_sql_catalog::encoding::{encode_datum, is_released_value, take_datum};
use crdb_value::{Datum, Semantics, SqlType, TypeSpec};

use super::pushable::{FUNCTIONS, operator, signature_of};
use crate::func::syntax;
use crate::{CmpOp, EvalCtx, Expr, FuncRef};

/// An expression. Its kind determines which other fields it has.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProgramExpr {
    #[prost(enumeration = "ProgramExprKind", tag = "1")]
    pub(super) kind: i32,
    #[prost(message, repeated, tag = "2")]
    pub(super) operands: Vec<ProgramExpr>,
    /// The spelling of an operator, or the signature of a function.
    #[prost(string, tag = "3")]
    pub(super) name: String,
    /// The value of a constant, in the encoding of columns.
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) value: Bytes,
    /// The position of a column, or the type modifier of a cast.
    #[prost(sint32, tag = "5")]
    pub(super) number: i32,
    /// The OIDs of an operator's operand types, or of a cast's source and target.
    #[prost(uint32, repeated, tag = "6")]
    pub(super) types: Vec<u32>,
    /// Whether a test is negated, a comparison is with ALL, a cast is explicit, or an operator
    /// has PostgreSQL's semantics.
    #[prost(bool, tag = "7")]
    pub(super) flag: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum ProgramExprKind {
    Constant = 0,
    Column = 1,
    Operator = 2,
    Comparison = 3,
    Call = 4,
    And = 5,
    Or = 6,
    Not = 7,
    IsNull = 8,
    IsTrue = 9,
    IsFalse = 10,
    IsDistinct = 11,
    InList = 12,
    Quantified = 13,
    Case = 14,
    Coalesce = 15,
    Cast = 16,
}

impl ProgramExpr {
    /// Encodes a pushable expression over the table's `columns`, which must ascend. The parts that
    /// read no column become constants. Returns `None` if one of them fails, because its error may
    /// be raised only once a row needs it, if its value has no encoding, or as soon as they
    /// exceed the bytes in `room`.
    pub(super) fn bind(
        expr: &Expr,
        eval: &EvalCtx<'_>,
        columns: &[usize],
        room: &Cell<usize>,
    ) -> Option<Self> {
        use ProgramExprKind as Kind;
        let of = |kind: Kind, flag: bool| Self { kind: kind.into(), flag, ..Self::default() };
        let named = |kind, name: &str, flag| Self { name: name.to_owned(), ..of(kind, flag) };
        if let Some(operator) = like_as_operator(expr) {
            return Self::bind(&operator, eval, columns, room);
        }
        let mut wire = match expr {
            _ if expr.is_row_independent() => {
                let value = expr.eval_ref(eval, &[]).ok().filter(|it| is_released_value(it))?;
                let value = encode_datum(&value);
                room.set(room.get().checked_sub(value.len())?);
                return decode_value(&value).map(|_| Self { value, ..of(Kind::Constant, false) });
            }
            Expr::Column(column) => {
                let number = columns.binary_search(column).ok()?.try_into().ok()?;
                Self { number, ..of(Kind::Column, false) }
            }
            Expr::Binary(op, ..) => {
                let types = vec![op.left.oid(), op.right.oid()];
                Self { types, ..named(Kind::Operator, op.name, op.semantics.is_postgres()) }
            }
            Expr::Compare(op, ..) => named(Kind::Comparison, op.as_str(), false),
            Expr::Call(function, _) => named(Kind::Call, signature_of(function.0)?, false),
            Expr::And(..) => of(Kind::And, false),
            Expr::Or(..) => of(Kind::Or, false),
            Expr::Not(_) => of(Kind::Not, false),
            Expr::IsNull(_, negated) => of(Kind::IsNull, *negated),
            Expr::IsBool { value: true, negated, .. } => of(Kind::IsTrue, *negated),
            Expr::IsBool { value: false, negated, .. } => of(Kind::IsFalse, *negated),
            Expr::Distinct { negated, .. } => of(Kind::IsDistinct, *negated),
            Expr::InList { negated, .. } => of(Kind::InList, *negated),
            Expr::Quantified { op, all, .. } => named(Kind::Quantified, op.as_str(), *all),
            Expr::Case { .. } => of(Kind::Case, false),
            Expr::Coalesce(_) => of(Kind::Coalesce, false),
            Expr::Cast { from, to, explicit, .. } => {
                let types = vec![from.oid(), to.ty.oid()];
                Self { types, number: to.typmod, ..of(Kind::Cast, *explicit) }
            }
            _ => return None,
        };
        let mut operands = Some(Vec::new());
        expr.each_child(&mut |operand| {
            operands = operands.take().and_then(|mut bound| {
                bound.push(Self::bind(operand, eval, columns, room)?);
                Some(bound)
            });
        });
        wire.operands = operands?;
        Some(wire)
    }

    /// Returns the conjunction of two conditions. That of two constants is folded, as
    /// [`Self::to_expr`] demands.
    pub(super) fn and(self, other: Self) -> Self {
        if [&self, &other].iter().all(|it| it.kind() == ProgramExprKind::Constant) {
            let is = |it: &Self, truth| it.value == encode_datum(&Datum::Bool(truth));
            return if is(&self, false) || is(&other, true) { self } else { other };
        }
        Self { kind: ProgramExprKind::And.into(), operands: vec![self, other], ..Self::default() }
    }

    /// Counts the operations, apart from reads of columns and constants.
    pub(super) fn operations(&self) -> u64 {
        u64::from(!self.operands.is_empty())
            + self.operands.iter().map(Self::operations).sum::<u64>()
    }

    /// Decodes an expression over rows of `width` columns. Returns `None` if it is malformed.
    pub(super) fn to_expr(&self, width: usize) -> Option<Expr> {
        use ProgramExprKind as Kind;
        let operands = self.operands.iter().map(|operand| operand.to_expr(width));
        let mut operands = operands.collect::<Option<Vec<Expr>>>()?.into_iter();
        let mut next = || operands.next().map(Box::new);
        let negated = self.flag;
        let expr = match Kind::try_from(self.kind).ok()? {
            Kind::Constant => Expr::Const(decode_value(&self.value)?),
            Kind::Column => {
                Expr::Column(usize::try_from(self.number).ok().filter(|at| *at < width)?)
            }
            Kind::Operator => {
                let semantics = if self.flag { Semantics::Postgres } else { Semantics::Cockroach };
                Expr::Binary(operator(&self.name, self.type_pair()?, semantics)?, next()?, next()?)
            }
            Kind::Comparison => Expr::Compare(CmpOp::named(&self.name)?, next()?, next()?),
            Kind::Call => {
                let (_, function) = FUNCTIONS.iter().find(|(name, _)| *name == self.name)?;
                let has_arity = function.variadic || function.args.len() == operands.len();
                has_arity
                    .then(|| Expr::Call(FuncRef::new(function), operands.by_ref().collect()))?
            }
            Kind::And => Expr::And(next()?, next()?),
            Kind::Or => Expr::Or(next()?, next()?),
            Kind::Not => Expr::Not(next()?),
            Kind::IsNull => Expr::IsNull(next()?, negated),
            Kind::IsTrue => Expr::IsBool { expr: next()?, value: true, negated },
            Kind::IsFalse => Expr::IsBool { expr: next()?, value: false, negated },
            Kind::IsDistinct => Expr::Distinct { left: next()?, right: next()?, negated },
            Kind::InList => {
                Expr::InList { expr: next()?, list: operands.by_ref().collect(), negated }
            }
            Kind::Quantified => {
                let (op, all) = (CmpOp::named(&self.name)?, self.flag);
                Expr::Quantified { left: next()?, op, array: next()?, all }
            }
            Kind::Case => {
                let otherwise = Box::new(operands.next_back()?);
                let mut branches = Vec::new();
                while let Some(when) = operands.next() {
                    branches.push((when, operands.next()?));
                }
                Expr::Case { branches, otherwise }
            }
            Kind::Coalesce => Expr::Coalesce(operands.by_ref().collect()),
            Kind::Cast => {
                let (from, ty) = self.type_pair()?;
                let to = TypeSpec::new(ty, self.number);
                Expr::Cast {
                    expr: next()?,
                    from,
                    to,
                    explicit: self.flag,
                    semantics: Semantics::Cockroach,
                }
            }
        };
        // The gateway folds what reads no column, and the rules do not look inside such parts.
        let is_folded = matches!(expr, Expr::Const(_)) || !expr.is_row_independent();
        (operands.len() == 0 && is_folded).then_some(expr)
    }

    fn type_pair(&self) -> Option<(SqlType, SqlType)> {
        let [first, second] = *self.types else { return None };
        SqlType::from_stored_oid(first).zip(SqlType::from_stored_oid(second))
    }
}

/// Returns the operator for a LIKE with the default escape character. Unlike a function, an
/// operator borrows its operands.
fn like_as_operator(expr: &Expr) -> Option<Expr> {
    let Expr::Call(function, args) = expr else { return None };
    let [text, pattern, Expr::Const(escape)] = args.as_slice() else { return None };
    let is_like = *function == FuncRef::new(&syntax::LIKE) && escape.as_str() == Some("\\");
    let op =
        is_like.then(|| operator("~~", (SqlType::Text, SqlType::Text), Semantics::Cockroach))??;
    Some(Expr::Binary(op, Box::new(text.clone()), Box::new(pattern.clone())))
}

/// Decodes a value that fills `bytes`.
pub(super) fn decode_value(mut bytes: &[u8]) -> Option<Datum> {
    take_datum(&mut bytes).ok().filter(|_| bytes.is_empty())
}
