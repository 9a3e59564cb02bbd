//! Analysis of sequences: their options, their names in calls, and reading one as a table.

use crdb_sql_catalog::{
    Access, CatalogData, Need, SequenceDesc, SequenceOwner, TableUse, dropped_schema,
};
use crdb_sql_expr::{CmpOp, Expr};
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Analyzer;
use super::context::AnalysisContext;
use super::names::{column_id, user_table};
use super::raw::Raw;
use super::scope::Relation;
use super::types::type_spec;
use crate::logical::{ColumnIds, Item, ItemKind, Node, Op, Subplan};
use crate::physical::{BlockingFn, Column};

impl Analyzer<'_> {
    /// Replaces a constant name of a sequence with its OID, and records the use and the need.
    /// The call itself checks a name that is computed. Returns whether it needs no privilege.
    pub(super) fn resolve_sequence(
        &mut self,
        name: &mut Raw,
        function: BlockingFn,
    ) -> Result<bool> {
        if let Raw::Const(Datum::Oid(oid)) = name
            && self.snapshot.sequence_by_id((*oid).into()).is_some()
        {
            // Values for a constant OID are reserved before the call can check.
            self.needs.extend([Need::relation((*oid).into(), function.sequence_privileges())]);
        }
        let cast = if let Raw::Cast { expr, .. } = &*name { Some(&**expr) } else { None };
        let Some(Raw::Const(Datum::Text(text))) = cast else {
            // The database stands for any of its sequences; see `SequenceDesc::pinned_ids`.
            let database = self.snapshot.database(&self.info.env.database);
            let database = database.filter(|_| function != BlockingFn::CurrentValue);
            self.uses.extend(database.map(|it| TableUse { table: it.id, writes: false }));
            return Ok(false);
        };
        let oid = match self.snapshot.bound_sequence(&self.default_sequences, text, self.dialect) {
            Some(sequence) => Datum::Oid(sequence.oid()),
            None => Datum::decode_text(SqlType::Regclass, text, &self.info.env.format)?,
        };
        let is_free = self.draws_freely
            && function == BlockingFn::NextValue
            && matches!(oid, Datum::Oid(oid) if self.default_sequences.contains(&oid.into()));
        if let Datum::Oid(oid) = oid
            && self.snapshot.sequence_by_id(oid.into()).is_some()
        {
            self.uses.insert(TableUse { table: oid.into(), writes: false });
            let need = Need::relation(oid.into(), function.sequence_privileges());
            self.needs.extend((!is_free).then_some(need));
        }
        *name = Raw::Const(oid);
        Ok(is_free)
    }
}

