//! CREATE and ALTER of domains and composite types.
//!
//! Invariant: no change invalidates a stored value. A domain gets further constraints, and a
//! composite type other fields, only while no table uses it. A transaction that starts to use a
//! type locks it and the types that it consists of, so that the two cannot overlap.

use crdb_sql_catalog::columns::{edit_sql, reads_field};
use crdb_sql_catalog::type_forms::{AttributeDesc, CompositeDesc, DomainCheck, DomainDesc};
use crdb_sql_catalog::{TableDesc, TypeDesc, duplicate_relation};
use crdb_sql_plan::analyze::TypeDefiner;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{self, AttributeAction, DomainAction, Ident};
use crdb_value::{Result, SqlError, SqlState};

use super::enum_uses::expressions;
use super::enums::check_not_alias;
use super::table_edits::TableEdits;

fn wrong_kind_error(ty: &TypeDesc, kind: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is not {kind}", ty.ty()))
}

fn in_use_error(change: &str, user: &str) -> SqlError {
    SqlError::unsupported(format!("{change} while {user} uses the type")).with_hint(
        "Create another type, and change the columns with ALTER TABLE ... ALTER COLUMN ... TYPE.",
    )
}

fn check_position(ty: &TypeDesc, domain: &DomainDesc, name: &Ident) -> Result<usize> {
    domain.checks.iter().position(|it| it.name == name.value).ok_or_else(|| {
        let message =
            format!("constraint \"{}\" of domain \"{}\" does not exist", name.value, ty.name);
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn attribute_position(ty: &TypeDesc, all: &[AttributeDesc], name: &Ident) -> Result<usize> {
    all.iter().position(|it| it.name == name.value).ok_or_else(|| {
        let message =
            format!("column \"{}\" of relation \"{}\" does not exist", name.value, ty.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

fn check_attributes(info: &SessionInfo, all: &[AttributeDesc]) -> Result<()> {
    let max = info.node.limits.columns;
    if all.len() > max {
        let message = format!("tables can have at most {max} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let mut seen = std::collections::BTreeSet::new();
    let Some(twice) = all.iter().find(|it| !seen.insert(&it.name)) else { return Ok(()) };
    let message = format!("column \"{}\" specified more than once", twice.name);
    Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message))
}

/// Whether a stored expression has a function that converts between records and JSON. The values
/// that an index or a generated column has stored for it may depend on the names of fields.
fn may_use_field_names(sql: &str) -> bool {
    let mut is_found = false;
    edit_sql(&mut sql.to_owned(), |part| {
        if let ast::Expr::Function(call) = part {
            let name = call.name.last().as_str().replace("jsonb", "json");
            is_found |= name.ends_with("to_json")
                || name.starts_with("json_build_")
                || name == "json_populate_record";
        }
        false
    });
    is_found
}

impl TableEdits<'_> {
    fn take_oid(&mut self) -> u32 {
        u32::try_from(self.change.take_id()).unwrap_or(u32::MAX)
    }

    /// Returns the definition of the new domain `ty`.
    pub(super) fn new_domain(
        &mut self,
        info: &SessionInfo,
        ty: &TypeDesc,
        create: &ast::CreateDomain,
    ) -> Result<DomainDesc> {
        let definer = TypeDefiner { info: info.analysis(), catalog: self.snapshot, ty };
        let mut domain = definer.domain(create)?;
        for written in &create.checks {
            let check = DomainCheck { oid: self.take_oid(), ..definer.check(&domain, written)? };
            domain.checks.push(check);
        }
        definer.finish(&mut domain).map(|()| domain)
    }

    /// Returns the definition of the new composite type `ty`.
    pub(super) fn new_composite(
        &mut self,
        info: &SessionInfo,
        ty: &TypeDesc,
        written: &[ast::Attribute],
    ) -> Result<CompositeDesc> {
        if self.snapshot.has_relation(ty.schema, &ty.name) {
            return Err(duplicate_relation(&ty.name));
        }
        let definer = TypeDefiner { info: info.analysis(), catalog: self.snapshot, ty };
        let attributes: Vec<_> =
            written.iter().map(|it| definer.attribute(it)).collect::<Result<_>>()?;
        check_attributes(info, &attributes)?;
        Ok(CompositeDesc { relation_oid: self.take_oid(), attributes })
    }

    /// Fails if a table uses a type, also as a part of another.
    fn refuse_stored_values(&mut self, ty: &TypeDesc, change: &str) -> Result<()> {
        for holder in self.snapshot.with_dependent_types(ty, |_, _| true) {
            if let Some(table) = self.tables_using(holder).first() {
                return Err(in_use_error(change, &table.described()));
            }
        }
        Ok(())
    }

    pub(super) fn alter_domain(
        &mut self,
        info: &SessionInfo,
        ty: &TypeDesc,
        action: &DomainAction,
    ) -> Result<()> {
        let mut domain = ty.domain.clone().ok_or_else(|| wrong_kind_error(ty, "a domain"))?;
        let definer = TypeDefiner { info: info.analysis(), catalog: self.snapshot, ty };
        let mut new = ty.clone();
        match action {
            DomainAction::SetDefault(default) => {
                definer.set_default(&mut domain, default.as_ref())?
            }
            DomainAction::SetNotNull(not_null) => {
                if *not_null && !domain.not_null {
                    self.refuse_stored_values(ty, "SET NOT NULL of a domain")?;
                }
                domain.not_null = *not_null;
            }
            DomainAction::AddCheck(written, is_not_valid) => {
                let (check, oid) = (definer.check(&domain, written)?, self.take_oid());
                domain.checks.push(DomainCheck { oid, is_not_valid: *is_not_valid, ..check });
                definer.finish(&mut domain)?;
                self.refuse_stored_values(ty, "adding a constraint to a domain")?;
            }
            DomainAction::DropCheck(name, if_exists) => match check_position(ty, &domain, name) {
                Ok(at) => drop(domain.checks.remove(at)),
                Err(error) if *if_exists => {
                    self.notices.push(format!("{}, skipping", error.message))
                }
                Err(error) => return Err(error),
            },
            DomainAction::RenameCheck(old, name) => {
                let at = check_position(ty, &domain, old)?;
                domain
                    .checks
                    .get_mut(at)
                    .into_iter()
                    .for_each(|it| it.name.clone_from(&name.value));
            }
            // No value is older than the constraint.
            DomainAction::ValidateCheck(name) => {
                let at = check_position(ty, &domain, name)?;
                domain.checks.get_mut(at).into_iter().for_each(|it| it.is_not_valid = false);
            }
            DomainAction::Rename(name) => {
                check_not_alias(info, &name.value)?;
                new.name.clone_from(&name.value);
                self.follow_moved_type(&new)?;
            }
        }
        definer.finish(&mut domain)?;
        self.change.put_type(&TypeDesc { domain: Some(domain), ..new });
        Ok(())
    }

    pub(super) fn alter_attributes(
        &mut self,
        info: &SessionInfo,
        ty: &TypeDesc,
        actions: &[AttributeAction],
    ) -> Result<()> {
        let mut composite =
            ty.composite.clone().ok_or_else(|| wrong_kind_error(ty, "a composite type"))?;
        let definer = TypeDefiner { info: info.analysis(), catalog: self.snapshot, ty };
        let (all, mut actions) = (&mut composite.attributes, Vec::from_iter(actions));
        // As in PostgreSQL, drops come first and additions last.
        actions.sort_by_key(|it| {
            (matches!(it, AttributeAction::Add(_)), !matches!(it, AttributeAction::Drop(..)))
        });
        let mut renamed = None;
        for action in actions {
            match action {
                AttributeAction::Add(written) => all.push(definer.attribute(written)?),
                AttributeAction::Drop(name, if_exists) => match attribute_position(ty, all, name) {
                    Ok(at) => drop(all.remove(at)),
                    Err(error) if *if_exists => {
                        self.notices.push(format!("{}, skipping", error.message))
                    }
                    Err(error) => return Err(error),
                },
                AttributeAction::SetType(written) => {
                    let (at, new) =
                        (attribute_position(ty, all, &written.name)?, definer.attribute(written)?);
                    all.get_mut(at).into_iter().for_each(|it| it.ty = new.ty);
                }
                AttributeAction::Rename(old, name) => {
                    let at = attribute_position(ty, all, old)?;
                    all.get_mut(at).into_iter().for_each(|it| it.name.clone_from(&name.value));
                    renamed = Some(old.as_str());
                }
            }
        }
        check_attributes(info, all)?;
        if let Some(old) = renamed {
            self.refuse_named_attribute(ty, old)?;
        } else if ty.composite.as_ref() != Some(&composite) {
            self.refuse_any_use(ty)?;
        }
        self.change.put_type(&TypeDesc { composite: Some(composite), ..ty.clone() });
        Ok(())
    }

    /// Fails if a table, a view or another type depends on the fields of a composite type.
    fn refuse_any_use(&mut self, ty: &TypeDesc) -> Result<()> {
        let (snapshot, change) = (self.snapshot, "changing the attributes of a composite type");
        self.refuse_stored_values(ty, change)?;
        let types = snapshot.with_dependent_types(ty, |_, _| true);
        let user = types.get(1).map(|it| format!("type {}", it.ty()));
        let user = user.or_else(|| snapshot.users_of(ty.id).next().map(|it| it.described()));
        user.map_or(Ok(()), |it| Err(in_use_error(change, &it)))
    }

    /// Fails if a stored text may name an attribute. Stored values have no names.
    fn refuse_named_attribute(&mut self, ty: &TypeDesc, name: &str) -> Result<()> {
        let (snapshot, change) = (self.snapshot, "renaming an attribute");
        let mentions = |sql: &String| reads_field(sql, name);
        for holder in snapshot.with_dependent_types(ty, |_, _| true) {
            if holder.domain.iter().flat_map(DomainDesc::sql).any(mentions) {
                return Err(in_use_error(change, &format!("type {}", holder.ty())));
            }
            let tables = self.tables_using(holder);
            let has_text = |table: &TableDesc| {
                let mut generated = table.columns.iter().filter_map(|it| it.generated.as_ref());
                let mut indexed = table.elements.indexes.iter().flat_map(|it| it.sql());
                expressions(&mut table.clone()).any(|(sql, _)| mentions(sql))
                    || generated.any(|sql| may_use_field_names(sql))
                    || indexed.any(|sql| may_use_field_names(sql))
            };
            let queries = tables
                .iter()
                .map(|it| it.id)
                .chain([holder.id])
                .flat_map(|id| snapshot.users_of(id));
            let mut users = tables
                .iter()
                .copied()
                .filter(|it| has_text(it) || !it.policies().is_empty())
                .chain(queries);
            if let Some(user) = users.next() {
                return Err(in_use_error(
                    change,
                    &format!("a query or an expression of {}", user.described()),
                ));
            }
        }
        Ok(())
    }
}
