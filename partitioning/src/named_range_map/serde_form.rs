//! A [`NamedRangeMap`] as its descriptors, with names in the place of ids.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::range_map::VALID_COUNTS;
use crate::{Descriptor, KeyRange, NamedRangeMap, RangeEpoch, RangeId, RangeMap};

impl Serialize for NamedRangeMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut ranges = Vec::new();
        for Descriptor { id, range, epoch, .. } in self.ranges.iter().cloned() {
            let nodes = self.replicas(&range.start).collect();
            ranges.push(NamedDescriptor { id, range, epoch, nodes });
        }
        Form { ranges, last_id: self.last_id }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for NamedRangeMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Form { ranges, last_id } = Form::deserialize(deserializer)?;
        if !VALID_COUNTS.contains(&last_id.0) || ranges.iter().any(|range| range.id > last_id) {
            return Err(Error::custom("`last_id` must be between the greatest id and 2^63"));
        }

        let mut map = Self { last_id, ..Self::new() };
        let mut descriptors = Vec::with_capacity(ranges.len());
        for NamedDescriptor { id, range, epoch, nodes } in ranges {
            let nodes = map.register(nodes).map_err(Error::custom)?;
            map.acquire_holders(&nodes);
            descriptors.push(Descriptor { id, range, epoch, nodes });
        }

        map.ranges = RangeMap::from_descriptors(descriptors).map_err(Error::custom)?;
        Ok(map)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(rename = "NamedRangeMap")]
struct Form<Name> {
    ranges: Vec<NamedDescriptor<Name>>,
    last_id: RangeId,
}

#[derive(Deserialize, Serialize)]
struct NamedDescriptor<Name> {
    id: RangeId,
    range: KeyRange,
    epoch: RangeEpoch,
    nodes: Vec<Name>,
}
