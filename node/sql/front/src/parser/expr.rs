//! Parsing of operators, by precedence climbing. `primary` parses their operands.
//!
//! An expression ends at the first token that cannot continue it, so a caller can follow it with
//! any keyword.

use super::call::synthetic_call;
use super::cursor::Cursor;
use crate::ast::{BinaryOp, Expr, IsTest, LikeKind, Pos, Quantified, Quantifier, UnaryOp};
use crate::error::{ParseError, Result};
use crate::lexer::Token;
use crate::limits::LOGICAL_CHAIN_MAX;

/// The precedence of operators, from the loosest. All binary ones associate to the left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Precedence {
    Lowest,
    Or,
    And,
    Not,
    Is,
    Comparison,
    /// BETWEEN, IN, LIKE and SIMILAR TO.
    Predicate,
    /// `~`, `~~`, their variants and `OPERATOR()`. PostgreSQL's grammar has them in `Other`.
    Match,
    Other,
    /// Also the prefixes `~`, `@`, `|/` and `||/`, which PostgreSQL's grammar has in `Other`.
    Sum,
    Product,
    Power,
    TimeZone,
    Collate,
    Sign,
    Cast,
}

const PREDICATES: [&str; 5] = ["IN", "BETWEEN", "LIKE", "ILIKE", "SIMILAR"];

