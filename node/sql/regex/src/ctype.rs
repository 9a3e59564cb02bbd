//! Character classes and case mappings, as glibc 2.36 defines them for C.UTF-8, and as
//! PostgreSQL does for the collation "C".
//!
//! They are derived from Unicode properties and restricted to the characters of Unicode 14, so that
//! characters added later do not change the results of a stored expression.

use std::cmp::Ordering;
use std::sync::{LazyLock, OnceLock};

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// Letters and digits, without the marks that became alphabetic after Unicode 14.
macro_rules! alphanumeric {
    () => {
        r"[\p{Alphabetic}\p{Nd}--\u0363-\u036F\u0C04\u0F82\u0F83\u1DD3-\u1DE6\x{11080}\x{11081}]"
    };
}

/// White space, without the no-break spaces.
macro_rules! space {
    () => {
        r"[\p{White_Space}--[\x85\xA0\u2007\u202F]]"
    };
}

/// The locale that decides the class and the case of a character.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq, Hash)]
pub enum Locale {
    /// C.UTF-8, which knows all of Unicode.
    #[default]
    Unicode,
    /// C, in which a character beyond ASCII has no other case, and no class but `cntrl`.
    Ascii,
}

impl Locale {
    fn knows(self, c: char) -> bool {
        self == Self::Unicode || c.is_ascii()
    }

    /// Whether a character is in a class other than `cntrl`.
    pub(crate) fn is_in(self, class: &NamedClass, c: char) -> bool {
        self.knows(c) && contains(class.table(), c)
    }

    /// Returns the characters of a class.
    pub(crate) fn members(self, class: &NamedClass) -> ClassUnicode {
        let mut members = class.table().clone();
        if self == Self::Ascii && class.name != "cntrl" {
            members.intersect(&ClassUnicode::new([ClassUnicodeRange::new('\0', '\x7F')]));
        }
        members
    }

    pub(crate) fn lowercase(self, c: char) -> char {
        if self.knows(c) { to_lower(c) } else { c }
    }

    pub(crate) fn uppercase(self, c: char) -> char {
        if self.knows(c) { to_upper(c) } else { c }
    }
}

/// A class such as `[:alpha:]`. Its table is built on first use.
pub(crate) struct NamedClass {
    name: &'static str,
    definition: &'static str,
    table: OnceLock<ClassUnicode>,
}

pub(crate) static ALPHA: NamedClass = NamedClass::new("alpha", concat!(alphanumeric!(), "--0-9"));
pub(crate) static ALNUM: NamedClass = NamedClass::new("alnum", alphanumeric!());
pub(crate) static DIGIT: NamedClass = NamedClass::new("digit", "0-9");
pub(crate) static SPACE: NamedClass = NamedClass::new("space", space!());
pub(crate) static WORD: NamedClass = NamedClass::new("word", concat!(alphanumeric!(), "_"));
static OTHERS: [NamedClass; 9] = [
    NamedClass::new("ascii", r"\x00-\x7F"),
    NamedClass::new("blank", r"\t\x20"),
    NamedClass::new("cntrl", r"\p{Cc}"),
    NamedClass::new("graph", concat!(r"\P{Cc}--", space!())),
    // With the titlecase letters that have an uppercase, without what became lowercase later.
    NamedClass::new("lower", r"\p{Lowercase}\u01C5\u01C8\u01CB\u01F2--\u10FC\uA7F2-\uA7F4\uAB69"),
    NamedClass::new("print", r"\P{Cc}--[\u2028\u2029]"),
    NamedClass::new("punct", concat!(r"\P{Cc}--", space!(), "--", alphanumeric!())),
    NamedClass::new("upper", r"\p{Uppercase}\p{Lt}"),
    NamedClass::new("xdigit", "0-9A-Fa-f"),
];

impl NamedClass {
    const fn new(name: &'static str, definition: &'static str) -> Self {
        Self { name, definition, table: OnceLock::new() }
    }

    /// Finds a class by name. If case is ignored, `upper` and `lower` mean every letter.
    pub(crate) fn find(name: &str, insensitive: bool) -> Option<&'static Self> {
        if insensitive && matches!(name, "upper" | "lower") {
            return Some(&ALPHA);
        }
        let mut all = [&ALPHA, &ALNUM, &DIGIT, &SPACE, &WORD].into_iter().chain(&OTHERS);
        all.find(|class| class.name == name)
    }

    fn table(&self) -> &ClassUnicode {
        self.table.get_or_init(|| evaluate(self.definition))
    }
}

/// Evaluates the inside of a bracket expression of `regex-syntax`.
fn evaluate(definition: &str) -> ClassUnicode {
    let pattern = format!(r"[[{definition}]&&\p{{Age=14.0}}&&\p{{Assigned}}]");
    match regex_syntax::parse(&pattern).map(|hir| hir.into_kind()) {
        Ok(HirKind::Class(Class::Unicode(class))) => class,
        other => unreachable!("the constant {definition} is not a class: {other:?}"),
    }
}

/// Whether a class contains a character.
pub(crate) fn contains(class: &ClassUnicode, c: char) -> bool {
    let position = class.ranges().binary_search_by(|range| {
        if range.end() < c { Ordering::Less } else { range.start().cmp(&c).max(Ordering::Equal) }
    });
    position.is_ok()
}

/// The characters that have a case mapping.
static CASED: LazyLock<ClassUnicode> = LazyLock::new(|| evaluate(r"\p{Changes_When_Casemapped}"));

/// The characters of a range that may have another case.
pub(crate) fn cased_within(range: ClassUnicodeRange) -> impl Iterator<Item = char> {
    let ranges = CASED.ranges().iter();
    ranges.flat_map(move |cased| cased.start().max(range.start())..=cased.end().min(range.end()))
}

/// The simple lowercase mapping.
fn to_lower(c: char) -> char {
    if c.is_ascii() {
        return c.to_ascii_lowercase();
    }
    // Only U+0130 has a longer full mapping, which starts with its simple one.
    c.to_lowercase().next().filter(|&lower| are_cased(c, lower)).unwrap_or(c)
}

/// The simple uppercase mapping.
fn to_upper(c: char) -> char {
    let shifted = |by| char::from_u32(u32::from(c) + by).unwrap_or(c);
    match c {
        '\0'..='\x7F' => c.to_ascii_uppercase(),
        // Greek letters with ypogegrammeni, whose full mappings have two characters.
        '\u{1F80}'..='\u{1F87}' | '\u{1F90}'..='\u{1F97}' | '\u{1FA0}'..='\u{1FA7}' => shifted(8),
        '\u{1FB3}' | '\u{1FC3}' | '\u{1FF3}' => shifted(9),
        _ => {
            let mut full = c.to_uppercase();
            full.next().filter(|&upper| full.len() == 0 && are_cased(c, upper)).unwrap_or(c)
        }
    }
}

/// Whether Unicode 14 has both characters of a mapping from the standard library.
fn are_cased(from: char, to: char) -> bool {
    contains(&CASED, from) && contains(&CASED, to)
}
