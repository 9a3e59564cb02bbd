//! The CSV options that apply to single columns: `FORCE_QUOTE`, `FORCE_NOT_NULL` and `FORCE_NULL`.

use crdb_sqlfront::ast::{CopyOptions, ForceQuote, Ident};

use super::{Field, Format};
use crate::error::{Result, SqlError, SqlState};

/// The FORCE options of one column.
#[derive(Clone, Copy, Debug)]
pub(super) struct Forced {
    /// Whether every value but NULL is written in quotes.
    quote: bool,
    /// Whether the unquoted NULL string is read as a value.
    not_null: bool,
    /// Whether the quoted NULL string is read as NULL.
    null: bool,
}

/// Fails if a FORCE option is given for another format than CSV, or for the wrong direction.
pub(super) fn check_use(options: &CopyOptions, is_csv: bool, is_from: bool) -> Result<()> {
    for (option, is_given, needs_from) in [
        ("quote", options.force_quote.is_some(), false),
        ("not null", !options.force_not_null.is_empty(), true),
        ("null", !options.force_null.is_empty(), true),
    ] {
        if !is_given || (is_csv && is_from == needs_from) {
            continue;
        }
        let rule = match (is_csv, needs_from) {
            (false, _) => "available only in CSV mode",
            (true, true) => "only available using COPY FROM",
            (true, false) => "only available using COPY TO",
        };
        let message = format!("COPY force {option} {rule}");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(())
}

/// Returns the positions in `copied` of the columns that an option lists. A name that a query has
/// twice means its first column.
fn positions(
    option: &str,
    listed: &[Ident],
    copied: &[&str],
    check_other: &dyn Fn(&Ident) -> Result<()>,
) -> Result<Vec<usize>> {
    let position = |column: &Ident| copied.iter().position(|name| *name == column.value);
    for (at, column) in listed.iter().enumerate() {
        if position(column).is_none() {
            check_other(column)?;
        }
        if listed.iter().take(at).any(|earlier| earlier == column) {
            let message = format!("column \"{}\" specified more than once", column.value);
            let error = SqlError::new(SqlState::DUPLICATE_COLUMN, message);
            return Err(error.with_position(column.pos.0));
        }
    }
    let unreferenced = |column: &Ident| {
        let message = format!("{option} column \"{}\" not referenced by COPY", column.value);
        SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).with_position(column.pos.0)
    };
    listed.iter().map(|column| position(column).ok_or_else(|| unreferenced(column))).collect()
}

impl Format {
    /// Resolves the FORCE options against the names of the copied columns. `check_other` gets each
    /// listed name that is not among them, and must fail unless the COPY could have copied it.
    pub fn with_columns(
        self,
        options: &CopyOptions,
        copied: &[&str],
        check_other: &dyn Fn(&Ident) -> Result<()>,
    ) -> Result<Self> {
        let quote = match &options.force_quote {
            None => Vec::new(),
            Some(ForceQuote::All) => (0..copied.len()).collect(),
            Some(ForceQuote::Columns(it)) => positions("FORCE_QUOTE", it, copied, check_other)?,
        };
        let not_null = positions("FORCE_NOT_NULL", &options.force_not_null, copied, check_other)?;
        let null = positions("FORCE_NULL", &options.force_null, copied, check_other)?;
        let of_column = |at: usize| Forced {
            quote: quote.contains(&at),
            not_null: not_null.contains(&at),
            null: null.contains(&at),
        };
        Ok(Self { forced: (0..copied.len()).map(of_column).collect(), ..self })
    }

    /// Whether `FORCE_QUOTE` applies to the column at a position.
    pub(super) fn forces_quote(&self, column: usize) -> bool {
        self.forced.get(column).is_some_and(|it| it.quote)
    }

    /// Applies `FORCE_NOT_NULL` and `FORCE_NULL` to the fields of a CSV row. Both together swap the
    /// meanings of the quoted and the unquoted NULL string.
    pub(super) fn force_nulls(&self, fields: &mut [Field]) {
        for (field, forced) in fields.iter_mut().zip(&self.forced) {
            match field.as_deref() {
                None if forced.not_null => *field = Some(self.null.clone()),
                Some(text) if forced.null && text == self.null => *field = None,
                _ => {}
            }
        }
    }
}
