//! The rules of WITH RECURSIVE: the order of its queries, and where one may read itself.

use crdb_settings::Dialect;
use crdb_sqlfront::ast::{self, Visitor};
use crdb_value::{Result, SqlError, SqlState};

use crate::logical::{Node, Op, Source};
use crate::physical::SetKind;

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

/// Fails if the recursive term of the query with this number reads it where it could go on without
/// new rows. CockroachDB's dialect refuses only what always does: an aggregate without GROUP BY.
pub(super) fn check_recursive_term(term: &Node, number: usize, dialect: Dialect) -> Result<()> {
    let recurs = |node: &Node| {
        node.any(&mut |it| matches!(it, Node::Source { source: Source::WorkTable(own), .. } if *own == number))
    };
    let (is_strict, mut refusal) = (dialect == Dialect::PostgreSql, None);
    term.each_node(&mut |node| {
        let found = match node {
            Node::Unary(Op::Aggregate(it), input)
                if (it.groups.is_empty() || is_strict && !it.aggs.is_empty()) =>
            {
                let mut own = &**input;
                // An aggregate over a subquery that reads it is valid.
                while let Node::Unary(Op::Filter(_) | Op::Apply(_) | Op::Expand(_), input) = own {
                    own = input;
                }
                (recurs(own) && !matches!(own, Node::Unary(..))).then_some(
                    "aggregate functions are not allowed in a recursive query's recursive term",
                )
            }
            Node::Join(join) if is_strict => (join.kind.keeps_left() && recurs(&join.right)
                || join.kind.keeps_right() && recurs(&join.left))
            .then_some("a recursive reference must not appear within an outer join"),
            Node::SetOp(set) if is_strict && set.kind == SetKind::Except => {
                let [_, right] = &set.inputs;
                recurs(&right.node).then_some("a recursive reference must not appear within EXCEPT")
            }
            _ => None,
        };
        refusal = refusal.or(found);
    });
    refusal.map_or(Ok(()), |message| Err(SqlError::new(SqlState::INVALID_RECURSION, message)))
}
