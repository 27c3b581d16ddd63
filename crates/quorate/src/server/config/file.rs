//! Reads a `Config` from a TOML file and from environment variables.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::NodeId;

use super::{Config, Founding, PartConfig};
use crate::ConfigError;
use crate::server::Shared;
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
    /// [backup]
    /// to = "s3://shop/backups"          # needs the feature `s3`; or a directory
    /// every = "1h"
    ///
    /// [parts.poll]                      # the keys of `PartConfig`, and those of the handle
    /// request_timeout = "3s"            # also "1500ms" or "1m 30s"
    /// max_command_bytes = "64 KiB"
    /// ```
    ///
    /// With a template for `peers`, the hosts [follow](Self::declared) `replicas`, which they read
    /// again every 2 s. All hosts can then share one file, because `node` defaults to the number at
    /// the end of the host name, as in `shop-2`.
    ///
    /// ```toml
    /// data = "/var/lib/shop"
    /// peers = "shop-{n}.shop:7100"
    /// replicas = 3
    /// first = 0                         # the lowest id; default: 0
    /// ```
    ///
    /// Only the keys above that name the hosts, and `data`, are required. Environment variables
    /// override the file, for example `QUORATE_NODE=2`, `QUORATE_TLS_KEY=n2.key` or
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
        let mut config = Self::read(Reader::open(path.as_ref(), prefix)?)?;
        if let Some(declared) = &mut config.declared {
            let path = path.as_ref();
            let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
            declared.source = Some((path, prefix.to_owned()));
        }
        Ok(config)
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
        if config.declared.is_some() {
            file.require(&["data", "replicas"])?;
        } else {
            file.require(&["node", "data", "peers"])?;
        }
        Ok(config)
    }

    /// Sets each field that has a key, apart from `parts`.
    pub(crate) fn describe(&mut self, file: &mut Reader) -> Result<(), ConfigError> {
        file.set("node", &mut self.node, Value::node_or_host_name)?;
        file.set_path("data", &mut self.data)?;
        if self.declared.is_some() || file.has_template("peers") {
            self.describe_declared(file)?;
        } else {
            file.set("peers", &mut self.peers, Value::peers)?;
        }
        file.set("listen", &mut self.listen, Value::text)?;
        file.set("client_address", &mut self.client_address, Value::text)?;
        file.set("cluster", &mut self.cluster, Value::name)?;
        file.set("trusts_network", &mut self.trusts_network, Value::flag)?;
        file.set("http_address", &mut self.http_address, Value::text)?;
        self.tuning.read(file)?;
        file.set_backup(&mut self.backup)?;

        #[cfg(feature = "tls")]
        return file.set_tls(&mut self.tls);
        #[cfg(not(feature = "tls"))]
        file.refuse_tls()
    }

    fn describe_declared(&mut self, file: &mut Reader) -> Result<(), ConfigError> {
        let is_read = self.declared.is_none();
        let mut declared = self.declared.take().unwrap_or_default();
        file.set("peers", &mut declared.template, Value::template)?;
        file.set("replicas", &mut declared.replicas, Value::replicas)?;
        file.set("first", &mut declared.first, Value::number)?;

        if is_read && !file.has_found("node") {
            let name = Value::Text(gethostname::gethostname().to_string_lossy().into_owned());
            match name.node_or_host_name() {
                Ok(node) => self.node = node,
                Err(_) => file.require(&["node"])?,
            }
        }
        self.declare(declared);
        Ok(())
    }
}

impl Shared {
    /// Reads `replicas` again and again from the file of the settings. Never ends if there is one.
    pub(crate) async fn keep_reading_replicas(self: Arc<Self>) {
        let context = &self.context;
        let Some(source) = context.config.declared.as_ref().and_then(|it| it.source.as_ref())
        else {
            return;
        };
        loop {
            context.runtime.sleep(READ_INTERVAL).await;
            let (path, prefix) = source.clone();
            let read =
                context.runtime.blocking(move || Config::from_file_with_prefix(path, &prefix));
            let Ok(config) = read.await else { continue };

            let outcome = match config.map(|config| config.declared) {
                Ok(Some(declared)) => self.set_replicas(declared.replicas),
                Ok(None) => Err("`peers` is no template any more".to_owned()),
                Err(error) => Err(error.to_string()),
            };
            let warning = outcome.err().map(|why| format!("`replicas` stays as it was: {why}"));
            context.set_warning("replicas", warning);
        }
    }
}

impl PartConfig {
    /// Sets the fields that each kind of part has. The handle reads the other keys.
    pub(crate) fn describe(&mut self, table: &mut Reader) -> Result<(), ConfigError> {
        table.set("members", &mut self.members, Value::nodes)?;
        table.set_path("data", &mut self.data)
    }
}

/// Kubernetes takes up to a minute to update a mounted file, so a shorter time would gain little.
const READ_INTERVAL: Duration = Duration::from_secs(2);
