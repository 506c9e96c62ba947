//! `bocage proxy APP LOCAL:REMOTE`: a private TCP tunnel to a container.

use std::{net::IpAddr, str::FromStr};

use bocage_client::{
    authority::Owned,
    control::{Control, encode, hosts},
    failure::{Exit, Failure},
    group,
    invocation::Invocation,
};
use bocage_formats::services::ServiceStatus;
use bocage_protocol::id::CellId;
use bocage_task::accept;
use bytes::Bytes;
use clap::Args;
use futures::{StreamExt as _, stream::FuturesUnordered};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage proxy shop 15432:5432
  bocage proxy shop 15432:db:5432

Prints the local address and runs until interrupted. New connections follow the app when it moves.")]
pub(crate) struct Proxy {
    /// App name
    app: String,
    /// PORT, LOCAL:REMOTE or LOCAL:SERVICE:REMOTE; local port 0 picks a free one
    ports: Ports,
    /// Local address to listen on
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    bind: IpAddr,
    /// Instance number [default: the newest running one]
    #[arg(long, value_name = "N")]
    instance: Option<u64>,
}

#[derive(Clone, Debug)]
struct Ports {
    local: u16,
    service: Option<String>,
    remote: u16,
}

impl FromStr for Ports {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let usage = "expected PORT, LOCAL:REMOTE or LOCAL:SERVICE:REMOTE, such as 15432:5432";
        let (local, service, remote) = match text.split(':').collect::<Vec<_>>()[..] {
            [port] => (port, None, port),
            [local, remote] => (local, None, remote),
            [local, service, remote] => (local, Some(service.to_owned()), remote),
            _ => return Err(usage),
        };
        Ok(Self { local: local.parse().or(Err(usage))?, service, remote: remote.parse().or(Err(usage))? })
    }
}

impl Proxy {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let app = Owned::find(at, &self.app).await?;
        if app.tenant.token().is_some_and(|it| !it.is_at_least(bocage_protocol::cell::TokenRole::Operator)) {
            return Err(Failure::new(Exit::Unauthorised, "unauthorised", "this token cannot open a proxy")
                .next("use a token with the operator role"));
        }
        let Owned { control, cell, .. } =
            group::part_for(app, self.ports.service.as_ref(), Some(self.ports.remote)).await;
        let node = hosts::of_container(&control, cell, self.instance).await?;
        // A parked app lists no services, so its first connection reports a wrong name.
        if let Some(wanted) = &self.ports.service
            && let Some(services) = control.probe::<Vec<ServiceStatus>>(&format!("{node}/services")).await
        {
            let names: Vec<_> = services.into_iter().map(|service| service.name).collect();
            if !names.contains(wanted) {
                return Err(Failure::new(
                    Exit::NotFound,
                    "not-found",
                    format!("{} has no service {wanted:?}", self.app),
                )
                .next(format!("use one of: {}", names.join(", "))));
            }
        }
        let unbound = |error| {
            Failure::io(format!("cannot listen on port {}", self.ports.local), &error).next("choose another local port")
        };
        let listener = TcpListener::bind((self.bind, self.ports.local)).await.map_err(unbound)?;
        let address = listener.local_addr().map_err(unbound)?;
        at.say.step(format!("Forwarding to port {} of {}. Press Ctrl-C to stop.", self.ports.remote, self.app));
        at.say.result(&json!({ "listen": address }), |_| format!("{address}\n"));
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                (client, _) = accept(|| listener.accept()) => connections.push(self.forward(&control, cell, client)),
                Some(ended) = connections.next() => match ended {
                    Err(failure) if failure.exit == Exit::Unauthorised => return Err(failure),
                    ended => ended.unwrap_or_else(|failure| say::warning(failure.what)),
                },
            }
        }
    }

    async fn forward(&self, control: &Control, cell: CellId, mut client: TcpStream) -> Result<(), Failure> {
        let node = hosts::of_container(control, cell, self.instance).await?;
        let service = self.ports.service.as_ref().map(|name| format!("&service={}", encode(name))).unwrap_or_default();
        let mut app =
            control.upgrade(&format!("{node}/connect?port={}{service}", self.ports.remote), Bytes::new()).await?;
        let _ = client.set_nodelay(true);
        // The client sees a broken connection for itself.
        let _ = tokio::io::copy_bidirectional(&mut client, &mut app).await;
        Ok(())
    }
}
