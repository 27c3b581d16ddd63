//! Work and resources without their types, so that a transaction can span different stores.

use std::fmt;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt as _};

use super::protocol::{Call, Verb};
use super::{BoxError, BranchState, Resource, Xid};
use crate::Decision;

/// The part of a transaction in one resource. Dropping it discards the work.
#[must_use = "pass it to `Coordinator::commit`"]
pub struct Branch {
    pub(super) resource: String,
    pub(super) work: Box<dyn AnyWork>,
}

impl Branch {
    /// Joins `work` with its `resource`, which must be in the `Config` of the coordinator.
    pub fn new<R: Resource>(resource: &R, work: R::Work) -> Self {
        let work = Box::new(TypedWork { resource: resource.clone(), work });
        Self { resource: resource.name().to_owned(), work }
    }
}

impl fmt::Debug for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Branch").field("resource", &self.resource).finish_non_exhaustive()
    }
}

pub(super) trait AnyWork: Send {
    fn receipt(&mut self) -> BoxFuture<'_, Result<Bytes, BoxError>>;
    fn prepare(self: Box<Self>, xid: Xid) -> BoxFuture<'static, Result<(), BoxError>>;
}

struct TypedWork<R: Resource> {
    resource: R,
    work: R::Work,
}

impl<R: Resource> AnyWork for TypedWork<R> {
    fn receipt(&mut self) -> BoxFuture<'_, Result<Bytes, BoxError>> {
        async { self.resource.receipt(&mut self.work).await }.boxed()
    }

    fn prepare(self: Box<Self>, xid: Xid) -> BoxFuture<'static, Result<(), BoxError>> {
        async move { self.resource.prepare(xid, self.work).await }.boxed()
    }
}

pub(super) trait AnyResource: Send + Sync {
    fn name(&self) -> &str;
    fn scan(&self) -> BoxFuture<'_, Result<Vec<Xid>, BoxError>>;
    /// Carries out any call but a prepare.
    fn call<'a>(&'a self, call: &'a Call) -> BoxFuture<'a, Result<BranchState, BoxError>>;
}

impl<R: Resource> AnyResource for R {
    fn name(&self) -> &str {
        Resource::name(self)
    }

    fn scan(&self) -> BoxFuture<'_, Result<Vec<Xid>, BoxError>> {
        Box::pin(async {
            // Within the future, a panic of the user's code is caught.
            let listed = self.prepared();
            listed.await
        })
    }

    fn call<'a>(&'a self, call: &'a Call) -> BoxFuture<'a, Result<BranchState, BoxError>> {
        Box::pin(async move {
            if let Verb::Finish(decision) | Verb::Sweep(decision) = call.verb {
                let state = match decision {
                    Decision::Commit => {
                        self.commit(call.xid).await?.then_some(BranchState::Committed)
                    }
                    Decision::Abort => self.abort(call.xid).await?.then_some(BranchState::Aborted),
                };
                if let Some(state) = state {
                    return Ok(state);
                }
            }
            match call.verb {
                Verb::Sweep(_) => Ok(BranchState::Unknown),
                _ => self.state(&call.receipt).await,
            }
        })
    }
}

impl fmt::Debug for dyn AnyResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
