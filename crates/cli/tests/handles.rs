//! Each handle that has peers gets the same safeguards, from `start` and from `on`.

mod kinds;

use std::fs;
use std::net::SocketAddr;

use futures::future::join_all;
use quorate::{Config, Host};
use quorate_harness::wait_async::until;
use quorate_harness::{Ports, copy_directory};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use self::kinds::{Handle, KINDS, Kind, Outcome};
use crate::site::Site;

#[tokio::test(flavor = "multi_thread")]
async fn all_handles_have_the_safeguards_after_start() {
    for kind in KINDS {
        Case::new(kind, Way::Start).check().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_handles_have_the_safeguards_on_a_host() {
    for kind in KINDS {
        Case::new(kind, Way::On).check().await;
    }
}

#[derive(Clone, Copy, Debug)]
enum Way {
    Start,
    On,
}

/// Three nodes of one kind.
struct Case {
    kind: Kind,
    way: Way,
    site: Site,
    http_ports: Ports,
}

/// A running handle, with its host if the test has started one.
struct Member(Handle, Option<Host>);

impl Case {
    fn new(kind: Kind, way: Way) -> Self {
        Self { kind, way, site: Site::of_three(), http_ports: Ports::for_test(3) }
    }

    #[expect(clippy::print_stderr, reason = "a failure shows the last case")]
    async fn check(self) {
        eprintln!("{:?}", self.kind);
        self.check_guard().await;
        let members = self.check_founding().await;
        let members = self.check_restore(members).await;
        self.check_old_copy(members).await;
    }

    async fn check_guard(&self) {
        let mut config = self.config(1);
        config.listen = Some("0.0.0.0:0".to_owned());
        let error = self.open(config).await.err().unwrap();
        assert!(format!("{error:?}").contains("trusts_network"), "{error}");
    }

    async fn check_founding(&self) -> Vec<Member> {
        let members = self.start_all().await;
        self.wait_for_page(1, "/livez", "200 OK").await;
        self.wait_for_page(1, "/readyz", "quorate init").await;

        self.site.init(2).await;
        self.wait_until_ready().await;
        self.wait_for_page(1, "/metrics", "{part=\"main\"").await;
        members
    }

    async fn check_restore(&self, members: Vec<Member>) -> Vec<Member> {
        // Only the primary of a log takes the write.
        let mark_any = async || join_all(members.iter().map(|it| it.0.mark())).await;
        until(async || mark_any().await.iter().any(Result::is_ok)).await;
        self.site.succeed("backup saved").await;
        join_all(members.into_iter().map(Member::stop)).await;

        for id in 1..=3 {
            fs::remove_dir_all(self.site.path(&format!("data{id}"))).unwrap();
            self.site.succeed(&format!("restore saved --config n{id}.toml")).await;
        }
        let members = self.start_all().await;
        self.site.until("status", |ran| ran.code == Some(0)).await;
        for Member(handle, _) in &members {
            until(async || handle.is_marked().await.unwrap_or(false)).await;
        }
        members
    }

    /// The third node runs once more after a copy of its directory, and then returns to that copy.
    async fn check_old_copy(&self, mut members: Vec<Member>) {
        let [data, copy] = ["data3", "copy"].map(|name| self.site.path(name));
        members.pop().unwrap().stop().await;
        copy_directory(&data, &copy).unwrap();

        let third = self.open(self.config(3)).await.unwrap();
        self.site.until("status", |ran| ran.code == Some(0)).await;
        third.stop().await;
        fs::remove_dir_all(&data).unwrap();
        fs::rename(&copy, &data).unwrap();

        let third = self.open(self.config(3)).await;
        let error = third.as_ref().err().map(ToString::to_string).unwrap_or_default();
        if matches!(self.kind, Kind::Crdt) {
            // An old copy is a valid state of a CRDT, which only has to catch up.
            self.site.until("status", |ran| ran.code == Some(0)).await;
            return;
        }

        let is_named = |text: &str| text.contains("old copy");
        let is_detected = |status: &str| {
            is_named(status) || is_named(&error) || data.join("main/set-aside-1").exists()
        };
        self.site.until("status --timeout 2s", |ran| is_detected(&ran.text())).await;
        join_all(members.into_iter().chain(third).map(Member::stop)).await;
    }

    fn config(&self, id: usize) -> Config {
        let mut config = self.site.config(id);
        config.http_address = Some(self.http_address(id).to_string());
        config
    }

    fn http_address(&self, id: usize) -> SocketAddr {
        self.http_ports.addresses()[id - 1]
    }

    async fn open(&self, config: Config) -> Outcome<Member> {
        match self.way {
            Way::Start => Ok(Member(self.kind.start(config).await?, None)),
            Way::On => {
                let host = Host::start(config).await?;
                Ok(Member(self.kind.on(&host, "main").await?, Some(host)))
            }
        }
    }

    async fn start_all(&self) -> Vec<Member> {
        join_all([1, 2, 3].map(async |id| self.open(self.config(id)).await.unwrap())).await
    }

    async fn wait_until_ready(&self) {
        for id in 1..=3 {
            self.wait_for_page(id, "/readyz", "200 OK").await;
        }
    }

    async fn wait_for_page(&self, id: usize, path: &str, text: &str) {
        until(async || {
            let mut stream = TcpStream::connect(self.http_address(id)).await.unwrap();
            stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
            let mut page = String::new();
            stream.read_to_string(&mut page).await.unwrap();
            page.contains(text)
        })
        .await;
    }
}

impl Member {
    async fn stop(self) {
        match self {
            Self(_handle, Some(host)) => host.stop().await,
            Self(handle, None) => handle.stop().await,
        }
    }
}