/// Plans a sequence as a table with one row.
pub(super) fn sequence_relation(sequence: &SequenceDesc, ids: &mut ColumnIds) -> Relation {
    let int = |value| Box::new(Expr::Const(Datum::Int(value)));
    let operands = vec![Expr::Const(Datum::Oid(sequence.oid()))];
    let column = ids.add();
    let item =
        Item { column, kind: ItemKind::Call(BlockingFn::SequenceState), operands, when: None };
    let part = |at| Expr::Subscript(Box::new(Expr::Column(column)), int(at));
    let exprs = vec![part(1), *int(0), Expr::Compare(CmpOp::Eq, Box::new(part(2)), int(1))];
    let ids = ids.add_range(exprs.len());
    let node = Node::default()
        .then(Op::Apply(vec![item]))
        .then(Op::Compute(ids.clone().zip(exprs).collect()));
    let columns =
        [("last_value", SqlType::Int8), ("log_cnt", SqlType::Int8), ("is_called", SqlType::Bool)];
    Relation {
        plan: Subplan { node, columns: ids.collect() },
        columns: columns.map(|(name, ty)| Column::new(name, ty)).into(),
    }
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Returns the smallest and the largest value of an integer type.
fn type_bounds(ty: SqlType) -> Option<(i64, i64)> {
    match ty {
        SqlType::Int2 => Some((i16::MIN.into(), i16::MAX.into())),
        SqlType::Int4 => Some((i32::MIN.into(), i32::MAX.into())),
        SqlType::Int8 => Some((i64::MIN, i64::MAX)),
        _ => None,
    }
}

/// Builds the descriptor of a new sequence, without its id. `ty` is its type unless `options` has
/// one.
pub fn new_sequence(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    (schema, name): (u64, &str),
    ty: SqlType,
    options: &ast::SequenceOptions,
) -> Result<SequenceDesc> {
    let database = catalog.schema_by_id(schema).ok_or_else(dropped_schema)?.database;
    let blank = SequenceDesc {
        database,
        name: name.to_owned(),
        type_oid: ty.oid(),
        increment: 1,
        cache: 1,
        ..SequenceDesc::default()
    }
    .with_schema(schema);
    let options = ast::SequenceOptions {
        min: options.min.or(Some(None)),
        max: options.max.or(Some(None)),
        ..options.clone()
    };
    let mut new = with_options(info, catalog, &blank, &options)?;
    new.start = options.start.unwrap_or(if new.increment > 0 { new.min } else { new.max });
    check_within_bounds(&new, "START", new.start)?;
    let first_start = options.restart.flatten().unwrap_or(new.start);
    check_within_bounds(&new, "RESTART", first_start)?;
    Ok(SequenceDesc { first_start, first_increment: new.increment, ..new })
}

/// Returns a sequence as it is after ALTER SEQUENCE, not counting a RESTART.
pub fn apply_options(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    old: &SequenceDesc,
    options: &ast::SequenceOptions,
) -> Result<SequenceDesc> {
    let new = with_options(info, catalog, old, options)?;
    check_within_bounds(&new, "START", new.start)?;
    options
        .restart
        .flatten()
        .into_iter()
        .try_for_each(|value| check_within_bounds(&new, "RESTART", value))?;
    Ok(new)
}

fn check_within_bounds(sequence: &SequenceDesc, option: &str, value: i64) -> Result<()> {
    let SequenceDesc { min, max, .. } = sequence;
    match value {
        _ if value < *min => {
            Err(invalid(format!("{option} value ({value}) cannot be less than MINVALUE ({min})")))
        }
        _ if value > *max => Err(invalid(format!(
            "{option} value ({value}) cannot be greater than MAXVALUE ({max})"
        ))),
        _ => Ok(()),
    }
}

fn with_options(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    old: &SequenceDesc,
    options: &ast::SequenceOptions,
) -> Result<SequenceDesc> {
    let ty = options
        .ty
        .as_ref()
        .map(|ty| type_spec(ty, info.env.dialect, None))
        .transpose()?
        .map_or(old.ty(), |it| it.ty);
    let (low, high) = type_bounds(ty)
        .ok_or_else(|| invalid("sequence type must be smallint, integer, or bigint"))?;
    let increment = options.increment.unwrap_or(old.increment);
    let cache = options.cache.unwrap_or(old.cache);
    // A bound that was the old type's follows the type.
    let (old_low, old_high) = type_bounds(old.ty()).unwrap_or((low, high));
    let min = match options.min {
        Some(min) => min.unwrap_or(if increment > 0 { 1 } else { low }),
        None if old.min == old_low => low,
        None => old.min,
    };
    let max = match options.max {
        Some(max) => max.unwrap_or(if increment > 0 { high } else { -1 }),
        None if old.max == old_high => high,
        None => old.max,
    };
    if increment == 0 {
        return Err(invalid("INCREMENT must not be zero"));
    }
    if let Some((option, bound)) = [("MAXVALUE", max), ("MINVALUE", min)]
        .into_iter()
        .find(|(_, it)| !(low..=high).contains(it))
    {
        return Err(invalid(format!(
            "{option} ({bound}) is out of range for sequence data type {}",
            ty.format_name()
        )));
    }
    if min >= max {
        return Err(invalid(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})")));
    }
    if cache <= 0 {
        return Err(invalid(format!("CACHE ({cache}) must be greater than zero")));
    }
    let owner = match &options.owned_by {
        None => old.owner,
        Some(column) => {
            column.as_ref().map(|column| owner(info, catalog, old, column)).transpose()?
        }
    };
    let (start, cycle) = (options.start.unwrap_or(old.start), options.cycle.unwrap_or(old.cycle));
    Ok(SequenceDesc {
        type_oid: ty.oid(),
        start,
        increment,
        min,
        max,
        cache,
        cycle,
        owner,
        ..old.clone()
    })
}

fn owner(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    sequence: &SequenceDesc,
    column: &ast::ColumnRef,
) -> Result<SequenceOwner> {
    if column.qualifier().is_empty() {
        return Err(SqlError::syntax("invalid OWNED BY option")
            .with_hint("Specify OWNED BY table.column or OWNED BY NONE."));
    }
    let table = user_table(info, catalog, &ast::ObjectName { parts: column.qualifier().to_vec() })?;
    let table = table.check(&info.env.rights, Access::Owner)?;
    if table.schema != sequence.schema() {
        return Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_STATE,
            "sequence must be in same schema as table it is linked to",
        ));
    }
    let role = format!("of relation \"{}\" ", table.name);
    Ok(SequenceOwner { table: table.id, column: column_id(table, column.column(), &role)? })
}
