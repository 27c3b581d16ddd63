//! The section `tls`, which is the same for hosts, nodes and clients.

use std::collections::BTreeMap;

use quorate_transport::{TlsConfig, TlsStage};

use super::{ConfigError, Reader, Value};

#[doc(hidden)]
impl Reader {
    /// Like `set`, for the section `tls`. An empty section does not mean "no TLS".
    pub fn set_tls(&mut self, field: &mut Option<TlsConfig>) -> Result<(), ConfigError> {
        if self.mentions_tls() {
            *field = Some(TlsConfig::new("", "", "", ""));
        }
        let Some(tls) = field else { return Ok(()) };

        self.set("tls.domain", &mut tls.domain, Value::text)?;
        self.set_path("tls.authorities", &mut tls.authorities)?;
        self.set_path("tls.certificate", &mut tls.certificate)?;
        self.set_path("tls.key", &mut tls.key)?;
        self.set("tls.stage", &mut tls.stage, |value| match value.text()?.as_str() {
            "accept" => Ok(TlsStage::Accept),
            "dial" => Ok(TlsStage::Dial),
            "require" => Ok(TlsStage::Require),
            _ => Err("expected \"accept\", \"dial\" or \"require\""),
        })?;
        self.set("tls.reload_interval", &mut tls.reload_interval, Value::duration)?;
        self.set("tls.identities", &mut tls.identities, identities)?;
        self.set_path("tls.revocations", &mut tls.revocations)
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
