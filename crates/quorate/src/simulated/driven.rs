//! Runs the protocol and the state of a node without a host, so that a test controls each message
//! and each write. Such a node has none of the safeguards of a host.

use quorate_consensus::raft::{Answer, Query, Record};
use quorate_core::{Storage, Timer, Transport};
use quorate_transport::rpc;

use super::{NodeConfig, Notes, Options, Relay, setup};
use crate::engine::node::{AnyNode, Parts};
use crate::engine::server::service::ClientService;
use crate::engine::state::keeper::InitialState;
use crate::engine::state::program::program;
use crate::{ClientConfig, Machine, Node, StartError, StateMachine, StopError};

/// Returns a node, and the future that runs it.
///
/// # Errors
///
/// [`StartError`] if the records cannot be read, or if the configuration is invalid.
pub fn drive<S: StateMachine>(
    config: NodeConfig,
    seed: u64,
    storage: impl Storage<Record, Query = Query, Answer = Answer>,
    transport: impl Transport,
    timer: impl Timer,
) -> Result<(Node<S>, impl Future<Output = Result<(), StopError>> + Send), StartError> {
    let notes = Notes { is_in_doubt: storage.is_in_doubt(), ..Notes::default() };
    let mut setup = setup(&config, Options { notes, ..Options::default() }, seed);
    setup.program = program::<S>(&config);
    let relay = Relay::start(setup, storage.replay(), || timer.now())?;

    let Parts { owner, runner, ended } =
        AnyNode::assemble(&config, relay, InitialState::in_memory::<S>(), None)?;
    let running = async move {
        let result = runner.run(storage, transport, timer).await;
        _ = ended.send(result.clone());
        result
    };
    Ok((Node::around(owner), running))
}

/// Answers one call of a client.
pub async fn answer<S: Machine>(node: &Node<S>, request: rpc::Request) -> rpc::Response {
    ClientService(node.any()).answer(request).await
}

/// Returns the settings of a client whose server passes each call to [`answer`].
#[must_use]
pub fn client_config(address: impl ToString) -> ClientConfig {
    ClientConfig { calls_hosts: false, ..ClientConfig::new([address]) }
}
