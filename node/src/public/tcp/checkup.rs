//! What `bocage doctor` says about public TCP.

use bocage_protocol::app::ports::RANGE;
use bocage_task::lock;

use super::{allotment::FILE, listeners::Status};
use crate::public::Public;

const NEW_RANGE: &str = "set tcp.allot to a range that no other node has or had; apps keep their ports";

impl Public {
    /// A summary, and each problem with its fix.
    pub(crate) async fn tcp_checkup(&self) -> (Option<String>, Vec<(String, &'static str)>) {
        let Some(settings) = &self.setup.tcp else { return (None, Vec::new()) };
        let (mut problems, mut free) = (self.listener_problems(), 0);
        match self.compare_claims(&settings.allot).await {
            Ok(ledger) => {
                free = ledger.available(settings.allot.clone());
                for node in ledger.rivals() {
                    let what = format!("node {} has ports in tcp.allot that this node did not give out", node.short());
                    problems.push((what, NEW_RANGE));
                }
                problems.extend((free == 0).then(|| ("no port of tcp.allot is left".into(), NEW_RANGE)));
            }
            Err(error) => problems.push((
                format!("cannot update the file {FILE}, so no ports are allotted: {error}"),
                "free disk space; if the file is damaged, delete it and set tcp.allot to an unused range",
            )),
        }
        let [all, own] = [&RANGE, &settings.allot].map(|it| format!("{}-{}", it.start(), it.end()));
        let inbound = if self.setup.public.addresses.is_empty() {
            "through other edges only, since public.addresses is empty".into()
        } else {
            format!("open {}, {} and {all} in the firewall", settings.postgres_port(), settings.tls_port())
        };
        (Some(format!("{inbound}; allots {own}, {free} free")), problems)
    }

    fn listener_problems(&self) -> Vec<(String, &'static str)> {
        let (wanted, listeners) = (self.wanted_listeners(), lock(&self.tcp.listeners));
        let problem = |(port, owner)| {
            let listener = listeners.get(&port)?;
            if listener.owner != owner {
                let what = format!("TCP port {port} is claimed twice, and only the first claim is served here");
                return Some((what, "compare tcp.allot with the other operators, and evict one of the apps"));
            }
            let Status::Failed(error) = &*listener.status.borrow() else { return None };
            Some((format!("cannot listen on TCP port {port}: {error}"), "free that port, or change tcp.listen"))
        };
        wanted.into_iter().filter_map(problem).collect()
    }
}
