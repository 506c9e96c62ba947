//! Applies the hoster's conditions to requests for votes, leases and storage.

use std::collections::BTreeSet;

use super::{HandOver, Node, reserving};
use crate::{
    balance,
    birth::{Creation, Demand, HostInput, Message, Room},
    capacity::{self, Admission, Usage},
    id::{CellId, NodeId, OperatorId, TenantId},
    io::{Order, Output},
    reach::Wanter,
    refusal::{Code, Refusal},
    resources::Resources,
    time::Now,
};

impl Node {
    pub(super) fn admit(&mut self, admission: Box<Admission>) {
        self.hand(HandOver::Market(capacity::Input::Capabilities(admission.capabilities)));
        self.hand(HandOver::Balance(balance::Event::Mesh));
        self.hand(HandOver::Reserves(reserving::Event::Stirred));
        let outside = admission.outside_cells();
        if self.admission.replace(admission).map(|before| before.outside_cells()).unwrap_or_default() != outside {
            self.tell_used(self.leases.used());
        }
    }

    /// Adds this node's shards and remote caches to what its replicas and leases use.
    pub(super) fn with_shards(&self, used: Resources) -> Resources {
        used.plus(&self.admission.as_ref().map(|it| it.outside_cells()).unwrap_or_default())
    }

    pub(super) fn tell_used(&mut self, by_cells: Resources) {
        let used = self.with_shards(by_cells);
        self.hand(HandOver::Market(capacity::Input::Used(used)));
        self.hand(HandOver::Host(HostInput::Used(used)));
    }

    pub(super) fn link_for_driver(&mut self, peers: &BTreeSet<NodeId>) {
        let before = std::mem::replace(&mut self.driver_peers, peers.clone());
        for peer in before.symmetric_difference(peers) {
            self.want(Wanter::Driver, *peer, peers.contains(peer));
        }
    }

    pub(super) fn check_member(&self, operator: OperatorId) -> Result<(), Refusal> {
        if self.roll.admitted().counts(&operator) {
            return Ok(());
        }
        Err(Refusal::definite(Code::Unauthorised, "the operator is not a member of this mesh"))
    }

    pub(super) fn app_changed(&mut self, cell: CellId) {
        self.hand(HandOver::Balance(balance::Event::Cell(cell)));
        if self.admission.is_some() {
            self.outbox.push(Output::Run(Order::Reconcile(cell)));
        }
    }

    /// The answer to a sponsor's request, if the hoster's conditions rule it out.
    pub(super) fn decline(&self, now: Now, message: &Message, room: &Room) -> Option<Message> {
        let admission = self.admission.as_ref()?;
        match message {
            Message::Grant { context, purpose, tenant, roles, app } if !roles.is_empty() => {
                let cell = CellId(purpose.0);
                let mut usage = self.usage(now, *tenant, app.as_deref().map(|app| Creation::read(app).app));
                usage.apps += u64::from(self.leases.description(cell).is_none());
                usage.resources = roles.iter().fold(usage.resources, |sum, (_, need)| sum.plus(need));
                let refusal = match admission.objection(*tenant, cell) {
                    Some(reason) => Refusal::definite(Code::Unauthorised, format!("its hoster refuses: {reason}")),
                    None if matches!(room, Room::Reserved { .. }) => return None,
                    None => admission.check_quota(*tenant, &usage).err()?,
                };
                Some(Message::Granted { request: context.request, result: Err(refusal) })
            }
            Message::Store { context, demand: Some(demand), .. } => {
                let refusal = self.check_demand(now, admission, demand, room).err()?;
                Some(Message::Stored { request: context.request, result: Err(refusal) })
            }
            _ => None,
        }
    }

    fn check_demand(&self, now: Now, admission: &Admission, demand: &Demand, room: &Room) -> Result<(), Refusal> {
        let Demand { tenant, needs, growth } = *demand;
        if !admission.capabilities.contains(needs) {
            let detail = format!("it does not offer {}", needs.without(admission.capabilities));
            return Err(Refusal::definite(Code::Unsupported, detail));
        }
        if growth == Resources::default() {
            return Ok(());
        }
        let used = self.with_shards(self.leases.used()).plus(&room.kept());
        capacity::accept(self.host.terms().as_ref(), &used, &[(capacity::Role::Vote, growth)], tenant)?;
        let usage = self.usage(now, tenant, None);
        admission.check_quota(tenant, &Usage { resources: usage.resources.plus(&growth), ..usage })
    }

    fn usage(&self, now: Now, tenant: TenantId, except: Option<&str>) -> Usage {
        let apps = self.leases.used_by(tenant).chain(self.host.promised(now.instant, tenant, except).into_values());
        let deleted = Usage { apps: 0, resources: self.leases.kept_for(tenant) };
        apps.fold(deleted, |sum, uses| Usage { apps: sum.apps + 1, resources: sum.resources.plus(&uses) })
    }
}
