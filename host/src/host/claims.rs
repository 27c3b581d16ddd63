//! Notices an old copy of a *local* part, which has no peers of its own, such as `Sagas`.
//!
//! Other parts exchange claims on their connections, as `Witness` describes. For a local part, all
//! hosts are the witnesses, including its own:
//!
//! ```text
//! after each survey   a witness sends its stored claim; the part checks it, and returns a new one
//! at a start          the part checks the claims in the surveys, before it runs code of the user
//! ```
//!
//! The witnesses ask, and the part never tells them. A clone at another address can therefore not
//! make the original look old.

use std::sync::Arc;

use futures::future::join_all;
use quorate_core::NodeId;
use quorate_core::witness::{Claim, Verdict, Witness};

use super::admin::Request;
use super::catalog::key_of;
use super::survey::ANSWER_WITHIN;
use super::{Part, Shared};

impl Part {
    /// Checks the directory that has just been opened against the claims that the hosts remember.
    pub(crate) fn check_and_set_directory(&self, directory: Arc<dyn Witness>) {
        for (witness, claim) in &self.0.recalled {
            directory.check(*witness, *claim);
        }
        *self.0.directory.lock() = Some(directory);
    }
}

impl Shared {
    /// Checks the running parts against surveys that came too late for their start.
    pub(super) fn check_claims(&self) {
        let view = self.view();
        for part in self.active_parts() {
            let Some(directory) = part.0.directory.lock().clone() else { continue };
            let key = key_of(part.name(), part.0.kind, part.node());
            for (witness, claim) in view.recalled_claims(&key) {
                directory.check(witness, claim);
            }
        }
    }

    /// Stores the present claim of each local part at a reachable host.
    pub(super) async fn collect_claims(self: &Arc<Self>) {
        let view = self.view();
        let witness = view.own.node;
        let catalog = &view.own.catalog;

        let is_reachable = |node| node == witness || view.answers.contains_key(&node);
        let parts = catalog.local_parts().filter(|part| is_reachable(part.node));
        let calls = parts.map(|part| async move {
            // The default claim is about no directory.
            let recalled = catalog.claims.get(part.key).copied().unwrap_or_default();
            let request = Request::Claim { part: part.name.to_owned(), witness, recalled };
            let claim = self.call::<Claim>(part.node, &request, ANSWER_WITHIN).await.ok()?;
            Some((part.key.to_owned(), claim))
        });
        let claims: Vec<_> = join_all(calls).await.into_iter().flatten().collect();

        if !claims.is_empty() {
            let error = self.edit_catalog(|catalog| catalog.claims.extend(claims)).await.err();
            let warning = error.map(|it| format!("old copies of parts may go unnoticed: {it}"));
            self.context.set_warning("claims", warning);
        }
    }

    /// Returns the present claim of the part `name`, if its directory has all that `witness` has
    /// seen of it.
    pub(super) fn renew_claim(
        &self,
        name: &str,
        witness: NodeId,
        recalled: Claim,
    ) -> Result<Claim, String> {
        let directory = self.running_part(name)?.part.0.directory.lock().clone();
        let directory = directory.ok_or("the part makes no claims")?;

        let verdict = directory.check(witness, recalled);
        if directory.rollback().is_some() {
            return match verdict {
                // The copy may have made that claim, and the newest directory would fail it.
                Verdict::Confirmed => Ok(Claim::default()),
                // The witness must keep its evidence.
                Verdict::FallsShort | Verdict::OtherDirectory => {
                    Err("its directory is an old copy".to_owned())
                }
            };
        }
        directory.claim().ok_or_else(|| "its start is not durable yet".to_owned())
    }
}
