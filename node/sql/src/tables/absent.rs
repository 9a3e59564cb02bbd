//! The always empty tables of `pg_catalog` and `information_schema`, for features that this
//! database does not have.
//!
//! A table moves to a module that computes its rows once its feature is added.

use crdb_value::SqlType;
use crdb_value::SqlType::{
    Bool, Bytea, Float8, Int2, Int4, Int8, Interval, Name, Oid, QChar, Regproc, Text, TimestampTz,
};
use crdb_value::system_names::{INFORMATION_SCHEMA, PG_CATALOG};

use super::virtual_table::{Rows, VirtualTable};

const CHARS: SqlType = SqlType::Array(&QChar);
const INT2S: SqlType = SqlType::Array(&Int2);
const NAMES: SqlType = SqlType::Array(&Name);
const TEXTS: SqlType = SqlType::Array(&Text);

/// Declares empty tables, each with its OID and columns.
macro_rules! absent {
    ($schema:ident: $($name:ident $oid:literal { $($column:ident: $ty:ident),* })*) => {
        &[$(VirtualTable {
            schema: $schema,
            name: stringify!($name),
            oid: $oid,
            columns: &[$((stringify!($column), $ty)),*],
            rows: Rows::Computed(|_| Ok(Vec::new())),
        }),*]
    };
}

