//! Wildcards. A tenant chooses both the patterns and the texts, so the work of matching them is bounded.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Characters that one request may compare with a bucket's policy. Beyond it, the request is denied.
const STEPS_MAX: usize = 8 << 20;

/// The steps taken so far.
#[derive(Default)]
pub(super) struct Budget(AtomicUsize);

impl Budget {
    pub(super) fn exhausted() -> Self {
        Self(STEPS_MAX.into())
    }

    pub(super) fn spend(&self, steps: usize) -> bool {
        self.0.fetch_add(steps, Relaxed) < STEPS_MAX
    }

    /// `*` matches any text, and `?` one character.
    pub(super) fn matches(&self, pattern: &str, text: &str) -> bool {
        let (mut pattern, mut text, mut last_star) = (pattern.chars(), text.chars(), None);
        while self.spend(1) {
            let before = text.clone();
            match (pattern.next(), text.next()) {
                (Some('*'), _) if pattern.as_str().is_empty() => return true,
                (Some('*'), _) => (last_star, text) = (Some((pattern.clone(), before.clone())), before),
                (wanted, None) => return wanted.is_none(),
                (wanted, found) if wanted == found || wanted == Some('?') => {}
                _ => {
                    let Some((after_star, unmatched)) = &mut last_star else { return false };
                    unmatched.next();
                    (pattern, text) = (after_star.clone(), unmatched.clone());
                }
            }
        }
        false
    }
}
