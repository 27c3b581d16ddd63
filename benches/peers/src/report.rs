//! Rows of results, and the tables that show them.

use std::fmt::Write as _;
use std::time::Instant;

use crate::rounds::{Spread, turns};

/// The results of a family, or of a part of it.
#[derive(Debug, Default)]
pub struct Results {
    pub rows: Vec<Row>,
    /// Results that are not comparisons of times, in Markdown.
    pub text: String,
    /// A bug that was found in one of our crates. The program then fails.
    pub failure: Option<String>,
}

impl Results {
    pub fn add(&mut self, other: Self) {
        self.rows.extend(other.rows);
        self.text.push_str(&other.text);
        self.failure = self.failure.take().or(other.failure);
    }
}

impl From<Vec<Row>> for Results {
    fn from(rows: Vec<Row>) -> Self {
        Self { rows, ..Self::default() }
    }
}

/// One comparison. Values are times, or other costs: less is better.
#[derive(Clone, Debug)]
pub struct Row {
    pub family: &'static str,
    pub row: String,
    pub peer: &'static str,
    pub version: &'static str,
    pub unit: &'static str,
    pub ours: f64,
    pub peer_value: f64,
    pub spread: Option<Spread>,
    /// The smallest ratio that is good enough, if one is set.
    pub target: Option<f64>,
    /// A remark for readers, such as the number of syncs.
    pub note: String,
}

impl Row {
    /// Adds to the note whether the ratio reaches `floor`, the least that is acceptable.
    pub fn note_floor(&mut self, floor: f64) {
        let verdict = if self.ratio() >= floor { "met" } else { "missed" };
        _ = write!(self.note, " (floor {floor:?} {verdict})");
    }

    /// Returns the value of the peer divided by ours. Above 1, ours is better. The ratio is not a
    /// number if there is no peer.
    pub fn ratio(&self) -> f64 {
        self.peer_value / self.ours
    }

    /// Returns the target, and whether the ratio reaches it.
    fn verdict(&self) -> String {
        match self.target {
            None => "-".into(),
            Some(target) if self.ratio().is_nan() => format!("{target:.1}"),
            Some(target) if target <= self.ratio() => format!("{target:?} met"),
            Some(target) => format!("{target:?} missed"),
        }
    }

    /// Returns the line of a table in Markdown. `cargo xtask peers` reads the spread and the floor
    /// from its note.
    pub fn line(&self) -> String {
        let Self { family, row, peer, version, unit, .. } = self;
        let ours = short(self.ours);
        let theirs = short(self.peer_value);
        let ratio = if self.ratio().is_nan() { "-".into() } else { format!("{:.2}", self.ratio()) };
        let verdict = self.verdict();
        let note = match self.spread {
            Some(spread) => before_note(&spread.to_string(), &self.note),
            None => self.note.trim_start().to_owned(),
        };
        format!(
            "| {family} | {row} | {peer} {version} | {unit} | {ours} | {theirs} | {ratio} | \
             {verdict} | {note} |"
        )
    }

    pub fn to_json(&self) -> String {
        let Self { family, row, peer, version, unit, ours, peer_value, .. } = self;
        let ratio = self.ratio();
        format!(
            "{{\"family\":\"{family}\",\"row\":\"{row}\",\"peer\":\"{peer}\",\
             \"version\":\"{version}\",\"unit\":\"{unit}\",\"ours\":{ours:.3},\
             \"peer_value\":{},\"ratio\":{},\"target\":{}}}",
            number(*peer_value),
            number(ratio),
            number(self.target.unwrap_or(f64::NAN))
        )
    }
}

/// Returns `note` with `remark` at its start.
pub fn before_note(remark: &str, note: &str) -> String {
    let has_text = !note.is_empty() && !note.starts_with(" (floor ");
    if has_text { format!("{remark}; {note}") } else { format!("{remark}{note}") }
}

