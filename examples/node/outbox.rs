//! Sends a mail for each order, also across a restart. `follow` wakes the sender, and an outbox in
//! the replicated state remembers the mails that are not sent yet.
//!
//! A mail may be sent twice, so it has a number by which its receiver recognizes a repeat.

use std::collections::BTreeMap;
use std::error::Error;

use quorate::{Config, Node, NodeId, StateMachine};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

#[derive(Clone, Default, Deserialize, Serialize)]
struct Shop {
    orders: u64,
    /// The mails that are not known to be sent, by their numbers.
    outbox: BTreeMap<u64, String>,
}

#[derive(Deserialize, Serialize)]
enum Command {
    Order(String),
    Sent(u64),
}

impl StateMachine for Shop {
    type Command = Command;
    /// The new mail with its number, if there is one.
    type Answer = Option<(u64, String)>;

    fn apply(&mut self, command: Command) -> Self::Answer {
        match command {
            Command::Order(item) => {
                self.orders += 1;
                let mail = format!("your {item} is on its way");
                self.outbox.insert(self.orders, mail.clone());
                Some((self.orders, mail))
            }
            Command::Sent(number) => {
                self.outbox.remove(&number);
                None
            }
        }
    }
}

type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

/// Sends the mails in the outbox, and then each new one. One sender for the cluster is enough.
async fn send_mails(node: Node<Shop>, post: mpsc::Sender<(u64, String)>) -> Outcome {
    let send = async |number, mail| -> Outcome {
        post.send((number, mail)).await?;
        // After a crash before this write, the next sender repeats the mail.
        node.write(Command::Sent(number)).await?;
        Ok(())
    };
    loop {
        // No order falls between the outbox and the stream.
        let (outbox, mut commands) = node.follow(|shop| shop.outbox.clone()).await?;
        for (number, mail) in outbox {
            send(number, mail).await?;
        }
        // After a gap, the outbox has all mails that the stream has missed.
        while let Ok(applied) = commands.recv().await {
            if let Some((number, mail)) = applied.answer {
                send(number, mail).await?;
            }
        }
    }
}

#[tokio::main]
async fn main() -> Outcome {
    let directory = tempfile::tempdir()?;
    let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);

    let node = Node::<Shop>::start(config.clone()).await?;
    node.write(Command::Order("tea".to_owned())).await?;
    println!("tea is ordered, and the node stops before its mail is sent");
    node.stop().await;

    let node = Node::<Shop>::start(config).await?;
    let (post, mut inbox) = mpsc::channel(1);
    let sender = tokio::spawn(send_mails(node.clone(), post));
    let mut receive = async || {
        let (number, mail) = inbox.recv().await.ok_or("the sender has failed")?;
        println!("mail {number}: {mail}");
        Ok::<_, &str>(number)
    };
    assert_eq!(receive().await?, 1);
    node.write(Command::Order("milk".to_owned())).await?;
    assert_eq!(receive().await?, 2);

    node.wait_for(|shop| shop.outbox.is_empty().then_some(())).await?;
    println!("the outbox is empty");
    sender.abort();
    node.stop().await;
    Ok(())
}
