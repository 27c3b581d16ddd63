//! Clusters with their faults, and queries.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use mini_cassandra::client::{Connection, Page, Query, QueryError};
use mini_cassandra::{Level, Value};
use quorate_harness::Process;
use quorate_systems::{Cluster, Failure, Ports};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// A cluster with the table `ks.t`, of which every node is a replica.
pub(crate) struct Cassandra {
    pub(crate) cluster: Cluster,
    nodes: u64,
    founders: u64,
    /// The further arguments of each node that has a seed.
    joiners: BTreeMap<u64, Vec<String>>,
    http: Vec<Ports>,
    arguments: Vec<String>,
}

impl Cassandra {
    /// Starts nodes whose requests do not time out on a busy machine.
    pub(crate) async fn start(nodes: u64, arguments: &[&str]) -> Self {
        Self::with_timeout(nodes, "20000", arguments).await
    }

    pub(crate) async fn with_timeout(nodes: u64, millis: &str, arguments: &[&str]) -> Self {
        Self::of_program(PROGRAM.as_ref(), nodes, millis, arguments).await
    }

    pub(crate) async fn of_program(
        program: &Path,
        nodes: u64,
        millis: &str,
        arguments: &[&str],
    ) -> Self {
        let mut cluster = Cluster::found(program, 0, &[]).unwrap();
        for id in 1..=nodes {
            cluster.add(id, Ports::reserve(2).unwrap());
        }
        let http = (0..nodes).map(|_| Ports::reserve(1).unwrap()).collect();
        let arguments = [&["--faults", "--request-timeout-ms", millis], arguments].concat();
        let arguments = arguments.into_iter().map(str::to_owned).collect();
        let mut cassandra =
            Self { cluster, nodes, founders: nodes, joiners: BTreeMap::new(), http, arguments };
        for id in 1..=nodes {
            cassandra.restart(id);
        }
        cassandra.wait_until_whole().await;
        cassandra.create("ks", nodes).await;
        cassandra
    }

    pub(crate) fn restart(&mut self, id: u64) {
        self.try_start(id, &[]).unwrap();
    }

    pub(crate) fn try_start(&mut self, id: u64, further: &[&str]) -> Result<(), Failure> {
        let http = self.http_address(id);
        let common: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        let mut arguments = [&common[..], &["--http", &http], further].concat();
        let mut peers = Vec::from_iter(1..=self.founders);
        if let Some(joining) = self.joiners.get(&id) {
            arguments.extend(joining.iter().map(String::as_str));
            peers = vec![id];
        }
        self.cluster.start_with_peers(id, &peers, &arguments)
    }

    /// Lets each start of `id` have a seed. New ids must follow the last one.
    pub(crate) fn plan(&mut self, id: u64, seed: u64, further: &[&str]) {
        if id > self.nodes {
            self.cluster.add(id, Ports::reserve(2).unwrap());
            self.http.push(Ports::reserve(1).unwrap());
            self.nodes = id;
        }
        let mut arguments = vec![format!("--seed={}", self.cluster.address(seed))];
        arguments.extend(further.iter().map(ToString::to_string));
        self.joiners.insert(id, arguments);
    }

    pub(crate) fn join(&mut self, id: u64, seed: u64, further: &[&str]) -> Result<(), Failure> {
        self.plan(id, seed, further);
        self.try_start(id, &[])
    }

