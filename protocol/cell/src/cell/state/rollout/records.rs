//! The annotations that apply decodes and authorises, and publishes from its private state.

use bocage_base::{
    codec::{self, Blob},
    id::NodeId,
    refusal::{Code, Refusal},
};
use minicbor::Decode;

use crate::cell::{
    Annotation, Hosting, Outcome, Versioned,
    billing::Account,
    contract::Contract,
    data::Data,
    deletion::Deletion,
    history::Incident,
    rollout::{Deployment, Observations, Phase, Rollout, Trouble},
    shards::{Appointment, Shards},
    state::{Effects, RULES_OF_CONTRACTS, RULES_OF_DATA, RULES_OF_DELETION, RULES_OF_ROLLOUTS, State, leases::cut, no},
};
use crate::cell::{
    cache::{Cache, Report as CacheReport},
    group_operation::{GroupOperation, Part, Report as GroupReport},
    operation::{Operation, Report},
    pause::Pauses,
    state::rules::{RULES_OF_CACHES, RULES_OF_OPERATIONS, RULES_OF_PAUSES},
};

/// The kind and the encoding of an event that a node reports.
const INCIDENT_BYTES_MAX: usize = 1 << 10;

impl State {
    pub(in crate::cell::state) fn write_record(
        &mut self,
        key: String,
        expected: u64,
        new: Annotation,
    ) -> Result<Effects, Refusal> {
        if self.rules < RULES_OF_ROLLOUTS {
            return self.annotate(key, expected, new);
        }
        let kind = key.strip_prefix(Incident::PREFIX).or((key == Incident::HEALTH_KEY).then_some("health"));
        match (&key[..], kind) {
            (Rollout::KEY, _) => self.judge(new.by, read(&new.value)?)?,
            (Observations::KEY, _) => self.take_observation(new.by, read(&new.value)?)?,
            (Data::KEY, _) if self.rules >= RULES_OF_DATA => self.take_data_report(new.by, read(&new.value)?)?,
            (Contract::KEY, _) if self.rules >= RULES_OF_CONTRACTS => {
                self.update_contract(new.by, read(&new.value)?)?;
            }
            (Shards::KEY, _) if self.keeps_shards() => self.take_shard_report(new.by, read(&new.value)?)?,
            (Appointment::KEY, _) if self.keeps_shards() => self.appoint(new.by, &read(&new.value)?)?,
            (Report::KEY, _) if self.rules >= RULES_OF_OPERATIONS => {
                self.take_operation_report(new.by, read(&new.value)?)?;
            }
            (GroupReport::KEY, _) if self.rules >= RULES_OF_OPERATIONS => {
                self.take_group_report(new.by, read(&new.value)?)?;
            }
            (Pauses::KEY, _) if self.rules >= RULES_OF_PAUSES => self.take_pause_request(new.by, read(&new.value)?)?,
            (CacheReport::KEY, _) if self.rules >= RULES_OF_CACHES => {
                self.take_cache_report(new.by, read(&new.value)?)?;
            }
            (_, None) => return self.annotate(key, expected, new),
            (_, Some(Incident::FAULT_PROVEN)) if self.rules >= crate::cell::state::RULES_OF_INTEGRITY => {
                return Err(no(Code::Unauthorised, "naming an operator needs a proof"));
            }
            (_, Some(kind)) if kind.len() + new.value.len() > INCIDENT_BYTES_MAX => {
                return Err(no(Code::Invalid, format!("an event is limited to {INCIDENT_BYTES_MAX} bytes")));
            }
            (Incident::HEALTH_KEY, Some(kind)) => {
                let effects = self.annotate(key.clone(), expected, new.clone())?;
                if effects.head_changed {
                    self.record_carried(Some(new.by), kind, &new.value);
                }
                return Ok(effects);
            }
            (_, Some(kind)) if self.is_repeated(kind, &new.value) => {}
            (_, Some(kind)) => self.record_carried(Some(new.by), kind, &new.value),
        }
        Ok(Effects::head(Outcome::Written { version: new.version, counters: Vec::new() }))
    }

    /// A verdict names its revision, so a late one cannot end a later rollout.
    fn judge(&mut self, by: NodeId, verdict: Rollout) -> Result<(), Refusal> {
        self.not_removed()?;
        if self.members.voters().all(|voter| voter.node != by) {
            return Err(no(Code::Unauthorised, "only a voter can end a rollout"));
        }
        // A revert restores the scale, which must not lift a suspension.
        let runs = self.policy.scale.max > 0 && !self.account().is_some_and(Account::is_suspended);
        let open = self.rollouts.as_mut().filter(|it| it.current.phase == Phase::Starting && runs);
        match (open.filter(|it| it.current.target == verdict.target), verdict.phase) {
            (Some(rollouts), Phase::Healthy) => rollouts.succeed(),
            (Some(_), Phase::Failed(error)) => self.fail_rollout(cut(error)),
            _ => return Err(no(Code::Conflict, "the rollout is not under way")),
        }
        Ok(())
    }

