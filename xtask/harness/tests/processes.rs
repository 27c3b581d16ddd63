//! Children that are shells, and the limit of open files in a child.

use std::env;
use std::fs::File;
use std::io::ErrorKind;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use quorate_harness::{Process, Signal, open_files, wait};

fn shell(script: &str) -> Process {
    let mut command = Command::new("sh");
    Process::spawn(command.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped()))
        .unwrap()
}

#[test]
fn lines_go_to_a_child_and_come_back_until_it_ends() {
    let mut child = shell("read word; echo noise; echo \"got $word\"");
    let silence = child.read_line_within(Duration::ZERO);
    assert_eq!(silence.unwrap_err().kind(), ErrorKind::TimedOut);

    child.send("tea").unwrap();
    assert_eq!(child.wait_for("got ").unwrap(), "tea");
    assert_eq!(child.read_line().unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[test]
fn a_dropped_child_is_gone_even_if_it_was_suspended() {
    let child = shell("read word");
    let probe = format!("kill -0 {} 2>/dev/null", child.id());
    assert!(shell(&probe).wait().unwrap().success());

    child.signal(Signal::Stop).unwrap();
    drop(child);
    assert!(!shell(&probe).wait().unwrap().success());
}

#[test]
fn a_child_that_has_ended_takes_no_kill_and_no_signal() {
    let mut child = shell("exit 3");
    assert_eq!(child.wait_within(60).unwrap().code(), Some(3));
    assert!(child.kill().unwrap_err().to_string().contains("by itself"));
    assert!(child.signal(Signal::Terminate).unwrap_err().to_string().contains("has ended"));
}

#[test]
fn the_status_names_the_signal_that_has_ended_a_child() {
    let mut child = shell("read word");
    child.signal(Signal::Terminate).unwrap();
    let status = child.wait().unwrap();
    assert!(Signal::Terminate.has_caused(status) && !Signal::Kill.has_caused(status));
}

#[test]
fn waiting_leaves_the_input_open() {
    let mut child = shell("read word");
    assert_eq!(child.wait_within(0).unwrap_err().kind(), ErrorKind::TimedOut);

    child.send("tea").unwrap();
    assert!(child.wait().unwrap().success());
}

#[test]
fn tests_with_many_files_pass_with_a_low_limit() {
    let program = env::current_exe().unwrap();
    // The first limit can be raised, and the second one cannot.
    for limit in ["-S -n 128", "-n 256"] {
        let test = "--ignored --exact processes::six_threads_open_200_files_each";
        let mut child = shell(&format!("ulimit {limit} && exec '{}' {test}", program.display()));
        child.wait_for("test result: ok. 1 passed").unwrap();
        assert!(child.wait().unwrap().success(), "{limit}");
    }
}

#[test]
#[ignore = "another test starts it with a low limit"]
fn six_threads_open_200_files_each() {
    let started = AtomicU32::new(0);
    let open_many = || {
        started.fetch_add(1, Ordering::Relaxed);
        open_files::wait_for_room();
        // A second call must not wait for the permit of the first.
        open_files::wait_for_room();

        let _files = Vec::from_iter((0..200).map(|_| File::open("/dev/null").unwrap()));
        let all_started = || match started.load(Ordering::Relaxed) {
            6 => Ok(()),
            count => Err(format!("only {count} threads have started")),
        };
        wait::until(60, all_started).unwrap();
    };
    thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(open_many);
        }
    });
}

#[test]
fn a_kill_hides_no_crash_of_another_node() {
    let logs = tempfile::tempdir().unwrap();
    let mut nodes = quorate_harness::Nodes::new(logs.path());
    let mut start = |id, script| nodes.start(id, Command::new("sh").args(["-c", script])).unwrap();
    start(1, "read line");
    start(2, "read line");
    start(3, "echo out of memory; exit 7");

    let report = wait::until(30, || nodes.kill(&[]).err().ok_or_else(String::new));
    assert!(report.unwrap().ends_with("7:\nout of memory"));
    assert!(nodes.kill(&[1]).is_err());

    nodes.release(3);
    assert_eq!(nodes.kill(&[1]), Ok(()));
    assert_eq!(nodes.running(), [2]);
}