    /// Runs a subcommand against a node, and returns its output.
    pub(crate) fn tool(
        &self,
        id: u64,
        arguments: &str,
    ) -> impl Future<Output = Result<String, String>> + use<> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let output = || file.as_file().try_clone().unwrap();
        let mut command = Command::new(PROGRAM);
        command.args(arguments.split(' ')).arg(format!("--host={}", self.cluster.address(id)));
        command.stdin(Stdio::null()).stdout(output()).stderr(output());
        let mut process = Process::spawn(&mut command).unwrap();
        async move {
            eventually(async || process.try_wait().unwrap().is_some()).await;
            let text = fs::read_to_string(file).unwrap();
            if process.wait().unwrap().success() { Ok(text) } else { Err(text) }
        }
    }

    /// Waits until a node has ended by itself, without an error.
    pub(crate) async fn wait_for_exit(&mut self, id: u64) {
        eventually(async || self.cluster.exit_code(id).is_some()).await;
        assert_eq!(self.cluster.exit_code(id), Some(0));
    }

    /// Changes the replication factor of `ks`, and waits for the end of the move.
    pub(crate) async fn set_factor(&self, id: u64, factor: u64) {
        self.wait_for_rows(id, ONE, &alter(factor), &[]).await;
        self.wait_for_metric(id, "moving", 0).await;
    }

    pub(crate) fn wipe(&mut self, id: u64) {
        self.cluster.kill(id);
        fs::remove_dir_all(self.cluster.directory(id)).unwrap();
    }

    /// Lets only `side` run. The nodes see this like a network partition, but without a delay.
    pub(crate) async fn run_only(&mut self, side: &[u64]) {
        for id in 1..=self.nodes {
            self.cluster.kill(id);
        }
        for &id in side {
            self.restart(id);
        }
        self.wait_for_side(side).await;
    }

    /// Creates a keyspace with the table `t`.
    pub(crate) async fn create(&self, keyspace: &str, factor: u64) {
        self.create_at(1, keyspace, factor).await;
    }

    pub(crate) async fn create_at(&self, id: u64, keyspace: &str, factor: u64) {
        let map = format!("{{'class': 'SimpleStrategy', 'replication_factor': {factor}}}");
        for text in [
            format!("CREATE KEYSPACE IF NOT EXISTS {keyspace} WITH replication = {map}"),
            format!("CREATE TABLE IF NOT EXISTS {keyspace}.t {COLUMNS}"),
        ] {
            self.wait_for_rows(id, ONE, &text, &[]).await;
        }
    }

    /// Writes the file `SIDE` or `SLOW`, and waits until the node has read it.
    pub(crate) async fn set_fault(&self, id: u64, file: &str, content: &str) {
        let changes = || self.reports(id).matches("faults have changed").count();
        let before = changes();
        fs::write(self.cluster.directory(id).join(file), content).unwrap();
        eventually(async || changes() > before).await;
    }

    pub(crate) async fn connect(&self, id: u64) -> Connection {
        bounded(Connection::open(self.cluster.address(id))).await.unwrap()
    }

    pub(crate) async fn run(&self, id: u64, query: &Query) -> Result<Page, QueryError> {
        bounded(async { Connection::open(self.cluster.address(id)).await?.run(query).await }).await
    }

    pub(crate) async fn rows(&self, id: u64, level: Level, text: &str) -> Vec<String> {
        let outcome = self.run(id, &Query::new(level, text)).await;
        outcome.unwrap_or_else(|error| panic!("n{id}: {text:.200}: {error}")).rows
    }

    /// Returns the code and the message.
    pub(crate) async fn error(&self, id: u64, level: Level, text: &str) -> String {
        self.run(id, &Query::new(level, text)).await.unwrap_err().to_string()
    }

    /// Inserts the row with `c = 0` into each partition of `keys`.
    pub(crate) async fn fill(&self, id: u64, level: Level, table: &str, keys: Vec<u32>) {
        let keys: Vec<_> = keys.iter().map(u32::to_string).collect();
        let text = format!("UPDATE {table} SET v = 'x' WHERE k IN ({}) AND c = 0", keys.join(","));
        self.rows(id, level, &text).await;
    }

    pub(crate) async fn wait_for_rows(&self, id: u64, level: Level, text: &str, rows: &[&str]) {
        let query = Query::new(level, text);
        eventually(async || self.run(id, &query).await.is_ok_and(|page| page.rows == rows)).await;
    }

    pub(crate) async fn wait_until_whole(&self) {
        self.wait_for_side(&Vec::from_iter(1..=self.nodes)).await;
    }

    /// Waits until these nodes are ready, and see exactly each other.
    pub(crate) async fn wait_for_side(&self, side: &[u64]) {
        for &id in side {
            self.wait_for_metric(id, "nodes_up", side.len() as u64).await;
        }
        for &id in side {
            eventually(async || self.get(id, "/readyz").await.contains("200 OK")).await;
        }
    }

    pub(crate) async fn wait_for_metric(&self, id: u64, prefix: &str, value: u64) {
        eventually(async || self.metric(id, prefix).await == value).await;
    }

    pub(crate) async fn wait_for_report(&self, id: u64, words: &str) {
        eventually(async || self.reports(id).contains(words)).await;
    }

    /// Returns the sum of the samples that begin with `prefix`.
    pub(crate) async fn metric(&self, id: u64, prefix: &str) -> u64 {
        let text = self.get(id, "/metrics").await;
        let prefix = format!("cassandra_{prefix}");
        let lines = text.lines().filter(|it| it.starts_with(&prefix));
        let values = lines.map(|line| line.split_once(' ').unwrap().1.parse::<u64>().unwrap());
        values.reduce(|sum, value| sum + value).unwrap()
    }

    pub(crate) async fn get(&self, id: u64, path: &str) -> String {
        let mut stream = TcpStream::connect(self.http_address(id)).await.unwrap();
        let request =
            format!("GET {path} HTTP/1.1\r\naccept: application/openmetrics-text\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        bounded(stream.read_to_string(&mut response)).await.unwrap();
        response
    }

    fn reports(&self, id: u64) -> String {
        self.cluster.log(id)
    }

    fn http_address(&self, id: u64) -> String {
        self.http[usize::try_from(id).unwrap() - 1].addresses()[0].to_string()
    }
}

