//! Cases for a [`Transport`]: frames arrive complete with their senders, and sending does not wait.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{NodeId, Transport};

use super::{Checked, Report, Stop, done, ensure, expect, poll_once, real_time, wait, wait_for};

/// Checks a transport. For each case, `make` returns two connected ends with their node ids.
///
/// The link must work, and have room for a frame of 256 KiB and for 200 small frames in each
/// direction. Frames may be late, repeated or reordered. They may be lost only until the first one
/// has arrived, because a connection may take a while to be established.
///
/// If the transport needs a runtime, enter it before the call, as for a [`timer`](super::timer).
pub fn check<T: Transport>(make: impl FnMut() -> [(NodeId, T); 2]) -> Report {
    check_up_to(LARGE_BYTES, make)
}

/// Like [`check`], for a transport that limits its frames, such as one on UDP. The large frame has
/// `max_frame_bytes`, and the others up to 1,000 bytes. A `quorate::Host` needs 32 KiB.
pub fn check_up_to<T: Transport>(
    max_frame_bytes: usize,
    mut make: impl FnMut() -> [(NodeId, T); 2],
) -> Report {
    let mut report = Report::new("transport");
    for (name, case) in cases() {
        report.run(name, || {
            let [one, two] = make().map(|(id, transport)| End { id, transport, max_frame_bytes });
            connect(&one, &two)?;
            connect(&two, &one)?;
            case([one, two])
        });
    }
    report
}

struct End<T> {
    id: NodeId,
    transport: T,
    max_frame_bytes: usize,
}

type TransportCase<T> = (&'static str, fn([End<T>; 2]) -> Checked);

fn cases<T: Transport>() -> Vec<TransportCase<T>> {
    vec![
        ("a_frame_arrives_as_it_was_sent", a_frame_arrives_as_it_was_sent),
        ("the_sender_is_named", the_sender_is_named),
        ("an_empty_frame_arrives", an_empty_frame_arrives),
        ("a_large_frame_arrives_whole", a_large_frame_arrives_whole),
        ("frames_are_neither_cut_nor_joined", frames_are_neither_cut_nor_joined),
        ("many_frames_under_way_arrive", many_frames_under_way_arrive),
        ("recv_waits_while_nothing_comes", recv_waits_while_nothing_comes),
        ("recv_is_woken_by_a_frame", recv_is_woken_by_a_frame),
        ("a_dropped_recv_loses_no_frame", a_dropped_recv_loses_no_frame),
        ("send_to_an_unknown_node_does_not_wait", send_to_an_unknown_node_does_not_wait),
        ("send_to_an_absent_node_does_not_wait", send_to_an_absent_node_does_not_wait),
    ]
}

/// Sends greetings until one arrives. Cases ignore greetings that arrive later.
fn connect<T: Transport>(from: &End<T>, to: &End<T>) -> Checked {
    let start = real_time();
    while start.elapsed() < super::limit() {
        from.send(to.id, Bytes::from_static(HELLO))?;
        if let Some(heard) = wait_for(HELLO_EVERY, to.transport.recv()) {
            let (_, frame) = done("recv", heard)?;
            return expect("the first frame", frame, Bytes::from_static(HELLO));
        }
    }
    Err(Stop::broken(format!("no frame from {:?} ever reaches {:?}", from.id, to.id)))
}

impl<T: Transport> End<T> {
    fn send(&self, to: NodeId, frame: Bytes) -> Checked {
        wait("send", self.transport.send(to, frame))
    }

    /// Returns the next frame that is not a greeting. Greetings may arrive very late.
    async fn next_frame(&self) -> Checked<(NodeId, Bytes)> {
        loop {
            let (from, frame) = done("recv", self.transport.recv().await)?;
            if frame != HELLO {
                return Ok((from, frame));
            }
        }
    }

    fn recv(&self) -> Checked<(NodeId, Bytes)> {
        wait("recv", self.next_frame())?
    }

    fn expect_frame(&self, expected: &Bytes) -> Checked<NodeId> {
        let (from, frame) = self.recv()?;
        ensure(frame == *expected, || {
            let found = frame.len();
            let sent = expected.len();
            format!("a frame of {found} bytes arrives instead of one with {sent} bytes")
        })?;
        Ok(from)
    }

    /// Receives until all frames in `expected` have arrived. Any other frame is a failure.
    fn expect_frames(&self, from: NodeId, mut expected: BTreeSet<Bytes>) -> Checked {
        let sent = expected.clone();
        while !expected.is_empty() {
            let (sender, frame) = self.recv().map_err(|stop| match stop {
                Stop::Broken(why) => {
                    let missing = expected.len();
                    let count = sent.len();
                    Stop::Broken(format!("{missing} of {count} frames are missing: {why}"))
                }
                nothing @ Stop::Nothing(_) => nothing,
            })?;
            ensure(sent.contains(&frame), || {
                format!("a frame of {} bytes arrives that was never sent", frame.len())
            })?;
            expect("the sender", sender, from)?;
            expected.remove(&frame);
        }
        Ok(())
    }
}

fn a_frame_arrives_as_it_was_sent<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    let every_byte: Vec<u8> = (0..=u8::MAX).collect();
    for (from, to) in [(&one, &two), (&two, &one)] {
        let frame = Bytes::from(every_byte.clone());
        from.send(to.id, frame.clone())?;
        to.expect_frame(&frame)?;
    }
    Ok(())
}

