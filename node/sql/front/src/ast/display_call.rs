//! Formatting of function calls as SQL.

use std::fmt::{self, Display, Formatter, Write as _};

use super::display::Operand;
use super::list::list;
use super::{Expr, FunctionArgs, FunctionCall, Literal, WindowClause};
use crate::keywords::is_reserved;

impl FunctionCall {
    /// Writes a call such as that of EXTRACT, which PostgreSQL refuses with a plain argument list.
    fn special_form(&self, f: &mut Formatter<'_>) -> Option<fmt::Result> {
        let ([name], FunctionArgs::List(args)) = (self.name.parts.as_slice(), &self.args) else {
            return None;
        };
        match (name.as_str(), args.as_slice()) {
            _ if name.quoted => None,
            ("extract", [Expr::Literal(Literal::String(field), _), from]) => {
                let is_word = field.bytes().all(|it| it.is_ascii_lowercase() || it == b'_');
                (is_word && !field.is_empty() && !is_reserved(field))
                    .then(|| write!(f, "EXTRACT({field} FROM {from})"))
            }
            ("normalize", [text, Expr::Literal(Literal::String(form), _)]) => {
                let is_keyword = matches!(form.as_str(), "NFC" | "NFD" | "NFKC" | "NFKD");
                is_keyword.then(|| write!(f, "NORMALIZE({text}, {form})"))
            }
            ("position", [text, part]) => {
                Some(write!(f, "POSITION({} IN {})", Operand(part), Operand(text)))
            }
            _ => None,
        }
    }
}

impl Display for FunctionCall {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        if self.bare {
            // Without parentheses the name is a keyword, and must not be quoted.
            return f.write_str(&name.last().value);
        }
        if let Some(written) = self.special_form(f) {
            return written;
        }
        match name.parts.as_slice() {
            // Some function names are reserved words, which need no quotes in a call.
            [only] if !only.quoted => f.write_str(&only.value)?,
            _ => name.fmt(f)?,
        }
        match &self.args {
            FunctionArgs::Star => f.write_str("(*")?,
            FunctionArgs::List(items) => {
                f.write_str(if self.distinct { "(DISTINCT " } else { "(" })?;
                let positional = items.len().saturating_sub(self.names.len());
                for (at, item) in items.iter().enumerate() {
                    f.write_str(if at > 0 { ", " } else { "" })?;
                    f.write_str(if self.is_variadic && at + 1 == items.len() {
                        "VARIADIC "
                    } else {
                        ""
                    })?;
                    let name = at.checked_sub(positional).and_then(|at| self.names.get(at));
                    name.iter().try_for_each(|name| write!(f, "{name} => "))?;
                    item.fmt(f)?;
                }
            }
        }
        if !self.order_by.is_empty() {
            f.write_str(" ORDER BY ")?;
            list(f, &self.order_by)?;
        }
        f.write_char(')')?;
        if !self.within_group.is_empty() {
            f.write_str(" WITHIN GROUP (ORDER BY ")?;
            list(f, &self.within_group)?;
            f.write_char(')')?;
        }
        if let Some(filter) = &self.filter {
            write!(f, " FILTER (WHERE {filter})")?;
        }
        match &self.over {
            None => Ok(()),
            Some(WindowClause::Named(name)) => write!(f, " OVER {name}"),
            Some(WindowClause::Spec(spec)) => write!(f, " OVER ({spec})"),
        }
    }
}
