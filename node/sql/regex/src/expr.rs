//! Regular languages: what a part of a pattern matches, without groups or greediness.

use std::rc::Rc;

use regex_syntax::hir::ClassUnicode;

/// A condition on a position, which consumes no text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Constraint {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    WordBoundary,
    NotWordBoundary,
    /// An index into the lookarounds of the pattern.
    Lookaround(usize),
}

/// The direction in which text is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

/// The bounds of a repetition. No `max` means no limit, and `max` is never 0 in an [`Expr`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) min: u8,
    pub(crate) max: Option<u8>,
}

impl Bounds {
    pub(crate) const ONCE: Self = Self { min: 1, max: Some(1) };
    pub(crate) const ANY: Self = Self { min: 0, max: None };
}

/// A regular language. Clones share it.
#[derive(Clone)]
pub(crate) struct Expr(Rc<(ExprKind, Size)>);

pub(crate) enum ExprKind {
    Class(ClassUnicode),
    Constraint(Constraint),
    Concat(Suffix),
    Alternation(Vec<Expr>),
    Repeat(Expr, Bounds),
    /// A language with its constraints ignored: what a back reference to a group can match.
    Unconstrained(Expr),
}

/// The end of a shared list, so that all suffixes of a concatenation take linear space.
pub(crate) struct Suffix {
    list: Rc<[Expr]>,
    start: usize,
}

impl Suffix {
    pub(crate) fn items(&self) -> &[Expr] {
        self.list.get(self.start..).unwrap_or_default()
    }
}

/// The size of an [`Expr`] with its repetitions and shared parts written out.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    /// An upper bound on the states of an NFA over characters.
    pub(crate) states: usize,
    /// The ranges of all classes, which decide the size of an NFA over UTF-8 bytes.
    pub(crate) ranges: usize,
    pub(crate) depth: usize,
}

impl Size {
    const LEAF: Self = Self { states: 1, ranges: 0, depth: 1 };

    fn with_child(self, child: &Expr, copies: usize) -> Self {
        let child = child.size();
        Self {
            states: child.states.saturating_mul(copies).saturating_add(self.states),
            ranges: child.ranges.saturating_mul(copies).saturating_add(self.ranges),
            depth: self.depth.max(child.depth + 1),
        }
    }
}

impl Expr {
    fn new(kind: ExprKind, size: Size) -> Self {
        Self(Rc::new((kind, size)))
    }

    pub(crate) fn kind(&self) -> &ExprKind {
        &self.0.0
    }

    pub(crate) fn size(&self) -> Size {
        self.0.1
    }

    pub(crate) fn class(class: ClassUnicode) -> Self {
        let size = Size { ranges: class.ranges().len(), ..Size::LEAF };
        Self::new(ExprKind::Class(class), size)
    }

    pub(crate) fn constraint(constraint: Constraint) -> Self {
        Self::new(ExprKind::Constraint(constraint), Size::LEAF)
    }

    pub(crate) fn concat(items: Vec<Self>) -> Self {
        if let [only] = items.as_slice() {
            return only.clone();
        }
        let size = items.iter().fold(Size::LEAF, |size, item| size.with_child(item, 1));
        Self::new(ExprKind::Concat(Suffix { list: items.into(), start: 0 }), size)
    }

    /// For each item, the concatenation of the items after it.
    pub(crate) fn suffixes(items: &[Self]) -> Vec<Self> {
        let list: Rc<[Self]> = items.into();
        let mut size = Size::LEAF;
        let mut suffixes = Vec::with_capacity(items.len());
        for (index, item) in items.iter().enumerate().rev() {
            let suffix = Suffix { list: Rc::clone(&list), start: index + 1 };
            suffixes.push(Self::new(ExprKind::Concat(suffix), size));
            size = size.with_child(item, 1);
        }
        suffixes.reverse();
        suffixes
    }

    pub(crate) fn alternation(branches: Vec<Self>) -> Self {
        let splits = Size { states: branches.len(), ..Size::LEAF };
        let size = branches.iter().fold(splits, |size, branch| size.with_child(branch, 1));
        Self::new(ExprKind::Alternation(branches), size)
    }

    pub(crate) fn repeat(&self, bounds: Bounds) -> Self {
        match bounds {
            Bounds::ONCE => self.clone(),
            Bounds { max: Some(0), .. } => Self::concat(Vec::new()),
            Bounds { min, max } => {
                let splits = Size { states: max.map_or(1, |max| max - min).into(), ..Size::LEAF };
                let size = splits.with_child(self, max.unwrap_or(min.max(1)).into());
                Self::new(ExprKind::Repeat(self.clone(), bounds), size)
            }
        }
    }

    pub(crate) fn unconstrained(&self) -> Self {
        Self::new(ExprKind::Unconstrained(self.clone()), Size::LEAF.with_child(self, 1))
    }
}
