//! Starts a server for S3 on loopback, and a relay that disturbs its answers.
//!
//! A missing program skips the test, and prints that. With the variable `REQUIRE_STORES`, it is a
//! failure. Every other failure is a panic.
#![expect(clippy::missing_panics_doc, reason = "the callers are tests")]

mod relay;

use std::env;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::daemon::Daemon;
use crate::{Ports, find_program, free_port, guide, wait};

pub use relay::{Fault, Relay};

/// A server with the bucket [`BUCKET`]. The variable `S3_SERVER` selects `seaweedfs`, or a
/// [`hardened`](Self::start_hardened) MinIO. Default: MinIO.
#[derive(Debug)]
pub struct Server {
    _daemon: Daemon,
    directory: TempDir,
    port: u16,
    is_hardened: bool,
}

impl Server {
    /// Starts the server. Returns `None` if it is not installed.
    #[must_use]
    pub fn start() -> Option<Self> {
        Self::launch(env::var_os("S3_SERVER").is_some_and(|name| name == "hardened"))
    }

    /// Starts MinIO with versioning. Its URLs have keys with the rights of the operating guide.
    #[must_use]
    pub fn start_hardened() -> Option<Self> {
        Self::launch(true)
    }

    fn launch(is_hardened: bool) -> Option<Self> {
        find_program("curl", "curl", "REQUIRE_STORES", &[])?;
        let directory = TempDir::with_prefix("quorate-s3-").expect("the disk has room");
        // `free_port` may return 13333, which MinIO keeps for its console.
        let reserved = Ports::reserve(1).expect("a port is free");
        let port = reserved.addresses()[0].port();
        let daemon = if Self::is_seaweedfs() && !is_hardened {
            start_seaweedfs(directory.path(), port)?
        } else {
            start_minio(directory.path(), port)?
        };

        let server = Self { _daemon: daemon, directory, port, is_hardened };
        // A bucket that allows locks has versioning.
        let locks = format!("x-amz-bucket-object-lock-enabled: {is_hardened}");
        let create = || server.send("s3", "PUT", &format!("/{BUCKET}"), &["--header", &locks]);
        if let Err(answer) = wait::until(120, create) {
            let log = fs::read_to_string(server.directory.path().join("log")).unwrap_or_default();
            panic!("the server for S3 has not started {answer}\n{log}");
        }
        Some(server)
    }

    /// Returns whether [`start`](Self::start) takes SeaweedFS.
    #[must_use]
    pub fn is_seaweedfs() -> bool {
        env::var_os("S3_SERVER").is_some_and(|name| name == "seaweedfs")
    }

    /// Returns the address, such as `http://127.0.0.1:9000`.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns the URL of `prefix` in the bucket, with the endpoint and the keys.
    #[must_use]
    pub fn url(&self, prefix: &str) -> String {
        if self.is_hardened {
            self.url_with_policy(prefix, str::to_owned)
        } else {
            self.admin_url(prefix)
        }
    }

    /// Like [`url`](Self::url), always with the key that may do everything.
    #[must_use]
    pub fn admin_url(&self, prefix: &str) -> String {
        self.url_with_key(prefix, ACCESS_KEY, SECRET_KEY)
    }

    /// Like [`url`](Self::url), with a new key of MinIO. `change` gets the guide's policy for logs
    /// under `prefix`, and returns the policy of the key.
    #[must_use]
    pub fn url_with_policy(&self, prefix: &str, change: impl FnOnce(&str) -> String) -> String {
        let directory = prefix.split(['/', '%']).next().unwrap_or_default();
        let policy = guide::block_with("s3:DeleteObjectVersion");
        let policy = policy.replace("quorate/", &format!("{directory}/"));
        let policy = format!("Policy={}", change(&policy));

        let form = ["--data", "Action=AssumeRole&Version=2011-06-15", "--data-urlencode", &policy];
        let answer = self.send("sts", "POST", "/", &form).expect("MinIO issues keys");
        let field = |name: &str| {
            let (_, rest) = answer.split_once(&format!("<{name}>")).expect("the answer has it");
            rest.split('<').next().unwrap_or_default()
        };
        let url = self.url_with_key(prefix, field("AccessKeyId"), field("SecretAccessKey"));
        format!("{url}&session_token={}", field("SessionToken"))
    }

