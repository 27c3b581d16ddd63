//! Both sides of a join: the new node applies, and a member has the cluster admit it.

use quorate_systems::Failure;
use tokio::time::sleep;

use super::{Node, RETRY_PAUSE, list};
use crate::call::{Call, Miss, Outcome};
use crate::error::{Error, Result};
use crate::metadata::{Applicant, Metadata, Phase};

impl Node {
    /// Returns once this node is in the ring. Fails if waiting cannot help.
    pub(super) async fn join(&self) -> Result<(), Failure> {
        for attempt in 0.. {
            let metadata = self.metadata()?;
            let obstacle = match metadata.phase(self.id) {
                _ if metadata.is_gone(self.id) => "this node was removed".to_owned(),
                Some(Phase::Joining) => self.describe_move(&metadata).unwrap_or_default(),
                Some(_) => break,
                None => match self.apply(&metadata, attempt).await {
                    Ok(()) => "fetching the ring".to_owned(),
                    Err(Miss::Refused(Error::Invalid(refusal))) => return Err(refusal.into()),
                    Err(Miss::Refused(error)) => error.to_string(),
                    Err(_) => format!("no member answers: {PORTS}"),
                },
            };
            self.set_obstacle(format!("joining: {obstacle}"));
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    pub(super) async fn sponsor(&self, applicant: &Applicant) -> Result<()> {
        self.amend(|metadata| {
            let is_member = metadata.members.contains_key(&applicant.id);
            let down = self.down_members(metadata);
            self.admit(metadata, applicant)?;

            // Requests would need the new node, which cannot copy its share before all are up.
            if !is_member && applicant.replaces.is_none() && !down.is_empty() {
                let remedy = "start them, or run `removenode`";
                return Err(Error::Overloaded(format!("{} must be up: {remedy}", list(down))));
            }
            if !self.is_heard(applicant.id) {
                let address = &applicant.addresses.peers;
                return Err(Error::Overloaded(format!("{address} cannot be reached: {PORTS}")));
            }
            Ok(())
        })
        .await
    }

    pub(super) fn admit(&self, metadata: &mut Metadata, applicant: &Applicant) -> Result<()> {
        if let Some(removal) = applicant.replaces
            && !metadata.members.contains_key(&applicant.id)
        {
            self.check_removal(metadata, removal)?;
        }
        metadata.admit(applicant)
    }

    /// Asks the members in turn, because some may have no leader.
    async fn apply(&self, metadata: &Metadata, attempt: usize) -> Outcome<()> {
        let mut sponsors = metadata.members_that(Phase::votes);
        sponsors.retain(|id| self.is_heard(*id));
        let sponsor = sponsors[attempt.checked_rem(sponsors.len()).ok_or(Miss::Absent)?];

        let mut unreached = self.exchange_cards(sponsor).await?.live_peers;
        unreached.retain(|id| !self.is_heard(*id));
        if !unreached.is_empty() {
            let problem = format!("{} cannot be reached: {PORTS}", list(unreached));
            return Err(Error::Overloaded(problem).into());
        }

        let call = Call::Join(Box::new(self.own.clone()));
        self.call_peer(sponsor, call, self.consensus.config.request_timeout * 2).await
    }
}

const PORTS: &str = "check --peers, and with TLS the certificates";
