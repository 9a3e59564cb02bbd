//! The regular expressions of both semantics, behind one interface.
//!
//! With CockroachDB's, the first alternative that matches wins. With PostgreSQL's, the longest.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ops::Range;
use std::rc::Rc;

use crdb_regex::{Budget, Flags, Locale};
use crdb_sql_catalog::limits::Limits;
use crdb_value::{Result, Semantics};

use super::{like, posix};

/// The maximum number of PostgreSQL's patterns in a thread's cache.
const CACHE: usize = 64;
/// The maximum total length of those patterns, unless there is only one.
const CACHE_BYTES: usize = 1 << 20;

type Cache = HashMap<(Flags, String), Rc<crdb_regex::Regex>>;

thread_local! {
    static COMPILED: RefCell<Cache> = RefCell::default();
}

/// The byte ranges of a match, and then of its groups.
pub(crate) struct Match(Vec<Option<Range<usize>>>);

impl Match {
    pub(crate) fn whole(&self) -> Range<usize> {
        self.group(0).unwrap_or_default()
    }

    /// Returns the range of a group, if it took part. Group 0 is the whole match.
    pub(crate) fn group(&self, number: usize) -> Option<Range<usize>> {
        self.0.get(number)?.clone()
    }

    pub(crate) fn group_count(&self) -> usize {
        self.0.len().saturating_sub(1)
    }
}

enum Engine {
    Cockroach(Rc<fancy_regex::Regex>),
    Postgres(Rc<crdb_regex::Regex>, Budget),
}

/// The search for the successive matches of a pattern in a text.
pub(crate) struct Search<'a> {
    engine: Engine,
    text: &'a str,
    /// The byte at which the next match may start. It is beyond the text after the last one.
    pub(crate) next: usize,
}

impl<'a> Search<'a> {
    pub(crate) fn new(
        limits: &Limits,
        semantics: Semantics,
        text: &'a str,
        (pattern, flags): (&str, &str),
    ) -> Result<Self> {
        let engine = match semantics {
            Semantics::Cockroach => {
                Engine::Cockroach(like::regex(limits, text, pattern, posix::Flags::parse(flags)?)?)
            }
            Semantics::Postgres => {
                return Self::in_locale(limits, Locale::Unicode, text, (pattern, flags));
            }
        };
        Ok(Self { engine, text, next: 0 })
    }

    /// Starts a search with PostgreSQL's semantics.
    pub(crate) fn in_locale(
        limits: &Limits,
        locale: Locale,
        text: &'a str,
        (pattern, flags): (&str, &str),
    ) -> Result<Self> {
        let regex = compiled(pattern, Flags { locale, ..Flags::parse(flags)? })?;
        let engine = Engine::Postgres(regex, Budget::new(limits.matching_steps));
        Ok(Self { engine, text, next: 0 })
    }

    /// Whether the text has a match.
    pub(crate) fn has_match(mut self) -> Result<bool> {
        match &mut self.engine {
            Engine::Cockroach(regex) => regex.is_match(self.text).map_err(like::regex_error),
            Engine::Postgres(regex, budget) => regex.is_match(self.text, budget),
        }
    }

    /// Returns the next match. An empty one may directly follow another that is not.
    pub(crate) fn next_match(&mut self) -> Result<Option<Match>> {
        let found = match &mut self.engine {
            _ if self.next > self.text.len() => None,
            Engine::Cockroach(regex) => {
                let found =
                    regex.captures_from_pos(self.text, self.next).map_err(like::regex_error)?;
                found.map(|groups| groups.iter().map(|it| Some(it?.range())).collect())
            }
            Engine::Postgres(regex, budget) => regex.captures_at(self.text, self.next, budget)?,
        };
        let Some(found) = found.map(Match) else { return Ok(None) };
        let Range { start, end } = found.whole();
        let following = self.text.get(end..).and_then(|it| it.chars().next());
        self.next = if start < end { end } else { end + following.map_or(1, char::len_utf8) };
        Ok(Some(found))
    }
}

fn compiled(pattern: &str, flags: Flags) -> Result<Rc<crdb_regex::Regex>> {
    let key = (flags, pattern.to_owned());
    if let Some(found) = COMPILED.with_borrow(|all| all.get(&key).cloned()) {
        return Ok(found);
    }
    let regex = Rc::new(crdb_regex::Regex::new(pattern, key.0)?);
    COMPILED.with_borrow_mut(|all| {
        let bytes: usize = all.keys().map(|(_, it)| it.len()).sum();
        if all.len() >= CACHE || bytes + pattern.len() > CACHE_BYTES {
            all.clear();
        }
        all.insert(key, Rc::clone(&regex));
    });
    Ok(regex)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_patterns_evict_each_other() {
        for number in 0..3 {
            compiled(&format!("(?#{}){number}", "x".repeat(CACHE_BYTES / 2)), Flags::default())
                .unwrap();
            assert_eq!(COMPILED.with_borrow(HashMap::len), 1);
        }
    }
}
