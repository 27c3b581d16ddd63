//! The services of the host: TLS, changes of the members, and backups.

use mini_etcd::proto::{Empty, MemberId};
use quorate_systems::administration::{self, Certificates};
use tonic::Code;

use crate::kit::start;
use crate::releases::Etcd;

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
