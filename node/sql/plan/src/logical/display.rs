//! The text of a logical plan, for `EXPLAIN (REWRITES)`.

use std::collections::HashMap;

use crdb_sql_expr::{Expr, SortKey};
use crdb_value::Datum;
use crdb_value::stack::maybe_grow;

use super::node::{ColumnId, Definition, Item, ItemKind, Node, Op, Query, Source, Subplan};
use crate::physical::SubqueryKind;

impl Query {
    /// Returns a line for each operator, indented by its depth.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut printer = Printer::default();
        for tree in self.trees() {
            tree.node.each_node(&mut |node| {
                let Node::Scan(scan) = node else { return };
                for (id, column) in scan.columns().zip(&scan.source.table.columns) {
                    printer.names.insert(id, format!("{}.{}", scan.alias, column.name));
                }
            });
        }
        printer.tree("result", &self.root);
        for (number, slot) in (self.first_slot + 1..).zip(&self.slots) {
            slot.plan.iter().for_each(|plan| printer.tree(&format!("subquery {number}"), plan));
        }
        for (number, shared) in &self.shared {
            printer.tree(&format!("WITH query {number}"), &shared.plan);
        }
        printer.lines
    }
}

#[derive(Default)]
struct Printer {
    /// The names of the columns of tables. Other columns are shown by their ids.
    names: HashMap<ColumnId, String>,
    lines: Vec<String>,
}

fn list<T>(items: impl IntoIterator<Item = T>, show: impl FnMut(T) -> String) -> String {
    items.into_iter().map(show).collect::<Vec<_>>().join(", ")
}

impl Printer {
    fn tree(&mut self, name: &str, plan: &Subplan) {
        self.lines.push(format!("{name}: {}", self.columns(&plan.columns)));
        self.node(&plan.node, 1);
    }

    fn node(&mut self, node: &Node, depth: usize) {
        if let Node::Unary(Op::Filter(conditions), input) = node
            && conditions.is_empty()
        {
            return self.node(input, depth);
        }
        let text = self.operator(node);
        self.lines.push(format!("{}{}", "  ".repeat(depth), text.trim_end()));
        node.each_child(&mut |child| self.node(child, depth + 1));
    }

    fn operator(&self, node: &Node) -> String {
        let conditions = |word: &str, all: &[Expr]| match all {
            [] => String::new(),
            all => format!(" {word} {}", self.exprs(all)),
        };
        match node {
            Node::Values { columns, rows } => {
                format!("values of {} row(s) {}", rows.len(), self.columns(columns))
            }
            Node::Scan(scan) => {
                format!("scan {}{}", scan.alias, conditions("where", &scan.conditions))
            }
            Node::Source { source, columns } => {
                let name = match source {
                    Source::Virtual(table) => table.name.to_owned(),
                    Source::Show(_) => "show".to_owned(),
                    Source::WorkTable(_) => "work table".to_owned(),
                    Source::Shared { number, .. } => format!("rows of WITH query {number}"),
                };
                format!("{name} {}", self.columns(columns))
            }
            Node::Unary(op, _) => self.unary(op),
            Node::Join(join) => {
                let lateral = if join.is_lateral { "lateral " } else { "" };
                let mark = join.mark.map(|id| format!(" {}", self.column(id))).unwrap_or_default();
                let (kind, on) = (join.kind.name(), conditions("on", &join.conditions));
                format!("{lateral}{kind} join{mark}{on}")
            }
            Node::SetOp(it) => {
                let inputs =
                    list(&it.inputs, |input| format!("({})", self.columns(&input.columns)));
                format!("{} {} of {inputs}", it.kind.name(it.all), self.columns(&it.columns))
            }
            Node::Recursive(it) => format!("recursive {}", self.columns(&it.columns)),
        }
    }

