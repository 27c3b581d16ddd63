//! How a process reaches the store: by its own node, or by calls to the members.

use crate::Node;
use crate::coordination::cut_off::CutOff;
use crate::coordination::expiry::SharedAges;
use crate::coordination::waiters::Waiters;
use crate::coordination::{Applied, Command, Failed, Store};

/// The way to the store. Cheap to clone.
#[derive(Clone)]
pub(crate) enum Link {
    Member(Member),
    Remote(crate::Client<Store>),
}

/// The node of this process, and the callers that wait for its copy of the store.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) node: Node<Store>,
    pub(crate) waiters: Waiters,
    pub(crate) cut_off: CutOff,
    pub(crate) ages: SharedAges,
}

impl Link {
    pub(crate) async fn write(&self, command: Command) -> Result<Applied, Failed> {
        match self {
            Self::Member(member) => Ok(member.node.write(command).await??),
            Self::Remote(client) => Ok(client.write(command).await??),
        }
    }
}
