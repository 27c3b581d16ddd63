//! Single Flight and Fallback: a hundred callers request the same page at the same time, and the
//! server gets one call. If the caller that made it is cancelled, another one repeats it. While the
//! server is down, all callers get the last page, unless it is too old.
//!
//! ```text
//! cargo example resilience_flight
//! ```

use std::cell::Cell;
use std::time::Duration;

use futures::future::{Either, join_all, select};
use quorate_core::Timer as _;
use quorate_resilience::{Answer, Fallback, Flight, Instant};
use quorate_sim::{VirtualTime, VirtualTimer};

const MILLI: Duration = Duration::from_millis(1);

type Page = Result<&'static str, &'static str>;

/// A server that returns a page after 50 ms, and is down after the first second.
struct Server {
    timer: VirtualTimer,
    calls: Cell<u32>,
}

impl Server {
    async fn page(&self) -> Page {
        self.calls.set(self.calls.get() + 1);
        self.timer.sleep_until(self.timer.now() + 50 * MILLI).await;
        let is_up = self.timer.now() < Instant::default() + 1_000 * MILLI;
        if is_up { Ok("the page") } else { Err("the server is down") }
    }
}

struct Gateway {
    server: Server,
    flight: Flight<&'static str, Page>,
    last: Fallback<&'static str>,
}

impl Gateway {
    /// Returns the page, or `None` if the caller stopped waiting before.
    async fn get(&self, patience: Duration) -> Option<Result<Answer<&'static str>, &'static str>> {
        let timer = &self.server.timer;
        let page = Box::pin(self.flight.run("/", || self.server.page()));
        let timeout = Box::pin(timer.sleep_until(timer.now() + patience));
        let Either::Left((page, _)) = select(page, timeout).await else { return None };
        // If the call panics, its own caller panics, and the others get an error.
        let page = page.unwrap_or(Err("the call has panicked"));
        Some(self.last.answer(timer.now(), page))
    }

    /// Makes a hundred concurrent requests. The first caller waits for `patience`, the others for a
    /// second. Returns the number of calls to the server, and the numbers of callers that got a new
    /// page, an old page, and no page.
    async fn request_all(&self, patience: Duration) -> [u32; 4] {
        let patience = |caller| if caller == 0 { patience } else { 1_000 * MILLI };
        let answers = join_all((0..100).map(|caller| self.get(patience(caller)))).await;
        let mut counts = [self.server.calls.take(), 0, 0, 0];
        for answer in answers {
            match answer {
                Some(Ok(Answer::Fresh(_))) => counts[1] += 1,
                Some(Ok(Answer::Stale { .. })) => counts[2] += 1,
                Some(Err(_)) | None => counts[3] += 1,
            }
        }
        counts
    }
}

/// Shares one call among a hundred callers, without a fallback.
async fn share(server: &Server) {
    // book: single-flight
    // All callers share one `Flight`. The key, here a path, says which calls are equal.
    let flight = Flight::default();
    let callers = (0..100).map(|_| flight.run("/", || server.page()));
    let pages = join_all(callers).await;
    assert_eq!(pages.len(), 100);
    assert_eq!(server.calls.take(), 1);
    // book: end
}

fn main() {
    let time = VirtualTime::new();
    let server = Server { timer: time.timer(), calls: Cell::new(0) };
    time.run(share(&server));
    let last = Fallback::new(Duration::from_secs(60));
    let gateway = Gateway { server, flight: Flight::default(), last };
    println!("         calls to    callers with a page");
    println!("seconds  the server  new  old  none");
    for (seconds, patience, expected, why) in [
        (0, 1_000, [1, 100, 0, 0], "one call for all callers"),
        (0, 20, [2, 99, 0, 1], "the first caller stops waiting, and another one repeats the call"),
        (2, 1_000, [1, 0, 100, 0], "the server is down"),
        (90, 1_000, [1, 0, 0, 100], "the last page is too old"),
    ] {
        time.run(gateway.server.timer.sleep_until(Instant::default() + seconds * 1_000 * MILLI));
        let [calls, new, old, none] = time.run(gateway.request_all(patience * MILLI));
        println!("{seconds:7}  {calls:10}  {new:3}  {old:3}  {none:4}  {why}");
        assert_eq!([calls, new, old, none], expected);
    }
    println!("ok");
}
