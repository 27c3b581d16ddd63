//! The command line, the demo and the probes.

use std::process::Command;

use quorate_systems::Ports;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::kit::{Kafka, PROGRAM, bounded, eventually};

#[test]
fn the_demo_loses_and_repeats_nothing() {
    let output = Command::new(PROGRAM).arg("--demo").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(output.stdout.ends_with(b"lost 0, repeated 0\n"), "{output:?}");
}

#[tokio::test]
async fn a_wrong_start_ends_with_one_line() {
    let kafka = Kafka::alone(&[]).await;
    let used = kafka.cluster.address(1);
    let cases = [
        (format!("--nodes 1 --listen {used}"), "cannot listen"),
        ("--id 2 --peers 2=127.0.0.1:0 --listen 127.0.0.1:0".to_owned(), "data of node 1"),
        ("--id 1 --peers 1=127.0.0.1:0 --listen 127.0.0.1:0".to_owned(), "cannot lock"),
        ("--id 1 --peers 1=127.0.0.1:0 --listen 127.0.0.1:0 --recover".to_owned(), "cannot lock"),
        ("--id 1 --peers 80000000=127.0.0.1:0 --listen 127.0.0.1:0".to_owned(), "at most"),
    ];
    for (arguments, words) in cases {
        let mut command = Command::new(PROGRAM);
        command.args(arguments.split(' ')).arg("--data").arg(kafka.cluster.directory(1));
        let output = command.output().unwrap();
        let report = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{report}");
        assert!(report.contains(words) && report.lines().count() == 1, "{report}");
    }
}

#[tokio::test]
async fn the_http_port_has_probes_and_the_metrics_of_partitions() {
    let mut kafka = Kafka::alone(&[]).await;
    let ports = Ports::reserve(1).unwrap();
    let address = ports.addresses()[0];
    kafka.cluster.start(1, &["--http", &address.to_string()]).unwrap();
    kafka.produce(0, &["a", "b"]).await;
    let get = async |path: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request =
            format!("GET {path} HTTP/1.1\r\naccept: application/openmetrics-text\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        bounded(stream.read_to_string(&mut response)).await.unwrap();
        response
    };
    eventually(async || get("/readyz").await.find("200 OK")).await;
    // Idle connections lock no probe out, and the oldest ones are closed.
    let mut idle = Vec::new();
    for _ in 0..100 {
        idle.push(TcpStream::connect(address).await.unwrap());
    }
    assert!(get("/livez").await.contains("200 OK"));
    assert_eq!(bounded(idle[0].read(&mut [0])).await.unwrap(), 0);
    idle[99].write_all(b"GET /livez HTTP/1.1\r\n\r\n").await.unwrap();
    assert_eq!(bounded(idle[99].read_u8()).await.unwrap(), b'H');
    assert!(get("/other").await.contains("404"));
    let metrics = get("/metrics").await;
    let mark = r#"kafka_high_water_mark{topic="orders",partition="0"} 2"#;
    let leader = r#"quorate_is_leader{part="catalog"} 1"#;
    for line in [leader, "kafka_leaders 1", "kafka_problems 0", mark, "# EOF"] {
        assert!(metrics.lines().any(|it| it == line), "{line} is missing in {metrics}");
    }
    assert!(metrics.contains("kafka_under_replicated 0"));

    // An emptied replica is still listed as in sync.
    kafka.cluster.kill(1);
    std::fs::remove_dir_all(&kafka.logs(1)[0]).unwrap();
    kafka.cluster.start(1, &["--http", &address.to_string()]).unwrap();
    kafka.wait_for_in_sync(&[1]).await;
    assert!(get("/metrics").await.contains("kafka_under_replicated 1"));
}
