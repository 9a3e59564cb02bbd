//! The rows of a subquery, and their comparison by IN, ANY and ALL.

use std::cmp::Ordering;

use crdb_value::{Datum, Result, Row, RowSet, SqlError, SqlState};

use super::comparison::CmpOp;

/// A function that tells whether a set has a row.
pub type RowTest = Box<dyn Fn(&[Datum]) -> Result<bool> + Send + Sync>;

/// The rows of a subquery for IN, ANY and ALL.
#[derive(Default)]
pub struct SlotRows {
    /// The rows without a NULL, unless they are spilled.
    set: RowSet,
    /// The rows with a NULL.
    with_nulls: RowSet,
    /// The smallest and the largest row without a NULL, which decide all other comparisons than
    /// those for membership.
    extremes: Option<[Row; 2]>,
    spilled: Option<RowTest>,
}

impl std::fmt::Debug for SlotRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SlotRows").field("extremes", &self.extremes).finish_non_exhaustive()
    }
}

impl SlotRows {
    /// Adds a row, and returns whether it is new.
    pub fn push(&mut self, row: Row) -> bool {
        if row.iter().any(Datum::is_null) {
            return self.with_nulls.insert(row);
        }
        self.widen_extremes(&row);
        self.set.insert(row)
    }

    /// Records a row without a NULL that goes to temporary storage.
    pub fn widen_extremes(&mut self, row: &Row) {
        match &mut self.extremes {
            None => self.extremes = Some([row.clone(), row.clone()]),
            Some([smallest, _]) if *row < *smallest => smallest.clone_from(row),
            Some([_, largest]) if *row > *largest => largest.clone_from(row),
            Some(_) => {}
        }
    }

    /// Removes the rows without a NULL, for which [`Self::set_spilled`] must then answer.
    pub fn take_set(&mut self) -> RowSet {
        std::mem::take(&mut self.set)
    }

    pub fn set_spilled(&mut self, contains: RowTest) {
        self.spilled = Some(contains);
    }

    /// Returns the rows without a NULL, or `None` if they are spilled.
    pub fn in_memory(&self) -> Option<&RowSet> {
        self.spilled.is_none().then_some(&self.set)
    }

    /// Evaluates `left op ANY (rows)`, or ALL if `all` is set.
    pub(crate) fn compare(&self, op: CmpOp, all: bool, left: &[Datum]) -> Result<Option<bool>> {
        let over = |rows: &mut dyn Iterator<Item = &Row>| {
            let with_nulls = self.with_nulls.iter().map(|row| compare_rows(op, left, row));
            any_all(all, rows.map(|row| compare_rows(op, left, row)).chain(with_nulls))
        };
        let tests_membership = op == if all { CmpOp::NotEq } else { CmpOp::Eq };
        let nulls = left.iter().filter(|it| it.is_null()).count();
        if tests_membership && nulls == 0 {
            let is_member = match &self.spilled {
                Some(contains) => contains(left)?,
                None => self.set.contains(left),
            };
            return Ok(if is_member { Some(!all) } else { over(&mut std::iter::empty()) });
        }
        if nulls == 0 || nulls == left.len() {
            return Ok(over(&mut self.extremes.iter().flatten()));
        }
        let rows = self.in_memory().ok_or_else(|| {
            let message = "a row with a NULL cannot be compared with a subquery that has spilled";
            SqlError::new(SqlState::OUT_OF_MEMORY, message)
                .with_hint("Exclude the rows with a NULL first, or use EXISTS.")
        })?;
        Ok(over(&mut rows.iter()))
    }
}

/// Compares two rows in three-valued logic. `None` means unknown.
pub fn compare_rows(op: CmpOp, left: &[Datum], right: &[Datum]) -> Option<bool> {
    let mut unknown = false;
    for (l, r) in left.iter().zip(right) {
        if l.is_null() || r.is_null() {
            if !matches!(op, CmpOp::Eq | CmpOp::NotEq) {
                return None;
            }
            unknown = true;
            continue;
        }
        match l.cmp(r) {
            Ordering::Equal => {}
            // One differing column decides `=` and `<>`, regardless of NULLs.
            order => return Some(op.is_satisfied_by(order)),
        }
    }
    if unknown { None } else { Some(op.is_satisfied_by(Ordering::Equal)) }
}

/// Combines the comparison results of ANY, or of ALL if `all` is set.
pub(crate) fn any_all(all: bool, results: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut unknown = false;
    for result in results {
        match result {
            Some(r) if r != all => return Some(!all),
            Some(_) => {}
            None => unknown = true,
        }
    }
    if unknown { None } else { Some(all) }
}
