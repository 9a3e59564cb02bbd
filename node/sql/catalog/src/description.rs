//! The comments of a catalog version, as `pg_description` lists them.

use crdb_settings::Dialect;

use super::comment::{NamedComment, TableComment, TablePart};
use super::{CatalogData, DatabaseDesc, TableDesc, TypeDesc, class, index_oid};

/// A row of `pg_description`.
#[derive(Clone, Copy)]
pub struct Description<'a> {
    pub class: u32,
    pub oid: u32,
    /// The `attnum` of a column, or 0.
    pub column: usize,
    pub text: &'a str,
}

impl<'a> Description<'a> {
    pub fn of(class: u32, oid: u32, text: Option<&'a str>) -> Option<Self> {
        Some(Self { class, oid, column: 0, text: text? })
    }
}

impl TableDesc {
    /// Replaces or removes the comment on a part.
    pub fn set_comment(&mut self, part: TablePart, id: u32, text: Option<String>) {
        let comments = &mut self.elements.comments;
        comments.retain(|it| (it.part(), it.id) != (part, id));
        comments.extend(text.map(|text| TableComment { part: part.into(), id, text }));
    }

    /// Sets the comment on a column, index or check of a new table, once that has its OIDs.
    pub fn set_named_comment(&mut self, NamedComment { part, name, text }: NamedComment) {
        let id = if part == TablePart::Column {
            self.columns.iter().find(|it| it.name == name).map(|it| it.id)
        } else {
            let indexes =
                self.shown_indexes(Dialect::PostgreSql).map(|it| (it.oid, it.name == name));
            let checks = self.elements.checks.iter().map(|it| (it.oid, it.name == name));
            let checks = checks.filter(|_| part == TablePart::Constraint);
            checks.chain(indexes).find_map(|(oid, is_named)| is_named.then_some(oid))
        };
        if let Some(id) = id {
            self.set_comment(part, id, Some(text));
        }
    }

    /// Lists the comments whose parts still exist.
    pub(super) fn live_comments(&self) -> impl Iterator<Item = &TableComment> {
        self.elements.comments.iter().filter(|it| match it.part() {
            TablePart::Whole => true,
            TablePart::Column => self.column_with_id(it.id).is_some_and(|it| it.is_public()),
            _ if it.id == index_oid(self) => {
                self.shown_primary_index(Dialect::PostgreSql).is_some()
            }
            _ => self.elements.oids().any(|oid| oid == it.id),
        })
    }

    /// Lists the comments on the table and its parts.
    pub fn descriptions(&self) -> impl Iterator<Item = Description<'_>> {
        self.live_comments().map(|it| {
            let (class, oid, column) = match it.part() {
                TablePart::Whole => (class::RELATION, self.oid(), 0),
                TablePart::Column => (class::RELATION, self.oid(), self.column_number(it.id)),
                TablePart::Index => (class::RELATION, it.id, 0),
                TablePart::Constraint => (class::CONSTRAINT, it.id, 0),
            };
            Description { class, oid, column, text: &it.text }
        })
    }
}

impl TypeDesc {
    /// Lists the comments on the type, its constraints and its attributes.
    fn descriptions(&self) -> impl Iterator<Item = Description<'_>> {
        let checks = self.domain.iter().flat_map(|it| &it.checks);
        let checks = checks
            .filter_map(|it| Description::of(class::CONSTRAINT, it.oid, it.comment.as_deref()));
        let attributes = self.composite.iter().flat_map(|of| {
            of.attributes.iter().zip(1..).filter_map(|(it, column)| {
                let text = it.comment.as_deref()?;
                Some(Description { class: class::RELATION, oid: of.relation_oid, column, text })
            })
        });
        let own = Description::of(class::TYPE, self.oid(), self.comment.as_deref());
        own.into_iter().chain(checks).chain(attributes)
    }
}

impl CatalogData {
    /// Lists the comments on the objects of a database other than its relations.
    pub fn other_descriptions<'a>(
        &'a self,
        database: &'a DatabaseDesc,
    ) -> impl Iterator<Item = Description<'a>> {
        let schemas = self.schemas(database.id).filter_map(|it| {
            let text =
                if it.is_initial() { database.comments.of_public() } else { it.comment.as_deref() };
            Description::of(class::NAMESPACE, it.oid(), text)
        });
        let extensions = database.installed_extensions().iter().filter_map(|it| {
            Description::of(class::EXTENSION, it.available()?.oid, it.comment.as_deref())
        });
        let types = self.types(database.id).flat_map(|it| it.descriptions());
        schemas.chain(extensions).chain(types)
    }

    /// Lists the comments on the objects of any class that have an OID, and on their columns.
    pub fn descriptions_of<'a>(
        &'a self,
        database: &'a DatabaseDesc,
        oid: u32,
    ) -> impl Iterator<Item = Description<'a>> {
        let table = self.table_by_id(oid.into()).or_else(|| self.owning_table(oid));
        let table = table.filter(|it| it.database == database.id);
        let sequence = self.sequence_by_id(oid.into()).filter(|it| it.database == database.id);
        let sequence =
            sequence.and_then(|it| Description::of(class::RELATION, oid, it.comment.as_deref()));
        let own = table.into_iter().flat_map(|it| it.descriptions()).chain(sequence);
        own.chain(self.other_descriptions(database)).filter(move |it| it.oid == oid)
    }
}
