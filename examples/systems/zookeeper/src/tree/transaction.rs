//! The writes of the tree. Their checks have the order of ZooKeeper, which decides the error.

use bytes::{BufMut as _, Bytes};

use super::{BUILT_IN, Content, Tree, Znode};
use crate::acl::{self, Identities};
use crate::path::Path;
use crate::wire::{Acl, Code, Create, EventType, Put as _, Write, opcode};

/// Changes that share one zxid. A method that fails has changed nothing, and the zxid stays used.
pub(crate) struct Transaction<'a> {
    tree: &'a mut Tree,
    changes: Vec<Change>,
}

/// The session that writes.
#[derive(Clone, Copy)]
pub(crate) struct Author<'a> {
    pub(crate) session: i64,
    pub(crate) identities: &'a Identities,
    /// The wall time of its server, in milliseconds.
    pub(crate) time: i64,
}

/// A change that watches report.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Change {
    pub(crate) event: EventType,
    pub(crate) path: Vec<u8>,
    /// The list of the node. Only its readers learn of the change.
    pub(crate) acl: Bytes,
}

impl<'a> Transaction<'a> {
    pub(crate) const fn begin(tree: &'a mut Tree) -> Self {
        tree.zxid += 1;
        Self { tree, changes: Vec::new() }
    }

