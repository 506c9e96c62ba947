//! The figures of `bocage mesh status`, for `/metrics`.

use std::sync::atomic::AtomicU64;

use bocage_api::shares::{MEASURES, MeshStatus};
use bocage_protocol::shares::MeshView;
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

/// Operators, owners and countries that get their own series. Smaller ones count only in the indices.
const HOLDERS_MAX: usize = 100;

type Series = Family<Vec<(&'static str, String)>, Gauge<f64, AtomicU64>>;

pub(crate) struct ShareGauges {
    cap: Gauge<f64, AtomicU64>,
    shares: Series,
    herfindahl: Series,
    nakamoto: Series,
    over_cap: Series,
}

impl ShareGauges {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let cap = Gauge::<f64, AtomicU64>::default();
        registry.register("bocage_mesh_cap_ratio", "The charter's dominance cap", cap.clone());
        let mut add = |name: &str, help: &str| {
            let series = Series::default();
            registry.register(name, help, series.clone());
            series
        };
        Self {
            cap,
            shares: add("bocage_mesh_share_ratio", "Share of the placed work, by operator, owner and country"),
            herfindahl: add("bocage_mesh_herfindahl_index", "Sum of the squared shares"),
            nakamoto: add("bocage_mesh_nakamoto_coefficient", "Fewest holders of more than half of the work"),
            over_cap: add("bocage_mesh_owners_over_cap", "Owners above the cap, counted once per jurisdiction"),
        }
    }

    pub(crate) fn update(&self, view: &MeshView) {
        let status = MeshStatus::of(view, None);
        self.cap.set(f64::from(status.cap_permille.unwrap_or(1_000)) / 1_000.0);
        self.shares.clear();
        for (by, all) in [("operator", &status.operators), ("owner", &status.owners), ("country", &status.countries)] {
            set(&self.herfindahl, &[("by", by)], all.herfindahl.values());
            set(&self.nakamoto, &[("by", by)], all.nakamoto.values().map(f64::from));
            for share in all.shares.iter().take(HOLDERS_MAX) {
                let labels = [("by", by), ("id", share.id.as_str()), ("name", share.name.as_str())];
                set(&self.shares, &labels, share.percent.values().map(|percent| percent / 100.0));
            }
        }
        let over = |measure: &str| {
            let owners = status.capped.iter().flat_map(|it| &it.over_cap).filter(|it| *it == measure);
            f64::from(u32::try_from(owners.count()).unwrap_or(u32::MAX))
        };
        set(&self.over_cap, &[], MEASURES.map(over));
    }
}

fn set(series: &Series, labels: &[(&'static str, &str)], values: [f64; 4]) {
    for (measure, value) in MEASURES.into_iter().zip(values) {
        let labels = labels.iter().copied().chain([("measure", measure)]);
        series.get_or_create(&labels.map(|(name, text)| (name, text.to_owned())).collect()).set(value);
    }
}
