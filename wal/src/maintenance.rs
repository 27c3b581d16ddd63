//! Tasks that run now and then: removing old records, compacting, checking and repairing a log.

#[cfg(feature = "compact")]
pub(crate) mod compact;
pub(crate) mod hold;
pub(crate) mod merge;
pub(crate) mod presence;
pub(crate) mod repair;
pub(crate) mod restore;
pub(crate) mod retention;
pub(crate) mod scrub;
pub(crate) mod verify;
