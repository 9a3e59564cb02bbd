//! The parser of AREs, EREs and BREs, which differ only in their tokens.
//!
//! A pattern with several errors reports the one that PostgreSQL reports, which depends on how far
//! the input has been read when each check is made.

mod bracket;
mod class;
mod cursor;
mod escape;
mod lexer;

use self::class::ClassBuilder;
use self::cursor::Cursor;
use self::lexer::{Lexer, Token};
use crate::automaton::{Automaton, Mode};
use crate::ctype;
use crate::error::{Parsed, PatternError};
use crate::expr::{Constraint, Direction, Expr};
use crate::flags::{Flags, Syntax};
use crate::stack;
use crate::tree::{Branch, Lookaround, Node, Pattern, Quantifier};

/// The limit on nested parentheses.
const MAX_NESTING: usize = 100;
/// The limit on the depth of an [`Expr`], to which a back reference adds that of its group.
const MAX_DEPTH: usize = 3 * MAX_NESTING + 4;
/// The limit on atoms and branches.
const MAX_ITEMS: usize = 100_000;
/// The limit on the NFA states of a pattern with its lookarounds.
const MAX_STATES: usize = 200_000;

/// Parses a pattern.
pub(crate) fn parse(pattern: &str, flags: Flags) -> Parsed<Pattern> {
    let mut cursor = Cursor::new(pattern);
    let flags = parse_prefixes(&mut cursor, flags)?;
    let mut parser = Parser {
        lexer: Lexer::new(cursor, flags),
        token: Token::End,
        flags,
        classes: ClassBuilder::new(flags),
        groups: Vec::new(),
        lookarounds: Vec::new(),
        lookaround_states: 0,
        items: 0,
        depth: 0,
    };
    parser.advance()?;
    let root = parser.alternation(Scope { nesting: 0, in_lookaround: false })?;
    let Parser { groups, lookarounds, depth, .. } = parser;
    Ok(Pattern {
        root,
        group_count: groups.len(),
        depth,
        lookarounds,
        insensitive: flags.insensitive,
        locale: flags.locale,
    })
}

/// Parses `***=`, `***:` and embedded options. Returns the flags for the rest of the pattern.
fn parse_prefixes(cursor: &mut Cursor<'_>, mut flags: Flags) -> Parsed<Flags> {
    if flags.syntax == Syntax::Literal {
        let conflict = flags.expanded || flags.within_lines || flags.line_anchors;
        return if conflict { Err(PatternError::Flags) } else { Ok(flags) };
    }
    if cursor.rest() != "***" && cursor.eat("***") {
        flags.syntax = match cursor.next() {
            Some('=') => Syntax::Literal,
            Some(':') => Syntax::Advanced,
            Some('?') => return Err(PatternError::Director),
            _ => return Err(PatternError::QuantifierOperand),
        };
    }
    let is_letter =
        |c: char| c.is_ascii_alphabetic() || !c.is_ascii() && flags.locale.is_in(&ctype::ALPHA, c);
    let has_options = cursor.rest().strip_prefix("(?").is_some_and(|r| r.starts_with(is_letter));
    if flags.syntax == Syntax::Advanced && has_options && cursor.eat("(?") {
        while !cursor.eat(")") {
            flags =
                cursor.next().and_then(|c| flags.with(c)).ok_or(PatternError::EmbeddedOption)?;
        }
    }
    Ok(flags)
}

#[derive(Clone, Copy)]
struct Scope {
    nesting: usize,
    /// Whether a lookaround is open. In it, parentheses do not capture.
    in_lookaround: bool,
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    token: Token,
    flags: Flags,
    classes: ClassBuilder,
    /// The language of each group, or `None` while it is open.
    groups: Vec<Option<Expr>>,
    lookarounds: Vec<Lookaround>,
    lookaround_states: usize,
    items: usize,
    depth: usize,
}

