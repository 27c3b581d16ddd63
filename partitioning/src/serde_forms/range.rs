//! One range of a stored map. Unlike in the released form of [`Descriptor`], its keys are text
//! where possible, so that YAML can hold them and people can read them.

use bytes::Bytes;
use quorate_core::settings::Readable;
use serde::{Deserialize, Serialize};

use crate::placement::PreferenceList;
use crate::range_map::{Descriptor, KeyRange, RangeEpoch};
use crate::{NodeId, RangeId};

/// `N` is the id or the name of a node.
#[derive(Deserialize, Serialize)]
pub(crate) struct RangeForm<N = NodeId> {
    pub(crate) id: RangeId,
    start: Readable<Bytes>,
    end: Option<Readable<Bytes>>,
    epoch: RangeEpoch,
    pub(crate) nodes: Vec<N>,
}

impl<N> RangeForm<N> {
    pub(crate) fn new(descriptor: &Descriptor, nodes: Vec<N>) -> Self {
        let Descriptor { id, epoch, .. } = *descriptor;
        let KeyRange { start, end } = descriptor.range.clone();
        Self { id, start: Readable(start), end: end.map(Readable), epoch, nodes }
    }

    pub(crate) fn to_descriptor(&self, nodes: PreferenceList) -> Descriptor {
        let end = self.end.as_ref().map(|end| end.0.clone());
        let range = KeyRange { start: self.start.0.clone(), end };
        Descriptor { id: self.id, range, epoch: self.epoch, nodes }
    }
}