/// Returns a number in JSON. A value that is not a number becomes `null`.
fn number(value: f64) -> String {
    if value.is_finite() { format!("{value:.3}") } else { "null".to_owned() }
}

/// Returns the rows as a table in Markdown.
pub fn table(rows: &[Row]) -> String {
    let mut out = String::from(
        "| family | operation | compared with | unit | ours | theirs | ratio | target | note |\n\
         |---|---|---|---|---:|---:|---:|---|---|\n",
    );
    for row in rows {
        _ = writeln!(out, "{}", row.line());
    }
    out
}

/// Returns a table of costs at ten times the size. Each row has its name, its large and its small
/// cost, and the greatest allowed factor between them.
pub fn growth(rows: &[(&str, (f64, f64), f64)]) -> String {
    let mut out = String::from(
        "\n| at ten times the size | cost grows by | at most | |\n|---|---:|---:|---|\n",
    );
    for (name, (large, small), max) in rows {
        let verdict = if large / small <= *max { "met" } else { "missed" };
        _ = writeln!(out, "| {name} | {} | {max} | {verdict} |", short(large / small));
    }
    out
}

/// A library in a comparison.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    pub name: &'static str,
    pub version: &'static str,
    /// The smallest ratio that is good enough, if one is set.
    pub target: Option<f64>,
}

pub const fn peer(name: &'static str, version: &'static str, target: f64) -> Peer {
    Peer { name, version, target: Some(target) }
}

/// The name of a family whose values are nanoseconds.
pub struct Family(pub &'static str);

impl Family {
    /// Measures ours and theirs in alternating rounds. Both closures return nanoseconds.
    pub fn row(
        &self,
        name: impl Into<String>,
        peer: Peer,
        rounds: usize,
        ours: impl FnMut() -> f64,
        theirs: impl FnMut() -> f64,
    ) -> Row {
        let times = times_in_turns(rounds, ours, theirs);
        let spread = Spread::of(&times[0], &times[1]);
        let [ours, peer_value] = times.map(median);

        let Peer { name: peer, version, target } = peer;
        let family = self.0;
        let row = name.into();
        let note = String::new();
        Row { family, row, peer, version, unit: "ns", ours, peer_value, spread, target, note }
    }
}

/// Makes `count` calls, and returns the nanoseconds for each.
pub fn time(count: u32, mut call: impl FnMut()) -> f64 {
    let start = Instant::now();
    (0..count).for_each(|_| call());
    start.elapsed().as_secs_f64() * 1e9 / f64::from(count)
}

/// Measures both in alternating rounds, and returns the medians.
pub fn in_turns(
    rounds: usize,
    ours: impl FnMut() -> f64,
    theirs: impl FnMut() -> f64,
) -> (f64, f64) {
    times_in_turns(rounds, ours, theirs).map(median).into()
}

fn times_in_turns(
    rounds: usize,
    mut ours: impl FnMut() -> f64,
    mut theirs: impl FnMut() -> f64,
) -> [Vec<f64>; 2] {
    let mut our_times = Vec::new();
    let mut their_times = Vec::new();
    for side in turns(rounds, 2) {
        if side == 0 {
            our_times.push(ours());
        } else {
            their_times.push(theirs());
        }
    }
    [our_times, their_times]
}

/// Returns the median. It is not a number if there are no values.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns a number with one decimal, or two if it is below 10.
pub fn short(value: f64) -> String {
    if value.is_nan() {
        return "-".into();
    }
    if value < 10.0 { format!("{value:.2}") } else { format!("{value:.1}") }
}

/// Returns the description of the method. Its first item begins with the name of the family.
pub fn method(family: &str) -> &'static str {
    match family {
        "cassandra" => concat!("\n", include_str!("cassandra/method.md")),
        "clocks" => CLOCKS_NOTES,
        "consensus" => concat!("\n", include_str!("consensus/method.md")),
        "coordination" => COORDINATION_NOTES,
        "crdt" => CRDT_NOTES,
        "etcd" => ETCD_NOTES,
        "kafka" => concat!("\n", include_str!("kafka/method.md")),
        "membership" => MEMBERSHIP_NOTES,
        "node" => NODE_NOTES,
        "partitioning" => PARTITIONING_NOTES,
        "postgres" => concat!("\n", include_str!("postgres/method.md")),
        "replication" => concat!("\n", include_str!("replication/method.md")),
        "resilience" => RESILIENCE_NOTES,
        "shards" => concat!("\n", include_str!("shards/method.md")),
        "shop" => concat!("\n", include_str!("shop/method.md")),
        "sim" => SIM_NOTES,
        "sql" => concat!("\n", include_str!("sql/method.md")),
        "stores" => concat!("\n", include_str!("stores/method.md")),
        "transactions" => TRANSACTIONS_NOTES,
        "transport" => TRANSPORT_NOTES,
        "zookeeper" => concat!("\n", include_str!("zookeeper/method.md")),
        _ => WAL_NOTES,
    }
}

