//! A [`NamedRangeMap`] as its descriptors, with names in the place of ids.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::range_map::VALID_COUNTS;
use crate::serde_forms::RangeForm;
use crate::{NamedRangeMap, RangeId, RangeMap};

impl Serialize for NamedRangeMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut ranges = Vec::new();
        for descriptor in self.ranges.iter() {
            let names = self.replicas(&descriptor.range.start).collect();
            ranges.push(RangeForm::new(descriptor, names));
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
        for range in ranges {
            let nodes = map.register(range.nodes.clone()).map_err(Error::custom)?;
            map.acquire_holders(&nodes);
            descriptors.push(range.to_descriptor(nodes));
        }

        map.ranges = RangeMap::from_descriptors(descriptors).map_err(Error::custom)?;
        Ok(map)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(rename = "NamedRangeMap")]
struct Form<Name> {
    ranges: Vec<RangeForm<Name>>,
    last_id: RangeId,
}
