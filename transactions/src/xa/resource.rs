//! The interface of a database, or of any other store that can prepare.

use bytes::Bytes;

use super::Xid;

/// A store that can promise a commit, and keep that promise across its own crashes.
///
/// Calls run concurrently, and must not block their thread. Their futures are dropped after a
/// timeout. An error means that the effect is unknown. The coordinator prepares a branch at most
/// once, and repeats the other calls until they succeed.
///
/// Open work may wait for the locks of a prepared branch. `commit` and `abort` must therefore not
/// wait for anything that open work holds, such as the connections of its pool.
#[doc(alias("XAResource", "resource manager"))]
pub trait Resource: Clone + Send + Sync + 'static {
    /// Changes that are not prepared yet, such as an open transaction. A drop must discard them.
    type Work: Send + 'static;

    /// Returns the name of this resource in the log: 1 to 64 bytes, and the same at each start.
    fn name(&self) -> &str;

    /// Makes `work` durable under `xid`, and keeps its locks. An error aborts the transaction.
    fn prepare(
        &self,
        xid: Xid,
        work: Self::Work,
    ) -> impl Future<Output = Result<(), BoxError>> + Send;

    /// Commits a prepared branch durably. Returns `false` if none has this id.
    fn commit(&self, xid: Xid) -> impl Future<Output = Result<bool, BoxError>> + Send;

    /// Rolls a prepared branch back durably. Returns `false` if none has this id.
    fn abort(&self, xid: Xid) -> impl Future<Output = Result<bool, BoxError>> + Send;

    /// Lists the prepared branches of all coordinators.
    #[doc(alias = "recover")]
    fn prepared(&self) -> impl Future<Output = Result<Vec<Xid>, BoxError>> + Send;

    /// Returns up to 1,024 bytes by which [`state`](Self::state) finds `work` again: the identity
    /// of the store, and its own id of the transaction. They are logged before the prepare. An
    /// error aborts the transaction. The default is empty.
    fn receipt(
        &self,
        work: &mut Self::Work,
    ) -> impl Future<Output = Result<Bytes, BoxError>> + Send {
        _ = work;
        async { Ok(Bytes::new()) }
    }

    /// Returns the state of the work with this receipt. Must fail for the receipt of another store.
    ///
    /// The default is `Unknown`, which suffices for all crashes and lost answers. Other answers
    /// expose a rollback by hand, a wrong address, and an [old copy](super#old-copies) of the log.
    fn state(&self, receipt: &[u8]) -> impl Future<Output = Result<BranchState, BoxError>> + Send {
        _ = receipt;
        async { Ok(BranchState::Unknown) }
    }
}

/// The answer of [`Resource::state`]. The coordinator takes `Committed` and `Aborted` as proof.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum BranchState {
    /// The work is open or prepared.
    Pending,
    /// The work is committed.
    Committed,
    /// The work is rolled back, and can no longer be prepared.
    Aborted,
    /// The store cannot tell.
    Unknown,
}

/// Any error of a resource. `?` converts to it.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
