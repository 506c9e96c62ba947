//! Services of the node itself, such as an app's attached bucket, which guests reach without the network.

use bocage_protocol::id::{InstanceId, TenantId};
use tokio::io::DuplexStream;

use crate::WasmRuntime;

/// Plain HTTP on port 80, outside the manifest's list of hosts. The limits on outbound requests still apply.
pub trait Internal: Send + Sync {
    /// Whether an app with this environment reaches `host` here.
    fn serves(&self, env: &[(String, String)], host: &str) -> bool;

    fn connect(&self, tenant: TenantId) -> DuplexStream;
}

/// Connects an instance to a host below `.internal` and a port. `None`: no app could have that name.
pub type PrivateNetwork = Box<dyn Fn(InstanceId, &str, u16) -> Option<DuplexStream> + Send + Sync>;

impl WasmRuntime {
    /// Only the first call has an effect.
    pub fn set_private_network(&self, network: PrivateNetwork) {
        self.gate.private.get_or_init(|| network);
    }

    /// Only the first call has an effect.
    pub fn set_internal(&self, internal: Box<dyn Internal>) {
        self.gate.internal.get_or_init(|| internal);
    }
}
