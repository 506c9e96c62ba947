//! Hosts that apps claim: this node says so for those that it leads, and serves a host that several claim for the one that has it.
use std::{sync::Arc, time::Duration};

use super::{BINDING_LIFETIME, Binding, Due, News, Output, Router};
use crate::{
    app::subdomains,
    birth::host_of,
    cell::{Description, Told},
    codec,
    id::CellId,
    machine::Deadline,
    membership::Draft,
    network::Network,
    record::{Kind, Scope, Shared},
    route::SignedBinding,
    time::{Now, Timestamp},
};

/// A node that leads more cells than this stops announcing the erased ones, to leave its record quota to the others.
const ANNOUNCED_WITH_ERASED_MAX: usize = 256;

impl Router {
    /// The hosts that an app claims.
    pub(super) fn hosts(&self, description: &Description) -> Vec<String> {
        let own = host_of(&description.app, description.tenant, &self.zone);
        let labels = subdomains::labels(&Network::of(&description.env));
        let below = labels.iter().map(|label| format!("{label}.{own}"));
        std::iter::once(own.clone()).chain(description.domains.iter().cloned()).chain(below).collect()
    }

    /// Since when it claims one of them: as its cell said before. Its own, else since the oldest release that is retained. A domain that its
    /// tenant has for another app, right after that one, so that he keeps it when that one gives it up; any other, since its releases name it.
    fn since(&self, description: &Description, host: &str) -> Option<Timestamp> {
        let said = self.bindings.of_cell(description.cell).find(|binding| binding.host == host);
        let said = said.and_then(|binding| binding.since).or_else(|| self.claimed.since(description.cell, host));
        let Some(at) = description.domains.iter().position(|domain| domain == host) else {
            return said.or_else(|| Some(description.releases.first()?.deployed));
        };
        let inherited = || {
            let holder = self.bindings.of_host(host).filter(|holder| holder.tenant == description.tenant)?;
            Some(holder.since? + Duration::from_millis(1))
        };
        said.or_else(inherited).or_else(|| description.named.get(at).copied())
    }

    /// The leader makes known which cell answers for the app's hosts, and when it does so no more.
    pub(super) fn publish(&mut self, now: Now, description: &Description, again: bool) {
        let voters = description.members.iter().filter(|member| member.votes);
        // Copies know who serves too: in a cut they are the only ones that those on their side can ask.
        let is_copy = |member: &&crate::cell::Member| !member.votes && description.policy.is_away(member.jurisdiction);
        let copies = description.members.iter().filter(is_copy);
        let voters: Vec<_> = voters.chain(copies).map(|member| (member.node, member.jurisdiction)).collect();
        let (cell, has_ended) = (description.cell, description.removed.is_some());
        let binding = |host: String, ended: bool| Binding {
            since: if ended { None } else { self.since(description, &host) },
            host,
            cell,
            tenant: description.tenant,
            app: description.app.clone(),
            voters: voters.clone(),
            addresses: Vec::new(),
            ended: ended.then_some(true),
            recovered: description.recovered,
        };
        let mut hosts = self.hosts(description);
        hosts.retain(|host| self.names.may_claim(&description.app, description.tenant, host));
        let mut said: Vec<_> = hosts.into_iter().map(|host| binding(host, has_ended)).collect();
        let proof = description.authority.as_ref().and_then(|authority| authority.proof_for(self.me));
        let claims = blake3::hash(&codec::encode(&(&said, &proof)));
        // Hosts that only an earlier release claimed are free.
        let is_given_up = |before: &Arc<Binding>| said.iter().all(|binding| binding.host != before.host);
        let given_up: Vec<_> = self.bindings.of_cell(cell).filter(is_given_up).collect();
        if !again && given_up.is_empty() && self.published.get(&cell) == Some(&claims) {
            return;
        }
        said.extend(given_up.into_iter().map(|before| binding(before.host.clone(), true)));
        // Once its hostnames are free, a deleted app needs only the signed binding by which its tenant finds it.
        let is_reminder = has_ended && again && self.bindings.of_cell(cell).next().is_none();
        let is_crowded_out = description.is_erased() && self.published.len() > ANNOUNCED_WITH_ERASED_MAX;
        if is_crowded_out && self.bindings.of_cell(cell).next().is_none() {
            self.published.remove(&cell);
            return;
        }
        if is_reminder {
            said.truncate(1);
        }
        let signed =
            said.iter().filter_map(|it| Some(SignedBinding { proof: proof.clone()?, binding: it.clone() }.record()));
        for (subject, content) in
            signed.chain(said.iter().filter(|_| !is_reminder).map(|it| (it.subject(), codec::encode(it))))
        {
            let draft = Draft {
                kind: Kind::BINDING,
                scope: Scope::Mesh,
                subject,
                line: description.line,
                generation: description.rank(),
                lifetime: BINDING_LIFETIME,
                content,
            };
            self.outbox.push(Output::Say(draft));
        }
        self.published.insert(cell, claims);
        let renewal = Deadline { at: now.instant + BINDING_LIFETIME / 2, reason: "renew a binding" };
        self.agenda.set(Due::Publish(cell), (!has_ended || proof.is_some()).then_some(renewal));
    }

    /// Whoever leads renews a cell's bindings. This node would say them anew if it led again.
    pub(super) fn publish_anew(&mut self, now: Now, cell: CellId) {
        let local = self.apps.get(&cell).and_then(|known| known.local.as_ref().map(Told::read));
        match local.filter(|local| local.leader == Some(self.me)) {
            Some(description) => self.publish(now, &description, true),
            None => drop(self.published.remove(&cell)),
        }
    }

    /// A binding is no more. Where clocks have leapt ahead its time is over long before its renewal is due, which goes by the steady one.
    pub(super) fn on_expired(&mut self, now: Now, record: &Shared) {
        if let Some(cell) = self.bindings.forget_deleted(record).filter(|_| record.body.expires <= now.wall) {
            self.publish_anew(now, cell);
        }
        let Some(news) = self.bindings.forget(record) else { return };
        self.settle(&news);
        self.note_contest(&news);
        if record.body.expires <= now.wall && !news.binding.has_ended() {
            self.publish_anew(now, news.binding.cell);
        }
    }

    pub(super) fn publish_all_anew(&mut self, now: Now) {
        for cell in self.published.keys().copied().collect::<Vec<_>>() {
            self.publish_anew(now, cell);
        }
    }

    /// Holds the bindings that a fellow holds from now on, in an experiment that begins. Gives those of them that are news and concern this
    /// node, which it has still to be told.
    pub fn take_over(&mut self, fellow: &Self) -> Vec<Shared> {
        let hosts = self.waiting.values().map(|waiting| waiting.host.as_str());
        self.bindings.take_over(&fellow.bindings, self.apps.keys().copied(), hosts)
    }

    /// Where several cells are concerned, the one that has the host now is served.
    pub(super) fn settle(&mut self, News { binding, contested }: &News) {
        if !contested {
            return;
        }
        let mut cells = self.bindings.claimants(&binding.host);
        if !cells.contains(&binding.cell) {
            cells.push(binding.cell);
        }
        let holder = self.bindings.of_host(&binding.host).map(|holder| holder.cell);
        // In an edge's table a host is the cell's that was put there with it last: so its holder is put there again, behind the others.
        cells.sort_by_key(|cell| Some(*cell) == holder);
        for cell in cells {
            if let Some(known) = self.apps.get_mut(&cell).filter(|_| Some(cell) == holder) {
                known.served = None;
            }
            self.serve(cell);
        }
    }
}
