//! Reads a `Config` from a TOML file and from environment variables.

use std::path::Path;

use quorate_core::NodeId;

use super::{Config, Founding, PartConfig};
use crate::ConfigError;
use crate::server::settings::{Reader, Value};

impl Config {
    /// Reads a file in TOML. Each setting has the name of its field. Hosts with these settings
    /// found a cluster only by [`init`](crate::Host::init), even on loopback.
    ///
    /// ```toml
    /// node = 1
    /// data = "data"                     # relative to this file
    /// http_address = "0.0.0.0:7300"     # needs the feature `http`
    /// election_timeout = "1s"           # short for { start = "1s", end = "2s" }
    ///
    /// [peers]
    /// 1 = "shop-1.internal:7100"
    /// 2 = "shop-2.internal:7100"
    /// 3 = "shop-3.internal:7100"
    ///
    /// [tls]                             # needs the feature `tls`
    /// domain = "shop.example"
    /// authorities = "certs/ca.pem"
    /// certificate = "certs/n1.pem"
    /// key = "certs/n1.key"
    ///
    /// [parts.poll]                      # the keys of `PartConfig`, and those of the handle
    /// request_timeout = "3s"            # also "1500ms" or "1m 30s"
    /// max_command_bytes = "64 KiB"
    /// ```
    ///
    /// Only `node`, `data` and `peers` are required. Environment variables override the file, for
    /// example `QUORATE_NODE=2`, `QUORATE_TLS_KEY=n2.key` or
    /// `QUORATE_PEERS=1=shop-1:7100,2=shop-2:7100`. Paths in variables are relative to the working
    /// directory, and an empty variable counts as unset. Variables for a part, such as
    /// `QUORATE_PARTS_POLL_REQUEST_TIMEOUT`, apply only if the file has a section for that part,
    /// which may be empty.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] with the file, the line and the key of an unknown or invalid setting, or
    /// with a variable whose name looks mistyped. The keys of a handle are checked when its part is
    /// opened.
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
    /// `QUEUE_`. Two hosts in one process need different ones.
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

    pub(crate) fn read(mut file: Reader) -> Result<Self, ConfigError> {
        let mut config = Self::new(NodeId(0), "", None::<(NodeId, String)>);
        // A file describes a deployment, which only an operator may found.
        config.founding = Founding::ByInit;
        config.describe(&mut file)?;

        for (name, mut table) in file.take_parts() {
            let part = config.parts.entry(name).or_default();
            part.describe(&mut table)?;
            part.rest = table;
        }
        file.check_rest()?;
        file.require(&["node", "data", "peers"])?;
        Ok(config)
    }

    /// Sets each field that has a key, apart from `parts`.
    pub(crate) fn describe(&mut self, file: &mut Reader) -> Result<(), ConfigError> {
        file.set("node", &mut self.node, Value::node)?;
        file.set_path("data", &mut self.data)?;
        file.set("peers", &mut self.peers, Value::peers)?;
        file.set("listen", &mut self.listen, Value::text)?;
        file.set("client_address", &mut self.client_address, Value::text)?;
        file.set("cluster", &mut self.cluster, Value::name)?;
        file.set("trusts_network", &mut self.trusts_network, Value::flag)?;
        file.set("http_address", &mut self.http_address, Value::text)?;
        self.tuning.read(file)?;

        #[cfg(feature = "tls")]
        return file.set_tls(&mut self.tls);
        #[cfg(not(feature = "tls"))]
        file.refuse_tls()
    }
}

impl PartConfig {
    /// Sets the fields that each kind of part has. The handle reads the other keys.
    pub(crate) fn describe(&mut self, table: &mut Reader) -> Result<(), ConfigError> {
        table.set("members", &mut self.members, Value::nodes)?;
        table.set_path("data", &mut self.data)
    }
}
