//! What can happen in a step, one file each. To add an operation, implement [`Operation`] and list it in [`ALL`].
mod deploy;
mod redeploy;
pub(super) mod purge;
mod delete;
mod undelete;
mod kill_deploy;
mod change_group;
mod delete_group;
pub(super) mod kill_node;
mod await_repair;
pub(super) mod return_node;
mod service_fault;
mod fill_followers;
mod fill_bucket;
mod noisy_neighbour;
mod back_up;
mod unpack;
mod restore;
mod restore_in_place;
mod change_key;
mod wrong_clock;
mod target_fault;
pub(super) mod pause;
mod drain;
mod new_disk;
mod departure;
pub(super) mod failure;
mod interruption;

use async_trait::async_trait;

use super::{model::Model, session::Session};
use crate::random::Random;

pub(super) const ALL: &[&dyn Operation] = &[
    &deploy::Deploy,
    &redeploy::Redeploy,
    &delete::Delete,
    &undelete::Undelete,
    &kill_deploy::KillDeploy,
    &change_group::ChangeGroup::Deploy,
    &change_group::ChangeGroup::Rollback,
    &change_group::ChangeGroup::Secret,
    &change_group::ChangeGroup::BrokenSecret,
    &change_group::ChangeGroup::Configure,
    &change_group::ChangeGroup::Restart,
    &delete_group::DeleteGroup,
    &kill_node::KillNode,
    &await_repair::AwaitRepair,
    &return_node::ReturnNode,
    &service_fault::FREEZE_RUNNER,
    &service_fault::FREEZE_VOLUMES,
    &service_fault::KILL_VOLUMES,
    &fill_followers::FillFollowers,
    &fill_bucket::FillBucket,
    &noisy_neighbour::NoisyNeighbour,
    &back_up::BackUp,
    &unpack::Unpack,
    &restore::Restore,
    &restore_in_place::RestoreInPlace,
    &change_key::ChangeKey::Rotate,
    &change_key::ChangeKey::Recover,
    &wrong_clock::WrongClock,
    &target_fault::TargetFault::Slow,
    &target_fault::TargetFault::Failing,
    &pause::Pause,
    &drain::Drain,
    &new_disk::NewDisk,
    &departure::Departure::Leave,
    &departure::Departure::Exclude,
    &purge::Purge,
];

#[async_trait(?Send)]
pub(super) trait Operation {
    fn name(&self) -> &'static str;

    /// The precondition.
    fn applies(&self, model: &Model) -> bool;

    /// A run has a backup target only if one of its operations needs it.
    fn needs_backups(&self) -> bool {
        false
    }

    /// A run has a group only if one of its operations needs it.
    fn needs_group(&self) -> bool {
        false
    }

    /// Whether the last release promised all that this operation checks, so that it may run during an upgrade.
    fn suits_mixed_versions(&self) -> bool {
        false
    }

    /// Acts on the mesh, changes the model to match, and allows the outages that it may cause.
    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()>;
}

/// No names means all operations.
pub(super) fn chosen(names: &[String]) -> impl Iterator<Item = &'static dyn Operation> {
    ALL.iter().copied().filter(|operation| names.is_empty() || names.iter().any(|name| name == operation.name()))
}

/// Deals operations in a seeded order, each once before any comes again, so that a short run has many kinds.
pub(super) struct Deck {
    operations: Vec<&'static dyn Operation>,
    cards: Vec<&'static dyn Operation>,
    random: Random,
}

impl Deck {
    pub(super) fn new(seed: u64, names: &[String]) -> Self {
        Self { operations: chosen(names).collect(), cards: Vec::new(), random: Random::new(seed) }
    }

    /// The first card that applies, from a new deck if there is none. `None` if no operation applies.
    pub(super) fn deal(&mut self, model: &Model) -> Option<&'static dyn Operation> {
        let applies = |card: &&dyn Operation| card.applies(model) && (!model.is_mixed || card.suits_mixed_versions());
        if !self.cards.iter().any(applies) {
            let mut unshuffled = self.operations.clone();
            self.cards = std::iter::from_fn(|| self.random.take(&mut unshuffled)).collect();
        }
        let position = self.cards.iter().position(applies)?;
        Some(self.cards.remove(position))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn deal(seed: u64, names: &[String], count: usize) -> Vec<&'static str> {
        let mut deck = Deck::new(seed, names);
        std::iter::from_fn(|| deck.deal(&Model::default())).map(Operation::name).take(count).collect()
    }

    #[test]
    fn a_seed_repeats_its_order_and_deals_each_applicable_operation_once_per_deck() {
        let applicable: BTreeSet<_> =
            ALL.iter().filter(|operation| operation.applies(&Model::default())).map(|it| it.name()).collect();
        assert!(!applicable.contains("return-node"));
        assert_eq!(deal(1, &[], 30), deal(1, &[], 30));
        assert_ne!(deal(1, &[], 30), deal(2, &[], 30));
        assert_eq!(BTreeSet::from_iter(deal(1, &[], applicable.len())), applicable);
    }

    #[test]
    fn an_upgrade_limits_the_operations_until_it_is_over() {
        let mut deck = Deck::new(1, &[]);
        let mixed = Model { is_mixed: true, ..Model::default() };
        assert!((0..30).all(|_| deck.deal(&mixed).unwrap().suits_mixed_versions()));
        assert!((0..30).any(|_| !deck.deal(&Model::default()).unwrap().suits_mixed_versions()));
    }

    #[test]
    fn a_deck_without_an_applicable_operation_deals_nothing() {
        assert!(deal(1, &["return-node".to_owned()], 1).is_empty());
    }
}
