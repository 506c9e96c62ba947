//! The instance's node: what every kind of connection needs there.

use std::{sync::Arc, time::Duration};

use bocage_edge::PeerStream;
use bocage_protocol::{
    cell::Description,
    id::InstanceId,
    network::{Endpoint, Network},
};
use tokio::{sync::OwnedSemaphorePermit, time::timeout};

use super::{Connections, Declined, Opening, Purpose, Socket, open::too_many, sessions::Incoming, web};
use crate::instances::InUse;

/// How long a connection waits for an instance that is waking or restarting.
pub(super) const START_MAX: Duration = Duration::from_mins(1);

pub(super) fn not_running() -> Declined {
    Declined::Unavailable("it is starting or has stopped".into())
}

impl Connections {
    pub(super) async fn answer(self: Arc<Self>, Opening { cell, number, purpose }: Opening, incoming: Incoming) {
        let Some(_share) = self.accepted.take((cell, purpose.kind())) else { return incoming.decline(&too_many()) };
        let Some(app) = self.host.apps.get(cell).await else { return incoming.decline(&not_running()) };
        if self.host.denylist.borrow().cells.contains(&cell) {
            return incoming.decline(&Declined::Unavailable("it is held, or its node's operator refuses it".into()));
        }
        let instance = InstanceId { cell, number };
        match purpose {
            Purpose::Private(call) => self.accept_private(&app, instance, &call, incoming).await,
            Purpose::Public(visit) => Box::pin(self.accept_public(&app, instance, &visit, incoming)).await,
        }
    }

    /// Wakes the instance, and connects to the first of these ports that accepts.
    pub(super) async fn connect(
        &self,
        instance: InstanceId,
        ports: &[Endpoint],
    ) -> Result<(Box<dyn PeerStream>, (InUse, Option<OwnedSemaphorePermit>)), Declined> {
        let connecting = async {
            let in_use = self.instances.enter(instance).await.ok_or_else(not_running)?;
            let running = self.instances.running(instance).await.ok_or_else(not_running)?;
            let in_use = (in_use, ports.first().and_then(|to| running.occupy(to)));
            let mut declined = not_running();
            for to in ports {
                declined = match running.connect(to).await {
                    Some(Ok(socket)) => return Ok((Box::new(Socket::from(socket)) as Box<dyn PeerStream>, in_use)),
                    Some(Err(reason)) => Declined::Unavailable(reason),
                    None if to.port == web::PORT => return Ok((web::serve(self.instances.clone(), instance), in_use)),
                    None => {
                        Declined::Denied(format!("it is not a container, so it serves only HTTP on port {}", web::PORT))
                    }
                };
            }
            Err(declined)
        };
        timeout(START_MAX, connecting).await.unwrap_or_else(|_| Err(not_running()))
    }

    /// Resolves when the instance's lease ends, the app is held, or a later release is not `allowed`.
    pub(super) async fn until_revoked(
        &self,
        app: &Description,
        instance: InstanceId,
        allowed: impl Fn(&Network) -> bool,
    ) {
        let (apps, cell, mut release) = (self.host.apps.clone(), app.cell, app.current);
        let mut current = self.apps.follow(cell, move |_| {
            let apps = apps.clone();
            async move { apps.get(cell).await }
        });
        let is_revoked = |now: &Option<Arc<Description>>| {
            now.as_ref().filter(|now| now.rank() >= app.rank()).is_some_and(|now| {
                now.leases.iter().all(|lease| lease.instance != instance)
                    || self.host.denylist.borrow().cells.contains(&cell)
                    || (std::mem::replace(&mut release, now.current) != now.current && !allowed(&Network::of(&now.env)))
            })
        };
        let _ = current.wait_for(is_revoked).await;
    }
}
