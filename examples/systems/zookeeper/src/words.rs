//! The four-letter commands, which a client sends in place of its first frame.

use std::time::Duration;

use crate::member::Member;
use crate::state::State;

/// Returns `None` if `word` is no command.
pub(crate) async fn answer(member: &Member, word: [u8; 4]) -> Option<String> {
    let describe = match &word {
        b"ruok" => return Some("imok".to_owned()),
        b"envi" => return Some(format!("Environment:\nzookeeper.version={VERSION}\n")),
        b"conf" => return Some(configuration(member)),
        b"isro" if member.is_serving() => return Some("rw".to_owned()),
        b"isro" => return Some("null".to_owned()),
        b"srvr" => |member: &Member, facts: &Facts| summary(member, facts, ""),
        b"stat" => |member: &Member, facts: &Facts| summary(member, facts, &clients(member)),
        b"mntr" => metrics,
        _ => return None,
    };
    Some(match Facts::gather(member).await {
        Some(facts) => describe(member, &facts),
        None => "This ZooKeeper instance is not currently serving requests\n".to_owned(),
    })
}

/// The facts that only the node has.
struct Facts {
    mode: &'static str,
    zxid: i64,
    nodes: usize,
    ephemerals: usize,
    sessions: usize,
}

impl Facts {
    /// Returns `None` if the member would refuse a client.
    async fn gather(member: &Member) -> Option<Self> {
        if !member.is_serving() {
            return None;
        }
        let status = member.node.status().await.ok()?;
        let mode = match status.raft.leader {
            _ if status.membership.nodes().count() == 1 => "standalone",
            Some(leader) if leader == member.id => "leader",
            _ => "follower",
        };
        let read = move |State { tree, sessions }: &State| Self {
            mode,
            zxid: tree.zxid(),
            nodes: tree.count_nodes(),
            ephemerals: tree.count_ephemerals(),
            sessions: sessions.len(),
        };
        member.node.read_stale(Duration::MAX, read).await.ok()
    }
}

fn summary(member: &Member, facts: &Facts, clients: &str) -> String {
    let outstanding = member.node.summary().open_requests;
    let server = member.server();
    let counts = server.counts();
    format!(
        "Zookeeper version: {VERSION}\n{clients}Received: {}\nSent: {}\nConnections: {}\n\
         Outstanding: {outstanding}\nZxid: {:#x}\nMode: {}\nNode count: {}\n",
        counts.received,
        counts.sent,
        server.clients().len(),
        facts.zxid,
        facts.mode,
        facts.nodes,
    )
}

fn clients(member: &Member) -> String {
    let line = |(address, session)| format!(" /{address}[1](sid={session:#x})\n");
    let lines: String = member.server().clients().into_iter().map(line).collect();
    format!("Clients:\n{lines}\n")
}

fn metrics(member: &Member, facts: &Facts) -> String {
    let outstanding = member.node.summary().open_requests;
    let server = member.server();
    let counts = server.counts();
    let metrics: [(&str, &dyn ToString); 12] = [
        ("version", &VERSION),
        ("server_state", &facts.mode),
        ("znode_count", &facts.nodes),
        ("ephemerals_count", &facts.ephemerals),
        ("global_sessions", &facts.sessions),
        ("watch_count", &server.count_watches()),
        ("num_alive_connections", &server.clients().len()),
        ("outstanding_requests", &outstanding),
        ("packets_received", &counts.received),
        ("packets_sent", &counts.sent),
        ("malformed_connections", &counts.malformed),
        ("evicted_connections", &counts.evicted),
    ];
    metrics.map(|(name, value)| format!("zk_{name}\t{}\n", value.to_string())).concat()
}

fn configuration(member: &Member) -> String {
    format!(
        "clientPort={}\ntickTime={}\nmaxClientCnxns=0\nminSessionTimeout={}\n\
         maxSessionTimeout={}\nserverId={}\n",
        member.address.port(),
        member.settings.tick.as_millis(),
        member.settings.min_timeout().as_millis(),
        member.settings.max_timeout().as_millis(),
        member.id.0,
    )
}

/// Clients choose their features by the first three numbers.
const VERSION: &str = concat!("3.8.0-mini-zookeeper-", env!("CARGO_PKG_VERSION"));
