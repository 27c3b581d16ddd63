//! The four parts, each as a collection of writes.

use quorate::consensus::Register;
use quorate::crdt::Replicated;
use quorate::host::BoxError;
use quorate::transactions::{Participant, Resource};
use quorate::{Host, Node, NodeId, StateMachine};
use quorate_crdt::OrSet;
use serde::{Deserialize, Serialize};

use super::ledger::Write;

#[derive(Clone)]
pub(super) enum Handle {
    List(Node<Writes>),
    Set(Replicated),
    Register(Register<Vec<Write>>),
    Bank(Participant<Writes>),
}

#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Writes(Vec<Write>);

impl Handle {
    pub(super) async fn open(host: &Host, part: &str) -> Result<Self, BoxError> {
        Ok(match part {
            "list" => Self::List(Node::on(host, part).await?),
            "set" => Self::Set(Replicated::on(host, part).await?),
            "register" => Self::Register(Register::on(host, part).await?),
            _ => Self::Bank(Participant::on(host, part).await?),
        })
    }

    /// Returns the position of the write, if the part has an order.
    pub(super) async fn write(&self, write: Write) -> Result<Option<usize>, BoxError> {
        match self {
            Self::List(node) => Ok(Some(node.write(write).await?)),
            Self::Set(node) => {
                node.value::<OrSet<Write>>("set").write(move |set| set.add(write)).await?;
                node.flush().await?;
                Ok(None)
            }
            Self::Register(register) => {
                let found = register.read().await?;
                let mut writes = found.value.unwrap_or_default();
                let position = writes.len();
                writes.push(write);
                register.compare_and_set(found.version, writes).await?;
                Ok(Some(position))
            }
            Self::Bank(bank) => {
                bank.transact(write.accounts().map(|host| (NodeId(host), write))).await?;
                Ok(None)
            }
        }
    }

    pub(super) async fn read(&self) -> Result<Vec<Write>, BoxError> {
        Ok(match self {
            Self::List(node) => node.read(|writes| writes.0.clone()).await?,
            Self::Set(node) => {
                let set = node.value::<OrSet<Write>>("set");
                set.read(|set| set.iter().copied().collect()).await?
            }
            Self::Register(register) => register.read().await?.value.unwrap_or_default(),
            Self::Bank(bank) => bank.read(|writes| writes.0.clone()).await?,
        })
    }
}

impl StateMachine for Writes {
    type Command = Write;
    type Answer = usize;

    fn apply(&mut self, write: Write) -> usize {
        self.0.push(write);
        self.0.len() - 1
    }
}

impl Resource for Writes {
    type Work = Write;

    fn prepare(&self, _: &Write, _: &[Write]) -> bool {
        true
    }

    fn commit(&mut self, write: Write) {
        self.0.push(write);
    }
}
