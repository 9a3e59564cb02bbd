//! The tree by which a match is divided among groups.
//!
//! Its shape decides the result. Adjacent atoms without groups, back references or conflicting
//! preferences form one leaf, which takes its share of the text as a whole: in `a*b?(b*)`, the run
//! `a*b?` is as long as possible, whatever that leaves to each of its atoms.

use std::mem;
use std::ops::Range;

use crate::automaton::{Automaton, Mode};
use crate::ctype::Locale;
use crate::expr::{Bounds, Direction, Expr};

/// A parsed pattern.
pub(crate) struct Pattern {
    pub(crate) root: Node,
    pub(crate) group_count: usize,
    /// An upper bound on the levels of recursion in a search, which includes building automata.
    pub(crate) depth: usize,
    pub(crate) lookarounds: Vec<Lookaround>,
    /// Whether back references ignore case. Classes have their cases added already.
    pub(crate) insensitive: bool,
    /// The locale of word constraints, and of the case of back references.
    pub(crate) locale: Locale,
}

/// A lookahead or lookbehind constraint.
pub(crate) struct Lookaround {
    pub(crate) direction: Direction,
    pub(crate) negated: bool,
    pub(crate) forward: Automaton,
    pub(crate) backward: Automaton,
}

/// The match that is chosen among those with the same start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preference {
    Longest,
    Shortest,
}

/// A quantifier. `{m}` has no preference of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quantifier {
    pub(crate) bounds: Bounds,
    pub(crate) preference: Option<Preference>,
}

impl Quantifier {
    pub(crate) const NONE: Self = Self { bounds: Bounds::ONCE, preference: None };
}

/// The properties that a node inherits from its contents.
#[derive(Clone, Copy, Default)]
pub(crate) struct Traits {
    /// The first preference in the node.
    preference: Option<Preference>,
    /// Whether the node has both preferences.
    mixed: bool,
    /// The first and the last group in the node.
    groups: Option<(usize, usize)>,
    pub(crate) back_references: bool,
}

impl Traits {
    fn preferring(preference: Option<Preference>) -> Self {
        Self { preference, ..Self::default() }
    }

    /// The traits of this node followed by another.
    fn then(self, next: Self) -> Self {
        let conflict = self.preference.zip(next.preference).is_some_and(|(a, b)| a != b);
        Self {
            preference: self.preference.or(next.preference),
            mixed: self.mixed || next.mixed || conflict,
            groups: match (self.groups, next.groups) {
                (Some((first, _)), Some((_, last))) => Some((first, last)),
                (own, other) => own.or(other),
            },
            back_references: self.back_references || next.back_references,
        }
    }

    pub(crate) fn preference(self) -> Preference {
        self.preference.unwrap_or(Preference::Longest)
    }

    pub(crate) fn groups(self) -> Range<usize> {
        self.groups.map_or(0..0, |(first, last)| first..last + 1)
    }

    pub(crate) fn needs_dissection(self) -> bool {
        self.groups.is_some() || self.back_references
    }
}

/// A part of a pattern.
pub(crate) struct Node {
    pub(crate) kind: NodeKind,
    pub(crate) traits: Traits,
    pub(crate) forward: Automaton,
}

pub(crate) enum NodeKind {
    /// A node whose inner structure does not matter.
    Leaf,
    Group(usize, Box<Node>),
    Concat(Vec<Part>),
    Alternation(Vec<Node>),
    Iteration(Box<Iteration>),
    BackReference(usize, Bounds),
}

/// An element of a concatenation.
pub(crate) struct Part {
    pub(crate) node: Node,
    /// The backward automaton of the later parts.
    pub(crate) rest: Automaton,
}

/// A repetition whose iterations have to be told apart.
pub(crate) struct Iteration {
    pub(crate) body: Node,
    pub(crate) bounds: Bounds,
    /// The backward automaton of any number of iterations.
    pub(crate) rest: Automaton,
}

impl Node {
    fn new(kind: NodeKind, traits: Traits, expr: Expr) -> Self {
        let kind = if traits.needs_dissection() { kind } else { NodeKind::Leaf };
        Self { kind, traits, forward: Automaton::new(expr, Mode::Forward) }
    }

    pub(crate) fn expr(&self) -> &Expr {
        self.forward.expr()
    }

    pub(crate) fn leaf(expr: Expr) -> Self {
        Self::new(NodeKind::Leaf, Traits::default(), expr)
    }

