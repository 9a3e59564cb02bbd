//! The rows of `pg_class`, `pg_attribute`, `pg_attrdef` and `pg_tables`.

use crdb_settings::Dialect;
use crdb_sql_catalog::columns::dropped_name;
use crdb_sql_catalog::definition::Style;
use crdb_sql_catalog::{
    Acl, ColumnDesc, IdentityKind, TableDesc, ViewDesc, collation, default_oid,
};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::system_names::{INFORMATION_SCHEMA_OID, ROOT_OID, schema_oid};
use crdb_value::{Datum, Row, SqlType as S, TypeSpec};

use super::acl::{acl_column, owner_oid};
use super::added_columns;
use super::indexes::{access_method, key_name, key_type};
use super::types::alignment;
use super::user_types::spec_of;
use super::virtual_table::{Listing, int, oid, text};

/// The columns of a sequence that is read as a table.
const SEQUENCE_COLUMNS: [(&str, S); 3] =
    [("last_value", S::Int8), ("log_cnt", S::Int8), ("is_called", S::Bool)];

/// The values that differ between rows of `pg_class`.
#[derive(Default)]
struct Class<'a> {
    oid: u32,
    name: &'a str,
    /// The id of a stored schema.
    schema: Option<u64>,
    /// The OID of a built-in schema.
    namespace: u32,
    kind: &'a str,
    access_method: u32,
    /// The OID of a composite type.
    row_type: u32,
    columns: usize,
    checks: usize,
    rows: Option<u64>,
    has_indexes: bool,
    has_triggers: bool,
    is_partition: bool,
    has_partitions: bool,
    /// The list that has the owner, which for an index is its table's.
    acl: Option<&'a Acl>,
    /// The descriptor of a table or view.
    table: Option<&'a TableDesc>,
}

impl<'a> Class<'a> {
    fn new(oid: u32, name: &'a str, kind: &'a str, columns: usize) -> Self {
        Self { oid, name, kind, columns, ..Self::default() }
    }

    #[expect(clippy::cast_precision_loss, reason = "reltuples is an estimate")]
    fn row(self, listing: &Listing<'_>) -> Row {
        let privileges = self.acl.filter(|_| !matches!(self.kind, "i" | "I" | "c"));
        let is_temporary = self.schema.is_some_and(|id| listing.catalog.is_temporary(id));
        let no = || Datum::Bool(false);
        vec![
            oid(self.oid),
            text(self.name),
            oid(self.schema.map_or(self.namespace, |id| listing.catalog.schema_oid(id))),
            oid(self.row_type),
            self.acl.map_or(oid(ROOT_OID), owner_oid),
            oid(self.access_method),
            oid(0),
            Datum::Null,
            Datum::Float(self.rows.map_or(-1.0, |rows| f64::from(rows as f32))),
            Datum::Bool(self.has_indexes),
            no(),
            text(if is_temporary { "t" } else { "p" }),
            text(self.kind),
            int(self.columns),
            int(self.checks),
            Datum::Bool(self.table.is_some_and(|it| it.query().is_some())),
            Datum::Bool(self.has_triggers),
            Datum::Bool(self.table.is_some_and(TableDesc::has_row_security)),
            Datum::Bool(self.table.is_some_and(TableDesc::forces_row_security)),
            Datum::Bool(self.is_partition),
            text(if matches!(self.kind, "v" | "c") && self.schema.is_some() { "n" } else { "d" }),
            self.table.and_then(|it| it.view.as_ref()).map_or(Datum::Null, view_options),
            self.table
                .and_then(|it| it.partition_bound_text(&listing.info.env.format))
                .map_or(Datum::Null, text),
            oid(0),
            oid(0),
            oid(0),
            Datum::Bool(self.has_partitions),
            privileges.map_or(Datum::Null, |acl| acl_column(&listing.catalog.roles, acl)),
            Datum::Bool(self.table.is_none_or(|it| !it.elements.is_unpopulated)),
            int(0),
            int(0),
        ]
    }
}

/// Returns the `reloptions` of a view.
fn view_options(view: &ViewDesc) -> Datum {
    let all = [
        ("security_barrier=true", view.is_barrier),
        ("security_invoker=true", view.runs_as_invoker),
    ];
    let set = Vec::from_iter(all.into_iter().filter(|(_, is_set)| *is_set).map(|(it, _)| text(it)));
    if set.is_empty() { Datum::Null } else { Datum::array(S::Text, set) }
}

/// Whether a table is on either side of a foreign key. PostgreSQL enforces those with triggers, and
/// psql looks for them only if a table has triggers.
fn has_triggers(listing: &Listing<'_>, table: &TableDesc) -> bool {
    !table.elements.foreign_keys.is_empty()
        || listing.catalog.foreign_keys_to(table.id).next().is_some()
}

