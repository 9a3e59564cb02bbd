//! The rules of WITH RECURSIVE: the order of its queries, and where one may read itself.

use crdb_sqlfront::ast::{self, Visitor};
use crdb_value::{Result, SqlError, SqlState};

use crate::logical::{Node, Op, Source};

/// Collects the unqualified names in FROM clauses, and those that inner WITH clauses define.
#[derive(Default)]
struct Names {
    read: Vec<String>,
    defined: Vec<String>,
}

impl Visitor for Names {
    fn table(&mut self, item: &mut ast::TableExpr) {
        if let ast::TableExpr::Table(table) = item
            && let [name] = table.name.parts.as_slice()
        {
            self.read.push(name.value.clone());
        }
    }

    fn query(&mut self, query: &mut ast::Query) {
        let ctes = query.with.iter().flat_map(|it| &it.ctes);
        self.defined.extend(ctes.map(|it| it.alias.name.value.clone()));
    }
}

/// Lists the queries of a WITH clause in the order in which they are analyzed. Under RECURSIVE, one
/// comes after the later ones that it reads, unless those read it too.
pub(super) fn definition_order(with: &ast::With) -> Vec<&ast::Cte> {
    if !with.recursive || with.ctes.len() == 1 {
        return with.ctes.iter().collect();
    }
    let read_by = |cte: &ast::Cte| {
        let mut names = Names::default();
        if let ast::DataStatement::Query(query) = &cte.statement {
            query.clone().visit(&mut names);
        }
        names.read.retain(|it| !names.defined.contains(it) && *it != cte.alias.name.value);
        names.read
    };
    let mut open: Vec<(&ast::Cte, Vec<String>)> =
        with.ctes.iter().map(|it| (it, read_by(it))).collect();
    let mut ordered = Vec::new();
    while !open.is_empty() {
        let is_open = |name: &String| open.iter().any(|(it, _)| it.alias.name.value == *name);
        let ready = open.iter().position(|(_, read)| !read.iter().any(is_open));
        ordered.push(open.remove(ready.unwrap_or(0)).0);
    }
    ordered
}

/// Fails if the recursive term of a UNION ALL never ends, because it aggregates the query with this
/// number into one row, which no condition can remove. PostgreSQL refuses more, but releases have
/// run the other forms.
pub(super) fn check_recursive_term(mut term: &Node, number: usize) -> Result<()> {
    while let Node::Unary(Op::Compute(_) | Op::Apply(_) | Op::Sort(_), input) = term {
        term = input;
    }
    let Node::Unary(Op::Aggregate(aggregate), input) = term else { return Ok(()) };
    let mut own = &**input;
    while let Node::Unary(Op::Filter(_) | Op::Apply(_), input) = own {
        own = input;
    }
    let is_work_table = |it: &Node| matches!(it, Node::Source { source: Source::WorkTable(it), .. } if *it == number);
    // An aggregate over a subquery that reads it is valid.
    let recurs = !matches!(own, Node::Unary(..)) && own.any(&mut |it| is_work_table(it));
    if !recurs || !aggregate.groups.is_empty() {
        return Ok(());
    }
    let message = "aggregate functions are not allowed in a recursive query's recursive term";
    Err(SqlError::new(SqlState::INVALID_RECURSION, message))
}
