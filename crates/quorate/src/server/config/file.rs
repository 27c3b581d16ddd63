//! Reads a `HostConfig` from a TOML file and from environment variables.

use std::path::Path;

use quorate_core::NodeId;

use super::{HostConfig, PartConfig};
use crate::server::settings::{ConfigError, Reader, Value};

impl HostConfig {
    /// Reads a file in TOML. Each setting has the name of its field.
    ///
    /// ```toml
    /// node = 1
    /// data = "data"                     # relative to this file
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
    /// request_timeout = "3s"
    /// ```
    ///
    /// Only `node`, `data` and `peers` are required. Environment variables override the file, for
    /// example `QUORATE_NODE=2`, `QUORATE_BOOTSTRAP=true` or `QUORATE_TLS_KEY=n2.key`. Variables
    /// for a part, such as `QUORATE_PARTS_POLL_REQUEST_TIMEOUT`, apply only if the file has a
    /// section for that part, which may be empty.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] with the file, the line and the key of an unknown or invalid setting. The
    /// keys of a handle are checked when its part is opened.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::read(Reader::open(path.as_ref(), "QUORATE_")?)
    }

    fn read(mut file: Reader) -> Result<Self, ConfigError> {
        // Required settings get placeholders for now. Missing ones are reported at the end.
        let node = file.take("node", Value::node)?;
        let data = file.take_path("data")?;
        let peers = file.take("peers", Value::peers)?;
        let mut config = Self::new(
            node.unwrap_or(NodeId(0)),
            data.clone().unwrap_or_default(),
            peers.clone().unwrap_or_default(),
        );

        config.listen = file.take("listen", Value::text)?;
        file.set("cluster", &mut config.cluster, Value::text)?;
        file.set("bootstrap", &mut config.bootstrap, Value::flag)?;
        file.set("trusts_network", &mut config.trusts_network, Value::flag)?;
        config.http_address = file.take("http_address", Value::text)?;
        config.main_part = file.take("main_part", Value::text)?;
        for (name, table) in file.take_parts() {
            config.parts.insert(name, PartConfig::read(table)?);
        }

        #[cfg(feature = "tls")]
        {
            config.tls = file.take_tls()?;
        }
        #[cfg(not(feature = "tls"))]
        file.refuse_tls("this binary was built without the feature `tls` of quorate")?;

        // A misspelled key explains a missing one, so it is reported first.
        file.check_rest()?;
        file.require("node", node)?;
        file.require("data", data)?;
        file.require("peers", peers)?;
        Ok(config)
    }
}

impl PartConfig {
    fn read(mut table: Reader) -> Result<Self, ConfigError> {
        Ok(Self {
            members: table.take("members", Value::nodes)?,
            bootstrap: table.take("bootstrap", Value::flag)?.unwrap_or(false),
            accept_lost_records: table.take("accept_lost_records", Value::flag)?.unwrap_or(false),
            data: table.take_path("data")?,
            former_peers: table.take("former_peers", Value::peers)?.unwrap_or_default(),
            former_listen: table.take("former_listen", Value::text)?,
            rest: table,
        })
    }
}
