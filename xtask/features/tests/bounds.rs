//! Errors work with `?`, and futures can be spawned. The compiler makes these checks.
#![expect(dead_code, reason = "the functions only have to compile")]

use quorate::consensus::Register;
use quorate::transactions::{Participant, Resource};
use quorate_consensus::{UpdateQueue, UpdateSender};
use quorate_membership::Cluster;
use quorate_transactions::saga::Sagas;
use quorate_wal::{NodeId, Wal};

fn errors_of_wal() {
    is_error::<quorate_wal::ConfigError>();
    is_error::<quorate_wal::entry_log::CompactError>();
    is_error::<quorate_wal::recovery::Why>();
    is_error::<quorate_wal::OpenError>();
    is_error::<quorate_wal::recovery::Unsupported>();
    is_error::<quorate_wal::WriteError>();
    is_error::<quorate_wal::ReadError>();
    is_error::<quorate_wal::maintenance::CompactionError>();
    is_error::<quorate_wal::maintenance::CopyError>();
    is_error::<quorate_wal::RestoreError>();
    is_error::<quorate_wal::TailError>();
    is_error::<quorate_wal::snapshot::SnapshotWhy>();
    is_error::<quorate_wal::snapshot::OpenSnapshotsError>();
    is_error::<quorate_wal::snapshot::SnapshotWriteError>();
    is_error::<quorate_wal::snapshot::SnapshotReadError>();
    is_error::<quorate_wal::snapshot::InstallError>();
    is_error::<quorate_wal::ParseIdError>();
}

fn errors_of_consensus() {
    is_error::<quorate_consensus::QuorumError>();
    is_error::<quorate_consensus::TooMany>();
    is_error::<quorate_consensus::SendError<String>>();
    is_error::<quorate::consensus::CompareError>();
    is_error::<quorate::host::RequestError>();
    is_error::<quorate::host::StartError>();
    is_error::<quorate::host::StopError>();
    is_error::<quorate_consensus::paxos::ConfigError>();
    is_error::<quorate_consensus::paxos::Failed>();
    is_error::<quorate_consensus::paxos::Refused>();
    is_error::<quorate_consensus::raft::ChangeError>();
    is_error::<quorate_consensus::raft::ConfigError>();
    is_error::<quorate_consensus::raft::ProposeError>();
    is_error::<quorate_consensus::raft::ReadError>();
    is_error::<quorate_consensus::raft::RestoreError>();
    is_error::<quorate_consensus::raft::SnapshotError>();
    is_error::<quorate_consensus::raft::TransferError>();
}

fn errors_of_membership() {
    is_error::<quorate_membership::ConfigError>();
    is_error::<quorate_membership::cluster::JoinError>();
    is_error::<quorate_membership::KeyringError>();
    is_error::<quorate_membership::NameCollision>();
    is_error::<quorate_membership::cluster::NotJoined>();
    is_error::<quorate_membership::TooLarge>();
}

fn errors_of_transactions() {
    is_error::<quorate_transactions::Conflict>();
    is_error::<quorate_transactions::DecodeError>();
    is_error::<quorate::transactions::TransactError>();
    is_error::<quorate_transactions::lock::AcquireError>();
    is_error::<quorate_transactions::lock::PrepareError>();
    is_error::<quorate_transactions::percolator::Error>();
    is_error::<quorate_transactions::percolator::WrongLog>();
    is_error::<quorate_transactions::receiver::Full>();
    is_error::<quorate_transactions::receiver::NotInFlight>();
    is_error::<quorate_transactions::saga::Failure>();
    is_error::<quorate_transactions::saga::ConfigError>();
    is_error::<quorate_transactions::saga::StartError>();
    is_error::<quorate_transactions::saga::CommandError>();
    is_error::<quorate_transactions::saga::DefinitionError>();
    is_error::<quorate_transactions::saga::OpenError>();
    is_error::<quorate_transactions::saga::StepError>();
    is_error::<quorate_transactions::two_phase::ConfigError>();
    is_error::<quorate_transactions::two_phase::CommitError>();
    is_error::<quorate_transactions::two_phase::CommandError>();
}

fn futures_of_wal(wal: &Wal) {
    is_send(wal.append("").unwrap());
    is_send(async {
        let _tail: quorate_wal::Tail = any();
        std::future::ready(()).await;
    });
}

fn futures_of_a_queue(mut queue: UpdateQueue<String>, sender: &UpdateSender<String>) {
    is_send(queue.recv(any()));
    is_send(sender.send(any(), 1));
}

fn futures_of_a_register(register: &Register<String>) {
    is_send(Register::<String>::start(any()));
    is_send(Register::<String>::start_with(any(), |_| {}));
    is_send(register.read());
    is_send(register.write(any()));
    is_send(register.compare_and_set(any(), any()));
    is_send(register.set_if_empty(any()));
    is_send(register.stop());
    is_send(register.stopped());
}

fn futures_of_a_cluster(cluster: &Cluster) {
    is_send(cluster.joined(any()));
    is_send(cluster.changes().next());
    is_send(cluster.events().next());
}

fn futures_of_sagas(sagas: &Sagas) {
    is_send(sagas.start(any(), "", ""));
    is_send(sagas.submit(any(), "", ""));
    is_send(sagas.cancel(any()));
    is_send(sagas.park(any()));
    is_send(sagas.resume(any(), any()));
    is_send(sagas.progress(any()));
    is_send(sagas.open());
    is_send(sagas.parked());
    is_send(sagas.is_storage_full());
}

fn futures_of_a_participant<R: Resource<Work = i64>>(node: &Participant<R>) {
    is_send(Participant::<R>::start(any()));
    is_send(Participant::<R>::start_with(any(), |_| {}));
    is_send(node.transact([(NodeId(1), 1)]));
    is_send(node.read(|_| 1));
    is_send(node.in_doubt());
    is_send(node.incidents());
    is_send(node.resolve(any(), any()));
    is_send(node.forget(any()));
    is_send(node.stop());
    is_send(node.stopped());
}

/// These are the bounds of anyhow, and of `Box<dyn Error + Send + Sync>`.
fn is_error<E: std::error::Error + Send + Sync + 'static>() {}

fn is_send(_: impl Future + Send) {}

fn any<T>() -> T {
    unreachable!("no function of this module is called")
}
