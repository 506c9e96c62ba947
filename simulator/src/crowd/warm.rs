//! The warm start of a crowd. Before anybody has a link a herald goes round three times: with presences, offers and summaries. He tells one
//! node of each jurisdiction, and the others there take over what that one knows.
use std::collections::BTreeMap;

use bocage_protocol::{
    capacity,
    membership::{Input, Message, Output},
    record::Shared,
    resources::Jurisdiction,
    time::Now,
};
use rayon::prelude::*;

use super::{
    machines::{Effect, Machines},
    member::{Disk, Member},
    roster::Roster,
};
use crate::{
    clock::Clock,
    population::address,
    world::{SECOND, heard_in},
};

/// By then it is somebody's turn to sum up each jurisdiction.
pub(super) const TAKES: u64 = 3 * SECOND;

/// The nodes of each jurisdiction.
type Fellows = BTreeMap<Jurisdiction, Vec<Member>>;

/// The first so many nodes as they are at [`TAKES`]: each knows its jurisdiction and the gates of all others, and has no link yet.
pub(super) fn members(roster: &Roster, count: u32) -> impl Iterator<Item = Member> + use<> {
    let mut all = Fellows::new();
    for node in 0..count {
        all.entry(roster.law(node)).or_default().push(roster.open(node, 0, Disk::default(), None));
    }
    let now = Clock::default().now(0);
    // That he will come, they know before they say anything.
    go_round(&mut all, now, |_, _| {});
    go_round(&mut all, now, |member, effects| {
        member.machines.give(now, Input::Addresses(vec![address(member.number)]), effects);
    });
    go_round(&mut all, now, |member, effects| {
        member.machines.give_market(now, capacity::Input::Terms(Some(roster.terms(member.number))), effects);
        member.machines.wake_market(now, effects);
    });
    let now = Clock::default().now(TAKES);
    go_round(&mut all, now, |member, effects| member.machines.wake_market(now, effects));
    all.into_values().flatten().map(move |mut member| {
        tell(&mut member.machines, now, Message::Found(Vec::new()), None);
        member
    })
}

/// Each node takes a step, and all hear what they said in it.
fn go_round(all: &mut Fellows, now: Now, step: impl Fn(&mut Member, &mut Vec<Effect>) + Sync) {
    let says = |member: &mut Member| {
        let (mut effects, mut said) = (Vec::new(), Vec::new());
        step(member, &mut effects);
        for effect in effects {
            match effect {
                Effect::Membership(Output::Herald(record)) => said.push(record),
                Effect::Membership(Output::Keep { key, value }) => member.disk.keep(key, value),
                _ => {}
            }
        }
        said
    };
    let said: Vec<Shared> = all.par_iter_mut().flat_map_iter(|(_, fellows)| fellows).flat_map_iter(says).collect();
    all.par_iter_mut().for_each(|(law, fellows)| {
        let among = u32::try_from(fellows.len()).ok();
        let Some((Member { machines: first, .. }, others)) = fellows.split_first_mut() else { return };
        tell(first, now, Message::Found(heard_in(*law, &said)), among);
        for Member { machines, .. } in others {
            tell(machines, now, Message::Found(Vec::new()), among);
            machines.membership.know_as(now, &first.membership);
            machines.market.iter_mut().zip(&first.market).for_each(|(market, fellow)| market.know_as(fellow));
        }
    });
}

/// Who only listens, and has no link, asks nothing of anybody.
fn tell(machines: &mut Machines, now: Now, message: Message, among: Option<u32>) {
    machines.give(now, Input::Herald { message, among }, &mut Vec::new());
}
