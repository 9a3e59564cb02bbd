//! Functions of PostgreSQL or CockroachDB that are not implemented.
//!
//! A call fails with 0A000. With 42883, users would look for a typo or a missing cast.

use crdb_value::SqlError;

/// The name prefixes of function families that are missing or incomplete.
const PREFIXES: &[&str] = &[
    "has_", "inet_", "json_", "jsonb_", "pg_", "pgp_", "regr_", "to_reg", "ts_", "txid_", "xml",
    "xpath",
];

/// Names outside those families, separated by spaces.
const NAMES: &[&str] = &[
    // Multi-region databases.
    "crdb_internal.validate_multi_region_zone_configs",
    // Numbers.
    "acosd acosh asind asinh atan2d atand atanh cosd cosh cot cotd factorial min_scale setseed \
     sind sinh tand tanh trim_scale",
    // Strings and bytes.
    "bit_count convert get_bit get_byte is_normalized normalize \
     parse_ident regexp_count regexp_instr regexp_substr set_bit set_byte sha224 \
     sha384 sha512 string_to_table to_ascii to_number unistr",
    // Times.
    "date_bin justify_interval make_interval make_time make_timestamptz timeofday to_date",
    // Arrays and rows.
    "array_dims array_fill array_positions array_replace array_to_json trim_array",
    // Aggregates.
    "bit_xor corr covar_pop covar_samp percentile_cont percentile_disc",
    // Functions of unsupported types: ranges, networks and text search.
    "daterange int4range int8range numrange tsrange tstzrange \
     isempty lower_inc lower_inf upper_inc upper_inf broadcast family host hostmask masklen \
     netmask network set_masklen phraseto_tsquery plainto_tsquery setweight to_tsquery \
     to_tsvector websearch_to_tsquery",
    // The functions of pgcrypto other than its generators, except those that start with `pgp_`.
    "armor crypt dearmor decrypt decrypt_iv digest encrypt encrypt_iv gen_salt hmac",
    // System information.
    "aclexplode current_query oidvectortypes",
];

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    NAMES.iter().flat_map(|group| group.split(' '))
}

/// Whether `name`, which is not built in, is a known unimplemented function.
pub(super) fn is_unimplemented(name: &str) -> bool {
    PREFIXES.iter().any(|prefix| name.starts_with(prefix)) || names().any(|it| it == name)
}

pub(super) fn unimplemented_error(name: &str) -> SqlError {
    SqlError::unsupported(format!("{name}()"))
}
