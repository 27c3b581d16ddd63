//! Reads the directories of 0.1.1: `schema`, and one such as `rows-1-3` for each set of replicas.

mod schema;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire as _, varint};
use quorate_replication::leaderless::{Condition, Config, Record, Store};
use quorate_systems::Failure;

use crate::arguments::Options;
use crate::call::Founder;
use crate::partition::Partition;
use crate::replica::read_store;

pub(crate) use schema::{PREFIX_BYTES, convert_schema};

pub(crate) struct OldStore {
    pub(crate) store: Store,
    /// The epoch of each replica's disk, as far as this replica knows it.
    pub(crate) epochs: BTreeMap<NodeId, u64>,
    /// An estimate of the memory that the rows take after their import.
    pub(crate) imported_bytes: usize,
}

impl OldStore {
    /// Reads the whole log, and blocks.
    pub(crate) fn read(
        data: &Path,
        name: &str,
        config: Config,
        options: &Options,
    ) -> Result<Self, Failure> {
        let id = config.id;
        let mut epochs = BTreeMap::new();
        let store = read_store(data, name, config, options, |record| {
            if let Ok(Some(found)) = epochs_of(record) {
                epochs = found;
            }
        })?;

        let condition = store.status().condition;
        if condition == Condition::Outdated && !options.accept_lost_records {
            return Err(format!("{} {OLD_COPY}", data.join(name).display()).into());
        }
        // A refilling replica has a new disk, of which its peers know no epoch.
        if condition != Condition::Complete || options.accept_lost_records {
            epochs.remove(&id);
        }

        let imported_bytes = if name == SCHEMA { 0 } else { estimate_bytes(&store)? };
        Ok(Self { store, epochs, imported_bytes })
    }
}

/// Returns the stores in `data`, with their replicas.
pub(crate) fn find_stores(
    data: &Path,
    founders: &BTreeSet<NodeId>,
) -> io::Result<BTreeMap<String, BTreeSet<NodeId>>> {
    let mut stores = BTreeMap::new();
    for entry in fs::read_dir(data)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let replicas = if name == SCHEMA { Some(founders.clone()) } else { replicas_in(&name) };
        if let Some(replicas) = replicas.filter(|replicas| replicas.is_subset(founders)) {
            stores.insert(name, replicas);
        }
    }
    Ok(stores)
}

/// Refuses a store that a peer has seen in a later state. It may bring deleted rows back.
pub(crate) fn check_epochs(founders: &BTreeMap<NodeId, Founder>) -> Result<(), String> {
    for (id, founder) in founders {
        for (name, epochs) in &founder.stores {
            let Some(own) = epochs.get(id) else { continue };
            let mut seen = founders.values().filter_map(|peer| peer.stores.get(name)?.get(id));
            if seen.any(|epoch| epoch > own) {
                return Err(format!("{name} at {id} {OLD_COPY}"));
            }
        }
    }
    Ok(())
}

/// Each row gets a key of its own.
fn estimate_bytes(store: &Store) -> Result<usize, DecodeError> {
    let mut bytes = 0;
    for (key, found) in store.iter(None) {
        let Some(mut value) = found.values.into_iter().max_by_key(Bytes::len) else { continue };
        bytes += value.len();
        bytes +=
            Partition::decode(&mut value)?.into_parts().len() * (key.len() + KEY_OVERHEAD_BYTES);
    }
    Ok(bytes)
}

fn replicas_in(name: &str) -> Option<BTreeSet<NodeId>> {
    let ids = name.strip_prefix("rows-")?.split('-');
    ids.map(|id| u64::from_str_radix(id, 16).ok().map(NodeId)).collect()
}

/// Reads an identity record. The documentation of `Record` has the format.
fn epochs_of(record: &Record) -> Result<Option<BTreeMap<NodeId, u64>>, DecodeError> {
    let mut encoded = BytesMut::new();
    record.encode(&mut encoded);
    let input: &mut Bytes = &mut encoded.freeze();
    let _format = input.try_get_u8()?;
    if !IDENTITY_KINDS.contains(&input.try_get_u8()?) {
        return Ok(None);
    }

    varint::take("id", input)?;
    let _condition = input.try_get_u8()?;
    let _writer = input.try_get_u64()?;
    varint::take("floor", input)?;
    let mut epochs = BTreeMap::new();
    for _ in 0..varint::take("replicas", input)? {
        epochs.insert(NodeId(varint::take("replica", input)?), varint::take("epoch", input)?);
    }
    Ok(Some(epochs))
}

/// The name of the store with the schema, and also the key in that store.
pub(crate) const SCHEMA: &str = "schema";

pub(crate) const NO_STORES: &str = "has no data of 0.1.1: check its --data; if the directory is \
    lost, start that node with --accept-lost-records";

/// The store counts 250 bytes for each key, beside its versions.
const KEY_OVERHEAD_BYTES: usize = 300;
const IDENTITY_KINDS: [u8; 2] = [1, 5];
const OLD_COPY: &str = "is an old copy: move it away, and restart its node; to import it, although \
    deleted rows may return, pass --accept-lost-records";
