//! The recursive-descent parser.
//!
//! An opening parenthesis may start a predicate or an operand, so both are parsed as an [`Expr`]
//! and checked where they are used. A token is only read when it is needed and only consumed if it
//! fits, so an error is reported at the same token as by PostgreSQL's LR parser.

use crdb_value::stack::maybe_grow;
use crdb_value::{Decimal, Json, Result, SqlError, SqlState};

use crate::ast::{
    Accessor, Arithmetic, Comparison, Condition, Connective, Expr, Head, LAST_LEVEL, MAX_HEIGHT,
    Method, Path, Precedence, Predicate, Sign, Subscript, too_deep,
};
use crate::lexer::{Lexer, Token};
use crate::like_regex::Pattern;

/// The maximum depth of the parser's recursion. It leaves room for the parentheses that the
/// canonical text of the highest tree adds.
const MAX_DEPTH: usize = 3 * MAX_HEIGHT;
/// The maximum total length of the patterns in a path. Parsing compiles each of them, which takes
/// microseconds for each byte of a character class.
const MAX_PATTERN_BYTES: usize = 128 << 10;

pub(crate) fn parse(text: &str) -> Result<Path> {
    let mut parser = Parser {
        lexer: Lexer::new(text)?,
        lookahead: None,
        depth: 0,
        open_filters: 0,
        open_subscripts: 0,
        pattern_bytes: 0,
        misplaced: None,
    };
    if matches!(parser.peek()?, Token::End) {
        let message = format!("invalid input syntax for type jsonpath: \"{text}\"");
        return Err(SqlError::new(SqlState::INVALID_TEXT, message));
    }
    let strict = !parser.eat_keyword("lax")? && parser.eat_keyword("strict")?;
    let expr = parser.logical(Connective::Or)?;
    if !matches!(parser.peek()?, Token::End) {
        return Err(parser.unexpected());
    }
    match parser.misplaced {
        Some(message) => Err(SqlError::syntax(message)),
        None => Ok(Path { strict, expr }),
    }
}

/// The forms that may stand at a position.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Operand,
    OperandOrPredicate,
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    lookahead: Option<Token<'a>>,
    depth: usize,
    open_filters: usize,
    open_subscripts: usize,
    pattern_bytes: usize,
    /// The message for the first misplaced `@` or `last`. Any other error takes precedence.
    misplaced: Option<&'static str>,
}

