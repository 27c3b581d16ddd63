//! `Participant`. Each write is a transaction that changes the tables of all nodes.

use quorate::NodeId;
use quorate::transactions::{Participant, Resource};

use crate::adapter::{Adapter, Contents, Result, report};
use crate::arguments::Arguments;
use crate::table::{Change, Table};

pub(crate) struct Copies {
    pub(crate) participant: Participant<Table>,
    nodes: Vec<NodeId>,
}

impl Adapter for Copies {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let participant = match arguments.part() {
            Some((host, name)) => Participant::on(host, name).await?,
            None => Participant::start(arguments.config()).await?,
        };
        Ok(Self { participant, nodes: arguments.config().peers.into_keys().collect() })
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        let work = self.nodes.iter().map(|node| (*node, Change::new(key, value)));
        Ok(self.participant.transact(work).await?)
    }

    async fn contents(&self) -> Result<Contents> {
        let incidents = self.participant.incidents().await?;
        if !incidents.is_empty() {
            return Err(format!("transactions need an operator: {incidents:?}").into());
        }
        Ok(self.participant.read(Table::contents).await?)
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        report(words, self.participant.stopped(), async { Ok(self.participant.status()) }).await
    }
}

impl Resource for Table {
    type Work = Change;

    fn prepare(&self, _: &Change, _: &[Change]) -> bool {
        true
    }

    fn commit(&mut self, change: Change) {
        self.change(change);
    }
}