    /// Gives all new objects of a hardened server a retention of one day.
    pub fn lock_objects(&self) {
        let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
            <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>\
            </ObjectLockConfiguration>";
        let path = format!("/{BUCKET}?object-lock=");
        self.send("s3", "PUT", &path, &["--data", rule]).expect("the bucket allows locks");
    }

    /// Sends a request without a body. `path` follows the name of the bucket.
    ///
    /// # Errors
    ///
    /// The answer, unless it is a success.
    pub fn curl(&self, method: &str, path: &str) -> Result<String, String> {
        self.send("s3", method, &format!("/{BUCKET}{path}"), &[])
    }

    fn send(
        &self,
        service: &str,
        method: &str,
        path: &str,
        options: &[&str],
    ) -> Result<String, String> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail-with-body", "--noproxy", "*", "--max-time", "60"]);
        curl.args(["--aws-sigv4", &format!("aws:amz:us-east-1:{service}"), "--request", method]);
        curl.args(["--user", &format!("{ACCESS_KEY}:{SECRET_KEY}")]);
        if service == "s3" {
            curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        }
        if !options.contains(&"--data") {
            curl.args(["--header", "content-length: 0"]);
        }
        curl.args(options).arg(format!("{}{path}", self.endpoint()));

        let ended = curl.output().expect("curl starts");
        let answer = String::from_utf8_lossy(&ended.stdout).into_owned();
        if ended.status.success() { Ok(answer) } else { Err(answer) }
    }

    /// A client without keys would ask the metadata address of a cloud machine.
    fn url_with_key(&self, prefix: &str, id: &str, secret: &str) -> String {
        format!(
            "s3://{BUCKET}/{prefix}?endpoint={}&region=us-east-1\
             &access_key_id={id}&secret_access_key={secret}",
            self.endpoint()
        )
    }
}

fn start_minio(directory: &Path, port: u16) -> Option<Daemon> {
    let program = find_program("minio", "minio-server of conda-forge", "REQUIRE_STORES", &[])?;
    let mut shell = shell_in(directory);
    shell.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY);
    // Otherwise it asks the internet for updates, and opens a second port on all addresses.
    shell.env("MINIO_UPDATE", "off").env("MINIO_BROWSER", "off");

    let address = format!("127.0.0.1:{port}");
    Some(Daemon::start(shell, &program, &["server", "--address", &address, "data"], "KILL"))
}

fn start_seaweedfs(directory: &Path, port: u16) -> Option<Daemon> {
    let program = find_program("weed", "seaweedfs of conda-forge", "REQUIRE_STORES", &[])?;
    let mut shell = shell_in(directory);
    shell.env("AWS_ACCESS_KEY_ID", ACCESS_KEY).env("AWS_SECRET_ACCESS_KEY", SECRET_KEY);

    let with_port = |flag: &str| flag.replace("FREE_PORT", &free_port().to_string());
    let flags = Vec::from_iter(include_str!("s3/seaweedfs.flags").lines().map(with_port));
    let s3_port = format!("-s3.port={port}");

    let mut arguments = vec!["server", &s3_port];
    arguments.extend(flags.iter().map(String::as_str));
    Some(Daemon::start(shell, &program, &arguments, "KILL"))
}

fn shell_in(directory: &Path) -> Command {
    let log = File::create(directory.join("log")).expect("the disk has room");
    let mut shell = Command::new("sh");
    shell.current_dir(directory).env("HOME", directory);
    shell.stdout(log.try_clone().expect("a file can be opened")).stderr(log);
    shell
}

/// The only bucket.
pub const BUCKET: &str = "shop";
/// The id of the key that may do everything.
pub const ACCESS_KEY: &str = "key-of-the-tests";
/// Its secret.
pub const SECRET_KEY: &str = "secret+of/the-tests";
