//! The functions that apply a collation: its sort keys and its case mappings. The second argument
//! of each is the collation's OID.
//!
//! A sort key is ICU's key, a zero byte, which ICU's key never has, and the string itself. So ties
//! are broken by bytes, and the string can be read back. ICU's keys change between its versions,
//! and must never be stored or sent to another node.

use std::borrow::Cow;
use std::sync::{LazyLock, OnceLock};

use crdb_regex::Locale as RegexLocale;
use crdb_sql_catalog::collation;
use crdb_value::system_names::DEFAULT_COLLATION;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};
use icu_casemap::options::TitlecaseOptions;
use icu_casemap::{CaseMapper, TitlecaseMapper};
use icu_collator::CollatorBorrowed;
use icu_collator::options::CollatorOptions;
use icu_locale_core::{LanguageIdentifier, Locale};
use unicode_normalization::UnicodeNormalization;
use unicode_segmentation::UnicodeSegmentation;

use super::builtin::{Builtin, check_length, str_at};
use super::{op, unicode};
use crate::regex::Search;
use crate::{EvalCtx, like};

/// The rules of a language.
struct Language {
    id: LanguageIdentifier,
    collator: CollatorBorrowed<'static>,
}

impl Language {
    fn load(oid: u32) -> Option<Box<Self>> {
        let locale = collation::name(oid)?.strip_suffix(collation::ICU_SUFFIX)?;
        let locale = Locale::try_from_str(locale).ok()?;
        let collator = CollatorBorrowed::try_new((&locale).into(), CollatorOptions::default());
        Some(Box::new(Self { id: locale.id, collator: collator.ok()? }))
    }

    fn of(oid: u32) -> Result<&'static Self> {
        type Entry = (u32, OnceLock<Option<Box<Language>>>);
        static ALL: LazyLock<Vec<Entry>> =
            LazyLock::new(|| collation::all().map(|(_, oid)| (oid, OnceLock::new())).collect());
        let entry = ALL.binary_search_by_key(&oid, |it| it.0).ok().and_then(|at| ALL.get(at));
        let language = entry.and_then(|it| it.1.get_or_init(|| Self::load(oid)).as_deref());
        language.ok_or_else(|| SqlError::unsupported(format!("the collation with OID {oid}")))
    }

    /// Returns the sort key of `text`, which is ordered like its prefix `significant`.
    fn key(&self, significant: &str, text: &str) -> Vec<u8> {
        let mut key = Vec::with_capacity(2 * text.len() + 8);
        let Ok(()) = self.collator.write_sort_key_to(&stream_safe(significant), &mut key);
        key.push(0);
        key.extend_from_slice(text.as_bytes());
        key
    }

    /// Capitalizes each word. Only Finnish and Swedish have words with a colon inside.
    fn initcap(&self, text: &str) -> String {
        let colon_ends_word = !matches!(self.id.language.as_str(), "fi" | "sv");
        let parts = text.split_inclusive(|c| c == ':' && colon_ends_word);
        let options = TitlecaseOptions::default();
        let title = |it| TitlecaseMapper::new().titlecase_segment_to_string(it, &self.id, options);
        parts.flat_map(UnicodeSegmentation::split_word_bounds).map(title).collect()
    }
}

/// Breaks runs of over 30 combining marks with an ignorable character, as Unicode's Stream-Safe
/// Text Format does. The collator's time grows with the square of a run's length.
fn stream_safe(text: &str) -> Cow<'_, str> {
    if text.is_ascii() { Cow::Borrowed(text) } else { Cow::Owned(text.stream_safe().collect()) }
}

fn collation_of(args: &[Datum]) -> u32 {
    if let Some(Datum::Oid(oid)) = args.get(1) { *oid } else { 0 }
}

/// Applies `convert` to the first argument or, if that is an array, to its elements, which then
/// have the type `elem`.
fn each(args: &[Datum], elem: SqlType, convert: impl Fn(&Datum) -> Result<Datum>) -> Result<Datum> {
    let convert = |it: &Datum| if it.is_null() { Ok(Datum::Null) } else { convert(it) };
    match args.first().unwrap_or(&Datum::Null) {
        Datum::Array(array) => array.map(elem, convert).map(Datum::from),
        value => convert(value),
    }
}

