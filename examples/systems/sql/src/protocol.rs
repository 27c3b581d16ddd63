//! Version 3.0 of PostgreSQL's protocol, as chapter 55 of its manual describes it.

mod copy_line;
mod copy_text;
mod request;
mod response;
mod startup;

pub(crate) use self::copy_line::copy_line;
pub(crate) use self::copy_text::CopyText;
pub(crate) use self::request::{Bind, Format, Formats, Request, Subject};
pub(crate) use self::response::{Response, Severity, Status, data_row, split_message};
pub(crate) use self::startup::{CancelKey, Startup};
