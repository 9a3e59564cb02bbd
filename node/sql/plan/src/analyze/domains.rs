//! The enforcement of domains.
//!
//! Invariant: an expression has a domain in its [`TypeSpec`] only if its value has passed that
//! domain's check, or is the NULL that stands for a missing row or element. Every assignment to a
//! column goes through [`Analyzer::coerce`], which adds the check to all other expressions.

use std::sync::Arc;

use crdb_sql_catalog::type_forms::{DeclaredType, DomainDesc};
use crdb_sql_catalog::{CatalogData, ColumnDesc, DescState, IndexDesc, TableDesc};
use crdb_sql_expr::func::user_types::{CHECK_DOMAIN, CHECK_MUTABLE_DOMAIN};
use crdb_sql_expr::func::{Arg, Builtin};
use crdb_sql_expr::{Binding, Expr, FuncRef, ValueCheck};
use crdb_value::names::quote_ident;
use crdb_value::{Datum, Result, SqlError, SqlType, TypeSpec};

use super::Analyzer;
use super::index::parse_stored;
use super::mutability::is_mutable;
use super::raw::{Raw, Typed, lower};
use super::types::may_have_constraints;

/// Resolves the type of a domain's base or of an attribute, which the catalog must have.
pub(super) fn stored_spec(catalog: &CatalogData, ty: DeclaredType) -> Result<TypeSpec> {
    catalog
        .declared_spec(ty)
        .ok_or_else(|| SqlError::internal(format!("type {} is missing", ty.oid)))
}

/// Returns a table whose only column is the VALUE of a domain's constraints.
pub(super) fn value_table(database: u64, base: TypeSpec) -> Arc<TableDesc> {
    Arc::new(TableDesc {
        id: 0,
        database,
        schema: database,
        on_commit: Default::default(),
        name: String::new(),
        columns: vec![ColumnDesc::new(1, "value".to_owned(), base)],
        primary: IndexDesc {
            id: 0,
            name: String::new(),
            key: Vec::new(),
            partitioning: Default::default(),
        },
        elements: Default::default(),
        view: None,
        acl: Default::default(),
        next_index_id: 0,
        rewriting: None,
        state: DescState::Public,
        modified: 0,
        modified_nanos: 0,
    })
}

/// Returns the type of an array's elements, with their domain and without their modifier.
pub(super) fn element_spec(catalog: &CatalogData, mut array: TypeSpec) -> TypeSpec {
    while let Some(base) = catalog.domain_of(array).and_then(|it| catalog.declared_spec(it.base)) {
        array = base;
    }
    let declared = array.domain_oid().map(|oid| DeclaredType { oid, typmod: -1 });
    let element = declared.and_then(|it| catalog.declared_spec(it));
    element.unwrap_or(TypeSpec::plain(array.ty.vector_as_array().element()))
}

/// Takes back the outermost check of an expression, which is not the final value after all.
pub(super) fn without_check(e: Raw) -> Raw {
    match e {
        Raw::Call(FuncRef(_, Some(binding)), mut args) if binding.check.is_some() => {
            args.pop().unwrap_or(Raw::Const(Datum::Null))
        }
        other => other,
    }
}

