#!/bin/sh
# A RUSTC_WORKSPACE_WRAPPER that adds libFuzzer's coverage counters to the crates with parsers.
# Unlike RUSTFLAGS, it lets the fuzzer share all third-party crates with the tests' build.
set -eu

case "${CARGO_CRATE_NAME:-}" in
crdb_auth | crdb_pgwire | crdb_proto | crdb_server | crdb_sqlfront | crdb_text | crdb_value | crdb_fuzz)
    exec "$@" -C passes=sancov-module \
        -C llvm-args=-sanitizer-coverage-level=3 \
        -C llvm-args=-sanitizer-coverage-inline-8bit-counters \
        -C llvm-args=-sanitizer-coverage-pc-table \
        -C llvm-args=-sanitizer-coverage-trace-compares
    ;;
*) exec "$@" ;;
esac
