//! Refuses environment variables that look like mistyped settings.
//!
//! Not every unknown variable is a mistake: Kubernetes sets some for each service, and applications
//! may have their own.

use super::reader::REMOVED_KEYS;
use super::{ConfigError, Reader};

impl Reader {
    /// Fails for a variable that was probably meant as a setting, but that nothing has read.
    pub(super) fn check_variables(&self) -> Result<(), ConfigError> {
        let known: Vec<String> = self.fields.iter().map(|(key, _)| key.replace('.', "_")).collect();
        for (name, value) in &self.environment {
            let Some(key) = name.strip_prefix(&self.prefix) else { continue };
            let key = key.to_ascii_lowercase();
            let is_read = known.contains(&key) && *name == name.to_ascii_uppercase();
            if is_read || value.trim().is_empty() || is_for_others(name, &key) {
                continue;
            }

            let mut meant = known.iter().map(String::as_str).chain(REMOVED_KEYS);
            if key.starts_with("tls_") || meant.any(|meant| is_near(&key, meant)) {
                let reason = "no setting has this name: correct the variable, or unset it";
                return Err(ConfigError::Variable { name: name.clone(), reason });
            }
        }
        Ok(())
    }
}

/// Returns whether Kubernetes has set the variable, or another reader of ours takes it.
fn is_for_others(name: &str, key: &str) -> bool {
    let is_of_service = key.split('_').any(|word| word == "service" || word == "port");
    is_of_service || name.ends_with("_CLIENT_ADDRESS") || name.ends_with("_CLIENT_ADDRESSES")
}

fn is_near(key: &str, meant: &str) -> bool {
    // Short words differ little by chance, as `name` and `node` do.
    let max_edits = if meant.len() < 8 { 1 } else { 2 };
    strsim::osa_distance(key, meant) <= max_edits
}