const WAL_NOTES: &str = "
- `wal`: all logs run with their defaults. Records cannot be compressed, and all writers are threads
  of one process. Durable and unsynced rows use a new log in each round. Our log counts its syncs
  during the measurement. The syncs of other logs are counted with `strace` in a separate short run,
  in which more writers share a sync. Logs that sync less often than once for each shared group are
  excluded. raft-engine ends an unsynced row with a small write, because its `sync` makes no system
  call.
- `wal`, losses and small leads: with unsynced batches of 1,000, the kernel copies and writes
  45 MB. This takes nearly half of our time, and as long for the other logs. With records of 16 KiB,
  our log first writes as many zeros as the records have bytes. `raw` writes its zeros before the
  measurement starts, and okaywal only sets the length of the file. With records of 1 KiB, the zeros
  still cost a few percent.
- `wal`, large logs: each log is written once in batches of 10, and closed. Its files stay in the
  page cache. To open our log, its headers, footers and last segment are read; opening and replaying
  it checks every byte. The rows for opening exclude logdb, because closing it takes 10 s if nothing
  was appended. okaywal is excluded because it keeps less than 1 MiB.
- `wal`, p99.9: one append in 256 begins a segment. Before that append, our log syncs the end of the
  old segment, the header of the new one, and the folder. Each depends on the last record of the old
  segment, so none can be done earlier. One append in 16 writes zeros. The tails of all logs differ
  severalfold between machines.
- `wal`, noise: in the rows for unsynced appends and large logs, the times of other logs differ up
  to fivefold between runs on a shared machine, and ours up to twofold.
";

const CLOCKS_NOTES: &str = "
- `clocks`: both libraries run in one process, in alternating rounds. In rows with two threads, both
  threads use the same clock. `BTreeMap` is the simplest versioned store: a map from a key and a
  reversed time to a value.
- `clocks`, losses and small leads: reading the system clock takes half of the time of a stamp,
  and `uhlc` reads it as well. The standard library then needs half as long again to convert the
  result to nanoseconds. `crdts` is also fast for vectors of three replicas and for equal vectors.
  For a range in the past, the versions of each key are searched, while the newest version of a key
  is found without a search.
";

const COORDINATION_NOTES: &str = "
- `coordination`: three processes on each side share one disk, with heartbeats every 100 ms and
  elections after 1 to 2 s. Our callers run inside the members. Those of etcd, made with tonic, run
  in a fourth process, and share a connection to each member. A single caller uses the leader, and
  16 callers are spread over all members. A holder releases the lock at once. Values are the time
  of the run, divided by the number of turns.
- `coordination`, leases: each of our locks has its own lease, so a turn is two commits. The same
  turn in etcd is `LeaseGrant`, `Lock`, `Unlock` and `LeaseRevoke`, which are four. A caller of etcd
  can also keep one lease for all its turns, and then needs two commits. The note has that time.
";

