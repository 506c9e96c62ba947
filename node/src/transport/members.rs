//! Whose links are members'. A key costs nothing, and neither does an operator that certifies it: so what is scarce here, memory for frames
//! and streams for requests and content, is for those whom the mesh has admitted. The machine says who they are.
use std::{
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use bocage_protocol::identity::Admitted;
use tokio::time::{sleep, timeout};

use super::link::Link;

/// A stream may overtake the Hello of its link. It waits so long for it.
const SHOWN_WITHIN: Duration = Duration::from_secs(3);

/// See the module. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Members(Arc<RwLock<Admitted>>);

impl Members {
    pub(super) fn set(&self, admitted: Admitted) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = admitted;
    }

    /// Whether its peer has shown a certificate of an operator that counts.
    pub(super) fn has(&self, link: &Link) -> bool {
        link.operator
            .get()
            .is_some_and(|operator| self.0.read().unwrap_or_else(PoisonError::into_inner).counts(operator))
    }

    /// The same, of a link that may have just come up.
    pub(super) async fn will_have(&self, link: &Link) -> bool {
        let shown = async {
            while !self.has(link) {
                sleep(Duration::from_millis(25)).await;
            }
        };
        timeout(SHOWN_WITHIN, shown).await.is_ok()
    }
}
