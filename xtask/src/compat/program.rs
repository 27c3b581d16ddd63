//! Starts `kv` and `member`, and sends them requests.

use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::build::Build;
use super::entry_point::{EntryPoint, KV};

/// One version of the program of an entry point.
#[derive(Clone, Copy)]
pub(super) struct Program<'a> {
    pub(super) entry_point: EntryPoint,
    pub(super) build: &'a Build,
    pub(super) hosting: Hosting,
    /// The entry points of a host that has several.
    pub(super) parts: &'a [&'a str],
}

/// The way in which a program starts its handle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Hosting {
    /// Without a host.
    Alone,
    /// On a host that has the directory and the port of the node.
    Hosted,
    /// Like `Hosted`, and the host may found a cluster.
    Bootstrapping,
}

impl<'a> Program<'a> {
    /// Returns the program that starts its handle without a host.
    pub(super) const fn new(entry_point: EntryPoint, build: &'a Build) -> Self {
        Self { entry_point, build, hosting: Hosting::Alone, parts: &[] }
    }

    /// Returns this program for the first start of a cluster.
    pub(super) const fn bootstrapping(self) -> Self {
        match self.hosting {
            Hosting::Hosted => Self { hosting: Hosting::Bootstrapping, ..self },
            _ => self,
        }
    }

    /// Returns the beginning of the command that runs a node until its standard input ends.
    pub(super) fn node(self) -> Command {
        if self.entry_point == KV {
            let mut command = Command::new(self.build.executable("kv"));
            command.args(["node", "--until-input-ends"]);
            command
        } else {
            let mut command = Command::new(self.build.executable("member"));
            match self.parts {
                [] => command.arg(self.entry_point.name),
                parts => command.arg(parts.join(",")),
            };
            match self.hosting {
                Hosting::Alone => {}
                Hosting::Hosted => _ = command.arg("--on-host"),
                Hosting::Bootstrapping => _ = command.args(["--on-host", "--bootstrap"]),
            }
            command
        }
    }

    /// Sends a request, such as `put key value`, and returns the answer.
    pub(super) fn request(self, endpoint: &str, words: &[&str]) -> Result<String, String> {
        let answer = if self.entry_point == KV {
            self.run_client(endpoint, words)
        } else {
            let part = if self.parts.is_empty() { &[][..] } else { &["at", self.entry_point.name] };
            ask_member(endpoint, &[part, words].concat()).map_err(|error| error.to_string())
        };
        answer.map_err(|why| format!("`{:.80}` at {endpoint}: {why}", words.join(" ")))
    }

    fn run_client(self, endpoints: &str, words: &[&str]) -> Result<String, String> {
        let mut command = Command::new(self.build.executable("kv"));
        command.args(words).args(["--endpoints", endpoints]).stdin(Stdio::null());
        let output = command.output().map_err(|error| error.to_string())?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
        }
    }
}

impl fmt::Display for Program<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.build.release {
            Some(release) => write!(f, "the program of {release}"),
            None if self.hosting == Hosting::Alone => write!(f, "today's program"),
            None => write!(f, "today's program on a host ({:?})", self.hosting),
        }
    }
}

fn ask_member(endpoint: &str, words: &[&str]) -> io::Result<String> {
    let mut stream = TcpStream::connect(endpoint)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(format!("{}\n", words.join(" ")).as_bytes())?;

    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    match answer.strip_prefix("ok ") {
        Some(result) => Ok(result.to_owned()),
        None => Err(io::Error::other(answer)),
    }
}

/// The name that `member` gives its part.
pub(super) const PART: &str = "table";

/// Longer than the request timeout of a node, and than the ttl of a lock.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
