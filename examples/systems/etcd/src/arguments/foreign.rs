//! Reads the `ETCD_*` variables, and the flags of etcd that this server has no setting for.
//!
//! A flag that only tunes etcd is dropped with a remark. A flag that promises safety is refused,
//! because the operator would otherwise rely on a protection that is missing.

use std::ffi::OsString;

/// The arguments for the parser, and the remarks for the log.
#[derive(Debug, Default)]
pub(super) struct CommandLine {
    pub(super) words: Vec<OsString>,
    pub(super) remarks: Vec<String>,
}

impl CommandLine {
    /// Merges the arguments, including the name of the program, with the environment. No message
    /// quotes a value, which may be a secret.
    pub(super) fn read(
        words: Vec<OsString>,
        variables: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Self, String> {
        let mut line = Self { words, remarks: Vec::new() };
        line.add_variables(variables);
        line.drop_foreign_flags()?;
        Ok(line)
    }

    fn add_variables(&mut self, variables: impl IntoIterator<Item = (OsString, OsString)>) {
        let placement_flag = OWN_PLACEMENT.iter().find(|flag| self.has(flag));
        for (name, value) in variables {
            // etcd treats an empty variable as unset.
            if value.is_empty() {
                continue;
            }
            let Some(name) = name.to_str() else { continue };
            let Some(suffix) = name.strip_prefix("ETCD_") else { continue };
            let flag = suffix.to_ascii_lowercase().replace('_', "-");

            // Kubernetes sets variables such as ETCD_PORT for a service named etcd.
            if !SUPPORTED.contains(&&*flag) && !is_foreign(&flag) {
                self.remarks.push(format!("{name} is ignored: it is no setting of mini-etcd"));
            } else if let Some(placement_flag) = placement_flag {
                self.remarks.push(format!("{name} is ignored, because --{placement_flag} is set"));
            } else if self.has(&flag) {
                self.remarks.push(format!("{name} is ignored, because --{flag} is set"));
            } else {
                let mut word = OsString::from(format!("--{flag}="));
                word.push(value);
                self.words.push(word);
            }
        }
    }

    fn drop_foreign_flags(&mut self) -> Result<(), String> {
        let mut words = std::mem::take(&mut self.words).into_iter().peekable();
        while let Some(word) = words.next() {
            let text = word.to_string_lossy().into_owned();
            let Some((flag, value)) = split_flag(&text).filter(|(flag, _)| is_foreign(flag)) else {
                self.words.push(word);
                continue;
            };

            // The value follows `=`, or is the next word. Otherwise it is `true`.
            let value = match value {
                Some(value) => value.to_owned(),
                None => match words.next_if(|next| !next.as_encoded_bytes().starts_with(b"--")) {
                    Some(next) => next.to_string_lossy().into_owned(),
                    None => "true".to_owned(),
                },
            };
            self.remarks.push(judge(flag, &value)?);
        }
        Ok(())
    }

    fn has(&self, flag: &str) -> bool {
        let mut flags = self.words.iter().filter_map(|word| split_flag(word.to_str()?));
        flags.any(|(found, _)| found == flag)
    }
}

/// Splits `--flag=value` or `--flag`.
fn split_flag(word: &str) -> Option<(&str, Option<&str>)> {
    let rest = word.strip_prefix("--")?;
    Some(rest.split_once('=').map_or((rest, None), |(flag, value)| (flag, Some(value))))
}

fn is_foreign(flag: &str) -> bool {
    let flag = flag.trim_start_matches("experimental-");
    flag == "feature-gates"
        || CORRUPTION_CHECKS.contains(&flag)
        || TUNING.contains(&flag)
        || REFUSED.iter().any(|(refused, _)| *refused == flag)
}

/// Returns the remark for an accepted flag, or the reason for a refusal.
fn judge(flag: &str, value: &str) -> Result<String, String> {
    let name = flag.trim_start_matches("experimental-");

    // TLS 1.2 is already the minimum.
    let asks_for_nothing =
        matches!(value, "" | "false") || (name, value) == ("tls-min-version", "TLS1.2");
    if let Some((_, remedy)) = REFUSED.iter().find(|(refused, _)| *refused == name)
        && !asks_for_nothing
    {
        return Err(format!("mini-etcd does not support --{flag}: {remedy}"));
    }

    if name == "feature-gates" {
        check_gates(value)?;
    }
    if name == "feature-gates" || CORRUPTION_CHECKS.contains(&name) {
        return Ok(format!("--{flag} has no effect: {ALWAYS_CHECKED}"));
    }
    Ok(format!("--{flag} has no effect in mini-etcd"))
}

fn check_gates(list: &str) -> Result<(), String> {
    for gate in list.split(',').map(str::trim).filter(|gate| !gate.is_empty()) {
        let name = gate.split('=').next().unwrap_or_default();
        if !gate.ends_with("=false") && !HARMLESS_GATES.contains(&name) {
            return Err(format!("--feature-gates may turn on only {}", HARMLESS_GATES.join(", ")));
        }
    }
    Ok(())
}

/// If one of these flags is set, all variables are ignored.
const OWN_PLACEMENT: [&str; 5] = ["id", "nodes", "listen", "data", "demo"];

/// The flags of the parser that a variable may set.
const SUPPORTED: &[&str] = &[
    "advertise-client-urls",
    "cert-file",
    "client-cert-auth",
    "data-dir",
    "experimental-watch-progress-notify-interval",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "key-file",
    "listen-client-urls",
    "listen-metrics-urls",
    "listen-peer-urls",
    "log-level",
    "name",
    "peer-cert-file",
    "peer-client-cert-auth",
    "peer-key-file",
    "peer-trusted-ca-file",
    "quota-backend-bytes",
    "trusted-ca-file",
    "watch-progress-notify-interval",
];

const TUNING: &[&str] = &[
    "auth-token-ttl",
    "auto-compaction-mode",
    "auto-compaction-retention",
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "election-timeout",
    "enable-grpc-gateway",
    "enable-log-rotation",
    "enable-pprof",
    "grpc-keepalive-interval",
    "grpc-keepalive-min-time",
    "grpc-keepalive-timeout",
    "heartbeat-interval",
    "initial-election-tick-advance",
    "log-format",
    "log-outputs",
    "logger",
    "max-concurrent-streams",
    "max-learners",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "metrics",
    "pre-vote",
    "snapshot-catchup-entries",
    "snapshot-count",
    "socket-reuse-address",
    "socket-reuse-port",
    "strict-reconfig-check",
    "unsafe-no-fsync",
    "warning-apply-duration",
    "warning-unary-request-duration",
];

const CORRUPTION_CHECKS: [&str; 4] = [
    "compact-hash-check-enabled",
    "compact-hash-check-time",
    "corrupt-check-time",
    "initial-corrupt-check",
];

const ALWAYS_CHECKED: &str = "a member always verifies its log before it serves, and the members \
                              compare their states after each start, and every hour";

const HARMLESS_GATES: [&str; 4] =
    ["InitialCorruptCheck", "CompactHashCheck", "LeaseCheckpoint", "LeaseCheckpointPersist"];

/// Each flag with its remedy.
const REFUSED: &[(&str, &str)] = &[
    ("auth-token", "it has no users, so authenticate clients with --trusted-ca-file"),
    ("auto-tls", "pass --cert-file and --key-file"),
    ("cipher-suites", "it offers the suites of rustls, so leave the flag out"),
    ("client-cert-allowed-hostname", OWN_AUTHORITY),
    ("client-crl-file", REPLACE_AUTHORITY),
    ("config-file", "pass flags or ETCD_* variables"),
    ("cors", "authenticate clients with --trusted-ca-file"),
    ("discovery", LIST_MEMBERS),
    ("discovery-srv", LIST_MEMBERS),
    ("enable-v2", "use the v3 API"),
    ("force-new-cluster", "run the member once with --recover"),
    ("host-whitelist", "authenticate clients with --trusted-ca-file"),
    ("peer-auto-tls", "pass --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"),
    ("peer-cert-allowed-cn", OWN_AUTHORITY),
    ("peer-cert-allowed-hostname", OWN_AUTHORITY),
    ("peer-crl-file", REPLACE_AUTHORITY),
    ("tls-max-version", BOTH_VERSIONS),
    ("tls-min-version", BOTH_VERSIONS),
    ("wal-dir", "the log is in --data-dir, so put that directory on the disk for the log"),
];

const OWN_AUTHORITY: &str = "it trusts every certificate of its CA, so give the cluster its own CA";
const REPLACE_AUTHORITY: &str = "replace the CA to lock a certificate out";
const LIST_MEMBERS: &str = "list the members in --initial-cluster";
const BOTH_VERSIONS: &str = "it offers TLS 1.2 and 1.3, so leave the flag out";
