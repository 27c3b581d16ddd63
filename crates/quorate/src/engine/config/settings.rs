//! Reads the configuration of a client from TOML and the environment.

#[cfg(feature = "serde")]
mod document;
#[cfg(feature = "serde")]
mod serialized;
#[cfg(test)]
mod tests;

use std::path::Path;

use crate::engine::client::ClientConfig;
use crate::server::{Reader, Value};
use crate::{ClusterId, ConfigError};

impl ClientConfig {
    /// Reads a file in TOML, by the rules of [`Config::from_file`](crate::Config::from_file).
    ///
    /// ```toml
    /// addresses = ["db-1.internal:7100", "db-2.internal:7100", "db-3.internal:7100"]
    /// timeout = "10s"
    /// part = "poll"                     # "main" by default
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
    /// `QUORATE_CLIENT_ADDRESSES=db-1:7100,db-2:7100`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] with the file, the line and the key of an unknown or invalid setting.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::read(Reader::open(path.as_ref(), "QUORATE_CLIENT_")?)
    }

    fn read(mut file: Reader) -> Result<Self, ConfigError> {
        let mut config = Self::new(None::<String>);
        config.describe(&mut file)?;
        file.check_rest()?;
        file.require(&["addresses"])?;
        Ok(config)
    }

    /// Sets each field that has a key.
    fn describe(&mut self, file: &mut Reader) -> Result<(), ConfigError> {
        file.set("addresses", &mut self.addresses, Value::texts)?;
        file.set("timeout", &mut self.timeout, Value::duration)?;
        file.set("max_writes", &mut self.max_writes, Value::count)?;
        file.set("identity", &mut self.identity, identity)?;
        file.set("part", &mut self.part, Value::text)?;

        #[cfg(feature = "tls")]
        return file.set_tls(&mut self.tls);
        #[cfg(not(feature = "tls"))]
        file.refuse_tls()
    }
}

/// An identity is a text, because the numbers of TOML have only 63 bits.
fn identity(value: Value) -> Result<ClusterId, &'static str> {
    let identity = value.text().ok().and_then(|text| text.parse().ok());
    identity
        .filter(|identity| *identity != ClusterId(0))
        .ok_or("expected the identity of a cluster in quotes, such as \"0x6f3a1c9be2d04471\"")
}
