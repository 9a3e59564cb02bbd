//! Encoding of server messages into a connection's output buffer.

use bytes::{BufMut, BytesMut};
use crdb_sql::{Column, Datum, FormatSettings, SqlType};
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    BindComplete, CloseComplete, ParseComplete, PortalSuspended,
};
use pgwire::messages::response::{
    EmptyQueryResponse, ErrorResponse, NoticeResponse, ReadyForQuery, TransactionStatus,
};
use pgwire::messages::startup::{
    Authentication, BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey,
};

/// The format of each result column: text or binary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Formats {
    /// All columns as text.
    #[default]
    Text,
    /// All columns in binary.
    Binary,
    /// One flag per column, true for binary.
    Each(Vec<bool>),
}

impl Formats {
    /// Whether a column is sent in binary.
    pub(crate) fn is_binary(&self, column: usize) -> bool {
        match self {
            Formats::Text => false,
            Formats::Binary => true,
            Formats::Each(each) => each.get(column).copied().unwrap_or(false),
        }
    }
}

/// The error for a response that exceeds the protocol's size fields.
#[derive(Debug, thiserror::Error)]
#[error("a response is too large for the protocol: {0}")]
pub(crate) struct TooLarge(String);

/// The output buffer of a connection.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pub(crate) buffer: BytesMut,
    /// The first encoding error.
    failed: Option<TooLarge>,
    text: String,
    binary: Vec<u8>,
}

impl Output {
    /// Fails if a response could not be encoded.
    pub(crate) fn check(&mut self) -> Result<(), TooLarge> {
        self.failed.take().map_or(Ok(()), Err)
    }

    fn put(&mut self, message: &impl pgwire::messages::Message) {
        let before = self.buffer.len();
        if let Err(error) = message.encode(&mut self.buffer) {
            self.buffer.truncate(before);
            self.failed.get_or_insert(TooLarge(error.to_string()));
        }
    }

    pub(crate) fn negotiate(&mut self, minor: u16, refused: Vec<String>) {
        let version = 3 << 16 | i32::from(minor);
        self.put(&NegotiateProtocolVersion::new(version, refused));
    }

    pub(crate) fn authentication(&mut self, message: &Authentication) {
        self.put(message);
    }

    pub(crate) fn parameter(&mut self, name: &str, value: &str) {
        self.put(&ParameterStatus::new(name.to_owned(), value.to_owned()));
    }

    pub(crate) fn backend_key_data(&mut self, pid: i32, key: SecretKey) {
        self.put(&BackendKeyData::new(pid, key));
    }

    pub(crate) fn ready_for_query(&mut self, status: crdb_sql::TransactionStatus) {
        self.put(&ReadyForQuery::new(match status {
            crdb_sql::TransactionStatus::Idle => TransactionStatus::Idle,
            crdb_sql::TransactionStatus::Open => TransactionStatus::Transaction,
            crdb_sql::TransactionStatus::Failed => TransactionStatus::Error,
        }));
    }

    pub(crate) fn error(&mut self, fields: Vec<(u8, String)>) {
        self.put(&ErrorResponse::new(fields));
    }

    pub(crate) fn notice(&mut self, fields: Vec<(u8, String)>) {
        self.put(&NoticeResponse::new(fields));
    }

    pub(crate) fn command_complete(&mut self, tag: &str) {
        let start = self.begin(b'C');
        self.put_text(tag);
        self.end(start, true, "a command tag");
    }

    /// Appends CopyInResponse, for data with `columns` columns.
    pub(crate) fn copy_in(&mut self, columns: usize, is_binary: bool) {
        self.copy_response(b'G', columns, is_binary);
    }

    /// Appends CopyOutResponse, for data with `columns` columns.
    pub(crate) fn copy_out(&mut self, columns: usize, is_binary: bool) {
        self.copy_response(b'H', columns, is_binary);
    }

    fn copy_response(&mut self, kind: u8, columns: usize, is_binary: bool) {
        let Ok(count) = i16::try_from(columns) else {
            self.failed.get_or_insert(TooLarge(format!("{columns} columns")));
            return;
        };
        self.buffer.put_u8(kind);
        self.buffer.put_i32(4 + 1 + 2 + 2 * i32::from(count));
        self.buffer.put_u8(is_binary.into());
        self.buffer.put_i16(count);
        (0..columns).for_each(|_| self.buffer.put_i16(is_binary.into()));
    }

