//! Starts a node with the storage, the transport and the timer of its caller.

use quorate_consensus::raft::{Answer, Query, Record};
use quorate_core::{SplitMix64, Storage, Timer, Transport};

use crate::engine::config::Config;
use crate::engine::error::{StartError, StopError};
use crate::engine::node::{AnyNode, Node, Parts};
use crate::engine::protocol::relay::{Limits, Notes, Relay, Setup};
use crate::engine::state::keeper::InitialState;
use crate::engine::state::machine::StateMachine;
use crate::engine::state::program::program;

impl<S: StateMachine> Node<S> {
    /// Makes a node that uses any storage, transport and timer, in real or virtual time. The future
    /// runs the node, including its state: poll it until it ends. This call blocks while it reads
    /// the records.
    ///
    /// The caller takes over these duties of [`start`](Self::start):
    ///
    /// - **Seed.** Give each start of each node another `seed`. The identity of a new cluster is
    ///   drawn from it.
    /// - **Addresses.** Let the transport reach every member by its id, also a node that is being
    ///   [added](Self::add). Until then, `add` waits.
    ///   [`Status::addresses`](crate::Status::addresses) has the addresses that `add` got.
    /// - **Ports.** Protect the transport, and pass the calls of clients to
    ///   [`answer`](Self::answer). The node opens no port, and reads no certificate.
    /// - **Storage.** Give each node its own. The records of another node are refused only until
    ///   the first of them is compacted.
    /// - **Corruption.** Implement the methods of [`Storage`] for marks and doubt, as
    ///   `RaftStore::open_marked` does.
    /// - **Memory.** Leave room for the encoded snapshot, which is not spooled to a file.
    /// - **Stack.** Poll the future on a thread whose stack suffices for the deepest state.
    /// - **Slow commands.** `apply` runs in the future, so a slow one delays heartbeats, and can
    ///   cause an election. A node [`on`](Self::on) a host has a thread for it, on any runtime.
    /// - **Repairs.** [`found_alone`](crate::found_alone) and
    ///   [`recover_alone`](crate::recover_alone) work if the storage is a `RaftStore` in
    ///   `config.data`. Notes of [`skip_entry`](crate::skip_entry) are not read, and
    ///   [`StopError::Replaced`] is not remembered. A former storage of a node is not recognized as
    ///   [`StopError::Superseded`], so never return to one.
    ///
    /// # Errors
    ///
    /// [`StartError`] if the records cannot be read, or if the configuration is invalid.
    ///
    /// # Examples
    ///
    /// Nodes in one process, without sockets. The example `node_simulated` runs in virtual time.
    ///
    /// ```
    /// use quorate::{Config, Node, StateMachine};
    /// use quorate_raft_store::RaftStore;
    /// use quorate_transport::{Network, TokioTimer};
    ///
    /// async fn start_in_process<S: StateMachine>(
    ///     config: Config,
    ///     seed: u64,
    ///     network: &Network,
    /// ) -> Result<Node<S>, Box<dyn std::error::Error>> {
    ///     let log = quorate_wal::Config::default();
    ///     let (storage, _) = RaftStore::open_marked(&config.data, log)?;
    ///     let transport = network.join(config.node);
    ///     let (node, running) = Node::over(config, seed, storage, transport, TokioTimer::new())?;
    ///     tokio::spawn(running);
    ///     Ok(node)
    /// }
    /// ```
    pub fn over(
        config: Config,
        seed: u64,
        storage: impl Storage<Record, Query = Query, Answer = Answer>,
        transport: impl Transport,
        timer: impl Timer,
    ) -> Result<(Self, impl Future<Output = Result<(), StopError>> + Send), StartError> {
        let mut random = SplitMix64::new(seed);
        let setup = Setup {
            config: config.clone(),
            program: program::<S>(&config),
            generation: u128::from(random.next_u64()) << 64 | u128::from(random.next_u64()),
            seed: random.next_u64(),
            store: None,
            limits: Limits::default(),
            notes: Notes { is_in_doubt: storage.is_in_doubt(), ..Notes::default() },
        };
        let relay = Relay::start(setup, storage.replay(), || timer.now())?;
        let Parts { owner, runner, ended } =
            AnyNode::assemble(&config, relay, InitialState::in_memory::<S>(), None)?;
        let running = async move {
            let result = runner.run(storage, transport, timer).await;
            _ = ended.send(result.clone());
            result
        };
        Ok((Self::around(owner), running))
    }
}