/// Returns the number of rows in a table's statistics, if the user may read the table.
pub(super) fn estimated_rows(info: &SessionInfo, table: &TableDesc) -> Option<u64> {
    let statistics = table.elements.statistics.as_ref();
    statistics.filter(|_| info.env.rights.may_read(table.id)).map(|it| it.rows)
}

pub(super) fn classes(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    let (access_method, _) = access_method(listing.dialect());
    for table in &listing.tables {
        let indexes: Vec<_> = table.shown_indexes(listing.dialect()).collect();
        let (kind, index_kind) = match table.is_partitioned_table() {
            true => ("p", "I"),
            false => (if table.is_materialized() { "m" } else { "r" }, "i"),
        };
        let partitions =
            || listing.catalog.partitions_of(table.id).filter_map(|it| it.partition_of());
        let class = Class {
            checks: table.elements.checks.len(),
            rows: estimated_rows(listing.info, table),
            acl: Some(&table.acl),
            schema: Some(table.schema),
            table: Some(table),
            has_indexes: !indexes.is_empty(),
            has_triggers: has_triggers(listing, table),
            is_partition: table.partition_of().is_some(),
            has_partitions: partitions().next().is_some(),
            ..Class::new(table.oid(), &table.name, kind, table.shown_width(listing.dialect()))
        };
        rows.push(class.row(listing));
        rows.extend(indexes.iter().map(|index| {
            let columns = index.key.len() + index.stored.len();
            let class = Class {
                is_partition: listing.catalog.inherited_from(table, index.oid).is_some(),
                has_partitions: partitions().any(|it| it.implementation(index.oid).is_some()),
                ..Class::new(index.oid, &index.name, index_kind, columns)
            };
            Class { access_method, acl: Some(&table.acl), schema: Some(table.schema), ..class }
                .row(listing)
        }));
    }
    for view in &listing.views {
        let class = Class::new(view.oid(), &view.name, "v", view.columns.len());
        rows.push(
            Class { table: Some(view), acl: Some(&view.acl), schema: Some(view.schema), ..class }
                .row(listing),
        );
    }
    for sequence in &listing.sequences {
        let class = Class::new(sequence.oid(), &sequence.name, "S", SEQUENCE_COLUMNS.len());
        rows.push(
            Class {
                rows: Some(1),
                acl: Some(sequence.acl()),
                schema: Some(sequence.schema()),
                ..class
            }
            .row(listing),
        );
    }
    for (ty, composite) in listing.composites() {
        let class = Class::new(composite.relation_oid, &ty.name, "c", composite.attributes.len());
        let (row_type, acl, schema) = (ty.oid(), Some(&ty.acl), Some(ty.schema));
        rows.push(Class { row_type, acl, schema, ..class }.row(listing));
    }
    for table in &listing.virtuals {
        let namespace = schema_oid(table.schema).unwrap_or(INFORMATION_SCHEMA_OID);
        let kind = if table.is_base_table(listing.dialect()) { "r" } else { "v" };
        let columns = added_columns::columns(listing.dialect(), table);
        let class = Class::new(table.oid, table.name, kind, columns.len());
        rows.push(Class { namespace, ..class }.row(listing));
    }
    rows
}

/// The values that differ between rows of `pg_attribute`.
struct Attribute<'a> {
    name: &'a str,
    spec: TypeSpec,
    not_null: bool,
    has_default: bool,
    hidden: bool,
    dropped: bool,
    generated: bool,
    inherited: bool,
    identity: Option<IdentityKind>,
    collation: Option<u32>,
    acl: Datum,
}

impl<'a> Attribute<'a> {
    fn new(name: &'a str, spec: TypeSpec) -> Self {
        Self {
            name,
            spec,
            not_null: false,
            has_default: false,
            hidden: false,
            dropped: false,
            generated: false,
            inherited: false,
            identity: None,
            collation: None,
            acl: Datum::Null,
        }
    }

    fn row(self, relation: u32, at: usize, dialect: Dialect) -> Row {
        let (ty, (declared, typmod)) = (self.spec.ty, self.spec.declared());
        vec![
            oid(relation),
            text(self.name),
            oid(if self.dropped { 0 } else { declared }),
            int(-1),
            int(ty.typlen()),
            int(at + 1),
            int(i64::from(matches!(ty, S::Array(_)))),
            int(typmod),
            Datum::Bool(self.not_null),
            Datum::Bool(self.has_default),
            text(match self.identity {
                Some(IdentityKind::Always) => "a",
                Some(IdentityKind::ByDefault) => "d",
                None => "",
            }),
            text(if self.generated { "s" } else { "" }),
            Datum::Bool(self.dropped),
            Datum::Bool(self.hidden),
            oid(collation::shown_oid(self.collation, ty, dialect)),
            Datum::Bool(!self.inherited),
            int(i64::from(self.inherited)),
            self.acl,
            Datum::Null,
            text(if ty.typlen() < 0 { "x" } else { "p" }),
            text(""),
            Datum::Bool((1..=8).contains(&ty.typlen())),
            Datum::Bool(false),
            Datum::Null,
            text(alignment(ty)),
            Datum::Null,
        ]
    }
}

