//! The catalogs of PostgreSQL 15 that are not implemented.

use crdb_value::system_names::{INFORMATION_SCHEMA, PG_CATALOG};

const OF_PG_CATALOG: &str = "\
    pg_aggregate pg_backend_memory_contexts pg_config pg_file_settings pg_hba_file_rules \
    pg_ident_file_mappings pg_shmem_allocations pg_stat_gssapi pg_stat_progress_analyze \
    pg_stat_progress_basebackup pg_stat_progress_cluster pg_stat_progress_copy \
    pg_stat_progress_create_index pg_stat_recovery_prefetch pg_stat_slru pg_stat_ssl \
    pg_stat_wal pg_stat_xact_all_tables pg_stat_xact_sys_tables pg_stat_xact_user_functions \
    pg_stat_xact_user_tables pg_statistic pg_stats_ext pg_stats_ext_exprs pg_timezone_abbrevs";

const OF_INFORMATION_SCHEMA: &str = "\
    administrable_role_authorizations character_sets check_constraint_routine_usage \
    collation_character_set_applicability collations column_column_usage \
    column_options column_udt_usage constraint_table_usage data_type_privileges \
    domain_udt_usage element_types foreign_data_wrapper_options \
    foreign_data_wrappers foreign_server_options foreign_servers foreign_table_options \
    foreign_tables information_schema_catalog_name parameters role_column_grants \
    role_routine_grants role_udt_grants role_usage_grants routine_column_usage \
    routine_privileges routine_routine_usage routine_sequence_usage routine_table_usage \
    sql_features sql_implementation_info sql_parts sql_sizing transforms \
    triggered_update_columns udt_privileges user_defined_types user_mapping_options \
    user_mappings view_column_usage view_routine_usage view_table_usage";

/// Whether a name, with the schema that it was written with, means one of them.
pub(super) fn is_missing_catalog(schema: Option<&str>, name: &str) -> bool {
    let names = match schema {
        None | Some(PG_CATALOG) => OF_PG_CATALOG,
        Some(INFORMATION_SCHEMA) => OF_INFORMATION_SCHEMA,
        Some(_) => return false,
    };
    names.split(' ').any(|it| it == name)
}
