//! The timeouts and limits of a part.

use std::ops::Range;
use std::time::Duration;

use quorate_transport::directory::StartError;

use super::{COMMAND_BYTES_MAX, REQUESTS_MAX, invalid};
use crate::ConfigError;
use crate::server::{Reader, Value};

/// The timeouts and limits of a part.
///
/// `max_requests` and `program` apply to every kind of part, and the others to those with Raft. All
/// hosts need the same timeouts, intervals, `lease_reads` and `max_command_bytes`.
///
/// [`Config`](super::Config) has the values for all its parts. A function `on_with` changes them
/// for one part, and the table `[parts.NAME]` of the settings file overrides both.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Tuning {
    /// How long a request waits for a leader. Default: 10 s.
    pub request_timeout: Duration,
    /// The number of open requests of a part at this host. Together they have at most 256 MiB.
    /// Default: 4096.
    pub max_requests: usize,
    /// How long a node waits for its leader before it campaigns. Default: 1 to 2 s. See
    /// [`raft::Config`](quorate_consensus::raft::Config::election_timeout).
    pub election_timeout: Range<Duration>,
    /// The time between heartbeats of a leader. Default: 150 ms.
    pub heartbeat_interval: Duration,
    /// Whether reads at the leader rely on clocks, and then need no message. Default: no. See
    /// [`raft::Config`](quorate_consensus::raft::Config::lease_reads).
    pub lease_reads: bool,
    /// The size of the longest command. Default: 1 MiB. At most 4 MiB, because a long message
    /// delays heartbeats.
    pub max_command_bytes: usize,
    /// The version of the program. Default: a hash of the executable and of the name of the state.
    ///
    /// While the binaries of the members differ, each command takes a further round trip, snapshots
    /// are postponed, and states are not compared. Set this field if the nodes always run different
    /// builds, such as for two processor types, and change it with each change of the state.
    pub program: Option<u64>,
    /// The time after which the nodes compare their states again, if there were writes. They also
    /// do so after each start of a member. Each check clones the state. Default: 1 hour.
    ///
    /// ```text
    /// leader       appends an entry that marks the check
    /// every node   clones its state at this entry, and computes a fingerprint
    /// members      exchange their fingerprints
    /// ```
    ///
    /// A node that differs from a majority of the voters stops as
    /// [`Diverged`](crate::StopError::Diverged). The others write a snapshot and drop their logs,
    /// so that the node receives their state once its directory is emptied.
    ///
    /// The order of a list is compared, but not that of a set or a map.
    pub check_interval: Duration,
    /// The rate at which this node copies a state on disk from its leader, at least 1 KiB. It must
    /// exceed that of the writes. High values slow the leader down. Default: 100 MiB.
    pub copy_bytes_per_second: usize,
    /// Only for `quorate-shards`: the rack or data center of this node, in at most 255 bytes. The
    /// replicas of a range are in as many zones as possible. Default: none, a zone of its own.
    pub zone: Option<String>,
    /// Only for `quorate-shards`: how long a node may be silent before its replicas are replaced.
    /// It should exceed the time of a restart. Default: 5 minutes.
    pub replace_after: Duration,
    /// Only for `quorate-shards`: the size above which a range of an ordered layout splits. Large
    /// ranges move slowly, and small ones cost memory. Neighbors merge only below half of it.
    /// Default: 128 MiB.
    pub max_range_bytes: usize,
    /// Only for `quorate-shards`: the requests in a second above which a range of an ordered
    /// layout splits, after 10 such seconds. Default: 2,500.
    pub max_range_rate: usize,
    /// Only for a `ConsistentCore`: whether a new cluster counts its revisions from 1, as etcd
    /// does. Its fencing tokens then repeat those of an earlier cluster. A file has no key for it.
    /// Default: no.
    pub revisions_from_one: bool,
}

impl Tuning {
    /// Replaces the fields for which `file` has a setting.
    pub(crate) fn read(&mut self, file: &mut Reader) -> Result<(), ConfigError> {
        file.set("request_timeout", &mut self.request_timeout, Value::duration)?;
        file.set("max_requests", &mut self.max_requests, Value::count)?;
        file.set("election_timeout", &mut self.election_timeout, Value::durations)?;
        file.set("heartbeat_interval", &mut self.heartbeat_interval, Value::duration)?;
        file.set("lease_reads", &mut self.lease_reads, Value::flag)?;
        file.set("max_command_bytes", &mut self.max_command_bytes, Value::bytes)?;
        file.set("program", &mut self.program, Value::number)?;
        file.set("copy_bytes_per_second", &mut self.copy_bytes_per_second, Value::bytes)?;
        file.set("zone", &mut self.zone, Value::text)?;
        file.set("replace_after", &mut self.replace_after, Value::duration)?;
        file.set("max_range_bytes", &mut self.max_range_bytes, Value::bytes)?;
        file.set("max_range_rate", &mut self.max_range_rate, Value::count)?;
        file.set("check_interval", &mut self.check_interval, Value::duration)?;
        Ok(())
    }

    /// Refuses limits that would not hold.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        if self.max_requests > REQUESTS_MAX {
            return Err(invalid("max_requests", format!("use at most {REQUESTS_MAX}")));
        }
        if self.max_command_bytes > COMMAND_BYTES_MAX {
            return Err(invalid("max_command_bytes", "use at most 4 MiB"));
        }
        Ok(())
    }
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            request_timeout: Duration::from_secs(10),
            max_requests: 4096,
            election_timeout: Duration::from_secs(1)..Duration::from_secs(2),
            heartbeat_interval: Duration::from_millis(150),
            lease_reads: false,
            max_command_bytes: 1 << 20,
            program: None,
            check_interval: Duration::from_secs(3600),
            copy_bytes_per_second: 100 << 20,
            zone: None,
            replace_after: Duration::from_secs(300),
            max_range_bytes: 128 << 20,
            max_range_rate: 2500,
            revisions_from_one: false,
        }
    }
}
