//! Arrays: their dimensions, and their text form, such as `{{1,NULL},{"a b",c}}`.

use std::cmp::Ordering;
use std::sync::Arc;

use super::{Datum, FormatSettings};
use crate::error::{Result, SqlError, SqlState};
use crate::types::SqlType;

/// The maximum memory of an array that is parsed, or converted from another. Each element can grow
/// by megabytes, as in a cast to `char(n)[]`.
const CONVERTED_BYTES_MAX: usize = 512 << 20;

/// The range of subscripts in one dimension of an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dimension {
    /// The first subscript.
    pub lower: i64,
    /// The number of subscripts.
    pub length: usize,
}

impl Dimension {
    /// Returns the dimension whose subscripts start at 1.
    pub fn of(length: usize) -> Self {
        Self { lower: 1, length }
    }

    /// Returns the last subscript.
    pub fn upper(self) -> i64 {
        self.lower.saturating_add_unsigned(self.length as u64) - 1
    }

    /// Returns the position of a subscript, unless it is out of bounds.
    pub fn position(self, subscript: i64) -> Option<usize> {
        usize::try_from(subscript.checked_sub(self.lower)?).ok().filter(|at| *at < self.length)
    }
}

/// An array.
#[derive(Clone, Debug)]
pub struct ArrayValue {
    /// The type of the elements.
    pub elem: SqlType,
    /// The elements, with the last subscript varying fastest.
    pub items: Vec<Datum>,
    /// The dimensions, or `None` if the array is empty or has one dimension that starts at 1.
    shape: Option<Box<[Dimension]>>,
}

impl From<ArrayValue> for Datum {
    fn from(array: ArrayValue) -> Self {
        Self::Array(Arc::new(array))
    }
}

impl ArrayValue {
    /// The maximum number of dimensions. It is PostgreSQL's, and part of the stored format.
    pub const DIMENSIONS_MAX: usize = 6;

    /// Creates an array of one dimension, whose first subscript is 1.
    pub fn new(elem: SqlType, items: Vec<Datum>) -> Self {
        Self { elem, items, shape: None }
    }

    /// Creates an array whose `dimensions` have room for exactly `items`.
    pub fn shaped(elem: SqlType, items: Vec<Datum>, dimensions: &[Dimension]) -> Result<Self> {
        if Self::size_of(dimensions)? != items.len() {
            return Err(SqlError::internal("an array's elements do not fit its dimensions"));
        }
        let is_plain = items.is_empty() || dimensions == [Dimension::of(items.len())];
        Ok(Self { elem, items, shape: (!is_plain).then(|| dimensions.into()) })
    }

    /// Returns the number of elements of an array, or an error if it cannot have these dimensions.
    pub fn size_of(dimensions: &[Dimension]) -> Result<usize> {
        let limit = |message: String| SqlError::new(SqlState::PROGRAM_LIMIT, message);
        let (count, max) = (dimensions.len(), Self::DIMENSIONS_MAX);
        if count > max {
            let message =
                format!("number of array dimensions ({count}) exceeds the maximum allowed ({max})");
            return Err(limit(message));
        }
        let fits = |it: &&Dimension| it.lower >= i32::MIN.into() && it.upper() < i32::MAX.into();
        if let Some(Dimension { lower, .. }) = dimensions.iter().find(|it| !fits(it)) {
            return Err(limit(format!("array lower bound is too large: {lower}")));
        }
        let size = dimensions.iter().try_fold(count.min(1), |n, it| n.checked_mul(it.length));
        size.ok_or_else(|| limit("array size exceeds the maximum allowed".to_owned()))
    }

    /// Returns the dimensions. An empty array has none.
    pub fn dimensions(&self) -> Vec<Dimension> {
        match (&self.shape, self.items.len()) {
            (Some(shape), _) => shape.to_vec(),
            (None, 0) => Vec::new(),
            (None, length) => vec![Dimension::of(length)],
        }
    }

    /// Returns the dimensions, unless the array is empty or has one that starts at 1.
    pub fn shape(&self) -> Option<&[Dimension]> {
        self.shape.as_deref()
    }

    /// Returns the array of the same shape with each element converted to one of type `elem`.
    /// Fails with 54000 as soon as the new elements are too large together.
    pub fn map(&self, elem: SqlType, f: impl FnMut(&Datum) -> Result<Datum>) -> Result<Self> {
        let items = converted(&self.items, f)?;
        Ok(Self { elem, items, shape: self.shape.clone() })
    }

    /// Returns the element with these subscripts, if there is one.
    pub fn get(&self, subscripts: &[i64]) -> Option<&Datum> {
        let plain = [Dimension::of(self.items.len())];
        let dimensions = self.shape().unwrap_or(&plain);
        let step = |at: usize, (dimension, subscript): (&Dimension, &i64)| {
            Some(at * dimension.length + dimension.position(*subscript)?)
        };
        let at = dimensions.iter().zip(subscripts).try_fold(0, step)?;
        self.items.get(at).filter(|_| dimensions.len() == subscripts.len())
    }

