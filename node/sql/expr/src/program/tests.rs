//! Tests of the operations that programs may contain, and of programs that no gateway sends.

use std::cell::Cell;
use std::collections::BTreeSet;

use crdb_storage::evaluate::ScanInterpreter as _;
use crdb_value::{Datum, Decimal, Interval, Semantics, SqlType, TypeSpec, json};
use prost::Message as _;

use super::Interpreter;
use super::pushable::{FUNCTIONS, is_pushable_cast, operator};
use super::wire::{AGGREGATES, Program, ProgramColumn, put_partial, take_partial};
use super::wire_expr::{ProgramExpr, ProgramExprKind};
use crate::func::agg::PartialState;
use crate::func::tests::env;
use crate::func::{BinaryFn, op};
use crate::{CmpOp, EvalCtx, Expr, FuncRef};

fn type_pairs() -> impl Iterator<Item = (SqlType, SqlType)> {
    let types = || SqlType::scalars().iter().copied().chain(SqlType::Text.array_of());
    types().flat_map(move |left| types().map(move |right| (left, right)))
}

fn operators() -> impl Iterator<Item = BinaryFn> {
    let names = op::NAMES.split_whitespace().chain(CmpOp::ALL.map(CmpOp::as_str));
    let resolve =
        |name, semantics| type_pairs().filter_map(move |types| operator(name, types, semantics));
    names.flat_map(move |name| {
        resolve(name, Semantics::Cockroach).chain(resolve(name, Semantics::Postgres))
    })
}

fn casts() -> impl Iterator<Item = (SqlType, SqlType)> {
    type_pairs().filter(|(from, to)| is_pushable_cast(*from, TypeSpec::plain(*to)))
}

#[test]
fn the_operations_of_programs_are_frozen() {
    let functions = FUNCTIONS.iter().map(|(signature, _)| format!("function {signature}\n"));
    let operators = operators().map(|op| {
        let version = if op.semantics.is_postgres() { " 0.2" } else { "" };
        format!("operator {} {} {}{version}\n", op.left.pg_name(), op.name, op.right.pg_name())
    });
    let casts = casts().map(|(from, to)| format!("cast {} {}\n", from.pg_name(), to.pg_name()));
    let aggregates = AGGREGATES.iter().map(|(name, _)| format!("aggregate {name}\n"));
    let found: BTreeSet<String> =
        functions.chain(operators).chain(casts).chain(aggregates).collect();
    let frozen = [
        include_str!("../../../../../compat/programs/0.1-10-operations.txt"),
        include_str!("../../../../../compat/programs/0.2-operations.txt"),
    ];
    let frozen: BTreeSet<String> =
        frozen.concat().split_inclusive('\n').map(str::to_owned).collect();
    assert!(
        found == frozen,
        "Nodes of a release accept exactly the frozen operations. Send others only behind a new \
         version gate. These differ:\n{}",
        String::from_iter(found.symmetric_difference(&frozen).cloned())
    );
}

/// A peer may give any operation operands of any type, and values outside their type's range.
#[test]
fn no_operation_panics_on_operands_of_the_wrong_type() {
    let mut values = vec![
        Datum::Null,
        Datum::Bool(true),
        Datum::Float(f64::NAN),
        Datum::decimal(Decimal::parse("-1e300").unwrap()),
        Datum::text("é%\\"),
        Datum::Bytes([0xff].into()),
        Datum::json(json::parse_stored("[1, {}]").unwrap()),
        Datum::Enum(u32::MAX, [].into()),
        Datum::array(SqlType::Text, vec![Datum::Int(1), Datum::Null]),
        Datum::Date(i32::MIN + 1),
        Datum::Date(i32::MAX - 1),
        Datum::Interval(Interval { months: i32::MIN, days: i32::MIN, micros: i64::MIN }),
    ];
    for extreme in [i64::MIN, i64::MIN + 1, i64::MAX - 1] {
        values.extend([Datum::Int, Datum::Time].map(|kind| kind(extreme)));
        values.extend([Datum::Timestamp, Datum::TimestampTz].map(|kind| kind(extreme.into())));
    }
    let column = |at| Box::new(Expr::Column(at));
    let mut exprs: Vec<Expr> =
        operators().map(|op| Expr::Binary(op, column(0), column(1))).collect();
    exprs.extend(FUNCTIONS.iter().map(|(_, function)| {
        let args = (0..function.args.len()).map(|nth| Expr::Column(nth.min(1)));
        Expr::Call(FuncRef::new(function), args.collect())
    }));
    exprs.extend(casts().map(|(from, to)| Expr::Cast {
        expr: column(0),
        from,
        to: TypeSpec::plain(to),
        explicit: true,
        semantics: Semantics::Cockroach,
    }));
    let env = env();
    let eval = EvalCtx::new(&env);
    let rows = values.iter().flat_map(|a| values.iter().map(move |b| [a.clone(), b.clone()]));
    let failed: usize =
        rows.map(|row| exprs.iter().filter(|expr| expr.eval(&eval, &row).is_err()).count()).sum();
    assert!(failed > 0);
}

