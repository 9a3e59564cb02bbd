//! Formatting of tables, indexes, constraints and sequences as SQL.

use std::fmt::{self, Display, Formatter, Write as _};

use super::list::list;
use super::{
    AlterSequence, ColumnDef, ConstraintTiming, CreateIndex, CreateSequence, CreateTable,
    DropIndex, DropSequence, Expr, ForeignKey, Ident, Identity, IndexColumn, IndexDef, IndexKind,
    ReferentialAction, SequenceOptions, SetConstraints, TableConstraint,
};

fn if_exists(written: bool) -> &'static str {
    if written { "IF EXISTS " } else { "" }
}

fn if_not_exists(written: bool) -> &'static str {
    if written { "IF NOT EXISTS " } else { "" }
}

/// Writes `(item, ...)`.
fn paren_list<T: Display>(f: &mut Formatter<'_>, items: &[T]) -> fmt::Result {
    f.write_char('(')?;
    list(f, items)?;
    f.write_char(')')
}

impl Display for CreateTable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_not_exists(self.if_not_exists);
        write!(f, "CREATE {}TABLE {exists}{}", self.persistence, self.name)?;
        let mut elements: Vec<&dyn Display> = self.columns.iter().map(|it| it as _).collect();
        for like in self.like.iter().rev() {
            elements.insert(like.position.min(elements.len()), like);
        }
        elements.extend(self.constraints.iter().map(|it| it as &dyn Display));
        elements
            .extend(self.as_query.iter().flat_map(|it| &it.columns).map(|it| it as &dyn Display));
        if let Some(of) = &self.partition_of {
            write!(f, " PARTITION OF {}", of.table)?;
            elements.splice(0..0, of.columns.iter().map(|it| it as &dyn Display));
        }
        if self.as_query.is_none() && self.partition_of.is_none() || !elements.is_empty() {
            f.write_char(' ')?;
            paren_list(f, &elements)?;
        }
        self.partition_of.iter().try_for_each(|of| write!(f, " {}", of.bound))?;
        self.partition_key.iter().try_for_each(|key| write!(f, " {key}"))?;
        if let Some(name) = &self.region_constraint {
            write!(f, " WITH ({} = {name})", super::REGION_CONSTRAINT_PARAMETER)?;
        }
        self.locality.iter().try_for_each(|it| write!(f, " LOCALITY {it}"))?;
        self.on_commit.iter().try_for_each(|clause| write!(f, " {clause}"))?;
        self.as_query.iter().try_for_each(|clause| write!(f, " {clause}"))?;
        if let Some(by) = &self.partition_by {
            write!(f, " {by}")?;
        }
        for clause in &self.unsupported {
            write!(f, " /* unsupported: {} */", clause.feature)?;
        }
        Ok(())
    }
}

impl Display for ColumnDef {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.ty)?;
        if let Some(collation) = &self.collation {
            write!(f, " COLLATE {collation}")?;
        }
        f.write_str(match self.nullable {
            None => "",
            Some(true) => " NULL",
            Some(false) => " NOT NULL",
        })?;
        if let Some(default) = &self.default {
            write!(f, " DEFAULT {default}")?;
        }
        if let Some(identity) = &self.identity {
            write!(f, " {identity}")?;
        }
        if let Some(expr) = &self.generated {
            write!(f, " GENERATED ALWAYS AS ({expr}) STORED")?;
        }
        match &self.primary_key {
            None => {}
            Some(None) => f.write_str(" PRIMARY KEY")?,
            Some(Some(name)) => write!(f, " CONSTRAINT {name} PRIMARY KEY")?,
        }
        if self.hidden {
            f.write_str(" NOT VISIBLE")?;
        }
        for constraint in &self.constraints {
            f.write_char(' ')?;
            column_constraint(f, constraint)?;
        }
        for clause in &self.unsupported {
            write!(f, " /* unsupported: {} */", clause.feature)?;
        }
        Ok(())
    }
}

/// Writes a constraint in the form that it has on a column, without a column list.
fn column_constraint(f: &mut Formatter<'_>, constraint: &TableConstraint) -> fmt::Result {
    match constraint {
        TableConstraint::Index(index) => {
            constraint_name(f, index.name.as_ref())?;
            f.write_str("UNIQUE")
        }
        TableConstraint::ForeignKey(key) => {
            constraint_name(f, key.name.as_ref())?;
            references(f, key)
        }
        other => other.fmt(f),
    }
}

fn constraint_name(f: &mut Formatter<'_>, name: Option<&Ident>) -> fmt::Result {
    match name {
        None => Ok(()),
        Some(name) => write!(f, "CONSTRAINT {name} "),
    }
}

impl Display for TableConstraint {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            TableConstraint::PrimaryKey { name, columns, .. } => {
                constraint_name(f, name.as_ref())?;
                f.write_str("PRIMARY KEY ")?;
                paren_list(f, columns)
            }
            TableConstraint::Index(index) if index.kind == IndexKind::UniqueConstraint => {
                constraint_name(f, index.name.as_ref())?;
                f.write_str("UNIQUE ")?;
                index_body(f, index)
            }
            TableConstraint::Index(index) => {
                f.write_str(index_keywords(index))?;
                if let Some(name) = &index.name {
                    write!(f, "{name} ")?;
                }
                index_body(f, index)
            }
            TableConstraint::Check { name, expr, no_inherit, .. } => {
                constraint_name(f, name.as_ref())?;
                write!(f, "CHECK ({expr}){}", if *no_inherit { " NO INHERIT" } else { "" })
            }
            TableConstraint::ForeignKey(key) => {
                constraint_name(f, key.name.as_ref())?;
                f.write_str("FOREIGN KEY ")?;
                paren_list(f, &key.columns)?;
                f.write_char(' ')?;
                references(f, key)
            }
        }
    }
}

