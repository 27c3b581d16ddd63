//! Locks and elections.

use mini_etcd::client::Client;
use mini_etcd::proto::*;
use tokio::task::JoinHandle;
use tonic::Status;

use crate::kit::{bounded, delete, range, start, until};

/// Begins a call of `Lock`, and waits until the queue has `length` keys.
async fn queue(
    client: &Client,
    lease: i64,
    length: i64,
) -> JoinHandle<Result<LockResponse, Status>> {
    let caller = client.clone();
    let call =
        tokio::spawn(
            async move { caller.call("Lock", LockRequest { name: "L".into(), lease }).await },
        );
    wait_for_length(client, length).await;
    call
}

async fn wait_for_length(client: &Client, length: i64) {
    until(async || client.range(range("L/", "L0")).await.unwrap().count == length).await;
}

#[tokio::test]
async fn callers_that_give_up_or_lose_their_lease_leave_the_queue() {
    let (_cluster, [client]) = start(&[]).await;
    let held = queue(&client, 0, 1).await.await.unwrap().unwrap();
    let impatient = queue(&client, client.grant(600).await.unwrap(), 2).await;
    let id = client.grant(600).await.unwrap();
    let expired = queue(&client, id, 3).await;
    let last = queue(&client, client.grant(600).await.unwrap(), 4).await;

    impatient.abort();
    client.call::<Empty>("LeaseRevoke", Lease { id }).await.unwrap();
    assert_eq!(bounded(expired).await.unwrap().unwrap_err().message(), "mutex: session is expired");
    wait_for_length(&client, 2).await;
    let unlocked: Acknowledgement =
        client.call("Unlock", UnlockRequest { key: held.key }).await.unwrap();
    assert_eq!(bounded(last).await.unwrap().unwrap().header, unlocked.header);
}

#[tokio::test]
async fn a_lock_also_waits_for_a_client_with_keys_of_its_own() {
    let (_cluster, [client]) = start(&[]).await;
    client.put("L/other-recipe", "").await.unwrap();
    let waiting = queue(&client, 0, 2).await;
    for _ in 0..10 {
        client.put("L/other-recipe", "").await.unwrap();
    }
    let released = delete(&client, "L/other-recipe", "").await;
    assert_eq!(bounded(waiting).await.unwrap().unwrap().header.unwrap().revision, released);
}

#[tokio::test]
async fn an_observer_sees_each_leader_and_each_value() {
    let (_cluster, [client]) = start(&[]).await;
    let election = LeaderRequest { name: "L".into() };
    let vacant = client.call::<Empty>("Leader", election.clone()).await.unwrap_err();
    assert_eq!(vacant.message(), "election: no leader");
    let campaign = CampaignRequest { name: "L".into(), lease: 0, value: "a".into() };
    let CampaignResponse { leader, .. } = client.call("Campaign", campaign).await.unwrap();
    let mut seen = client
        .stream::<_, LeaderResponse>("Observe", futures::stream::iter([election]))
        .await
        .unwrap();
    let mut next_value = async || bounded(seen.message()).await.unwrap().unwrap().kv.unwrap().value;
    assert_eq!(next_value().await, "a");

    let _successor = queue(&client, 0, 2).await;
    let proclaim = ProclaimRequest { leader: leader.clone(), value: "b".into() };
    client.call::<Empty>("Proclaim", proclaim.clone()).await.unwrap();
    client.call::<Empty>("Resign", ResignRequest { leader }).await.unwrap();
    assert_eq!([next_value().await, next_value().await], ["b", ""]);
    let deposed = client.call::<Empty>("Proclaim", proclaim).await.unwrap_err();
    assert_eq!(deposed.message(), "election: not leader");
}
