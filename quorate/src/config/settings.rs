//! Reads the configurations of nodes and clients from TOML and the environment.

#[cfg(feature = "serde")]
mod document;
mod reader;
#[cfg(feature = "serde")]
mod serialized;
#[cfg(test)]
mod tests;
mod value;

use std::collections::BTreeMap;
use std::path::Path;

use quorate_core::NodeId;

use crate::client::ClientConfig;
use crate::config::{Config, ConfigError};
use reader::Reader;
use value::Value;

impl Config {
    /// Reads a file in TOML. Each setting has the name of its field.
    ///
    /// ```toml
    /// node = 1
    /// data = "data/1"                   # relative to this file
    /// client_address = "0.0.0.0:7200"
    /// http_address = "0.0.0.0:7300"     # needs the feature `http`
    /// request_timeout = "3s"            # also "1500ms" or "1m 30s"
    /// election_timeout = "1s"           # short for { start = "1s", end = "2s" }
    /// max_command_bytes = "64 KiB"
    ///
    /// [peers]
    /// 1 = "db-1.internal:7100"
    /// 2 = "db-2.internal:7100"
    /// 3 = "db-3.internal:7100"
    ///
    /// [tls]                             # needs the feature `tls`
    /// domain = "poll.example"
    /// authorities = "ca.pem"
    /// certificate = "n1.pem"
    /// key = "n1.key"
    /// ```
    ///
    /// Only `node`, `data` and `peers` are required. A variable of the environment overrides each
    /// setting: `QUORATE_NODE=2`, `QUORATE_TLS_STAGE=accept`, `QUORATE_FOUNDERS=1,2,3`, or
    /// `QUORATE_PEERS=1=db-1:7100,2=db-2:7100`. Paths in variables are relative to the working
    /// directory. An empty variable counts as unset, except `QUORATE_FOUNDERS`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] with the file, the line and the key of an unknown or invalid setting.
    /// Unknown variables are no error, because Kubernetes sets some for a service named `quorate`.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Config, Node, StateMachine};
    ///
    /// async fn start<S: StateMachine>() -> Result<Node<S>, Box<dyn std::error::Error>> {
    ///     Ok(Node::start(Config::from_file("node.toml")?).await?)
    /// }
    /// ```
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::from_file_with_prefix(path, "QUORATE_")
    }

    /// Like [`from_file`](Self::from_file), with variables such as `QUEUE_DATA` for the `prefix`
    /// `QUEUE_`. Two nodes in one process need different ones.
    ///
    /// # Errors
    ///
    /// [`ConfigError`], as for `from_file`.
    pub fn from_file_with_prefix(
        path: impl AsRef<Path>,
        prefix: &str,
    ) -> Result<Self, ConfigError> {
        Self::read(Reader::open(path.as_ref(), prefix, environment())?)
    }

    fn read(mut file: Reader) -> Result<Self, ConfigError> {
        let node = file.take("node", Value::node)?;
        let data = file.take_path("data")?;
        let peers = file.take("peers", Value::peers)?;
        let mut config = Self::new(
            node.unwrap_or(NodeId(0)),
            data.clone().unwrap_or_default(),
            peers.clone().unwrap_or_default(),
        );
        file.set("creates_directory", &mut config.creates_directory, Value::flag)?;
        file.set("founders", &mut config.founders, Value::nodes)?;
        config.listen = file.take("listen", Value::text)?;
        config.client_address = file.take("client_address", Value::text)?;
        file.set("trusts_network", &mut config.trusts_network, Value::flag)?;
        config.http_address = file.take("http_address", Value::text)?;
        config.cluster = file.take("cluster", Value::cluster_name)?;
        file.set("request_timeout", &mut config.request_timeout, Value::duration)?;
        file.set("max_requests", &mut config.max_requests, Value::count)?;
        file.set("election_timeout", &mut config.election_timeout, Value::durations)?;
        file.set("heartbeat_interval", &mut config.heartbeat_interval, Value::duration)?;
        file.set("lease_reads", &mut config.lease_reads, Value::flag)?;
        file.set("max_command_bytes", &mut config.max_command_bytes, Value::bytes)?;
        config.program = file.take("program", Value::number)?;
        file.set("copy_bytes_per_second", &mut config.copy_bytes_per_second, Value::bytes)?;
        config.zone = file.take("zone", Value::text)?;
        file.set("replace_after", &mut config.replace_after, Value::duration)?;
        file.set("max_range_bytes", &mut config.max_range_bytes, Value::bytes)?;
        file.set("max_range_rate", &mut config.max_range_rate, Value::count)?;
        file.set("check_interval", &mut config.check_interval, Value::duration)?;
        #[cfg(feature = "tls")]
        {
            config.tls = read_tls(&mut file)?;
        }
        // A misspelled key explains a missing one, so it is reported first.
        file.check_rest()?;
        file.require("node", node)?;
        file.require("data", data)?;
        file.require("peers", peers)?;
        Ok(config)
    }
}

