//! The services of the host: TLS, changes of the members, and backups.

use std::fs;

use mini_etcd::proto::{Empty, MemberId};
use quorate_systems::administration::{self, Certificates};
use tonic::Code;

use crate::flags::Server;
use crate::kit::start;
use crate::releases::Etcd;

#[test]
fn empty_nodes_found_a_cluster_unless_one_joins() {
    administration::found_on_a_network::<Etcd>(false).unwrap();
}

#[test]
fn peers_and_administrators_with_wrong_certificates_are_refused_and_logged() {
    administration::refuse_wrong_certificates::<Etcd>().unwrap();
}

#[test]
fn an_administrator_grows_and_shrinks_the_cluster() {
    administration::grow_and_shrink::<Etcd>().unwrap();
}

#[test]
fn a_backup_under_load_restores_all_that_was_acknowledged() {
    administration::back_up_and_restore::<Etcd>().unwrap();
}

#[tokio::test]
async fn a_client_without_a_certificate_changes_no_member_under_tls() {
    let certificates = Certificates::issue().unwrap();
    let (_cluster, [client, _]) = start(&certificates.arguments()).await;
    let refusal = client.call::<Empty>("MemberRemove", MemberId { id: 2 }).await.unwrap_err();
    assert_eq!(refusal.code(), Code::PermissionDenied);
}

#[tokio::test]
async fn a_plain_port_beside_an_authenticated_one_changes_no_member() {
    let mut server = Server::new("n1");
    server.peer_scheme = "https";

    // The member takes this id from its directory, so that the certificate of `n1` fits.
    let data = server.directory.path().join("data");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("SYSTEM"), "node 1 of mini-etcd").unwrap();

    let certificates = Certificates::issue().unwrap();
    let for_peers @ [_, files, ..] = certificates.arguments();
    let for_clients = format!(
        "--cert-file={files}/n1.pem --key-file={files}/n1.key --trusted-ca-file={files}/ca.pem"
    );
    let placement = server.flags().replace("client-urls=", "client-urls=https://127.0.0.1:0,");
    server.start(&format!("{placement} {for_clients} {}", for_peers.join(" ")), &[]).unwrap();

    let client = server.serving().await;
    let refusal = client.call::<Empty>("MemberRemove", MemberId { id: 1 }).await.unwrap_err();
    assert_eq!(refusal.code(), Code::PermissionDenied);
}