const CRDT_NOTES: &str = "
- `crdt`: elements are `u64`, and three replicas have written them. A change into 100,000 is a
  delta with one new element, which is decoded already. `bytes to converge` are those of all
  messages of three replicators, and for crdts six whole states as MessagePack.
- `crdt`, losses and small leads: each change of ours has a name, which is added to the set
  of seen changes, to an index and to the entry. So a peer gets only the changes that it lacks,
  and a reset takes exactly what it has seen. The counters of the others are maps of sums without
  either. Our counter has a fast path for consecutive local additions, which its row measures.
";

const ETCD_NOTES: &str = "
- `etcd`: three processes of `mini-etcd` or of etcd share one disk, and sync their logs. Only one
  cluster runs at a time. Both get the same requests from one client, made with tonic, which has one
  thread and one connection to each member. It checks revisions, counts, values and events. Values
  have 256 bytes. Each of three rounds has a new cluster with 10,000 keys.
- `etcd`, puts and gets: each stream waits for an answer before it sends its next request. Puts go
  to the leader, and gets are linearizable. CPU time is that of the three members. For the puts,
  `mini-etcd` was built with the profile `dist`, and for the other rows without it.
- `etcd`, watches: 1,000 watches of one key are spread over all members. A time lasts from sending a
  put until every watch has its event. The Go client multiplexes its watches on one stream.
- `etcd`, restart: transactions of 128 puts write the keys once. All members are then killed with
  `SIGKILL` and started, three times. Their files stay in the page cache. A time ends when every
  member has answered a linearizable read of the last key, so it includes an election. Memory is
  the resident set of the median member at that moment. The kernel can reclaim its mapped files,
  such as the database of etcd.
- `etcd`, settings: both sides have their defaults, except that etcd has `--snapshot-count 100` for
  the restart. By default it would take no snapshot here, and load its whole log into memory.
- `etcd`, rows that we lose: each stream of `mini-etcd` is a task of hyper that reads and encodes
  the change by itself. `mini-etcd` keeps all values on its heap, and a start also holds the encoded
  snapshot and entries of the log.
";

const NODE_NOTES: &str = "
- `node`: three processes replicate 100,000 keys with values of 256 bytes, on one disk. The clients
  are in a fourth process, and share a connection to each node. Those of etcd are made with tonic,
  and read at every node. All clients write at the leader, where ours also read. CPU time is that of
  all four processes. Both versions of `kv` are built as with the profile `dist`, and use the
  allocator mimalloc. `kv` and etcd run with their defaults: a node of `kv` campaigns after 0.6 to
  1.2 s without a leader, and one of etcd after 1 to 2 s.
- `node`, 64 clients: their writes share one round trip and one sync on each node, which take about
  as long as the write of a single client. The three nodes share one disk. A busy host lengthens
  this part, and lowers the ratios. Decision 66 has the profiles, and the designs that were tried.
- `node`, 1,024 clients: the four processes share the processors. Much of their time goes into
  single commands: the client encodes each and reads it back, the leader checks it, and three nodes
  apply it.
- `node`, nodes 2 ms apart: 2 ms is the round trip. The members of both sides reach each other
  through the same proxy on loopback, which holds all bytes for 1 ms in each direction, and shares
  the processors with them. Clients connect directly. Each of five rounds has 20,000 writes after a
  warm-up, and then 300 single ones. A run fails if a single write takes less than 2 ms, or if the
  proxies have carried fewer bytes than the values for both followers.
- `node`, p99: after 25,000 keys of 1 KiB are written, one thread starts 2,000 writes a second for
  50 s, without waiting for answers. A latency counts from the planned start. The larger values
  make `kv` save its whole state about every 35,000 writes. etcd gets `--snapshot-count 35000`, in
  place of 100,000; its snapshots are small, because its state is in its database. Each of three
  rounds fails unless all writes succeed, the median is below 100 ms, and every member saves at
  least three snapshots.
