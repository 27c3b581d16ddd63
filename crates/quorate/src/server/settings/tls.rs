//! The section `tls`, which is the same for hosts, nodes and clients.

use std::collections::BTreeMap;

use quorate_transport::{TlsConfig, TlsStage};

use super::{ConfigError, Reader, Value};

#[doc(hidden)]
impl Reader {
    /// Takes the section `tls`. Call this last, because it also reports unknown keys. An empty
    /// section is an error, and does not mean "no TLS".
    pub fn take_tls(&mut self) -> Result<Option<TlsConfig>, ConfigError> {
        if !self.mentions_tls() {
            return Ok(None);
        }
        let domain = self.take("tls.domain", Value::text)?;
        let authorities = self.take_path("tls.authorities")?;
        let certificate = self.take_path("tls.certificate")?;
        let key = self.take_path("tls.key")?;
        let stage = self.take("tls.stage", |value| match value.text()?.as_str() {
            "accept" => Ok(TlsStage::Accept),
            "dial" => Ok(TlsStage::Dial),
            "require" => Ok(TlsStage::Require),
            _ => Err("expected \"accept\", \"dial\" or \"require\""),
        })?;
        let reload_interval = self.take("tls.reload_interval", Value::duration)?;
        let identities = self.take("tls.identities", identities)?;
        let revocations = self.take_path("tls.revocations")?;
        self.check_rest()?;

        let mut tls = TlsConfig::new(
            self.require("tls.domain", domain)?,
            self.require("tls.authorities", authorities)?,
            self.require("tls.certificate", certificate)?,
            self.require("tls.key", key)?,
        );
        tls.stage = stage.unwrap_or(tls.stage);
        tls.reload_interval = reload_interval.unwrap_or(tls.reload_interval);
        tls.identities = identities.unwrap_or_default();
        tls.revocations = revocations;
        Ok(Some(tls))
    }
}

/// Converts the table that maps certificate names to node ids or rights.
fn identities(value: Value) -> Result<BTreeMap<String, String>, &'static str> {
    let mut identities = BTreeMap::new();
    for (name, label) in value.pairs().ok_or(NO_IDENTITIES)? {
        let label = match label {
            Value::Number(node) => node.to_string(),
            other => other.text().map_err(|_| NO_IDENTITIES)?,
        };
        if identities.insert(name, label).is_some() {
            return Err("a name occurs twice");
        }
    }
    Ok(identities)
}

const NO_IDENTITIES: &str =
    "expected names in quotes with their labels, such as \"db-1.internal\" = \"n1\"";
