//! The services of the host: TLS, changes of the members, and backups.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::UnregisterBrokerRequest;
use mini_kafka::client;
use quorate_systems::{Cluster, administration};

use crate::kit::{PROGRAM, bounded};
use crate::releases::Brokers;

#[test]
fn only_init_founds_a_cluster_on_a_network() {
    administration::found_on_a_network::<Brokers>(true).unwrap();
}

#[test]
fn peers_and_administrators_with_wrong_certificates_are_refused_and_logged() {
    administration::refuse_wrong_certificates::<Brokers>().unwrap();
}

#[test]
fn an_administrator_grows_and_shrinks_the_cluster() {
    administration::grow_and_shrink::<Brokers>().unwrap();
}

#[tokio::test]
async fn a_client_without_a_certificate_changes_no_broker_under_tls() {
    let certificates = administration::Certificates::issue().unwrap();
    let cluster = Cluster::found(PROGRAM, 2, &certificates.arguments()).unwrap();
    let request = UnregisterBrokerRequest::default().with_broker_id(2.into());
    let response = bounded(client::call(cluster.address(1), &request)).await.unwrap();
    assert_eq!(response.error_code, ResponseError::ClusterAuthorizationFailed.code());
}
