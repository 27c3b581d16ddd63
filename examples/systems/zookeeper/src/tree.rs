//! The tree of nodes. A clone shares all its parts, and takes constant time.

mod pages;
mod transaction;
mod znode;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use self::pages::Pages;
pub(crate) use self::transaction::{Author, Change, Transaction};
pub(crate) use self::znode::{Content, Znode};
use crate::acl;
use crate::path::Path;
use crate::wire::{Acl, Code};

/// # Invariants
///
/// - Each node except the root has a parent, which counts it among its children.
/// - Equal zxids mean equal trees.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Tree {
    /// The number of the last transaction.
    zxid: i64,
    /// The record of each node, by [`Path::key`].
    nodes: Pages,
    /// The contents that are too long for a record, by the same key.
    long_contents: OrdMap<Bytes, Content>,
    /// The owner and the path of each ephemeral node.
    ephemerals: Pages,
    /// The paths of the containers that have lost their last child.
    empty_containers: OrdSet<Bytes>,
}

impl Tree {
    /// Lets the next transaction follow `zxid`, unless that is in the past.
    pub(crate) fn skip_to(&mut self, zxid: i64) {
        self.zxid = self.zxid.max(zxid);
    }

    pub(crate) const fn zxid(&self) -> i64 {
        self.zxid
    }

    pub(crate) fn get(&self, path: Path<'_>) -> Result<Znode, Code> {
        let key = path.key();
        let record = self.nodes.get(&key).ok_or(Code::NoNode)?;
        let node = Znode::decode(record, || self.long_contents.get(&key[..]).cloned());
        Ok(node.expect("`put` has written the record, and snapshots have checksums"))
    }

    /// Calls `visit` with the name of each child, in order.
    pub(crate) fn visit_children(&self, path: Path<'_>, visit: impl FnMut(&[u8])) {
        self.nodes.visit(&path.children_prefix(), visit);
    }

    pub(crate) fn count_descendants(&self, path: Path<'_>) -> usize {
        let mut count = 0;
        for prefix in [path.children_prefix(), path.grandchildren_prefix()] {
            self.nodes.visit(&prefix, |_| count += 1);
        }
        count
    }

    /// Returns the paths of the ephemeral nodes of `session` that begin with `prefix`, in order.
    pub(crate) fn ephemerals(&self, session: i64, prefix: &[u8]) -> Vec<Vec<u8>> {
        let mut paths = Vec::new();
        let key = ephemeral_key(session, prefix);
        self.ephemerals.visit(&key, |suffix| paths.push([prefix, suffix].concat()));
        paths
    }

    pub(crate) fn empty_container(&self) -> Option<Bytes> {
        self.empty_containers.get_min().cloned()
    }

    pub(crate) const fn count_nodes(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) const fn count_ephemerals(&self) -> usize {
        self.ephemerals.len()
    }

    /// Stores a new or a changed node.
    fn put(&mut self, path: Path<'_>, node: &Znode) {
        let key = path.key();
        self.nodes.insert(&key, &node.encode());
        if node.content.is_long() {
            self.long_contents.insert(key.into(), node.content.clone());
        } else {
            self.long_contents.remove(&key[..]);
        }
    }

    /// Adds a node below `parent`.
    fn link(&mut self, path: Path<'_>, node: &Znode, mut parent: Znode) {
        let parent_path = path.parent().expect("the root exists, so nobody creates it");
        self.put(path, node);
        if node.owner != 0 {
            self.ephemerals.insert(&ephemeral_key(node.owner, path.bytes()), &[]);
        }
        parent.creations = parent.creations.wrapping_add(1);
        parent.children += 1;
        parent.pzxid = self.zxid;
        self.put(parent_path, &parent);
        if parent.is_container {
            self.empty_containers.remove(parent_path.bytes());
        }
    }

    /// Removes a node without children from `parent`.
    fn unlink(&mut self, path: Path<'_>, node: &Znode, mut parent: Znode) {
        let parent_path = path.parent().expect("the root cannot be deleted");
        let key = path.key();
        self.nodes.remove(&key);
        self.long_contents.remove(&key[..]);
        if node.owner != 0 {
            self.ephemerals.remove(&ephemeral_key(node.owner, path.bytes()));
        }
        if node.is_container {
            self.empty_containers.remove(path.bytes());
        }
        parent.children -= 1;
        parent.pzxid = self.zxid;
        self.put(parent_path, &parent);
        if parent.is_container && parent.children == 0 {
            self.empty_containers.insert(Bytes::copy_from_slice(parent_path.bytes()));
        }
    }
}

impl Default for Tree {
    /// Returns the nodes with which ZooKeeper begins, with their counters.
    fn default() -> Self {
        let mut tree = Self {
            zxid: 0,
            nodes: Pages::default(),
            long_contents: OrdMap::new(),
            ephemerals: Pages::default(),
            empty_containers: OrdSet::new(),
        };
        let content = Content { acl: Bytes::new(), data: Some(Bytes::new()) };
        let node = |children| Znode { children, content: content.clone(), ..Znode::default() };
        let [root, zookeeper, config, quota] = BUILT_IN;
        tree.put(root, &node(1));
        tree.put(zookeeper, &node(2));
        tree.put(quota, &node(0));

        let mut read_only = Vec::new();
        Acl { permissions: acl::READ, ..Acl::OPEN }.put(&mut read_only);
        let content = Content { acl: read_only.into(), ..content };
        tree.put(config, &Znode { aversion: -1, content, ..Znode::default() });
        tree
    }
}

fn ephemeral_key(session: i64, path: &[u8]) -> Vec<u8> {
    [&session.to_be_bytes(), path].concat()
}

/// These nodes cannot be deleted.
const BUILT_IN: [Path<'static>; 4] = [
    Path::ROOT,
    Path::stored(b"/zookeeper"),
    Path::stored(b"/zookeeper/config"),
    Path::stored(b"/zookeeper/quota"),
];
