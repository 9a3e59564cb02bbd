//! Tests of the limits of functions and casts. They cannot yield and no memory account sees their
//! work, so small arguments must not lead to a huge result or a long computation.

use crdb_sql::{Limits, SqlState};

use crate::harness::{Cluster, block_on, run};

/// Asserts that each query fails with 54000, and a message that contains the text next to it.
fn assert_refused(cases: &[(&str, &str)]) {
    let limits = Limits { matching_steps: 20_000_000, ..Limits::default() };
    let cluster = Cluster::with(1, (limits, crdb_kv::Limits::default()), |local| local).upgraded();
    let mut session = cluster.session(0);
    block_on(run(&mut session, "SET dialect = postgresql15")).unwrap();
    for (sql, message) in cases {
        let Err(error) = block_on(run(&mut session, sql)) else { panic!("{sql} succeeded") };
        assert_eq!(error.code, SqlState::PROGRAM_LIMIT, "{sql}: {error:?}");
        assert!(error.message.contains(message), "{sql}: {error:?}");
    }
}

#[test]
fn password_hashes_have_a_maximum_cost() {
    assert_refused(&[
        ("SELECT crypt('a', gen_salt('bf', 15))", "bcrypt hash is limited to 14"),
        ("SELECT crypt(repeat('a', 4097), gen_salt('md5'))", "limited to 4096 bytes"),
    ]);
}

#[test]
fn patterns_and_paths_stop_at_the_step_limit() {
    assert_refused(&[
        ("SELECT regexp_count(repeat('a', 10000), 'a|a.*b')", "limit on matching steps"),
        (
            "SELECT to_jsonb(array_fill(1, ARRAY[2000])) @? '$[*] ? (exists($[*] ? (@ == 2)))'",
            "more than 2000000 steps",
        ),
    ]);
}

#[test]
fn arrays_have_a_maximum_number_of_dimensions_and_elements() {
    assert_refused(&[
        ("SELECT array_fill(1, ARRAY[1, 1, 1, 1, 1, 1, 1])", "dimensions (7)"),
        ("SELECT ARRAY[array_fill(1, ARRAY[1, 1, 1, 1, 1, 1])]", "dimensions (7)"),
        ("SELECT array_agg(array_fill(1, ARRAY[1, 1, 1, 1, 1, 1]))", "dimensions (7)"),
        ("SELECT array_fill(1, ARRAY[100000, 100000])", "array size exceeds"),
        ("SELECT array_fill(1, ARRAY[2], ARRAY[2147483647])", "lower bound is too large"),
    ]);
}

#[test]
fn a_function_does_not_repeat_a_large_value_without_bound() {
    const COMPUTED: &str = "exceed 536870912 bytes";
    assert_refused(&[
        ("SELECT array_fill(repeat('x', 1000000), ARRAY[100000])::text", "array size exceeds"),
        (
            "SELECT array_replace(array_fill(''::text, ARRAY[100000]), '', repeat('x', 1000000))",
            "array size exceeds",
        ),
        (
            "SELECT array_to_string(array_fill(NULL::text, ARRAY[9999]), '', repeat('x', 1000000))",
            COMPUTED,
        ),
        (
            "SELECT regexp_match(repeat('a', 6000000), repeat('(', 99) || '.*' || repeat(')', 99)) \
             IS NULL",
            COMPUTED,
        ),
        (
            "SELECT count(*) \
             FROM json_to_recordset(('[' || repeat('{\"a\":\"\"},', 9999) || '{}]')::json) \
             AS t (a char(10000000))",
            COMPUTED,
        ),
    ]);
}

#[test]
fn work_that_adds_nothing_to_the_result_is_limited() {
    assert_refused(&[
        ("SELECT format(repeat('%2$*1$s', 1000), repeat(' ', 100000) || '0', '')", "too large"),
        (
            r"SELECT regexp_replace(repeat('a', 10000), 'a(b)?', repeat('\1', 10000), 'g')",
            "limit on matching steps",
        ),
    ]);
}

#[test]
fn a_number_in_an_array_counts_with_the_zeros_of_its_text() {
    assert_refused(&[
        ("SELECT array_fill(1e-16000, ARRAY[100000])", "array size exceeds"),
        ("SELECT ('{' || repeat('1e-16000,', 40000) || '1}')::numeric[]", "array size exceeds"),
    ]);
}

#[test]
fn a_string_that_is_too_long_for_a_collation_is_refused_before_its_key_is_built() {
    const COLLATED: &str = "orders at most 1048576 bytes";
    assert_refused(&[
        // This character expands to 18 collation elements.
        (r#"SELECT repeat(chr(65018), 5000000) COLLATE "und-x-icu" < 'a'"#, COLLATED),
        (r#"SELECT max(repeat('a', 1048577) COLLATE "de-x-icu")"#, COLLATED),
        (r#"SELECT max(array_fill(repeat('a', 1000), ARRAY[2000]) COLLATE "de-x-icu")"#, COLLATED),
    ]);
}
