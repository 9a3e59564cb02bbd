//! Automata, which report the positions at which a language matches.
//!
//! A scan takes the cheapest engine that can finish it, and starts again if one gives up:
//!
//! 1. A lazy DFA for ASCII text, which is quick to build even for `\w{255}`.
//! 2. A lazy DFA for all text. It cannot have word boundaries, which depend on whole characters.
//! 3. The simulation of an NFA. It alone has lookarounds, and it takes over from a DFA that is too
//!    large or keeps overflowing its cache.

mod dfa;
mod nfa;
mod scan;

use std::cell::{OnceCell, RefCell};
use std::ops::ControlFlow;

use crdb_value::Result;
use regex_automata::util::prefilter::Prefilter;

use self::dfa::{Alphabet, Dfa, Outcome};
use self::nfa::Nfa;
pub(crate) use self::scan::{Context, Mode, Quota, Scan};
use crate::expr::Expr;
use crate::positions::Positions;

/// The steps that starting a scan costs.
const SETUP_STEPS: usize = 2;

/// A matcher for one language in one mode. It builds its engines on first use.
pub(crate) struct Automaton {
    expr: Expr,
    mode: Mode,
    engines: OnceCell<Box<Engines>>,
}

struct Engines {
    prefilter: Option<Prefilter>,
    ascii: Option<RefCell<Dfa>>,
    unicode: OnceCell<Option<Box<RefCell<Dfa>>>>,
    nfa: OnceCell<Option<RefCell<Nfa>>>,
}

impl Automaton {
    pub(crate) fn new(expr: Expr, mode: Mode) -> Self {
        Self { expr, mode, engines: OnceCell::new() }
    }

    pub(crate) fn expr(&self) -> &Expr {
        &self.expr
    }

    /// Calls `visit` with each position at which a match ends, in the order of the scan. If an
    /// engine gives up, `visit` sees the positions again from the first.
    fn scan(
        &self,
        context: &mut dyn Context,
        scan: Scan,
        mut visit: impl FnMut(usize) -> ControlFlow<()>,
    ) -> Result<()> {
        context.spend(SETUP_STEPS)?;
        let engines = self.engines.get_or_init(|| self.build(context.quota()));
        let prefilter = engines.prefilter.as_ref();
        let mut run = |dfa: &RefCell<Dfa>, context: &mut dyn Context| {
            let (outcome, steps) = dfa.borrow_mut().scan(context.text(), scan, &mut visit);
            context.spend(steps).map(|()| outcome)
        };
        let mut outcome = match (engines.unicode.get(), &engines.ascii) {
            (Some(Some(unicode)), _) => run(unicode, context)?,
            (_, Some(ascii)) => run(ascii, context)?,
            (_, None) => Outcome::GaveUp,
        };
        if outcome == Outcome::NotAscii {
            let unicode = engines.unicode.get_or_init(|| {
                let dfa =
                    Dfa::new(&self.expr, self.mode, Alphabet::Unicode, prefilter, context.quota());
                dfa.map(|dfa| Box::new(RefCell::new(dfa)))
            });
            if let Some(unicode) = unicode {
                outcome = run(unicode, context)?;
            }
        }
        if outcome == Outcome::Finished {
            return Ok(());
        }
        self.simulate(engines, context, scan, &mut visit)
    }

    fn build(&self, quota: &Quota) -> Box<Engines> {
        let prefilter = (self.mode == Mode::Leftmost).then(|| dfa::prefilter(&self.expr)).flatten();
        let ascii = Dfa::new(&self.expr, self.mode, Alphabet::Ascii, prefilter.as_ref(), quota);
        let ascii = ascii.map(RefCell::new);
        Box::new(Engines { prefilter, ascii, unicode: OnceCell::new(), nfa: OnceCell::new() })
    }

    fn simulate(
        &self,
        engines: &Engines,
        context: &mut dyn Context,
        scan: Scan,
        visit: &mut dyn FnMut(usize) -> ControlFlow<()>,
    ) -> Result<()> {
        let build = || Nfa::new(&self.expr, self.mode);
        let cached = engines.nfa.get_or_init(|| {
            context.quota().reserve_nfa(Nfa::memory(&self.expr)).then(|| RefCell::new(build()))
        });
        let prefilter = engines.prefilter.as_ref();
        match cached {
            // A lookaround cannot contain itself, so the NFA is not borrowed already.
            Some(nfa) => nfa.borrow_mut().scan(context, scan, prefilter, visit),
            None => {
                context.spend(self.expr.size().states)?;
                build().scan(context, scan, prefilter, visit)
            }
        }
    }

    /// Finds the first position of a scan that matches and is accepted.
    pub(crate) fn first(
        &self,
        context: &mut dyn Context,
        scan: Scan,
        accept: impl Fn(usize) -> bool,
    ) -> Result<Option<usize>> {
        let mut found = None;
        self.scan(context, scan, |position| {
            found = accept(position).then_some(position);
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(found)
    }

    /// Finds the last position of a scan that matches and is accepted.
    pub(crate) fn last(
        &self,
        context: &mut dyn Context,
        scan: Scan,
        accept: impl Fn(usize) -> bool,
    ) -> Result<Option<usize>> {
        let mut found = None;
        self.scan(context, scan, |position| {
            if accept(position) {
                found = Some(position);
            }
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    /// Finds all positions of a scan that match.
    pub(crate) fn all(&self, context: &mut dyn Context, scan: Scan) -> Result<Positions> {
        let mut positions = Positions::new(scan.from);
        self.scan(context, scan, |position| {
            positions.insert(position);
            ControlFlow::Continue(())
        })?;
        Ok(positions)
    }
}
