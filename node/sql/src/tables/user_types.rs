//! The rows of domains and composite types that several catalogs share.

use crdb_sql_catalog::definition::Style;
use crdb_sql_catalog::type_forms::{CompositeDesc, DeclaredType, DomainCheck, DomainDesc};
use crdb_sql_catalog::{CatalogData, ColumnDesc, TypeDesc};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Row, SqlType, TypeSpec};

use super::enums::listed_types;
use super::virtual_table::{Listing, int, oid, text};

impl<'a> Listing<'a> {
    /// Lists all domains of the database.
    pub(super) fn domains(&self) -> impl Iterator<Item = (&'a TypeDesc, &'a DomainDesc)> + use<'a> {
        listed_types(self.info).filter_map(|it| Some((&**it, it.domain.as_ref()?)))
    }

    /// Lists the constraints of all domains.
    pub(super) fn domain_checks(
        &self,
    ) -> impl Iterator<Item = (&'a TypeDesc, &'a DomainCheck)> + use<'a> {
        self.domains().flat_map(|(ty, domain)| domain.checks.iter().map(move |it| (ty, it)))
    }

    /// Lists all composite types of the database.
    pub(super) fn composites(
        &self,
    ) -> impl Iterator<Item = (&'a TypeDesc, &'a CompositeDesc)> + use<'a> {
        listed_types(self.info).filter_map(|it| Some((&**it, it.composite.as_ref()?)))
    }
}

/// Resolves the type of a domain's base or of an attribute.
pub(super) fn spec_of(catalog: &CatalogData, ty: DeclaredType) -> TypeSpec {
    catalog.declared_spec(ty).unwrap_or(TypeSpec::plain(SqlType::Unknown))
}

/// Formats the default of a domain.
pub(super) fn domain_default(
    info: &SessionInfo,
    catalog: &CatalogData,
    domain: &DomainDesc,
) -> Datum {
    let column = ColumnDesc::new(0, String::new(), spec_of(catalog, domain.base));
    let name = info.env.path.type_text(catalog, column.spec.ty.oid());
    let format = |it| text(column.format_default(it, info.env.dialect, name.as_deref()));
    domain.default_sql.clone().map_or(Datum::Null, format)
}

/// The rows of `pg_constraint` for domains.
pub(super) fn domain_constraints(listing: &Listing<'_>) -> Vec<Row> {
    let row = |(ty, check): (&TypeDesc, &DomainCheck)| {
        let schema = oid(listing.catalog.schema_oid(ty.schema));
        let mut row = vec![oid(check.oid), text(check.name.as_str()), schema, text("c")];
        row.extend([false, false, !check.is_not_valid].map(Datum::Bool));
        row.extend([oid(0), oid(0), oid(0), Datum::Null, Datum::Null, oid(ty.oid()), oid(0)]);
        row.extend([
            text(" "),
            text(" "),
            text(" "),
            Datum::Bool(true),
            int(0),
            Datum::Bool(false),
        ]);
        row.push(text(Style::plain(listing.dialect()).domain_condition(&check.expression)));
        row
    };
    listing.domain_checks().map(row).collect()
}
