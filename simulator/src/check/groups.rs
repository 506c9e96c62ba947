//! Between operations, all parts of a group run one deploy with one secret. Every operation ends without its tenant.

use bocage_protocol::{cell::Description, internal::group_operation::GroupOperation};

use super::rollouts::pair;

/// The main app comes first.
pub(crate) fn is_whole(parts: &[Description]) -> Result<(), String> {
    let Some((main, tiers)) = parts.split_first().filter(|(main, _)| unfinished(main).is_none()) else { return Ok(()) };
    let secret = |part: &Description| part.secrets.custody().map(|custody| custody.digest);
    for tier in tiers {
        if pair(&tier.env) != pair(&main.env) {
            return Err(format!("{} runs another deploy than {}", tier.app, main.app));
        } else if secret(tier) != secret(main) {
            return Err(format!("{} has another secret than {}", tier.app, main.app));
        }
    }
    Ok(())
}

pub(crate) fn unfinished(main: &Description) -> Option<String> {
    let operation = GroupOperation::of(main)?;
    operation.next().map(|stop| format!("the {} of {} has not ended, and is at {stop:?}", operation.kind, main.app))
}
