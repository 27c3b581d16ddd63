//! The services of the host: TLS, changes of the members, and backups.

use quorate_systems::administration;

use crate::releases::Ensemble;

#[test]
fn empty_nodes_found_a_cluster_unless_one_joins() {
    administration::found_on_a_network::<Ensemble>(false).unwrap();
}

#[test]
fn peers_and_administrators_with_wrong_certificates_are_refused_and_logged() {
    administration::refuse_wrong_certificates::<Ensemble>().unwrap();
}

#[test]
fn an_administrator_grows_and_shrinks_the_cluster() {
    administration::grow_and_shrink::<Ensemble>().unwrap();
}

#[test]
fn a_backup_under_load_restores_all_that_was_acknowledged() {
    administration::back_up_and_restore::<Ensemble>().unwrap();
}
