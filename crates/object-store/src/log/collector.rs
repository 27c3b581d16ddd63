//! The rule by which old segments are deleted.

use quorate_core::RequestId;

use super::keys::Keys;
use super::objects::Head;
use crate::Error;
use crate::client::{Link, Rule};
use crate::request::{Listed, Request, Response};

/// Deletes the segments that lie wholly below a committed low-water mark.
///
/// The mark never falls, so a collector may run late, and beside any writer. It lists from the
/// beginning, and so also finds the segments of fenced writers and of interrupted collections.
#[derive(Clone, Debug, PartialEq)]
pub struct Collector {
    keys: Keys,
    log: u64,
    low_water_mark: u64,
    /// `None` if no further page has garbage.
    next_list: Option<Request>,
}

impl Collector {
    /// `head` is any manifest of the log.
    #[must_use]
    pub fn new(keys: Keys, head: &Head, low_water_mark: u64) -> Self {
        let log = head.manifest.log;
        Self { next_list: Some(keys.list_from(log, 0)), keys, log, low_water_mark }
    }

    /// Returns the garbage in `page`, and decides whether another page is needed.
    fn find_garbage(&mut self, page: Vec<Listed>) -> Vec<String> {
        self.next_list = self.keys.next_page(self.log, &page);

        let mut garbage = Vec::new();
        for Listed { key, .. } in page {
            let Some(name) = self.keys.parse_segment(self.log, &key) else { continue };
            if name.last_index >= self.low_water_mark {
                self.next_list = None;
                break;
            }
            garbage.push(key);
        }
        garbage
    }
}

impl Rule for Collector {
    type Delivery = Result<(), Error>;

    fn handle_response(
        &mut self,
        link: &mut Link<Self::Delivery>,
        _: RequestId,
        result: Result<Response, Error>,
    ) {
        let keys = match result {
            Ok(Response::Listed(page)) => self.find_garbage(page),
            // A page is deleted.
            Ok(_) => Vec::new(),
            Err(error) => {
                self.next_list = None;
                link.deliver(Err(error));
                return;
            }
        };

        if !keys.is_empty() {
            link.send(Request::Delete { keys });
        } else if self.next_list.is_none() {
            link.deliver(Ok(()));
        }
    }

    fn advance(&mut self, link: &mut Link<Self::Delivery>) {
        if !link.is_idle() {
            return;
        }
        if let Some(list) = self.next_list.take() {
            link.send(list);
        }
    }
}
