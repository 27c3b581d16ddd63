//! Clusters, queries and raw messages.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BufMut as _;
use mini_sql::client::{Answer, Connection, Message};
use quorate_systems::Cluster;
use tokio::time::{sleep, timeout};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_mini-sql");

/// Starts a cluster, and waits until it serves transactions.
pub(crate) async fn start(nodes: u64, arguments: &[&str]) -> Cluster {
    let cluster = Cluster::found(PROGRAM, nodes, arguments).unwrap();
    insist(cluster.address(1), "SHOW TABLES").await;
    cluster
}

pub(crate) async fn connect(cluster: &Cluster, id: u64) -> Session {
    Session::open(cluster.address(id)).await
}

/// A server that must behave like PostgreSQL: one node, or the real one at the address in
/// `POSTGRES`. Each test then needs its own names for tables.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    _cluster: Option<Cluster>,
}

impl Server {
    pub(crate) async fn start() -> Self {
        if let Ok(address) = std::env::var("POSTGRES") {
            return Self { address: address.parse().unwrap(), _cluster: None };
        }
        let cluster = start(1, &[]).await;
        Self { address: cluster.address(1), _cluster: Some(cluster) }
    }

    pub(crate) async fn connect(&self) -> Session {
        Session::open(self.address).await
    }
}

/// A connection whose calls panic for unexpected answers.
pub(crate) struct Session(pub(crate) Connection);

impl Session {
    pub(crate) async fn open(address: SocketAddr) -> Self {
        Self(Connection::open(address).await.unwrap())
    }

    /// Returns the tag of the last statement.
    pub(crate) async fn run(&mut self, text: &str) -> String {
        self.0.query(text).await.unwrap().tag
    }

    /// Returns the rows, such as `1|a 2|null`.
    pub(crate) async fn rows(&mut self, text: &str) -> String {
        lines(&self.0.query(text).await.unwrap()).join(" ")
    }

    /// Returns the SQLSTATE of a query that must fail.
    pub(crate) async fn error(&mut self, text: &str) -> String {
        match self.0.query(text).await {
            Ok(answer) => panic!("expected an error, found {}", answer.tag),
            Err(error) => error.code().to_owned(),
        }
    }

    pub(crate) async fn send(&mut self, tag: char, body: &[u8]) {
        self.0.send(Some(tag), body).await.unwrap();
    }

    pub(crate) async fn parse(&mut self, name: &str, text: &str, types: &[u32]) {
        let mut body = format!("{name}\0{text}\0").into_bytes();
        body.put_u16(types.len().try_into().unwrap());
        body.extend(types.iter().flat_map(|oid| oid.to_be_bytes()));
        self.send('P', &body).await;
    }

    /// `format` is that of all values and results.
    pub(crate) async fn bind(&mut self, portal: &str, of: &str, format: u8, values: &[&[u8]]) {
        let mut body = format!("{portal}\0{of}\0").into_bytes();
        body.extend([0, 1, 0, format]);
        body.put_u16(values.len().try_into().unwrap());
        for value in values {
            body.put_u32(value.len().try_into().unwrap());
            body.extend(*value);
        }
        body.extend([0, 1, 0, format]);
        self.send('B', &body).await;
    }

    pub(crate) async fn execute(&mut self, portal: &str, max_rows: u32) {
        self.send('E', &[portal.as_bytes(), &[0], &max_rows.to_be_bytes()].concat()).await;
    }

    /// Sends `Parse`, `Bind` and `Execute`.
    pub(crate) async fn enqueue(&mut self, text: &str) {
        self.parse("", text, &[]).await;
        self.bind("", "", TEXT, &[]).await;
        self.execute("", 0).await;
    }

    /// Sends `Sync`, and describes all answers.
    pub(crate) async fn sync(&mut self) -> String {
        self.send('S', &[]).await;
        self.transcript().await
    }

    /// Describes the messages up to `ReadyForQuery`, or up to the end of the connection.
    pub(crate) async fn transcript(&mut self) -> String {
        let mut words = Vec::new();
        while let Ok(message) = self.0.receive().await {
            words.push(describe(&message));
            if message.tag == 'Z' {
                break;
            }
        }
        words.join(" ")
    }
}

pub(crate) const TEXT: u8 = 0;
pub(crate) const BINARY: u8 = 1;

pub(crate) fn describe(message: &Message) -> String {
    let Message { tag, body } = message;
    let details: Vec<String> = match tag {
        'E' | 'N' => vec![message.field('C')],
        'C' | 'Z' | 'S' => {
            let texts = body.split(|byte| *byte == 0).filter(|text| !text.is_empty());
            texts.map(|text| text.escape_ascii().to_string()).collect()
        }
        'T' => message.columns().iter().map(|it| format!("{}:{}", it.name, it.oid)).collect(),
        't' => {
            body[2..].as_chunks().0.iter().map(|it| u32::from_be_bytes(*it).to_string()).collect()
        }
        'd' => vec![body.escape_ascii().to_string()],
        'D' => message.values().iter().flatten().map(|it| it.escape_ascii().to_string()).collect(),
        _ => return tag.to_string(),
    };
    format!("{tag}({})", details.join(","))
}

pub(crate) fn lines(answer: &Answer) -> Vec<String> {
    let line = |row: &Vec<Option<String>>| {
        row.iter().map(|value| value.as_deref().unwrap_or("null")).collect::<Vec<_>>().join("|")
    };
    answer.rows.iter().map(line).collect()
}

/// Repeats a query, which must be idempotent, until it succeeds.
pub(crate) async fn insist(address: SocketAddr, text: &str) -> Answer {
    eventually(async || Connection::open(address).await.ok()?.query(text).await.ok()).await
}

/// Polls until `attempt` returns a value. The time limit only ends a test that hangs.
pub(crate) async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            if let Some(value) = attempt().await {
                return value;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(180), polling).await.expect("the condition never came true")
}

/// Returns `(0), (1), ..` for the numbers of `ids`.
pub(crate) fn values(ids: impl IntoIterator<Item = usize>) -> String {
    ids.into_iter().map(|id| format!("({id})")).collect::<Vec<_>>().join(", ")
}

/// Returns the definition of a table whose rows have `bytes` each, without naming them.
pub(crate) fn wide_table(name: &str, bytes: usize) -> String {
    let filler = "x".repeat(bytes);
    format!("CREATE TABLE IF NOT EXISTS {name} (id int PRIMARY KEY, v text DEFAULT '{filler}')")
}
