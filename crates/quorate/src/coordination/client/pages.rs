//! Joins the pages in which lists and large revisions reach a client.

use quorate_clocks::Revision;

use crate::Client;
use crate::coordination::queries::{AwaitChanges, List, Page};
use crate::coordination::{Changes, Failed, KeyValue, Keys, Store};

/// Returns all entries of `keys` at the newest revision. A list is ready at once, so `wait_for` is
/// a read whose answer may take long on a slow link.
pub(crate) async fn list(client: &Client<Store>, keys: &Keys) -> Result<Page<KeyValue>, Failed> {
    let mut whole = client.wait_for(List { keys: keys.clone(), at: None }).await??;
    while whole.has_more {
        let last = whole.items.last().ok_or_else(Failed::unfit_answer)?;
        let page = client
            .wait_for(List { keys: keys.after(&last.key), at: Some(whole.revision) })
            .await??;
        whole.has_more = page.has_more;
        whole.items.extend(page.items);
    }
    Ok(whole)
}

/// Waits for the next whole revisions, from `first` on. They may have no change of `keys`.
pub(crate) async fn changes(
    client: &Client<Store>,
    keys: &Keys,
    mut first: Revision,
) -> Result<Changes, Failed> {
    let mut changes = Vec::new();
    loop {
        let page = client.wait_for(AwaitChanges::new(keys.clone(), first, changes.len())).await??;
        changes.extend(page.items);
        if !page.has_more {
            return Ok(Changes { revision: page.revision, changes });
        }
        // All changes so far belong to this revision.
        first = page.revision;
    }
}
