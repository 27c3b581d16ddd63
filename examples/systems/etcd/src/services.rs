//! The methods of etcd, as commands and reads of the store.

pub(crate) mod alarms;
pub(crate) mod elections;
pub(crate) mod kv;
pub(crate) mod leases;
pub(crate) mod locks;
pub(crate) mod maintenance;
pub(crate) mod members;
pub(crate) mod pages;
pub(crate) mod range;
pub(crate) mod renewals;
pub(crate) mod snapshot;
pub(crate) mod txn;
pub(crate) mod watch;