fn predicate_expr(condition: Condition) -> Result<Expr> {
    Expr::new(Head::Predicate(Predicate::new(condition)?))
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Result<Token<'a>> {
        self.lookahead.take().map_or_else(|| self.lexer.next_token(), Ok)
    }

    fn peek(&mut self) -> Result<&Token<'a>> {
        let token = self.next()?;
        Ok(self.lookahead.insert(token))
    }

    /// Returns the syntax error for the token that was read last.
    fn unexpected(&self) -> SqlError {
        self.lexer.error("syntax error")
    }

    /// Consumes the next token if `convert` accepts it.
    fn eat_with<T>(&mut self, convert: impl FnOnce(&Token<'a>) -> Option<T>) -> Result<Option<T>> {
        let value = convert(self.peek()?);
        self.lookahead.take_if(|_| value.is_some());
        Ok(value)
    }

    fn eat_operator<T>(&mut self, find: impl FnOnce(&str) -> Option<T>) -> Result<Option<T>> {
        self.eat_with(|token| if let Token::Symbol(text) = token { find(text) } else { None })
    }

    fn eat(&mut self, symbol: &str) -> Result<bool> {
        Ok(self.eat_operator(|text| (text == symbol).then_some(()))?.is_some())
    }

    fn eat_keyword(&mut self, keyword: &str) -> Result<bool> {
        let is_keyword =
            |next: &Token<'_>| matches!(next, Token::Word(it) if it.eq_ignore_ascii_case(keyword));
        Ok(self.eat_with(|token| is_keyword(token).then_some(()))?.is_some())
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol)? { Ok(()) } else { Err(self.unexpected()) }
    }

    fn expect_keyword(&mut self, keyword: &str) -> Result<()> {
        if self.eat_keyword(keyword)? { Ok(()) } else { Err(self.unexpected()) }
    }

    fn string(&mut self) -> Result<String> {
        if let Token::String(text) = self.next()? { Ok(text) } else { Err(self.unexpected()) }
    }

    fn require_predicate(&self, expr: Expr) -> Result<Box<Predicate>> {
        match expr.head {
            Head::Predicate(predicate) if expr.accessors.is_empty() => Ok(predicate),
            _ => Err(self.unexpected()),
        }
    }

    /// Parses a chain of `||`, or of `&&`.
    fn logical(&mut self, connective: Connective) -> Result<Expr> {
        let term = |parser: &mut Self| match connective {
            Connective::Or => parser.logical(Connective::And),
            Connective::And => parser.simple_predicate(),
        };
        let is_connective = |text: &str| Connective::from_text(text).filter(|it| *it == connective);
        let mut chain = term(self)?;
        while self.eat_operator(is_connective)?.is_some() {
            let left = self.require_predicate(chain)?;
            let right = term(self)?;
            let right = self.require_predicate(right)?;
            chain = predicate_expr(Condition::Logical(connective, left, right))?;
        }
        Ok(chain)
    }

    fn parenthesized_predicate(&mut self) -> Result<Box<Predicate>> {
        self.expect("(")?;
        let inner = self.nested(|parser| parser.logical(Connective::Or))?;
        let predicate = self.require_predicate(inner)?;
        self.expect(")")?;
        Ok(predicate)
    }

    fn exists(&mut self) -> Result<Option<Condition>> {
        if !self.eat_keyword("exists")? {
            return Ok(None);
        }
        self.expect("(")?;
        let operand = self.operand()?;
        self.expect(")")?;
        Ok(Some(Condition::Exists(operand)))
    }

    /// Parses a predicate without `&&` and `||`, or an operand that no comparison follows.
    fn simple_predicate(&mut self) -> Result<Expr> {
        if self.eat("!")? {
            return predicate_expr(Condition::Not(match self.exists()? {
                Some(exists) => Predicate::new(exists)?,
                None => self.parenthesized_predicate()?,
            }));
        }
        if let Some(exists) = self.exists()? {
            return predicate_expr(exists);
        }
        let left = self.arithmetic(Precedence::Sum, Expected::OperandOrPredicate)?;
        if left.is_predicate() {
            if !self.eat_keyword("is")? {
                return Ok(left);
            }
            self.expect_keyword("unknown")?;
            predicate_expr(Condition::IsUnknown(self.require_predicate(left)?))
        } else if let Some(comparison) = self.eat_operator(Comparison::from_text)? {
            predicate_expr(Condition::Compare(comparison, left, self.operand()?))
        } else if self.eat_keyword("starts")? {
            self.expect_keyword("with")?;
            let prefix = match self.next()? {
                Token::String(text) => Head::Literal(Json::String(text)),
                Token::Variable(name) => Head::Variable(name),
                _ => return Err(self.unexpected()),
            };
            predicate_expr(Condition::StartsWith(left, Expr::new(prefix)?))
        } else if self.eat_keyword("like_regex")? {
            let source = self.string()?;
            self.pattern_bytes += source.len();
            if self.pattern_bytes > MAX_PATTERN_BYTES {
                let message =
                    format!("the patterns of a jsonpath exceed {MAX_PATTERN_BYTES} bytes");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
            }
            let flags = if self.eat_keyword("flag")? { self.string()? } else { String::new() };
            predicate_expr(Condition::LikeRegex(left, Box::new(Pattern::new(source, &flags)?)))
        } else {
            Ok(left)
        }
    }

    fn operand(&mut self) -> Result<Expr> {
        self.arithmetic(Precedence::Sum, Expected::Operand)
    }

    /// Parses a chain of the binary operators of one precedence.
    fn arithmetic(&mut self, precedence: Precedence, expected: Expected) -> Result<Expr> {
        let term = |parser: &mut Self, expected| match precedence {
            Precedence::Sum => parser.arithmetic(Precedence::Product, expected),
            _ => parser.nested(|parser| parser.unary(expected)),
        };
        let find =
            |text: &str| Arithmetic::from_text(text).filter(|it| it.precedence() == precedence);
        let mut chain = term(self, expected)?;
        while !chain.is_predicate()
            && let Some(operator) = self.eat_operator(find)?
        {
            let right = term(self, Expected::Operand)?;
            chain = Expr::new(Head::Binary(operator, Box::new(chain), Box::new(right)))?;
        }
        Ok(chain)
    }

    /// Runs one level of the recursion.
    fn nested(&mut self, parse: impl FnOnce(&mut Self) -> Result<Expr>) -> Result<Expr> {
        if self.depth == MAX_DEPTH {
            return Err(too_deep());
        }
        self.depth += 1;
        let expr = maybe_grow(|| parse(self));
        self.depth -= 1;
        expr
    }

    fn unary(&mut self, expected: Expected) -> Result<Expr> {
        let Some(sign) = self.eat_operator(Sign::from_text)? else {
            let mut expr = self.primary()?;
            while let Some(accessor) = self.accessor()? {
                expr.push(accessor)?;
            }
            let fits = expected == Expected::OperandOrPredicate || !expr.is_predicate();
            return if fits { Ok(expr) } else { Err(self.unexpected()) };
        };
        let operand = self.nested(|parser| parser.unary(Expected::Operand))?;
        Expr::new(match (&operand.head, operand.accessors.as_slice(), sign) {
            (Head::Literal(Json::Number(_)), [], Sign::Plus) => operand.head,
            (Head::Literal(Json::Number(number)), [], Sign::Minus) => {
                Head::Literal(Json::Number(number.neg()))
            }
            _ => Head::Unary(sign, Box::new(operand)),
        })
    }

    fn primary(&mut self) -> Result<Expr> {
        Expr::new(match self.next()? {
            Token::Symbol("(") => {
                let inner = self.logical(Connective::Or)?;
                self.expect(")")?;
                return Ok(inner);
            }
            Token::Symbol("$") => Head::Root,
            Token::Symbol("@") => {
                if self.open_filters == 0 {
                    self.misplaced.get_or_insert("@ is not allowed in root expressions");
                }
                Head::Current
            }
            Token::Word(word) if word.eq_ignore_ascii_case("last") => {
                if self.open_subscripts == 0 {
                    self.misplaced.get_or_insert("LAST is allowed only in array subscripts");
                }
                Head::Last
            }
            // Unlike the other keywords, JSON's literals are case-sensitive.
            Token::Word(word) if word == "null" => Head::Literal(Json::Null),
            Token::Word(word) if word == "true" => Head::Literal(Json::Bool(true)),
            Token::Word(word) if word == "false" => Head::Literal(Json::Bool(false)),
            Token::String(text) => Head::Literal(Json::String(text)),
            Token::Number(text) => Head::Literal(Json::Number(Decimal::parse(text)?)),
            Token::Variable(name) => Head::Variable(name),
            _ => return Err(self.unexpected()),
        })
    }

    fn accessor(&mut self) -> Result<Option<Accessor>> {
        if self.eat(".")? {
            self.dotted_accessor().map(Some)
        } else if self.eat("[")? {
            let accessor = if self.eat("*")? { Accessor::AllElements } else { self.subscripts()? };
            self.expect("]")?;
            Ok(Some(accessor))
        } else if self.eat("?")? {
            self.open_filters += 1;
            let predicate = self.parenthesized_predicate()?;
            self.open_filters -= 1;
            Ok(Some(Accessor::Filter(predicate)))
        } else {
            Ok(None)
        }
    }

    fn subscripts(&mut self) -> Result<Accessor> {
        self.open_subscripts += 1;
        let mut subscripts = Vec::new();
        while subscripts.is_empty() || self.eat(",")? {
            let from = self.operand()?;
            let to = if self.eat_keyword("to")? { Some(self.operand()?) } else { None };
            subscripts.push(Subscript { from, to });
        }
        self.open_subscripts -= 1;
        Ok(Accessor::Subscripts(subscripts))
    }

    fn dotted_accessor(&mut self) -> Result<Accessor> {
        let word = match self.next()? {
            Token::Symbol("*") => return Ok(Accessor::AllMembers),
            Token::Symbol("**") => return self.descendants(),
            Token::String(key) => return Ok(Accessor::Member(key)),
            Token::Word(word) => word,
            _ => return Err(self.unexpected()),
        };
        let call = if let Some(method) = Method::from_text(&word)
            && self.eat("(")?
        {
            Accessor::Method(method)
        } else if word.eq_ignore_ascii_case("datetime") && self.eat("(")? {
            let has_template = matches!(self.peek()?, Token::String(_));
            Accessor::Datetime(has_template.then(|| self.string()).transpose()?)
        } else {
            return Ok(Accessor::Member(word));
        };
        self.expect(")")?;
        Ok(call)
    }

    fn descendants(&mut self) -> Result<Accessor> {
        if !self.eat("{")? {
            return Ok(Accessor::Descendants { first: 0, last: LAST_LEVEL });
        }
        let first = self.level()?;
        let last = if self.eat_keyword("to")? { self.level()? } else { first };
        self.expect("}")?;
        Ok(Accessor::Descendants { first, last })
    }

    fn level(&mut self) -> Result<u32> {
        match self.next()? {
            Token::Word(word) if word.eq_ignore_ascii_case("last") => Ok(LAST_LEVEL),
            Token::Number(text) if text.bytes().all(|byte| byte.is_ascii_digit()) => {
                text.parse().map(i32::cast_unsigned).map_err(|_| {
                    let message = format!("value \"{text}\" is out of range for type integer");
                    SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, message)
                })
            }
            _ => Err(self.unexpected()),
        }
    }
}
