//! SQL errors: the SQLSTATE, message and optional fields of an error response.

use std::fmt;
use std::ops::{Deref, DerefMut};

/// The schema reported with a table in an error, unless another is given.
const SCHEMA: &str = "public";

/// A five-character SQLSTATE.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct SqlState(pub &'static str);

impl SqlState {
    /// Returns the five-character code.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.0
    }
}

impl fmt::Display for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl fmt::Debug for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

macro_rules! states {
    ($($name:ident = $code:literal, $doc:literal;)*) => {
        impl SqlState {
            $(#[doc = $doc] pub const $name: Self = Self($code);)*

            /// Finds a named state by its code.
            #[must_use]
            pub fn find(code: &str) -> Option<Self> {
                [$(Self::$name),*].into_iter().find(|state| state.0 == code)
            }
        }
    };
}

states! {
    CONNECTION_DOES_NOT_EXIST = "08003", "The connection is closed.";
    FEATURE_NOT_SUPPORTED = "0A000", "The statement is recognised but not implemented.";
    CARDINALITY = "21000", "An operation got more rows than it allows.";
    DATA_EXCEPTION = "22000", "A value is not acceptable.";
    STRING_TRUNCATION = "22001", "A value is longer than its column.";
    STRING_LENGTH_MISMATCH = "22026", "A bit string does not have the required length.";
    NUMERIC_OUT_OF_RANGE = "22003", "A number does not fit its type.";
    NULL_NOT_ALLOWED = "22004", "NULL where a value is needed.";
    DATETIME_OVERFLOW = "22008", "A date or time is outside its range.";
    INVALID_TIME_ZONE_DISPLACEMENT = "22009", "The offset of a time zone is outside its range.";
    DIVISION_BY_ZERO = "22012", "Division by zero.";
    INVALID_FRAME_OFFSET = "22013", "The offset of a window frame is negative.";
    NTILE_ARGUMENT = "22014", "The argument of ntile is not positive.";
    INTERVAL_FIELD_OVERFLOW = "22015", "A field of an interval is outside its range.";
    NTH_VALUE_ARGUMENT = "22016", "The position of nth_value is not positive.";
    INVALID_ESCAPE = "22025", "An escape sequence is wrong.";
    INVALID_USE_OF_ESCAPE = "2200C", "An escape character is not allowed where it is.";
    INVALID_PARAMETER_VALUE = "22023", "An argument or setting has a value that is not allowed.";
    INVALID_REGEX = "2201B", "A regular expression does not parse.";
    INVALID_LIMIT = "2201W", "LIMIT is negative.";
    INVALID_OFFSET = "2201X", "OFFSET is negative.";
    NEGATIVE_SUBSTRING = "22011", "The length of a substring is negative.";
    LOG_ARGUMENT = "2201E", "The argument of a logarithm is not positive.";
    WIDTH_BUCKET_ARGUMENT = "2201G", "The arguments of width_bucket are invalid.";
    POWER_ARGUMENT = "2201F", "The arguments of a power have no real result.";
    ARRAY_SUBSCRIPT = "2202E", "An array subscript is wrong.";
    JSON_DATETIME_ARGUMENT = "22031", "The datetime method of a JSON path cannot read an item.";
    INVALID_JSON_SUBSCRIPT = "22033", "An array subscript of a JSON path is wrong.";
    NON_NUMERIC_JSON_ITEM = "22036", "A method of a JSON path needs a number.";
    SINGLETON_JSON_ITEM_REQUIRED = "22038", "A JSON path needs exactly one item of some type.";
    JSON_ARRAY_NOT_FOUND = "22039", "A JSON path needs an array.";
    JSON_MEMBER_NOT_FOUND = "2203A", "A JSON path names a member that does not exist.";
    JSON_NUMBER_NOT_FOUND = "2203B", "A unary operator of a JSON path needs a number.";
    JSON_OBJECT_NOT_FOUND = "2203C", "A JSON path needs an object.";
    INVALID_TEXT = "22P02", "Text is not a literal of its type.";
    INVALID_BINARY = "22P03", "Bytes are not a binary value of their type.";
    UNTRANSLATABLE_CHARACTER = "22P05", "A character cannot be stored as text.";
    INVALID_DATETIME = "22007", "Text is not a date or time.";
    INVALID_BYTE_SEQUENCE = "22021", "Text is not valid UTF-8.";
    NOT_NULL_VIOLATION = "23502", "NULL in a NOT NULL column.";
    CHECK_VIOLATION = "23514", "A check constraint is violated.";
    UNIQUE_VIOLATION = "23505", "A key exists already.";
    FOREIGN_KEY_VIOLATION = "23503", "A row references a key that does not exist.";
    SEQUENCE_LIMIT = "2200H", "A sequence has no more values.";
    DEPENDENT_OBJECTS = "2BP01", "Other objects depend on the one to be dropped.";
    INVALID_FOREIGN_KEY = "42830", "A foreign key does not match a unique key.";
    INVALID_OBJECT_DEFINITION = "42P17", "The definition of an object is not allowed.";
    GENERATED_ALWAYS = "428C9", "A value was given for a column that is always generated.";
    INVALID_TRANSACTION_STATE = "25000", "The statement does not fit the transaction's state.";
    NO_ACTIVE_TRANSACTION = "25P01", "No transaction is open.";
    ACTIVE_TRANSACTION = "25001", "A transaction is open already.";
    READ_ONLY_TRANSACTION = "25006", "The transaction may not write.";
    FAILED_TRANSACTION = "25P02", "The transaction has failed.";
    INVALID_SAVEPOINT = "3B001", "No such savepoint.";
    INVALID_CURSOR_NAME = "34000", "No such portal.";
    DUPLICATE_CURSOR = "42P03", "A cursor or portal with that name exists.";
    DUPLICATE_STATEMENT = "42P05", "A prepared statement with that name exists.";
    TOO_MANY_ARGUMENTS = "54023", "A function has too many arguments.";
    INVALID_STATEMENT_NAME = "26000", "No such prepared statement.";
    INVALID_CATALOG_NAME = "3D000", "No such database.";
    INVALID_SCHEMA_NAME = "3F000", "No such schema.";
    SERIALIZATION_FAILURE = "40001", "A concurrent change conflicted; retry the statement.";
    COMPLETION_UNKNOWN = "40003", "It is unknown whether the statement took effect.";
    STALENESS_BOUND = "XCUBS", "No near replica is fresh enough for a bounded-staleness read.";
    SYNTAX_ERROR = "42601", "The statement does not parse.";
    INSUFFICIENT_PRIVILEGE = "42501", "The user may not do this.";
    CANNOT_COERCE = "42846", "No cast between the types.";
    GROUPING_ERROR = "42803", "A column is neither grouped nor aggregated.";
    WINDOWING_ERROR = "42P20", "A window function is misplaced.";
    COLLATION_MISMATCH = "42P21", "Two collations conflict.";
    INDETERMINATE_COLLATION = "42P22", "The collation of an expression cannot be derived.";
    INVALID_RECURSION = "42P19", "A recursive query references itself in an invalid place.";
    INVALID_GRANT_OPERATION = "0LP01", "The privilege or role cannot be granted like this.";
    RESERVED_NAME = "42939", "A name is reserved.";
    OBJECT_IN_USE = "55006", "The object is in use.";
    INVALID_DATABASE_DEFINITION = "42P12", "The regions of a database do not allow this.";
    INVALID_NAME = "42602", "A name is malformed.";
    NAME_TOO_LONG = "42622", "A name is too long.";
    DATATYPE_MISMATCH = "42804", "An expression has the wrong type.";
    UNDEFINED_COLUMN = "42703", "No such column.";
    AMBIGUOUS_COLUMN = "42702", "A column name is ambiguous.";
    AMBIGUOUS_ALIAS = "42P09", "A table name is ambiguous.";
    UNDEFINED_FUNCTION = "42883", "No such function or operator.";
    AMBIGUOUS_FUNCTION = "42725", "A function call is ambiguous.";
    UNDEFINED_TABLE = "42P01", "No such table.";
    UNDEFINED_PARAMETER = "42P02", "No such parameter.";
    UNDEFINED_OBJECT = "42704", "No such type, setting or other object.";
    DUPLICATE_COLUMN = "42701", "A column is named twice.";
    DUPLICATE_DATABASE = "42P04", "The database exists already.";
    DUPLICATE_TABLE = "42P07", "The table exists already.";
    DUPLICATE_ALIAS = "42712", "A table name is given twice.";
    DUPLICATE_OBJECT = "42710", "The object exists already.";
    INVALID_COLUMN_REFERENCE = "42P10", "A column reference is not possible here.";
    AMBIGUOUS_PARAMETER = "42P08", "A parameter would have two types.";
    INDETERMINATE_DATATYPE = "42P18", "The type of a parameter cannot be inferred.";
    INVALID_TABLE_DEFINITION = "42P16", "The table definition is wrong.";
    WRONG_OBJECT_TYPE = "42809", "The object is of another kind.";
    OUT_OF_MEMORY = "53200", "The statement needs more memory than it may use.";
    DISK_FULL = "53100", "The store is full.";
    PROGRAM_LIMIT = "54000", "An implementation limit was exceeded.";
    STATEMENT_TOO_COMPLEX = "54001", "The statement is too deeply nested.";
    TOO_MANY_COLUMNS = "54011", "Too many columns.";
    OBJECT_NOT_IN_STATE = "55000", "The object is not in the required state.";
    LOCK_NOT_AVAILABLE = "55P03", "A lock could not be acquired in time.";
    QUERY_CANCELED = "57014", "Canceled by the user or by statement_timeout.";
    ADMIN_SHUTDOWN = "57P01", "The node is shutting down.";
    CANNOT_CONNECT_NOW = "57P03", "The node cannot serve requests at the moment.";
    SYSTEM_ERROR = "58000", "A request to another node failed.";
    INTERNAL = "XX000", "An internal error.";
    DATA_CORRUPTED = "XX001", "Stored data does not decode.";
}

/// The optional fields of an error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorFields {
    /// More detail about the cause.
    pub detail: Option<String>,
    /// A suggested fix.
    pub hint: Option<String>,
    /// Character position in the statement, from 1.
    pub position: Option<u32>,
    /// Schema of the table the error is about.
    pub schema: Option<String>,
    /// Table the error is about.
    pub table: Option<String>,
    /// Column the error is about.
    pub column: Option<String>,
    /// Constraint the error is about.
    pub constraint: Option<String>,
    /// The step of the statement that failed, such as a line of COPY (field `W`).
    pub context: Option<String>,
    /// The name of PostgreSQL's reporting function, for clients that distinguish errors by it.
    pub routine: Option<&'static str>,
    /// The full name of the object to which access was denied. Only the audit log gets it.
    pub denied_object: Option<String>,
    /// The privileges of which one was needed. Only the audit log gets them.
    pub missing_privileges: Vec<&'static str>,
}

