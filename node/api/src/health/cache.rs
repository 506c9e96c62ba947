//! What the health summary says of the edge cache. The cache never changes the state: an app that is down is down.

use bocage_protocol::internal::cache::{Cache, RULES_OF_CACHES, Settings};
use jiff::SignedDuration;

use super::View;
use crate::wording::place;

impl View<'_> {
    pub(super) fn cache_notes(&self, state: &str) -> Vec<String> {
        let app = self.app;
        let Some(settings) = Settings::of(&app.env).filter(|_| app.removed.is_none()) else { return Vec::new() };
        if app.rules < RULES_OF_CACHES {
            return vec![" Its cache is off until all its voters have been upgraded.".into()];
        }
        let Some(cache) = Cache::of(app).filter(|cache| !cache.showing.is_stopped) else { return Vec::new() };
        let mut notes = Vec::new();
        if state == "down" && !cache.showing.is_changing {
            let stale = SignedDuration::try_from(settings.stale()).unwrap_or(SignedDuration::MAX);
            notes.push(if stale.is_zero() {
                " Cached pages are served until they expire.".into()
            } else {
                format!(" Stale pages are served from the cache for up to {stale:#}.")
            });
        }
        for country in settings.remote_countries(app.members.iter()) {
            notes.push(match cache.remote_in(country).filter(|remote| remote.has_accepted) {
                None if cache.barred(app.time).next().is_some() => format!(
                    " It has no cache in {country}. A hoster has refused one or did not qualify, and is asked again \
                     within an hour."
                ),
                None => format!(" It has no cache in {country} yet: if that lasts, `bocage plan` shows why."),
                Some(remote) if remote.lost.is_some() => {
                    format!(" The cache at {} is not responding, and may serve old pages.", place(&remote.at))
                }
                Some(remote) => format!(" Pages are also cached at {}.", place(&remote.at)),
            });
        }
        notes
    }
}
