//! A holds a lock, and is suspended between two writes to a file server. B takes over.

use quorate::coordination::{ConsistentCore, Lock};
use quorate_book::{Picture, Sequence, assert_stated, contrast};
use quorate_clocks::{GenerationClock, Seen};

use super::cluster::Cluster;

#[test]
fn a_former_holder_cannot_overwrite_its_successor() {
    contrast("fencing-token", ["A lock alone", "A lock with fencing tokens"], scene);
}

fn scene(fences: bool) -> Picture {
    let (mut cluster, [a, b, _leader]) =
        Cluster::start(&["A", "file", "B"], ConsistentCore::of_node);
    let mut file = File { tokens: fences.then(GenerationClock::default), author: "" };
    let first = cluster.run(a.lock("report")).unwrap();
    cluster.sequence.note("A", "gets the lock");
    file.write(&mut cluster.sequence, "A", &first);

    cluster.is_a_suspended = true;
    cluster.sequence.fault("A is suspended");
    let second = cluster.run(b.lock("report")).unwrap();
    cluster.sequence.note("B", "gets the lock");
    file.write(&mut cluster.sequence, "B", &second);

    cluster.wait(1000);
    cluster.sequence.fault("A resumes");
    file.write(&mut cluster.sequence, "A", &first);
    let holds = file.author == "B";
    cluster.sequence.mark(holds);
    cluster
        .sequence
        .finish(holds, format!("B has the lock, and the file has data of {}", file.author))
}

struct File {
    tokens: Option<GenerationClock>,
    author: &'static str,
}

impl File {
    fn write(&mut self, sequence: &mut Sequence, author: &'static str, lock: &Lock) {
        if let Some(tokens) = &mut self.tokens {
            let token = lock.token();
            sequence.arrow(author, "file", format!("write, token {token}"));
            if let Seen::Stale | Seen::Absurd = tokens.observe(token) {
                sequence.note("file", format!("refused: {token} < {}", tokens.current()));
                return;
            }
            tokens.persisted(token);
        } else {
            sequence.arrow(author, "file", "write");
        }
        self.author = author;
        sequence.note("file", format!("data of {author}"));
    }
}

#[test]
fn the_page_states_the_cost() {
    let (mut cluster, [_a, _b, leader]) = Cluster::start(&[], ConsistentCore::of_node);
    cluster.run(leader.put("first write", "")).unwrap();
    let cost = cluster.cost(|it| {
        let lock = it.run(leader.lock("report")).unwrap();
        it.run(lock.unlock()).unwrap();
    });
    assert_stated("fencing-token", &cost.to_string());
}