impl Parser<'_> {
    fn advance(&mut self) -> Parsed<()> {
        self.token = self.lexer.next(self.groups.len())?;
        Ok(())
    }

    fn count_item(&mut self) -> Parsed<()> {
        self.items += 1;
        if self.items > MAX_ITEMS { Err(PatternError::TooComplex) } else { Ok(()) }
    }

    /// Parses branches up to the end of the scope, which stays the current token.
    fn alternation(&mut self, scope: Scope) -> Parsed<Node> {
        let mut node = self.branch(scope)?;
        if matches!(self.token, Token::Bar) {
            let mut branches = vec![node];
            while matches!(self.token, Token::Bar) {
                self.advance()?;
                branches.push(self.branch(scope)?);
            }
            node = Node::alternation(branches);
        }
        let size = node.expr().size();
        self.depth = self.depth.max(scope.nesting + size.depth);
        if scope.nesting > 0 && matches!(self.token, Token::End) {
            Err(PatternError::Parentheses)
        } else if size.states.saturating_add(self.lookaround_states) > MAX_STATES
            || size.depth > MAX_DEPTH
        {
            Err(PatternError::TooComplex)
        } else {
            Ok(node)
        }
    }

    fn branch(&mut self, scope: Scope) -> Parsed<Node> {
        let mut branch = Branch::default();
        loop {
            self.count_item()?;
            match self.token {
                Token::End | Token::Bar => return Ok(branch.finish()),
                Token::Close if scope.nesting > 0 => return Ok(branch.finish()),
                Token::Constraint(constraint) => self.constraint(constraint, &mut branch)?,
                Token::Lookaround { direction, negated } => {
                    let constraint = self.lookaround(direction, negated, scope)?;
                    self.constraint(constraint, &mut branch)?;
                }
                Token::BackReference(number) => self.back_reference(number, scope, &mut branch)?,
                Token::Open { capturing } => {
                    let group = self.group(capturing, scope)?;
                    branch.push(group, self.quantifier()?);
                }
                _ => {
                    let class = Node::leaf(self.class()?);
                    branch.push(class, self.quantifier()?);
                }
            }
        }
    }

    fn constraint(&mut self, constraint: Constraint, branch: &mut Branch) -> Parsed<()> {
        branch.push(Node::leaf(Expr::constraint(constraint)), Quantifier::NONE);
        self.advance()
    }

    /// Parses an atom that matches one character.
    fn class(&mut self) -> Parsed<Expr> {
        let mut negated = false;
        match self.token {
            Token::Char(code) => self.classes.add_char(code)?,
            Token::Close if self.flags.syntax == Syntax::Extended => {
                self.classes.add_char(')'.into())?;
            }
            Token::Close => return Err(PatternError::Parentheses),
            Token::Any => negated = true,
            Token::Class(class) => self.classes.add_class(class)?,
            Token::Bracket => {
                let (cursor, groups) = (&mut self.lexer.cursor, self.groups.len());
                negated = cursor.eat("^");
                bracket::parse(cursor, self.flags, groups, &mut self.classes)?;
            }
            _ => return Err(PatternError::QuantifierOperand),
        }
        Ok(Expr::class(self.classes.finish(negated)))
    }

    /// Moves past the last token of an atom, and parses its quantifier.
    fn quantifier(&mut self) -> Parsed<Quantifier> {
        self.advance()?;
        let quantifier = match self.token {
            Token::Quantifier(quantifier) => quantifier,
            Token::Bound => self.lexer.bound()?,
            _ => return Ok(Quantifier::NONE),
        };
        self.advance()?;
        Ok(quantifier)
    }

    fn parenthesized(&mut self, scope: Scope) -> Parsed<Node> {
        if scope.nesting == MAX_NESTING {
            return Err(PatternError::TooComplex);
        }
        self.advance()?;
        stack::with_room_for(1, || self.alternation(Scope { nesting: scope.nesting + 1, ..scope }))
    }

    fn group(&mut self, capturing: bool, scope: Scope) -> Parsed<Node> {
        if !capturing || scope.in_lookaround {
            return self.parenthesized(scope);
        }
        let index = self.groups.len();
        self.groups.push(None);
        let inner = self.parenthesized(scope)?;
        if let Some(group) = self.groups.get_mut(index) {
            *group = Some(inner.expr().clone());
        }
        Ok(Node::group(index + 1, inner))
    }

    fn lookaround(
        &mut self,
        direction: Direction,
        negated: bool,
        scope: Scope,
    ) -> Parsed<Constraint> {
        let expr = self.parenthesized(Scope { in_lookaround: true, ..scope })?.expr().clone();
        self.lookaround_states += expr.size().states;
        let forward = Automaton::new(expr.clone(), Mode::Forward);
        let backward = Automaton::new(expr, Mode::Backward);
        self.lookarounds.push(Lookaround { direction, negated, forward, backward });
        Ok(Constraint::Lookaround(self.lookarounds.len() - 1))
    }

    fn back_reference(&mut self, number: usize, scope: Scope, branch: &mut Branch) -> Parsed<()> {
        let group = self.groups.get(number.wrapping_sub(1)).cloned().flatten();
        let group = group.filter(|_| !scope.in_lookaround).ok_or(PatternError::BackReference)?;
        let quantifier = self.quantifier()?;
        let node = match quantifier.bounds.max {
            Some(0) => Node::leaf(Expr::concat(Vec::new())),
            _ => Node::back_reference(number, &group, quantifier),
        };
        branch.push(node, Quantifier::NONE);
        Ok(())
    }
}
