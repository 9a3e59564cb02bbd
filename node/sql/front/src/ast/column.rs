//! The definition of a column, in CREATE TABLE and ALTER TABLE.

use super::{Expr, Ident, Identity, ObjectName, TableConstraint, TypeName, Unsupported};

/// One column of a CREATE TABLE.
#[derive(Clone, Debug)]
pub struct ColumnDef {
    /// The name.
    pub name: Ident,
    /// The type. The `serial` types keep their names.
    pub ty: TypeName,
    /// `Some(true)` for NULL, `Some(false)` for NOT NULL, `None` when neither was written.
    pub nullable: Option<bool>,
    /// `DEFAULT expr`.
    pub default: Option<Expr>,
    /// Whether `PRIMARY KEY` was written on the column, with its constraint's name.
    pub primary_key: Option<Option<Ident>>,
    /// `COLLATE name`.
    pub collation: Option<ObjectName>,
    /// Other constraints written on the column (UNIQUE, CHECK, REFERENCES).
    pub constraints: Vec<TableConstraint>,
    /// `GENERATED ... AS IDENTITY`.
    pub identity: Option<Identity>,
    /// `GENERATED ALWAYS AS (expr) STORED`.
    pub generated: Option<Expr>,
    /// `NOT VISIBLE`.
    pub hidden: bool,
    /// Recognised but unimplemented clauses: virtual columns, ON UPDATE.
    pub unsupported: Vec<Unsupported>,
}
