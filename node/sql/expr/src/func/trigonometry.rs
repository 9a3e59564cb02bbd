//! Trigonometric and hyperbolic functions.
//!
//! Those in degrees are scaled so that their results at 30, 45, 60 and 90 degrees are exact.

use std::f64::consts::PI;

use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::FLOAT;
use super::builtin::{Builtin, Function, Origin, float_at};
use super::math::{finite, nonzero};
use crate::EvalCtx;

const RADIANS_PER_DEGREE: f64 = PI / 180.0;

/// Applies a function. With PostgreSQL's semantics, an argument outside its domain is an error.
fn apply(ctx: &EvalCtx<'_>, args: &[Datum], f: fn(f64) -> f64) -> Result<Datum> {
    match ctx.is_postgres() {
        true => checked(args, f),
        false => Ok(Datum::Float(f(float_at(args, 0)))),
    }
}

/// Applies a function that is NaN outside its domain.
fn checked(args: &[Datum], f: fn(f64) -> f64) -> Result<Datum> {
    let x = float_at(args, 0);
    match f(x) {
        _ if x.is_nan() => Ok(Datum::Float(x)),
        y if y.is_nan() => {
            Err(SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "input is out of range"))
        }
        y => Ok(Datum::Float(y)),
    }
}

/// Converts an angle with PostgreSQL's formula if the call has its semantics.
fn convert(
    ctx: &EvalCtx<'_>,
    args: &[Datum],
    own: fn(f64) -> f64,
    postgres: fn(f64) -> f64,
) -> Result<Datum> {
    let x = float_at(args, 0);
    Ok(Datum::Float(if ctx.is_postgres() {
        nonzero(finite(postgres(x), x)?, x == 0.0)?
    } else {
        own(x)
    }))
}

/// Returns the sine and the cosine of an angle in degrees.
fn sin_cos(degrees: f64) -> (f64, f64) {
    let sine = |x: f64| (x * RADIANS_PER_DEGREE).sin() / (30.0 * RADIANS_PER_DEGREE).sin() / 2.0;
    let versine = |x: f64| 1.0 - (x * RADIANS_PER_DEGREE).cos();
    let cosine = |x: f64| 1.0 - versine(x) / versine(60.0) / 2.0;
    let (mut x, mut sin_sign, mut cos_sign) = (degrees % 360.0, 1.0, 1.0);
    if x < 0.0 {
        (x, sin_sign) = (-x, -sin_sign);
    }
    if x > 180.0 {
        (x, sin_sign) = (360.0 - x, -sin_sign);
    }
    if x > 90.0 {
        (x, cos_sign) = (180.0 - x, -cos_sign);
    }
    let sin = if x <= 30.0 { sine(x) } else { cosine(90.0 - x) };
    (sin_sign * sin, cos_sign * if x <= 60.0 { cosine(x) } else { sine(90.0 - x) })
}

/// Returns the arc sine and the arc cosine in degrees, of a number from 0 to 1.
fn arcs(x: f64) -> (f64, f64) {
    let (asin, acos) = (x.asin() / 0.5_f64.asin() * 30.0, x.acos() / 0.5_f64.acos() * 60.0);
    if x <= 0.5 { (asin, 90.0 - asin) } else { (90.0 - acos, acos) }
}

fn in_degrees(arc: f64) -> f64 {
    arc / 1.0_f64.atan() * 45.0
}

fn tan_degrees(x: f64) -> f64 {
    let ((sin, cos), (sin_45, cos_45)) = (sin_cos(x), sin_cos(45.0));
    sin / cos / (sin_45 / cos_45) + 0.0
}

fn cot_degrees(x: f64) -> f64 {
    let ((sin, cos), (sin_45, cos_45)) = (sin_cos(x), sin_cos(45.0));
    cos / sin / (cos_45 / sin_45) + 0.0
}

const fn released(name: &'static str, f: Function) -> Builtin {
    Builtin::new(name, &[FLOAT], S::Float8, f).by_semantics()
}

const fn added(name: &'static str, f: Function) -> Builtin {
    Builtin::new(name, &[FLOAT], S::Float8, f).origin(Origin::Added)
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("pi", &[], S::Float8, |_, _| Ok(Datum::Float(PI))),
    released("degrees", |c, a| convert(c, a, f64::to_degrees, |x| x / RADIANS_PER_DEGREE)),
    released("radians", |c, a| convert(c, a, f64::to_radians, |x| x * RADIANS_PER_DEGREE)),
    released("sin", |c, a| apply(c, a, f64::sin)),
    released("cos", |c, a| apply(c, a, f64::cos)),
    released("tan", |c, a| apply(c, a, f64::tan)),
    added("cot", |_, a| checked(a, |x| 1.0 / x.tan())),
    released("asin", |c, a| apply(c, a, f64::asin)),
    released("acos", |c, a| apply(c, a, f64::acos)),
    released("atan", |c, a| apply(c, a, f64::atan)),
    Builtin::new("atan2", &[FLOAT; 2], S::Float8, |_, a| {
        Ok(Datum::Float(float_at(a, 0).atan2(float_at(a, 1))))
    }),
    added("sind", |_, a| checked(a, |x| sin_cos(x).0)),
    added("cosd", |_, a| checked(a, |x| sin_cos(x).1)),
    added("tand", |_, a| checked(a, tan_degrees)),
    added("cotd", |_, a| checked(a, cot_degrees)),
    added("asind", |_, a| checked(a, |x| arcs(x.abs()).0.copysign(x))),
    added("acosd", |_, a| checked(a, |x| if x >= 0.0 { arcs(x).1 } else { 90.0 + arcs(-x).0 })),
    added("atand", |_, a| checked(a, |x| in_degrees(x.atan()))),
    Builtin::added("atan2d", &[FLOAT; 2], S::Float8, |_, a| {
        Ok(Datum::Float(in_degrees(float_at(a, 0).atan2(float_at(a, 1)))))
    }),
    added("sinh", |_, a| checked(a, f64::sinh)),
    added("cosh", |_, a| checked(a, f64::cosh)),
    added("tanh", |_, a| checked(a, f64::tanh)),
    added("asinh", |_, a| checked(a, libm::asinh)),
    added("acosh", |_, a| checked(a, |x| if x < 1.0 { f64::NAN } else { libm::acosh(x) })),
    added("atanh", |_, a| checked(a, libm::atanh)),
];
