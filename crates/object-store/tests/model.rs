//! A store without I/O.

use std::collections::BTreeMap;

use quorate_object_store::Bytes;
use quorate_object_store::internal::{Condition, Listed, Request, Response, Version};

#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    pub(crate) objects: BTreeMap<String, Bytes>,
}

impl Model {
    pub(crate) fn apply(&mut self, request: Request) -> Response {
        match request {
            Request::Get { key, known } => match self.objects.get(&key) {
                None => Response::Absent,
                Some(content) if known == Some(version_of(content)) => Response::Unchanged,
                Some(content) => {
                    Response::Found { content: content.clone(), version: version_of(content) }
                }
            },
            Request::Put { key, condition, content } => {
                let stored = self.objects.get(&key).map(version_of);
                let holds = match condition {
                    Condition::Always => true,
                    Condition::IfAbsent => stored.is_none(),
                    Condition::IfVersion(version) => stored == Some(version),
                };
                if !holds {
                    return Response::Refused;
                }
                self.objects.insert(key, content.clone());
                Response::Written(version_of(&content))
            }
            Request::List { directory, after, limit } => {
                let is_listed = |key: &String| key.starts_with(&directory) && *key > after;
                let objects = self.objects.iter().filter(|(key, _)| is_listed(key)).take(limit);
                let page =
                    objects.map(|(key, it)| Listed { key: key.clone(), bytes: it.len() as u64 });
                Response::Listed(page.collect())
            }
            Request::Delete { keys } => {
                for key in keys {
                    self.objects.remove(&key);
                }
                Response::Deleted
            }
        }
    }
}

/// As on S3, a version follows the content alone, so an old one can match again.
fn version_of(content: &Bytes) -> Version {
    Version { tag: content.clone(), generation: None }
}
