//! A owns a job and crashes. B takes the job once it has no owner.

use quorate::coordination::ConsistentCore;
use quorate_book::{Picture, assert_stated, contrast};

use super::cluster::Cluster;

#[test]
fn the_claim_of_a_crashed_process_ends() {
    contrast("lease", ["The claim is a plain key", "The claim has a lease"], scene);
}

fn scene(has_lease: bool) -> Picture {
    let (mut cluster, [a, b, _leader]) =
        Cluster::start(&["A", "store", "B"], ConsistentCore::of_node);
    let lease = has_lease.then(|| cluster.run(a.lease()).unwrap());
    if let Some(lease) = &lease {
        cluster.run(lease.put("owner", "A")).unwrap();
        cluster.sequence.arrow("A", "store", "owner=A, leased");
    } else {
        cluster.run(a.put("owner", "A")).unwrap();
        cluster.sequence.arrow("A", "store", "owner=A");
    }
    cluster.wait(12_000);
    assert_eq!(claim_if_free(&mut cluster, &b), "A", "renewals keep the key beyond its ttl");

    cluster.is_a_suspended = true;
    cluster.sequence.fault("A crashes");
    cluster.wait(6000);
    claim_if_free(&mut cluster, &b);
    cluster.wait(6000);
    let owner = claim_if_free(&mut cluster, &b);
    cluster.sequence.mark(owner == "B");
    cluster.sequence.finish(owner == "B", format!("after the crash of A, the owner is {owner}"))
}

/// Returns the owner. B has no rival, so its claim needs no transaction.
fn claim_if_free(cluster: &mut Cluster, b: &ConsistentCore) -> String {
    if cluster.run(b.get("owner")).unwrap().is_none() {
        cluster.sequence.arrow("store", "B", "no owner");
        cluster.run(b.put("owner", "B")).unwrap();
        cluster.sequence.arrow("B", "store", "claim");
    }
    let owner = cluster.run(b.get("owner")).unwrap().unwrap().value.escape_ascii().to_string();
    cluster.sequence.arrow("store", "B", format!("owner={owner}"));
    owner
}

#[test]
fn the_page_states_the_cost() {
    let (mut cluster, [_a, _b, leader]) = Cluster::start(&[], ConsistentCore::of_node);
    let mut leases = vec![cluster.run(leader.lease()).unwrap()];
    let grant = cluster.cost(|it| leases.push(it.run(leader.lease()).unwrap()));
    let renewal = cluster.cost(|it| it.wait(5000)).syncs;
    assert_stated("lease", &format!("a grant takes {grant}. One renewal, with {renewal} syncs"));
}
