//! Runs the scripts in `tests/scripts`. Node 1 is the store.
//!
//! | command | effect |
//! |---|---|
//! | `open NODE` | the node opens the log |
//! | `append NODE RECORD` | the node appends |
//! | `lose_answer` | the store carries out its next request, and answers with an error |

use std::collections::BTreeMap;
use std::fmt::Write as _;

use goldenscript::{Command, Context, Runner};
use quorate_core::{Instant, Output, Protocol as _, RequestId};
use quorate_object_store::Error;
use quorate_object_store::internal::{
    Change, Client, Keys, Message, Rule, STORE, Takeover, Writer,
};

use crate::lab::{MINUTE, TOKEN, config};
use crate::model::Model;

#[test]
fn a_lost_answer_and_a_takeover() {
    goldenscript::run(&mut Script::default(), "tests/scripts/a_lost_answer_and_a_takeover")
        .unwrap();
}

#[derive(Default)]
struct Script {
    store: Model,
    writers: BTreeMap<u64, Client<Writer>>,
    now: Instant,
    loses_answer: bool,
    output: String,
}

impl Script {
    fn open(&mut self, node: u64) {
        let keys = Keys::new("orders").unwrap();
        let takeover = Takeover::new(keys.clone(), TOKEN, node, self.now + MINUTE);
        let mut takeover = Client::new(self.now, takeover, MINUTE, node);
        let head = self.settle(node, &mut takeover, |_| "opened".to_owned()).unwrap();

        let writer = Writer::new(self.now, keys, config(), head);
        self.writers.insert(node, Client::new(self.now, writer, MINUTE, node));
    }

    fn append(&mut self, node: u64, record: String) {
        let mut writer = self.writers.remove(&node).unwrap();
        let change = Change::Append(vec![record.into()]);
        writer.command(self.now, |it, link| it.submit(link, RequestId(1), change));

        self.settle(node, &mut writer, |reply| match &reply.outcome {
            Ok(index) => format!("record {index}"),
            Err(error) => error.to_string(),
        });
        self.writers.insert(node, writer);
    }

    /// Runs `client` until it is idle, and returns its delivery.
    fn settle<R: Rule>(
        &mut self,
        node: u64,
        client: &mut Client<R>,
        describe: fn(&R::Delivery) -> String,
    ) -> R::Delivery {
        let mut delivered = None;
        loop {
            match client.poll_output() {
                Some(Output::Send { message, .. }) => {
                    _ = writeln!(self.output, "n{node}: -> n1 Request {message}");
                    let answer = self.answer(message);
                    _ = writeln!(self.output, "n1: -> n{node} Response {answer}");
                    client.handle_message(self.now, STORE, answer);
                }
                Some(Output::Event(error)) => _ = writeln!(self.output, "n{node}: event {error}"),
                Some(Output::Deliver(delivery)) => {
                    _ = writeln!(self.output, "n{node}: deliver {}", describe(&delivery));
                    delivered = Some(delivery);
                }
                None => {
                    let Some(deadline) = client.poll_timeout() else { return delivered.unwrap() };
                    self.now = deadline;
                    client.handle_timeout(deadline);
                }
            }
        }
    }

    fn answer(&mut self, message: Message) -> Message {
        let Message::Request { id, request } = message else { panic!("{message}") };
        let mut result = Ok(self.store.apply(request));
        if std::mem::take(&mut self.loses_answer) {
            result = Err(Error::Unavailable { reason: "reset".to_owned() });
        }
        Message::Response { id, result }
    }
}

impl Runner for Script {
    type Command = Command;

    fn run(
        &mut self,
        command: &Command,
        _: &Context,
    ) -> Result<String, Box<dyn std::error::Error>> {
        let mut args = command.consume_args();
        let mut word = || args.next_pos().map(str::to_owned).ok_or("an argument is missing");
        match command.name.as_str() {
            "open" => self.open(word()?.parse()?),
            "append" => self.append(word()?.parse()?, word()?),
            "lose_answer" => self.loses_answer = true,
            other => return Err(format!("there is no command {other}").into()),
        }
        Ok(std::mem::take(&mut self.output))
    }
}