    fn unary(&self, op: &Op) -> String {
        let defined = || self.columns(&op.defined());
        match op {
            Op::Filter(conditions) => format!("filter {}", self.exprs(conditions)),
            Op::Compute(columns) => format!("compute {}", self.definitions(columns)),
            Op::ProjectSet(_) => format!("project set {}", defined()),
            Op::Apply(items) => format!("apply {}", list(items, |it| self.item(it))),
            Op::Expand(it) => format!("expand {}", self.definitions(&it.keys)),
            Op::Aggregate(it) => {
                let aggs = list(&it.aggs, |(id, agg)| {
                    let name = format!("{:?}", agg.kind).to_lowercase().replace("(cockroach)", "");
                    format!("{} := {name}({})", self.column(*id), self.exprs(&agg.args))
                });
                format!("group by ({}) {aggs}", self.definitions(&it.groups))
            }
            Op::Window(_, it) => format!("window {} by {}", defined(), self.keys(&it.keys)),
            Op::Ordinality(_) => format!("ordinality {}", defined()),
            Op::Distinct(on) => format!("distinct on {}", self.exprs(on)),
            Op::Sort(keys) => format!("sort {}", self.keys(keys)),
            Op::Limit { limit, offset } => {
                let clauses = [("limit", limit), ("offset", offset)].into_iter();
                list(clauses.filter_map(|(word, e)| Some((word, e.as_ref()?))), |(word, e)| {
                    format!("{word} {}", self.expr(e))
                })
            }
            Op::Lock(it) => format!("lock the rows of {}", self.exprs(&it.scans)),
            Op::Barrier => "security barrier".to_owned(),
            Op::Scope(numbers) => {
                format!("scope of WITH query {}", list(numbers, usize::to_string))
            }
        }
    }

    fn item(&self, item: &Item) -> String {
        let name = match &item.kind {
            ItemKind::Subquery(SubqueryKind::Exists, _) => "exists".to_owned(),
            ItemKind::Subquery(_, plan) => format!("subquery of {}", self.columns(&plan.columns)),
            ItemKind::Call(_) => "call".to_owned(),
            ItemKind::Value => self.exprs(&item.operands),
        };
        format!("{} := {name}", self.column(item.column))
    }

    fn column(&self, id: ColumnId) -> String {
        self.names.get(&id).cloned().unwrap_or_else(|| format!("#{id}"))
    }

    fn columns(&self, ids: &[ColumnId]) -> String {
        list(ids, |id| self.column(*id))
    }

    fn definitions(&self, all: &[Definition]) -> String {
        list(all, |(id, e)| match e {
            Expr::Column(same) if same == id => self.column(*id),
            e => format!("{} := {}", self.column(*id), self.expr(e)),
        })
    }

    fn keys(&self, keys: &[SortKey]) -> String {
        list(keys, |key| self.expr(&key.expr) + if key.order.descending { " DESC" } else { "" })
    }

    fn exprs(&self, all: &[Expr]) -> String {
        list(all, |e| self.expr(e))
    }

    fn expr(&self, e: &Expr) -> String {
        let of = |e: &Expr| maybe_grow(|| self.expr(e));
        let not = |negated: &bool| if *negated { "NOT " } else { "" };
        let call = |name: &str| {
            let mut operands = Vec::new();
            e.each_child(&mut |operand| operands.push(of(operand)));
            format!("{name}({})", operands.join(", "))
        };
        match e {
            Expr::Const(Datum::Int(value)) => value.to_string(),
            Expr::Const(Datum::Bool(value)) => value.to_string(),
            Expr::Const(Datum::Null) => "NULL".to_owned(),
            Expr::Const(Datum::Text(text)) => format!("{text:?}"),
            Expr::Const(_) => "constant".to_owned(),
            Expr::Column(id) => self.column(*id),
            Expr::Param(at) => format!("${}", at + 1),
            Expr::Slot(at) => format!("subquery {}", at + 1),
            Expr::Binary(op, a, b) => format!("({} {} {})", of(a), op.name, of(b)),
            Expr::Compare(op, a, b) => format!("{} {} {}", of(a), op.as_str(), of(b)),
            Expr::And(a, b) => format!("({} AND {})", of(a), of(b)),
            Expr::Or(a, b) => format!("({} OR {})", of(a), of(b)),
            Expr::Not(e) => format!("NOT ({})", of(e)),
            Expr::IsNull(e, negated) => format!("{} IS {}NULL", of(e), not(negated)),
            Expr::IsBool { expr, value, negated } => {
                format!("({}) IS {}{value}", of(expr), not(negated))
            }
            Expr::InList { expr, list, negated } => {
                format!("{} {}IN ({})", of(expr), not(negated), self.exprs(list))
            }
            Expr::InSlot { left, slot, op, all } => {
                let word = if *all { "ALL" } else { "ANY" };
                format!("{} {} {word} subquery {}", self.exprs(left), op.as_str(), slot + 1)
            }
            Expr::Cast { expr, to, .. } => format!("{}::{}", of(expr), to.ty.pg_name()),
            Expr::Call(function, _) => call(function.0.name),
            Expr::Coalesce(_) => call("coalesce"),
            Expr::Case { .. } => call("case"),
            _ => call("expression"),
        }
    }
}
