//! Parsing of one SELECT: its select list, its grouping and its windows.

use super::cursor::Cursor;
use super::name::{OBJECT_PARTS_MAX, limit_parts};
use super::types::built_in;
use crate::ast::{
    ALL_FIELDS, Distinct, Expr, Grouping, GroupingItem, ObjectName, Select, SelectItem,
    TypeModifiers,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

impl Cursor<'_> {
    /// Parses a SELECT, or `TABLE t`, which stands for `SELECT * FROM t`.
    pub(super) fn select(&mut self) -> Result<Box<Select>> {
        let pos = self.pos();
        let (distinct, items, has_from) = if self.eat_word("TABLE") {
            (Distinct::All, vec![SelectItem::Wildcard(pos)], true)
        } else {
            self.expect_word("SELECT")?;
            let distinct = self.distinct()?;
            self.statement_clauses()?;
            let is_empty = self.at_end() || self.at(Token::RParen) || self.at_clause();
            let items = if is_empty { Vec::new() } else { self.select_items()? };
            (distinct, items, self.eat_clause("FROM")?)
        };
        let from = if has_from { self.table_exprs()? } else { Vec::new() };
        let filter = self.filter()?;
        let mut group_by = Vec::new();
        let grouping = if self.eat_clause("GROUP")? { self.group_by(&mut group_by)? } else { None };
        let having = self.eat_clause("HAVING")?.then(|| self.expr()).transpose()?;
        let mut windows = Vec::new();
        if self.eat_clause("WINDOW")? {
            windows = self.comma_separated(|cursor| {
                let name = cursor.any_ident()?;
                cursor.expect_word("AS")?;
                Ok((name, cursor.window_spec()?))
            })?;
        }
        let select =
            Select { distinct, items, from, filter, group_by, grouping, having, windows, pos };
        Ok(Box::new(select))
    }

    /// Parses an optional WHERE.
    pub(super) fn filter(&mut self) -> Result<Option<Expr>> {
        self.statement_clauses()?;
        self.refuse(&["WHERE", "CURRENT", "OF"], "WHERE CURRENT OF")?;
        self.expr_after("WHERE")
    }

    fn distinct(&mut self) -> Result<Distinct> {
        if self.eat_word("ALL") || !self.eat_word("DISTINCT") {
            return Ok(Distinct::All);
        }
        Ok(if self.eat_word("ON") {
            Distinct::On(self.exprs_between(Token::LParen, Token::RParen)?)
        } else {
            Distinct::Distinct
        })
    }

    /// Whether the next word starts a clause. Any other can be a column's alias without AS.
    fn at_clause(&self) -> bool {
        match self.peek_word().unwrap_or_default().as_str() {
            "FROM" | "WHERE" | "GROUP" | "HAVING" | "ORDER" | "LIMIT" | "OFFSET" | "FETCH"
            | "UNION" | "INTERSECT" | "EXCEPT" | "INTO" | "RETURNING" | "WITH" => true,
            "ON" => self.lexeme(1).is("CONFLICT"),
            "FOR" => self.lexeme(1).is_any(&["UPDATE", "NO", "SHARE", "KEY", "READ"]),
            "WINDOW" => {
                let has_definition = self.lexeme(2).is("AS") && self.peek_nth(3) == Token::LParen;
                self.is_name_at(1) || self.peek_nth(1) == Token::Word && has_definition
            }
            "AS" => self.at_words(&["AS", "OF", "SYSTEM"]),
            _ => false,
        }
    }

    /// Parses a select list or a RETURNING list.
    pub(super) fn select_items(&mut self) -> Result<Vec<SelectItem>> {
        self.comma_separated(Self::select_item)
    }

    /// Consumes `*` or `(*)` if it is next.
    pub(super) fn eat_wildcard(&mut self) -> bool {
        self.eat(Token::Star) || self.eat_words(&["(", "*", ")"])
    }

    fn select_item(&mut self) -> Result<SelectItem> {
        let (pos, starts_with_name) = (self.pos(), self.at(Token::Word));
        if self.eat_wildcard() {
            return Ok(SelectItem::Wildcard(pos));
        }
        let outer = self.item_depth.replace(self.depth + 1);
        let expr = self.expr();
        self.item_depth = outer;
        let (expr, mut alias) = (expr?, None);
        if self.at(Token::Word) && !self.at_clause() {
            self.eat_word("AS");
            alias = Some(self.any_ident()?);
        }
        Ok(match expr {
            Expr::Field { expr, field } if field.value == ALL_FIELDS => match *expr {
                // As in PostgreSQL, the alias of a table's wildcard has no effect.
                Expr::Column(table) if starts_with_name => {
                    let parts = limit_parts(table.parts, OBJECT_PARTS_MAX)?;
                    SelectItem::QualifiedWildcard(ObjectName { parts })
                }
                // Releases have stored views in which `(record).* AS name` is one column.
                row if alias.is_some() => {
                    SelectItem::Expr { expr: Expr::Field { expr: Box::new(row), field }, alias }
                }
                row => SelectItem::ExprWildcard(row),
            },
            expr => SelectItem::Expr { expr, alias },
        })
    }

    /// Parses the rest of a GROUP BY. Adds its expressions to `keys`, and returns its structure
    /// unless it is a plain list.
    fn group_by(&mut self, keys: &mut Vec<Expr>) -> Result<Option<Grouping>> {
        self.expect_word("BY")?;
        let distinct = !self.eat_word("ALL") && self.eat_word("DISTINCT");
        let items = self.comma_separated(|cursor| cursor.grouping_item(keys))?;
        let is_plain = |item: &_| matches!(item, GroupingItem::Set(set) if !set.is_empty());
        Ok((!items.iter().all(is_plain)).then_some(Grouping { distinct, items }))
    }

    fn grouping_item(&mut self, keys: &mut Vec<Expr>) -> Result<GroupingItem> {
        if self.eat_words(&["GROUPING", "SETS"]) {
            let item = |cursor: &mut Self| cursor.nested(|it| it.grouping_item(keys));
            return self.parenthesized(item).map(GroupingItem::Sets);
        }
        let item = match self.peek_word().filter(|_| self.peek_nth(1) == Token::LParen).as_deref() {
            Some(word @ ("ROLLUP" | "CUBE")) if self.peek_nth(2) == Token::RParen => {
                let message = format!("{word} takes a list of expressions");
                return Err(ParseError::syntax(message, self.pos()));
            }
            Some("ROLLUP") => GroupingItem::Rollup,
            Some("CUBE") => GroupingItem::Cube,
            _ => return self.grouping_set(keys).map(GroupingItem::Set),
        };
        self.next();
        self.parenthesized(|cursor| cursor.grouping_set(keys)).map(item)
    }

    /// Adds an expression or a parenthesized list to `keys`, and returns their indexes.
    fn grouping_set(&mut self, keys: &mut Vec<Expr>) -> Result<Vec<usize>> {
        let first = keys.len();
        if !self.eat_words(&["(", ")"]) {
            let expr = self.expr()?;
            self.flatten_rows(expr, keys);
        }
        Ok((first..keys.len()).collect())
    }

    fn flatten_rows(&self, expr: Expr, keys: &mut Vec<Expr>) {
        match expr {
            // In PostgreSQL, `ROW(...)` is one key. The cast keeps it whole in stored text, which
            // is parsed by the other grammar.
            Expr::Row(_, pos) if self.is_postgres() && self.is_at(pos, "ROW") => {
                let ty = built_in("record", TypeModifiers::None, pos);
                keys.push(Expr::Cast { expr: Box::new(expr), ty, pos });
            }
            Expr::Row(items, _) => items.into_iter().for_each(|it| self.flatten_rows(it, keys)),
            other => keys.push(other),
        }
    }
}
