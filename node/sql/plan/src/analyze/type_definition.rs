//! Analysis of the definitions of domains and composite types.

use std::collections::BTreeSet;

use crdb_sql_catalog::type_forms::{AttributeDesc, DeclaredType, DomainCheck, DomainDesc};
use crdb_sql_catalog::{CatalogData, ColumnDesc, TypeDesc};
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::column::{is_serial, set_default};
use super::context::AnalysisContext;
use super::dialect::with_mark;
use super::domains::{stored_spec, value_table};
use super::enums::{column_type, named_types, undefined_type, with_qualified_types};
use super::names::generated_name;

/// The analyzer of the parts of one domain or composite type.
#[derive(Clone, Copy)]
pub struct TypeDefiner<'a> {
    pub info: AnalysisContext<'a>,
    pub catalog: &'a CatalogData,
    /// The type, of which only the identity is read.
    pub ty: &'a TypeDesc,
}

impl TypeDefiner<'_> {
    /// Resolves a base type or the type of an attribute. `code` is that of a pseudo-type.
    fn part_type(self, name: &ast::TypeName, code: SqlState) -> Result<TypeSpec> {
        if is_serial(name) {
            return Err(undefined_type(&name.name));
        }
        let spec = column_type(self.info, self.catalog, self.ty.database, name)?;
        if matches!(spec.ty, SqlType::Unknown | SqlType::Void) {
            return Err(SqlError::new(code, format!("type {} is a pseudo-type", spec.ty)));
        }
        if spec.ty.element().is_oid() && spec.ty.element() != SqlType::Oid
            || spec.ty != spec.ty.vector_as_array()
            || self.catalog.type_desc(spec.ty).is_some_and(|it| it.is_region_type)
        {
            return Err(SqlError::unsupported(format!("type {} as a part of another", spec.ty)));
        }
        Ok(spec)
    }

    /// Returns how deep records and arrays are nested in the values of a type.
    fn value_depth(self, spec: TypeSpec) -> usize {
        let parts = self.catalog.type_desc(spec.ty).filter(|it| !it.is_enum()).map(|it| {
            let specs = BTreeSet::from_iter(it.part_types().map(|it| it.oid)).into_iter();
            let types = specs.filter_map(|oid| self.catalog.sql_type_by_oid(oid));
            1 + types.map(|it| self.value_depth(TypeSpec::plain(it))).max().unwrap_or(0)
        });
        usize::from(spec.ty != spec.ty.element()) + parts.unwrap_or(0)
    }

    fn uses_itself(self, used: impl IntoIterator<Item = u64>) -> bool {
        // Nothing uses a new type, whose id may be a placeholder that another type has.
        let is_new = self.ty.composite.is_none() && self.ty.domain.is_none();
        !is_new && self.catalog.with_used_types(used).contains(&self.ty.id)
    }

    /// Analyzes an attribute of a composite type.
    pub fn attribute(self, written: &ast::Attribute) -> Result<AttributeDesc> {
        let spec = self.part_type(&written.ty, SqlState::INVALID_TABLE_DEFINITION)?;
        let ty = DeclaredType::of(spec);
        if self.uses_itself(ty.user_type()) {
            let message =
                format!("composite type {} cannot be made a member of itself", self.ty.ty());
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let max = self.info.limits.record_depth;
        if self.value_depth(spec) >= max {
            let message = format!("records are nested more than {max} deep");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
        }
        Ok(AttributeDesc { name: written.name.value.clone(), ty, comment: None })
    }

    /// Analyzes a CREATE DOMAIN, without its CHECK constraints.
    pub fn domain(self, create: &ast::CreateDomain) -> Result<DomainDesc> {
        let base = self.part_type(&create.base, SqlState::DATATYPE_MISMATCH)?;
        let inner = |it: &DomainDesc| self.catalog.type_by_oid(it.base.oid)?.domain.as_ref();
        let chain = std::iter::successors(
            self.catalog.declared_type(base).and_then(|it| it.domain.as_ref()),
            |it| inner(it),
        );
        let max = self.info.limits.view_depth;
        if chain.count() >= max {
            let message = format!("domains can be nested at most {max} deep");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
        }
        let mut domain = DomainDesc {
            base: DeclaredType::of(base),
            not_null: create.not_null,
            // As in PostgreSQL, it does not follow later changes of that default.
            default_sql: self.catalog.domain_of(base).and_then(|it| it.default_sql.clone()),
            ..DomainDesc::default()
        };
        if create.default.is_some() {
            self.set_default(&mut domain, create.default.as_ref())?;
        }
        Ok(domain)
    }

    /// Sets or removes the default of a domain.
    pub fn set_default(self, domain: &mut DomainDesc, default: Option<&ast::Expr>) -> Result<()> {
        let base = stored_spec(self.catalog, domain.base)?;
        let mut column = ColumnDesc::new(0, self.ty.name.clone(), base);
        let default = default.filter(|e| !matches!(e, ast::Expr::Literal(ast::Literal::Null, _)));
        set_default(self.info, self.catalog, self.ty.database, &mut column, default)?;
        if !column.sequences.is_empty() {
            return Err(SqlError::unsupported("a sequence in the default of a domain")
                .with_hint("Give that default to the columns."));
        }
        domain.default_sql = column.default;
        Ok(())
    }

    /// Analyzes a further constraint of a domain, without its OID.
    pub fn check(self, domain: &DomainDesc, written: &ast::DomainCheck) -> Result<DomainCheck> {
        let Self { info, catalog, ty } = self;
        let condition = with_qualified_types(info, catalog, ty.database, &written.condition)?;
        let condition = with_mark(info, condition);
        let expression = condition.to_string();
        // Their checks would run inside this one, in a time that grows exponentially.
        if named_types(catalog, ty.database, &expression).iter().any(|it| !it.is_enum()) {
            let feature = "a cast to a domain or a composite type in the constraint of a domain";
            return Err(SqlError::unsupported(feature));
        }
        let table = value_table(ty.database, stored_spec(catalog, domain.base)?);
        Analyzer::new(info, catalog, Vec::new()).check_condition(&table, &condition, true)?;
        let is_taken = |name: &str| domain.checks.iter().any(|it| it.name == name);
        let name = match &written.name {
            Some(name) => name.value.clone(),
            None => generated_name(info, &ty.name, [], "check", is_taken),
        };
        Ok(DomainCheck { name, expression, ..DomainCheck::default() })
    }

    /// Completes a domain after its changes: sorts its constraints, and records the types that its
    /// expressions name.
    pub fn finish(self, domain: &mut DomainDesc) -> Result<()> {
        domain.checks.sort_by(|a, b| a.name.cmp(&b.name));
        if let Some([twice, _]) = domain.checks.array_windows::<2>().find(|[a, b]| a.name == b.name)
        {
            let (name, of) = (&twice.name, &self.ty.name);
            let message = format!("constraint \"{name}\" for domain \"{of}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        let named = domain.sql().flat_map(|sql| named_types(self.catalog, self.ty.database, sql));
        let named = Vec::from_iter(named);
        if named.iter().any(|it| it.is_region_type)
            || self.uses_itself(named.iter().map(|it| it.id))
        {
            return Err(SqlError::unsupported("a cast to this type in the definition of a domain"));
        }
        domain.named_types =
            BTreeSet::from_iter(named.iter().map(|it| it.id)).into_iter().collect();
        Ok(())
    }
}
