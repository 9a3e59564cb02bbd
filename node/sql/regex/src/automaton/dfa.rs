//! Scans with the lazy DFA of `regex-automata`.
//!
//! The library's own search loops report one match, and not how far they read. This one reports
//! every match and counts its steps.

use std::ops::ControlFlow;

use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::hybrid::{LazyStateID, StartError};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::prefilter::Prefilter;
use regex_automata::util::start;
use regex_automata::{Anchored, MatchKind, Span};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, Look, Repetition};

use super::scan::{Mode, Quota, Scan};
use crate::expr::{Constraint, Expr, ExprKind};

/// The capacity of a DFA's state cache, beyond the scratch space that grows with its NFA.
const CACHE_BYTES: usize = 1 << 20;
/// The limit on the class ranges that are compiled to UTF-8. `\w` has about 750.
const MAX_RANGES: usize = 50_000;
/// An estimate of the memory that one state or class range needs in the NFA and the DFA's cache.
const BYTES_PER_ITEM: usize = 128;

/// The text that a DFA can read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Alphabet {
    Ascii,
    Unicode,
}

/// The way that a scan ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Finished,
    /// A DFA for ASCII met another character.
    NotAscii,
    /// The cache overflowed too often for the scan to be linear.
    GaveUp,
}

/// A lazy DFA and the states that it has built.
pub(super) struct Dfa {
    dfa: DFA,
    cache: Cache,
    backward: bool,
}

impl Dfa {
    /// Builds a DFA. Returns `None` if the language is too large or has unsupported constraints.
    pub(super) fn new(
        expr: &Expr,
        mode: Mode,
        alphabet: Alphabet,
        prefilter: Option<&Prefilter>,
        quota: &Quota,
    ) -> Option<Self> {
        let size = expr.size();
        let ranges = if alphabet == Alphabet::Unicode { size.ranges } else { 0 };
        if ranges > MAX_RANGES {
            return None;
        }
        let capacity = CACHE_BYTES + (size.states + ranges) * BYTES_PER_ITEM;
        if !quota.reserve_dfa(capacity) {
            return None;
        }
        let backward = mode == Mode::Backward;
        let config = thompson::Config::new()
            .utf8(false)
            .reverse(backward)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(capacity));
        let hir = translate(expr, alphabet, Constraints::Exact)?;
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&hir).ok()?;
        let kind = if mode == Mode::Leftmost { MatchKind::LeftmostFirst } else { MatchKind::All };
        let mut config = DFA::config()
            .match_kind(kind)
            .prefilter(prefilter.cloned())
            .cache_capacity(capacity.saturating_sub(nfa.memory_usage()))
            .minimum_cache_clear_count(Some(3))
            // Building a state can cost a step for each NFA state, which this amortises.
            .minimum_bytes_per_state(Some((size.states / 8).max(10)));
        if alphabet == Alphabet::Ascii {
            config = (0x80..=0xFF).fold(config, |config, byte| config.quit(byte, true));
        }
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).ok()?;
        Some(Self { cache: dfa.create_cache(), dfa, backward })
    }

    /// Runs a scan. Returns its outcome and the number of bytes that it passed.
    pub(super) fn scan(
        &mut self,
        text: &str,
        scan: Scan,
        visit: &mut impl FnMut(usize) -> ControlFlow<()>,
    ) -> (Outcome, usize) {
        let mut at = scan.from;
        self.cache.search_start(at);
        let result = if self.backward {
            self.run::<true>(text.as_bytes(), scan, &mut at, visit)
        } else {
            self.run::<false>(text.as_bytes(), scan, &mut at, visit)
        };
        self.cache.search_finish(at);
        (result.err().unwrap_or(Outcome::Finished), at.abs_diff(scan.from))
    }

    fn run<const BACKWARD: bool>(
        &mut self,
        text: &[u8],
        scan: Scan,
        at: &mut usize,
        visit: &mut impl FnMut(usize) -> ControlFlow<()>,
    ) -> Result<(), Outcome> {
        let before = |at: usize| text.get(at.wrapping_sub(1)).copied();
        let after = |at: usize| text.get(at).copied();
        let behind = if BACKWARD { after(*at) } else { before(*at) };
        let mut state = self.start(scan, behind)?;
        loop {
            if state.is_start()
                && let Some(prefilter) = self.dfa.get_config().get_prefilter()
            {
                let candidate = prefilter.find(text, Span { start: *at, end: scan.to });
                *at = candidate.map_or(scan.to, |span| span.start);
                state = self.start(scan, before(*at))?;
            }
            // The DFA reports a match one transition late, when it has seen what follows.
            self.cache.search_update(*at);
            let next = match if BACKWARD { before(*at) } else { after(*at) } {
                Some(byte) => self.dfa.next_state(&mut self.cache, state, byte),
                None => self.dfa.next_eoi_state(&mut self.cache, state),
            };
            state = next.map_err(|_| Outcome::GaveUp)?;
            if state.is_tagged() {
                if state.is_quit() {
                    return Err(Outcome::NotAscii);
                }
                if state.is_dead() || state.is_match() && visit(*at).is_break() {
                    return Ok(());
                }
            }
            if *at == scan.to {
                return Ok(());
            }
            *at = if BACKWARD { *at - 1 } else { *at + 1 };
        }
    }

    fn start(&mut self, scan: Scan, behind: Option<u8>) -> Result<LazyStateID, Outcome> {
        let anchored = if scan.anchored { Anchored::Yes } else { Anchored::No };
        let config = start::Config::new().anchored(anchored).look_behind(behind);
        self.dfa.start_state(&mut self.cache, &config).map_err(|error| match error {
            StartError::Quit { .. } => Outcome::NotAscii,
            _ => Outcome::GaveUp,
        })
    }
}