    pub(crate) fn copy_data(&mut self, line: &[u8]) {
        match i32::try_from(line.len() + 4) {
            Ok(length) => {
                self.buffer.put_u8(b'd');
                self.buffer.put_i32(length);
                self.buffer.put_slice(line);
            }
            Err(_) => drop(self.failed.get_or_insert(TooLarge("a line of COPY".to_owned()))),
        }
    }

    pub(crate) fn copy_done(&mut self) {
        self.buffer.put_u8(b'c');
        self.buffer.put_i32(4);
    }

    pub(crate) fn empty_query(&mut self) {
        self.put(&EmptyQueryResponse::new());
    }

    pub(crate) fn parse_complete(&mut self) {
        self.put(&ParseComplete::new());
    }

    pub(crate) fn bind_complete(&mut self) {
        self.put(&BindComplete::new());
    }

    pub(crate) fn close_complete(&mut self) {
        self.put(&CloseComplete::new());
    }

    pub(crate) fn portal_suspended(&mut self) {
        self.put(&PortalSuspended::new());
    }

    pub(crate) fn no_data(&mut self) {
        self.put(&NoData::new());
    }

    pub(crate) fn parameter_types(&mut self, oids: Vec<u32>) {
        self.put(&ParameterDescription::new(oids));
    }

    pub(crate) fn row_description(&mut self, columns: &[Column], formats: &Formats) {
        let start = self.begin(b'T');
        self.buffer.put_u16(u16::try_from(columns.len()).unwrap_or(u16::MAX));
        for (at, column) in columns.iter().enumerate() {
            self.put_text(&column.name);
            self.buffer.put_u32(column.table_oid);
            self.buffer.put_i16(column.attribute);
            self.buffer.put_u32(column.ty.oid());
            self.buffer.put_i16(column.ty.typlen());
            // The type modifier of a record has a meaning only to the analyzer.
            let is_record = column.ty == SqlType::Record;
            self.buffer.put_i32(if is_record { -1 } else { column.typmod });
            self.buffer.put_i16(formats.is_binary(at).into());
        }
        self.end(start, u16::try_from(columns.len()).is_ok(), "a row description");
    }

    /// Encodes a DataRow directly into the buffer.
    pub(crate) fn row(
        &mut self,
        columns: &[Column],
        row: &[Datum],
        formats: &Formats,
        settings: &FormatSettings,
    ) {
        let start = self.begin(b'D');
        self.buffer.put_u16(u16::try_from(row.len()).unwrap_or(u16::MAX));
        let mut fits = u16::try_from(row.len()).is_ok() && row.len() == columns.len();
        for (at, (datum, column)) in row.iter().zip(columns).enumerate() {
            if datum.is_null() {
                self.buffer.put_i32(-1);
                continue;
            }
            let bytes: &[u8] = if formats.is_binary(at) {
                self.binary.clear();
                datum.encode_binary(column.ty, settings, &mut self.binary);
                &self.binary
            } else {
                self.text.clear();
                datum.encode_text(column.ty, settings, &mut self.text);
                self.text.as_bytes()
            };
            match i32::try_from(bytes.len()) {
                Ok(length) => self.buffer.put_i32(length),
                Err(_) => fits = false,
            }
            self.buffer.put_slice(bytes);
        }
        self.end(start, fits, "a row");
    }

    /// Begins a message that most statements send. These are encoded in place, whereas the library
    /// needs owned copies of their fields. Returns the offset for [`Self::end`].
    fn begin(&mut self, kind: u8) -> usize {
        let start = self.buffer.len();
        self.buffer.put_slice(&[kind, 0, 0, 0, 0]);
        start
    }

    fn put_text(&mut self, text: &str) {
        self.buffer.put_slice(text.as_bytes());
        self.buffer.put_u8(0);
    }

    /// Fills in the length of the message at `start`, or removes it unless it and its fields fit.
    fn end(&mut self, start: usize, fits: bool, what: &str) {
        match i32::try_from(self.buffer.len() - start - 1) {
            Ok(length) if fits => {
                if let Some(place) = self.buffer.get_mut(start + 1..start + 5) {
                    place.copy_from_slice(&length.to_be_bytes());
                }
            }
            _ => {
                self.buffer.truncate(start);
                self.failed.get_or_insert(TooLarge(what.to_owned()));
            }
        }
    }
}