/// The error of a statement. It is one pointer wide, because every operation on every row returns a
/// [`Result`], which is at least as large as its error.
#[derive(Clone, PartialEq, Eq)]
pub struct SqlError(Box<ErrorReport>);

/// The contents of an [`SqlError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorReport {
    /// SQLSTATE.
    pub code: SqlState,
    /// The primary message.
    pub message: String,
    /// Set if the session may retry the statement instead of returning the error.
    pub retry: Option<Retry>,
    fields: Option<Box<ErrorFields>>,
}

impl Deref for SqlError {
    type Target = ErrorReport;

    fn deref(&self) -> &ErrorReport {
        &self.0
    }
}

impl DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut ErrorReport {
        &mut self.0
    }
}

/// The reason that a failed statement, which had no effect, may succeed on retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// A conflict with another transaction. READ COMMITTED retries the statement, and SERIALIZABLE
    /// the whole transaction.
    Conflict,
    /// Another transaction aborted this one.
    Aborted,
    /// The statement's catalog snapshot has expired.
    Expired,
    /// A schema change has taken the table offline. The retry waits for the next catalog version.
    Offline,
}

/// The result of a SQL operation.
pub type Result<T> = std::result::Result<T, SqlError>;

impl SqlError {
    /// Creates an error.
    #[cold]
    pub fn new(code: SqlState, message: impl Into<String>) -> Self {
        Self(Box::new(ErrorReport { code, message: message.into(), retry: None, fields: None }))
    }

