//! The errors that clients see.

use std::fmt::{self, Display};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// The failure of a statement, or of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Error {
    pub(crate) code: Code,
    pub(crate) message: String,
    /// The character of the query at which psql points, counted from 1.
    pub(crate) position: Option<usize>,
}

/// The conditions of PostgreSQL's appendix A that this server reports.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Code {
    ActiveTransaction,
    AmbiguousColumn,
    AmbiguousFunction,
    AmbiguousParameter,
    BadCopyFormat,
    CannotCoerce,
    CannotChangeParameter,
    Canceled,
    CardinalityViolation,
    /// The only condition after which the server repeats a statement.
    Conflict,
    /// The only condition that ends the connection.
    ConnectionFailure,
    DataCorrupted,
    DatatypeMismatch,
    DatetimeOverflow,
    DependentObjects,
    DivisionByZero,
    DuplicateAlias,
    DuplicateColumn,
    DuplicateDatabase,
    DuplicateObject,
    DuplicatePortal,
    DuplicateStatement,
    DuplicateTable,
    FailedTransaction,
    ForeignKeyViolation,
    Grouping,
    IndeterminateType,
    InsufficientPrivilege,
    InvalidAuthorization,
    InvalidBinary,
    InvalidColumnReference,
    InvalidDatetime,
    InvalidEncoding,
    InvalidForeignKey,
    InvalidLimit,
    InvalidOffset,
    InvalidParameterValue,
    InvalidPower,
    InvalidSavepoint,
    InvalidTableDefinition,
    InvalidText,
    InvalidTimeZone,
    LimitExceeded,
    NoActiveTransaction,
    NotNullViolation,
    Notice,
    ObjectInUse,
    OutOfMemory,
    OutOfRange,
    ProtocolViolation,
    ReadOnlyTransaction,
    SequenceExhausted,
    SnapshotTooOld,
    StringTooLong,
    Syntax,
    TooComplex,
    TooManyColumns,
    /// Nothing was written, so clients may repeat the transaction as after a conflict.
    Unavailable,
    UndefinedColumn,
    UndefinedDatabase,
    UndefinedFunction,
    UndefinedObject,
    UndefinedParameter,
    UndefinedPortal,
    UndefinedStatement,
    UndefinedTable,
    UniqueViolation,
    UnknownOutcome,
    Unsupported,
    WrongObjectType,
    WrongState,
}

impl Error {
    pub(crate) fn unsupported(feature: impl Display) -> Self {
        Code::Unsupported.error(format!("not supported: {feature}"))
    }

    pub(crate) fn corrupted(what: &str) -> Self {
        Code::DataCorrupted.error(format!("a stored {what} cannot be read"))
    }
}

impl Code {
    pub(crate) fn error(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into(), position: None }
    }

    #[expect(clippy::too_many_lines, reason = "one table of all codes")]
    pub(crate) const fn sqlstate(self) -> &'static str {
        match self {
            Self::ActiveTransaction => "25001",
            Self::AmbiguousColumn => "42702",
            Self::AmbiguousFunction => "42725",
            Self::AmbiguousParameter => "42P08",
            Self::BadCopyFormat => "22P04",
            Self::CannotCoerce => "42846",
            Self::CannotChangeParameter => "55P02",
            Self::Canceled => "57014",
            Self::CardinalityViolation => "21000",
            Self::Conflict | Self::Unavailable => "40001",
            Self::ConnectionFailure | Self::ProtocolViolation => "08P01",
            Self::DataCorrupted => "XX001",
            Self::DatatypeMismatch => "42804",
            Self::DatetimeOverflow => "22008",
            Self::DependentObjects => "2BP01",
            Self::DivisionByZero => "22012",
            Self::DuplicateAlias => "42712",
            Self::DuplicateColumn => "42701",
            Self::DuplicateDatabase => "42P04",
            Self::DuplicateObject => "42710",
            Self::DuplicatePortal => "42P03",
            Self::DuplicateStatement => "42P05",
            Self::DuplicateTable => "42P07",
            Self::FailedTransaction => "25P02",
            Self::ForeignKeyViolation => "23503",
            Self::Grouping => "42803",
            Self::IndeterminateType => "42P18",
            Self::InsufficientPrivilege => "42501",
            Self::InvalidAuthorization => "28000",
            Self::InvalidBinary => "22P03",
            Self::InvalidColumnReference => "42P10",
            Self::InvalidDatetime => "22007",
            Self::InvalidEncoding => "22021",
            Self::InvalidForeignKey => "42830",
            Self::InvalidLimit => "2201W",
            Self::InvalidOffset => "2201X",
            Self::InvalidParameterValue => "22023",
            Self::InvalidPower => "2201F",
            Self::InvalidSavepoint => "3B001",
            Self::InvalidTableDefinition => "42P16",
            Self::InvalidText => "22P02",
            Self::InvalidTimeZone => "22009",
            Self::LimitExceeded => "54000",
            Self::NoActiveTransaction => "25P01",
            Self::NotNullViolation => "23502",
            Self::Notice => "00000",
            Self::ObjectInUse => "55006",
            Self::OutOfMemory => "53200",
            Self::OutOfRange => "22003",
            Self::ReadOnlyTransaction => "25006",
            Self::SequenceExhausted => "2200H",
            Self::SnapshotTooOld => "72000",
            Self::StringTooLong => "22001",
            Self::Syntax => "42601",
            Self::TooComplex => "54001",
            Self::TooManyColumns => "54011",
            Self::UndefinedColumn => "42703",
            Self::UndefinedDatabase => "3D000",
            Self::UndefinedFunction => "42883",
            Self::UndefinedObject => "42704",
            Self::UndefinedParameter => "42P02",
            Self::UndefinedPortal => "34000",
            Self::UndefinedStatement => "26000",
            Self::UndefinedTable => "42P01",
            Self::UniqueViolation => "23505",
            Self::UnknownOutcome => "40003",
            Self::Unsupported => "0A000",
            Self::WrongObjectType => "42809",
            Self::WrongState => "55000",
        }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Code::ConnectionFailure.error(error.to_string())
    }
}

impl std::error::Error for Error {}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code.sqlstate(), self.message)
    }
}
