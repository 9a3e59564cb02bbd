//! The SQL text of indexes, constraints and their expressions, in the style of each dialect.

use crdb_settings::Dialect;
use crdb_sqlfront::ast::{BinaryOp, Expr, UnaryOp};
use crdb_value::names::quote_ident;

use super::dialect_mark::parse_shown;
use super::elements::{ForeignKey, IndexKeyPart, KeyAction, SecondaryIndex};
use super::shown::ShownConstraint;
use super::{CatalogData, SearchPath, TableDesc, operator_class};

/// The style of a definition.
#[derive(Clone, Copy, Debug)]
pub struct Style {
    pub dialect: Dialect,
    /// Whether needless parentheses and qualifiers are left out.
    pub pretty: bool,
}

impl Style {
    /// The style of SHOW statements.
    pub const SHOW: Self = Self { dialect: Dialect::CockroachDb, pretty: true };

    /// Returns the style of catalog columns, and of functions without a `pretty` argument.
    pub fn plain(dialect: Dialect) -> Self {
        Self { dialect, pretty: false }
    }

    /// Formats a stored expression.
    pub fn expression(self, stored: &str) -> String {
        match parse_shown(stored, self.dialect) {
            Some(parsed) if self.pretty => pretty(&parsed),
            Some(parsed) => parenthesized(&parsed),
            None => stored.to_owned(),
        }
    }

    /// Formats the condition of a domain's constraint.
    pub fn domain_condition(self, stored: &str) -> String {
        super::type_forms::with_value_keyword(&self.expression(stored))
    }

    /// Formats a column or expression of an index, without its options.
    pub fn key_value(self, table: &TableDesc, part: &IndexKeyPart) -> String {
        let Some(stored) = &part.expression else { return column_list(table, &[part.column]) };
        match parse_shown(stored, self.dialect) {
            Some(Expr::Function(_)) => self.expression(stored),
            _ => format!("({})", self.expression(stored)),
        }
    }

    /// Formats the key of an index and its stored columns. A constraint in PostgreSQL's dialect has
    /// no options.
    fn index_columns(self, table: &TableDesc, index: &SecondaryIndex, options: bool) -> String {
        let part = |part: &IndexKeyPart| {
            let value = self.key_value(table, part);
            let class = operator_class::explicit(part).map(|class| format!(" {class}"));
            let direction = match (part.descending, self.dialect.rules().has_postgres_catalogs) {
                (true, _) => " DESC",
                (false, false) => " ASC",
                (false, true) => "",
            };
            if options { value + &class.unwrap_or_default() + direction } else { value }
        };
        let key = index.key.iter().map(part).collect::<Vec<_>>().join(", ");
        let stored = column_list(table, &index.stored);
        match self.dialect.rules().has_postgres_catalogs {
            _ if stored.is_empty() => format!("({key})"),
            false => format!("({key}) STORING ({stored})"),
            true => format!("({key}) INCLUDE ({stored})"),
        }
    }

    /// Formats the part of an index's definition that follows its name and table.
    pub fn index_body(self, table: &TableDesc, index: &SecondaryIndex) -> String {
        let predicate =
            index.predicate.as_ref().map(|it| format!(" WHERE {}", self.expression(it)));
        self.index_columns(table, index, true) + &predicate.unwrap_or_default()
    }

    /// Returns the CREATE INDEX statement for an index.
    pub fn index(
        self,
        (catalog, path): (&CatalogData, &SearchPath),
        table: &TableDesc,
        index: &SecondaryIndex,
    ) -> String {
        let database = catalog.database_of(table).map_or("", |it| &it.name);
        let parts = [database, path.schema_alias(catalog, table.schema), &table.name];
        let [database, schema, name] = parts.map(quote_ident);
        let name = match self.dialect.rules().has_postgres_catalogs {
            false => format!("{database}.{schema}.{name}"),
            true if self.pretty => path.relation_text(catalog, table.schema, &table.name),
            true => format!("{schema}.{name}"),
        };
        format!(
            "CREATE {}INDEX {} ON {}{name} USING btree {}",
            if index.unique { "UNIQUE " } else { "" },
            quote_ident(&index.name),
            if table.is_partitioned_table() { "ONLY " } else { "" },
            self.index_body(table, index)
        )
    }

    /// Formats the part of a constraint's definition that follows its name.
    pub fn constraint(
        self,
        names: (&CatalogData, &SearchPath),
        table: &TableDesc,
        constraint: &ShownConstraint<'_>,
    ) -> String {
        let body = match constraint {
            ShownConstraint::PrimaryKey(index) | ShownConstraint::Unique(index) => {
                self.index_columns(table, index, !self.dialect.rules().has_postgres_catalogs)
            }
            ShownConstraint::Check(check) => format!("({})", self.expression(&check.expression)),
            ShownConstraint::ForeignKey(key) => foreign_key(names, table, key),
        };
        let validity = if constraint.is_validated() { "" } else { " NOT VALID" };
        format!("{} {body}{validity}", constraint.kind())
    }
}

