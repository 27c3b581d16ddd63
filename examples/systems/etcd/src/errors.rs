//! The codes and texts of etcd's errors. The Go client compares the texts literally.

use quorate::coordination::{Failed, Refused};
use quorate::quorate_consensus::raft::ChangeError;
use quorate::{ReadError, WriteError};
use tonic::{Code, Status};

pub(crate) type Result<T> = std::result::Result<T, Status>;

/// An error that etcd has too.
#[derive(Clone, Copy)]
pub(crate) struct Known {
    code: Code,
    text: &'static str,
}

impl From<Known> for Status {
    fn from(known: Known) -> Self {
        Self::new(known.code, format!("etcdserver: {}", known.text))
    }
}

/// Returns the error for a feature of etcd that this server lacks.
pub(crate) fn unsupported(feature: &str) -> Status {
    Status::unimplemented(format!("mini-etcd does not support {feature}"))
}

/// Translates an error of the crates.
pub(crate) fn status_of(error: impl Into<Failed>) -> Status {
    let known = match error.into() {
        Failed::Refused(refused) => match refused {
            Refused::EmptyKey => EMPTY_KEY,
            Refused::NoKey => KEY_NOT_FOUND,
            Refused::Twice(_) => DUPLICATE_KEY,
            Refused::Compacted { .. } => COMPACTED,
            Refused::Future { .. } => FUTURE_REVISION,
            Refused::NoLease(_) => LEASE_NOT_FOUND,
            Refused::LeaseExists(_) => LEASE_EXISTS,
            Refused::NoSpace { .. } => NO_SPACE,
            Refused::TooManyRanges { .. } | Refused::TooManyNested { .. } => TOO_MANY_OPERATIONS,
            Refused::TooLarge { max } => {
                let text = format!("mini-etcd: a write returns over {max} bytes: split it");
                return Status::resource_exhausted(text);
            }
            other => return Status::resource_exhausted(format!("mini-etcd: {other}")),
        },
        Failed::Write(error) => match error {
            WriteError::Unknown => TIMED_OUT,
            WriteError::NoLeader => NO_LEADER,
            WriteError::Full { .. } => TOO_MANY_REQUESTS,
            WriteError::Stopped => STOPPED,
            WriteError::TooLarge { .. } => TOO_LARGE,
            WriteError::DiskFull => NO_SPACE,
            WriteError::Address { .. } => INVALID_URLS,
            WriteError::NoMajority { .. } => UNHEALTHY,
            WriteError::Members(ChangeError::Unknown(_)) => MEMBER_NOT_FOUND,
            WriteError::Members(ChangeError::LastVoter) => TOO_FEW_MEMBERS,
            other => return Status::unavailable(format!("mini-etcd: {other}")),
        },
        Failed::Read(ReadError::NoLeader | ReadError::TooOld { .. }) => NO_LEADER,
        Failed::Read(ReadError::Full { .. }) => TOO_MANY_REQUESTS,
        Failed::Read(ReadError::Stopped) => STOPPED,
        other => return Status::unknown(format!("mini-etcd: {other}")),
    };
    known.into()
}

const fn known(code: Code, text: &'static str) -> Known {
    Known { code, text }
}

pub(crate) const EMPTY_KEY: Known = known(Code::InvalidArgument, "key is not provided");
pub(crate) const KEY_NOT_FOUND: Known = known(Code::InvalidArgument, "key not found");
pub(crate) const VALUE_PROVIDED: Known = known(Code::InvalidArgument, "value is provided");
pub(crate) const LEASE_PROVIDED: Known = known(Code::InvalidArgument, "lease is provided");
pub(crate) const DUPLICATE_KEY: Known =
    known(Code::InvalidArgument, "duplicate key given in txn request");
pub(crate) const TOO_MANY_OPERATIONS: Known =
    known(Code::InvalidArgument, "too many operations in txn request");
pub(crate) const TOO_LARGE: Known = known(Code::InvalidArgument, "request is too large");
pub(crate) const INVALID_SORT: Known = known(Code::InvalidArgument, "invalid sort option");
pub(crate) const INVALID_URLS: Known =
    known(Code::InvalidArgument, "given member URLs are invalid");

pub(crate) const COMPACTED: Known =
    known(Code::OutOfRange, "mvcc: required revision has been compacted");
pub(crate) const FUTURE_REVISION: Known =
    known(Code::OutOfRange, "mvcc: required revision is a future revision");
pub(crate) const TTL_TOO_LARGE: Known = known(Code::OutOfRange, "too large lease TTL");

pub(crate) const LEASE_NOT_FOUND: Known = known(Code::NotFound, "requested lease not found");
pub(crate) const MEMBER_NOT_FOUND: Known = known(Code::NotFound, "member not found");

pub(crate) const NO_SPACE: Known = known(Code::ResourceExhausted, "mvcc: database space exceeded");
pub(crate) const TOO_MANY_REQUESTS: Known = known(Code::ResourceExhausted, "too many requests");

pub(crate) const LEASE_EXISTS: Known = known(Code::FailedPrecondition, "lease already exists");
pub(crate) const PEER_EXISTS: Known = known(Code::FailedPrecondition, "Peer URLs already exists");
pub(crate) const TOO_FEW_MEMBERS: Known =
    known(Code::FailedPrecondition, "re-configuration failed due to not enough started members");
pub(crate) const NOT_A_LEARNER: Known =
    known(Code::FailedPrecondition, "can only promote a learner member");
pub(crate) const LEARNER_BEHIND: Known = known(
    Code::FailedPrecondition,
    "can only promote a learner member which is in sync with leader",
);
pub(crate) const TOO_MANY_LEARNERS: Known =
    known(Code::FailedPrecondition, "too many learner members in cluster");
pub(crate) const NOT_LEADER: Known = known(Code::FailedPrecondition, "not leader");
pub(crate) const BAD_TRANSFEREE: Known = known(Code::FailedPrecondition, "bad leader transferee");
pub(crate) const AUTH_NOT_ENABLED: Known =
    known(Code::FailedPrecondition, "authentication is not enabled");

pub(crate) const NO_LEADER: Known = known(Code::Unavailable, "no leader");
pub(crate) const TIMED_OUT: Known = known(Code::Unavailable, "request timed out");
pub(crate) const STOPPED: Known = known(Code::Unavailable, "server stopped");
pub(crate) const UNHEALTHY: Known = known(Code::Unavailable, "unhealthy cluster");