    fn take_observation(&mut self, by: NodeId, mut reported: Observations) -> Result<(), Refusal> {
        let own = self.leases.on(by).and_then(|lease| reported.instances.remove_entry(&lease.instance.number));
        let (number, (serial, mut observation)) =
            own.ok_or_else(|| no(Code::Unauthorised, "a node can only report on its own instance"))?;
        let known = &mut self.rollouts.get_or_insert_default().observations.instances;
        if known.get(&number).is_some_and(|(last, _)| *last >= serial) {
            return Err(no(Code::Conflict, "this node has made a later report"));
        }
        observation.trouble = observation.trouble.map(|it| Trouble::new(it.severity, &it.detail));
        known.insert(number, (serial, observation));
        Ok(())
    }

    /// For a description.
    pub(in crate::cell::state) fn published_hosting(&self) -> Option<Box<Hosting>> {
        let Some(rollouts) = &self.rollouts else { return self.hosting.clone() };
        let mut hosting = self.hosting.clone().unwrap_or_default();
        let annotation = |value: Blob| Annotation { version: 1, by: NodeId::default(), value };
        let rollout = Rollout { can_revert: self.way_back().is_some(), ..rollouts.current.clone() };
        hosting.annotations.insert(Rollout::KEY.into(), annotation(codec::encode(&rollout)));
        hosting.annotations.remove(Observations::KEY);
        if !rollouts.observations.instances.is_empty() {
            hosting.annotations.insert(Observations::KEY.into(), annotation(codec::encode(&rollouts.observations)));
        }
        if let Some(retention) = self.bucket_retention() {
            let key = crate::cell::bucket::BucketRetention::KEY;
            hosting.annotations.insert(key.into(), annotation(codec::encode(&retention)));
        }
        if let Some(shards) = &self.shards {
            hosting.annotations.insert(Shards::KEY.into(), annotation(codec::encode(shards)));
        } else if self.keeps_shards() {
            // Under earlier rules, any member could write this key.
            hosting.annotations.remove(Shards::KEY);
        }
        for (key, value) in [
            (Operation::KEY, self.operation.as_ref().map(codec::encode)),
            (GroupOperation::KEY, self.group_operation.as_ref().map(codec::encode)),
            (Cache::KEY, self.cache.as_ref().map(codec::encode)),
            (Part::KEY, self.published_part().as_ref().map(codec::encode)),
        ] {
            if let Some(value) = value {
                hosting.annotations.insert(key.into(), annotation(value));
            } else if self.rules >= RULES_OF_OPERATIONS {
                // Any member can write these keys.
                hosting.annotations.remove(key);
            }
        }
        if let Some(pauses) = &self.pauses {
            hosting.annotations.insert(Pauses::KEY.into(), annotation(codec::encode(pauses)));
        } else if self.rules >= RULES_OF_PAUSES {
            // Under earlier rules, any member could write this key.
            hosting.annotations.remove(Pauses::KEY);
        }
        if let Some(data) = self.published_data() {
            hosting.annotations.insert(Data::KEY.into(), annotation(codec::encode(&data)));
        }
        if let Some(contract) = &self.contract {
            hosting.annotations.insert(Contract::KEY.into(), annotation(codec::encode(contract)));
        }
        if let Some(deletion) = &self.deletion {
            hosting.annotations.insert(Deletion::KEY.into(), annotation(codec::encode(deletion)));
        } else if self.rules >= RULES_OF_DELETION {
            // Under earlier rules, any member could write this key.
            hosting.annotations.remove(Deletion::KEY);
        }
        Some(hosting)
    }

    pub(in crate::cell::state) fn deployments(&self) -> Versioned {
        let all = self.releases.iter().map(|it| Deployment {
            number: it.info.number,
            release: it.release.clone(),
            provenance: it.provenance.clone(),
        });
        Versioned { value: codec::encode(&all.collect::<Vec<_>>()), version: self.applied }
    }
}

fn read<T: for<'b> Decode<'b, ()>>(value: &[u8]) -> Result<T, Refusal> {
    codec::decode("record", value).map_err(|error| no(Code::Invalid, error.to_string()))
}