    pub(crate) fn group(number: usize, inner: Self) -> Self {
        let own = Traits { groups: Some((number, number)), ..Traits::default() };
        let (traits, expr) = (own.then(inner.traits), inner.expr().clone());
        Self::new(NodeKind::Group(number, Box::new(inner)), traits, expr)
    }

    /// Creates a quantified back reference to the group `number`, which matches `group`.
    pub(crate) fn back_reference(number: usize, group: &Expr, quantifier: Quantifier) -> Self {
        let traits = Traits { back_references: true, ..Traits::preferring(quantifier.preference) };
        let expr = group.unconstrained().repeat(quantifier.bounds);
        Self::new(NodeKind::BackReference(number, quantifier.bounds), traits, expr)
    }

    /// Creates an alternation of two or more branches, which always prefers the longest match.
    pub(crate) fn alternation(branches: Vec<Self>) -> Self {
        let longest = Traits::preferring(Some(Preference::Longest));
        let traits = branches.iter().fold(longest, |traits, branch| traits.then(branch.traits));
        let expr = Expr::alternation(branches.iter().map(|node| node.expr().clone()).collect());
        Self::new(NodeKind::Alternation(branches), traits, expr)
    }

    fn parts(nodes: Vec<Self>, exprs: &[Expr]) -> NodeKind {
        let rests = Expr::suffixes(exprs).into_iter().map(|e| Automaton::new(e, Mode::Backward));
        NodeKind::Concat(
            nodes.into_iter().zip(rests).map(|(node, rest)| Part { node, rest }).collect(),
        )
    }

    fn quantified(self, Quantifier { bounds, preference }: Quantifier) -> Self {
        let traits = Traits::preferring(preference).then(self.traits);
        if bounds == Bounds::ONCE && (preference.is_none() || !traits.mixed) {
            return self;
        }
        let expr = self.expr().repeat(bounds);
        let kind = if !traits.needs_dissection() {
            NodeKind::Leaf
        } else if bounds.min > 0 && !traits.back_references {
            // Only the last iteration captures, and the earlier ones take their text as a whole.
            let fewer = Bounds { min: bounds.min - 1, max: bounds.max.map(|max| max - 1) };
            let exprs = [self.expr().repeat(fewer), self.expr().clone()];
            let [earlier, _] = exprs.clone();
            let earlier = Self::new(NodeKind::Leaf, Traits::preferring(traits.preference), earlier);
            Self::parts(vec![earlier, self], &exprs)
        } else {
            let rest = Automaton::new(self.expr().repeat(Bounds::ANY), Mode::Backward);
            NodeKind::Iteration(Box::new(Iteration { body: self, bounds, rest }))
        };
        Self::new(kind, traits, expr)
    }
}

/// A concatenation under construction.
#[derive(Default)]
pub(crate) struct Branch {
    nodes: Vec<Node>,
    traits: Traits,
    /// The atoms that will form the next leaf.
    run: Vec<Expr>,
    run_traits: Traits,
    /// The preference of a `{1,1}` on an atom that has none. It counts only if something follows.
    deferred: Option<Preference>,
}

impl Branch {
    /// Appends a quantified atom.
    pub(crate) fn push(&mut self, atom: Node, quantifier: Quantifier) {
        self.traits = self.traits.then(Traits::preferring(self.deferred.take()));
        if quantifier.bounds.max == Some(0) {
            return;
        }
        let own = Traits::preferring(quantifier.preference).then(atom.traits);
        let run_traits = self.run_traits.then(own);
        if !run_traits.mixed && !run_traits.needs_dissection() {
            self.run.push(atom.expr().repeat(quantifier.bounds));
            self.run_traits = run_traits;
            self.traits = self.traits.then(own);
            return;
        }
        self.finish_run();
        let node = atom.quantified(quantifier);
        self.traits = self.traits.then(node.traits);
        self.deferred = quantifier.preference;
        self.nodes.push(node);
    }

    fn finish_run(&mut self) {
        if !self.run.is_empty() {
            let expr = Expr::concat(mem::take(&mut self.run));
            self.nodes.push(Node::new(NodeKind::Leaf, mem::take(&mut self.run_traits), expr));
        }
    }

    pub(crate) fn finish(mut self) -> Node {
        self.finish_run();
        if self.nodes.len() == 1
            && let Some(only) = self.nodes.pop()
        {
            return Node { traits: self.traits, ..only };
        }
        let exprs: Vec<_> = self.nodes.iter().map(|node| node.expr().clone()).collect();
        Node::new(Node::parts(self.nodes, &exprs), self.traits, Expr::concat(exprs))
    }
}
