//! Detects that the directory of a *local* part, such as `Sagas`, was rolled back to an old copy.
//!
//! A *claim* states how far a directory is synced, and a *witness* is a node that remembers it. A
//! directory that is behind a remembered claim was rolled back. Most parts exchange claims with
//! their peers (see `Witness`). A local part has no peers, so all hosts act as its witnesses,
//! including the one that runs it:
//!
//! - After each survey round, a witness sends its stored claim. The part checks it, and returns a
//!   new one.
//! - When the part starts, it checks the claims that the hosts have reported, before it runs any
//!   user code.
//!
//! Witnesses pull claims, and a part never pushes them. A clone of the part at another address
//! therefore cannot make the original look rolled back.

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
    /// Checks the running parts against claims that arrived after they had started.
    pub(super) fn check_claims(&self) {
        let view = self.view();
        for part in self.active_parts() {
            let Some(directory) = part.0.directory.lock().clone() else { continue };
            let key = key_of(part.name(), &part.0.kind, part.node());
            for (witness, claim) in view.recalled_claims(&key) {
                directory.check(witness, claim);
            }
        }
    }

    /// As a witness, fetches and stores the current claim of every reachable local part.
    pub(super) async fn collect_claims(self: &Arc<Self>) {
        let view = self.view();
        let witness = view.own.node;
        let catalog = &view.own.catalog;

        let is_reachable = |node| node == witness || view.answers.contains_key(&node);
        let parts = catalog.local_parts().filter(|part| is_reachable(part.node));
        let calls = parts.map(|part| async move {
            // The default claim matches no directory, so it never reveals a rollback.
            let recalled = catalog.claims.get(part.key).copied().unwrap_or_default();
            let request = Request::Claim { part: part.name.to_owned(), witness, recalled };
            let claim = self.call::<Claim>(part.node, &request, ANSWER_WITHIN).await.ok()?;
            Some((part.key.to_owned(), claim))
        });
        let claims: Vec<_> = join_all(calls).await.into_iter().flatten().collect();

        if !claims.is_empty() {
            let error = self.edit_catalog(|catalog| catalog.claims.extend(claims)).await.err();
            let warning =
                error.map(|error| format!("old copies of parts may go unnoticed: {error}"));
            self.context.set_warning("claims", warning);
        }
    }

    /// Checks the part `name` against the claim that `witness` remembers, and returns the claim to
    /// remember from now on.
    pub(super) fn renew_claim(
        &self,
        name: &str,
        witness: NodeId,
        recalled: Claim,
    ) -> Result<Claim, String> {
        let directory = self.running_part(name)?.part.0.directory.lock().clone();
        let directory = directory.ok_or("the part has no rollback detection")?;

        let verdict = directory.check(witness, recalled);
        if directory.rollback().is_some() {
            return match verdict {
                // The claim may come from this old copy. Clear it, or the up-to-date directory
                // would look rolled back when the operator brings it back.
                Verdict::Confirmed => Ok(Claim::default()),
                // Fail, so that the witness keeps the claim that it has.
                Verdict::FallsShort | Verdict::OtherDirectory => {
                    Err("its directory is an old copy".to_owned())
                }
            };
        }
        directory.claim().ok_or_else(|| "its start is not durable yet".to_owned())
    }
}
