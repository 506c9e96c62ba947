//! Warns of `place.away` without room for its instances. `scale.max` counts them, and a container's default has none.

use bocage_protocol::placement::{Policy, Scale};

pub fn warning(app: &str, policy: &Policy) -> Option<String> {
    let (Scale { min, max, .. }, away) = (policy.scale, &policy.away);
    let (room, needed) = (max.saturating_sub(min) as usize, min as usize + away.len());
    // The manifest's parser warns of `min = 0`.
    if min == 0 || room >= away.len() {
        return None;
    }
    let countries = away.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let lack = if room == 0 { String::new() } else { format!("{} of ", away.len() - room) };
    Some(format!(
        "{app} gets no instance in {lack}{countries} (place.away), because scale.max is {max}. It is down there during \
         a network partition.\nSet scale.max to {needed} or more."
    ))
}

#[cfg(test)]
mod tests {
    use bocage_protocol::manifest::Manifest;

    #[test]
    fn each_remote_jurisdiction_needs_room_above_the_minimum() {
        for (scale, expected) in [
            ("", Some(["in BR, CN", "to 3 or more"])),
            ("min = 2", Some(["in BR, CN", "to 4 or more"])),
            ("max = 2", Some(["in 1 of BR, CN", "to 3 or more"])),
            ("max = 3", None),
        ] {
            let text = format!("app = 'a'\ncontainer.image = 'a'\nplace.away = ['BR', 'CN']\n[scale]\n{scale}");
            let warning = super::warning("a", &Manifest::parse(&text).unwrap().policy).unwrap_or_default();
            assert!(expected.map_or(warning.is_empty(), |all| all.iter().all(|it| warning.contains(it))), "{warning}");
        }
    }
}
