//! The messages of the server.

use bytes::BufMut as _;

use super::{CancelKey, Format, Formats, copy_line};
use crate::error::Error;
use crate::plan::Field;
use crate::value::{DataType, Value};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Response<'a> {
    AuthenticationOk,
    /// Offers version 3.0, and lists the extensions that the server lacks.
    NegotiateProtocolVersion(&'a [&'a str]),
    ParameterStatus {
        name: &'a str,
        value: &'a str,
    },
    BackendKeyData(CancelKey),
    ReadyForQuery(Status),
    ParseComplete,
    BindComplete,
    CloseComplete,
    ParameterDescription(&'a [DataType]),
    RowDescription(&'a [Field], &'a Formats),
    NoData,
    PortalSuspended,
    CommandComplete(&'a str),
    EmptyQuery,
    CopyIn {
        columns: usize,
    },
    CopyOut {
        columns: usize,
    },
    CopyData(&'a [u8]),
    CopyDone,
    Report(Severity, &'a Error),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Status {
    Idle,
    InTransaction,
    Failed,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Severity {
    Notice,
    Warning,
    Error,
    Fatal,
}

impl Response<'_> {
    pub(crate) fn encode(self, output: &mut Vec<u8>) {
        output.push(self.tag());
        let start = begin_length(output);
        match self {
            Self::AuthenticationOk => output.put_u32(0),
            Self::NegotiateProtocolVersion(unknown) => {
                output.put_u32(3 << 16);
                output.put_u32(count(unknown.len()).into());
                for name in unknown {
                    put_text(output, name);
                }
            }
            Self::ParameterStatus { name, value } => {
                put_text(output, name);
                put_text(output, value);
            }
            Self::BackendKeyData(key) => output.extend(key.0),
            Self::ReadyForQuery(Status::Idle) => output.push(b'I'),
            Self::ReadyForQuery(Status::InTransaction) => output.push(b'T'),
            Self::ReadyForQuery(Status::Failed) => output.push(b'E'),
            Self::ParameterDescription(types) => {
                output.put_u16(count(types.len()));
                for data_type in types {
                    output.put_u32(data_type.oid());
                }
            }
            Self::RowDescription(fields, formats) => put_fields(output, fields, formats),
            Self::CommandComplete(tag) => put_text(output, tag),
            Self::CopyData(data) => output.extend(data),
            Self::CopyIn { columns } | Self::CopyOut { columns } => {
                // The data and each column have the format 0, which is text.
                output.push(0);
                output.put_u16(count(columns));
                output.put_bytes(0, 2 * columns);
            }
            Self::Report(severity, error) => put_report(output, severity, error),
            Self::ParseComplete | Self::BindComplete | Self::CloseComplete => {}
            Self::NoData | Self::PortalSuspended | Self::EmptyQuery | Self::CopyDone => {}
        }
        end_length(output, start, start);
    }

    const fn tag(self) -> u8 {
        match self {
            Self::AuthenticationOk => b'R',
            Self::NegotiateProtocolVersion(_) => b'v',
            Self::ParameterStatus { .. } => b'S',
            Self::BackendKeyData(_) => b'K',
            Self::ReadyForQuery(_) => b'Z',
            Self::ParseComplete => b'1',
            Self::BindComplete => b'2',
            Self::CloseComplete => b'3',
            Self::ParameterDescription(_) => b't',
            Self::RowDescription(..) => b'T',
            Self::NoData => b'n',
            Self::PortalSuspended => b's',
            Self::CommandComplete(_) => b'C',
            Self::EmptyQuery => b'I',
            Self::CopyIn { .. } => b'G',
            Self::CopyOut { .. } => b'H',
            Self::CopyData(_) => b'd',
            Self::CopyDone => b'c',
            Self::Report(Severity::Notice | Severity::Warning, _) => b'N',
            Self::Report(Severity::Error | Severity::Fatal, _) => b'E',
        }
    }
}

/// Appends the values of `row` for which there are `fields`.
pub(crate) fn data_row(output: &mut Vec<u8>, row: &[Value], fields: &[Field], formats: &Formats) {
    if let Some(format) = &formats.copy {
        return Response::CopyData(&copy_line(row, fields, format)).encode(output);
    }

    output.push(b'D');
    let start = begin_length(output);
    output.put_u16(count(fields.len()));
    for (index, (value, field)) in row.iter().zip(fields).enumerate() {
        if value.is_null() {
            output.put_i32(-1);
            continue;
        }
        let value_start = begin_length(output);
        match formats.of(index) {
            Format::Text => output.extend(value.to_text(field.data_type).as_bytes()),
            Format::Binary => value.write_binary(field.data_type, output),
        }
        end_length(output, value_start, value_start + 4);
    }
    end_length(output, start, start);
}

/// Returns the bytes after the first of some encoded messages.
pub(crate) fn split_message(messages: &[u8]) -> Option<&[u8]> {
    let length = u32::from_be_bytes(*messages.get(1..)?.first_chunk()?);
    messages.get(1 + length as usize..)
}

fn put_fields(output: &mut Vec<u8>, fields: &[Field], formats: &Formats) {
    output.put_u16(count(fields.len()));
    for (index, Field { name, data_type }) in fields.iter().enumerate() {
        put_text(output, name);
        // Without a catalog, there is no number for the table or the column.
        output.put_bytes(0, 6);
        output.put_u32(data_type.oid());
        output.put_i16(data_type.width().map_or(-1, i16::from));
        output.put_i32(data_type.modifier().map_or(-1, |modifier| modifier.cast_signed() + 4));
        output.put_u16((formats.of(index) == Format::Binary).into());
    }
}

fn put_report(output: &mut Vec<u8>, severity: Severity, error: &Error) {
    let severity = match severity {
        Severity::Notice => "NOTICE",
        Severity::Warning => "WARNING",
        Severity::Error => "ERROR",
        Severity::Fatal => "FATAL",
    };
    // A message may quote a long value, or a key with zero bytes.
    let characters = error.message.chars().filter(|it| *it != '\0');
    let message: String = characters.take(MESSAGE_CHARACTERS_MAX).collect();
    let code = error.code.sqlstate();
    for (tag, text) in [(b'S', severity), (b'V', severity), (b'C', code), (b'M', &message)] {
        output.push(tag);
        put_text(output, text);
    }
    if let Some(position) = error.position {
        output.push(b'P');
        put_text(output, &position.to_string());
    }
    output.push(0);
}

fn put_text(output: &mut Vec<u8>, text: &str) {
    output.extend(text.as_bytes());
    output.push(0);
}

fn begin_length(output: &mut Vec<u8>) -> usize {
    output.put_u32(0);
    output.len() - 4
}

/// Writes the number of bytes since `first` at the place that [`begin_length`] has returned.
fn end_length(output: &mut [u8], place: usize, first: usize) {
    let length = u32::try_from(output.len() - first).expect("1,664 values of 1 MB have 32 bits");
    output[place..place + 4].copy_from_slice(&length.to_be_bytes());
}

fn count(items: usize) -> u16 {
    u16::try_from(items).expect("columns and parameters have lower limits")
}

const MESSAGE_CHARACTERS_MAX: usize = 1000;