impl Drop for Cassandra {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for id in 1..=self.nodes {
                eprintln!("{}", self.cluster.log(id));
            }
        }
    }
}

pub(crate) fn insert(partition: u32, row: u32, value: &str) -> String {
    format!("INSERT INTO ks.t (k, c, v) VALUES ({partition}, {row}, '{value}')")
}

pub(crate) fn alter(factor: u64) -> String {
    let map = format!("{{'class': 'SimpleStrategy', 'replication_factor': {factor}}}");
    format!("ALTER KEYSPACE ks WITH replication = {map}")
}

pub(crate) fn bound(text: &str, values: &[Value]) -> Query {
    Query { values: values.to_vec(), ..Query::new(ONE, text) }
}

pub(crate) fn set(bytes: impl Into<Vec<u8>>) -> Value {
    Value::Set(bytes.into().into())
}

/// Asserts that `text` has the parts of `pattern` between `..`, in their order.
#[track_caller]
pub(crate) fn assert_like(text: impl ToString, pattern: &str) {
    let text = text.to_string();
    let rest = pattern.split("..").try_fold(&*text, |rest, it| Some(rest.split_once(it.trim())?.1));
    assert!(rest.is_some(), "expected `{pattern}` in `{text:.2000}`");
}

pub(crate) async fn eventually(mut holds: impl AsyncFnMut() -> bool) {
    bounded(async {
        while !holds().await {
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

/// Ends a test that hangs.
pub(crate) async fn bounded<T>(future: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(90), future).await.expect("the test hangs")
}

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_mini-cassandra");
pub(crate) const COLUMNS: &str = "(k int, c int, v text, w text, PRIMARY KEY (k, c))";
pub(crate) const COUNT: &str = "SELECT count(*) FROM ks.t";
pub(crate) const ONE: Level = Level::ONE;
pub(crate) const QUORUM: Level = Level::QUORUM;
pub(crate) const ALL: Level = Level::ALL;
