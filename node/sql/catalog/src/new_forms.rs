//! The parts of a table's descriptor that nodes before `Version::V0_2` cannot read.

use crdb_value::SqlType;

use super::TableDesc;
use super::collation::is_language;
use super::encoding::is_container_type;

impl TableDesc {
    /// Names a feature or a type of the table that needs `Version::V0_2`, in the plural.
    pub fn types_new_in_0_2(&self) -> Option<&'static str> {
        let primary = self.primary.key.iter().filter_map(|it| self.columns.get(it.column));
        let parts = self.elements.indexes.iter().flat_map(|it| &it.key);
        let mut keys = (primary.map(|it| it.spec.ty))
            .chain(parts.filter_map(|it| SqlType::from_stored_oid(it.type_oid)));
        if self.is_partitioned_table() || self.partition_of().is_some() {
            Some("partitioned tables")
        } else if self.columns.iter().any(|it| it.spec.ty.is_new_in_0_2()) {
            Some("columns of this type")
        } else if self.columns.iter().any(|it| it.spec.has_interval_fields()) {
            Some("interval columns with fields")
        } else if self.columns.iter().any(|it| it.collation.is_some_and(is_language)) {
            Some("columns with the collation of a language")
        } else if keys.any(|ty| is_container_type(ty) || ty.is_new_in_0_2()) {
            Some("keys of this type")
        } else {
            self.elements.alteration.as_ref()?.target().ok()?.types_new_in_0_2()
        }
    }
}