pub(super) const OF_PG_CATALOG: &[VirtualTable] = absent! {
    PG_CATALOG:
    // Conversions between encodings, and transforms of types for procedural languages.
    pg_conversion 2607 {
        oid: Oid, conname: Name, connamespace: Oid, conowner: Oid, conforencoding: Int4,
        contoencoding: Int4, conproc: Regproc, condefault: Bool
    }
    pg_transform 3576 {
        oid: Oid, trftype: Oid, trflang: Oid, trffromsql: Regproc, trftosql: Regproc
    }
    // Privileges on settings, and initial privileges other than those of `acldefault`.
    pg_parameter_acl 6243 { oid: Oid, parname: Text, paracl: TEXTS }
    pg_init_privs 3394 {
        objoid: Oid, classoid: Oid, objsubid: Int4, privtype: QChar, initprivs: TEXTS
    }
    // Dependencies on shared objects.
    pg_shdepend 1214 {
        dbid: Oid, classid: Oid, objid: Oid, objsubid: Int4, refclassid: Oid, refobjid: Oid,
        deptype: QChar
    }
    // User-defined types.
    pg_range 3541 {
        rngtypid: Oid, rngsubtype: Oid, rngmultitypid: Oid, rngcollation: Oid, rngsubopc: Oid,
        rngcanonical: Regproc, rngsubdiff: Regproc
    }
    // Triggers and rules.
    pg_event_trigger 3466 {
        oid: Oid, evtname: Name, evtevent: Name, evtowner: Oid, evtfoid: Oid, evtenabled: QChar,
        evttags: TEXTS
    }
    pg_trigger 2620 {
        oid: Oid, tgrelid: Oid, tgparentid: Oid, tgname: Name, tgfoid: Oid, tgtype: Int2,
        tgenabled: QChar, tgisinternal: Bool, tgconstrrelid: Oid, tgconstrindid: Oid,
        tgconstraint: Oid, tgdeferrable: Bool, tginitdeferred: Bool, tgnargs: Int2, tgattr: INT2S,
        tgargs: Bytea, tgqual: Text, tgoldtable: Name, tgnewtable: Name
    }
    pg_rules 12102 { schemaname: Name, tablename: Name, rulename: Name, definition: Text }
    // Foreign data.
    pg_foreign_data_wrapper 2328 {
        oid: Oid, fdwname: Name, fdwowner: Oid, fdwhandler: Oid, fdwvalidator: Oid, fdwacl: TEXTS,
        fdwoptions: TEXTS
    }
    pg_foreign_server 1417 {
        oid: Oid, srvname: Name, srvowner: Oid, srvfdw: Oid, srvtype: Text, srvversion: Text,
        srvacl: TEXTS, srvoptions: TEXTS
    }
    pg_foreign_table 3118 { ftrelid: Oid, ftserver: Oid, ftoptions: TEXTS }
    pg_user_mapping 1418 { oid: Oid, umuser: Oid, umserver: Oid, umoptions: TEXTS }
    pg_user_mappings 12103 {
        umid: Oid, srvid: Oid, srvname: Name, umuser: Oid, usename: Name, umoptions: TEXTS
    }
    // Large objects.
    pg_largeobject_metadata 2995 { oid: Oid, lomowner: Oid, lomacl: TEXTS }
    // Operator families. An index always uses the ordering of the column's type.
    pg_opfamily 2753 { oid: Oid, opfmethod: Oid, opfname: Name, opfnamespace: Oid, opfowner: Oid }
    pg_amop 2602 {
        oid: Oid, amopfamily: Oid, amoplefttype: Oid, amoprighttype: Oid, amopstrategy: Int2,
        amoppurpose: QChar, amopopr: Oid, amopmethod: Oid, amopsortfamily: Oid
    }
    pg_amproc 2603 {
        oid: Oid, amprocfamily: Oid, amproclefttype: Oid, amprocrighttype: Oid, amprocnum: Int2,
        amproc: Regproc
    }
    // Security labels.
    pg_seclabel 3596 { objoid: Oid, classoid: Oid, objsubid: Int4, provider: Text, label: Text }
    pg_seclabels 12105 {
        objoid: Oid, classoid: Oid, objsubid: Int4, objtype: Text, objnamespace: Oid,
        objname: Text, provider: Text, label: Text
    }
    pg_shseclabel 3592 { objoid: Oid, classoid: Oid, provider: Text, label: Text }
    // Two-phase commit.
    pg_prepared_xacts 12106 {
        transaction: Text, gid: Text, prepared: TimestampTz, owner: Name, database: Name
    }
    // Logical and physical replication.
    pg_publication 6104 {
        oid: Oid, pubname: Name, pubowner: Oid, puballtables: Bool, pubinsert: Bool,
        pubupdate: Bool, pubdelete: Bool, pubtruncate: Bool, pubviaroot: Bool
    }
    pg_publication_namespace 6237 { oid: Oid, pnpubid: Oid, pnnspid: Oid }
    pg_publication_rel 6106 { oid: Oid, prpubid: Oid, prrelid: Oid, prqual: Text, prattrs: INT2S }
    pg_publication_tables 12107 {
        pubname: Name, schemaname: Name, tablename: Name, attnames: NAMES, rowfilter: Text
    }
    pg_replication_slots 12108 {
        slot_name: Name, plugin: Name, slot_type: Text, datoid: Oid, database: Name,
        temporary: Bool, active: Bool, active_pid: Int4, xmin: Text, catalog_xmin: Text,
        restart_lsn: Text, confirmed_flush_lsn: Text, wal_status: Text, safe_wal_size: Int8,
        two_phase: Bool
    }
    pg_stat_replication 12109 {
        pid: Int4, usesysid: Oid, usename: Name, application_name: Text, client_addr: Text,
        client_hostname: Text, client_port: Int4, backend_start: TimestampTz, backend_xmin: Text,
        state: Text, sent_lsn: Text, write_lsn: Text, flush_lsn: Text, replay_lsn: Text,
        write_lag: Interval, flush_lag: Interval, replay_lag: Interval, sync_priority: Int4,
        sync_state: Text, reply_time: TimestampTz
    }
    pg_subscription 6100 {
        oid: Oid, subdbid: Oid, subskiplsn: Text, subname: Name, subowner: Oid, subenabled: Bool,
        subbinary: Bool, substream: Bool, subtwophasestate: QChar, subdisableonerr: Bool,
        subconninfo: Text, subslotname: Name, subsynccommit: Text, subpublications: TEXTS
    }
    // Statistics.
    pg_statistic_ext 3381 {
        oid: Oid, stxrelid: Oid, stxname: Name, stxnamespace: Oid, stxowner: Oid,
        stxstattarget: Int4, stxkeys: INT2S, stxkind: CHARS, stxexprs: Text
    }
    // Text search.
    pg_ts_config 3602 { oid: Oid, cfgname: Name, cfgnamespace: Oid, cfgowner: Oid, cfgparser: Oid }
    pg_ts_dict 3600 {
        oid: Oid, dictname: Name, dictnamespace: Oid, dictowner: Oid, dicttemplate: Oid,
        dictinitoption: Text
    }
    pg_ts_parser 3601 {
        oid: Oid, prsname: Name, prsnamespace: Oid, prsstart: Regproc, prstoken: Regproc,
        prsend: Regproc, prsheadline: Regproc, prslextype: Regproc
    }
    pg_ts_template 3764 {
        oid: Oid, tmplname: Name, tmplnamespace: Oid, tmplinit: Regproc, tmpllexize: Regproc
    }
};