/// Builds a fast search for the literals with which every match starts, if there are such.
pub(super) fn prefilter(expr: &Expr) -> Option<Prefilter> {
    if expr.size().ranges > MAX_RANGES {
        return None;
    }
    let hir = translate(expr, Alphabet::Unicode, Constraints::Supported)?;
    if hir.properties().look_set_prefix().contains(Look::Start) {
        return None;
    }
    Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, &hir).filter(Prefilter::is_fast)
}

/// The constraints that a translation keeps.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Constraints {
    /// All. The translation fails if a DFA cannot check one.
    Exact,
    /// Those that a DFA can check, which gives a superset of the language.
    Supported,
    None,
}

fn translate(expr: &Expr, alphabet: Alphabet, keep: Constraints) -> Option<Hir> {
    let each = |exprs: &[Expr]| -> Option<Vec<Hir>> {
        exprs.iter().map(|expr| translate(expr, alphabet, keep)).collect()
    };
    Some(match expr.kind() {
        ExprKind::Class(class) => translate_class(class, alphabet),
        ExprKind::Constraint(constraint) => match (keep, look(*constraint, alphabet)) {
            (Constraints::Exact, None) => return None,
            (Constraints::None, _) | (_, None) => Hir::empty(),
            (_, Some(look)) => Hir::look(look),
        },
        ExprKind::Concat(suffix) => Hir::concat(each(suffix.items())?),
        ExprKind::Alternation(branches) => Hir::alternation(each(branches)?),
        ExprKind::Repeat(body, bounds) => Hir::repetition(Repetition {
            min: bounds.min.into(),
            max: bounds.max.map(u32::from),
            // Only `Mode::Leftmost` has priorities, and it should stop as early as it can.
            greedy: false,
            sub: Box::new(translate(body, alphabet, keep)?),
        }),
        ExprKind::Unconstrained(inner) => translate(inner, alphabet, Constraints::None)?,
    })
}

fn translate_class(class: &ClassUnicode, alphabet: Alphabet) -> Hir {
    // For ASCII, U+0080 stands for all other members. That keeps the DFA alive until it meets such
    // a character and quits.
    let last = if alphabet == Alphabet::Ascii { '\u{80}' } else { char::MAX };
    let kept = class.ranges().partition_point(|range| range.end() < last) + 1;
    let ranges = class.iter().take(kept);
    let ranges = ranges.map(|r| ClassUnicodeRange::new(r.start().min(last), r.end().min(last)));
    Hir::class(Class::Unicode(ClassUnicode::new(ranges)))
}

fn look(constraint: Constraint, alphabet: Alphabet) -> Option<Look> {
    Some(match constraint {
        Constraint::TextStart => Look::Start,
        Constraint::TextEnd => Look::End,
        Constraint::LineStart => Look::StartLF,
        Constraint::LineEnd => Look::EndLF,
        Constraint::Lookaround(_) => return None,
        _ if alphabet == Alphabet::Unicode => return None,
        Constraint::WordStart => Look::WordStartAscii,
        Constraint::WordEnd => Look::WordEndAscii,
        Constraint::WordBoundary => Look::WordAscii,
        Constraint::NotWordBoundary => Look::WordAsciiNegate,
    })
}
