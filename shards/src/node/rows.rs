//! Admits the requests of remote transactions that older nodes cannot read.

use bytes::Bytes;
use quorate::ClientError;

use super::Node;
use crate::client::QUERY_NAME;
use crate::form::Form as _;
use crate::transactions::protocol::{LeaderRequest, RangeCommand};

impl Node {
    /// Returns whether all nodes can apply `command` as a [`RangeCommand`].
    pub(super) fn admits_range_command(&self, command: &Bytes) -> bool {
        self.setup.layout.has_transactions
            && RangeCommand::find(command).is_some_and(|it| RangeCommand::from_bytes(it).is_ok())
            && self.use_version_2()
    }

    /// Returns the name under which a remote query is served.
    pub(super) fn admit_query(&self, name: String) -> Result<String, ClientError> {
        if name != LeaderRequest::NAME {
            return Ok(name);
        }
        if !self.use_version_2() {
            return Err(LeaderRequest::refusal());
        }
        Ok(QUERY_NAME.to_owned())
    }
}
