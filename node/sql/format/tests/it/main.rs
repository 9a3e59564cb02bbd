//! The tests of the formatting functions.

#![cfg(test)]

mod postgres;
mod robustness;
