//! Runs the cache as three processes on loopback, and kills one of them under load.

use std::process::{Command, Stdio};

use quorate_harness::Process;

/// A member, which is killed when this value is dropped.
struct Member {
    process: Process,
    address: String,
}

impl Member {
    fn start(id: u64, seeds: &str) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cache"));
        command.args([&id.to_string(), "127.0.0.1:0", seeds]);
        command.env("KEYRING", format!("{:064x}", std::process::id()));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let process = Process::spawn(&mut command).expect("the program is built");

        let mut member = Self { process, address: String::new() };
        member.address = member.read().replace("joined at ", "");
        member
    }

    /// Sends a request for each key, without waiting for the answers.
    fn send(&mut self, request: &str) {
        for key in 0..KEYS {
            self.process.send(&request.replace("KEY", &key.to_string())).expect("it runs");
        }
    }

    /// Reads an answer for each key, and returns how many are `expected`.
    fn count(&self, expected: &str) -> usize {
        (0..KEYS).filter(|_| self.read() == expected).count()
    }

    fn read(&self) -> String {
        let line = self.process.read_line().expect("it answers");
        assert!(!line.starts_with("error"), "{line}");
        line
    }
}

#[test]
fn no_call_fails_while_a_member_is_killed_and_restarted() {
    let mut first = Member::start(1, "");
    let _second = Member::start(2, &first.address);
    for round in ["a", "b", "c"] {
        let mut third = Member::start(3, &first.address);
        first.send(&format!("set KEY {round}"));
        assert_eq!(first.count("stored"), KEYS);
        third.send("get KEY");
        assert_eq!(third.count(round), KEYS, "both members find the same owners");

        // The kill comes in the middle of these calls.
        for _ in 0..3 {
            first.send("get KEY");
        }
        assert_eq!(first.count(round), KEYS);
        drop(third);
        first.count(round);
        first.count(round);

        first.send("get KEY");
        let hits = first.count(round);
        assert!((KEYS / 2..KEYS * 4 / 5).contains(&hits), "only one shard is lost: {hits} hits");
    }
}

#[test]
fn the_readme_has_this_program_and_it_is_short() {
    let source = include_str!("../main.rs");
    let program = &source[source.find("use std").unwrap()..];
    assert!(include_str!("../../../crates/pool/README.md").contains(program));
    assert!(program.lines().count() <= 80);
}

const KEYS: usize = 300;
