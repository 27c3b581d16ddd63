//! Parts that the application runs itself.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, ready};
use parking_lot::Mutex;
use quorate::host::{MemberChange, Operable, PartStatus};
use quorate::internal::{AdminClient, Role, Security, Selection};
use quorate::{Bytes, CustomPart, Host, NodeId};
use quorate_harness::Site;
use quorate_harness::wait_async::until;
use quorate_transport::rpc;

use crate::server::site::node_config;
use crate::server::tls::{Authority, authority, issue};

/// Remembers the changes that it is asked for.
#[derive(Clone, Default)]
struct Logs(Arc<Mutex<Vec<MemberChange>>>);

impl Operable for Logs {
    fn status(&self, mut status: PartStatus) -> BoxFuture<'_, PartStatus> {
        status.set_unready("it is loading");
        ready(status).boxed()
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        ready("# TYPE logs gauge\nlogs 12\n".to_owned()).boxed()
    }

    fn change(&self, change: &MemberChange) -> Option<BoxFuture<'_, Result<(), String>>> {
        self.0.lock().push(change.clone());
        Some(ready(Err("it has the last copy".to_owned())).boxed())
    }
}

async fn start(site: &Site, id: u64, authority: &Authority, logs: Logs) -> (Host, CustomPart) {
    let mut config = node_config(site, id, &[1, 2]);
    config.tls = Some(issue(&config.data, authority, &[&format!("n{id}"), "node"]));
    let host = Host::start(config).await.unwrap();
    let part = CustomPart::on(&host, "logs", logs).await.unwrap();
    (host, part)
}

#[tokio::test]
async fn operators_see_a_custom_part_and_cannot_bypass_it() {
    let site = Site::new();
    let authority = authority();
    let logs = Logs::default();
    let (host, _) = start(&site, 1, &authority, logs.clone()).await;
    let (second, _) = start(&site, 2, &authority, Logs::default()).await;
    until(async || host.status().await.identity.is_some()).await;

    assert_eq!(host.status().await.parts[0].to_string(), "logs: it is loading");
    assert!(host.metrics().await.contains("\nlogs 12\n"));

    let refusal = host.backup(Vec::new()).await.unwrap_err();
    assert!(refusal.to_string().starts_with("cannot back up `logs`"), "{refusal}");

    let refusal = host.remove(NodeId(2)).await.unwrap_err();
    assert_eq!(refusal.to_string(), "it has the last copy");
    assert_eq!(*logs.0.lock(), [MemberChange::Remove { node: NodeId(2), is_forced: false }]);

    // The other parts would change without this one.
    let admin = issue(&site.directory(3), &authority, &["admin"]);
    let security = Security::load(&admin, &[]).unwrap();
    let tool = AdminClient::connect(&[site.address(1)], &security, None, TIMEOUT).await.unwrap();
    let removal = MemberChange::Remove { node: NodeId(2), is_forced: false };
    let refusal = tool.change(removal, Role::Voter, Selection::of(&["logs"])).await.unwrap_err();
    assert_eq!(refusal.to_string(), "`logs` changes all parts together: name no part");

    assert_eq!(host.status().await.hosts.len(), 2);
    tokio::join!(host.stop(), second.stop());
}

#[tokio::test]
async fn a_custom_part_connects_through_its_host_and_answers_only_nodes() {
    let site = Site::new();
    let authority = authority();
    let (host, first) = start(&site, 1, &authority, Logs::default()).await;
    let (second_host, second) = start(&site, 2, &authority, Logs::default()).await;

    let [first_tcp, second_tcp] = [&first, &second].map(|part| part.start_tcp(|_| {}).unwrap());
    first.set_peer(&first_tcp, NodeId(2), &site.address(2));
    second.set_peer(&second_tcp, NodeId(1), &site.address(1));
    until(async || first_tcp.is_connected(NodeId(2))).await;

    let _server = first.serve(|request| ready(request.body), |_| {});
    let address = site.address(1);
    let call = async |client: rpc::Client| client.call(Bytes::from("tea"), TIMEOUT).await.unwrap();
    assert_eq!(call(second.client(&address, |_| {})).await.body, "tea");

    // A writer of another part must not act as a node.
    let writer = issue(&site.directory(3), &authority, &["writer"]);
    let refused = host.status().await.refused;
    let response = call(CustomPart::remote("logs", &address, Some(&writer), |_| {}).unwrap()).await;
    assert_eq!(response.status, CustomPart::FORBIDDEN);
    assert!(host.status().await.refused > refused);
    tokio::join!(host.stop(), second_host.stop());
}

const TIMEOUT: Duration = Duration::from_secs(60);
