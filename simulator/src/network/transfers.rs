//! How long transfers take. One that nothing can slow has its end worked out when it begins; any other is a [`Flow`], whose pace changes.
use super::{Flow, Network};

impl Network {
    /// How long a transfer of so many bytes takes once asked for, and the asking.
    pub(crate) fn transfer_time(&mut self, from: u32, to: u32, size_bytes: u64) -> u64 {
        let asking = 2 * self.delay_now(to, from);
        asking + size_bytes * 8_000 / self.settings.bandwidth_mbit.max(1)
    }

    /// Whether a transfer that begins now is a flow: it shares a line with others, or loses packets. None is within a site.
    pub(crate) fn is_a_flow(&self, from: u32, to: u32) -> bool {
        let bounded = self.lanes.as_ref().is_some_and(|lanes| lanes.bounds(from) || lanes.bounds(to));
        (bounded || self.loss_per_mille(from, to) > 0) && self.place(from).site != self.place(to).site
    }

    /// A flow of so many bytes begins.
    pub(crate) fn begin_flow(&mut self, at: u64, size_bytes: u64, mut flow: Flow) {
        flow.then += 2 * self.delay_now(flow.to, flow.from);
        let kbit_max = self.kbit_max(flow.from, flow.to);
        self.lanes().begin(at, size_bytes, kbit_max, flow);
    }

    /// Losses or delays have changed: flows go on at the pace that these allow.
    pub(crate) fn pace_flows(&mut self, at: u64) {
        if let Some(mut lanes) = self.lanes.take() {
            lanes.pace(at, |flow| self.kbit_max(flow.from, flow.to));
            self.lanes = Some(lanes);
        }
    }

    /// Flows that have ended by now.
    pub(crate) fn ended_flows(&mut self, at: u64) -> Vec<Flow> {
        self.lanes.as_mut().map_or_else(Vec::new, |lanes| lanes.ended(at))
    }

    /// Takes out the flows that a cut parts, and those from or to a node that died.
    pub(crate) fn broken_flows(&mut self, at: u64, died: Option<u32>) -> Vec<Flow> {
        let is_cut = |a, b| self.cuts.iter().any(|cut| cut.stops(a, b) || cut.stops(b, a));
        let is_broken = |flow: &Flow| is_cut(flow.from, flow.to) || [Some(flow.from), Some(flow.to)].contains(&died);
        self.lanes.as_mut().map_or_else(Vec::new, |lanes| lanes.break_off(at, is_broken))
    }

    /// When the next flow ends, and what that was worked out from.
    pub(crate) fn next_flow(&self) -> Option<(u64, u32)> {
        let lanes = self.lanes.as_ref()?;
        Some((lanes.next_end()?, lanes.ticket))
    }

    /// Whether a time worked out from this still holds.
    pub(crate) fn flows_since(&self, ticket: u32) -> bool {
        self.lanes.as_ref().is_some_and(|lanes| lanes.ticket == ticket)
    }
}