impl Cursor<'_> {
    /// Parses an expression.
    pub(super) fn expr(&mut self) -> Result<Expr> {
        self.whole_expr(false)
    }

    /// Parses the default of a column, which the column's other options follow.
    pub(super) fn column_default(&mut self) -> Result<Expr> {
        self.whole_expr(true)
    }

    fn whole_expr(&mut self, is_column_default: bool) -> Result<Expr> {
        let outer = std::mem::replace(&mut self.in_column_default, is_column_default);
        let expr = self.operand(Precedence::Lowest);
        self.in_column_default = outer;
        expr
    }

    /// Parses `(expr, ...)`.
    pub(super) fn paren_exprs(&mut self) -> Result<Vec<Expr>> {
        self.parenthesized(Self::expr)
    }

    /// Parses `word expr` if `word` is next.
    pub(super) fn expr_after(&mut self, word: &str) -> Result<Option<Expr>> {
        self.eat_word(word).then(|| self.expr()).transpose()
    }

    /// Parses an expression whose operators bind more tightly than `outer`.
    pub(super) fn operand(&mut self, outer: Precedence) -> Result<Expr> {
        self.nested(|cursor| {
            let (mut left, mut chain) = (cursor.prefixed()?, 0);
            let mut previous = Precedence::Lowest;
            while let Some(precedence) = cursor.next_precedence().filter(|it| *it > outer) {
                let is_chain = std::mem::replace(&mut previous, precedence) == precedence;
                let is_open = matches!(left, Expr::Binary { .. });
                if is_chain
                    && is_open
                    && precedence == Precedence::Comparison
                    && cursor.is_postgres()
                {
                    return cursor.syntax_here();
                }
                cursor.extend_chain(&mut chain)?;
                left = cursor.infix(left, precedence)?;
            }
            Ok(left)
        })
    }

    fn boxed_operand(&mut self, outer: Precedence) -> Result<Box<Expr>> {
        self.operand(outer).map(Box::new)
    }

    fn prefixed(&mut self) -> Result<Expr> {
        let pos = self.pos();
        let prefix = if self.is_postgres() { Precedence::Other } else { Precedence::Sum };
        let (op, precedence) = match self.lexeme(0).text {
            "-" => (UnaryOp::Minus, Precedence::Sign),
            "+" => (UnaryOp::Plus, Precedence::Sign),
            "~" => (UnaryOp::BitNot, prefix),
            "@" => (UnaryOp::Abs, prefix),
            "|/" => (UnaryOp::SquareRoot, prefix),
            "||/" => (UnaryOp::CubeRoot, prefix),
            op @ ("!!" | "#" | "@@" | "?-" | "?|") => {
                return Err(ParseError::unsupported(format!("operator {op}"), pos));
            }
            // These have a place of their own in PostgreSQL's grammar. Any other may be a prefix.
            "/" | "%" | "^" | "<" | "<=" | ">" | ">=" | "<>" | "!=" | "=>" => {
                return self.primary();
            }
            op if self.is_postgres() && self.at(Token::Operator) => {
                return Err(ParseError::unsupported(format!("the prefix operator {op}"), pos));
            }
            _ if self.at_word("NOT") => (UnaryOp::Not, Precedence::Not),
            _ => return self.primary(),
        };
        self.next();
        let is_not_exists = op == UnaryOp::Not && self.at_words(&["EXISTS", "("]);
        // A cast applies to the whole of NOT EXISTS, because NOT of another type is invalid.
        let is_cast = is_not_exists && self.after_parens(1).token == Token::Cast;
        Ok(match self.operand(if is_cast { Precedence::Cast } else { precedence })? {
            Expr::Exists { query, .. } if is_not_exists => {
                Expr::Exists { query, negated: true, pos }
            }
            expr => Expr::Unary { op, expr: Box::new(expr), pos },
        })
    }

    /// Returns the precedence of the infix or postfix operator that is next, if any.
    fn next_precedence(&self) -> Option<Precedence> {
        let (next, after) = (self.lexeme(0), self.lexeme(1));
        let matching = if self.is_postgres() { Precedence::Other } else { Precedence::Match };
        if next.is_operator() {
            return Some(match next.text {
                "=" | "==" | "<>" | "!=" | "<" | "<=" | ">" | ">=" => Precedence::Comparison,
                "~" | "~*" | "!~" | "!~*" | "~~" | "~~*" | "!~~" | "!~~*" => matching,
                "+" | "-" => Precedence::Sum,
                "*" | "/" | "%" => Precedence::Product,
                "^" => Precedence::Power,
                "=>" | "@" => return None,
                _ => Precedence::Other,
            });
        }
        if next.token == Token::Cast {
            return Some(Precedence::Cast);
        }
        let ends_item =
            matches!(after.token, Token::End | Token::Comma | Token::RParen) || after.is("FROM");
        Some(match self.peek_word()?.as_str() {
            "ISNULL" | "NOTNULL" => Precedence::Is,
            // Without an operand, the keyword is an alias.
            _ if ends_item && self.item_depth.is_some_and(|it| it <= self.depth) => return None,
            "SIMILAR" if !after.is("TO") => return None,
            "OR" => Precedence::Or,
            "AND" => Precedence::And,
            "IS" => Precedence::Is,
            "NOT" if after.is("NULL") && !self.in_column_default => Precedence::Is,
            "NOT" if after.is_any(&PREDICATES) => Precedence::Predicate,
            "OPERATOR" if after.token == Token::LParen => matching,
            "AT" if self.at_words(&["AT", "TIME", "ZONE"]) => Precedence::TimeZone,
            "COLLATE" if !self.in_column_default => Precedence::Collate,
            word if word == "OVERLAPS" || PREDICATES.contains(&word) => Precedence::Predicate,
            _ => return None,
        })
    }

    /// Parses the operator that is next, with its further operands.
    fn infix(&mut self, left: Expr, precedence: Precedence) -> Result<Expr> {
        let pos = left.pos();
        match precedence {
            Precedence::Or => self.logical_chain(left, &BinaryOp::Or, precedence),
            Precedence::And => self.logical_chain(left, &BinaryOp::And, precedence),
            Precedence::Is => self.is_test(Box::new(left)),
            Precedence::Predicate => self.predicate(Box::new(left)),
            Precedence::TimeZone => {
                self.eat_words(&["AT", "TIME", "ZONE"]);
                let zone = self.boxed_operand(precedence)?;
                Ok(Expr::AtTimeZone { expr: Box::new(left), zone, pos })
            }
            Precedence::Collate => {
                self.next();
                Ok(Expr::Collate { expr: Box::new(left), collation: self.any_object_name()?, pos })
            }
            Precedence::Cast => {
                self.next();
                Ok(Expr::Cast { expr: Box::new(left), ty: self.type_name()?, pos })
            }
            _ => {
                let (pos, op) = (self.pos(), self.binary_operator()?);
                if self.at_quantifier() {
                    return self.quantified(left, op);
                }
                let right = self.boxed_operand(precedence)?;
                Ok(Expr::Binary { left: Box::new(left), op, right, pos })
            }
        }
    }

    /// Parses a chain of AND or OR into a balanced tree, because generated ones are long.
    fn logical_chain(&mut self, first: Expr, op: &BinaryOp, own: Precedence) -> Result<Expr> {
        let mut rest = Vec::new();
        while self.at_word(op.as_str()) {
            let pos = self.pos();
            if rest.len() == LOGICAL_CHAIN_MAX {
                return Err(ParseError::too_deep(pos));
            }
            self.next();
            rest.push((pos, self.operand(own)?));
        }
        let (levels, mut chain) = (usize::BITS - rest.len().leading_zeros(), 1);
        (1..levels).try_for_each(|_| self.extend_chain(&mut chain))?;
        Ok(balanced(op, first, &mut rest.into_iter(), levels))
    }

    /// Parses a symbolic operator, or `OPERATOR([pg_catalog.]op)`.
    fn binary_operator(&mut self) -> Result<BinaryOp> {
        if !self.eat_word("OPERATOR") {
            return self.operator_symbol();
        }
        self.in_parens(|cursor| {
            if cursor.at(Token::Word) {
                let schema = cursor.any_ident()?;
                cursor.expect(Token::Period)?;
                if schema.value != "pg_catalog" {
                    let feature = "operators outside pg_catalog";
                    return Err(ParseError::unsupported(feature, schema.pos));
                }
            }
            cursor.operator_symbol()
        })
    }

    fn operator_symbol(&mut self) -> Result<BinaryOp> {
        self.refuse(&["//"], "operator //")?;
        if !self.lexeme(0).is_operator() {
            return self.syntax_here();
        }
        let spelling = self.next();
        let named = BinaryOp::named(spelling).filter(|_| spelling != "==" || !self.is_postgres());
        Ok(named.unwrap_or_else(|| BinaryOp::Other(spelling.to_owned())))
    }

    fn at_quantifier(&self) -> bool {
        self.at_any_word(&["ANY", "SOME", "ALL"])
    }

    /// Parses `ANY (array or query)` and the like.
    fn quantified(&mut self, left: Expr, op: BinaryOp) -> Result<Expr> {
        let (pos, all) = (left.pos(), self.next().eq_ignore_ascii_case("ALL"));
        // `ANY ((query))` is a subquery. With a third pair, releases read it as an array.
        let is_wrapped =
            |at| self.peek_nth(at) == Token::LParen && self.after_parens(at).token == Token::RParen;
        let over = match self.at_nested_subquery() && !(is_wrapped(1) && is_wrapped(2)) {
            true => Quantifier::Query(self.subquery()?),
            false => Quantifier::Array(self.in_parens(Self::expr)?),
        };
        Ok(Expr::Quantified(Box::new(Quantified { left, op, over, all, pos })))
    }

    fn is_test(&mut self, expr: Box<Expr>) -> Result<Expr> {
        let postfix: [(&[&str], _); 3] =
            [(&["ISNULL"], false), (&["NOTNULL"], true), (&["NOT", "NULL"], true)];
        if let Some(negated) = self.eat_choice(&postfix) {
            return Ok(Expr::Is { expr, test: IsTest::Null, negated });
        }
        self.expect_word("IS")?;
        let negated = self.eat_word("NOT");
        let test = match self.peek_word().as_deref() {
            Some("NULL") => IsTest::Null,
            Some("TRUE") => IsTest::True,
            Some("FALSE") => IsTest::False,
            Some("UNKNOWN") => IsTest::Unknown,
            Some("DISTINCT") => {
                self.next();
                self.expect_word("FROM")?;
                let (pos, right) = (expr.pos(), self.boxed_operand(Precedence::Is)?);
                return Ok(Expr::IsDistinctFrom { left: expr, right, negated, pos });
            }
            Some("NORMALIZED" | "NFC" | "NFD" | "NFKC" | "NFKD") => {
                let (pos, args) =
                    (expr.pos(), [*expr].into_iter().chain(self.normal_form()).collect());
                self.expect_word("NORMALIZED")?;
                let test = synthetic_call("is_normalized", args, pos);
                return Ok(if negated {
                    Expr::Unary { op: UnaryOp::Not, expr: Box::new(test), pos }
                } else {
                    test
                });
            }
            Some(test @ ("JSON" | "DOCUMENT")) => {
                return Err(ParseError::unsupported(format!("IS {test}"), self.pos()));
            }
            _ => return self.syntax_here(),
        };
        self.next();
        Ok(Expr::Is { expr, test, negated })
    }

    /// Parses `OVERLAPS (start, end)` after the first period.
    fn overlaps(&mut self, first: Expr) -> Result<Expr> {
        let pos = self.pos();
        self.next();
        match (first, self.primary()?) {
            (Expr::Row(first, _), Expr::Row(second, _))
                if first.len() == 2 && second.len() == 2 =>
            {
                Ok(synthetic_call("overlaps", [first, second].concat(), pos))
            }
            _ => Err(ParseError::syntax("each side of OVERLAPS needs a pair of values", pos)),
        }
    }

    /// Parses `[NOT] IN`, `BETWEEN`, `LIKE`, `ILIKE` or `SIMILAR TO`, with its operands.
    fn predicate(&mut self, expr: Box<Expr>) -> Result<Expr> {
        const OWN: Precedence = Precedence::Predicate;
        let (pos, negated) = (expr.pos(), self.eat_word("NOT"));
        if self.at_word("OVERLAPS") {
            return self.overlaps(*expr);
        }
        if self.eat_word("IN") {
            return Ok(match self.at_nested_subquery() {
                true => Expr::InSubquery { expr, query: self.subquery()?, negated, pos },
                false => Expr::InList { expr, list: self.paren_exprs()?, negated, pos },
            });
        }
        if self.eat_word("BETWEEN") {
            let symmetric = !self.eat_word("ASYMMETRIC") && self.eat_word("SYMMETRIC");
            let low = self.boxed_operand(Precedence::Not)?;
            self.expect_word("AND")?;
            return Ok(Expr::Between {
                expr,
                low,
                high: self.boxed_operand(OWN)?,
                symmetric,
                negated,
                pos,
            });
        }
        let Some((kind, symbol)) = self.eat_choice(&[
            (&["LIKE"], (LikeKind::Like, Some("~~"))),
            (&["ILIKE"], (LikeKind::ILike, Some("~~*"))),
            (&["SIMILAR", "TO"], (LikeKind::SimilarTo, None)),
        ]) else {
            return self.syntax_here();
        };
        if let Some(symbol) = symbol.filter(|_| self.at_quantifier()) {
            let not = if negated { "!" } else { "" };
            return self.quantified(*expr, BinaryOp::Other(format!("{not}{symbol}")));
        }
        let pattern = self.boxed_operand(OWN)?;
        let escape = self.eat_word("ESCAPE").then(|| self.boxed_operand(OWN)).transpose()?;
        Ok(Expr::Like { expr, pattern, kind, escape, negated, pos })
    }
}

/// Joins `left` and the next operands, in order, into a tree of at most `levels` operators' height.
fn balanced(
    op: &BinaryOp,
    mut left: Expr,
    rest: &mut impl Iterator<Item = (Pos, Expr)>,
    levels: u32,
) -> Expr {
    for level in 0..levels {
        let Some((pos, next)) = rest.next() else { break };
        let right = Box::new(balanced(op, next, rest, level));
        left = Expr::Binary { left: Box::new(left), op: op.clone(), right, pos };
    }
    left
}
