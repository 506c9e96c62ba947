//! What goes to the disk, and who hears that it is there, or never will be.
use super::{HandOver, Node};
use crate::{
    cell, cells,
    codec::Blob,
    command::Reply,
    converge,
    id::{RequestId, WriteId},
    io::Output,
    notice::Notice,
    refusal::{Code, Refusal},
    store::{DiskFault, StoreOp, WriteBatch},
    writes::Writer,
};

impl Node {
    /// Keeps a value under a key, or forgets it. Nobody waits for that.
    pub(super) fn keep(&mut self, key: Blob, value: Option<Blob>) {
        let write = self.writes.number();
        let op = match value {
            Some(value) => StoreOp::Put { key, value },
            None => StoreOp::Delete { key },
        };
        self.outbox.push(Output::Persist { write, batch: WriteBatch { ops: vec![op] } });
    }

    /// Says that a request is done as soon as all that was to be kept so far is.
    pub(super) fn reply_once_kept(&mut self, request: RequestId) {
        let write = self.writes.number_for(Writer::Request(request), WriteId::default());
        self.outbox.push(Output::Persist { write, batch: WriteBatch { ops: Vec::new() } });
    }

    pub(super) fn on_persisted(&mut self, write: WriteId) {
        for (writer, write) in self.writes.persisted(write) {
            let to = match writer {
                Writer::Replica(cell) => HandOver::Cells(cells::Input::Persisted { cell, write }),
                Writer::Stores(cell) => HandOver::Converge(converge::Input::Persisted { cell, write }),
                Writer::Request(request) => {
                    self.reply(request, Ok(Reply::Done));
                    continue;
                }
            };
            self.hand(to);
        }
    }

    pub(super) fn on_persist_failed(&mut self, write: WriteId, fault: DiskFault) {
        for (writer, write) in self.writes.failed(write) {
            let fault = fault.clone();
            let to = match writer {
                Writer::Replica(cell) => {
                    let input = Box::new(cell::Input::PersistFailed(write, fault));
                    HandOver::Cells(cells::Input::To { cell, input })
                }
                Writer::Stores(cell) => HandOver::Converge(converge::Input::PersistFailed { cell, fault }),
                Writer::Request(request) => {
                    let lost = format!("the change will be lost when the node stops, because its disk failed: {fault}");
                    self.reply(request, Err(Refusal::indefinite(Code::DiskFailed, lost)));
                    continue;
                }
            };
            self.hand(to);
        }
        if self.disk_failed.is_none() {
            self.disk_failed = Some(fault.clone());
            self.outbox.push(Output::Notice(Notice::DiskFailed(fault)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{
        cell::{CellConfig, fixture},
        charter::{Matter, Motion, Papers},
        command::Command,
        config::Config,
        context::Context,
        departure::Order,
        identity::{FOR_EVER, Lineage, Ruled, Ruling, Signed},
        io::Input,
        machine::Machine as _,
        membership,
        policies::Policies,
        random::Seed,
        record::KeyWord,
        store::Boot,
        time::{Instant, Now},
        wire::WireRange,
    };

    const NOW: Now = Now { instant: Instant::START, wall: fixture::FOUNDED };

    fn alone(host: &fixture::Host) -> Node {
        let config = Config {
            mesh: fixture::mesh(),
            identity: host.identity(),
            founding: None,
            request: None,
            zone: "test".into(),
            bootstrap: Vec::new(),
            announce: Vec::new(),
            relays: false,
            offer: None,
            cell: CellConfig::default(),
            wire: WireRange::default(),
            membership: membership::Config::default(),
            policies: Policies::default(),
        };
        let mut node = Node::open(config, Seed([1; 32]), Boot::default(), NOW);
        while node.poll_output().is_some() {}
        node
    }

    /// The writes that an input asks for, and its replies.
    fn step(node: &mut Node, input: Input) -> (Vec<WriteId>, Vec<Result<Reply, Code>>) {
        node.handle_input(NOW, input);
        let (mut writes, mut replies) = (Vec::new(), Vec::new());
        while let Some(output) = node.poll_output() {
            match output {
                Output::Persist { write, .. } => writes.push(write),
                Output::Reply { result, .. } => replies.push(result.map_err(|refusal| refusal.code)),
                _ => {}
            }
        }
        (writes, replies)
    }

    fn revocation(of: &fixture::Host) -> Command {
        let operator = of.operator.operator_id();
        let ruling = Ruling { operator, node: of.node(), below: FOR_EVER, resolved: 0, made: fixture::FOUNDED };
        let lineage = Lineage::first(of.operator.genesis.clone());
        Command::Word(Box::new(KeyWord::Ruling(Ruled { lineage, signed: Signed::seal(&of.operator.keys, &ruling) })))
    }

    fn request(of: &fixture::Host) -> Command {
        let matter = Matter::Admit { operator: of.operator.genesis.clone(), invite: None };
        let motion = Motion { mesh: fixture::mesh(), charter: [0; 32], matter, made: fixture::FOUNDED };
        let statements = vec![Signed::seal(&of.operator.keys, &motion).envelope().clone()];
        Command::Papers(Box::new(Papers { statements, founding: None }))
    }

    #[test]
    fn a_drain_a_word_about_keys_and_papers_are_answered_when_they_are_durable_or_never_will_be() {
        let hosts = fixture::hosts(2);
        let drain = Command::Drain(Some(Order { within: Duration::from_mins(1), as_crash: false }));
        for command in [drain, revocation(&hosts[1]), request(&hosts[1])] {
            let asked = || {
                let mut node = alone(&hosts[0]);
                let context = Context::until(RequestId(1), NOW.instant + Duration::from_secs(5));
                let (writes, replies) = step(&mut node, Input::Command { context, command: Box::new(command.clone()) });
                assert_eq!(replies, [], "{command:?}");
                (node, writes)
            };
            let (mut node, writes) = asked();
            assert_eq!(step(&mut node, Input::Persisted(writes[writes.len() - 1])).1, [Ok(Reply::Done)]);
            let (mut node, writes) = asked();
            assert_eq!(step(&mut node, Input::PersistFailed(writes[0], DiskFault::Full)).1, [Err(Code::DiskFailed)]);
        }
    }
}