impl Analyzer<'_> {
    /// Fails if an array constructor has elements of a domain over an array. PostgreSQL gives them
    /// no further dimension, unless a plain array is among them.
    pub(super) fn check_array_items(&self, items: impl Iterator<Item = TypeSpec>) -> Result<()> {
        let mut arrays = items.filter(|it| matches!(it.ty, SqlType::Array(_))).peekable();
        if self.has_postgres_overloads()
            && arrays.peek().is_some()
            && arrays.all(|it| it.domain != 0 && !it.is_array_of_domain())
        {
            return Err(SqlError::unsupported("an array of a domain over an array"));
        }
        Ok(())
    }

    /// Returns the domain that all typed arrays and elements have in a call such as `array_append`,
    /// and the array of that domain.
    pub(super) fn shared_domain(&self, entry: &Builtin, args: &[Typed]) -> Option<[TypeSpec; 2]> {
        if !entry.args.contains(&Arg::CommonArr) || !self.has_postgres_overloads() {
            return None;
        }
        let typed = entry.args.iter().zip(args).filter(|(_, it)| it.ty() != SqlType::Unknown);
        let mut elements = typed.filter_map(|(param, arg)| match param {
            Arg::CommonArr => Some(element_spec(self.snapshot, arg.spec)),
            Arg::Common => Some(arg.spec),
            _ => None,
        });
        let element = elements.next().filter(|it| it.domain != 0)?;
        let array = TypeSpec { ty: element.ty.array_of()?, domain: element.domain + 1, ..element };
        elements.all(|it| it.domain == element.domain).then_some([element, array])
    }

    /// Makes an expression fail unless its value satisfies the domains in `spec`.
    pub(super) fn with_domain_checks(&mut self, value: Raw, spec: TypeSpec) -> Result<Raw> {
        let Some(check) = self.value_check(spec)? else { return Ok(value) };
        let function = if check.is_mutable { &CHECK_MUTABLE_DOMAIN } else { &CHECK_DOMAIN };
        let binding = Binding { check: Some(check), ..Binding::NONE };
        Ok(Raw::Call(FuncRef::bound(function, binding), vec![value]))
    }

    /// Plans the constraints of a type, if it has any.
    pub(super) fn value_check(&mut self, spec: TypeSpec) -> Result<Option<Arc<ValueCheck>>> {
        if !may_have_constraints(spec) && spec.ty != SqlType::Record {
            return Ok(None);
        }
        if let Some(known) = self.value_checks.get(&spec) {
            return Ok(known.clone());
        }
        let (catalog, mut check) = (self.snapshot, ValueCheck::default());
        if let Some((ty, domain)) = catalog.declared_type(spec).zip(catalog.domain_of(spec)) {
            check = crdb_value::stack::maybe_grow(|| self.domain_check(ty.database, domain))?;
            check.domain = quote_ident(&ty.name);
        } else if let SqlType::Array(_) = spec.ty {
            check.elements = self.value_check(element_spec(catalog, spec))?;
        } else {
            let fields = self.row_fields(spec).unwrap_or_default();
            for (at, (_, field)) in fields.iter().enumerate() {
                check.fields.extend(self.value_check(*field)?.map(|it| (at, it)));
            }
        }
        let mut parts = check.elements.iter().chain(check.fields.iter().map(|(_, it)| it));
        check.is_mutable |= parts.any(|it| it.is_mutable);
        let check = (!check.is_empty()).then(|| Arc::new(check));
        self.value_checks.insert(spec, check.clone());
        Ok(check)
    }

    /// Plans the constraints of a domain, after those of its base type.
    fn domain_check(&mut self, database: u64, domain: &DomainDesc) -> Result<ValueCheck> {
        let base = stored_spec(self.snapshot, domain.base)?;
        let mut check = self.value_check(base)?.map(Arc::unwrap_or_clone).unwrap_or_default();
        check.not_null |= domain.not_null;
        let table = value_table(database, base);
        for own in &domain.checks {
            let condition = self.check_condition(&table, &parse_stored(&own.expression)?, false)?;
            check.is_mutable |= is_mutable(&table, &condition);
            check.conditions.push((own.name.clone(), condition));
        }
        Ok(check)
    }

    /// Plans the checks of the columns of a table's foreign keys. A referential action sets them
    /// without an assignment.
    pub(super) fn key_domains(&mut self, table: &TableDesc) -> Result<Vec<(usize, Expr)>> {
        let mut checks = Vec::new();
        for (at, column) in table.columns.iter().enumerate().filter(|(_, it)| it.spec.domain != 0) {
            if table.elements.foreign_keys.iter().any(|it| it.columns.contains(&column.id)) {
                checks.push((at, lower(self.with_domain_checks(Raw::Column(at), column.spec)?)?));
            }
        }
        Ok(checks)
    }
}
