//! The requests that read the tree, and set watches on it.

use bytes::BufMut as _;

use super::connection::Connection;
use super::watches::{Kinds, Watches};
use crate::acl;
use crate::path::Path;
use crate::tree::{Tree, Znode};
use crate::wire::{Code, EventType, Put as _, Read, SetWatches, put_response};

/// Appends the response to `read`. The server has passed on all changes up to the zxid of `tree`.
pub(super) fn answer(
    connection: &mut Connection,
    xid: i32,
    read: &Read<'_>,
    tree: &Tree,
    watches: &mut Watches,
) {
    if let Read::SetWatches(former) = read {
        restore_watches(connection, former, tree, watches);
    }
    let Connection { holder, identities, outbox, must_yield, .. } = connection;
    let mut watch = |path, kinds, is_wanted: bool| {
        if is_wanted {
            watches.add(holder.connection, path, kinds);
        }
    };
    let permitted = |path, permissions| -> Result<Znode, Code> {
        let node = tree.get(path)?;
        identities.check(&node.content.acl, permissions)?;
        Ok(node)
    };
    put_response(xid, tree.zxid(), outbox, |out| {
        match *read {
            Read::Exists { path, watches } => {
                let path = Path::new(path)?;
                watch(path, Kinds::DATA, watches);
                tree.get(path)?.stat().put(out);
            }
            Read::Data { path, watches } => {
                let path = Path::new(path)?;
                let node = permitted(path, acl::READ)?;
                watch(path, Kinds::DATA, watches);
                out.put_buffer(node.content.data.as_deref());
                node.stat().put(out);
            }
            Read::Children { path, watches, with_stat } => {
                let path = Path::new(path)?;
                let node = permitted(path, acl::READ)?;
                watch(path, Kinds::CHILDREN, watches);
                out.put_i32(node.children);
                tree.visit_children(path, |name| out.put_text(name));
                if with_stat {
                    node.stat().put(out);
                }
            }
            Read::Acl { path } => {
                let node = permitted(Path::new(path)?, acl::READ | acl::ADMIN)?;
                identities.put_list(&node.content.acl, out);
                node.stat().put(out);
            }
            Read::Ephemerals { prefix } => {
                let paths = tree.ephemerals(holder.session, prefix.trim_ascii());
                out.put_list(paths, |out, path| out.put_text(&path));
            }
            Read::Descendants { path } => {
                let path = Path::new(path)?;
                permitted(path, acl::READ)?;
                let count = tree.count_descendants(path);
                // Other long reads have long responses, which end the turn.
                *must_yield = count > DESCENDANTS_MAX;
                out.put_i32(i32::try_from(count).unwrap_or(i32::MAX));
            }
            Read::SetWatches(_) => {}
        }
        Ok(())
    });
}

/// Sets the watches of a former connection, or fires those that have missed a change.
fn restore_watches(
    connection: &mut Connection,
    former: &SetWatches<'_>,
    tree: &Tree,
    watches: &mut Watches,
) {
    let id = connection.holder.connection;
    let mut restore = |paths: &[&[u8]], kinds, missed: &dyn Fn(Option<Znode>) -> _| {
        for path in paths.iter().filter_map(|path| Path::new(path).ok()) {
            match missed(tree.get(path).ok()) {
                Some(event) => connection.push_event(event, path.bytes()),
                None => watches.add(id, path, kinds),
            }
        }
    };
    restore(&former.data, Kinds::DATA, &|node| match node {
        None => Some(EventType::Deleted),
        Some(node) => (node.mzxid > former.last_zxid).then_some(EventType::DataChanged),
    });
    restore(&former.exists, Kinds::DATA, &|node| node.map(|_| EventType::Created));
    restore(&former.children, Kinds::CHILDREN, &|node| match node {
        None => Some(EventType::Deleted),
        Some(node) => (node.pzxid > former.last_zxid).then_some(EventType::ChildrenChanged),
    });
    restore(&former.persistent, Kinds::PERSISTENT, &|_| None);
    restore(&former.recursive, Kinds::RECURSIVE, &|_| None);
}

/// The number of nodes that a connection may count before others get their turn.
const DESCENDANTS_MAX: usize = 100;
