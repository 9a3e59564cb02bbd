//! The workloads and their checkers, modelled on the Jepsen tests of CockroachDB and similar
//! databases.
//!
//! | name | guarantee |
//! |---|---|
//! | bank | transfers keep the sum, and each balance matches the account's transfers |
//! | sets | an acknowledged element is visible at once and forever, and a failed one never |
//! | register | each key is linearizable |
//! | global-register | so is each key of a table with global reads, which followers serve |
//! | monotonic | concurrent `max + 1` inserts count without gaps or duplicates, in real-time order |
//! | sequential | a reader that sees a later write of a process also sees its earlier ones |
//! | comments | a read misses no acknowledged write; real-time inversions are only counted |
//! | long-fork | no two readers see two writes in opposite orders |
//! | g2 | of two transactions that each check for the other's row, at most one commits |
//! | as-of | reads at one timestamp agree, at leaseholders and followers |
//! | list-append | the dependencies of random transactions have no cycle (crate `adya`) |
//! | constraints | indexes match their tables and constraints hold, also across schema changes |

pub mod as_of;
pub mod bank;
pub mod comments;
pub mod constraints;
pub mod g2;
pub mod list_append;
pub mod long_fork;
pub mod monotonic;
pub mod register;
pub mod row_groups;
pub mod sequential;
pub mod sets;
