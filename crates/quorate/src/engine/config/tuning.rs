//! The keys that the file of a node and the table of a part have in common.

use super::{Config, ConfigError};
use crate::server::{Reader, Value};

impl Config {
    /// Replaces the fields for which `file` has a setting.
    pub(super) fn read_tuning(&mut self, file: &mut Reader) -> Result<(), ConfigError> {
        file.set("client_address", &mut self.client_address, |it| it.text().map(Some))?;
        file.set("cluster", &mut self.cluster, |it| cluster_name(it).map(Some))?;
        file.set("request_timeout", &mut self.request_timeout, Value::duration)?;
        file.set("max_requests", &mut self.max_requests, Value::count)?;
        file.set("election_timeout", &mut self.election_timeout, Value::durations)?;
        file.set("heartbeat_interval", &mut self.heartbeat_interval, Value::duration)?;
        file.set("lease_reads", &mut self.lease_reads, Value::flag)?;
        file.set("max_command_bytes", &mut self.max_command_bytes, Value::bytes)?;
        file.set("program", &mut self.program, |it| it.number().map(Some))?;
        file.set("copy_bytes_per_second", &mut self.copy_bytes_per_second, Value::bytes)?;
        file.set("zone", &mut self.zone, |it| it.text().map(Some))?;
        file.set("replace_after", &mut self.replace_after, Value::duration)?;
        file.set("max_range_bytes", &mut self.max_range_bytes, Value::bytes)?;
        file.set("max_range_rate", &mut self.max_range_rate, Value::count)?;
        file.set("check_interval", &mut self.check_interval, Value::duration)?;
        Ok(())
    }
}

/// Hosts take words for this setting, so people try one here too.
fn cluster_name(value: Value) -> Result<u64, &'static str> {
    value.number().or(Err(
        "expected a whole number, and no word; or leave it out, because each cluster has a \
         random identity",
    ))
}
