//! A store in memory that outlives the crashes of its simulated node. It is much faster than redb.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, Range};
use std::path::Path;

use bytes::Bytes;
use imbl::OrdMap;
use quorate::NodeId;
use quorate::store::{Change, Order, Store, View, Visit};
use quorate_sim::Disk;

pub(super) struct Memory {
    node: NodeId,
    /// Has the number of the last commit, if the store follows a disk.
    disk: Option<Disk>,
}

#[derive(Clone, Default)]
struct Content {
    folder: Bytes,
    pairs: OrdMap<Bytes, Bytes>,
}

thread_local! {
    /// A thread runs one world at a time.
    static STORES: RefCell<BTreeMap<NodeId, Content>> = RefCell::default();
    /// The content after each commit of the stores that follow a disk.
    static COMMITS: RefCell<BTreeMap<NodeId, Vec<Content>>> = RefCell::default();
}

impl Memory {
    pub(super) fn clear(node: NodeId) {
        STORES.with_borrow_mut(|stores| stores.remove(&node));
        COMMITS.with_borrow_mut(|commits| commits.remove(&node));
    }

    /// Returns the store of `node`, which is empty if the node has another directory than before.
    pub(super) fn of(node: NodeId, folder: Bytes) -> Self {
        STORES.with_borrow_mut(|stores| {
            if stores.get(&node).is_none_or(|content| content.folder != folder) {
                stores.insert(node, Content { folder, pairs: OrdMap::new() });
            }
        });
        Self { node, disk: None }
    }

    /// Makes the store go back in time whenever `disk` does.
    pub(super) fn follow(&mut self, disk: Disk) {
        let number = disk.content(COMMIT).map(|it| usize::from_le_bytes(it.try_into().unwrap()));
        let pairs = number.map(|at| COMMITS.with_borrow(|all| all[&self.node][at].pairs.clone()));
        STORES.with_borrow_mut(|stores| {
            stores.get_mut(&self.node).unwrap().pairs = pairs.unwrap_or_default();
        });
        self.disk = Some(disk);
    }

    /// Returns the number of committed values of `node` that begin with `prefix`.
    pub(super) fn count(node: NodeId, prefix: &[u8]) -> usize {
        STORES.with_borrow(|stores| {
            stores[&node].pairs.values().filter(|it| it.starts_with(prefix)).count()
        })
    }
}

impl Store for Memory {
    fn open(&mut self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn view(&self) -> io::Result<Box<dyn View>> {
        Ok(Box::new(STORES.with_borrow(|stores| stores[&self.node].clone())))
    }

    fn commit(&mut self, changes: &[Change]) -> io::Result<()> {
        STORES.with_borrow_mut(|stores| {
            let pairs = &mut stores.get_mut(&self.node).unwrap().pairs;
            for Change { key, value } in changes.iter().cloned() {
                match value {
                    Some(value) => pairs.insert(key, value),
                    None => pairs.remove(&key),
                };
            }
        });

        if let Some(disk) = &self.disk {
            COMMITS.with_borrow_mut(|all| {
                let commits = all.entry(self.node).or_default();
                disk.install(COMMIT, &commits.len().to_le_bytes());
                commits.push(STORES.with_borrow(|stores| stores[&self.node].clone()));
            });
        }
        Ok(())
    }
}

impl View for Content {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.pairs.get(key).cloned())
    }

    fn scan(&self, keys: Range<&[u8]>, order: Order, visit: &mut Visit<'_>) -> io::Result<()> {
        let mut pairs =
            self.pairs.range::<_, [u8]>((Bound::Included(keys.start), Bound::Excluded(keys.end)));
        _ = match order {
            Order::Ascending => pairs.try_for_each(|(key, value)| visit(key, value)),
            Order::Descending => pairs.rev().try_for_each(|(key, value)| visit(key, value)),
        };
        Ok(())
    }
}

const COMMIT: &str = "COMMIT";