pub(super) fn attributes(listing: &Listing<'_>) -> Vec<Row> {
    let (mut rows, dialect) = (Vec::new(), listing.dialect());
    for table in listing.tables_and_views() {
        let dropped = |at: usize| {
            let name = dropped_name(at + 1);
            let attribute = Attribute::new(&name, TypeSpec::plain(S::Int8));
            Attribute { dropped: true, ..attribute }.row(table.oid(), at, dialect)
        };
        let mut next = 0;
        for (at, column) in table.shown_columns(listing.dialect()) {
            rows.extend((std::mem::replace(&mut next, at + 1)..at).map(dropped));
            let attribute = Attribute {
                not_null: !column.nullable,
                has_default: column.shows_default(listing.dialect()) || column.generated.is_some(),
                generated: column.generated.is_some(),
                hidden: column.hidden,
                inherited: table.partition_of().is_some() && column.is_inheritable(),
                identity: column.identity,
                collation: column.collation,
                acl: super::acl::column_acl(&listing.catalog.roles, &table.acl, column.id),
                ..Attribute::new(&column.name, column.spec)
            };
            rows.push(attribute.row(table.oid(), at, dialect));
        }
        rows.extend((next..table.last_column_number()).map(dropped));
        // An index is a relation with columns of its own; psql and JDBC read them.
        for index in table.shown_indexes(listing.dialect()) {
            let key = index.key.iter().map(|part| (key_name(table, part), key_type(table, part)));
            let stored = index.stored.iter().filter_map(|id| table.column_with_id(*id));
            let columns = key.chain(stored.map(|column| (column.name.clone(), column.spec)));
            for (at, (name, spec)) in columns.enumerate() {
                rows.push(Attribute::new(&name, spec).row(index.oid, at, dialect));
            }
        }
    }
    for (_, composite) in listing.composites() {
        for (at, attribute) in composite.attributes.iter().enumerate() {
            let spec = spec_of(listing.catalog, attribute.ty);
            rows.push(Attribute::new(&attribute.name, spec).row(
                composite.relation_oid,
                at,
                dialect,
            ));
        }
    }
    let sequences =
        listing.sequences.iter().map(|it| (it.oid(), SEQUENCE_COLUMNS.as_slice(), true));
    let virtuals = listing
        .virtuals
        .iter()
        .map(|it| (it.oid, added_columns::columns(listing.dialect(), it), false));
    for (relation, columns, not_null) in sequences.chain(virtuals) {
        for (at, (name, ty)) in columns.iter().enumerate() {
            let attribute = Attribute { not_null, ..Attribute::new(name, TypeSpec::plain(*ty)) };
            rows.push(attribute.row(relation, at, dialect));
        }
    }
    rows
}

impl Listing<'_> {
    /// Returns the default of a column, for the session's search path and dialect.
    pub(super) fn default_text(&self, column: &ColumnDesc) -> Option<String> {
        let declared = self.catalog.default_text(&self.info.env.path, column)?;
        let (ty, dialect) = (column.spec.ty, self.dialect());
        let name =
            ty.enum_type().and_then(|_| self.info.env.path.type_text(self.catalog, ty.oid()));
        column
            .shows_default(dialect)
            .then(|| column.format_default(declared, dialect, name.as_deref()))
    }
}

pub(super) fn defaults(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in &listing.tables {
        for (at, column) in table.shown_columns(listing.dialect()) {
            let style = Style::plain(listing.dialect());
            let generated = column.generated.as_ref().map(|it| style.expression(it));
            let Some(default) = listing.default_text(column).or(generated) else {
                continue;
            };
            rows.push(vec![
                oid(default_oid(table, at)),
                oid(table.oid()),
                int(at + 1),
                text(default),
            ]);
        }
    }
    rows
}

pub(super) fn tables(listing: &Listing<'_>) -> Vec<Row> {
    let row = |table: &&TableDesc| {
        vec![
            listing.schema(table.schema),
            text(table.name.as_str()),
            text(listing.catalog.roles.name(table.acl.owner())),
            Datum::Null,
            Datum::Bool(table.shown_indexes(listing.dialect()).next().is_some()),
            Datum::Bool(false),
            Datum::Bool(has_triggers(listing, table)),
            Datum::Bool(table.has_row_security()),
        ]
    };
    let catalogs = listing.virtuals.iter().filter(|it| it.is_base_table(listing.dialect()));
    let catalogs = catalogs.map(|it| {
        let owner = text(listing.catalog.roles.name(Acl::default().owner()));
        let mut row = vec![text(it.schema), text(it.name), owner, Datum::Null];
        row.extend([false; 4].map(Datum::Bool));
        row
    });
    listing.tables.iter().filter(|it| !it.is_materialized()).map(row).chain(catalogs).collect()
}
