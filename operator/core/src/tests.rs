//! Tests of whole reconciles: the golden scripts and the simulation.

mod binding;
mod failures;
mod issuer;
mod released;
mod script;
mod simulation;
mod sites;

use script::run_script;
use test_each_file::test_each_path;

test_each_path! { in "operator/core/src/testscripts" as scripts => run_script }
