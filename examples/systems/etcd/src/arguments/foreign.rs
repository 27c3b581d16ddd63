//! Reads the `ETCD_*` variables, and the flags of etcd that this server has no setting for.
//!
//! A flag that only tunes etcd is dropped with a remark. A flag that promises safety is refused,
//! because the operator would otherwise rely on a protection that is missing. The default of a
//! flag asks for nothing, and is always accepted.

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
        line.drop_flags_without_effect()?;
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

    fn drop_flags_without_effect(&mut self) -> Result<(), String> {
        let mut words = std::mem::take(&mut self.words).into_iter().peekable();
        while let Some(word) = words.next() {
            let text = word.to_string_lossy().into_owned();
            let Some((flag, attached)) = split_flag(&text) else {
                self.words.push(word);
                continue;
            };

            // The value follows `=`, or is the next word. Otherwise it is `true`.
            let next = words
                .next_if(|next| attached.is_none() && !next.as_encoded_bytes().starts_with(b"--"));
            let separate = next.as_ref().map(|next| next.to_string_lossy());
            let value = attached.or(separate.as_deref()).unwrap_or("true");

            if is_foreign(flag) {
                self.remarks.push(judge(flag, value)?);
            } else if !UNSET.contains(&(flag, value)) {
                self.words.push(word);
                self.words.extend(next);
            }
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
        || REFUSED.iter().any(|(refused, ..)| *refused == flag)
}

/// Returns the remark for an accepted flag, or the reason for a refusal.
fn judge(flag: &str, value: &str) -> Result<String, String> {
    let name = flag.trim_start_matches("experimental-");
    if let Some((_, default, remedy)) = REFUSED.iter().find(|(refused, ..)| *refused == name)
        && !value.is_empty()
        && !value.eq_ignore_ascii_case(default)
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
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "peer-cert-file",
    "peer-client-cert-auth",
    "peer-key-file",
    "peer-trusted-ca-file",
    "quota-backend-bytes",
    "trusted-ca-file",
    "watch-progress-notify-interval",
];

/// The flags of the parser whose default in etcd means that they are not set.
const UNSET: &[(&str, &str)] = &[
    ("cert-file", ""),
    ("key-file", ""),
    ("listen-metrics-urls", ""),
    ("peer-cert-allowed-cn", ""),
    ("peer-cert-allowed-hostname", ""),
    ("peer-cert-file", ""),
    ("peer-key-file", ""),
    ("peer-trusted-ca-file", ""),
    ("quota-backend-bytes", "0"),
    ("trusted-ca-file", ""),
];

const TUNING: &[&str] = &[
    "auth-token-ttl",
    "auto-compaction-mode",
    "auto-compaction-retention",
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "bcrypt-cost",
    "bootstrap-defrag-threshold-megabytes",
    "client-cert-file",
    "client-key-file",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "discovery-fallback",
    "discovery-proxy",
    "discovery-srv-name",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "election-timeout",
    "enable-distributed-tracing",
    "enable-grpc-gateway",
    "enable-lease-checkpoint",
    "enable-lease-checkpoint-persist",
    "enable-log-rotation",
    "enable-pprof",
    "grpc-keepalive-interval",
    "grpc-keepalive-min-time",
    "grpc-keepalive-timeout",
    "heartbeat-interval",
    "initial-election-tick-advance",
    "log-format",
    "log-outputs",
    "log-rotation-config-json",
    "logger",
    "max-concurrent-streams",
    "max-learners",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "memory-mlock",
    "metrics",
    "peer-skip-client-san-verification",
    "pre-vote",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
    "raft-read-timeout",
    "raft-write-timeout",
    "self-signed-cert-validity",
    "snapshot-catchup-entries",
    "snapshot-count",
    "socket-reuse-address",
    "socket-reuse-port",
    "stop-grpc-service-on-defrag",
    "strict-reconfig-check",
    "txn-mode-write-with-shared-buffer",
    "unsafe-no-fsync",
    "v2-deprecation",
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

/// Each flag with its default in etcd, and the remedy for all other values.
const REFUSED: &[(&str, &str, &str)] = &[
    ("auth-token", "simple", "it has no users, so authenticate clients with --trusted-ca-file"),
    ("auto-tls", "false", "pass --cert-file and --key-file"),
    ("cipher-suites", "", "it offers the suites of rustls, so leave the flag out"),
    ("client-cert-allowed-hostname", "", "give the clients of this cluster their own CA"),
    ("client-crl-file", "", REPLACE_AUTHORITY),
    ("config-file", "", "pass flags or ETCD_* variables"),
    ("cors", "*", AUTHENTICATE),
    ("discovery", "", LIST_MEMBERS),
    ("discovery-srv", "", LIST_MEMBERS),
    ("enable-v2", "false", USE_V3),
    ("enable-v2v3", "", USE_V3),
    ("force-new-cluster", "false", "run the member once with --recover"),
    ("host-whitelist", "*", AUTHENTICATE),
    ("listen-client-http-urls", "", "each of --listen-client-urls serves both gRPC and JSON"),
    ("peer-auto-tls", "false", "pass --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"),
    ("peer-client-cert-file", "", ONE_CERTIFICATE),
    ("peer-client-key-file", "", ONE_CERTIFICATE),
    ("peer-crl-file", "", REPLACE_AUTHORITY),
    ("proxy", "off", "connect clients to the members"),
    ("tls-max-version", "", BOTH_VERSIONS),
    ("tls-min-version", "TLS1.2", BOTH_VERSIONS),
    ("wal-dir", "", "the log is in --data-dir, so put that directory on the disk for the log"),
];

const AUTHENTICATE: &str = "authenticate clients with --trusted-ca-file";
const REPLACE_AUTHORITY: &str = "replace the CA to lock a certificate out";
const LIST_MEMBERS: &str = "list the members in --initial-cluster";
const USE_V3: &str = "use the v3 API";
const ONE_CERTIFICATE: &str = "issue --peer-cert-file for both servers and clients";
const BOTH_VERSIONS: &str = "it offers TLS 1.2 and 1.3, so leave the flag out";
