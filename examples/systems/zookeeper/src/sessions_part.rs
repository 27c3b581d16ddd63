//! Shows operators whether a member accepts sessions, which takes more than a working Raft node.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate::host::{Operable, PartStatus};

use crate::member::Member;

pub(crate) struct SessionsPart(pub(crate) Arc<Member>);

impl Operable for SessionsPart {
    fn status(&self, mut status: PartStatus) -> BoxFuture<'_, PartStatus> {
        let Self(member) = self;
        status.summary = format!("serves clients at {}", member.address);
        if let Some(obstacle) = member.obstacle() {
            status.set_unready(obstacle);
        }
        ready(status).boxed()
    }

    /// The sessions are stored in the tree.
    fn has_data(&self) -> bool {
        false
    }
}
