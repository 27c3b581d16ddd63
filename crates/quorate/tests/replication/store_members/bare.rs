//! A peer of the hosted store with the founders 0 to 2, which runs only a core.

use quorate::host::{Application, Caller, CoreConfig};
use quorate::internal::{Kind, Members};
use quorate::{Config, Host, Running};
use quorate_core::Reply;
use quorate_harness::wait_async::until;
use quorate_replication::leaderless::{self, Failed, Found, Store};
use quorate_replication::{Bytes, NodeId};

pub(crate) struct Bare(Running<Store, OneCaller>);

struct OneCaller(Option<Caller<Result<Found, Failed>>>);

impl Bare {
    pub(crate) async fn start(config: Config, founders: &[u64]) -> Self {
        let settings = leaderless::Config::new(config.node, founders.iter().copied().map(NodeId));
        let host = Host::start(config).await.unwrap();
        let opening = host.open_part("main", Kind::new("store", Members::Managed)).await.unwrap();
        let config = CoreConfig::of_part(opening.part(), &mut opening.part().settings()).unwrap();

        let running = Running::start_anywhere(config, "store-0-1-2", |boot| {
            let store = Store::new(settings, boot.records, boot.seed, boot.now)?;
            Ok((store, OneCaller(None)))
        });
        Self(running.await.unwrap().attach(opening, ()).await.unwrap())
    }

    /// Has a quorum accept `value`, and tells no node that it is chosen.
    pub(super) async fn propose_and_die(self, key: &'static [u8], value: Bytes) {
        until(async || {
            let prepared = self.0.request(move |core, open, now, caller| {
                core.prepare(now, key.into()).unwrap();
                open.0 = Some(caller);
            });
            let Ok(found) = prepared.await.unwrap() else { return false };

            let value = value.clone();
            let accepted = self.0.request(move |core, open, now, caller| {
                core.accept(now, key.into(), found.ballot.unwrap(), value).unwrap();
                open.0 = Some(caller);
            });
            // Only a member that has seen the value contends.
            matches!(accepted.await.unwrap(), Ok(_) | Err(Failed::Contended))
        })
        .await;
    }
}

impl Application<Store> for OneCaller {
    fn deliver(&mut self, reply: Reply<Result<Found, Failed>>) {
        self.0.take().unwrap().answer(Ok(reply.outcome));
    }
}
