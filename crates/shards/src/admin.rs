//! The requests of operators. They travel as a query whose name needs the right `Admin`.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate::ClientError;
use quorate_core::{DecodeError, Wire, varint};

use crate::form::List;
use crate::node::Node;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum AdminRequest {
    /// Skips the command at which the replicas of `range` have halted, if it is in entry `index`.
    Skip { range: u64, index: u64, is_forced: bool },
    /// The answer is a `RecoveryPlan`.
    PlanRecovery,
    /// Begins the recovery whose plan has `code`.
    Recover { code: u64 },
}

impl Node {
    /// Returns the encoded answer.
    pub(crate) async fn administer(&self, request: AdminRequest) -> Result<Bytes, ClientError> {
        match request {
            AdminRequest::PlanRecovery => Ok(self.plan_recovery().await?.to_bytes()),
            AdminRequest::Recover { code } => {
                self.begin_recovery(code).await.map(|()| Bytes::new())
            }
            AdminRequest::Skip { range, index, is_forced } => {
                Ok(List(self.skip(range, quorate::Index(index), is_forced).await?).to_bytes())
            }
        }
    }
}

/// ```text
/// 1 Skip   range: u64 | index: u64 | is_forced: bool
/// 30 PlanRecovery
/// 31 Recover   code: u64
/// ```
impl Wire for AdminRequest {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::PlanRecovery => out.put_u8(30),
            Self::Recover { code } => {
                out.put_u8(31);
                varint::put(*code, out);
            }
            Self::Skip { range, index, is_forced } => {
                out.put_u8(1);
                varint::put(*range, out);
                varint::put(*index, out);
                is_forced.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Skip {
                range: varint::take("range", input)?,
                index: varint::take("index", input)?,
                is_forced: Wire::decode(input)?,
            },
            30 => Self::PlanRecovery,
            31 => Self::Recover { code: varint::take("code", input)? },
            found => return Err(DecodeError::UnknownKind { field: "AdminRequest", found }),
        })
    }
}
