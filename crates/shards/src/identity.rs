//! How a directory belongs to a cluster.

use crate::layout::Layout;

/// Stored once, before the first replica of the directory starts.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Identity {
    pub(crate) cluster: u64,
    pub(crate) name: Option<u64>,
    pub(crate) layout: Layout,
    /// A random number, which the log has too.
    pub(crate) directory_id: u64,
    /// The number of this directory's replica of the catalog. Its other replicas have greater ones.
    pub(crate) number: u32,
    /// Kept by the initial members, for one that has missed it.
    pub(crate) bootstrap: Option<Bootstrap>,
}

/// The first state of a cluster, which the lowest initial member decides.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Bootstrap {
    pub(crate) founders: Vec<Founder>,
    /// The nodes of each range, with the first leader first.
    pub(crate) places: Vec<Vec<u32>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Founder {
    pub(crate) node: u32,
    pub(crate) directory_id: u64,
    pub(crate) address: String,
    pub(crate) zone: Option<String>,
}

impl Bootstrap {
    pub(crate) fn has(&self, node: u32, directory_id: u64) -> bool {
        self.founders
            .iter()
            .any(|founder| founder.node == node && founder.directory_id == directory_id)
    }
}

/// The [`Identity::number`] of the initial members.
pub(crate) const FOUNDING_NUMBER: u32 = 1;
