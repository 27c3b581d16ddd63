//! The first message of a connection.

use super::request::Input;
use crate::error::{Code, Error, Result};

#[derive(Debug)]
pub(crate) enum Startup {
    /// Asks for TLS or GSSAPI.
    Encryption,
    Cancel(CancelKey),
    Session {
        minor_version: u16,
        /// Names and values, including those in the parameter `options`.
        parameters: Vec<(String, String)>,
    },
}

/// Identifies a session, and proves that the sender may cancel its statement.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct CancelKey(pub(crate) [u8; 8]);

impl Startup {
    /// As in PostgreSQL.
    pub(crate) const BYTES_MAX: usize = 10_000;

    pub(crate) fn decode(body: &[u8]) -> Result<Self> {
        let mut input = Input(body);
        let major_version = u16::from_be_bytes(input.array()?);
        let minor_version = u16::from_be_bytes(input.array()?);
        match (major_version, minor_version) {
            (1234, 5678) => return Ok(Self::Cancel(CancelKey(input.array()?))),
            (1234, 5679 | 5680) => return Ok(Self::Encryption),
            (3, _) => {}
            _ => {
                let feature = format!("version {major_version}.{minor_version} of the protocol");
                return Err(Error::unsupported(feature));
            }
        }
        let mut parameters = Vec::new();
        loop {
            match input.text()? {
                "" => return Ok(Self::Session { minor_version, parameters }),
                "options" => parameters.extend(split_options(input.text()?)?),
                name => parameters.push((name.to_ascii_lowercase(), input.text()?.to_owned())),
            }
        }
    }
}

/// Reads `-c name=value --name=value`. A backslash keeps a space in its word.
fn split_options(text: &str) -> Result<Vec<(String, String)>> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            ' ' => words.push(std::mem::take(&mut word)),
            _ => word.push(character),
        }
    }
    words.push(word);
    let mut settings = Vec::new();
    for word in words.iter().filter(|word| !word.is_empty() && *word != "-c") {
        let setting = word.strip_prefix("--").or_else(|| word.strip_prefix("-c")).unwrap_or(word);
        let Some((name, value)) = setting.split_once('=') else {
            return Err(Code::Syntax.error(format!("the option {word} is not `-c name=value`")));
        };
        settings.push((name.to_ascii_lowercase().replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}