/// The tables that exist only with the catalogs of PostgreSQL 15.
pub(super) const OF_VERSION_15: &[VirtualTable] = absent! {
    PG_CATALOG:
    // Large objects, extended statistics and text search.
    pg_largeobject 2613 { loid: Oid, pageno: Int4, data: Bytea }
    pg_statistic_ext_data 3429 {
        stxoid: Oid, stxdinherit: Bool, stxdndistinct: Text, stxddependencies: Text, stxdmcv: Text,
        stxdexpr: TEXTS
    }
    pg_ts_config_map 3603 { mapcfg: Oid, maptokentype: Int4, mapseqno: Int4, mapdict: Oid }
    // Logical and physical replication.
    pg_replication_origin 6000 { roident: Oid, roname: Text }
    pg_replication_origin_status 12230 {
        local_id: Oid, external_id: Text, remote_lsn: Text, local_lsn: Text
    }
    pg_subscription_rel 6102 { srsubid: Oid, srrelid: Oid, srsubstate: QChar, srsublsn: Text }
    pg_stat_replication_slots 12231 {
        slot_name: Text, spill_txns: Int8, spill_count: Int8, spill_bytes: Int8, stream_txns: Int8,
        stream_count: Int8, stream_bytes: Int8, total_txns: Int8, total_bytes: Int8,
        stats_reset: TimestampTz
    }
    pg_stat_subscription 12232 {
        subid: Oid, subname: Name, pid: Int4, relid: Oid, received_lsn: Text,
        last_msg_send_time: TimestampTz, last_msg_receipt_time: TimestampTz, latest_end_lsn: Text,
        latest_end_time: TimestampTz
    }
    pg_stat_subscription_stats 12233 {
        subid: Oid, subname: Name, apply_error_count: Int8, sync_error_count: Int8,
        stats_reset: TimestampTz
    }
    pg_stat_wal_receiver 12234 {
        pid: Int4, status: Text, receive_start_lsn: Text, receive_start_tli: Int4,
        written_lsn: Text, flushed_lsn: Text, received_tli: Int4, last_msg_send_time: TimestampTz,
        last_msg_receipt_time: TimestampTz, latest_end_lsn: Text, latest_end_time: TimestampTz,
        slot_name: Text, sender_host: Text, sender_port: Int4, conninfo: Text
    }
    // User-defined functions, and VACUUM, which does nothing.
    pg_stat_user_functions 12235 {
        funcid: Oid, schemaname: Name, funcname: Name, calls: Int8, total_time: Float8,
        self_time: Float8
    }
    pg_stat_progress_vacuum 12236 {
        pid: Int4, datid: Oid, datname: Name, relid: Oid, phase: Text, heap_blks_total: Int8,
        heap_blks_scanned: Int8, heap_blks_vacuumed: Int8, index_vacuum_count: Int8,
        max_dead_tuples: Int8, num_dead_tuples: Int8
    }
};

pub(super) const OF_INFORMATION_SCHEMA: &[VirtualTable] = absent! {
    INFORMATION_SCHEMA:
    // User-defined functions.
    routines 13102 {
        specific_catalog: Name, specific_schema: Name, specific_name: Name, routine_catalog: Name,
        routine_schema: Name, routine_name: Name, routine_type: Text, module_catalog: Name,
        module_schema: Name, module_name: Name, udt_catalog: Name, udt_schema: Name,
        udt_name: Name, data_type: Text, character_maximum_length: Int4,
        character_octet_length: Int4, character_set_catalog: Name, character_set_schema: Name,
        character_set_name: Name, collation_catalog: Name, collation_schema: Name,
        collation_name: Name, numeric_precision: Int4, numeric_precision_radix: Int4,
        numeric_scale: Int4, datetime_precision: Int4, interval_type: Text,
        interval_precision: Int4, type_udt_catalog: Name, type_udt_schema: Name,
        type_udt_name: Name, scope_catalog: Name, scope_schema: Name, scope_name: Name,
        maximum_cardinality: Int4, dtd_identifier: Name, routine_body: Text,
        routine_definition: Text, external_name: Text, external_language: Text,
        parameter_style: Text, is_deterministic: Text, sql_data_access: Text, is_null_call: Text,
        sql_path: Text, schema_level_routine: Text, max_dynamic_result_sets: Int4,
        is_user_defined_cast: Text, is_implicitly_invocable: Text, security_type: Text,
        to_sql_specific_catalog: Name, to_sql_specific_schema: Name, to_sql_specific_name: Name,
        as_locator: Text, created: TimestampTz, last_altered: TimestampTz,
        new_savepoint_level: Text, is_udt_dependent: Text, result_cast_from_data_type: Text,
        result_cast_as_locator: Text, result_cast_char_max_length: Int4,
        result_cast_char_octet_length: Int4, result_cast_char_set_catalog: Name,
        result_cast_char_set_schema: Name, result_cast_char_set_name: Name,
        result_cast_collation_catalog: Name, result_cast_collation_schema: Name,
        result_cast_collation_name: Name, result_cast_numeric_precision: Int4,
        result_cast_numeric_precision_radix: Int4, result_cast_numeric_scale: Int4,
        result_cast_datetime_precision: Int4, result_cast_interval_type: Text,
        result_cast_interval_precision: Int4, result_cast_type_udt_catalog: Name,
        result_cast_type_udt_schema: Name, result_cast_type_udt_name: Name,
        result_cast_scope_catalog: Name, result_cast_scope_schema: Name,
        result_cast_scope_name: Name, result_cast_maximum_cardinality: Int4,
        result_cast_dtd_identifier: Name
    }
    // Triggers.
    triggers 13105 {
        trigger_catalog: Name, trigger_schema: Name, trigger_name: Name, event_manipulation: Text,
        event_object_catalog: Name, event_object_schema: Name, event_object_table: Name,
        action_order: Int4, action_condition: Text, action_statement: Text,
        action_orientation: Text, action_timing: Text, action_reference_old_table: Name,
        action_reference_new_table: Name, action_reference_old_row: Name,
        action_reference_new_row: Name, created: TimestampTz
    }
};