impl ClientConfig {
    /// Reads a file in TOML, by the rules of [`Config::from_file`].
    ///
    /// ```toml
    /// addresses = ["db-1.internal:7200", "db-2.internal:7200", "db-3.internal:7200"]
    /// timeout = "10s"
    /// identity = "0x6f3a1c9be2d04471"   # optional; as `quorate status` prints it
    ///
    /// [tls]
    /// domain = "poll.example"
    /// authorities = "ca.pem"
    /// certificate = "writer.pem"
    /// key = "writer.key"
    /// ```
    ///
    /// The variables begin with `QUORATE_CLIENT_`, so that one process can be a node and a client:
    /// `QUORATE_CLIENT_ADDRESSES=db-1:7200,db-2:7200`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] with the file, the line and the key of an unknown or invalid setting.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::read(Reader::open(path.as_ref(), "QUORATE_CLIENT_", environment())?)
    }

    fn read(mut file: Reader) -> Result<Self, ConfigError> {
        let addresses = file.take("addresses", Value::texts)?;
        let mut config = Self::new(addresses.clone().unwrap_or_default());
        file.set("timeout", &mut config.timeout, Value::duration)?;
        file.set("max_writes", &mut config.max_writes, Value::count)?;
        config.identity = file.take("identity", Value::identity)?;
        #[cfg(feature = "tls")]
        {
            config.tls = read_tls(&mut file)?;
        }
        file.check_rest()?;
        file.require("addresses", addresses)?;
        Ok(config)
    }
}

/// Reads the section `tls`. Even an empty one asks for TLS, and is therefore an error.
#[cfg(feature = "tls")]
fn read_tls(file: &mut Reader) -> Result<Option<crate::TlsConfig>, ConfigError> {
    use quorate_transport::TlsStage;

    if !file.mentions_tls() {
        return Ok(None);
    }
    let domain = file.take("tls.domain", Value::text)?;
    let authorities = file.take_path("tls.authorities")?;
    let certificate = file.take_path("tls.certificate")?;
    let key = file.take_path("tls.key")?;
    let stage = file.take("tls.stage", |value| match value.text()?.as_str() {
        "accept" => Ok(TlsStage::Accept),
        "dial" => Ok(TlsStage::Dial),
        "require" => Ok(TlsStage::Require),
        _ => Err("expected \"accept\", \"dial\" or \"require\""),
    })?;
    let reload_interval = file.take("tls.reload_interval", Value::duration)?;
    file.check_rest()?;
    let mut tls = crate::TlsConfig::new(
        file.require("tls.domain", domain)?,
        file.require("tls.authorities", authorities)?,
        file.require("tls.certificate", certificate)?,
        file.require("tls.key", key)?,
    );
    tls.stage = stage.unwrap_or(tls.stage);
    tls.reload_interval = reload_interval.unwrap_or(tls.reload_interval);
    Ok(Some(tls))
}

fn environment() -> BTreeMap<String, String> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
}
