//! A service's kernel parameters.
//!
//! Some under `net.` are global, load modules, or size memory that no cgroup is charged for, so only listed ones apply.
//! None affects the outbound policy, which is enforced outside the service's namespace.

use std::collections::BTreeMap;
use std::{fs, io, thread};

use super::{Plan, network};
use crate::api::Context;
use crate::host::probe;
use crate::{Error, Result};

const IPV4: &str = "icmp_echo_ignore_all icmp_echo_ignore_broadcasts ip_default_ttl ip_forward ip_local_port_range \
    ip_local_reserved_ports ip_nonlocal_bind ip_unprivileged_port_start tcp_abort_on_overflow tcp_ecn tcp_fastopen \
    tcp_fin_timeout tcp_keepalive_intvl tcp_keepalive_probes tcp_keepalive_time tcp_mtu_probing tcp_notsent_lowat \
    tcp_retries1 tcp_retries2 tcp_rfc1337 tcp_sack tcp_slow_start_after_idle tcp_syn_retries tcp_synack_retries \
    tcp_syncookies tcp_timestamps tcp_tw_reuse tcp_window_scaling";
const PER_INTERFACE: &str = "accept_ra accept_redirects accept_source_route arp_announce arp_ignore disable_ipv6 \
    forwarding rp_filter send_redirects src_valid_mark";
/// The longest queue of connections that a service may ask for.
const BACKLOG_MAX: u32 = 65_536;

fn is_allowed(name: &str, value: &str) -> bool {
    match name.split('.').collect::<Vec<_>>()[..] {
        ["net", "core", "somaxconn"] | ["net", "ipv4", "tcp_max_syn_backlog"] => {
            value.trim().parse().is_ok_and(|it: u32| it <= BACKLOG_MAX)
        }
        ["net", "ipv4", key] => IPV4.split(' ').any(|it| it == key),
        ["net", "ipv4" | "ipv6", "conf", _, key] => PER_INTERFACE.split(' ').any(|it| it == key),
        _ => false,
    }
}

/// Those of the IPC namespace, which the runtime creates. Before Linux 6.9 only the host's root may set them.
pub(super) fn for_runtime(plan: &Plan, container: usize) -> BTreeMap<&String, &String> {
    let all = plan.options_of(container).sysctls.iter();
    all.filter(|(name, _)| !name.starts_with("net.") && probe::has_linux([6, 9])).collect()
}

/// Sets those of the network namespace. Returns a note for each that is skipped.
pub(super) fn apply(plan: &Plan, service: usize) -> Result<Vec<String>> {
    let set_all = || {
        network::enter(plan.link_of(service)).or_cannot("enter a service's network")?;
        let (later, mut notes) = (for_runtime(plan, service), Vec::new());
        for (name, value) in plan.options_of(service).sysctls.iter().filter(|it| !later.contains_key(it.0)) {
            match is_allowed(name, value).then(|| fs::write(format!("/proc/sys/{}", name.replace('.', "/")), value)) {
                Some(Ok(())) => {}
                Some(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => {
                    return Err(Error::app(format!("the kernel rejects {name}={value}\nCorrect it in `sysctls`.")));
                }
                _ => notes.push(format!("ignoring the sysctl {name}={value}, which this node does not allow")),
            }
        }
        Ok(notes)
    };
    thread::scope(|scope| scope.spawn(set_all).join().expect("setting parameters does not panic"))
}