    /// Compares the dimensions of two arrays with equal elements.
    pub(super) fn cmp_shape(&self, other: &Self) -> Ordering {
        if self.shape == other.shape {
            return Ordering::Equal;
        }
        self.shape_key().cmp(&other.shape_key())
    }

    /// Returns the numbers by which arrays with equal elements are ordered: that of the dimensions,
    /// their lengths, and their lower bounds.
    pub fn shape_key(&self) -> Vec<i64> {
        let dimensions = self.dimensions();
        let counts = [dimensions.len()].into_iter().chain(dimensions.iter().map(|it| it.length));
        let counts = counts.map(|it| i64::try_from(it).unwrap_or(i64::MAX));
        counts.chain(dimensions.iter().map(|it| it.lower)).collect()
    }

    /// Returns the subscripts of all dimensions, as in `[0:1][1:3]`.
    pub fn bounds_text(&self) -> String {
        self.dimensions().iter().map(|it| format!("[{}:{}]", it.lower, it.upper())).collect()
    }

    pub(super) fn encode_text(&self, settings: &FormatSettings, out: &mut String) {
        let dimensions = self.shape().unwrap_or_default();
        if dimensions.iter().any(|it| it.lower != 1) {
            out.extend([&*self.bounds_text(), "="]);
        }
        let inner = dimensions.get(1..).unwrap_or_default();
        push_items(out, &self.items, inner, &mut |out, item| {
            let text = item.to_text(self.elem, settings);
            push_element(out, (!item.is_null()).then_some(&text));
        });
    }

    pub(super) fn decode_text(
        elem: SqlType,
        text: &str,
        settings: &FormatSettings,
    ) -> Result<Self> {
        let mut parser = Parser { text, rest: text, items: Vec::new(), lengths: Vec::new() };
        let dimensions = parser.literal()?;
        let decode = |item: &Option<String>| match item {
            None => Ok(Datum::Null),
            Some(item) => Datum::decode_text(elem, item, settings),
        };
        Self::shaped(elem, converted(&parser.items, decode)?, &dimensions)
    }
}

/// Converts each item to an element. Fails as soon as the elements are too large together.
pub(super) fn converted<T>(
    items: &[T],
    mut f: impl FnMut(&T) -> Result<Datum>,
) -> Result<Vec<Datum>> {
    let (mut elements, mut bytes) = (Vec::with_capacity(items.len()), 0);
    for item in items {
        let element = f(item)?;
        bytes += element.memory();
        if bytes > CONVERTED_BYTES_MAX {
            let message =
                format!("array size exceeds the maximum allowed ({CONVERTED_BYTES_MAX} bytes)");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
        }
        elements.push(element);
    }
    Ok(elements)
}

/// Appends the items of one dimension, each of which has the dimensions `inner`.
fn push_items(
    out: &mut String,
    items: &[Datum],
    inner: &[Dimension],
    push: &mut dyn FnMut(&mut String, &Datum),
) {
    out.push('{');
    let stride: usize = inner.iter().map(|it| it.length).product();
    for (at, part) in items.chunks(stride.max(1)).enumerate() {
        out.extend((at > 0).then_some(','));
        match (inner, part) {
            ([_, deeper @ ..], _) => push_items(out, part, deeper, push),
            ([], _) => part.iter().for_each(|item| push(out, item)),
        }
    }
    out.push('}');
}

fn push_element(out: &mut String, text: Option<&str>) {
    let is_special = |c| matches!(c, '{' | '}' | ',' | '"' | '\\') || is_space(c);
    match text {
        None => out.push_str("NULL"),
        Some(text) if text.is_empty() || is_null_word(text) || text.contains(is_special) => {
            out.push('"');
            for c in text.chars() {
                out.extend(matches!(c, '"' | '\\').then_some('\\'));
                out.push(c);
            }
            out.push('"');
        }
        Some(text) => out.push_str(text),
    }
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

fn is_null_word(text: &str) -> bool {
    text.eq_ignore_ascii_case("null")
}

/// The parser of an array literal.
struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    /// The elements so far. `None` stands for NULL.
    items: Vec<Option<String>>,
    /// The length of each dimension, once its first list has ended.
    lengths: Vec<Option<usize>>,
}

