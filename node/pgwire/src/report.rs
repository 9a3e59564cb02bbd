//! Conversion of errors and notices to the fields of ErrorResponse and NoticeResponse.

use crdb_sql::{Notice, Severity, SqlError, SqlState};

use crate::frame::FrameError;

/// An error that ends the connection.
#[derive(Debug)]
pub(crate) struct Fatal(pub(crate) SqlError);

impl Fatal {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Fatal {
        Fatal(SqlError::new(SqlState(code), message))
    }
}

/// Returns a protocol violation error (08P01).
pub(crate) fn protocol_violation(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState("08P01"), message)
}

/// Replaces NUL bytes, which terminate strings on the wire.
fn replace_nul(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}

/// The fields of an error.
pub(crate) fn error_fields(error: &SqlError, severity: &str) -> Vec<(u8, String)> {
    let more = error.fields();
    let mut fields = vec![
        (b'S', severity.to_owned()),
        (b'V', severity.to_owned()),
        (b'C', error.code.as_str().to_owned()),
        (b'M', replace_nul(&error.message)),
    ];
    let optional = [
        (b'D', more.detail),
        (b'H', more.hint),
        (b'P', more.position.map(|position| position.to_string())),
        (b'W', more.context),
        (b's', more.schema),
        (b't', more.table),
        (b'c', more.column),
        (b'n', more.constraint),
        (b'R', more.routine.map(str::to_owned)),
    ];
    for (code, value) in optional {
        if let Some(value) = value {
            fields.push((code, replace_nul(&value)));
        }
    }
    fields
}

/// The fields of a notice.
pub(crate) fn notice_fields(notice: &Notice) -> Vec<(u8, String)> {
    let severity = match notice.severity {
        Severity::Notice => "NOTICE",
        Severity::Warning => "WARNING",
    };
    let mut fields = vec![
        (b'S', severity.to_owned()),
        (b'V', severity.to_owned()),
        (b'C', notice.code.as_str().to_owned()),
        (b'M', replace_nul(&notice.message)),
    ];
    if let Some(hint) = &notice.hint {
        fields.push((b'H', replace_nul(hint)));
    }
    fields
}

/// Converts a framing error to the error that the client receives.
pub(crate) fn frame_error(error: &FrameError) -> SqlError {
    match error {
        FrameError::TooLong(..) | FrameError::Skipped(..) => SqlError::new(
            SqlState::PROGRAM_LIMIT,
            error.to_string(),
        )
        .with_hint(
            "Use COPY, split the rows over several statements, or send large values as parameters.",
        ),
        FrameError::TooShort(..) | FrameError::UnknownType(_) | FrameError::Malformed(_) => {
            protocol_violation(error.to_string())
        }
    }
}

pub(crate) fn shutting_down() -> Fatal {
    Fatal(
        SqlError::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down")
            .with_hint("Connect to another node."),
    )
}
