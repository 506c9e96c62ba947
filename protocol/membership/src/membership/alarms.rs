//! Whose word makes an observer hurry. An accusation leaves the accused no more time than to answer at once (`observe`), and in such haste
//! an observer that is late itself, or loses a frame, errs. A liar who could ask for that haste whenever he likes would soon have his second
//! voice. So an operator whose nodes raise false alarms is not heeded for a while: their verdicts count as before, but those
//! who were drawn notice silence by themselves, and reserves wait for another voice.
use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    id::{NodeId, OperatorId},
    time::Instant,
};

/// An alarm is false if the accused himself answers within this: also to an observer that is late.
const FALSE_WITHIN: Duration = Duration::from_secs(2);

/// One false alarm of an accuser is forgiven in so long.
const FORGIVEN_IN: Duration = Duration::from_mins(5);

/// An accuser is heeded while no more false alarms than these are held against it: an honest one may speak just as a stall ends.
const UNFORGIVEN_MAX: u32 = 2;

/// Accusers whose false alarms are remembered; beyond it the one with the fewest is forgiven.
const REMEMBERED_MAX: usize = 256;

/// The alarms that this node has followed.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    /// About whom, by whom, and when: those that may still turn out false.
    raised: BTreeMap<NodeId, (OperatorId, Instant)>,
    /// When all false alarms of an accuser are forgiven.
    forgiven_at: BTreeMap<OperatorId, Instant>,
}

impl Alarms {
    pub(super) fn heeds(&self, now: Instant, by: OperatorId) -> bool {
        self.forgiven_at.get(&by).is_none_or(|at| at.since(now) <= FORGIVEN_IN * UNFORGIVEN_MAX)
    }

    /// A node is asked at once, because `by` accuses it.
    pub(super) fn raised(&mut self, now: Instant, about: NodeId, by: OperatorId) {
        self.raised.retain(|_, (_, at)| now.since(*at) <= FALSE_WITHIN);
        self.raised.insert(about, (by, now));
    }

    /// A node has answered, itself: what others say of it anybody can make up.
    pub(super) fn answered(&mut self, now: Instant, node: NodeId) {
        let Some((by, _)) = self.raised.remove(&node).filter(|(_, at)| now.since(*at) <= FALSE_WITHIN) else { return };
        self.forgiven_at.retain(|_, at| *at > now);
        let at = self.forgiven_at.entry(by).or_insert(now);
        *at = *at + FORGIVEN_IN;
        if self.forgiven_at.len() > REMEMBERED_MAX {
            let least = self.forgiven_at.iter().min_by_key(|(_, at)| **at).map(|(by, _)| *by);
            least.map(|by| self.forgiven_at.remove(&by));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCUSED: NodeId = NodeId([1; 32]);
    const ACCUSER: OperatorId = OperatorId([2; 32]);

    fn thrice_answered_after(wait: Duration) -> Alarms {
        let mut alarms = Alarms::default();
        for _ in 0..=UNFORGIVEN_MAX {
            assert!(alarms.heeds(Instant::START + wait, ACCUSER));
            alarms.raised(Instant::START, ACCUSED, ACCUSER);
            alarms.answered(Instant::START + wait, ACCUSED);
        }
        alarms
    }

    #[test]
    fn who_raises_false_alarms_is_not_heeded_for_a_while_and_others_are() {
        let alarms = thrice_answered_after(Duration::ZERO);
        assert!(!alarms.heeds(Instant::START + FORGIVEN_IN / 2, ACCUSER));
        assert!(alarms.heeds(Instant::START, OperatorId([3; 32])));
        assert!(alarms.heeds(Instant::START + FORGIVEN_IN, ACCUSER));
    }

    #[test]
    fn an_alarm_about_one_who_stood_still_is_not_false() {
        assert!(thrice_answered_after(FALSE_WITHIN * 2).heeds(Instant::START, ACCUSER));
    }
}
