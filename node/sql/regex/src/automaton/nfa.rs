//! Scans by simulating a Thompson NFA over characters, for what a DFA cannot do.

use std::mem;
use std::ops::ControlFlow;

use crdb_value::Result;
use regex_automata::Span;
use regex_automata::util::prefilter::Prefilter;

use super::scan::{Context, Mode, Scan};
use crate::ctype;
use crate::expr::{Bounds, Constraint, Expr, ExprKind};

type StateId = usize;

enum State {
    /// Consumes a character of an [`ExprKind::Class`], which is shared to save memory.
    Class(Expr, StateId),
    Constraint(Constraint, StateId),
    /// Continues in both states. The first has priority.
    Split(StateId, StateId),
    Match,
}

struct Slot {
    state: State,
    /// The last round in which the state was reached.
    round: u64,
}

/// An NFA and the scratch space of its simulation.
pub(super) struct Nfa {
    slots: Vec<Slot>,
    start: StateId,
    mode: Mode,
    /// The number of positions simulated so far, over all scans.
    round: u64,
    /// The states to explore at the current position. The last has the highest priority.
    stack: Vec<StateId>,
    /// The states to explore at the next position. The first has the highest priority.
    next: Vec<StateId>,
}

impl Nfa {
    /// An upper bound on the bytes that the NFA of a language takes.
    pub(super) fn memory(expr: &Expr) -> usize {
        expr.size().states * (size_of::<Slot>() + 2 * size_of::<StateId>())
    }

    pub(super) fn new(expr: &Expr, mode: Mode) -> Self {
        let slots = Vec::with_capacity(expr.size().states + 1);
        let mut nfa = Self { slots, start: 0, mode, round: 0, stack: Vec::new(), next: Vec::new() };
        let accept = nfa.add(State::Match);
        nfa.start = nfa.compile(expr, accept, true);
        nfa
    }

    fn add(&mut self, state: State) -> StateId {
        self.slots.push(Slot { state, round: 0 });
        self.slots.len() - 1
    }

    /// Adds the states that match `expr` and continue in `next`. Returns the first of them.
    fn compile(&mut self, expr: &Expr, next: StateId, constrained: bool) -> StateId {
        match expr.kind() {
            ExprKind::Class(_) => self.add(State::Class(expr.clone(), next)),
            ExprKind::Constraint(_) if !constrained => next,
            ExprKind::Constraint(constraint) => self.add(State::Constraint(*constraint, next)),
            ExprKind::Concat(suffix) => {
                let backward = self.mode == Mode::Backward;
                let prepend = |next, item| self.compile(item, next, constrained);
                let items = suffix.items().iter();
                if backward { items.fold(next, prepend) } else { items.rfold(next, prepend) }
            }
            ExprKind::Alternation(branches) => {
                let mut others = None;
                for branch in branches.iter().rev() {
                    let first = self.compile(branch, next, constrained);
                    others = Some(others.map_or(first, |rest| self.add(State::Split(first, rest))));
                }
                others.unwrap_or(next)
            }
            ExprKind::Repeat(body, bounds) => self.compile_repeat(body, *bounds, next, constrained),
            ExprKind::Unconstrained(inner) => self.compile(inner, next, false),
        }
    }

    /// Adds a repetition. Leaving it has priority, so that `Mode::Leftmost` stops early.
    fn compile_repeat(
        &mut self,
        body: &Expr,
        Bounds { min, max }: Bounds,
        next: StateId,
        constrained: bool,
    ) -> StateId {
        let (tail, copies) = if let Some(max) = max {
            let optional = (min..max).fold(next, |rest, _| {
                let first = self.compile(body, rest, constrained);
                self.add(State::Split(next, first))
            });
            (optional, min)
        } else {
            let split = self.add(State::Split(next, next));
            let first = self.compile(body, split, constrained);
            if let Some(slot) = self.slots.get_mut(split) {
                slot.state = State::Split(next, first);
            }
            if min == 0 { (split, 0) } else { (first, min - 1) }
        };
        (0..copies).fold(tail, |rest, _| self.compile(body, rest, constrained))
    }

    /// Runs a scan.
    pub(super) fn scan(
        &mut self,
        context: &mut dyn Context,
        scan: Scan,
        prefilter: Option<&Prefilter>,
        visit: &mut dyn FnMut(usize) -> ControlFlow<()>,
    ) -> Result<()> {
        let backward = self.mode == Mode::Backward;
        let (mut at, mut may_start) = (scan.from, true);
        self.next.clear();
        while may_start || !self.next.is_empty() {
            if let Some(prefilter) = prefilter.filter(|_| self.next.is_empty()) {
                let span = Span { start: at, end: scan.to };
                let candidate = prefilter.find(context.text().as_bytes(), span);
                at = candidate.map_or(scan.to, |span| span.start);
                context.spend(at - span.start)?;
            }
            if may_start {
                self.next.push(self.start);
            }
            let (before, after) = context.text().split_at_checked(at).unwrap_or_default();
            let c = if backward { before.chars().next_back() } else { after.chars().next() };
            let matched = self.step(context, at, c)?;
            if matched && visit(at).is_break() {
                break;
            }
            may_start &= !(scan.anchored || matched && self.mode == Mode::Leftmost);
            let Some(c) = c.filter(|_| at != scan.to) else { break };
            at = if backward { at - c.len_utf8() } else { at + c.len_utf8() };
        }
        Ok(())
    }

    /// Explores the pending states at a position and moves them over the character `c`. Returns
    /// whether a match ends at the position.
    fn step(&mut self, context: &mut dyn Context, at: usize, c: Option<char>) -> Result<bool> {
        self.round += 1;
        mem::swap(&mut self.stack, &mut self.next);
        self.stack.reverse();
        self.next.clear();
        let (mut matched, mut steps) = (false, 0);
        while let Some(id) = self.stack.pop() {
            let Some(slot) = self.slots.get_mut(id).filter(|slot| slot.round != self.round) else {
                continue;
            };
            slot.round = self.round;
            steps += 1;
            match slot.state {
                State::Class(ref expr, next) => {
                    if let ExprKind::Class(class) = expr.kind()
                        && c.is_some_and(|c| ctype::contains(class, c))
                    {
                        self.next.push(next);
                    }
                }
                State::Constraint(constraint, next) => {
                    if context.holds(constraint, at)? {
                        self.stack.push(next);
                    }
                }
                State::Split(first, second) => self.stack.extend([second, first]),
                State::Match => {
                    matched = true;
                    if self.mode == Mode::Leftmost {
                        // No state of lower priority belongs to a match that starts earlier.
                        self.stack.clear();
                    }
                }
            }
        }
        context.spend(steps)?;
        Ok(matched)
    }
}
