//! Runs two replicas as processes, and sends them the requests of the README with `curl`.
#![cfg(test)]

mod kills;

use std::io::ErrorKind;
use std::process::{Command, Stdio};

use quorate_harness::postgres::Server;
use quorate_harness::{Process, Signal};

struct Replica {
    process: Process,
    port: String,
}

impl Replica {
    fn start(server: &Server, settings: &[(&str, &str)]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_orders"));
        command.arg("127.0.0.1:0").env("DATABASE_URL", server.url("postgres"));
        command.envs(settings.iter().copied());
        let process = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null())).unwrap();

        let first_line = process.read_line().unwrap();
        let port = first_line.strip_prefix("listening on 127.0.0.1:").unwrap().to_owned();
        Self { process, port }
    }

    fn line(&self) -> String {
        self.process.read_line().unwrap()
    }
}

/// Runs `commands` in a shell that has the function `order` of the README.
fn shell(commands: &str) -> String {
    let (_, rest) = include_str!("../README.md").split_once("```sh\n").unwrap();
    let (order, _) = rest.split_once("```").unwrap();
    let curl = r#"curl() { command curl -s --noproxy '*' --max-time 60 "$@"; }"#;
    let output =
        Command::new("sh").arg("-c").arg([curl, order, commands].join("\n")).output().unwrap();
    assert!(output.status.success(), "{commands}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn query(server: &Server, sql: &str) -> String {
    let mut psql = Command::new(server.program("psql"));
    let output = psql.args(["-X", "-At", "-c", sql, &server.url("postgres")]).output().unwrap();
    assert!(output.status.success(), "{sql}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[test]
fn one_key_at_two_replicas_places_one_order() {
    let Some(server) = Server::start() else { return };
    let first = Replica::start(&server, &[]);
    // The first event shows that the first replica has the relay.
    let a = &first.port;
    assert_eq!(shell(&format!("order {a} sold-out 500")), "order 1\n202\n");
    assert_eq!(first.line(), "event: order 1 placed");
    let second = Replica::start(&server, &[]);
    let b = &second.port;

    let both = shell(&format!("order {a} k 2 & order {b} k 2; wait"));
    let count = |line: &str| both.lines().filter(|it| *it == line).count();
    assert!(count("order 2") >= 1 && count("order 2") + count("409") == 2, "{both}");
    for port in [a, b] {
        assert_eq!(shell(&format!("order {port} k 2")), "order 2\n202\n");
        assert!(shell(&format!("order {port} k 3")).ends_with("\n422\n"));
        assert_eq!(
            shell(&format!("curl 127.0.0.1:{port}/orders/2")),
            "done with output \"paid\"\n"
        );
    }
    assert_eq!(shell(&format!("curl 127.0.0.1:{a}/orders/3")), "no such order\n");
    for line in ["event: order 2 placed", "event: order 2 reserved", "event: order 2 paid"] {
        assert_eq!(first.line(), line);
    }

    // The other replica continues without a repeat.
    first.process.signal(Signal::Terminate).unwrap();
    assert_eq!(first.process.read_line().unwrap_err().kind(), ErrorKind::UnexpectedEof);
    let refused = shell(&format!("order {b} dear 50; curl 127.0.0.1:{b}/orders/3"));
    assert_eq!(refused, "order 3\n202\nundone because of \"the balance is too low\"\n");
    for line in ["event: order 3 placed", "event: order 3 reserved", "event: order 3 released"] {
        assert_eq!(second.line(), line);
    }
    assert_eq!(query(&server, "select count, balance from stock, accounts"), "98|90");
}