impl Parser<'_> {
    fn malformed(&self, detail: &str) -> SqlError {
        let message = format!("malformed array literal: \"{}\"", self.text);
        SqlError::new(SqlState::INVALID_TEXT, message).with_detail(detail)
    }

    fn eat(&mut self, token: char) -> bool {
        self.rest = self.rest.trim_start_matches(is_space);
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn literal(&mut self) -> Result<Vec<Dimension>> {
        let mut declared = Vec::new();
        while self.eat('[') {
            declared.push(self.bounds()?);
            ArrayValue::size_of(&declared)?;
        }
        if !declared.is_empty() && !self.eat('=') {
            return Err(self.malformed("Missing \"=\" after array dimensions."));
        }
        if !self.eat('{') {
            return Err(self.malformed("Array value must start with \"{\"."));
        }
        self.list(0)?;
        if !self.rest.trim_start_matches(is_space).is_empty() {
            return Err(self.malformed("Junk after closing right brace."));
        }
        let lengths = self.lengths.iter().flatten().copied();
        match declared.is_empty() {
            true => Ok(lengths.map(Dimension::of).collect()),
            false if declared.iter().map(|it| it.length).eq(lengths) => Ok(declared),
            false => Err(self.malformed("Specified array dimensions do not match array contents.")),
        }
    }

    /// Parses `[lower:]upper]`.
    fn bounds(&mut self) -> Result<Dimension> {
        let parsed = self.rest.split_once(']').and_then(|(bounds, rest)| {
            let (lower, upper) = bounds.split_once(':').unwrap_or(("1", bounds));
            Some((lower.parse::<i32>().ok()?, upper.parse::<i32>().ok()?, rest))
        });
        let (lower, upper, rest) = parsed.ok_or_else(|| self.malformed("Invalid dimensions."))?;
        self.rest = rest;
        let length = usize::try_from(i64::from(upper) - i64::from(lower)).map_err(|_| {
            SqlError::new(SqlState::ARRAY_SUBSCRIPT, "upper bound cannot be less than lower bound")
        })?;
        Ok(Dimension { lower: lower.into(), length: length + 1 })
    }

    /// Parses the rest of a list of the dimension `depth`, after its brace.
    fn list(&mut self, depth: usize) -> Result<()> {
        const RAGGED: &str =
            "Multidimensional arrays must have sub-arrays with matching dimensions.";
        if depth == self.lengths.len() {
            if !self.items.is_empty() {
                return Err(self.malformed(RAGGED));
            }
            self.lengths.push(None);
            ArrayValue::size_of(&vec![Dimension::of(0); depth + 1])?;
        }
        let mut length = 0;
        while !self.eat('}') {
            if length > 0 && !self.eat(',') {
                return Err(self.malformed("Unexpected array element."));
            }
            if self.eat('{') {
                self.list(depth + 1)?;
            } else if depth + 1 == self.lengths.len() {
                let item = self.element()?;
                self.items.push(item);
            } else {
                return Err(self.malformed(RAGGED));
            }
            length += 1;
        }
        let known = self.lengths.get_mut(depth).map(|it| *it.get_or_insert(length));
        if known == Some(length) { Ok(()) } else { Err(self.malformed(RAGGED)) }
    }

    fn element(&mut self) -> Result<Option<String>> {
        let is_quoted = self.eat('"');
        // `kept` is the length without the trailing spaces that are not escaped.
        let (mut chars, mut item, mut kept, mut is_escaped) =
            (self.rest.chars(), String::new(), 0, false);
        loop {
            let before = chars.as_str();
            match chars.next().ok_or_else(|| self.malformed("Unexpected end of input."))? {
                '\\' => {
                    item.extend(chars.next());
                    (kept, is_escaped) = (item.len(), true);
                }
                '"' if is_quoted => {
                    self.rest = chars.as_str();
                    return Ok(Some(item));
                }
                ',' | '}' if !is_quoted && kept > 0 => {
                    self.rest = before;
                    item.truncate(kept);
                    return Ok(Some(item).filter(|it| is_escaped || !is_null_word(it)));
                }
                c @ ('"' | '{' | '}' | ',') if !is_quoted => {
                    return Err(self.malformed(&format!("Unexpected \"{c}\" character.")));
                }
                c => {
                    item.push(c);
                    kept = if is_space(c) { kept } else { item.len() };
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String> {
        let (ty, settings) = (SqlType::Array(&SqlType::Text), FormatSettings::default());
        Ok(Datum::decode_text(ty, text, &settings)?.to_text(ty, &settings))
    }

    #[test]
    fn a_literal_keeps_its_dimensions_and_bounds() {
        for text in ["{}", "{{a,b},{NULL,\"NULL\"}}", "[0:1]={a,\" \"}", "[1:1][-2:-1]={{a,b}}"] {
            assert_eq!(read(text).as_deref(), Ok(text));
        }
        assert_eq!(read(r" [2]= { a b , c\  } ").as_deref(), Ok(r#"{"a b","c "}"#));
        assert_eq!(read("{{},{}}").as_deref(), Ok("{}"));
    }

    #[test]
    fn a_conversion_stops_when_its_elements_are_too_large() {
        let array = ArrayValue::new(SqlType::Text, vec![Datum::Null; 10_000]);
        let (large, mut calls) = (Datum::text("x".repeat(1 << 20)), 0);
        let mapped = array.map(SqlType::Text, |_| {
            calls += 1;
            Ok(large.clone())
        });
        assert_eq!((mapped.err().map(|it| it.code), calls), (Some(SqlState::PROGRAM_LIMIT), 512));
    }

    #[test]
    fn a_ragged_or_broken_literal_is_refused() {
        for text in
            ["{a,{b}}", "{{a},b}", "{{a},{b,c}}", "{a,}", "{a", "{a}b", "[3]={a}", "{\"a\"b}"]
        {
            assert_eq!(read(text).map_err(|it| it.code), Err(SqlState::INVALID_TEXT), "{text}");
        }
        assert_eq!(read(&"{".repeat(9)).map_err(|it| it.code), Err(SqlState::PROGRAM_LIMIT));
    }
}