- `node`, TLS and metrics: one program with the state of `kv`, built with and without the features
  `tls` and `http`. Both ports use TLS. `node-secured` measures this row alone, in eleven rounds.
  TLS adds no system calls, and takes about 4 % of the processor time of the nodes. But each batch
  waits while it is encrypted and decrypted on two links in a row. Runs differ by about 0.1.
";

const MEMBERSHIP_NOTES: &str = "
- `membership`: all cores run in one loop in virtual time, in which a packet takes 0.5 to 1.5 ms.
  Node i joins through node 0 after i ms. foca has `Config::new_lan(n)` and members of 9 bytes. Ours
  has its defaults and generations of 6 bytes, as in `Cluster`. Neither side has a tag.
- `membership`, joins: one run of 90 s, in which the last node is killed after 30 s. Wall time is
  that of the run, less that of as many empty events; for 1,000, the median of three.
  Bounds count from the start of the last node.
- `membership`, stalls: for 240 s, some of 128 members hold all their messages for the stall time,
  and then pass them for 64 ms. An eviction is a healthy member that another healthy one reports as
  down. Even without Lifeguard, ours takes an unexpected report of death only as a suspicion.
- `membership`, stale updates: the time to decode and to ignore one of 50 updates in a message.
  Among 10,000 members, two reads that miss the cache take about half of our time. The growth
  is the quotient of the rows for 10,000 and for 100 members.
- `membership`, keys: 100 members join with 10 keys each, and 15 keys change within 30 s. Both sides
  gossip every 300 ms. The traffic of chitchat also detects failures, so ours includes that of
  `Swim`, and the 24 bytes that `Cluster` adds to a message.
";

const PARTITIONING_NOTES: &str = "
- `partitioning`: there are 100 nodes, with 160 points each in a ring. Keys have 13 bytes. In rows
  with `own hash`, the peer uses its default hash. In rows with `same hash`, both use XXH3, computed
  in one call.
- `partitioning`, losses and small leads: anchorhash follows small tables of 16-bit numbers,
  which are allocated for a fixed maximum number of nodes. `JumpNodes` has no such maximum. It uses
  jump hashing, which needs a division for each step. If anchorhash uses its default hash, both take
  about the same time.
- `partitioning`, keys that move: the optimum is one key in 101, and the results differ from it by
  chance. A Maglev table also moves a few keys between the other nodes.
";

const RESILIENCE_NOTES: &str = "
- `resilience`: each guard is created once, and the guarded calls return at once. Our guards,
  governor and ratelimit get the time from the benchmark, and it does not advance, except in the row
  `a cell, a microsecond later`. The other libraries read the system clock: recloser and failsafe
  while they are open, and failsafe also for a rate. In rows with `ours has a clock`, our breaker
  reads it too, through `call_blocking`. All allocations are counted, which costs libraries that
  allocate a few ns.
- `resilience`, closed breakers: while all recent calls have succeeded, another success changes
  nothing, so our breaker needs no atomic exchange. If one call in 16 fails, both breakers need an
  exchange for each call, and ours computes the rate in a separate function. While our breaker is
  open, it must read the clock.
- `resilience`, limits: our rejections contain the time to wait, which governor computes only on
  request. While the time does not advance, ratelimit adds no tokens. A call then needs one atomic
  exchange, as in our limit, and less other work, so ratelimit may be faster. When the time
  advances, it needs two more exchanges. The ratios of governor vary from 0.7 to 3 between runs,
  because all of its values are a few ns.
- `resilience`, retries: the compiler removes nearly all code of tower's `Retry`, because it knows
  the service and the policy. Our `retry` carries delays and a deadline, although the first attempt
  needs neither.
- `resilience`, rows with `::` in their names: both sides read their default clocks. Both limiters
  read the cycle counter once, which is most of their time. While a failure is in the window of a
  breaker, each result costs a compare-exchange and a test of the thresholds. `Gcra::check with
  SystemTimer` reads the system clock in each call, as a limiter does without the feature `quanta`.
- `resilience`, balancers: the balancer of tower also calls the service, and first checks whether it
  is ready. The balancer of pingora returns a copy of the endpoint, with its address.
