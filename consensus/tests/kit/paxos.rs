//! Runs the test kit for registers of `quorate-sim` against `paxos::Register`.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use quorate_consensus::paxos::{Failed, State};
use quorate_consensus::{NodeId, Protocol as _};
use quorate_sim::kit::register;

use crate::paxos::cluster::{Cluster, Outcome};
use crate::paxos::model::{Operation, decode};
use crate::paxos::shape::Shape;

struct Client {
    node: NodeId,
    cluster: Rc<RefCell<Cluster>>,
}

impl Client {
    /// Makes a request. Each poll delivers one message, so the requests of clients overlap.
    async fn call(&self, operation: Operation, version: u64) -> Outcome {
        let request = {
            let cluster = &mut *self.cluster.borrow_mut();
            let now = cluster.node(self.node).now;
            operation.submit(cluster.core(self.node), now, version).expect("few requests wait")
        };
        poll_fn(|cx| {
            let cluster = &mut *self.cluster.borrow_mut();
            let replies = &mut cluster.node(self.node).replies;
            if let Some(at) = replies.iter().position(|reply| reply.request == request) {
                return Poll::Ready(replies.swap_remove(at).outcome);
            }
            step(cluster);
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }
}

/// Delivers the oldest message. If there is none, the time passes until the next deadline.
fn step(cluster: &mut Cluster) {
    let ids = cluster.ids();
    ids.iter().for_each(|id| cluster.process(*id));
    if !cluster.network.is_empty() {
        let mail = cluster.network.remove(0);
        cluster.receive(mail);
    } else if let Some(at) = ids.iter().filter_map(|id| cluster.core(*id).poll_timeout()).min() {
        ids.iter().for_each(|id| cluster.advance(*id, at));
    }
}

impl register::Register for Client {
    type Error = Failed;

    async fn read(&self) -> Result<Option<u64>, Failed> {
        self.call(Operation::Read, 0).await.map(|state| decode(&state))
    }

    async fn write(&self, value: u64) -> Result<(), Failed> {
        self.call(Operation::Write(value), 0).await.map(drop)
    }

    /// The kit compares values, and the register versions.
    async fn compare_and_set(&self, old: Option<u64>, new: u64) -> Result<bool, Failed> {
        let mut state = State::default();
        if old.is_some() {
            state = self.call(Operation::Read, 0).await?;
        }
        while decode(&state) == old {
            match self.call(Operation::Swap(new), state.version.0).await {
                Err(Failed::Differs(current)) => state = current,
                outcome => return outcome.map(|_| true),
            }
        }
        Ok(false)
    }
}

#[test]
fn paxos_is_a_linearizable_register() {
    let clients = |count| {
        let cluster = Rc::new(RefCell::new(Cluster::founded(Shape::majority(3), |_| {})));
        let nodes = (1..=3).map(NodeId).cycle().take(count);
        nodes.map(|node| Client { node, cluster: Rc::clone(&cluster) }).collect()
    };
    register::check(clients).expect_passed();
}