    /// Creates the error for a violated internal invariant (XX000).
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(SqlState::INTERNAL, format!("internal error: {}", message.into()))
            .with_hint("This is a bug in the database. Please report it with the statement.")
    }

    /// Creates the error for a recognised but unimplemented feature (0A000).
    #[must_use]
    pub fn unsupported(feature: impl fmt::Display) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, format!("unimplemented: {feature}"))
    }

    /// Whether the error is caused by the data: its SQLSTATE is of class 21 or 22.
    #[must_use]
    pub fn is_caused_by_data(&self) -> bool {
        matches!(self.code.as_str().get(..2), Some("21" | "22"))
    }

    /// Creates a syntax error (42601).
    pub fn syntax(message: impl Into<String>) -> Self {
        Self::new(SqlState::SYNTAX_ERROR, message)
    }

    /// Creates a retryable error. If the session cannot retry, the client receives it as 40001.
    pub fn retry(why: Retry, cause: impl Into<String>) -> Self {
        let mut error = Self::new(SqlState::SERIALIZATION_FAILURE, cause);
        error.retry = Some(why);
        error
    }

    /// Returns a copy of the optional fields.
    #[must_use]
    pub fn fields(&self) -> ErrorFields {
        self.fields.as_deref().cloned().unwrap_or_default()
    }

    fn fields_mut(&mut self) -> &mut ErrorFields {
        self.fields.get_or_insert_default()
    }

    /// Adds the detail field.
    #[must_use]
    pub fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.fields_mut().detail = Some(detail.into());
        self
    }

    /// Adds the fields of a refusal for the audit log.
    #[must_use]
    pub fn with_missing(mut self, privileges: Vec<&'static str>, object: Option<String>) -> Self {
        let fields = self.fields_mut();
        (fields.missing_privileges, fields.denied_object) = (privileges, object);
        self
    }

    /// Removes the detail field.
    #[must_use]
    pub fn without_detail(mut self) -> Self {
        self.fields_mut().detail = None;
        self
    }

    /// Adds the hint field.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.fields_mut().hint = Some(hint.into());
        self
    }

    /// Adds the position field, from 1; 0 means unknown.
    #[must_use]
    pub fn with_position(mut self, position: u32) -> Self {
        if position > 0 {
            self.fields_mut().position = Some(position);
        }
        self
    }

    /// Removes the position field.
    #[must_use]
    pub fn without_position(mut self) -> Self {
        self.fields_mut().position = None;
        self
    }

    /// Adds the table and schema fields.
    #[must_use]
    pub fn with_table(mut self, table: impl Into<String>) -> Self {
        let fields = self.fields_mut();
        fields.schema = Some(SCHEMA.to_owned());
        fields.table = Some(table.into());
        self
    }

    /// Replaces the schema field.
    #[must_use]
    pub fn with_schema(mut self, schema: impl Into<String>) -> Self {
        self.fields_mut().schema = Some(schema.into());
        self
    }

    /// Adds the column field.
    #[must_use]
    pub fn with_column(mut self, column: impl Into<String>) -> Self {
        self.fields_mut().column = Some(column.into());
        self
    }

    /// Adds the constraint field.
    #[must_use]
    pub fn with_constraint(mut self, constraint: impl Into<String>) -> Self {
        self.fields_mut().constraint = Some(constraint.into());
        self
    }
}

impl SqlError {
    /// Adds the context field.
    #[must_use]
    pub fn with_context(mut self, context: impl Into<String>) -> Self {
        self.fields_mut().context = Some(context.into());
        self
    }

    /// Adds the routine field.
    #[must_use]
    pub fn with_routine(mut self, routine: &'static str) -> Self {
        self.fields_mut().routine = Some(routine);
        self
    }
}

impl From<crdb_sqlfront::ParseError> for SqlError {
    fn from(error: crdb_sqlfront::ParseError) -> Self {
        let sql = Self::new(SqlState(error.kind.sqlstate()), error.message);
        let sql = sql.with_position(error.pos.known().unwrap_or(0));
        let sql = error.detail.into_iter().fold(sql, Self::with_detail);
        error.hint.into_iter().fold(sql, Self::with_hint)
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl fmt::Debug for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.code, self.message)?;
        match &self.fields {
            Some(fields) => write!(f, " {fields:?}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for SqlError {}
