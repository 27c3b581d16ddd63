//! Parses the membership changes of a script. `change n1 v4 l5 w6 r2` asks n1 for one change: n4
//! becomes a voter, n5 a learner, n6 a witness, and n2 is removed.

use std::error::Error;

use quorate_consensus::raft::{Change, Members};
use quorate_consensus::{Membership, NodeId};

use super::words::Words;

pub(super) fn parse(words: &Words, before: &Membership) -> Result<Change, Box<dyn Error>> {
    let is_explicit = words.flag("explicit");
    let mut steps = Vec::new();
    while let Some(word) = words.next() {
        let (kind, id) = word.split_at_checked(1).ok_or(EXPECTED)?;
        steps.push((kind.to_owned(), NodeId(id.parse()?)));
    }
    let change = match &steps[..] {
        [] => return Err(EXPECTED.into()),
        [(kind, id)] => one(kind, *id, before)?,
        steps => many(steps, before)?,
    };
    Ok(if is_explicit { change.explicit() } else { change })
}

fn one(kind: &str, id: NodeId, before: &Membership) -> Result<Change, Box<dyn Error>> {
    Ok(match kind {
        "v" => Change::Add(id),
        "l" if before.voters.contains(&id) => Change::Demote(id),
        "l" => Change::AddLearner(id),
        "w" => Change::AddWitness(id),
        "r" => Change::Remove(id),
        _ => return Err(format!("{kind} is none of v, l, w and r").into()),
    })
}

fn many(steps: &[(String, NodeId)], before: &Membership) -> Result<Change, Box<dyn Error>> {
    let Membership { voters, learners, witnesses, .. } = before.clone();
    let mut members = Members { voters, learners, witnesses };
    for (kind, id) in steps {
        members.voters.remove(id);
        members.learners.remove(id);
        match kind.as_str() {
            "v" => _ = members.voters.insert(*id),
            "l" => _ = members.learners.insert(*id),
            "w" => {
                members.voters.insert(*id);
                members.witnesses.insert(*id);
            }
            "r" => _ = members.witnesses.remove(id),
            _ => return Err(format!("{kind} is none of v, l, w and r").into()),
        }
    }
    Ok(Change::Set(members))
}

const EXPECTED: &str = "expected changes such as v4, l5, w6 or r2";
