//! A pod's side of the private network.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bocage_container::{Client, ErrorKind, PrivateName};
use bocage_protocol::{
    id::InstanceId,
    network::{Endpoint, Network},
};
use tokio::{net::TcpStream, time::sleep};

use super::{census::RUNNER_DOWN, pod::Pod};
use crate::network::{Connections, Socket, private};

const RETRY: Duration = Duration::from_millis(200);

/// Takes the pod's connections to other apps from the runner, for as long as anything else holds the pod.
pub(super) async fn serve(connections: Arc<Connections>, runner: Client, instance: InstanceId, pod: Weak<Pod>) {
    let Some(client) = private::Client::new(connections, instance).await else { return };
    while let Some(pod) = pod.upgrade().map(|it| it.name.clone()) {
        match runner.accept_private(&pod).await {
            Ok(Some((socket, (name, port)))) => {
                tokio::spawn(client.clone().connect(Socket::from(socket), name, port));
            }
            Ok(None) => return,
            Err(_) => sleep(RETRY).await,
        }
    }
}

/// The error is for the client's node, so it has nothing that concerns only this node's operator.
pub(super) async fn connect(runner: &Client, pod: &str, to: &Endpoint) -> Result<TcpStream, String> {
    runner.connect_own(pod, to.service.as_deref(), to.port).await.map_err(|error| match error.kind {
        ErrorKind::Refused | ErrorKind::App => error.message.replace('\n', ". "),
        ErrorKind::NotFound => "it is restarting".into(),
        ErrorKind::Unreachable | ErrorKind::Host => RUNNER_DOWN.into(),
    })
}

pub(super) fn links(env: &[(String, String)]) -> BTreeMap<String, PrivateName> {
    Network::of(env).links.into_iter().map(|(name, it)| (name, PrivateName::new(it.app, Some(it.service)))).collect()
}

/// The environment without the network settings that apply to a running pod, so that a database need not restart to
/// admit another client.
pub(super) fn lasting(env: &[(String, String)]) -> Vec<(String, String)> {
    let (mut env, mut kept) = (env.to_vec(), Network::default());
    if let Ok(network) = Network::read(&env) {
        (kept.routes, kept.links) = (network.routes, network.links);
        kept.store(&mut env);
    }
    env
}
