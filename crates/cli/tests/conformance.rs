//! The names in the output of `--json`. Scripts rely on them, so names may only be added. The tests
//! of `quorate` have those within a status and a health.

use serde_json::{Value, json};

use crate::site::Site;

#[tokio::test(flavor = "multi_thread")]
async fn the_output_keeps_its_names() {
    let site = Site::new();
    let nodes = [site.start_alone().await, site.start(2).await];
    let run = async |command: &str| site.run(&format!("{command} --json")).await.json();
    let add = |command| format!("{command} 2 {}", site.peer(2));
    assert_eq!(
        run(&add("add-reader")).await,
        json!({ "node": 2, "parts": ["main: n2 is a member"], "role": "reader" })
    );
    assert_eq!(run(&add("add")).await, json!({ "node": 2, "parts": ["main: n2 is a member"] }));
    assert_eq!(run("transfer 1").await, json!({ "leader": 1 }));
    assert_eq!(run("remove 2").await, json!({ "node": 2, "parts": ["main: n2 is not a member"] }));

    let status = run(&format!("status --addresses {}", site.client(1))).await;
    assert_eq!(names(&status["parts"]["main"]), ["cluster", "leader", "nodes", "problems"]);
    assert_eq!(names(&status["parts"]["main"]["nodes"][0]), ["address", "status"]);
    let health = run(&format!("health --addresses {}", site.client(1))).await;
    assert_eq!(names(&health), ["cluster", "hosts", "problems"]);
    assert_eq!(
        names(&run("backup saved").await),
        ["bytes", "cluster", "omissions", "parts", "time"]
    );
    assert_eq!(run("init").await, json!({ "is_new": false }));
    futures::join!(nodes[0].stop(), nodes[1].stop());

    assert_eq!(names(&run("recover --config n1.toml").await), ["node"]);
    assert_eq!(
        names(&run("certs --domain a.example --nodes 1 --out c").await),
        ["expires_at", "issued", "kept", "renewed", "warnings"]
    );
    assert_eq!(names(&run("verify missing").await), ["error"]);
}

pub(crate) fn names(object: &Value) -> Vec<&str> {
    let mut names = Vec::from_iter(object.as_object().unwrap().keys().map(String::as_str));
    names.sort_unstable();
    names
}
