//! The syntax tree of a path.
//!
//! Invariant: no tree is higher than [`MAX_HEIGHT`], so its recursive `Drop` is safe. Every
//! accessor counts as a level, because evaluation recurses from one accessor into the next.

use std::cmp::Ordering;

use crdb_value::{Json, Result, SqlError, SqlState};

use crate::like_regex::Pattern;

/// The maximum height of a tree. Stored paths must stay readable, so it is not configurable.
pub(crate) const MAX_HEIGHT: usize = 1000;
/// The level `last` of `.**`.
pub(crate) const LAST_LEVEL: u32 = u32::MAX;

pub(crate) fn too_deep() -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "jsonpath expression is nested too deeply")
}

fn above(height: usize) -> Result<usize> {
    if height < MAX_HEIGHT { Ok(height + 1) } else { Err(too_deep()) }
}

pub(crate) struct Path {
    pub(crate) strict: bool,
    pub(crate) expr: Expr,
}

/// An expression: a source of items, and the accessors that are applied to each of them in turn.
pub(crate) struct Expr {
    pub(crate) head: Head,
    pub(crate) accessors: Vec<Accessor>,
    height: usize,
}

impl Expr {
    pub(crate) fn new(head: Head) -> Result<Self> {
        let height = match &head {
            Head::Unary(_, operand) => above(operand.height)?,
            Head::Binary(_, left, right) => above(left.height.max(right.height))?,
            Head::Predicate(predicate) => predicate.height,
            Head::Literal(_) | Head::Variable(_) | Head::Root | Head::Current | Head::Last => 1,
        };
        Ok(Self { head, accessors: Vec::new(), height })
    }

    pub(crate) fn push(&mut self, accessor: Accessor) -> Result<()> {
        let inner = match &accessor {
            Accessor::Filter(predicate) => predicate.height,
            Accessor::Subscripts(subscripts) => {
                let bounds = subscripts.iter().flat_map(|it| it.to.iter().chain([&it.from]));
                bounds.map(|bound| bound.height).max().unwrap_or(0)
            }
            _ => 0,
        };
        self.height = above(self.height.max(inner))?;
        self.accessors.push(accessor);
        Ok(())
    }

    /// Whether this is a predicate without accessors. Only with accessors is one an operand.
    pub(crate) fn is_predicate(&self) -> bool {
        matches!(self.head, Head::Predicate(_)) && self.accessors.is_empty()
    }
}

pub(crate) enum Head {
    /// A scalar.
    Literal(Json),
    Variable(String),
    /// `$`
    Root,
    /// `@`
    Current,
    Last,
    Unary(Sign, Box<Expr>),
    Binary(Arithmetic, Box<Expr>, Box<Expr>),
    Predicate(Box<Predicate>),
}

pub(crate) enum Accessor {
    /// `.key`
    Member(String),
    /// `.*`
    AllMembers,
    /// `[*]`
    AllElements,
    /// `[1, 2 to 3]`
    Subscripts(Vec<Subscript>),
    /// `.**{first to last}`
    Descendants {
        first: u32,
        last: u32,
    },
    /// `?(predicate)`
    Filter(Box<Predicate>),
    Method(Method),
    /// `.datetime()`, with an optional template.
    Datetime(Option<String>),
}

pub(crate) struct Subscript {
    pub(crate) from: Expr,
    pub(crate) to: Option<Expr>,
}

/// A condition that is true, false or unknown.
pub(crate) struct Predicate {
    pub(crate) condition: Condition,
    height: usize,
}

impl Predicate {
    pub(crate) fn new(condition: Condition) -> Result<Box<Self>> {
        let height = above(match &condition {
            Condition::Logical(_, left, right) => left.height.max(right.height),
            Condition::Not(operand) | Condition::IsUnknown(operand) => operand.height,
            Condition::Compare(_, left, right) | Condition::StartsWith(left, right) => {
                left.height.max(right.height)
            }
            Condition::Exists(operand) | Condition::LikeRegex(operand, _) => operand.height,
        })?;
        Ok(Box::new(Self { condition, height }))
    }
}

pub(crate) enum Condition {
    Logical(Connective, Box<Predicate>, Box<Predicate>),
    Not(Box<Predicate>),
    IsUnknown(Box<Predicate>),
    Exists(Expr),
    Compare(Comparison, Expr, Expr),
    StartsWith(Expr, Expr),
    LikeRegex(Expr, Box<Pattern>),
}

/// Declares an enum whose variants each have one spelling.
macro_rules! spelled {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $text:literal),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq)]
        pub(crate) enum $name { $($variant),* }

        impl $name {
            pub(crate) fn text(self) -> &'static str {
                match self { $(Self::$variant => $text),* }
            }

            pub(crate) fn from_text(text: &str) -> Option<Self> {
                [$(Self::$variant),*].into_iter().find(|it| it.text().eq_ignore_ascii_case(text))
            }
        }
    };
}

spelled! {
    Sign { Plus = "+", Minus = "-" }
}

spelled! {
    Arithmetic { Add = "+", Subtract = "-", Multiply = "*", Divide = "/", Modulo = "%" }
}

spelled! {
    Connective { And = "&&", Or = "||" }
}

spelled! {
    Comparison {
        Equal = "==",
        NotEqual = "!=",
        Less = "<",
        LessOrEqual = "<=",
        Greater = ">",
        GreaterOrEqual = ">=",
    }
}

spelled! {
    /// An item method without arguments.
    Method {
        Type = "type",
        Size = "size",
        Abs = "abs",
        Floor = "floor",
        Ceiling = "ceiling",
        Double = "double",
        KeyValue = "keyvalue",
    }
}

/// The binding strength of an operator, weakest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Precedence {
    Or,
    And,
    Comparison,
    Sum,
    Product,
    Sign,
    Primary,
}

impl Arithmetic {
    pub(crate) fn precedence(self) -> Precedence {
        match self {
            Self::Add | Self::Subtract => Precedence::Sum,
            Self::Multiply | Self::Divide | Self::Modulo => Precedence::Product,
        }
    }
}

impl Connective {
    pub(crate) fn precedence(self) -> Precedence {
        match self {
            Self::And => Precedence::And,
            Self::Or => Precedence::Or,
        }
    }
}

impl Comparison {
    pub(crate) fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}