impl KeyAction {
    /// Returns the action's SQL spelling.
    pub fn keywords(self) -> &'static str {
        match self {
            Self::NoAction => "NO ACTION",
            Self::Restrict => "RESTRICT",
            Self::Cascade => "CASCADE",
            Self::SetNull => "SET NULL",
            Self::SetDefault => "SET DEFAULT",
        }
    }
}

/// Joins the quoted names of the columns with these ids.
pub fn column_list(table: &TableDesc, ids: &[u32]) -> String {
    let columns = ids.iter().filter_map(|id| table.column_with_id(*id));
    columns.map(|column| quote_ident(&column.name)).collect::<Vec<_>>().join(", ")
}

/// Formats the part of a foreign key's definition that follows `FOREIGN KEY`.
pub fn foreign_key(
    (catalog, path): (&CatalogData, &SearchPath),
    table: &TableDesc,
    key: &ForeignKey,
) -> String {
    let mut words = vec![format!("({})", column_list(table, &key.columns))];
    words.extend(catalog.table_by_id(key.parent).map(|parent| {
        let columns = column_list(parent, &key.parent_columns);
        format!(
            "REFERENCES {}({columns})",
            path.relation_text(catalog, parent.schema, &parent.name)
        )
    }));
    words.extend(key.match_full.then(|| "MATCH FULL".to_owned()));
    for (event, action) in [("UPDATE", key.on_update()), ("DELETE", key.on_delete())] {
        if action != KeyAction::NoAction {
            words.push(format!("ON {event} {}", action.keywords()));
        }
    }
    words.extend(key.deferrable.then(|| "DEFERRABLE".to_owned()));
    words.extend(key.initially_deferred.then(|| "INITIALLY DEFERRED".to_owned()));
    words.join(" ")
}

/// Formats an expression without needless parentheses around the operands of AND and OR. ORMs would
/// take the first and the last one for a pair.
fn pretty(e: &Expr) -> String {
    let Expr::Binary { left, op: op @ (BinaryOp::And | BinaryOp::Or), right, .. } = e else {
        return e.to_string();
    };
    let operand = |it: &Expr| match it {
        Expr::Binary { op: BinaryOp::Or, .. } if *op == BinaryOp::And => {
            format!("({})", pretty(it))
        }
        _ => pretty(it),
    };
    crdb_value::stack::maybe_grow(|| {
        format!("{} {} {}", operand(left), op.as_str(), operand(right))
    })
}

/// Returns the operands of a chain of one connective, which gets one pair of parentheses. The
/// parser balances a chain, so a right side that is the longer one was written in parentheses.
fn chain<'a>(e: &'a Expr, connective: &BinaryOp) -> Vec<&'a Expr> {
    let Expr::Binary { left, op, right, .. } = e else { return vec![e] };
    if op != connective {
        return vec![e];
    }
    let [mut all, rest] = crdb_value::stack::maybe_grow(|| [left, right].map(|it| chain(it, op)));
    if rest.len() <= all.len() {
        all.extend(rest);
    } else {
        all.push(right);
    }
    all
}

/// Formats an expression with parentheses around each operation, as PostgreSQL does.
fn parenthesized(e: &Expr) -> String {
    crdb_value::stack::maybe_grow(|| match e {
        Expr::Binary { op: op @ (BinaryOp::And | BinaryOp::Or), .. } => {
            let operands: Vec<String> = chain(e, op).into_iter().map(parenthesized).collect();
            format!("({})", operands.join(&format!(" {} ", op.as_str())))
        }
        Expr::Binary { left, op, right, .. } => {
            format!("({} {} {})", parenthesized(left), op.as_str(), parenthesized(right))
        }
        Expr::Unary { op: UnaryOp::Not, expr, .. } => format!("(NOT {})", parenthesized(expr)),
        Expr::Between { expr, low, high, symmetric: false, negated, .. } => {
            let [value, low, high] = [expr, low, high].map(|it| parenthesized(it));
            match negated {
                false => format!("(({value} >= {low}) AND ({value} <= {high}))"),
                true => format!("(({value} < {low}) OR ({value} > {high}))"),
            }
        }
        Expr::Unary { .. }
        | Expr::Is { .. }
        | Expr::IsDistinctFrom { .. }
        | Expr::InList { .. }
        | Expr::Between { .. }
        | Expr::Like { .. }
        | Expr::Quantified(_)
        | Expr::Collate { .. }
        | Expr::AtTimeZone { .. } => format!("({e})"),
        _ => e.to_string(),
    })
}