/// Fails if a string or an array is too large for a sort key, before any work is spent on it.
fn check_collated_size(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<()> {
    let size = |value: &Datum| value.as_str().map_or(0, str::len);
    let bytes = match args.first() {
        Some(Datum::Array(array)) => array.items.iter().map(size).sum(),
        value => value.map_or(0, size),
    };
    let max = ctx.env.node.limits.collated_bytes;
    if bytes <= max {
        return Ok(());
    }
    let message = format!("a language's collation orders at most {max} bytes, not {bytes}");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT, message)
        .with_hint("Order by a prefix, such as left(value, 1000), or use COLLATE \"C\"."))
}

/// Returns the sort key of a string, or those of an array. Its binding has the argument's type.
pub static SORT_KEY: Builtin = Builtin::new("collation_key", &[], SqlType::Unknown, |ctx, args| {
    check_collated_size(ctx, args)?;
    let language = Language::of(collation_of(args))?;
    let is_padded = ctx.binding.arg(0).element() == SqlType::Bpchar;
    each(args, SqlType::Bytea, |value| {
        let text = value.as_str().unwrap_or_default();
        let key = language.key(if is_padded { text.trim_end_matches(' ') } else { text }, text);
        check_length(ctx, key.len()).map(|()| Datum::Bytes(key.into()))
    })
})
.typed();

/// The inverse of [`SORT_KEY`]. It takes no collation, and its binding has the result's type.
pub static FROM_SORT_KEY: Builtin =
    Builtin::new("from_collation_key", &[], SqlType::Unknown, |ctx, args| {
        each(args, ctx.binding.result.element(), |key| {
            let key: &[u8] = if let Datum::Bytes(key) = key { key } else { &[] };
            let text = key.splitn(2, |byte| *byte == 0).nth(1);
            let text = text.and_then(|it| str::from_utf8(it).ok());
            text.map(Datum::text).ok_or_else(|| SqlError::internal("a sort key lacks its string"))
        })
    })
    .typed();

#[derive(Clone, Copy)]
enum Case {
    Lower,
    Upper,
    Title,
}

/// Converts the case of a string. The collations that compare by bytes know only ASCII's letters.
/// The default one comes here only for ILIKE, and maps as `lower` does.
fn in_case(case: Case, oid: u32, text: &str) -> Result<String> {
    let language = collation::is_language(oid).then(|| Language::of(oid)).transpose()?;
    Ok(match (case, language) {
        (Case::Lower, Some(it)) => CaseMapper::new().lowercase_to_string(text, &it.id).into_owned(),
        (Case::Upper, Some(it)) => CaseMapper::new().uppercase_to_string(text, &it.id).into_owned(),
        (Case::Title, Some(it)) => it.initcap(text),
        (Case::Lower, None) if oid == DEFAULT_COLLATION => {
            text.chars().map(unicode::lower).collect()
        }
        (Case::Lower, None) => text.to_ascii_lowercase(),
        (Case::Upper, None) => text.to_ascii_uppercase(),
        (Case::Title, None) => {
            let convert = |in_word: &mut bool, c: char| {
                let is_inside = std::mem::replace(in_word, c.is_ascii_alphanumeric());
                Some(if is_inside { c.to_ascii_lowercase() } else { c.to_ascii_uppercase() })
            };
            text.chars().scan(false, convert).collect()
        }
    })
}

fn convert_case(case: Case, ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    each(args, SqlType::Text, |value| {
        let text = in_case(case, collation_of(args), value.as_str().unwrap_or_default())?;
        check_length(ctx, text.len()).map(|()| Datum::text(text))
    })
}

/// `lower`, also for the elements of an array.
pub static LOWER: Builtin =
    Builtin::new("collated_lower", &[], SqlType::Text, |c, a| convert_case(Case::Lower, c, a));
pub static UPPER: Builtin =
    Builtin::new("collated_upper", &[], SqlType::Text, |c, a| convert_case(Case::Upper, c, a));
pub static INITCAP: Builtin =
    Builtin::new("collated_initcap", &[], SqlType::Text, |c, a| convert_case(Case::Title, c, a));

