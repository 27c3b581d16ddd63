//! The scenes of the chapter "Using a store that you run already". Each runs the same cores on a
//! store without conditional writes, and on one with them.

#[path = "../../../crates/object-store/tests/model.rs"]
mod model;

use std::time::Duration;

use quorate_book::{Picture, Sequence, contrast};
use quorate_core::{Instant, Output, Protocol as _, RequestId, Wall};
use quorate_object_store::Config;
use quorate_object_store::internal::{
    AtEnd, Campaign, Candidate, Change, Client, Condition, Cursor, Keys, Message, Observation,
    Progress, Request, Rule, STORE, Takeover, Writer,
};

use self::model::Model;

#[test]
fn one_of_two_candidates_wins() {
    contrast("store-election", ["The last write wins", "Writes have a condition"], election);
}

#[test]
fn a_former_writer_is_fenced() {
    contrast("bucket-log", ["The last write wins", "Commits have a condition"], log);
}

fn election(has_conditions: bool) -> Picture {
    let mut scene = Scene::new(has_conditions);
    let mut candidates = [("a", candidate(1)), ("b", candidate(2))];
    for (lane, candidate) in &mut candidates {
        scene.step(candidate, Some(lane));
    }

    let mut leaders = 0;
    for (lane, candidate) in &mut candidates {
        scene.step(candidate, Some(lane));
        let mut outputs = std::iter::from_fn(|| candidate.poll_output());
        let leads = outputs.any(|it| matches!(it, Output::Deliver(Progress::Leads { .. })));
        scene.sequence.note(lane, if leads { "leads" } else { "waits" });
        leaders += u32::from(leads);
    }
    scene.sequence.mark(leaders == 1);
    scene.sequence.finish(leaders == 1, format!("leaders: {leaders}"))
}

fn log(has_conditions: bool) -> Picture {
    let mut scene = Scene::new(has_conditions);
    let keys = Keys::new("orders").unwrap();
    let [former, successor] = [1, 2].map(|id| {
        let takeover = Takeover::new(
            keys.clone(),
            quorate_object_store::Generation(1),
            id,
            Instant::default() + TTL,
        );
        let head = scene.finish(start(takeover), None).unwrap();
        start(Writer::new(Instant::default(), keys.clone(), Config::default(), head))
    });
    scene.sequence.fault("a pauses, and b opens the log");

    let mut acknowledged = 0;
    for (lane, mut writer) in [("b", successor), ("a", former)] {
        let change = Change::Append(vec![lane.into()]);
        writer.command(Instant::default(), |it, link| it.submit(link, RequestId(1), change));
        let outcome = scene.finish(writer, Some(lane)).outcome;
        acknowledged += usize::from(outcome.is_ok());
        scene
            .sequence
            .note(lane, outcome.map_or_else(|_| "fenced".into(), |it| format!("order {it}")));
    }

    let mut reader = start(Cursor::new(keys, TTL, None));
    reader.command(Instant::default(), |it, _| it.read(AtEnd::Return));
    let lost = acknowledged - scene.finish(reader, None).unwrap().unwrap().count();
    scene.sequence.mark(lost == 0);
    scene.sequence.finish(lost == 0, format!("acknowledged orders that are lost: {lost}"))
}

struct Scene {
    store: Model,
    has_conditions: bool,
    sequence: Sequence,
}

impl Scene {
    fn new(has_conditions: bool) -> Self {
        Self {
            store: Model::default(),
            has_conditions,
            sequence: Sequence::new(&["a", "bucket", "b"]),
        }
    }

    /// Carries out one output of `client`, and draws it if the client has a lane.
    fn step<R: Rule>(&mut self, client: &mut Client<R>, lane: Option<&str>) -> Option<R::Delivery> {
        let (id, mut request) = match client.poll_output().unwrap() {
            Output::Send { message: Message::Request { id, request }, .. } => (id, request),
            Output::Deliver(delivery) => return Some(delivery),
            _ => return None,
        };
        if let Request::Put { condition, .. } = &mut request
            && !self.has_conditions
        {
            *condition = Condition::Always;
        }

        let response = self.store.apply(request.clone());
        if let Some(lane) = lane {
            self.sequence.arrow(lane, "bucket", request.to_string().replace("logs/orders/", ""));
            self.sequence.arrow("bucket", lane, &response);
        }
        let answer = Message::Response { id, result: Ok(response) };
        client.handle_message(Instant::default(), STORE, answer);
        None
    }

    fn finish<R: Rule>(&mut self, mut client: Client<R>, lane: Option<&str>) -> R::Delivery {
        std::iter::repeat_with(|| self.step(&mut client, lane)).flatten().next().unwrap()
    }
}

fn candidate(id: u64) -> Client<Candidate> {
    let campaign = Campaign {
        key: "lease".to_owned(),
        id,
        ttl: TTL,
        value: "".into(),
        started_at: Instant::default(),
        wall: Wall(0),
    };
    start(Candidate::new(campaign, Observation::default()))
}

fn start<R: Rule>(rule: R) -> Client<R> {
    Client::new(Instant::default(), rule, TTL, 1)
}

const TTL: Duration = Duration::from_secs(10);
