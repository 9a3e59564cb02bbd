//! Functions of PostgreSQL or CockroachDB that are not implemented.
//!
//! A call fails with 0A000. With 42883, users would look for a typo or a missing cast.

use crdb_value::SqlError;

/// The name prefixes of function families that are missing or incomplete.
const PREFIXES: &[&str] =
    &["has_", "inet_", "pg_", "pgp_", "to_reg", "ts_", "txid_", "xml", "xpath"];

/// Names outside those families, separated by spaces.
const NAMES: &[&str] = &[
    // Multi-region databases.
    "crdb_internal.validate_multi_region_zone_configs",
    // Functions of unsupported types: ranges and text search.
    "daterange int4range int8range numrange tsrange tstzrange range_agg range_intersect_agg \
     isempty lower_inc lower_inf upper_inc upper_inf phraseto_tsquery plainto_tsquery setweight \
     to_tsquery to_tsvector websearch_to_tsquery json_to_tsvector jsonb_to_tsvector",
    // The mappings to XML.
    "cursor_to_xml cursor_to_xmlschema database_to_xml database_to_xml_and_xmlschema \
     database_to_xmlschema query_to_xml query_to_xml_and_xmlschema query_to_xmlschema \
     schema_to_xml schema_to_xml_and_xmlschema schema_to_xmlschema table_to_xml \
     table_to_xml_and_xmlschema table_to_xmlschema",
    // The ciphers of pgcrypto, except those that start with `pgp_`.
    "armor dearmor decrypt decrypt_iv encrypt encrypt_iv",
    // System information.
    "aclexplode current_query",
    // Hashes of PostgreSQL's internals.
    "hashtext hashtextextended",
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
