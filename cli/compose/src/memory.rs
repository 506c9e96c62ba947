//! The memory that services without their own limit share, and settings that ask for more than there is.

use bocage_workload::{Limits, Service};

use crate::{Project, error::Result, node, translate::Translator};

/// Each further service adds a quarter of the default limit, because many services seldom peak together.
const FULL_SHARES: u64 = 8;
/// A service's part of the shared memory.
const SHARE_BYTES_MIN: u64 = 8 << 20;
/// Settings that size a heap or cache, in lower case and with dashes, and the unit of a bare number.
const HEAPS: [(&str, u64); 7] = [
    ("-xmx", 1),
    ("-xms", 1),
    ("max-old-space-size", 1 << 20),
    ("shared-buffers", 8 << 10),
    ("innodb-buffer-pool-size", 1),
    ("maxmemory", 1),
    ("gomemlimit", 1),
];

/// What this many services get together, if one alone gets `each`.
pub(crate) fn default_for(count: u64, each: u64) -> u64 {
    count.min(FULL_SHARES) * each + count.saturating_sub(FULL_SHARES) * each / 4
}

impl Translator<'_> {
    pub(crate) fn pool_memory(&mut self) -> Result {
        let Project { app, options, previous, .. } = &mut self.project;
        let is_pooled = |it: &&mut Service| options.services.get(&it.name).is_some_and(|it| it.pools_memory);
        let pooled: Vec<_> = app.services.iter_mut().filter(is_pooled).collect();
        let (count, default) = (pooled.len() as u64, Limits::default().memory_bytes);
        let written = self.root.get("x-bocage").and_then(|it| it.entry("memory"));
        let total = match written {
            Some(node) if count == 0 => {
                return Err(node.error("every service has its own memory limit", "Remove x-bocage.memory, or a limit."));
            }
            Some(node) if node.bytes()? < count * SHARE_BYTES_MIN => {
                return Err(node.expected("at least 8 MiB for each service", "a size with a unit, such as 2g"));
            }
            Some(node) => node.bytes()?,
            None if previous.is_legacy || count <= FULL_SHARES => return Ok(()),
            None => default_for(count, default),
        };
        for (service, index) in pooled.into_iter().zip(0..) {
            let limit = &mut service.limits.memory_bytes;
            let reserved = if written.is_some() { 0 } else { limit.saturating_sub(default) };
            *limit = reserved.saturating_add((((total >> 20) + index) / count) << 20);
        }
        Ok(())
    }
}

impl Project {
    /// Uses the images' variables and commands once they are filled in.
    pub(crate) fn warn_of_heaps(&mut self) {
        let (pooled, own): (Vec<_>, Vec<_>) = self
            .app
            .services
            .iter()
            .partition(|it| self.options.services.get(&it.name).is_some_and(|it| it.pools_memory));
        let groups = own.chunks(1).map(|it| (it, "mem_limit")).chain([(&pooled[..], "x-bocage.memory")]);
        for warning in groups.filter_map(|(services, key)| excess(services, key)).collect::<Vec<_>>() {
            self.warn(warning);
        }
    }
}

fn excess(services: &[&Service], key: &str) -> Option<String> {
    let limit = services.iter().map(|it| it.limits.memory_bytes >> 20).sum::<u64>();
    let (sizes, settings): (Vec<_>, Vec<_>) = services.iter().filter_map(|it| heap(it)).unzip();
    let asked = sizes.iter().map(|it| it >> 20).sum::<u64>();
    (asked >= limit.max(1)).then(|| {
        format!(
            "{} can use {asked} MiB, but the memory limit is {limit} MiB. Set {key} to {}m or more.",
            settings.join(" and "),
            asked + asked / 2
        )
    })
}

/// The largest such setting of a service.
fn heap(service: &Service) -> Option<(u64, String)> {
    let inherited = service.image.config.env.iter().filter(|it| service.env.iter().all(|own| own.0 != it.0));
    let variables = inherited.chain(&service.env).map(|(name, value)| format!("{name}={value}"));
    let text = variables.chain(service.arguments(None)).collect::<Vec<_>>().join(" ");
    let plain = text.to_ascii_lowercase().replace('_', "-");
    let found = HEAPS.iter().flat_map(|(name, unit)| plain.match_indices(name).map(move |it| (it, unit)));
    let sizes = found.filter_map(|((start, name), unit)| {
        let rest = plain[start + name.len()..].trim_start_matches(['=', ' ']);
        let size = &rest[..rest.bytes().take(24).take_while(u8::is_ascii_alphanumeric).count()];
        let bytes = size.parse::<u64>().map_or_else(|_| node::size(size), |it| it.checked_mul(*unit))?;
        Some((bytes, format!("`{}` in {}", &text[start..plain.len() - rest.len() + size.len()], service.name)))
    });
    sizes.max()
}
