//! Residence: data stays under the law that its owner chose. No vote, copy or instance is ever placed where its tenant never named a
//! place for it; and in the end all stands where the tenant said last, as far as there are operators for it. What the tenant said the
//! world knows: no cell is asked.
use bocage_protocol::{cell::Description, resources::Jurisdiction};

use crate::scenario::Residence;

/// A replica described its cell. `named`: all that its tenant has said so far.
pub(crate) fn described(of: &Description, named: &[Residence]) -> Result<(), String> {
    // A line that a recovery began may have its first vote where a copy survived.
    let votes = if of.line > 1 { Residence::allows } else { Residence::is_home };
    outside(of, named, votes)
        .map_or(Ok(()), |what| Err(format!("app {} {what}, which its tenant never allowed", of.app)))
}

/// What stands where none of these has a place for it. `votes`: where one has a place for a vote.
fn outside(of: &Description, named: &[Residence], votes: fn(&Residence, Jurisdiction) -> bool) -> Option<String> {
    let never = |law, may: fn(&Residence, Jurisdiction) -> bool| !named.iter().any(|it| may(it, law));
    for member in &of.members {
        let law = member.jurisdiction;
        if never(law, if member.votes { votes } else { Residence::allows }) {
            let what = if member.votes { "votes" } else { "has a replica" };
            return Some(format!("{what} in {law}"));
        }
    }
    let lease = of.leases.iter().find(|lease| never(lease.jurisdiction, Residence::allows))?;
    Some(format!("runs in {}", lease.jurisdiction))
}

/// The run is over. `operators`: how many that could take a vote there are under the laws that a test picks.
pub(crate) fn ended(
    of: &Description,
    last: &Residence,
    operators: impl Fn(&dyn Fn(Jurisdiction) -> bool) -> usize,
) -> Result<(), String> {
    let voters = || of.members.iter().filter(|member| member.votes);
    // What finds no successor stays.
    let scale = of.policy.scale;
    if operators(&|law| last.is_home(law)) < voters().count().max(scale.min as usize) {
        return Ok(());
    }
    if let Some(what) = outside(of, std::slice::from_ref(last), Residence::is_home) {
        return Err(format!("app {} {what}, which its tenant has left", of.app));
    }
    let Some(side) = last.home_cut.filter(|_| !of.policy.allow_degraded && of.policy.voters > 1) else { return Ok(()) };
    let (there, all) = (voters().filter(|voter| voter.jurisdiction == side).count(), voters().count());
    if there <= all / 2 && operators(&|law| law == side) > all / 2 {
        return Err(format!("{side} is to keep the quorum of app {}, and has {there} of {all} votes", of.app));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bocage_protocol::cell::{State, fixture};

    use super::*;

    /// With a vote each in FR, DE and BE.
    fn cell() -> Description {
        State::found(&fixture::genesis(&fixture::hosts(3))).expect("three hosts found it").description()
    }

    fn residence(home: &[&str], away: &[&str]) -> Residence {
        let laws = |names: &[&str]| names.iter().map(|name| fixture::law(name)).collect();
        Residence { home: laws(home), away: laws(away), home_cut: None }
    }

    #[test]
    fn a_vote_stands_where_one_of_the_releases_so_far_has_its_home() {
        let (west, east) = (residence(&["FR", "BE"], &["DE"]), residence(&["DE"], &[]));
        assert!(described(&cell(), std::slice::from_ref(&west)).unwrap_err().contains("votes in DE"));
        assert_eq!(described(&cell(), &[west, east]), Ok(()));
        assert!(described(&cell(), &[residence(&[], &["BE"])]).is_err(), "anywhere is not away");
    }

    #[test]
    fn in_the_end_it_stands_where_the_last_one_has_unless_operators_lack_there() {
        let last = residence(&["FR", "BE"], &[]);
        assert!(ended(&cell(), &last, |_| 3).unwrap_err().contains("in DE, which its tenant has left"));
        assert_eq!(ended(&cell(), &last, |_| 2), Ok(()));
    }

    #[test]
    fn and_the_side_that_is_to_keep_the_quorum_has_it() {
        let last = Residence { home_cut: Some(fixture::law("FR")), ..residence(&["FR", "DE", "BE"], &[]) };
        assert!(ended(&cell(), &last, |_| 3).unwrap_err().contains("has 1 of 3 votes"));
        let one_on_its_side = |picks: &dyn Fn(Jurisdiction) -> bool| if picks(fixture::law("DE")) { 3 } else { 1 };
        assert_eq!(ended(&cell(), &last, one_on_its_side), Ok(()));
    }
}