";

const SIM_NOTES: &str = "
- `sim`, `world`: `dense` and `sparse` deliver the same messages with the same delays in both
  simulators. turmoil sends them as UDP packets between the hosts of its runtime, in ticks of 1 ms.
  `trivial` is compared with a bare loop over the same cores, which pops an event, calls a core, and
  pushes new events. `raft5` runs five nodes with laws, a history and disks. It has no peer, because
  no other library runs a comparable simulation.
- `sim`, `linearizable`: the logs are in the folder `QUORATE_VECTORS`, and are parsed before the
  measurement starts. Both checkers must return the same verdicts. The key-value logs have no peer,
  because no other crate here checks a history key by key.
- `sim`, `list_append`: there is no peer, because Elle is not written in Rust.
";

const TRANSACTIONS_NOTES: &str = "
- `transactions`, durable sagas: 64 tasks on tokio each start a saga, wait for its end, and start
  the next. The three steps run one after the other, in the same process, and do nothing. Each round
  has new files in the same folder, which are opened before the measurement. Both libraries have
  their defaults, except that the `tick` of dtmrs is 1 ms and its pool has 16 connections. Two
  differences remain. dtmrs opens SQLite with `synchronous=NORMAL`, so it does not sync each commit,
  while we sync before each step and each outcome. Its `wait_final` asks every 20 ms, which limits
  64 callers to about 3,200 sagas a second.
- `transactions`, 10 layers: each step comes after all four steps of the layer before, and returns 4
  bytes. steno requires a single last step, so both sagas have 41 steps. Both run in one thread and
  keep their records in memory. The graphs are built before the measurement. Our `Executor` is
  called directly, while steno runs each step as a task of tokio. The time of steno grows about
  fourfold with each layer, so the ratio holds for this shape only.
- `transactions`, two-phase commit: three cores run with `drive` in one process. Each has its own
  `RecordStore`, and their encoded messages pass through memory. Node 1 coordinates, all three vote
  yes on 16 bytes, and each decision begins the next transaction. The measurement ends when all
  nodes have applied all commits. The row counts the syncs of the node that has most. The raw loop
  writes and syncs once for each commit, so the ratio is the number of commits for each sync.
- `transactions`, `mvcc`: a transaction reads 4 random keys and writes 4 others, and is repeated at
  once after a conflict. Both stores get the same keys in the same order. The time is that of a
  round divided by the commits of all threads. skipdb has `serializable_write` with `u64` keys and
  values, and we copy both as 8 bytes. Our commits collect old versions within the measured time.
  skipdb is compacted between rounds of 2,000 commits with hot keys, outside the measured time. The
  stores refuse different transactions: we refuse concurrent writes of a key, and skipdb changed
  reads.
";

const TRANSPORT_NOTES: &str = "
- `transport`, calls: the service returns the body, over loopback and without TLS. The server and
  the clients each have a tokio runtime with one thread, on its own processor. Each caller is a
  task, and each call has a deadline. 1,000 clients have a connection and one call each. Only our
  side computes checksums. tarpc uses bincode, `TCP_NODELAY` and limits above the number of calls.
  tonic has a codec for raw bytes. The bare loops have no frames and no deadlines; that of std uses
  blocking sockets.
- `transport`, single calls and 1,000 clients: the loop of std needs no system call to wait for
  its socket, but tokio does. The loop of tokio shows that cost; the rest is the cost of our code.
  Every side waits for a sleeping thread to wake, so the ratio is lowest where threads wake fast.
  The state of 1,000 connections does not fit the cache of one processor. On a shared machine, that
  growth differs by up to half between runs.
- `transport`, smol: the server and the clients share the one thread of its global executor.
- `transport`, waiting list: the time to complete a random entry of a full list, and to insert
  another one. All entries have the same timeout, unless the row says otherwise. The ids to
  complete are recorded beforehand, and 500,000 steps run before the time is taken.
";