    /// Applies `write`, and appends the body of its response.
    pub(crate) fn write(
        &mut self,
        author: Author<'_>,
        write: &Write<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Code> {
        match *write {
            Write::Create(ref create) => {
                self.create(author, create, create.opcode != opcode::CREATE, out)
            }
            Write::Delete { path, version } => self.delete(author, Path::new(path)?, version),
            Write::SetData { path, data, version } => {
                self.set_data(author, Path::new(path)?, data, version)?.stat().put(out);
                Ok(())
            }
            Write::SetAcl { path, ref acls, version } => {
                self.set_acl(author, Path::new(path)?, acls, version)?.stat().put(out);
                Ok(())
            }
            Write::Check { path, version } => {
                let node = self.permitted(author, Path::new(path)?, acl::READ)?;
                check_version(version, node.version)
            }
            Write::Multi(ref parts) => {
                self.multi(author, parts, out);
                Ok(())
            }
            Write::Close => {
                self.delete_ephemerals(author.session);
                Ok(())
            }
            Write::Sync { .. } => Err(Code::Unimplemented),
        }
    }

    pub(crate) fn delete_ephemerals(&mut self, session: i64) {
        for path in self.tree.ephemerals(session, b"") {
            self.delete_unchecked(Path::stored(&path));
        }
    }

    /// Deletes a node that exists and has no children.
    pub(crate) fn delete_unchecked(&mut self, path: Path<'_>) {
        let parent = path.parent().and_then(|parent| self.tree.get(parent).ok());
        if let (Ok(node), Some(parent)) = (self.tree.get(path), parent) {
            self.unlink(path, &node, parent);
        }
    }

    pub(crate) const fn zxid(&self) -> i64 {
        self.tree.zxid
    }

    pub(crate) fn finish(self) -> Vec<Change> {
        self.changes
    }

    fn create(
        &mut self,
        author: Author<'_>,
        create: &Create<'_>,
        with_stat: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), Code> {
        match create.flags {
            0..=CONTAINER => {}
            TTL | SEQUENTIAL_TTL => return Err(Code::Unimplemented),
            _ => return Err(Code::BadArguments),
        }
        let name_with = |number: i32| match create.flags & SEQUENTIAL {
            0 => create.path.to_vec(),
            _ => [create.path, format!("{number:010}").as_bytes()].concat(),
        };
        // The number changes neither the parent of a path, nor whether it is valid.
        let sample = name_with(0);
        let sample = Path::new(&sample)?;
        let acl = author.identities.resolve(&create.acls)?;
        let parent_path = sample.parent().unwrap_or(Path::ROOT);
        let parent = self.permitted(author, parent_path, acl::CREATE)?;
        let name = name_with(parent.creations);
        let path = Path::stored(&name);
        if self.tree.get(path).is_ok() {
            return Err(Code::NodeExists);
        }
        if parent.owner != 0 {
            return Err(Code::NoChildrenForEphemerals);
        }

        let zxid = self.tree.zxid;
        let node = Znode {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: author.time,
            mtime: author.time,
            owner: if create.flags & EPHEMERAL == 0 { 0 } else { author.session },
            is_container: create.flags == CONTAINER,
            // A slice would keep the whole command in memory.
            content: Content { acl, data: create.data.map(Bytes::copy_from_slice) },
            ..Znode::default()
        };
        self.note(EventType::Created, path, &node);
        self.note(EventType::ChildrenChanged, parent_path, &parent);
        self.tree.link(path, &node, parent);
        out.put_text(&name);
        if with_stat {
            node.stat().put(out);
        }
        Ok(())
    }

    fn delete(&mut self, author: Author<'_>, path: Path<'_>, version: i32) -> Result<(), Code> {
        let parent_path = path.parent().filter(|_| !BUILT_IN.contains(&path));
        let parent = self.permitted(author, parent_path.ok_or(Code::BadArguments)?, acl::DELETE)?;
        let node = self.tree.get(path)?;
        check_version(version, node.version)?;
        if node.children > 0 {
            return Err(Code::NotEmpty);
        }
        self.unlink(path, &node, parent);
        Ok(())
    }

    fn set_data(
        &mut self,
        author: Author<'_>,
        path: Path<'_>,
        data: Option<&[u8]>,
        version: i32,
    ) -> Result<Znode, Code> {
        let mut node = self.permitted(author, path, acl::WRITE)?;
        check_version(version, node.version)?;
        node.version = next_version(node.version);
        node.mzxid = self.tree.zxid;
        node.mtime = author.time;
        node.content.data = data.map(Bytes::copy_from_slice);
        self.tree.put(path, &node);
        self.note(EventType::DataChanged, path, &node);
        Ok(node)
    }

    fn set_acl(
        &mut self,
        author: Author<'_>,
        path: Path<'_>,
        acls: &[Acl<'_>],
        version: i32,
    ) -> Result<Znode, Code> {
        let acl = author.identities.resolve(acls)?;
        let mut node = self.permitted(author, path, acl::ADMIN)?;
        check_version(version, node.aversion)?;
        node.aversion = next_version(node.aversion);
        node.content.acl = acl;
        self.tree.put(path, &node);
        Ok(node)
    }

    /// Applies all parts or none. Its response has a result for each part in both cases.
    fn multi(&mut self, author: Author<'_>, parts: &[Write<'_>], out: &mut Vec<u8>) {
        let tree_before = self.tree.clone();
        let start = out.len();
        for (position, part) in parts.iter().enumerate() {
            let Err(code) = self.part(author, part, out) else { continue };
            *self.tree = tree_before;
            self.changes.clear();
            out.truncate(start);
            for other in 0..parts.len() {
                let error = match other.cmp(&position) {
                    std::cmp::Ordering::Less => 0,
                    std::cmp::Ordering::Equal => code as i32,
                    std::cmp::Ordering::Greater => Code::RuntimeInconsistency as i32,
                };
                put_part_header(FAILED_PART, error, out);
                out.put_i32(error);
            }
            break;
        }
        out.put_slice(&Write::MULTI_END);
    }

    fn part(
        &mut self,
        author: Author<'_>,
        part: &Write<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Code> {
        let Write::Create(create) = part else {
            put_part_header(part.opcode(), 0, out);
            return self.write(author, part, out);
        };
        // Here the flags decide about the stat, and not the type of the part.
        let with_stat = create.flags == CONTAINER;
        put_part_header(if with_stat { opcode::CREATE_2 } else { opcode::CREATE }, 0, out);
        self.create(author, create, with_stat, out)
    }

    fn unlink(&mut self, path: Path<'_>, node: &Znode, parent: Znode) {
        self.note(EventType::Deleted, path, node);
        self.note(EventType::ChildrenChanged, path.parent().unwrap_or(Path::ROOT), &parent);
        self.tree.unlink(path, node, parent);
    }

    fn note(&mut self, event: EventType, path: Path<'_>, node: &Znode) {
        let Content { acl, .. } = &node.content;
        // A short list is a slice of a page. Each change would keep its own version of that page.
        let acl = if node.content.is_long() { acl.clone() } else { Bytes::copy_from_slice(acl) };
        self.changes.push(Change { event, path: path.bytes().to_vec(), acl });
    }

    fn permitted(
        &self,
        author: Author<'_>,
        path: Path<'_>,
        permission: i32,
    ) -> Result<Znode, Code> {
        let node = self.tree.get(path)?;
        author.identities.check(&node.content.acl, permission)?;
        Ok(node)
    }
}

const fn check_version(expected: i32, actual: i32) -> Result<(), Code> {
    if expected == ANY_VERSION || expected == actual { Ok(()) } else { Err(Code::BadVersion) }
}

/// A version that has wrapped around skips -1, which no client could name.
const fn next_version(version: i32) -> i32 {
    match version.wrapping_add(1) {
        ANY_VERSION => 0,
        next => next,
    }
}

fn put_part_header(part_type: i32, error: i32, out: &mut Vec<u8>) {
    out.put_i32(part_type);
    out.put_bool(false);
    out.put_i32(error);
}

const ANY_VERSION: i32 = -1;
const FAILED_PART: i32 = -1;

const EPHEMERAL: i32 = 1;
const SEQUENTIAL: i32 = 2;
const CONTAINER: i32 = 4;
const TTL: i32 = 5;
const SEQUENTIAL_TTL: i32 = 6;