#[test]
fn programs_that_break_the_rules_are_refused() {
    let of = |kind: ProgramExprKind, name: &str, operands: &[&ProgramExpr]| ProgramExpr {
        kind: kind.into(),
        name: name.to_owned(),
        operands: operands.iter().copied().cloned().collect(),
        types: vec![SqlType::Text.oid(); 2],
        ..ProgramExpr::default()
    };
    let column = of(ProgramExprKind::Column, "", &[]);
    let nested =
        |depth| (0..depth).fold(column.clone(), |e, _| of(ProgramExprKind::Not, "", &[&e]));
    let nested_arrays = [16, 25, 1].repeat(100_000);
    let interpreter = Interpreter { env: env() };
    let loads = |filter: &ProgramExpr| {
        let (columns, filter) = (vec![ProgramColumn::default()], Some(filter.clone()));
        let program = Program { columns, filter, ..Program::default() };
        interpreter.load(&program.encode_to_vec()).is_ok()
    };
    assert!(loads(&nested(60)) && loads(&of(ProgramExprKind::Operator, "||", &[&column, &column])));
    for filter in [
        nested(70),
        nested(200),
        ProgramExpr { number: 1, ..column.clone() },
        ProgramExpr { kind: 99, ..column.clone() },
        ProgramExpr { value: nested_arrays.into(), ..ProgramExpr::default() },
        of(ProgramExprKind::Not, "", &[&column, &column]),
        of(ProgramExprKind::Case, "", &[&column, &column]),
        of(ProgramExprKind::Call, "repeat(text,int8)", &[&column, &column]),
        of(ProgramExprKind::Call, "lower(text)", &[&column, &column]),
        of(ProgramExprKind::Operator, "~", &[&column, &column]),
        of(ProgramExprKind::Operator, "~~", &[&column, &column]),
        ProgramExpr { number: i32::MAX, ..of(ProgramExprKind::Cast, "", &[&column]) },
    ] {
        assert!(!loads(&filter), "{:.300}", format!("{filter:?}"));
    }
}

#[test]
fn partial_states_survive_their_encoding() {
    for int_sum in [0, -1, i128::from(u64::MAX), i128::MIN, i128::MAX] {
        let decimal = Some(Decimal::parse("-1.50").unwrap());
        let value = Datum::text("x");
        let state = PartialState { count: 7, int_sum, decimal, decimal_squares: None, value };
        let mut bytes = Vec::new();
        put_partial(&mut bytes, state.clone());
        assert_eq!(take_partial(&mut bytes.as_slice()), Ok(state));
        assert!(take_partial(&mut bytes.split_last().unwrap().1).is_err());
    }
}

#[test]
fn binding_ends_at_the_first_constant_that_does_not_fit() {
    let env = env();
    let list = [600, 600, 1].map(|bytes| Expr::Const(Datum::text("x".repeat(bytes)))).into();
    let filter = Expr::InList { expr: Box::new(Expr::Column(0)), list, negated: false };
    let bind = |room| ProgramExpr::bind(&filter, &EvalCtx::new(&env), &[0], room);
    let (ample, short) = (Cell::new(2000), Cell::new(1000));
    assert!(bind(&ample).is_some());
    assert!(bind(&short).is_none());
    let first = crdb_sql_catalog::encoding::encode_datum(&Datum::text("x".repeat(600))).len();
    assert_eq!(short.get(), 1000 - first, "a later constant was computed");
}
