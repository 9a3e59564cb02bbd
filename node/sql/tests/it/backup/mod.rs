//! Backups and restores, with destinations in memory.

mod default_privileges;
mod export_contents;
mod export_fixture;
mod export_job;
mod export_protection;
mod export_residency;
mod model;
mod retention;
