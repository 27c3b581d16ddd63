//! Runs the cache as three processes on loopback, and kills one of them under load.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

/// A member, which is killed when this value is dropped.
struct Process {
    child: Child,
    lines: Receiver<String>,
    address: String,
}

impl Process {
    fn start(id: u64, seeds: &str) -> Self {
        let mut child = Command::new(env!("CARGO_BIN_EXE_cache"))
            .args([&id.to_string(), "127.0.0.1:0", seeds])
            .env("KEYRING", format!("{:064x}", std::process::id()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the program is built");
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        let (sender, lines) = mpsc::channel();
        let forward =
            move || output.lines().map_while(Result::ok).try_for_each(|it| sender.send(it));
        thread::Builder::new().spawn(forward).expect("a thread starts");
        let mut process = Self { child, lines, address: String::new() };
        process.address = process.read().replace("joined at ", "");
        process
    }

    /// Sends a request for each key, without waiting for the answers.
    fn send(&mut self, request: &str) {
        let input = self.child.stdin.as_mut().expect("it is piped");
        for key in 0..KEYS {
            writeln!(input, "{}", request.replace("KEY", &key.to_string())).expect("it runs");
        }
    }

    /// Reads an answer for each key, and returns how many are `expected`.
    fn count(&self, expected: &str) -> usize {
        (0..KEYS).filter(|_| self.read() == expected).count()
    }

    fn read(&self) -> String {
        let line = self.lines.recv_timeout(Duration::from_secs(60)).expect("it answers");
        assert!(!line.starts_with("error"), "{line}");
        line
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail if the process has already ended.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

#[test]
fn no_call_fails_while_a_member_is_killed_and_restarted() {
    let mut first = Process::start(1, "");
    let _second = Process::start(2, &first.address);
    for round in ["a", "b", "c"] {
        let mut third = Process::start(3, &first.address);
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
    assert!(include_str!("../../../pool/README.md").contains(program));
    assert!(program.lines().count() <= 80);
}

const KEYS: usize = 300;
