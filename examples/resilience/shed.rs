//! Load Shedding: for four seconds, a server gets twice as many requests as it can handle. A table
//! shows how many are answered in time if the server handles them in order, and if it sheds some.
//!
//! ```text
//! cargo example resilience_shed
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_resilience::shed::Admission;
use quorate_resilience::{Codel, Instant, Shedder};

/// The time after which a caller stops waiting, so that the answer is useless.
const PATIENCE: Duration = Duration::from_millis(100);

struct Request {
    received_at: Instant,
    /// Whether the request is a payment, which has priority. One in ten is.
    is_payment: bool,
}

/// The results of the requests that were finished in one second.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Second {
    payments: u32,
    others: u32,
    late: u32,
    rejected: u32,
}

fn is_busy(second: usize) -> bool {
    (2..6).contains(&second)
}

/// Handles requests for ten seconds, one in each millisecond.
fn serve(mut queue: Shedder<Request>, priority: fn(&Request) -> u8) -> [Second; 10] {
    let mut seconds = [Second::default(); 10];
    let mut last = 0;
    for millis in 0..10_000 {
        let now = Instant::default() + Duration::from_millis(millis as u64);
        let results = &mut seconds[millis / 1_000];
        for _ in 0..if is_busy(millis / 1_000) { 2 } else { millis % 2 } {
            last += 1;
            let request = Request { received_at: now, is_payment: last % 10 == 0 };
            results.rejected += u32::from(queue.push(now, priority(&request), request).is_some());
        }
        // Shedding a request costs almost nothing, so one other request is still handled.
        while let Some((admission, request)) = queue.pop(now) {
            let is_late = PATIENCE < now.saturating_duration_since(request.received_at);
            match admission {
                Admission::Shed => results.rejected += 1,
                Admission::Serve if is_late => results.late += 1,
                Admission::Serve if request.is_payment => results.payments += 1,
                Admission::Serve => results.others += 1,
            }
            if admission == Admission::Serve {
                break;
            }
        }
    }
    seconds
}

/// Offers three requests to a queue for two.
fn overflow(now: Instant) -> Result<(), Box<dyn Error>> {
    // book: backpressure
    let mut queue = Shedder::new(2, Codel::default())?;
    assert_eq!(queue.push(now, 0, "search"), None);
    assert_eq!(queue.push(now, 0, "report"), None);
    // The queue is full. A request of priority 1 displaces another, which you refuse.
    assert_eq!(queue.push(now, 1, "payment"), Some("report"));

    while let Some((admission, request)) = queue.pop(now) {
        match admission {
            Admission::Serve => println!("{request} is served"),
            Admission::Shed => println!("{request} is refused"),
        }
    }
    // book: end
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    // A queue without a limit of length or time handles all requests in order.
    let never = Duration::from_secs(3_600);
    let in_order = serve(Shedder::new(u32::MAX, Codel::new(never, never)?)?, |_| 0);
    let shedding = serve(Shedder::new(100, Codel::default())?, |it| it.is_payment.into());
    println!("                in order                    shedding");
    println!("second  load    payments  others  late      payments  others  late  rejected");
    for (second, (before, after)) in in_order.iter().zip(&shedding).enumerate() {
        let (load, payments) = if is_busy(second) { (2_000, 200) } else { (500, 50) };
        let Second { payments: paid, others, late, .. } = before;
        print!("{second:6}  {load:4}    {paid:8}  {others:6}  {late:4}");
        let Second { payments: paid, others, late, rejected } = after;
        println!("      {paid:8}  {others:6}  {late:4}  {rejected:8}");
        assert_eq!(*paid, payments, "all payments are handled in time");
    }
    assert_eq!(in_order[5].payments + in_order[5].others, 0, "in order, all answers are late");
    overflow(Instant::default())?;
    println!("ok");
    Ok(())
}