/// Writes a foreign key from `REFERENCES` on, without the options that have their default.
fn references(f: &mut Formatter<'_>, key: &ForeignKey) -> fmt::Result {
    write!(f, "REFERENCES {}", key.table)?;
    if !key.referenced.is_empty() {
        f.write_char(' ')?;
        paren_list(f, &key.referenced)?;
    }
    if key.match_full {
        f.write_str(" MATCH FULL")?;
    }
    for (event, action) in [("DELETE", key.on_delete), ("UPDATE", key.on_update)] {
        if action != ReferentialAction::NoAction {
            write!(f, " ON {event} {}", action.as_str())?;
        }
    }
    f.write_str(match key.timing {
        ConstraintTiming::NotDeferrable => "",
        ConstraintTiming::InitiallyImmediate => " DEFERRABLE",
        ConstraintTiming::InitiallyDeferred => " DEFERRABLE INITIALLY DEFERRED",
    })
}

fn index_keywords(index: &IndexDef) -> &'static str {
    if index.kind == IndexKind::NonUnique { "INDEX " } else { "UNIQUE INDEX " }
}

/// Writes an index from its key columns on.
fn index_body(f: &mut Formatter<'_>, index: &IndexDef) -> fmt::Result {
    paren_list(f, &index.columns)?;
    if !index.stored.is_empty() {
        f.write_str(" INCLUDE ")?;
        paren_list(f, &index.stored)?;
    }
    match &index.predicate {
        None => Ok(()),
        Some(predicate) => write!(f, " WHERE {predicate}"),
    }
}

/// An expression in an index key, which is parenthesized unless it is a column or a call.
pub(super) struct KeyExpr<'a>(pub(super) &'a Expr);

impl Display for KeyExpr<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Expr::Column(column) if column.qualifier().is_empty() => column.fmt(f),
            Expr::Function(call) if !call.bare => call.fmt(f),
            other => write!(f, "({other})"),
        }
    }
}

impl Display for IndexColumn {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        KeyExpr(&self.expr).fmt(f)?;
        if let Some(class) = &self.operator_class {
            write!(f, " {class}")?;
        }
        f.write_str(if self.descending { " DESC" } else { "" })
    }
}

impl Display for CreateIndex {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "CREATE {}{}", index_keywords(&self.index), if_not_exists(self.if_not_exists))?;
        if let Some(name) = &self.index.name {
            write!(f, "{name} ")?;
        }
        write!(f, "ON {}{} ", if self.only { "ONLY " } else { "" }, self.table)?;
        index_body(f, &self.index)
    }
}

impl Display for DropIndex {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP INDEX {}", if_exists(self.if_exists))?;
        for (at, name) in self.names.iter().enumerate() {
            write!(f, "{}{}", if at > 0 { ", " } else { "" }, name.table)?;
            if let Some(index) = &name.index {
                write!(f, "@{index}")?;
            }
        }
        self.behavior.fmt(f)
    }
}

impl Display for SetConstraints {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("SET CONSTRAINTS ")?;
        if self.names.is_empty() {
            f.write_str("ALL")?;
        }
        list(f, &self.names)?;
        f.write_str(if self.deferred { " DEFERRED" } else { " IMMEDIATE" })
    }
}

impl SequenceOptions {
    /// Returns the SQL of each option that was written.
    pub(super) fn clauses(&self) -> Vec<String> {
        let SequenceOptions { ty, increment, min, max, start, restart, cache, cycle, owned_by } =
            self;
        let bound = |word: &str, value: Option<i64>| match value {
            None => format!("NO {word}"),
            Some(value) => format!("{word} {value}"),
        };
        let clauses = [
            ty.as_ref().map(|ty| format!("AS {ty}")),
            increment.map(|step| format!("INCREMENT BY {step}")),
            min.map(|value| bound("MINVALUE", value)),
            max.map(|value| bound("MAXVALUE", value)),
            start.map(|value| format!("START WITH {value}")),
            restart.map(|value| match value {
                None => "RESTART".to_owned(),
                Some(value) => format!("RESTART WITH {value}"),
            }),
            cache.map(|count| format!("CACHE {count}")),
            cycle.map(|cycle| if cycle { "CYCLE" } else { "NO CYCLE" }.to_owned()),
            owned_by.as_ref().map(|owner| match owner {
                None => "OWNED BY NONE".to_owned(),
                Some(column) => format!("OWNED BY {column}"),
            }),
        ];
        clauses.into_iter().flatten().collect()
    }
}

impl Display for SequenceOptions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.clauses().iter().try_for_each(|clause| write!(f, " {clause}"))
    }
}

impl Display for CreateSequence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_not_exists(self.if_not_exists);
        write!(f, "CREATE {}SEQUENCE {exists}{}{}", self.persistence, self.name, self.options)
    }
}

impl Display for AlterSequence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER SEQUENCE {}{}{}", if_exists(self.if_exists), self.name, self.options)
    }
}

impl Display for DropSequence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP SEQUENCE {}", if_exists(self.if_exists))?;
        list(f, &self.names)?;
        self.behavior.fmt(f)
    }
}

impl Display for Identity {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "GENERATED {} AS IDENTITY", if self.always { "ALWAYS" } else { "BY DEFAULT" })?;
        let name = self.sequence_name.iter().map(|name| format!("SEQUENCE NAME {name}"));
        let clauses: Vec<String> = name.chain(self.options.clauses()).collect();
        if clauses.is_empty() { Ok(()) } else { write!(f, " ({})", clauses.join(" ")) }
    }
}
