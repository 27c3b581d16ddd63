//! The steps that move a log to other replicas.

use quorate_replication::primary::{Roles, Step};
use quorate_replication::{Copies, NodeId};

use crate::cluster::Cluster;

#[test]
fn a_log_moves_only_to_replicas_that_have_copied_it() {
    let mut cluster = Cluster::new(2);
    cluster.append(1, "a", Copies::All);
    let log = cluster.log(1);

    cluster.start(3);
    move_toward(&mut cluster, &[3, 4]);
    assert_eq!(cluster.in_sync(), [1, 2, 3]);
    assert_eq!(cluster.primaries(), [1]);

    cluster.start(4);
    move_toward(&mut cluster, &[3, 4]);
    assert_eq!(cluster.roles.replicas, [3, 4].map(NodeId).into());
    assert_eq!(cluster.primaries(), [3]);
    assert_eq!(cluster.log(4), log);
}

#[test]
fn a_move_to_a_dead_replica_can_be_taken_back() {
    let mut cluster = Cluster::new(1);
    move_toward(&mut cluster, &[2]);
    assert_eq!(cluster.roles.replicas, [1, 2].map(NodeId).into());

    move_toward(&mut cluster, &[1]);
    assert_eq!(cluster.roles.replicas, [NodeId(1)].into());
}

#[test]
fn a_reached_or_empty_target_has_no_step() {
    let roles = Roles::new(NodeId(1), [NodeId(2)]);
    assert_eq!(roles.step_toward(&[2, 1].map(NodeId)), None);
    assert_eq!(roles.step_toward(&[]), None);
}

fn move_toward(cluster: &mut Cluster, target: &[u64]) {
    let target: Vec<_> = target.iter().copied().map(NodeId).collect();
    for _ in 0..5 {
        cluster.run(3);
        let primary = cluster.primaries()[0];
        match cluster.roles.step_toward(&target) {
            Some(Step::Propose(roles)) => {
                assert!(cluster.roles.compare_and_set(roles.clone()));
                cluster.command(primary, |replica, now| replica.assign(now, roles));
            }
            Some(Step::Transfer(to)) => {
                cluster.command(primary, |replica, now| replica.transfer(now, to)).unwrap();
            }
            None => {}
        }
    }
}
