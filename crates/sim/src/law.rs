//! Laws that must hold during every run.

use std::any::Any;
use std::fmt;

use quorate_core::NodeId;

use crate::client::{OpId, Reply};
use crate::system::{DeliveryOf, EventOf, MessageOf, Node, Nodes, System};

/// A safety property of a system, with the state that is needed to check it.
///
/// A law observes all nodes and clients. It may therefore keep information that no node has, such
/// as all acknowledged writes, or the leader of each term. A [`Suite`](crate::Suite) starts each
/// run with a clone of the law.
///
/// The default implementations of all methods accept everything.
pub trait Law<S: System>: Any {
    /// Returns the name of the law. Failures with equal names are reported as one, so it must not
    /// depend on the run. A law with several rules may return the name of the one that is broken.
    fn name(&self) -> &'static str;

    /// Called after `node` was started.
    fn booted(&mut self, node: &Node<S>) {
        _ = node;
    }

    /// Called when the disk of `node` was replaced by an [old copy](crate::FaultKind::Restore).
    #[doc(hidden)]
    fn restored(&mut self, node: NodeId) {
        _ = node;
    }

    /// Returns whether the law still holds after an old copy has taken part without a witness.
    #[doc(hidden)]
    fn survives_forks(&self) -> bool {
        false
    }

    /// Called when a client starts `operation`.
    fn invoked(&mut self, id: OpId, operation: &S::Operation) {
        _ = (id, operation);
    }

    /// Called when a client learns the result of an operation.
    ///
    /// # Errors
    ///
    /// How the result breaks the law.
    fn completed(
        &mut self,
        id: OpId,
        operation: &S::Operation,
        outcome: &Reply<S::Return>,
    ) -> Result<(), String> {
        _ = (id, operation, outcome);
        Ok(())
    }

    /// Called for each message that `node` sends, before the link decides about it.
    ///
    /// # Errors
    ///
    /// How the message breaks the law.
    fn sent(
        &mut self,
        node: &Node<S>,
        to: NodeId,
        message: &MessageOf<S::Core>,
    ) -> Result<(), String> {
        _ = (node, to, message);
        Ok(())
    }

    /// Called for each delivery of `node`, before the application applies it.
    ///
    /// # Errors
    ///
    /// How the delivery breaks the law.
    fn delivered(&mut self, node: &Node<S>, delivery: &DeliveryOf<S::Core>) -> Result<(), String> {
        _ = (node, delivery);
        Ok(())
    }

    /// Called for each event that `node` reports.
    ///
    /// # Errors
    ///
    /// How the event breaks the law.
    fn told(&mut self, node: &Node<S>, event: &EventOf<S::Core>) -> Result<(), String> {
        _ = (node, event);
        Ok(())
    }

    /// Called after each event at the node `changed`, once its outputs are carried out.
    ///
    /// # Errors
    ///
    /// How the state of the nodes breaks the law.
    fn check(&mut self, nodes: &Nodes<S>, changed: &Node<S>) -> Result<(), String> {
        _ = (nodes, changed);
        Ok(())
    }

    /// Returns the situations that occurred so far, for
    /// [`Suite::must_see`](crate::Suite::must_see).
    fn seen(&self) -> Vec<&'static str> {
        Vec::new()
    }
}

/// The law that ended a run.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Broken {
    pub(crate) kind: ViolationKind,
    pub(crate) law: String,
    pub(crate) why: String,
}

impl Broken {
    pub(crate) fn new(kind: ViolationKind, law: impl Into<String>, why: impl Into<String>) -> Self {
        Self { kind, law: law.into(), why: why.into() }
    }

    pub(crate) fn law(name: &'static str, why: String) -> Self {
        Self { kind: ViolationKind::Law, law: name.to_owned(), why }
    }
}

/// The kind of a broken law.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum ViolationKind {
    /// A [`Law`] of the test.
    Law,
    /// A panic.
    Panic,
    /// The contract of [`Protocol`](quorate_core::Protocol).
    Contract,
    /// A node caused too many events at one instant.
    Livelock,
    /// A node could not start, although its disk was not damaged.
    Start,
    /// Clients made no progress after the faults ended.
    Progress,
    /// The nodes did not agree after the faults ended.
    Convergence,
    /// A judge rejected the history.
    Judge,
}

impl fmt::Display for ViolationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Law => "law",
            Self::Panic => "panic",
            Self::Contract => "contract",
            Self::Livelock => "livelock",
            Self::Start => "start",
            Self::Progress => "progress",
            Self::Convergence => "convergence",
            Self::Judge => "judge",
        })
    }
}
