//! The services of the host: TLS, changes of the members, and backups.

use quorate_systems::administration;

use crate::releases::Brokers;

#[test]
fn peers_and_administrators_with_wrong_certificates_are_refused_and_logged() {
    administration::refuse_wrong_certificates::<Brokers>().unwrap();
}

#[test]
fn an_administrator_grows_and_shrinks_the_cluster() {
    administration::grow_and_shrink::<Brokers>().unwrap();
}
