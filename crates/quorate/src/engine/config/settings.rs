//! Reads the configurations of nodes and clients from TOML and the environment.

#[cfg(feature = "serde")]
mod document;
#[cfg(feature = "serde")]
mod serialized;
#[cfg(test)]
mod tests;

use std::path::Path;

use quorate_core::NodeId;

use crate::ClusterId;
use crate::engine::client::ClientConfig;
use crate::engine::config::{Config, ConfigError};
use crate::server::{Reader, Value};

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
        Self::read(Reader::open(path.as_ref(), prefix)?)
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
        file.set("trusts_network", &mut config.trusts_network, Value::flag)?;
        config.http_address = file.take("http_address", Value::text)?;
        config.read_tuning(&mut file)?;
        #[cfg(feature = "tls")]
        {
            config.tls = file.take_tls()?;
        }
        #[cfg(not(feature = "tls"))]
        file.refuse_tls(NO_TLS)?;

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
    /// part = "poll"                     # only if the addresses are those of hosts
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
        Self::read(Reader::open(path.as_ref(), "QUORATE_CLIENT_")?)
    }

    fn read(mut file: Reader) -> Result<Self, ConfigError> {
        let addresses = file.take("addresses", Value::texts)?;
        let mut config = Self::new(addresses.clone().unwrap_or_default());
        file.set("timeout", &mut config.timeout, Value::duration)?;
        file.set("max_writes", &mut config.max_writes, Value::count)?;
        config.identity = file.take("identity", identity)?;
        config.part = file.take("part", Value::text)?;
        #[cfg(feature = "tls")]
        {
            config.tls = file.take_tls()?;
        }
        #[cfg(not(feature = "tls"))]
        file.refuse_tls(NO_TLS)?;

        file.check_rest()?;
        file.require("addresses", addresses)?;
        Ok(config)
    }
}

/// An identity is a text, because the numbers of TOML have only 63 bits.
fn identity(value: Value) -> Result<ClusterId, &'static str> {
    let identity = value.text().ok().and_then(|text| text.parse().ok());
    identity
        .filter(|identity| *identity != ClusterId(0))
        .ok_or("expected the identity of a cluster in quotes, such as \"0x6f3a1c9be2d04471\"")
}

#[cfg(not(feature = "tls"))]
const NO_TLS: &str = "this binary was built without the feature `tls` of quorate";
