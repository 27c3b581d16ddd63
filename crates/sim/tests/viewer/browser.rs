//! Runs a real browser without a window.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_harness::Process;
use tempfile::TempDir;

/// A page in its own folder.
pub(crate) struct Browser {
    program: PathBuf,
    folder: TempDir,
}

/// The result of opening a page.
pub(crate) struct Page {
    /// The document after its script has run.
    pub(crate) dom: String,
    /// The messages that the page or the browser has logged.
    pub(crate) console: Vec<String>,
}

impl Browser {
    /// Writes `html` to a file. If there is no browser, prints a message and returns `None`, or
    /// panics if `REQUIRE_BROWSER` is set.
    #[expect(clippy::print_stdout, reason = "users must see which tests were skipped")]
    pub(crate) fn new(html: &str) -> Option<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found = std::env::split_paths(&path)
            .flat_map(|folder| ["chromium", "chromium-browser"].map(|name| folder.join(name)))
            .find(|program| program.is_file());
        let Some(program) = found else {
            let reason = "there is no chromium on the PATH";
            assert!(std::env::var_os("REQUIRE_BROWSER").is_none(), "{reason}");
            println!("skipped: {reason}");
            return None;
        };
        let folder = tempfile::tempdir().expect("a folder can be made");
        fs::write(folder.path().join("page.html"), html).expect("a page can be written");
        Some(Self { program, folder })
    }

    /// Opens the page with the given fragment of its address.
    pub(crate) fn open(&self, fragment: &str) -> Page {
        self.page(&["--dump-dom"], fragment)
    }

    /// Opens the page, and gives it half a second of virtual time to draw.
    pub(crate) fn open_and_draw(&self, fragment: &str) -> Page {
        self.page(&["--dump-dom", "--virtual-time-budget=500"], fragment)
    }

    fn page(&self, arguments: &[&str], fragment: &str) -> Page {
        let dom = self.run(arguments, fragment);
        let log = fs::read(self.folder.path().join("stderr")).expect("it was written");
        let log = String::from_utf8_lossy(&log);
        let console = log.lines().filter(|line| line.contains("CONSOLE"));
        Page { dom, console: console.map(str::to_owned).collect() }
    }

    /// Returns a screenshot of the page as PNG.
    pub(crate) fn screenshot(&self, fragment: &str, is_dark: bool) -> Vec<u8> {
        let picture = self.folder.path().join("picture.png");
        let scheme = format!("--blink-settings=preferredColorScheme={}", u8::from(!is_dark));
        let to = format!("--screenshot={}", picture.display());
        self.run(&[&to, &scheme, "--window-size=1400,900", "--hide-scrollbars"], fragment);
        fs::read(picture).expect("a picture was taken")
    }

    fn run(&self, arguments: &[&str], fragment: &str) -> String {
        // One start of chromium in a hundred has no effect.
        let run = |_| self.start(arguments, fragment).wait_within(SECONDS_MAX).ok();
        let is_good = (0..STARTS).find_map(run).map(|status| status.success());
        let read = |name: &str| text(&self.folder.path().join(name));
        assert_eq!(is_good, Some(true), "the browser failed: {}", read("stderr"));
        read("stdout")
    }

    fn start(&self, arguments: &[&str], fragment: &str) -> Process {
        let folder = self.folder.path();
        let file = |name| File::create(folder.join(name)).expect("a file can be made");
        let mut command = Command::new(&self.program);
        command
            .args(ARGUMENTS)
            .arg(format!("--user-data-dir={}", folder.join("profile").display()))
            .args(arguments)
            .arg(format!("file://{}{fragment}", folder.join("page.html").display()))
            .env("HOME", folder)
            .stdin(Stdio::null())
            .stdout(file("stdout"))
            .stderr(file("stderr"));
        Process::spawn(&mut command).expect("a browser starts")
    }
}

fn text(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).expect("it was written")).into_owned()
}

const ARGUMENTS: [&str; 9] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--no-first-run",
    // No host name can be resolved, so any request of the page would fail and be logged.
    "--host-resolver-rules=MAP * ~NOTFOUND",
    "--enable-logging=stderr",
    "--v=0",
];

const STARTS: usize = 4;

/// Long, because other tests run at the same time.
const SECONDS_MAX: u64 = 30;
