//! A program for each release, which must still compile and give the same results.

#![expect(clippy::needless_update, reason = "the structs may gain fields")]

#[path = "../../../../compat/api/v0_1.rs"]
mod v0_1;
#[path = "../../../../compat/api/v0_1_10.rs"]
mod v0_1_10;
#[path = "../../../../compat/api/v0_1_4.rs"]
mod v0_1_4;
