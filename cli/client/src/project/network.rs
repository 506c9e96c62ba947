//! Relates the network settings to the rest of a release.

use bocage_protocol::{capacity::Capabilities, manifest::Manifest, network::Network};
use bocage_workload::App;

use crate::failure::{Exit, Failure};

/// States in the policy what the settings need of a node.
pub fn reserve(Manifest { env, policy, .. }: &mut Manifest) {
    let needs = Network::of(env).needs();
    if needs != Capabilities::NONE {
        policy.needs = Some(policy.needs.unwrap_or(Capabilities::COMPONENT) | needs);
    }
}

/// Rejects settings that name no service of the app.
pub(super) fn check_services(manifest: &Manifest, app: &App) -> Result<(), Failure> {
    let network = Network::of(&manifest.env);
    let is_link = |name: &String| network.links.contains_key(&name.to_ascii_lowercase());
    let routes = network.routes.iter().map(|it| &it.to.service).filter(|it| !it.as_ref().is_some_and(is_link));
    let tcp = network.tcp.iter().map(|it| ("tcp", &it.to.service));
    let callers = network.allow_from.iter().filter(|it| it.service.is_some()).map(|it| ("allow_from", &it.service));
    for (key, service) in routes.map(|it| ("routes", it)).chain(tcp).chain(callers) {
        let what = match service {
            Some(name) if app.service(name).is_none() => format!("{key}: there is no service {name:?}"),
            None if app.services.len() > 1 => format!("{key}: a port has no service, and the app has several"),
            _ => continue,
        };
        let names: Vec<&str> = app.services.iter().map(|service| &service.name[..]).collect();
        let help = format!("write \"SERVICE:PORT\" with one of: {}", names.join(", "));
        return Err(Failure::new(Exit::Usage, "network", what).next(help));
    }
    Ok(())
}

/// Warns of a port whose allow-list HTTP requests bypass.
pub(super) fn check_exposure(network: &Network, app: &App) {
    let routes = network.routes.iter().map(|it| (it.to.service.as_ref(), it.to.port));
    let http: Vec<_> = routes.chain(app.ingress.iter().map(|it| (Some(&it.service), it.port))).collect();
    for to in network.tcp.iter().filter(|it| !it.allow.is_empty()).map(|it| &it.to) {
        if http
            .iter()
            .any(|(service, port)| *port == to.port && service.zip(to.service.as_ref()).is_none_or(|(a, b)| a == b))
        {
            crate::say::warning(format!("{to} is also a public HTTP port, to which `allow` does not apply"));
        }
    }
}