fn the_sender_is_named<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    for (from, to) in [(&one, &two), (&two, &one)] {
        from.send(to.id, Bytes::from_static(b"it is me"))?;
        expect("the sender", to.recv()?.0, from.id)?;
    }
    Ok(())
}

fn an_empty_frame_arrives<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    one.send(two.id, Bytes::new())?;
    two.expect_frame(&Bytes::new()).map(drop)
}

fn a_large_frame_arrives_whole<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    let bytes: Vec<u8> = (0..one.max_frame_bytes).map(|at| (at % 251).to_le_bytes()[0]).collect();
    let frame = Bytes::from(bytes);
    one.send(two.id, frame.clone())?;
    two.expect_frame(&frame).map(drop)
}

fn frames_are_neither_cut_nor_joined<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    let frames: BTreeSet<Bytes> = (1..=64).map(|len| Bytes::from(vec![7; len])).collect();
    for frame in &frames {
        one.send(two.id, frame.clone())?;
    }
    two.expect_frames(one.id, frames)
}

fn many_frames_under_way_arrive<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    let frames = |name: &str| -> BTreeSet<Bytes> {
        (0..MANY).map(|number| Bytes::from(format!("{name} {number}"))).collect()
    };
    let there = frames("there");
    let back = frames("back");
    for (frame, answer) in there.iter().zip(&back) {
        one.send(two.id, frame.clone())?;
        two.send(one.id, answer.clone())?;
    }
    two.expect_frames(one.id, there)?;
    one.expect_frames(two.id, back)
}

fn recv_waits_while_nothing_comes<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    if let Some(heard) = wait_for(HELLO_EVERY, one.next_frame()) {
        return Err(Stop::broken(format!("{:?} arrived, but was never sent", heard?)));
    }
    // And then it is there.
    two.send(one.id, Bytes::from_static(b"late"))?;
    one.expect_frame(&Bytes::from_static(b"late")).map(drop)
}

fn recv_is_woken_by_a_frame<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    let frame = Bytes::from_static(b"wake up");
    let mut recv = pin!(two.next_frame());
    let mut is_sent = false;
    // The frame is sent after the receiver has started to wait.
    let heard = poll_fn(|cx| match recv.as_mut().poll(cx) {
        Poll::Pending if !is_sent => {
            is_sent = true;
            match one.send(two.id, frame.clone()) {
                Ok(()) => Poll::Pending,
                Err(stop) => Poll::Ready(Err(stop)),
            }
        }
        polled => polled,
    });
    let (_, heard) = wait("a recv that waited before the frame was sent", heard)??;
    expect("the frame", heard, frame.clone())
}

fn a_dropped_recv_loses_no_frame<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    let frames: BTreeSet<Bytes> = (0..DROPS).map(|at| Bytes::from(format!("{at}"))).collect();
    let mut left = frames.clone();
    for frame in &frames {
        // The `recv` waits when the frame arrives, and is dropped before it is polled again.
        {
            let mut recv = pin!(two.transport.recv());
            match poll_once(recv.as_mut()) {
                Poll::Pending => {
                    one.send(two.id, frame.clone())?;
                    super::pause(Duration::from_millis(2));
                }
                Poll::Ready(heard) => {
                    left.remove(&done("recv", heard)?.1);
                    one.send(two.id, frame.clone())?;
                }
            }
        }
    }
    two.expect_frames_of(&frames, left)
}

impl<T: Transport> End<T> {
    fn expect_frames_of(&self, sent: &BTreeSet<Bytes>, mut left: BTreeSet<Bytes>) -> Checked {
        while !left.is_empty() {
            let Some(heard) = wait_for(super::limit(), self.transport.recv()) else {
                let missing = left.len();
                let count = sent.len();
                return Err(Stop::broken(format!("{missing} of {count} frames are lost")));
            };
            left.remove(&done("recv", heard)?.1);
        }
        Ok(())
    }
}

fn send_to_an_unknown_node_does_not_wait<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    let unknown = NodeId(one.id.0.max(two.id.0).wrapping_add(1));
    for _ in 0..MANY {
        one.send(unknown, Bytes::from_static(b"is anybody there"))?;
    }
    // Frames to known nodes must still arrive.
    one.send(two.id, Bytes::from_static(b"known"))?;
    two.expect_frame(&Bytes::from_static(b"known")).map(drop)
}

fn send_to_an_absent_node_does_not_wait<T: Transport>([one, two]: [End<T>; 2]) -> Checked {
    let absent = two.id;
    drop(two);
    let frame = Bytes::from(vec![7; 1_000]);
    (0..10 * MANY).try_for_each(|_| one.send(absent, frame.clone()))
}

const HELLO: &[u8] = b"hello";

/// The time that a greeting has to arrive before the next one is sent.
const HELLO_EVERY: Duration = Duration::from_millis(20);

const LARGE_BYTES: usize = 256 << 10;

const MANY: usize = 200;

const DROPS: usize = 20;