/// Whether the regular expression operator `name` may ask for the case or the class of a character
/// beyond ASCII.
pub fn has_classes(name: &str, pattern: &str) -> bool {
    let has_escape = |letters: &str| {
        pattern.split('\\').skip(1).any(|it| it.starts_with(|c| letters.contains(c)))
    };
    let ignores_case = name.ends_with('*') || pattern.contains("(?");
    pattern.contains("[:")
        || has_escape("wWsSmMyY<>")
        || ignores_case && (!pattern.is_ascii() || has_escape("uUx0123456789"))
}

/// Applies the regular expression operator `name` under a collation that knows only ASCII's
/// letters.
fn match_ascii(ctx: &EvalCtx<'_>, [name, text, pattern]: [&str; 3]) -> Result<Datum> {
    let flags = if name.ends_with('*') { "i" } else { "" };
    let search =
        Search::in_locale(&ctx.env.node.limits, RegexLocale::Ascii, text, (pattern, flags))?;
    Ok(Datum::Bool(search.has_match()? != name.starts_with('!')))
}

/// Applies the operator that its first argument names, under a collation of bytes.
pub static MATCH_ASCII: Builtin = Builtin::new("ascii_match", &[], SqlType::Bool, |ctx, args| {
    match_ascii(ctx, [0, 1, 2].map(|at| str_at(args, at)))
});

/// Like [`op::MATCH_PATTERNS`], for regular expressions under a collation of bytes.
pub static MATCH_ASCII_PATTERNS: Builtin =
    Builtin::new("ascii_any", &[], SqlType::Bool, |ctx, args| {
        op::match_each(args, |text, pattern| {
            let [text, pattern] = [text, pattern].map(|it| it.as_str().unwrap_or_default());
            match_ascii(ctx, [str_at(args, 0), text, pattern])
        })
    })
    .non_strict();

/// Rewrites a pattern of LIKE so that its escape character is the backslash, which has no case.
fn with_backslashes(pattern: &str, escape: Option<char>) -> String {
    let (mut out, mut is_escaped) = (String::with_capacity(pattern.len()), false);
    for c in pattern.chars() {
        let is_escape = !is_escaped && Some(c) == escape;
        if is_escape || !is_escaped && c == '\\' {
            out.push('\\');
        }
        out.extend((!is_escape).then_some(c));
        is_escaped = is_escape;
    }
    out
}

/// ILIKE, which matches the lower cases. Its last arguments are the pattern and its escape.
pub static ILIKE: Builtin = Builtin::new("collated_ilike", &[], SqlType::Bool, |_, args| {
    let lower = |text: &str| in_case(Case::Lower, collation_of(args), text);
    let pattern = with_backslashes(str_at(args, 2), like::escape(str_at(args, 3))?);
    like::like(&lower(str_at(args, 0))?, &lower(&pattern)?, Some('\\'), false).map(Datum::Bool)
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_order_as_the_collator_and_then_by_bytes_in_every_language() {
        let words =
            "|\0|a\0|a|A|\u{e4}|a\u{308}|a b|ab|ch|z|-|1|\u{44f}|\u{4e2d}|\u{d55c}|\u{fffe}";
        for (name, oid) in collation::all().filter(|(_, oid)| collation::is_language(*oid)) {
            let language = Language::of(oid).unwrap();
            let mut by_key = Vec::from_iter(words.split('|'));
            let mut by_collator = by_key.clone();
            by_key.sort_by_cached_key(|it| language.key(it, it));
            by_collator.sort_by(|a, b| language.collator.compare(a, b).then(a.cmp(b)));
            assert_eq!(by_key, by_collator, "{name}");
            for word in by_key {
                let key = language.key(word, word);
                assert_eq!(key.splitn(2, |it| *it == 0).nth(1), Some(word.as_bytes()), "{name}");
            }
        }
    }

    #[test]
    fn the_collator_sees_at_most_thirty_marks_in_a_row() {
        let (_, oid) = collation::all().find(|(name, _)| *name == "und-x-icu").unwrap();
        let key = |text: &str| Language::of(oid).unwrap().key(text, "");
        // Normalization moves the dot below before the acute accents of its run.
        let is_reordered = |accents: usize| {
            let accents = "\u{301}".repeat(accents);
            key(&format!("a{accents}\u{323}")) == key(&format!("a\u{323}{accents}"))
        };
        assert!(is_reordered(29));
        assert!(!is_reordered(30));
    }
}
